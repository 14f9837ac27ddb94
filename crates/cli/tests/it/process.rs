//! Runs the binary and observes its start, output and exit. Every wait has a deadline.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Output, Stdio};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::thread::{JoinHandle, spawn};
use std::time::Duration;

use rustix::process::{Pid, WaitId, WaitIdOptions, waitid};
use tokio::time::Instant;

/// The timeout of a single wait, well above what a passing test needs.
pub(crate) const DEADLINE: Duration = Duration::from_secs(30);

/// How long a node may run before the watchdog kills it, which unblocks clients that have no timeout.
fn lifetime() -> Duration {
    let is_long =
        ["MNEMON_NEMESIS_ROUNDS", "MNEMON_CRASH_ROUNDS"].iter().any(|name| std::env::var_os(name).is_some());
    Duration::from_secs(if is_long { 24 * 3_600 } else { 10 * 60 })
}

/// The binary under test (`MNEMON_BINARY`, or otherwise the one that cargo built), without inherited settings.
pub(crate) fn binary() -> Command {
    let path =
        std::env::var_os("MNEMON_BINARY").map_or_else(|| env!("CARGO_BIN_EXE_mnemon").into(), PathBuf::from);
    program(&path)
}

/// Like `binary`, for any build of Mnemon.
pub(crate) fn program(path: &Path) -> Command {
    mnemon_testkit::raise_file_limit();
    let mut command = Command::new(path);
    for (name, _) in std::env::vars_os() {
        if name.to_string_lossy().starts_with("MNEMON_") {
            command.env_remove(name);
        }
    }
    // The default port may be taken: by another test, or by a node on this machine.
    command.env_remove("RUST_LOG").env("MNEMON_HTTP", "off").env("MNEMON_RAM", "true").stdin(Stdio::null());
    command
}

/// Like `binary`, but with a data directory.
pub(crate) fn binary_on(data: &Path) -> Command {
    serving(binary(), data)
}

/// Makes a `program` serve from a data directory.
pub(crate) fn serving(mut command: Command, data: &Path) -> Command {
    command.env_remove("MNEMON_RAM").env("MNEMON_RESP", "127.0.0.1:0").args(["serve", "--data"]).arg(data);
    command
}

/// The timeout of `wait_until`. It is long because one attempt may run a command that takes seconds.
const POLLING_DEADLINE: Duration = DEADLINE.saturating_mul(4);

/// Polls until the condition holds.
#[track_caller]
pub(crate) fn wait_until(mut is_so: impl FnMut() -> bool) {
    let (_keep, never) = channel::<()>();
    let started = Instant::now();
    while !is_so() {
        assert!(
            started.elapsed() < POLLING_DEADLINE,
            "the condition did not hold within {POLLING_DEADLINE:?}"
        );
        // Nothing is ever sent, so this is the pause between polls.
        let _ = never.recv_timeout(Duration::from_millis(20));
    }
}

/// Runs a command to completion and returns its output.
pub(crate) fn finished(command: &mut Command) -> Output {
    command.stdout(Stdio::piped()).stderr(Stdio::piped());
    let running = Running::spawn(command);
    let stdout = running.rest_of_stdout();
    let (status, stderr) = running.end();
    Output { status, stdout: stdout.into_bytes(), stderr: stderr.into_bytes() }
}

/// The output of a run that reads `text` from standard input.
pub(crate) fn run_with_stdin(mut command: Command, text: &str) -> Output {
    let mut child = command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("the binary can be started");
    let mut stdin = child.stdin.take().expect("piped");
    stdin.write_all(text.as_bytes()).expect("it reads");
    drop(stdin);
    child.wait_with_output().expect("it ends with its input")
}

/// A running node. Killed when it is dropped.
pub(crate) struct Running {
    child: Child,
    stdout: Receiver<String>,
    stderr: Option<JoinHandle<String>>,
    banner: String,
    address: SocketAddr,
    /// Dropping this stops the watchdog.
    _watched: Sender<()>,
}

impl Running {
    /// Starts the binary and waits for its start banner.
    pub(crate) fn start(command: &mut Command) -> Self {
        let mut started = None;
        wait_until(|| {
            started = Self::start_unless_port_is_taken(command);
            started.is_some()
        });
        started.expect("it has started")
    }

    /// Returns `None` if the node's previous port is temporarily used by another connection.
    fn start_unless_port_is_taken(command: &mut Command) -> Option<Self> {
        let mut running = Self::spawn(command);
        while !running.banner.contains("stop ") {
            match running.stdout.recv_timeout(DEADLINE) {
                Ok(line) => running.banner += &(line + "\n"),
                Err(cause) => {
                    let (banner, log) = (running.banner.clone(), running.end().1);
                    assert!(
                        log.contains("Address already in use"),
                        "no banner ({cause}); so far: {banner}; log: {log}"
                    );
                    return None;
                }
            }
        }
        let resp = running.banner.lines().find_map(|line| line.trim().strip_prefix("RESP "));
        running.address = resp.expect("the banner has the address").trim().parse().expect("an address");
        Some(running)
    }

    /// Starts the binary.
    pub(crate) fn spawn(command: &mut Command) -> Self {
        let mut child =
            command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("the binary can be started");
        let out = BufReader::new(child.stdout.take().expect("piped"));
        let mut log = child.stderr.take().expect("piped");
        let (lines, stdout) = channel();
        spawn(move || {
            for line in out.lines().map_while(Result::ok) {
                if lines.send(line).is_err() {
                    break;
                }
            }
        });
        let stderr = Some(spawn(move || {
            let mut text = String::new();
            log.read_to_string(&mut text).expect("the log is UTF-8");
            text
        }));
        let address = ([127, 0, 0, 1], 0).into();
        let _watched = watch(child.id());
        Self { child, stdout, stderr, banner: String::new(), address, _watched }
    }

    /// Waits this long, unless the process exits or prints more. For tests that act at a random time.
    pub(crate) fn idle_for_ms(&self, wait_ms: u64) {
        drop(self.stdout.recv_timeout(Duration::from_millis(wait_ms)));
    }

    /// The process ID.
    pub(crate) fn id(&self) -> u32 {
        self.child.id()
    }

    pub(crate) fn banner(&self) -> &str {
        &self.banner
    }

    pub(crate) fn address(&self) -> SocketAddr {
        self.address
    }

    /// Where HTTP is served, as `http://HOST:PORT`.
    pub(crate) fn http(&self) -> String {
        let line = self.banner.lines().find_map(|line| line.trim().strip_prefix("HTTP "));
        let url = line.expect("the banner has the HTTP address").trim();
        url.strip_suffix("/healthz").expect("it names the health page").to_owned()
    }

    /// Connects a client over the loopback interface.
    pub(crate) fn connect(&self) -> Client {
        let address = SocketAddr::from(([127, 0, 0, 1], self.address.port()));
        let stream = TcpStream::connect(address).expect("it listens");
        stream.set_read_timeout(Some(DEADLINE)).expect("a deadline can be set");
        Client(stream)
    }

    /// Sends a signal, by its name without `SIG`. For `STOP`, it waits until every thread has stopped.
    pub(crate) fn signal(&self, name: &str) {
        assert!(kill(name, self.child.id()), "SIG{name}");
        if name == "STOP" {
            let options = WaitIdOptions::STOPPED | WaitIdOptions::EXITED | WaitIdOptions::NOWAIT;
            waitid(WaitId::Pid(Pid::from_child(&self.child)), options).expect("it is a child");
        }
    }

    /// Waits for the process to exit and returns the rest of its stdout.
    fn rest_of_stdout(&self) -> String {
        let mut text = String::new();
        loop {
            // Moving partitions can be slow on a busy machine.
            match self.stdout.recv_timeout(4 * DEADLINE) {
                Ok(line) => text += &(line + "\n"),
                Err(RecvTimeoutError::Disconnected) => return text,
                Err(RecvTimeoutError::Timeout) => panic!("it did not end; stdout so far: {text}"),
            }
        }
    }

    /// Kills the process and returns its log.
    pub(crate) fn stop(mut self) -> String {
        drop(self.child.kill());
        self.end().1
    }

    /// Waits for the process to exit. Returns its status and its log.
    pub(crate) fn end(mut self) -> (ExitStatus, String) {
        // Stdout closes when the process exits.
        self.rest_of_stdout();
        let status = self.child.wait().expect("it can be waited for");
        let log = self.stderr.take().map(|reader| reader.join().expect("the reader ends"));
        (status, log.unwrap_or_default())
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        // Both calls fail only if the process has already exited.
        drop(self.child.kill());
        drop(self.child.wait());
    }
}

/// Sends a signal to a process. Returns whether the process existed.
fn kill(name: &str, process: u32) -> bool {
    let sent = Command::new("sh").args(["-c", &format!("kill -{name} {process}")]).status();
    sent.expect("sh runs").success()
}

/// Starts a watchdog that kills the process after its lifetime, unless the sender is dropped first.
fn watch(process: u32) -> Sender<()> {
    let (watched, gone) = channel();
    spawn(move || {
        if gone.recv_timeout(lifetime()) == Err(RecvTimeoutError::Timeout) {
            kill("KILL", process);
        }
    });
    watched
}

/// A client that sends inline commands.
pub(crate) struct Client(TcpStream);

impl Client {
    /// Sends a command and checks its reply.
    pub(crate) fn ask(&mut self, command: &str, answer: &str) {
        self.send(&format!("{command}\r\n"));
        self.expect(answer);
    }

    /// Sends bytes.
    pub(crate) fn send(&mut self, text: &str) {
        self.0.write_all(text.as_bytes()).expect("it can be written to");
    }

    /// Checks the next bytes received.
    pub(crate) fn expect(&mut self, answer: &str) {
        let mut found = vec![0; answer.len()];
        self.0.read_exact(&mut found).unwrap_or_else(|cause| panic!("{answer}: {cause}"));
        assert_eq!(String::from_utf8_lossy(&found), answer);
    }

    /// Whether the other side has closed the connection.
    pub(crate) fn is_closed(&mut self) -> bool {
        // Unlike `read`, `read_to_end` retries if a pause of the process interrupts it. If the connection was
        // reset, the write fails.
        matches!(self.0.read_to_end(&mut Vec::new()), Ok(0)) || self.0.write_all(b"PING\r\n").is_err()
    }
}
