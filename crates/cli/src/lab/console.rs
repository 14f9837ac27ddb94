//! The lab's console: a fixed address that works whichever nodes are running.
//!
//! It proxies requests to a running node, which authorizes them. It lists, kills, starts, freezes and cuts off
//! the nodes itself. Invariants: it listens on loopback only, and pages from other
//! origins cannot control the nodes.

use std::convert::Infallible;
use std::io::{self, IsTerminal as _};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::{Arc, Weak};

use axum::body::Body;
use axum::response::{IntoResponse as _, Response};
use hyper::body::Incoming;
use hyper::header::{HeaderMap, HeaderValue};
use hyper::http::request::Parts;
use hyper::service::service_fn;
use hyper::{Request, StatusCode};
use hyper_util::rt::{TokioIo, TokioTimer};
use mnemon_http::{CONSOLE_POLICY, console_file};
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::net::{TcpListener, TcpStream};

use super::Cluster;
use super::machine::State;
use crate::error::CliError;

/// The maximum size of a request body that no node receives, in bytes.
const BODY_MAX: usize = 64 << 10;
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
    pub(super) cut_off: Vec<String>,
    pub(super) http: SocketAddr,
    pub(super) pid: Option<u32>,
}

/// Serves the console until the program exits. Returns its address.
///
/// # Errors
/// `Io` if the port cannot be bound.
pub(super) fn serve(port: u16, cluster: &Arc<Mutex<Cluster>>) -> Result<SocketAddr, CliError> {
    let failed = || CliError::io(format!("listen for the console at 127.0.0.1:{port}"));
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let listener = runtime.block_on(TcpListener::bind((Ipv4Addr::LOCALHOST, port))).map_err(failed())?;
    let address = listener.local_addr().map_err(failed())?;
    let console = Console { board: cluster.lock().board.clone(), cluster: Arc::downgrade(cluster) };
    std::thread::spawn(move || {
        runtime.block_on(async {
            loop {
                if let Ok((client, _)) = listener.accept().await {
                    tokio::spawn(console.clone().serve_connection(client));
                }
            }
        })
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

#[derive(Clone)]
struct Console {
    board: Arc<Mutex<ConsoleState>>,
    cluster: Weak<Mutex<Cluster>>,
}

impl Console {
    async fn serve_connection(self, client: TcpStream) {
        let service = service_fn(|request| async {
            let mut response = self.answer(request).await;
            response.headers_mut().insert("x-mnemon-lab", HeaderValue::from_static("1"));
            Ok::<_, Infallible>(response)
        });
        let mut server = hyper::server::conn::http1::Builder::new();
        server.timer(TokioTimer::new()).keep_alive(false);
        // The browser sees any error itself.
        drop(server.serve_connection(TokioIo::new(client), service).await);
    }

    async fn answer(&self, request: Request<Incoming>) -> Response {
        let path = request.uri().path();
        let is_for_lab = path == LAB_PATH || path.starts_with("/api/v1/lab/");
        if !is_for_lab && let Some(node) = self.connect_to_node().await {
            return forward(request, node).await.unwrap_or_else(|cause| {
                refusal(StatusCode::BAD_GATEWAY, "NONODE", &format!("the node did not respond: {cause}"))
            });
        }
        let (head, body) = request.into_parts();
        // Closing with unread data would reset the connection.
        drop(axum::body::to_bytes(Body::new(body), BODY_MAX).await);
        if is_for_lab {
            let console = self.clone();
            let response = tokio::task::spawn_blocking(move || console.control(&head)).await;
            return response.unwrap_or_else(|_| StatusCode::INTERNAL_SERVER_ERROR.into_response());
        }
        // Serve the console's files even without a node, so that the user can start one.
        match console_file(head.uri.path()) {
            Some((kind, text)) => response(StatusCode::OK, kind, text.to_owned()),
            None => {
                refusal(StatusCode::SERVICE_UNAVAILABLE, "NONODE", "no node of the lab is running; start one")
            }
        }
    }

    /// Connects to a running node, preferring the one with the fewest cut links.
    async fn connect_to_node(&self) -> Option<TcpStream> {
        let running =
            |node: &NodeView| (node.state == State::Running).then_some((node.cut_off.len(), node.http));
        let mut nodes = Vec::from_iter(self.board.lock().nodes.iter().filter_map(running));
        nodes.sort_by_key(|(cuts, _)| *cuts);
        TcpStream::connect(&Vec::from_iter(nodes.into_iter().map(|(_, address)| address))[..]).await.ok()
    }

    /// `GET /api/v1/lab`, `POST /api/v1/lab/heal` and `POST /api/v1/lab/nodes/NAME/VERB`.
    fn control(&self, head: &Parts) -> Response {
        if !is_same_origin(&head.headers) {
            return refusal(StatusCode::FORBIDDEN, "NOPERM", "only this lab's console may send this request");
        }
        let (method, path) = (head.method.as_str(), head.uri.path());
        let Some(cluster) = self.cluster.upgrade() else {
            return refusal(StatusCode::SERVICE_UNAVAILABLE, "NONODE", "the lab has stopped");
        };
        if (method, path) == ("GET", LAB_PATH) {
            // A command that is running publishes the state when it ends.
            if let Some(mut cluster) = cluster.try_lock() {
                cluster.publish_state();
            }
            let board = self.board.lock();
            let nodes = board.nodes.iter().map(
                |node| json!({ "name": node.name, "state": node.state.to_string(), "cut_off": node.cut_off }),
            );
            return json_response(
                StatusCode::OK,
                &json!({ "nodes": nodes.collect::<Vec<_>>(), "busy": board.busy }),
            );
        }
        let words: Vec<&str> = path.split('/').skip(4).collect();
        let mut cluster = cluster.lock();
        let Some(lines) = self.commands(&words).filter(|_| method == "POST") else {
            let message = "unknown path; the lab can kill, start, restart, freeze, thaw and cut off nodes, and heal cuts";
            return refusal(StatusCode::NOT_FOUND, "NOPATH", message);
        };
        match lines.iter().try_for_each(|line| cluster.run(line).map(drop)) {
            Ok(()) => json_response(StatusCode::OK, &json!({ "name": words.get(1) })),
            Err(cause) => refusal(StatusCode::CONFLICT, "REFUSED", &cause.to_string()),
        }
    }

    /// The lab's commands for the segments of a path.
    fn commands(&self, words: &[&str]) -> Option<Vec<String>> {
        let nodes = &self.board.lock().nodes;
        Some(match *words {
            ["heal"] => vec!["heal".to_owned()],
            ["nodes", name, verb @ ("kill" | "start" | "freeze" | "thaw")] => vec![format!("{verb} {name}")],
            ["nodes", name, "restart"] => {
                let has_process = nodes.iter().any(|node| node.name == name && node.pid.is_some());
                let stop = has_process.then(|| format!("stop {name}"));
                stop.into_iter().chain([format!("start {name}")]).collect()
            }
            ["nodes", name, "cut"] => {
                let others = nodes.iter().map(|node| node.name.as_str()).filter(|other| *other != name);
                vec![format!("cut {name} | {}", Vec::from_iter(others).join(","))]
            }
            _ => return None,
        })
    }
}

/// Sends a request to a node unchanged. Both bodies are streamed.
async fn forward(request: Request<Incoming>, node: TcpStream) -> hyper::Result<Response> {
    let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(node)).await?;
    tokio::spawn(connection);
    Ok(sender.send_request(request).await?.map(Body::new))
}

/// Whether a request comes from the console's own origin. Other origins cannot set the custom header, and the host
/// check prevents DNS rebinding.
fn is_same_origin(headers: &HeaderMap) -> bool {
    let host = headers.get("host").and_then(|host| host.to_str().ok()).unwrap_or_default();
    let name = host.rsplit_once(':').map_or(host, |(name, _)| name);
    let is_here = name.eq_ignore_ascii_case("localhost")
        || name.parse::<IpAddr>().is_ok_and(|address| address.is_loopback());
    is_here && headers.contains_key("x-mnemon-console")
}

fn refusal(status: StatusCode, error: &str, message: &str) -> Response {
    json_response(status, &json!({ "error": error, "message": message }))
}

fn json_response(status: StatusCode, body: &Value) -> Response {
    response(status, "application/json", body.to_string())
}

fn response(status: StatusCode, kind: &'static str, body: String) -> Response {
    let headers =
        [("content-type", kind), ("content-security-policy", CONSOLE_POLICY), ("cache-control", "no-store")];
    (status, headers, body).into_response()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_same_origin_requests_may_control_nodes() {
        let from = |host: &str, header: &str| {
            is_same_origin(Request::builder().header("host", host).header(header, "1").headers_ref().unwrap())
        };
        let own = "X-Mnemon-Console";
        assert!(from("127.0.0.1:7", own) && from("localhost:7", own));
        assert!(!from("127.0.0.1:7", "x-other") && !from("evil.example:7", own) && !from("10.0.0.1:7", own));
    }
}
