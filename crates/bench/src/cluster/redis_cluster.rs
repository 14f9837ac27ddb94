//! Redis Cluster as a peer: three primaries with one replica each.

use mnemon_table::SLOTS;

use super::trio::{JOIN_TIMEOUT, wait_for_reply, with};
use crate::client::Client;
use crate::clock::Deadline;
use crate::error::Error;
use crate::server::{Launch, Server, free_port};

const PRIMARIES: usize = 3;

/// A running cluster.
pub(super) struct RedisCluster {
    /// The primaries, followed by their replicas in the same order.
    nodes: Vec<Server>,
}

impl RedisCluster {
    /// Starts the cluster and returns once every primary serves its slots and has a replica online.
    pub(super) fn start(launch: &Launch) -> Result<Self, Error> {
        let (mut nodes, mut addresses) = (Vec::new(), Vec::<(String, String)>::new());
        for index in 0..2 * PRIMARIES {
            // The default bus port is the client port plus 10,000, which may be in use or out of range.
            let bus = free_port()?.to_string();
            let flags =
                ["--cluster-enabled", "yes", "--cluster-port", &bus, "--repl-diskless-sync-delay", "0"];
            let node = Server::start(&with(launch, &flags))?;
            if index < PRIMARIES {
                let start = |index: usize| index * usize::from(SLOTS) / PRIMARIES;
                let (first, last) = (start(index).to_string(), (start(index + 1) - 1).to_string());
                wait_for_reply(node.port(), &["CLUSTER", "ADDSLOTSRANGE", &first, &last], "+OK")?;
                wait_for_reply(
                    node.port(),
                    &["CLUSTER", "SET-CONFIG-EPOCH", &(index + 1).to_string()],
                    "+OK",
                )?;
            }
            // Gossip takes seconds, so every pair of nodes meets directly, with its slots already assigned.
            for (port, bus) in &addresses {
                wait_for_reply(node.port(), &["CLUSTER", "MEET", "127.0.0.1", port, bus], "+OK")?;
            }
            addresses.push((node.port().to_string(), bus));
            nodes.push(node);
        }
        let cluster = Self { nodes };
        let primaries = cluster.primary_ports();
        for (&primary, replica) in primaries.iter().zip(&cluster.nodes[PRIMARIES..]) {
            let id = Client::connect(primary)?.ask_bulk(&["CLUSTER", "MYID"])?;
            wait_for_reply(replica.port(), &["CLUSTER", "REPLICATE", id.trim()], "+OK")?;
        }
        for primary in primaries {
            wait_for_field(primary, &["CLUSTER", "INFO"], "cluster_state:ok")?;
            wait_for_field(primary, &["INFO", "replication"], "state=online")?;
        }
        Ok(cluster)
    }

    pub(super) fn primary_ports(&self) -> Vec<u16> {
        self.nodes.iter().take(PRIMARIES).map(Server::port).collect()
    }
}

/// Polls the server at `port` with a status command until its reply contains `field`.
fn wait_for_field(port: u16, words: &[&str], field: &str) -> Result<(), Error> {
    let found = Deadline::after(JOIN_TIMEOUT)
        .wait_for(|| Ok::<_, Error>(Client::connect(port)?.ask_bulk(words)?.contains(field).then_some(())))?;
    found.ok_or_else(|| Error::Embedded(format!("Redis at port {port} did not report {field} in time")))
}
