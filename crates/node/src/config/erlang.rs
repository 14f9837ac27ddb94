//! Settings for connections from Erlang nodes.

use mnemon_erlang::ErlangConfig;
use mnemon_resp::UserSpec;

use super::NodeBuilder;
use super::checking::Checked;
use crate::users;

#[derive(Default)]
pub(crate) struct ErlangSettings {
    pub(crate) config: Option<ErlangConfig>,
    /// The user whose permissions apply to Erlang nodes.
    pub(crate) user: Option<String>,
}

impl ErlangSettings {
    pub(super) fn check(&self, users: &[UserSpec]) -> Checked {
        if self.user.as_ref().is_some_and(|user| !users::is_known(user, users)) {
            let cause = "there is no such user; define it with the `user` setting, or use `default`, which has \
                 full access";
            return Err(("erlang_user", cause.to_owned()));
        }
        Ok(())
    }
}

impl NodeBuilder {
    /// Accepts connections from Erlang and Elixir nodes that have the cookie; see `docs/reference/erlang.md` in the
    /// repository. The traffic is not encrypted, so use a loopback address unless the network is trusted.
    /// Default: disabled.
    #[must_use]
    pub fn erlang(mut self, config: ErlangConfig) -> Self {
        self.servers.erlang.config = Some(config);
        self
    }

    /// The user whose table permissions apply to Erlang nodes: one added with [`NodeBuilder::user`], or
    /// `default`, which has full access. Default: Erlang nodes have no permissions.
    #[must_use]
    pub fn erlang_user(mut self, name: impl Into<String>) -> Self {
        self.servers.erlang.user = Some(name.into());
        self
    }
}
