//! A short form of the conformance suite: its Redis and `T.` scripts, on every placement, from a node with a
//! replica and from one without. `mnemon_testkit::conformance` has the scripts and the expected refusals.

mod script;

use std::rc::Rc;

use mnemon_testkit::conformance::{FrontEnd, Placement, scripts};
use tokio::sync::Mutex;
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::client::{Client, http};
use crate::cluster::{Cluster, POLL};
use crate::invariants::Invariant;
use crate::invariants::availability::WITHIN_MS;
use crate::machine;
use crate::scenario::{Scenario, Settings};
use crate::timeline::{self, note};

const NODES: usize = 3;
/// The node that creates the tables, and therefore has the local ones. It has not founded the cluster.
const CREATOR: usize = 1;

/// A table, and the nodes from which a script uses it.
struct Site<'a> {
    table: &'a str,
    node: usize,
    /// A different node, unless the table is local.
    other_node: usize,
}

impl Scenario {
    /// The cluster of [`Mode::Conformance`](crate::Mode::Conformance). It has no tables, operations or faults.
    #[must_use]
    pub fn for_conformance() -> Self {
        let settings = Settings {
            tick_ms: 5,
            max_latency_ms: 1,
            disk_latency_ms: 0,
            checkpoint_bytes: 64 << 20,
            max_message_bytes: None,
            insert_bytes: 0,
            replace_after_s: 600,
            start_together: false,
            create_at_start: false,
            start_on_old_version: false,
            group_slots: None,
            skips_deduplication: false,
            separates_stock: false,
            billing: None,
            has_workers: false,
            shares_databases: false,
            has_archive: false,
            think_ms: 1,
            burst_ms: 0,
            initial_rows: 0,
            row_bytes: 0,
        };
        let (tables, workloads, operations, faults) = Default::default();
        Self { seed: 1, nodes: NODES, settings, tables, workloads, operations, faults }
    }
}

/// Checks all placements concurrently, in a cluster whose nodes are ready.
pub(crate) async fn check(cluster: &Rc<Cluster>) {
    for node in 0..NODES {
        prepare(cluster, node, ["CONFIG SET notify-keyspace-events KA".to_owned()]).await;
    }
    let metrics = http::metrics(cluster, CREATOR).await.expect("the node is ready");
    assert!(
        metrics.contains("mnemon_") && !metrics.contains("process_cpu"),
        "a node measures the real machine"
    );
    let (mut runs, backup_turn) = (JoinSet::new(), Rc::new(Mutex::new(())));
    for placement in Placement::ALL {
        let (cluster, backup_turn) = (cluster.clone(), backup_turn.clone());
        runs.spawn_local(async move { surprises(&cluster, placement, &backup_turn).await });
    }
    let mut found = runs.join_all().await.concat();
    found.sort();
    if !found.is_empty() {
        let message = format!("these results differ from limitations.rs:\n{}", found.join("\n"));
        Invariant::Conformance.violated(None, message);
    }
}

/// Checks all features on one placement, and describes each result that the limitations do not predict.
async fn surprises(cluster: &Rc<Cluster>, placement: Placement, backup_turn: &Mutex<()>) -> Vec<String> {
    prepare(cluster, CREATOR, placement.place_commands()).await;
    let (records, mut found) = (create_table(cluster, placement).await, Vec::new());
    for feature in [FrontEnd::Redis, FrontEnd::Tables].into_iter().filter_map(scripts::features).flatten() {
        for &has_replica in placement.replica_cases() {
            let table = match feature.front_end {
                FrontEnd::Redis => placement.database(),
                _ if feature.alters_table => create_table(cluster, placement).await,
                _ => records.clone(),
            };
            let site = site(cluster, &table, placement, has_replica).await;
            prepare(cluster, site.node, feature.front_end.reset_commands(&table)).await;
            // A node takes one backup at a time.
            let _turn =
                if feature.check.contains("T.BACKUP") { Some(backup_turn.lock().await) } else { None };
            note("suite", format_args!("{} on {table} via {}", feature.name, machine::name(site.node)));
            let result = script::run(cluster, feature.check, &site).await;
            timeline::with_report(|report| report.count(placement.title(), result.is_ok()));
            found.extend(feature.surprise(placement, has_replica, result));
        }
    }
    found
}

/// Creates a table of records, and returns its name.
async fn create_table(cluster: &Rc<Cluster>, placement: Placement) -> String {
    let name = format!("t{}", cluster.history.new_value());
    prepare(cluster, CREATOR, [placement.create_command(&name)]).await;
    name
}

/// Runs commands that must succeed, on one connection.
async fn prepare(cluster: &Rc<Cluster>, node: usize, commands: impl IntoIterator<Item = String>) {
    let mut client = Client::new(cluster, node, None);
    for command in commands {
        if let Err(cause) = client.call(&command).await {
            Invariant::Conformance.violated(None, format!("{}> {command}: {cause}", machine::name(node)));
        }
    }
}

/// Selects a node that has a replica of the table or of one of its partitions, or a node that has none.
async fn site<'a>(cluster: &Cluster, table: &'a str, placement: Placement, has_replica: bool) -> Site<'a> {
    let at = |node: usize| Site { table, node, other_node: (node + 1) % NODES };
    match placement {
        Placement::Local => return Site { table, node: CREATOR, other_node: CREATOR },
        Placement::AllNodes | Placement::Eventual => return at(NODES - 1),
        _ => {}
    }
    let until_ms = timeline::now().ms + WITHIN_MS;
    loop {
        let replicas = http::replicas(cluster, CREATOR, table).await;
        let holds = |node: &usize| replicas.iter().flatten().any(|of| of.node == machine::name(*node));
        let (holders, others): (Vec<usize>, Vec<usize>) = (0..NODES).partition(holds);
        if let Some((&holder, &other)) = holders.last().zip(others.last()) {
            return at(if has_replica { holder } else { other });
        }
        if timeline::now().ms > until_ms {
            Invariant::Conformance
                .violated(None, format!("{table} is not on a subset of the nodes: {replicas:?}"));
        }
        sleep(POLL).await;
    }
}
