//! The suite's cluster: three nodes in this process, with all front ends, and their tables.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use mnemon::Node;
use mnemon::erlang::{Cookie, ErlangConfig};
use mnemon_table::{Partitioned, database_number};
use mnemon_testkit::conformance::{FrontEnd, Placement};
use parking_lot::Mutex;
use tokio::runtime::Runtime;

use super::clients::Resp;
use crate::beam::{Elixir, Epmd, has_program};
use crate::data::place;
use crate::process::wait_until;

const COOKIE: &str = "conformance";

/// The node that creates the tables, and therefore has the local ones. It does not lead the main group.
const CREATOR: usize = 1;

/// The replica IDs of each partition, by partition name.
type PartitionReplicas = BTreeMap<String, BTreeSet<u64>>;

pub(super) struct Nodes {
    pub(super) nodes: Vec<Node>,
    /// `None` if Elixir is not installed.
    pub(super) elixir: Option<Mutex<Elixir>>,
    pub(super) runtime: Runtime,
    tables: AtomicU32,
    directory: PathBuf,
    _epmd: Option<Epmd>,
}

/// The tables of one placement that checks share.
pub(super) struct Tables {
    database: String,
    records: String,
    bucket: String,
}

/// A table, and the node from which a check uses it.
pub(super) struct Site<'a> {
    pub(super) nodes: &'a Nodes,
    pub(super) table: &'a str,
    pub(super) node: &'a Node,
    /// A different node, unless the table is local.
    pub(super) other_node: &'a Node,
}

impl Tables {
    pub(super) fn of(&self, front_end: FrontEnd) -> &str {
        match front_end {
            FrontEnd::Redis => &self.database,
            FrontEnd::Line => &self.bucket,
            _ => &self.records,
        }
    }
}

impl Nodes {
    pub(super) fn start(test: &str) -> Self {
        let (directory, epmd) = (place(test), has_program("elixir").then(Epmd::start));
        let runtime = Runtime::new().expect("a runtime can be created");
        let mut nodes: Vec<Node> = Vec::new();
        for name in ["n1", "n2", "n3"] {
            let any = SocketAddr::from(([127, 0, 0, 1], 0));
            let founder = nodes.first().and_then(Node::cluster_addr).map(|address| address.to_string());
            let mut node = Node::builder().name(name).data(directory.join(name)).cluster(any).join(founder);
            node = node.resp(any).resp_threads(1).http(any).line(any).line_tables(true);
            // The suite places each database, and needs local ones too.
            node = node.default_copies(mnemon::Placement::Local);
            if let Some(epmd) = &epmd {
                let name = format!("{name}@127.0.0.1").parse().expect("it is a node name");
                let mut config = ErlangConfig::new(name, Cookie::new(COOKIE).expect("it is a cookie"));
                config.epmd = epmd.address;
                node = node.erlang(config).erlang_user("default");
            }
            let node = runtime.block_on(node.start()).expect("the node starts");
            Resp::connect(&node).must("CONFIG SET notify-keyspace-events KA");
            nodes.push(node);
        }
        let elixir = epmd.as_ref().map(|epmd| {
            epmd.wait_for_nodes(nodes.len());
            Mutex::new(Elixir::start(&directory, COOKIE, epmd))
        });
        Self { nodes, elixir, runtime, tables: AtomicU32::new(0), directory, _epmd: epmd }
    }

    pub(super) fn serves(&self, front_end: FrontEnd) -> bool {
        front_end != FrontEnd::Erlang || self.elixir.is_some()
    }

    /// Places the databases of a placement, and returns the name of the first.
    pub(super) fn place_databases(&self, placement: Placement) -> String {
        placement.place_commands().iter().for_each(|place| Resp::connect(&self.nodes[CREATOR]).must(place));
        placement.database()
    }

    pub(super) fn create_tables(&self, placement: Placement) -> Tables {
        let (database, bucket) = (self.place_databases(placement), format!("line.b{}", placement as u8));
        let mut creator = Resp::connect(&self.nodes[CREATOR]);
        creator.must(&format!("T.CREATE {bucket} ATTRS key,value {}", placement.table_options()));
        Tables { database, records: self.create_table(placement), bucket }
    }

    /// Creates a table of records, and returns its name.
    pub(super) fn create_table(&self, placement: Placement) -> String {
        let name = format!("t{}", self.tables.fetch_add(1, Ordering::Relaxed));
        Resp::connect(&self.nodes[CREATOR]).must(&placement.create_command(&name));
        name
    }

    /// Selects a node that has a replica of the table or of one of its partitions, or a node that has none.
    pub(super) fn site<'a>(&'a self, table: &'a str, has_replica: bool) -> Site<'a> {
        let creator = &self.nodes[CREATOR];
        if creator.catalog().directory().replica(table).is_ok_and(|table| !table.is_shared()) {
            return Site { nodes: self, table, node: creator, other_node: creator };
        }
        let mut found = None;
        // A new partition may still be loading.
        wait_until(|| {
            found = self.nodes.iter().rposition(|node| has_rows(node, table) == has_replica);
            found.is_some()
        });
        let at = found.expect("it was found");
        Site {
            nodes: self,
            table,
            node: &self.nodes[at],
            other_node: &self.nodes[(at + 1) % self.nodes.len()],
        }
    }

    /// The replicas of a table's partitions, as listed by any node. A strong replica is identified by its group and node.
    pub(super) fn partition_replicas(&self, table: &str) -> PartitionReplicas {
        let mut replicas = PartitionReplicas::new();
        for (index, node) in (0..).zip(&self.nodes) {
            let (catalog, Some(partitions)) = (node.catalog(), partitions(node, table)) else { continue };
            for name in partitions.names() {
                let (ids, Some(group)) =
                    (replicas.entry(name.clone()).or_default(), catalog.directory().group_of(name))
                else {
                    continue;
                };
                match catalog.directory().eventual_partition(group) {
                    Some(partition) => ids.extend(partition.replicas.iter().map(|of| of.id)),
                    None => ids.extend(
                        catalog.directory().partition_here(name).map(|_| u64::from(group.0) << 8 | index),
                    ),
                }
            }
        }
        replicas
    }

    /// Whether a partition of the table has had more than one replica since `before` was read.
    pub(super) fn has_moved(&self, table: &str, before: &PartitionReplicas) -> bool {
        let now = self.partition_replicas(table);
        before.iter().any(|(name, ids)| ids.len() > 1 || now.get(name).is_some_and(|now| now != ids))
    }
}

fn partitions(node: &Node, table: &str) -> Option<Arc<Partitioned>> {
    match database_number(table) {
        Some(number) => node.catalog().partitioned(number),
        None => node.catalog().directory().partitioned_table(table),
    }
}

fn has_rows(node: &Node, table: &str) -> bool {
    let catalog = node.catalog();
    match partitions(node, table) {
        Some(partitions) => {
            partitions.names().iter().any(|name| catalog.directory().partition_here(name).is_some())
        }
        None => catalog.directory().remote_group(table).is_none(),
    }
}

impl Drop for Nodes {
    fn drop(&mut self) {
        self.nodes.iter().for_each(|node| self.runtime.block_on(node.shutdown()));
        drop(std::fs::remove_dir_all(&self.directory));
    }
}

impl Site<'_> {
    /// Empties the table, and writes the sample records unless it is a database or a bucket.
    pub(super) fn reset(&self, front_end: FrontEnd) {
        let mut client = Resp::connect(self.node);
        front_end.reset_commands(self.table).iter().for_each(|command| client.must(command));
    }
}
