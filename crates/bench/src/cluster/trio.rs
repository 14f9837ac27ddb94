//! Three servers that replicate the same data.

use std::path::PathBuf;
use std::time::Duration;

use super::nodes::Nodes;
use crate::client::Client;
use crate::clock::Deadline;
use crate::error::Error;
use crate::server::{Launch, Server, free_port};

/// The timeout for all three nodes to have the data.
pub(super) const JOIN_TIMEOUT: Duration = Duration::from_secs(30);

pub(super) struct Trio {
    nodes: Vec<Server>,
}

/// Polls the server at `port` with a command until the first line of its reply is `expected`.
pub(super) fn wait_for_reply(port: u16, words: &[&str], expected: &str) -> Result<(), Error> {
    let mut reply = Vec::new();
    let answered = Deadline::after(JOIN_TIMEOUT).wait_for(|| {
        reply = Client::connect(port)?.ask(words, 1)?;
        Ok::<_, Error>((reply == [expected]).then_some(()))
    })?;
    answered.ok_or_else(|| {
        Error::Embedded(format!(
            "timed out waiting for {words:?} to return {expected}; the last reply was {reply:?}"
        ))
    })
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
        let trio = Self::form(launch, || Ok(Vec::new()))?;
        wait_for_reply(trio.port(0), &["T.PLACE", "db0", "COPIES", "all"], "+OK")?;
        wait_for_reply(trio.port(0), &["WAIT", "2", "1000"], ":2")?;
        Ok(trio)
    }

    /// A Mnemon cluster with `db0` in 64 partitions, each in RAM on two nodes. Also returns the ports for
    /// cluster-aware clients.
    pub(super) fn partitioned(launch: &Launch, consistency: &str) -> Result<(Self, Vec<u16>), Error> {
        let mut ports = Vec::new();
        let trio = Self::form(launch, || {
            let port = free_port()?;
            ports.push(port);
            Ok(vec!["--resp-cluster".to_owned(), format!("127.0.0.1:{port}")])
        })?;
        let place = [
            "T.PLACE",
            "db0",
            "PARTITIONS",
            "64",
            "COPIES",
            "2",
            "STORAGE",
            "ram",
            "CONSISTENCY",
            consistency,
        ];
        wait_for_reply(trio.port(0), &place, "+OK")?;
        Ok((trio, ports))
    }

    /// Starts three Mnemon nodes as one cluster. `flags` is called once per node for additional arguments.
    pub(super) fn form(
        launch: &Launch,
        flags: impl FnMut() -> Result<Vec<String>, Error>,
    ) -> Result<Self, Error> {
        Ok(Self { nodes: Nodes::start(launch, 3, flags)?.servers })
    }

    /// A Redis primary with two replicas. All three sync every write to disk.
    pub(super) fn redis(launch: &Launch) -> Result<Self, Error> {
        Self::redis_with(launch, true)
    }

    /// A Redis primary with two replicas, with or without persistence.
    pub(super) fn redis_with(launch: &Launch, is_synced: bool) -> Result<Self, Error> {
        let synced = ["--appendonly", if is_synced { "yes" } else { "no" }, "--appendfsync", "always"];
        let first = Server::start(&with(launch, &synced))?;
        let port = first.port().to_string();
        let mut nodes = vec![first];
        for _ in 0..2 {
            let replica = [&synced[..], &["--replicaof", "127.0.0.1", &port]].concat();
            nodes.push(Server::start(&with(launch, &replica))?);
        }
        let trio = Self { nodes };
        wait_for_reply(trio.port(0), &["SET", "key", "value"], "+OK")?;
        wait_for_reply(trio.port(0), &["WAIT", "2", "1000"], ":2")?;
        Ok(trio)
    }

    pub(super) fn port(&self, node: usize) -> u16 {
        self.nodes[node].port()
    }

    pub(super) fn into_servers(self) -> Vec<Server> {
        self.nodes
    }

    /// Kills a node.
    pub(super) fn kill(&mut self, node: usize) {
        drop(self.nodes.remove(node));
    }
}
