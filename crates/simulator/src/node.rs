//! The program that each machine runs: a node with the same life cycle as `mnemon serve`.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::{Arc, Weak};
use std::time::Duration;

use mnemon_control::FormatLevel;
use mnemon_node::{Durability, Node, NodeError};
use mnemon_table::schema::{Consistency, Placement, parse_attributes};
use mnemon_table::{Catalog, TableError};
use tokio::sync::oneshot;

use crate::client::embedded::{Program, ProgramSlot};
use crate::machine::clock::Clocks;
use crate::scenario::{Settings, TableSpec};
use crate::shop;
use crate::workloads::ATTRIBUTES;

pub(crate) const RESP_PORT: u16 = 7070;
pub(crate) const HTTP_PORT: u16 = 7072;
pub(crate) const CLUSTER_DIRECTORY: &str = "/data/cluster";
pub(crate) const GROUPS_DIRECTORY: &str = "/data/cluster/groups";

/// The command line of a node.
pub(crate) struct Launch {
    pub(crate) name: String,
    pub(crate) address: SocketAddr,
    pub(crate) join: Vec<String>,
    /// The number of nodes that found the cluster together.
    pub(crate) expect: Option<usize>,
    pub(crate) settings: Settings,
    /// The highest format level that the node supports.
    pub(crate) level: FormatLevel,
    /// Tables on all nodes that the program creates as soon as its node has started.
    pub(crate) create: Vec<TableSpec>,
    /// Whether the program runs durable servers.
    pub(crate) has_shop: bool,
    /// Whether it runs their new release.
    pub(crate) has_new_program: bool,
}

/// Why a node's process ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Exit {
    /// It shut down on request.
    Stopped,
    /// It left the cluster.
    Left,
    /// It failed before it opened its listeners.
    NotStarted(String),
    /// It stopped with an error.
    Failed(String),
    /// The simulator killed it.
    Killed,
}

/// Runs a node until it fails, leaves its cluster or is terminated.
pub(crate) async fn main(
    launch: Launch,
    clocks: Arc<Clocks>,
    slot: ProgramSlot,
    terminated: oneshot::Receiver<()>,
) -> Exit {
    let (create, has_shop, settings) = (launch.create.clone(), launch.has_shop, launch.settings);
    let has_new_program = launch.has_new_program;
    let node = match start(launch, clocks).await {
        Ok(node) => node,
        Err(cause) => return Exit::NotStarted(cause.to_string()),
    };
    for table in create {
        tokio::spawn(create_table(node.catalog().clone(), table));
    }
    let program = Arc::new(Program::new(node.catalog().clone()));
    *slot.lock() = Arc::downgrade(&program);
    if has_shop {
        tokio::spawn(shop::program::start(
            (&node).into(),
            settings,
            has_new_program,
            Arc::downgrade(&program),
        ));
    }
    let exit = tokio::select! {
        Err(cause) = node.loaded() => Exit::Failed(cause.to_string()),
        cause = node.failed() => Exit::Failed(cause),
        () = node.left() => Exit::Left,
        _ = terminated => Exit::Stopped,
    };
    *slot.lock() = Weak::new();
    drop(program);
    // A request to leave can complete during the shutdown.
    let left = node.left();
    node.shutdown().await;
    tokio::select! {
        biased;
        () = left, if exit == Exit::Stopped => Exit::Left,
        () = std::future::ready(()) => exit,
    }
}

async fn start(launch: Launch, clocks: Arc<Clocks>) -> Result<Node, NodeError> {
    let Launch { name, address, join, expect, settings, level, .. } = launch;
    let builder = Node::builder()
        .advertise(format!("{name}:{}", address.port()))
        .name(name)
        .data("/data")
        .clock(clocks)
        .resp((Ipv4Addr::LOCALHOST, RESP_PORT).into())
        .resp_threads(if settings.has_workers { 2 } else { 1 })
        .http((Ipv4Addr::LOCALHOST, HTTP_PORT).into())
        .cluster(address)
        .secret("the secret of a simulated cluster")
        .join(join)
        .max_format_level(level.0)
        .group_slots(settings.group_slots)
        .default_durability(Durability::Commit)
        .checkpoint_bytes(settings.checkpoint_bytes)
        .replace_after(Duration::from_secs(settings.replace_after_s))
        // Simulated time stands still while a task polls.
        .busy_poll(Duration::ZERO)
        .archive(settings.has_archive)
        .load_in_background(true);
    let builder = if settings.shares_databases { builder } else { builder.default_copies(Placement::Local) };
    let builder = match settings.max_message_bytes {
        Some(bytes) => builder.max_message_bytes(bytes),
        None => builder,
    };
    match expect {
        Some(nodes) => builder.expect(nodes).start().await,
        None => builder.start().await,
    }
}

/// Creates a table through the library, and retries until it exists.
async fn create_table(catalog: Arc<Catalog>, TableSpec { name, placement }: TableSpec) {
    loop {
        let schema = catalog.schema(&name).placement(Placement::All);
        let schema = schema.attributes(parse_attributes(ATTRIBUTES).expect("they are valid"));
        let schema = match placement.storage {
            _ if placement.is_eventual => schema.consistency(Consistency::Eventual),
            storage => schema.storage(storage),
        };
        match catalog.admin().create(schema.build().expect("the schema is valid")).await {
            Ok(_) | Err(TableError::TableExists(_)) => return,
            Err(_) => tokio::time::sleep(Duration::from_millis(5)).await,
        }
    }
}
