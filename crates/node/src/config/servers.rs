//! Settings of the node's servers. Each server is a separate cargo feature.

use super::checking::Checked;
#[cfg(feature = "erlang")]
use super::erlang::ErlangSettings;
#[cfg(feature = "http")]
use super::http::HttpSettings;
#[cfg(feature = "line")]
use super::line::LineSettings;
#[cfg(feature = "resp")]
use super::resp::RespSettings;
#[cfg(feature = "http")]
use crate::users;

/// The settings of all servers that the program was built with.
#[derive(Default)]
pub(crate) struct ServerSettings {
    #[cfg(feature = "resp")]
    pub(crate) clients: RespSettings,
    #[cfg(feature = "http")]
    pub(crate) operators: HttpSettings,
    #[cfg(feature = "line")]
    pub(crate) lines: LineSettings,
    #[cfg(feature = "erlang")]
    pub(crate) erlang: ErlangSettings,
}

impl ServerSettings {
    #[cfg_attr(
        not(any(feature = "resp", feature = "line")),
        allow(unused_variables, clippy::unnecessary_wraps, reason = "there is nothing to check")
    )]
    pub(super) fn check(&self, is_in_cluster: bool) -> Checked {
        #[cfg(feature = "resp")]
        self.clients.check(is_in_cluster)?;
        #[cfg(feature = "http")]
        users::check_roles(&self.clients.users, &self.operators.roles)?;
        #[cfg(feature = "line")]
        self.lines.check(is_in_cluster)?;
        #[cfg(feature = "erlang")]
        self.erlang.check(&self.clients.users)?;
        Ok(())
    }
}
