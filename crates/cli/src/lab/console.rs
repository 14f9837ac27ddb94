//! The lab's console: a fixed address that works whichever nodes are running.
//!
//! It proxies requests to a running node, which authorizes them. It handles process control itself: listing,
//! killing, starting and restarting nodes. Invariants: it listens on loopback only, and pages from other
//! origins cannot control the nodes.

use std::io::{self, BufRead, BufReader, IsTerminal as _, Read, Write};
use std::net::{IpAddr, Ipv4Addr, Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Weak};
use std::time::Duration;

use mnemon_http::{CONSOLE_POLICY, console_file};
use parking_lot::Mutex;
use serde_json::{Value, json};

use super::Cluster;
use super::machine::State;
use crate::error::CliError;

/// The maximum size of a request head, in bytes.
const HEAD_MAX: u64 = 64 << 10;
/// The timeout for a browser to send its request, and for a node to start its response.
const TIMEOUT: Duration = Duration::from_secs(60);
/// The path prefix that the lab handles itself.
const LAB_PATH: &str = "/api/v1/lab";

/// The state of the nodes, which the console can read while a command is running.
#[derive(Default)]
pub(super) struct ConsoleState {
    pub(super) nodes: Vec<NodeView>,
    /// The running command, or empty if there is none.
    pub(super) busy: String,
}

/// A node of the lab.
pub(super) struct NodeView {
    pub(super) name: String,
    pub(super) state: State,
    pub(super) http: Option<SocketAddr>,
    pub(super) pid: Option<u32>,
}

/// Serves the console until the program exits. Returns its address.
///
/// # Errors
/// `Io` if the port cannot be bound.
pub(super) fn serve(port: u16, cluster: &Arc<Mutex<Cluster>>) -> Result<SocketAddr, CliError> {
    let failed = || CliError::io(format!("listen for the console at 127.0.0.1:{port}"));
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port)).map_err(failed())?;
    let address = listener.local_addr().map_err(failed())?;
    let (board, cluster) = (cluster.lock().board.clone(), Arc::downgrade(cluster));
    std::thread::spawn(move || {
        for client in listener.incoming().flatten() {
            let (board, cluster) = (board.clone(), cluster.clone());
            // If the browser disconnects, its request is dropped.
            std::thread::spawn(move || drop(answer(client, &board, &cluster)));
        }
    });
    Ok(address)
}

/// Opens a page in the user's browser, if a display is available. On macOS, a terminal implies one.
pub(super) fn open(url: &str) {
    let has_screen = ["DISPLAY", "WAYLAND_DISPLAY"].iter().any(|name| std::env::var_os(name).is_some());
    let program = if cfg!(target_os = "macos") { "open" } else { "xdg-open" };
    if has_screen || cfg!(target_os = "macos") && io::stdout().is_terminal() {
        use std::process::{Command, Stdio};
        // A failure is harmless, because the URL is also printed.
        drop(Command::new(program).arg(url).stdout(Stdio::null()).stderr(Stdio::null()).spawn());
    }
}

/// The head of a request.
struct Head {
    lines: Vec<String>,
}

impl Head {
    fn read(from: &mut impl BufRead) -> io::Result<Self> {
        let mut lines = Vec::new();
        for line in from.take(HEAD_MAX).lines() {
            let line = line?;
            if line.is_empty() {
                return Ok(Self { lines });
            }
            lines.push(line);
        }
        Err(io::Error::new(io::ErrorKind::InvalidData, "the request head is too long or incomplete"))
    }

    /// The request's method and path.
    fn method_and_path(&self) -> (&str, &str) {
        let mut words = self.lines.first().map_or("", String::as_str).split(' ');
        (words.next().unwrap_or_default(), words.next().unwrap_or_default())
    }

    fn value(&self, name: &str) -> Option<&str> {
        let mut pairs = self.lines.iter().skip(1).filter_map(|line| line.split_once(':'));
        pairs.find(|(found, _)| found.eq_ignore_ascii_case(name)).map(|(_, value)| value.trim())
    }

    /// Whether the request comes from the console's own origin. Other origins cannot set the custom header,
    /// and the host check prevents DNS rebinding.
    fn is_same_origin(&self) -> bool {
        let host = self.value("host").unwrap_or_default();
        let name = host.rsplit_once(':').map_or(host, |(name, _)| name);
        let is_here = name.eq_ignore_ascii_case("localhost")
            || name.parse::<IpAddr>().is_ok_and(|address| address.is_loopback());
        is_here && self.value("x-mnemon-console").is_some()
    }

    /// The head to forward. Keep-alive is disabled, because the next request may go to another node.
    fn for_node(&self) -> String {
        let is_kept = |line: &&String| {
            let name = line.split(':').next().unwrap_or_default();
            !["connection", "keep-alive"].iter().any(|own| name.eq_ignore_ascii_case(own))
        };
        let lines = self.lines.iter().filter(is_kept).map(|line| format!("{line}\r\n"));
        lines.collect::<String>() + "connection: close\r\n\r\n"
    }
}

fn answer(client: TcpStream, board: &Mutex<ConsoleState>, cluster: &Weak<Mutex<Cluster>>) -> io::Result<()> {
    client.set_read_timeout(Some(TIMEOUT))?;
    let mut from = BufReader::new(client.try_clone()?);
    let head = Head::read(&mut from)?;
    let (_, path) = head.method_and_path();
    if path == LAB_PATH || path.starts_with("/api/v1/lab/") {
        // Closing with unread data would reset the connection.
        let length = head.value("content-length").and_then(|length| length.parse().ok()).unwrap_or(0);
        io::copy(&mut from.take(length), &mut io::sink())?;
        let (status, body) = lab(&head, board, cluster);
        return send_json(&client, status, &body);
    }
    let running =
        board.lock().nodes.iter().find(|node| node.state == State::Running).and_then(|node| node.http);
    let node = running.map(|http| TcpStream::connect_timeout(&http, TIMEOUT));
    let Some(Ok(node)) = node else {
        // Serve the console's files even without a node, so that the user can start one.
        if let Some((kind, text)) = console_file(path) {
            return send(&client, "200 OK", kind, text);
        }
        let message = "no node of the lab is running; start one";
        return send_json(
            &client,
            "503 Service Unavailable",
            &json!({ "error": "NONODE", "message": message }),
        );
    };
    proxy_request(client, from, &head, node)
}

/// Proxies the request to a node.
fn proxy_request(
    mut client: TcpStream,
    mut from: BufReader<TcpStream>,
    head: &Head,
    mut node: TcpStream,
) -> io::Result<()> {
    node.set_read_timeout(Some(TIMEOUT))?;
    node.write_all(head.for_node().as_bytes())?;
    let mut to = node.try_clone()?;
    let body = std::thread::spawn(move || io::copy(&mut from, &mut to));
    let mut response = BufReader::new(&mut node);
    let mut status = Vec::new();
    (&mut response).take(HEAD_MAX).read_until(b'\n', &mut status)?;
    client.write_all(&status)?;
    client.write_all(b"x-mnemon-lab: 1\r\n")?;
    let answered = io::copy(&mut response, &mut client);
    // Unblocks the thread that forwards the request body.
    let ended = client.shutdown(Shutdown::Both);
    drop(body.join());
    answered.and(ended)
}

fn send_json(client: &TcpStream, status: &str, body: &Value) -> io::Result<()> {
    send(client, status, "application/json", &body.to_string())
}

fn send(mut client: &TcpStream, status: &str, kind: &str, body: &str) -> io::Result<()> {
    let head = format!(
        "HTTP/1.1 {status}\r\ncontent-type: {kind}\r\ncontent-security-policy: {CONSOLE_POLICY}\r\ncache-control: no-store\r\ncontent-length: {}\r\nx-mnemon-lab: 1\r\nconnection: close\r\n\r\n",
        body.len()
    );
    client.write_all((head + body).as_bytes())
}

/// `GET /api/v1/lab`, and `POST /api/v1/lab/nodes/NAME/kill`, `start` or `restart`.
fn lab(head: &Head, board: &Mutex<ConsoleState>, cluster: &Weak<Mutex<Cluster>>) -> (&'static str, Value) {
    let refuse = |status, error: &str, message: &str| (status, json!({ "error": error, "message": message }));
    if !head.is_same_origin() {
        return refuse("403 Forbidden", "NOPERM", "only this lab's console may send this request");
    }
    let (method, path) = head.method_and_path();
    if (method, path) == ("GET", LAB_PATH) {
        let board = board.lock();
        let nodes =
            board.nodes.iter().map(|node| json!({ "name": node.name, "state": node.state.to_string() }));
        return ("200 OK", json!({ "nodes": nodes.collect::<Vec<_>>(), "busy": board.busy }));
    }
    let words: Vec<&str> = path.split('/').skip(4).collect();
    let (&["nodes", name, verb @ ("kill" | "start" | "restart")], "POST", Some(cluster)) =
        (&words[..], method, cluster.upgrade())
    else {
        return refuse(
            "404 Not Found",
            "NOPATH",
            "unknown path; the lab can only list, kill, start and restart nodes",
        );
    };
    let run = |verb: &str| cluster.lock().run(&format!("{verb} {name}"));
    let done = if verb == "restart" { run("stop").and_then(|_| run("start")) } else { run(verb) };
    match done {
        Ok(_) => ("200 OK", json!({ "name": name })),
        Err(cause) => refuse("409 Conflict", "REFUSED", &cause.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn head(text: &str) -> Head {
        Head::read(&mut text.as_bytes()).unwrap()
    }

    #[test]
    fn only_same_origin_requests_may_control_nodes() {
        let from = |host: &str, more: &str| {
            head(&format!("POST /x HTTP/1.1\r\nhost: {host}\r\n{more}\r\n")).is_same_origin()
        };
        let asking = "X-Mnemon-Console: 1\r\n";
        assert!(from("127.0.0.1:7", asking) && from("localhost:7", asking));
        assert!(!from("127.0.0.1:7", "") && !from("evil.example:7", asking) && !from("10.0.0.1:7", asking));
    }

    #[test]
    fn proxied_requests_disable_keep_alive() {
        let head = head("GET / HTTP/1.1\r\nHost: a\r\nConnection: keep-alive\r\n\r\nbody");
        assert_eq!(head.for_node(), "GET / HTTP/1.1\r\nHost: a\r\nconnection: close\r\n\r\n");
        assert!(Head::read(&mut &b"GET / HTTP/1.1\r\nHost: a"[..]).is_err(), "it broke off");
        assert!(Head::read(&mut "a\r\n".repeat(40_000).as_bytes()).is_err(), "it has no end");
    }
}
