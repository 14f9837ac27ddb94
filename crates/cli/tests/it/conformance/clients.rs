//! A client for each front end that exchanges text.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;
use std::time::Duration;

use mnemon::Node;
use mnemon_table::database_number;
use mnemon_testkit::conformance::{Deviation, FrontEnd, scripts};
use parking_lot::Mutex;
use redis::Value;

use super::nodes::Site;
use crate::beam::Elixir;
use crate::process::DEADLINE;
use crate::timed_client::TimedClient;

/// Connects to a front end of a node.
pub(super) fn connect<'a>(front_end: FrontEnd, site: &Site<'a>, node: &Node) -> Box<dyn Client + 'a> {
    match front_end {
        FrontEnd::Redis | FrontEnd::Tables | FrontEnd::Rust => {
            let mut client = Resp::connect(node);
            client.must(&format!("SELECT {}", database_number(site.table).unwrap_or(0)));
            Box::new(client)
        }
        FrontEnd::Erlang => {
            let elixir = site.nodes.elixir.as_ref().expect("Elixir is installed");
            Box::new(Erlang { elixir, node: node.name().to_owned(), value: String::new() })
        }
        FrontEnd::Http => Box::new(Http { address: node.http_addr().expect("it listens"), response: None }),
        FrontEnd::Line => {
            let stream = TcpStream::connect(node.line_addr().expect("it listens"));
            Box::new(Line(BufReader::new(stream.expect("it accepts"))))
        }
    }
}

/// A connection to one node.
pub(super) trait Client {
    fn send(&mut self, request: &str);

    /// The next reply or notification.
    fn receive(&mut self, within: Duration) -> Result<String, Deviation>;
}

fn no_reply(cause: impl std::fmt::Display) -> Deviation {
    Deviation::Wrong(format!("no reply: {cause}"))
}

pub(super) struct Resp(TimedClient);

impl Resp {
    pub(super) fn connect(node: &Node) -> Self {
        Self(TimedClient::connect(node.resp_addr().expect("it listens")).expect("it accepts"))
    }

    /// Sends a command that must succeed.
    pub(super) fn must(&mut self, command: &str) {
        self.send(command);
        if let Err(deviation) = self.receive(DEADLINE) {
            panic!("{command}: {deviation}");
        }
    }
}

impl Client for Resp {
    fn send(&mut self, request: &str) {
        let mut command = redis::Cmd::new();
        command.arg(scripts::words(request));
        self.0.send(&command.get_packed_command()).expect("the node reads");
    }

    fn receive(&mut self, within: Duration) -> Result<String, Deviation> {
        show(self.0.receive(within).map_err(no_reply)?)
    }
}

fn show(reply: Value) -> Result<String, Deviation> {
    Ok(match reply {
        Value::Okay => "OK".to_owned(),
        Value::Nil => "nil".to_owned(),
        Value::Int(number) => number.to_string(),
        Value::SimpleString(text) => text,
        Value::BulkString(bytes) => String::from_utf8_lossy(&bytes).into_owned(),
        Value::Array(items) => {
            format!("[{}]", items.into_iter().map(show).collect::<Result<Vec<_>, _>>()?.join(", "))
        }
        Value::ServerError(error) => {
            return Err(Deviation::Error(error.code().to_owned(), error.details().unwrap_or("").to_owned()));
        }
        other => format!("{other:?}"),
    })
}

/// Evaluates Elixir expressions in which `node` is the Mnemon node.
struct Erlang<'a> {
    elixir: &'a Mutex<Elixir>,
    node: String,
    value: String,
}

impl Client for Erlang<'_> {
    fn send(&mut self, request: &str) {
        let node = format!("node = :\"{}@127.0.0.1\"", self.node);
        let guarded = format!("try do {request} rescue error in MatchError -> error.term end");
        self.value = self.elixir.lock().evaluate(&format!("{node}\n{guarded}"));
    }

    fn receive(&mut self, _: Duration) -> Result<String, Deviation> {
        match self.value.strip_prefix("{:error, {:").and_then(|rest| rest.split_once(',')) {
            Some((code, message)) => Err(Deviation::Error(code.to_owned(), message.to_owned())),
            None => Ok(self.value.clone()),
        }
    }
}

/// Sends `GET PATH` or `POST PATH BODY`.
struct Http {
    address: std::net::SocketAddr,
    response: Option<reqwest::Result<reqwest::blocking::Response>>,
}

impl Client for Http {
    fn send(&mut self, request: &str) {
        let client = crate::http::client(DEADLINE).build().expect("a client");
        let url = |path| format!("http://{}{path}", self.address);
        self.response = Some(match request.splitn(3, ' ').collect::<Vec<_>>()[..] {
            ["GET", path] => client.get(url(path)).send(),
            ["POST", path, body] => {
                client.post(url(path)).header("content-type", "application/json").body(body.to_owned()).send()
            }
            _ => panic!("{request} is not a request"),
        });
    }

    fn receive(&mut self, _: Duration) -> Result<String, Deviation> {
        let response = self.response.take().expect("a request was sent").map_err(no_reply)?;
        let (status, body) = (response.status(), response.text().map_err(no_reply)?);
        if status.is_success() {
            return Ok(body.split_whitespace().collect());
        }
        let error: serde_json::Value = serde_json::from_str(&body).map_err(no_reply)?;
        Err(Deviation::Error(error["error"].as_str().unwrap_or_default().to_owned(), body))
    }
}

struct Line(BufReader<TcpStream>);

impl Client for Line {
    fn send(&mut self, request: &str) {
        // If the node has closed the connection, `receive` reports its last reply.
        drop(self.0.get_mut().write_all(format!("{request}\r\n").as_bytes()));
    }

    fn receive(&mut self, within: Duration) -> Result<String, Deviation> {
        self.0.get_ref().set_read_timeout(Some(within)).expect("a timeout can be set");
        let mut line = String::new();
        self.0.read_line(&mut line).map_err(no_reply)?;
        match line.trim_end() {
            error @ ("ERROR" | "NOT FOUND") => Err(Deviation::Error(error.to_owned(), String::new())),
            reply => Ok(reply.to_owned()),
        }
    }
}
