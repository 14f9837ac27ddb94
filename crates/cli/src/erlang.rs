//! Settings that let Erlang and Elixir nodes connect. `docs/reference/erlang.md` explains them.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use clap::Args;
use mnemon_node::{Cookie, ErlangConfig, ErlangName, NodeBuilder};

use crate::error::CliError;
use crate::values::address;

/// Settings for Erlang distribution.
#[derive(Debug, Clone, PartialEq, Eq, Args)]
#[command(next_help_heading = "Erlang nodes")]
pub(crate) struct ErlangFlags {
    /// Lets Erlang and Elixir nodes use the tables. This node appears to them as the hidden node NAME@HOST.
    #[arg(long, env = "MNEMON_ERLANG", value_name = "NAME@HOST", requires = "cookies")]
    erlang: Option<ErlangName>,

    /// A file with the cookie that the nodes share, accessible by its owner only, such as ~/.erlang.cookie.
    #[arg(long, env = "MNEMON_COOKIE_FILE", value_name = "FILE", requires = "erlang", group = "cookies")]
    cookie_file: Option<PathBuf>,

    /// The cookie itself; prefer the environment variable to the flag.
    #[arg(
        long,
        env = "MNEMON_COOKIE",
        value_name = "COOKIE",
        hide_env_values = true,
        requires = "erlang",
        group = "cookies"
    )]
    cookie: Option<String>,

    /// User whose table permissions apply to Erlang nodes; the user default has full access [default: no access].
    #[arg(long, env = "MNEMON_ERLANG_USER", value_name = "USER", requires = "erlang")]
    erlang_user: Option<String>,

    /// Erlang node to connect to automatically, so that it is notified when this node starts; may be repeated.
    #[arg(
        long,
        env = "MNEMON_ERLANG_CONNECT",
        value_name = "NAME@HOST,...",
        value_delimiter = ',',
        requires = "erlang"
    )]
    erlang_connect: Vec<ErlangName>,

    /// Listen address for Erlang nodes; port 0 picks a free port. The traffic is not encrypted.
    #[arg(long, env = "MNEMON_ERLANG_LISTEN", value_name = "ADDR", default_value = "127.0.0.1:0", value_parser = address)]
    erlang_listen: SocketAddr,

    /// Address of the local EPMD, where Erlang nodes look up the port.
    #[arg(long, env = "MNEMON_ERLANG_EPMD", value_name = "ADDR", default_value = "127.0.0.1:4369", value_parser = address)]
    erlang_epmd: SocketAddr,

    /// Answers lookups at the address of EPMD itself, for a container or machine that has none.
    #[arg(long, env = "MNEMON_ERLANG_OWN_EPMD", requires = "erlang")]
    erlang_own_epmd: bool,
}

/// Reads the cookie from a file.
///
/// # Errors
/// `Usage` if the file cannot be used.
pub(crate) fn cookie_of(file: &Path) -> Result<Cookie, CliError> {
    Cookie::from_file(file).map_err(|cause| CliError::Usage(format!("--cookie-file: {cause}")))
}

impl ErlangFlags {
    /// The Erlang node name of this node.
    pub(crate) fn name(&self) -> Option<String> {
        self.erlang.as_ref().map(ToString::to_string)
    }

    /// Applies these settings to the builder.
    ///
    /// # Errors
    /// `Usage` for a cookie that cannot be used.
    pub(crate) fn apply(&self, node: NodeBuilder) -> Result<NodeBuilder, CliError> {
        let Some(name) = &self.erlang else { return Ok(node) };
        let cookie = match &self.cookie_file {
            Some(path) => cookie_of(path)?,
            None => Cookie::new(self.cookie.as_deref().unwrap_or_default())
                .map_err(|cause| CliError::Usage(format!("--cookie: {cause}")))?,
        };
        if !self.erlang_listen.ip().to_canonical().is_loopback() {
            tracing::warn!(
                address = %self.erlang_listen,
                "other machines can reach the listener for Erlang nodes, and its traffic is not encrypted"
            );
        }
        let config = ErlangConfig {
            addr: self.erlang_listen,
            epmd: self.erlang_epmd,
            own_epmd: self.erlang_own_epmd,
            connect: self.erlang_connect.clone(),
            ..ErlangConfig::new(name.clone(), cookie)
        };
        Ok(self.erlang_user.iter().fold(node.erlang(config), NodeBuilder::erlang_user))
    }
}
