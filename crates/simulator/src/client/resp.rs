//! A RESP2 client that reconnects when necessary.

use std::fmt::Write as _;
use std::rc::Rc;
use std::time::Duration;

use mnemon_resp::protocol::{DecodeLimits, Decoder, Reply};
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};

use super::{Failure, NOT_CONNECTED};
use crate::cluster::Cluster;
use crate::invariants::availability::check_routed;
use crate::node::RESP_PORT;

/// A client of one node. Cancelling a request is safe: the next request reconnects.
pub(crate) struct Client {
    pub(crate) cluster: Rc<Cluster>,
    pub(crate) node: usize,
    database: Option<String>,
    /// How long to wait for a reply.
    pub(crate) patience: Duration,
    connection: Option<Connection>,
}

struct Connection {
    stream: DuplexStream,
    received: Vec<u8>,
}

/// The text of a string or an integer, or `None` for other replies.
pub(crate) fn text(reply: &Reply) -> Option<String> {
    match reply {
        Reply::Bulk(bytes) => Some(String::from_utf8_lossy(bytes).into_owned()),
        Reply::Simple(text) => Some(text.to_string()),
        Reply::Int(number) => Some(number.to_string()),
        _ => None,
    }
}

impl Client {
    pub(crate) fn new(cluster: &Rc<Cluster>, node: usize, database: Option<&str>) -> Self {
        let (cluster, database) = (cluster.clone(), database.map(str::to_owned));
        Self { cluster, node, database, patience: Duration::from_secs(15), connection: None }
    }

    /// Runs a command whose arguments are separated by spaces.
    pub(crate) async fn call(&mut self, command: &str) -> Result<Reply, Failure> {
        self.call_words(&command.split(' ').collect::<Vec<_>>()).await
    }

    pub(crate) async fn call_words(&mut self, words: &[&str]) -> Result<Reply, Failure> {
        let mut connection = self.take_connection().await?;
        let reply = connection.call(words, self.patience).await?;
        self.connection = Some(connection);
        result(reply).inspect_err(|failure| check_routed(self.node, words[0], failure))
    }

    /// Sends commands in one write, and returns the result of each.
    pub(crate) async fn pipeline(&mut self, commands: &[String]) -> Vec<Result<Reply, Failure>> {
        let requests: String =
            commands.iter().map(|command| encode(&command.split(' ').collect::<Vec<_>>())).collect();
        if let Err(failure) = self.send_encoded(&requests).await {
            return vec![Err(failure); commands.len()];
        }
        let mut results = Vec::new();
        for command in commands {
            let reply = self.receive_in_time().await.and_then(result);
            results.push(reply.inspect_err(|failure| check_routed(self.node, command, failure)));
        }
        results
    }

    /// Sends a command without waiting for its reply.
    pub(crate) async fn send(&mut self, words: &[&str]) -> Result<(), Failure> {
        self.send_encoded(&encode(words)).await
    }

    async fn send_encoded(&mut self, requests: &str) -> Result<(), Failure> {
        let mut connection = self.take_connection().await?;
        connection.send(requests).await?;
        self.connection = Some(connection);
        Ok(())
    }

    /// Runs a command that prepares a transaction. A failure discards the transaction and its watches.
    pub(crate) async fn prepare(&mut self, command: &str) -> Result<Reply, Failure> {
        let reply = self.call(command).await;
        if reply.is_err() {
            self.connection = None;
        }
        reply.map_err(|cause| Failure::new("EXECABORT", cause))
    }

    /// Runs commands between `MULTI` and `EXEC`, and returns their replies.
    pub(crate) async fn transaction(&mut self, commands: &[String]) -> Result<Vec<Reply>, Failure> {
        for command in std::iter::once("MULTI").chain(commands.iter().map(String::as_str)) {
            self.prepare(command).await?;
        }
        match self.call("EXEC").await? {
            Reply::Array(replies) => {
                let replies: Result<Vec<Reply>, Failure> = replies.into_iter().map(result).collect();
                replies
                    .inspect_err(|failure| check_routed(self.node, "EXEC", failure))
                    .map_err(Failure::unanswered)
            }
            other => Err(Failure::new("EXECABORT", format!("{other:?}"))),
        }
    }

    /// Waits for the next reply, or the next message of a subscription.
    pub(crate) async fn receive(&mut self) -> Result<Reply, Failure> {
        let mut connection = self.connection.take().ok_or_else(|| Failure::unanswered("not connected"))?;
        let message = connection.receive().await?;
        self.connection = Some(connection);
        Ok(message)
    }

    /// Waits for the next reply, for at most `patience`.
    pub(crate) async fn receive_in_time(&mut self) -> Result<Reply, Failure> {
        within(self.patience, self.receive()).await
    }

    async fn take_connection(&mut self) -> Result<Connection, Failure> {
        if let Some(connection) = self.connection.take() {
            return Ok(connection);
        }
        let stream = self.cluster.network.connect_locally(self.node, RESP_PORT);
        let stream = stream.ok_or_else(|| Failure::new(NOT_CONNECTED, "the node is not listening"))?;
        let mut connection = Connection { stream, received: Vec::new() };
        if let Some(database) = &self.database {
            let selected = connection.call(&["SELECT", database], self.patience).await.and_then(result);
            selected.map_err(|cause| Failure::new(NOT_CONNECTED, cause))?;
        }
        Ok(connection)
    }
}

fn result(reply: Reply) -> Result<Reply, Failure> {
    let Reply::Error(error) = &reply else { return Ok(reply) };
    let (code, message) = error.split_once(' ').unwrap_or((error, ""));
    Err(Failure::new(code, message))
}

fn encode(words: &[&str]) -> String {
    let mut request = format!("*{}\r\n", words.len());
    for word in words {
        // Writing to a string cannot fail.
        let _ = write!(request, "${}\r\n{word}\r\n", word.len());
    }
    request
}

async fn within(
    patience: Duration,
    reply: impl Future<Output = Result<Reply, Failure>>,
) -> Result<Reply, Failure> {
    tokio::time::timeout(patience, reply).await.map_err(|_| Failure::unanswered("no reply in time"))?
}

impl Connection {
    async fn call(&mut self, words: &[&str], patience: Duration) -> Result<Reply, Failure> {
        let exchange = async {
            self.send(&encode(words)).await?;
            self.receive().await
        };
        within(patience, exchange).await
    }

    async fn send(&mut self, requests: &str) -> Result<(), Failure> {
        // A write fails only if the node had closed the connection before it could read the request.
        self.stream.write_all(requests.as_bytes()).await.map_err(|cause| Failure::new(NOT_CONNECTED, cause))
    }

    async fn receive(&mut self) -> Result<Reply, Failure> {
        let mut decoder = Decoder::new(DecodeLimits::default());
        loop {
            if let Some((reply, len)) = decoder.advance(&self.received).expect("a node sends valid RESP") {
                self.received.drain(..len);
                return Ok(reply);
            }
            self.received.reserve(4 << 10);
            if !matches!(self.stream.read_buf(&mut self.received).await, Ok(1..)) {
                return Err(Failure::unanswered("the connection was closed"));
            }
        }
    }
}
