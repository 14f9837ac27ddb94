//! A mock node, which has real tables and returns test-controlled values otherwise, and an HTTP client for
//! its server.

use std::io::{ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use mnemon_http::api::Client;
use mnemon_http::{
    Bucket, Check, Counts, History, HttpConfig, HttpServer, Latency, LogBuffer, MonitoredNode, Role, Weight,
};
use mnemon_otp::ProcessTree;
use mnemon_store::ManualClock;
use mnemon_table::Catalog;

pub(crate) const DEADLINE: Duration = Duration::from_secs(20);

pub(crate) struct MockNode {
    pub(crate) catalog: Arc<Catalog>,
    pub(crate) failure: Mutex<Option<String>>,
    pub(crate) password: Option<&'static str>,
    pub(crate) clock: Arc<ManualClock>,
    pub(crate) commands: AtomicU64,
    pub(crate) history: Option<Arc<History>>,
    pub(crate) logs: Option<LogBuffer>,
    /// Whether [`USERS`] may see what covers all tables.
    pub(crate) are_users_unlimited: bool,
}

/// The users other than `default`, each with a role and the one table that it may read. The password equals
/// the name.
pub(crate) const USERS: [(&str, Option<Role>, &str); 4] = [
    ("nobody", None, "orders"),
    ("vera", Some(Role::Viewer), "orders"),
    ("otto", Some(Role::Operator), "orders"),
    ("ada", Some(Role::Admin), "orders"),
];

impl MockNode {
    pub(crate) fn new() -> Self {
        let clock = Arc::new(ManualClock::at(1_000_000));
        let catalog = Arc::new(Catalog::local(Box::new(clock.clone())));
        Self {
            catalog,
            failure: Mutex::default(),
            password: None,
            clock,
            commands: AtomicU64::new(42),
            history: None,
            logs: None,
            are_users_unlimited: true,
        }
    }
}

impl MonitoredNode for MockNode {
    fn name(&self) -> &'static str {
        "shop1"
    }

    fn version(&self) -> &'static str {
        "1.2.3"
    }

    fn started_ms(&self) -> u64 {
        998_500
    }

    fn catalog(&self) -> &Arc<Catalog> {
        &self.catalog
    }

    fn resp_address(&self) -> Option<String> {
        Some("127.0.0.1:7070".to_owned())
    }

    fn checks(&self) -> Vec<Check> {
        let failure = self.failure.lock().expect("no test panics with it").clone();
        vec![
            Check { name: "ping", failure: None, weight: Weight::Vital },
            Check { name: "resp", failure, weight: Weight::Ready },
        ]
    }

    fn counts(&self) -> Option<Counts> {
        let bucket = |up_to_seconds, count| Bucket { up_to_seconds, count };
        let buckets = vec![bucket(0.000_001, 5), bucket(0.000_002, 7)];
        Some(Counts {
            commands: self.commands.load(Relaxed),
            connected: 3,
            refused: vec![("clients", 9)],
            latencies: vec![Latency { family: "string", buckets, longer: 1, sum_seconds: 0.5 }],
            ..Counts::default()
        })
    }

    fn history(&self) -> Option<&Arc<History>> {
        self.history.as_ref()
    }

    fn logs(&self) -> Option<&LogBuffer> {
        self.logs.as_ref()
    }

    fn clients(&self, after: u64, limit: usize) -> Vec<Client> {
        let ids = (after + 1..=3).take(limit);
        ids.map(|id| Client { id, address: format!("10.0.0.{id}:5"), ..Client::default() }).collect()
    }

    fn processes(&self) -> Vec<ProcessTree> {
        Vec::new()
    }

    fn is_protected(&self) -> bool {
        self.password.is_some()
    }

    fn admits(&self, user: &str, password: &str) -> bool {
        match user {
            "default" => Some(password) == self.password,
            _ => user == password && USERS.iter().any(|(name, ..)| *name == user),
        }
    }

    fn role(&self, user: &str) -> Option<Role> {
        let found = USERS.iter().find(|(name, ..)| *name == user);
        found.map_or(Some(Role::Admin), |(_, role, _)| *role)
    }

    fn may_read(&self, user: &str, table: &str) -> bool {
        let of_servers =
            ["_inbox", "_outbox", "_dead_letters"].iter().find_map(|end| table.strip_suffix(end));
        let table = of_servers.unwrap_or(table);
        USERS.iter().find(|(name, ..)| *name == user).is_none_or(|(.., readable)| *readable == table)
    }

    fn may_read_all(&self, user: &str) -> bool {
        user == "default" || self.are_users_unlimited
    }

    fn may_write(&self, user: &str, table: &str) -> bool {
        self.may_read(user, table)
    }
}

/// A server on a separate runtime, with methods to send it requests.
pub(crate) struct TestServer {
    pub(crate) addr: SocketAddr,
    pub(crate) runtime: tokio::runtime::Runtime,
    pub(crate) server: HttpServer,
}

/// A response: its status, its head in lower case, and its body.
#[derive(Debug)]
pub(crate) struct Answer {
    pub(crate) status: u16,
    pub(crate) head: String,
    pub(crate) body: String,
}

/// Whether the server closes or resets the connection without sending anything.
pub(crate) fn is_closed(stream: &mut TcpStream) -> bool {
    // Unlike `read`, this retries if it is interrupted because the process was paused.
    match stream.read_to_end(&mut Vec::new()) {
        Ok(count) => count == 0,
        Err(cause) => cause.kind() == ErrorKind::ConnectionReset,
    }
}

impl TestServer {
    pub(crate) fn start(config: HttpConfig, node: MockNode) -> (Self, Arc<MockNode>) {
        let runtime = tokio::runtime::Runtime::new().expect("a runtime can be made");
        let node = Arc::new(node);
        let config = HttpConfig { addr: ([127, 0, 0, 1], 0).into(), ..config };
        let server = runtime.block_on(HttpServer::bind(config, node.clone())).expect("a free port");
        (Self { addr: server.local_addr(), runtime, server }, node)
    }

    pub(crate) fn connect(&self) -> TcpStream {
        let stream = TcpStream::connect(self.addr).expect("it listens");
        stream.set_read_timeout(Some(DEADLINE)).expect("a deadline can be set");
        stream
    }

    /// Sends a whole request and reads until the server hangs up.
    pub(crate) fn raw(&self, request: &str) -> Answer {
        let mut stream = self.connect();
        stream.write_all(request.as_bytes()).expect("it takes the request");
        let mut text = String::new();
        stream.read_to_string(&mut text).expect("it answers and hangs up");
        let (head, body) = text.split_once("\r\n\r\n").unwrap_or((&text, ""));
        let status = head.split(' ').nth(1).and_then(|status| status.parse().ok()).unwrap_or(0);
        Answer { status, head: head.to_ascii_lowercase(), body: body.to_owned() }
    }

    /// A GET with more header lines, each ending with a line break.
    pub(crate) fn get_with(&self, path: &str, headers: &str) -> Answer {
        self.raw(&format!("GET {path} HTTP/1.1\r\nhost: {}\r\nconnection: close\r\n{headers}\r\n", self.addr))
    }

    /// Sends a request as this user, whose password equals the name. Without a user, sends no credentials.
    pub(crate) fn ask(&self, method: &str, path: &str, user: Option<&str>, body: &str) -> Answer {
        let pair = user.map(|user| STANDARD.encode(format!("{user}:{user}")));
        let login = pair.map_or_else(String::new, |pair| format!("authorization: Basic {pair}\r\n"));
        self.raw(&format!(
            "{method} {path} HTTP/1.1\r\nhost: {}\r\nconnection: close\r\n{login}content-type: application/json\r\ncontent-length: {}\r\n\r\n{body}",
            self.addr,
            body.len()
        ))
    }

    pub(crate) fn get(&self, path: &str) -> Answer {
        self.get_with(path, "")
    }
}
