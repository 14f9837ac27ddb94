//! The Erlang runtime as a peer of tests: a private EPMD, and an Elixir node that evaluates expressions.

use std::io::{BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::process::{Child, ChildStdin, Command, Stdio};
use std::sync::mpsc::{Receiver, channel};

use mnemon_testkit::free_address;

use crate::process::{DEADLINE, wait_until};

/// A child process that is killed when the test ends.
pub(crate) struct ChildGuard(pub(crate) Child);

impl Drop for ChildGuard {
    fn drop(&mut self) {
        drop(self.0.kill());
        drop(self.0.wait());
    }
}

/// Whether a program of Erlang or Elixir is installed. `MNEMON_REQUIRE_PEERS=1` requires it.
pub(crate) fn has_program(name: &str) -> bool {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let is_found = std::env::split_paths(&path).any(|directory| directory.join(name).is_file());
    let is_required = std::env::var_os("MNEMON_REQUIRE_PEERS").is_some_and(|value| value == "1");
    assert!(is_found || !is_required, "{name} is required, and it is missing");
    is_found
}

/// The value of `ERL_FLAGS` that stops idle schedulers from spinning, which takes CPU time from other tests.
pub(crate) const NO_BUSY_WAIT: &str = "+sbwt none +sbwtdcpu none +sbwtdio none";

/// An EPMD on a free port.
pub(crate) struct Epmd {
    pub(crate) address: SocketAddr,
    _process: ChildGuard,
}

impl Epmd {
    pub(crate) fn start() -> Self {
        let address = free_address();
        let mut epmd = Command::new("epmd");
        epmd.args(["-port", &address.port().to_string(), "-address", "127.0.0.1"]).stderr(Stdio::null());
        let process = ChildGuard(epmd.spawn().expect("Erlang has it"));
        wait_until(|| TcpStream::connect(address).is_ok());
        Self { address, _process: process }
    }

    /// Waits until this many nodes with names such as `n1` have registered.
    pub(crate) fn wait_for_nodes(&self, count: usize) {
        let port = self.address.port().to_string();
        wait_until(|| {
            let known = Command::new("epmd").args(["-port", &port, "-names"]).output().expect("it runs");
            String::from_utf8_lossy(&known.stdout).matches("name n").count() == count
        });
    }
}

/// An Elixir node that has loaded `clients/elixir`.
pub(crate) struct Elixir {
    input: ChildStdin,
    printed: Receiver<String>,
    _process: ChildGuard,
}

impl Elixir {
    /// Starts the node, with `place` as its home directory.
    pub(crate) fn start(place: &Path, cookie: &str, epmd: &Epmd) -> Self {
        let sources = Path::new(env!("CARGO_MANIFEST_DIR"));
        let client = sources.join("../../clients/elixir/lib/mnemon.ex");
        let built =
            Command::new("elixirc").env("ERL_FLAGS", NO_BUSY_WAIT).arg("-o").arg(place).arg(client).output();
        let built = built.expect("elixirc runs");
        assert!(built.status.success(), "{}", String::from_utf8_lossy(&built.stderr));
        let script = sources.join("tests/it/session.exs");
        let mut command = Command::new("elixir");
        command.args(["--name", "ada@127.0.0.1", "--cookie", cookie, "-pa"]).arg(place).arg(script);
        command
            .env("ERL_EPMD_PORT", epmd.address.port().to_string())
            .env("ERL_EPMD_ADDRESS", "127.0.0.1")
            .env("ERL_FLAGS", NO_BUSY_WAIT)
            .env("HOME", place);
        let mut process = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("elixir runs");
        let (input, output) = process.stdin.take().zip(process.stdout.take()).expect("both are piped");
        let (lines, printed) = channel();
        std::thread::spawn(move || {
            BufReader::new(output).lines().map_while(Result::ok).try_for_each(|line| lines.send(line))
        });
        Self { input, printed, _process: ChildGuard(process) }
    }

    /// Returns the value of an expression as `inspect` prints it.
    pub(crate) fn evaluate(&mut self, expression: &str) -> String {
        writeln!(self.input, "{}\n%%", expression.trim_end()).expect("it reads");
        self.printed.recv_timeout(DEADLINE).unwrap_or_else(|cause| panic!("{expression}: {cause}"))
    }
}
