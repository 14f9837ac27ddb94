//! What Erlang and Elixir nodes need to use this one. `docs/erlang.md` explains it.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use clap::Args;
use mnemon_node::{Cookie, ErlangConfig, ErlangName, NodeBuilder};

use crate::error::CliError;
use crate::values::address;

/// Settings for nodes of Erlang's distribution.
#[derive(Debug, Clone, PartialEq, Eq, Args)]
#[command(next_help_heading = "Erlang nodes")]
pub(crate) struct ErlangFlags {
    /// Lets Erlang and Elixir nodes use the tables; to them this node is the hidden node NAME@HOST.
    #[arg(long, env = "MNEMON_ERLANG", value_name = "NAME@HOST", requires = "cookie_file")]
    erlang: Option<ErlangName>,

    /// A file with the cookie that the nodes share, accessible by its owner only, such as ~/.erlang.cookie.
    #[arg(long, env = "MNEMON_COOKIE_FILE", value_name = "FILE", requires = "erlang")]
    cookie_file: Option<PathBuf>,

    /// The user whose rights on tables they have; default may do everything [default: they have none].
    #[arg(long, env = "MNEMON_ERLANG_USER", value_name = "USER", requires = "erlang")]
    erlang_user: Option<String>,

    /// An Erlang node that this one connects with by itself, so that it hears when this one comes; may be repeated.
    #[arg(
        long,
        env = "MNEMON_ERLANG_CONNECT",
        value_name = "NAME@HOST,...",
        value_delimiter = ',',
        requires = "erlang"
    )]
    erlang_connect: Vec<ErlangName>,

    /// Where they connect; port 0 takes a free one. What they say is not encrypted.
    #[arg(long, env = "MNEMON_ERLANG_LISTEN", value_name = "ADDR", default_value = "127.0.0.1:0", value_parser = address)]
    erlang_listen: SocketAddr,

    /// Where EPMD listens on this machine, which tells them the port.
    #[arg(long, env = "MNEMON_ERLANG_EPMD", value_name = "ADDR", default_value = "127.0.0.1:4369", value_parser = address)]
    erlang_epmd: SocketAddr,
}

/// The cookie in a file.
///
/// # Errors
/// `Usage` for one that cannot be used.
pub(crate) fn cookie_of(file: &Path) -> Result<Cookie, CliError> {
    Cookie::from_file(file).map_err(|cause| CliError::Usage(format!("--cookie-file: {cause}")))
}

impl ErlangFlags {
    /// What Erlang nodes call this one.
    pub(crate) fn name(&self) -> Option<String> {
        self.erlang.as_ref().map(ToString::to_string)
    }

    /// The node with these settings.
    ///
    /// # Errors
    /// `Usage` for a cookie file that cannot be used.
    pub(crate) fn apply(&self, node: NodeBuilder) -> Result<NodeBuilder, CliError> {
        let Some((name, path)) = self.erlang.as_ref().zip(self.cookie_file.as_ref()) else { return Ok(node) };
        let cookie = cookie_of(path)?;
        if !self.erlang_listen.ip().to_canonical().is_loopback() {
            tracing::warn!(
                address = %self.erlang_listen,
                "other machines can reach the listener for Erlang nodes, and what is said there is not encrypted"
            );
        }
        let config = ErlangConfig {
            addr: self.erlang_listen,
            epmd: self.erlang_epmd,
            connect: self.erlang_connect.clone(),
            ..ErlangConfig::new(name.clone(), cookie)
        };
        Ok(self.erlang_user.iter().fold(node.erlang(config), NodeBuilder::erlang_user))
    }
}
