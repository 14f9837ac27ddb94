//! A server with an EPMD, and Erlang nodes that run a script against it.

use std::net::{Ipv4Addr, SocketAddr};
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::time::Duration;

use mnemon_erlang::{Cookie, ErlangConfig, ErlangServer, Everything, Rights};
use mnemon_otp::{Supervisor, System};
use mnemon_store::SystemClock;
use mnemon_table::Catalog;
use mnemon_testkit::free_address;

/// A timeout that no wait in a passing test reaches. The longest script needs 15 seconds of CPU time, and shares
/// its core with other tests.
const DEADLINE: Duration = Duration::from_secs(300);

/// Prepended to every script. `Node` is the server, and `Call` calls one of its registered names.
const PRELUDE: &str = "
    Node = 'mnemon@127.0.0.1',
    Call = fun(Name, Request) -> gen_server:call({Name, Node}, Request) end,
";

/// An EPMD that is stopped when the test ends.
pub(crate) struct Epmd {
    process: Child,
    pub(crate) address: SocketAddr,
}

impl Epmd {
    /// Returns `None` if Erlang is not installed.
    pub(crate) async fn start() -> Option<Self> {
        Self::start_at(free_address().port()).await
    }

    pub(crate) async fn start_at(port: u16) -> Option<Self> {
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, port));
        let mut command = Command::new("epmd");
        command.args(["-port", &port.to_string(), "-address", "127.0.0.1"]).stderr(Stdio::null());
        let Ok(process) = command.spawn() else {
            let is_required = std::env::var_os("MNEMON_REQUIRE_PEERS").is_some_and(|value| value == "1");
            assert!(!is_required, "Erlang is required, and epmd is missing");
            return None;
        };
        let epmd = Self { process, address };
        wait_until(async || tokio::net::TcpStream::connect(address).await.is_ok()).await;
        Some(epmd)
    }
}

impl Drop for Epmd {
    fn drop(&mut self) {
        drop(self.process.kill());
        drop(self.process.wait());
    }
}

/// Polls until the condition holds.
pub(crate) async fn wait_until(mut is_so: impl AsyncFnMut() -> bool) {
    let mut looks = tokio::time::interval(Duration::from_millis(20));
    let found = async {
        while !is_so().await {
            looks.tick().await;
        }
    };
    tokio::time::timeout(DEADLINE, found).await.expect("it becomes so in time");
}

/// Compiles the module in `clients/elixir` and returns its directory for `-pa`. Returns `None` if Elixir,
/// which is needed only for compilation, is not installed.
pub(crate) fn compiled_client() -> Option<String> {
    let place = concat!(env!("CARGO_TARGET_TMPDIR"), "/elixir-client");
    std::fs::create_dir_all(place).expect("the tests' directory can be written");
    let source = concat!(env!("CARGO_MANIFEST_DIR"), "/../../clients/elixir/lib/mnemon.ex");
    let compiled = Command::new("elixirc").args(["-o", place, source]).env("HOME", place).output();
    match compiled {
        Ok(compiled) => {
            assert!(compiled.status.success(), "{}", String::from_utf8_lossy(&compiled.stderr));
            Some(place.to_owned())
        }
        Err(_) => {
            let is_required = std::env::var_os("MNEMON_REQUIRE_PEERS").is_some_and(|value| value == "1");
            assert!(!is_required, "Elixir is required, and elixirc is missing");
            None
        }
    }
}

/// A running server that is registered with an EPMD.
pub(crate) struct Server {
    pub(crate) epmd: Epmd,
    pub(crate) catalog: Arc<Catalog>,
    _system: System,
    _tree: Supervisor,
}

impl Server {
    /// Returns `None` if Erlang is not installed.
    pub(crate) async fn start() -> Option<Self> {
        Self::start_with(Arc::new(Everything), |config| config).await
    }

    pub(crate) async fn start_with(
        rights: Arc<dyn Rights>,
        change: impl FnOnce(ErlangConfig) -> ErlangConfig,
    ) -> Option<Self> {
        let epmd = Epmd::start().await?;
        let config = ErlangConfig::new(
            "mnemon@127.0.0.1".parse().expect("it is a name"),
            Cookie::new("secret").expect("it is a cookie"),
        );
        let config = change(ErlangConfig { epmd: epmd.address, ..config });
        let (system, catalog) =
            (System::new().expect("a runtime runs"), Arc::new(Catalog::local(Box::new(SystemClock))));
        let server = ErlangServer::bind(config, catalog.clone(), rights).expect("the address is free");
        let tree = server.start(&system).await.expect("it starts");
        let server = Self { epmd, catalog, _system: system, _tree: tree };
        server.wait_until_registered().await;
        Some(server)
    }

    /// Waits until EPMD lists the server.
    pub(crate) async fn wait_until_registered(&self) {
        wait_until(async || {
            let names = Command::new("epmd")
                .args(["-port", &self.epmd.address.port().to_string(), "-names"])
                .output();
            String::from_utf8_lossy(&names.expect("epmd runs").stdout).contains("name mnemon at port")
        })
        .await;
    }

    /// Runs a script in an Erlang node with the right cookie; it must not fail.
    pub(crate) async fn run(&self, script: &str) {
        self.run_as("secret", script).await;
    }

    pub(crate) async fn run_as(&self, cookie: &str, script: &str) {
        self.run_named(&format!("t{}@127.0.0.1", self.epmd.address.port()), cookie, script).await;
    }

    pub(crate) async fn run_named(&self, name: &str, cookie: &str, script: &str) {
        let script = format!(
            "try {PRELUDE} {script} of _ -> halt(0)
             catch Class:Reason:Stack -> io:format(\"~p:~p~n~p~n\", [Class, Reason, Stack]), halt(1) end."
        );
        let mut command = tokio::process::Command::new("erl");
        command
            .args(["-noshell", "-name", name, "-setcookie", cookie, "-eval", &script])
            .env("ERL_EPMD_PORT", self.epmd.address.port().to_string())
            .env("ERL_EPMD_ADDRESS", "127.0.0.1")
            .env("HOME", env!("CARGO_TARGET_TMPDIR"))
            .current_dir(env!("CARGO_TARGET_TMPDIR"))
            .kill_on_drop(true);
        let ended = tokio::time::timeout(DEADLINE, command.output())
            .await
            .expect("the script ends")
            .expect("erl runs");
        let said = [ended.stdout, ended.stderr].concat();
        assert!(ended.status.success(), "{}", String::from_utf8_lossy(&said));
    }
}
