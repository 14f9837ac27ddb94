//! Three servers that replicate the same data.

use std::path::PathBuf;
use std::time::Duration;

use crate::client::Client;
use crate::clock::Deadline;
use crate::command::CommandLine;
use crate::error::Error;
use crate::server::{Launch, Server, free_port};

/// The timeout for all three nodes to have the data.
pub(super) const JOIN_TIMEOUT: Duration = Duration::from_secs(30);

pub(super) struct Trio {
    nodes: Vec<Server>,
}

pub(super) fn with(launch: &Launch, more: &[&str]) -> Launch {
    let mut arguments: Vec<String> =
        launch.arguments.iter().filter(|argument| *argument != "--ram").cloned().collect();
    arguments.extend(more.iter().map(|word| (*word).to_owned()));
    Launch { program: PathBuf::from(&launch.program), arguments }
}

impl Trio {
    /// A Mnemon cluster with `db0` on all nodes. The first node is the leader.
    pub(super) fn mnemon(launch: &Launch) -> Result<Self, Error> {
        let founder = format!("127.0.0.1:{}", free_port()?);
        let mut ports = Vec::new();
        let mut node = |name: &str, more: &[&str]| {
            let http = free_port()?;
            ports.push(http);
            let http = format!("127.0.0.1:{http}");
            let common = ["--data", "data", "--http", &http, "--log", "warn", "--name", name];
            Server::start(&with(launch, &[&common, more].concat()))
        };
        let mut nodes = vec![node("n1", &["--cluster", &founder])?];
        for name in ["n2", "n3"] {
            nodes.push(node(name, &["--cluster", "127.0.0.1:0", "--join", &founder])?);
        }
        let trio = Self { nodes };
        // Wait until every node is ready, which implies that it has become a voter.
        for port in ports {
            let target = format!("http://127.0.0.1:{port}");
            let check = CommandLine::new(&launch.program, ["check", "ready", "--connect", &target]);
            let ready = Deadline::after(JOIN_TIMEOUT)
                .wait_for(|| Ok::<_, Error>(check.run(JOIN_TIMEOUT).ok().map(drop)))?;
            ready.ok_or_else(|| Error::Embedded(format!("the node at {target} was not ready in time")))?;
        }
        trio.wait_for_reply(0, &["T.PLACE", "db0", "COPIES", "all"], "+OK")?;
        trio.wait_for_reply(0, &["WAIT", "2", "1000"], ":2")?;
        Ok(trio)
    }

    /// A Redis primary with two replicas. All three sync every write to disk.
    pub(super) fn redis(launch: &Launch) -> Result<Self, Error> {
        let synced = ["--appendonly", "yes", "--appendfsync", "always"];
        let first = Server::start(&with(launch, &synced))?;
        let port = first.port().to_string();
        let mut nodes = vec![first];
        for _ in 0..2 {
            let replica = [&synced[..], &["--replicaof", "127.0.0.1", &port]].concat();
            nodes.push(Server::start(&with(launch, &replica))?);
        }
        let trio = Self { nodes };
        trio.wait_for_reply(0, &["SET", "key", "value"], "+OK")?;
        trio.wait_for_reply(0, &["WAIT", "2", "1000"], ":2")?;
        Ok(trio)
    }

    pub(super) fn port(&self, node: usize) -> u16 {
        self.nodes[node].port()
    }

    /// Kills a node.
    pub(super) fn kill(&mut self, node: usize) {
        drop(self.nodes.remove(node));
    }

    fn wait_for_reply(&self, node: usize, words: &[&str], expected: &str) -> Result<(), Error> {
        let answered = Deadline::after(JOIN_TIMEOUT).wait_for(|| {
            let answer = Client::connect(self.port(node))?.ask(words, 1)?;
            Ok::<_, Error>(answer.first().filter(|answer| *answer == expected).map(drop))
        })?;
        answered
            .ok_or_else(|| Error::Embedded(format!("timed out waiting for {words:?} to return {expected}")))
    }
}
