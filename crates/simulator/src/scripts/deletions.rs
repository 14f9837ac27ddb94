//! Tables leave their groups, and all nodes restart before the rows are deleted. Nothing of them may remain, and the
//! other tables must keep their rows.

use std::rc::Rc;
use std::sync::Arc;

use mnemon_table::Catalog;

use super::steps::{OBSERVER, create_filled, retry, rows, until, until_all_ready};
use crate::client::Client;
use crate::cluster::Cluster;
use crate::holdings;
use crate::invariants::leftovers;

/// The nodes of one group. Any of them completes a quorum of the main group.
const HOLDERS: [usize; 3] = [2, 3, 4];
const PLACEMENT: &str = "COPIES n3,n4,n5 STORAGE disc";
/// Enough writes of the main group for a snapshot.
const WRITES: usize = 16;

pub(crate) async fn check(cluster: &Rc<Cluster>) {
    let kept = create_filled(cluster, "kept", PLACEMENT).await;
    for table in ["dropped", "moved"] {
        retry(cluster, &format!("T.CREATE {table} {PLACEMENT} ATTRS k,v")).await;
        retry(cluster, &format!("T.WRITE {table} [1,1]")).await;
        retry(cluster, &format!("T.TRANSFORM {table} ATTRS k,v,w")).await;
    }
    let moved = retry(cluster, "T.READ moved 1").await;
    for (table, change) in [("dropped", "T.DROP dropped"), ("moved", "T.PLACE moved COPIES n1")] {
        interrupt(cluster, change, async || is_pending(cluster, table)).await;
        restart_all(cluster).await;
    }
    abandon_partitions(cluster).await;
    restart_all(cluster).await;
    assert_eq!(rows(cluster, "kept").await, kept);
    assert_eq!(retry(cluster, "T.READ moved 1").await, moved);
}

/// Leaves partitions behind, which have no fence. Every node has a snapshot of the main group without their
/// placeholders before their group has a quorum again.
async fn abandon_partitions(cluster: &Rc<Cluster>) {
    retry(cluster, "T.CREATE spread COPIES all STORAGE disc").await;
    let has_partitions = async || {
        let tables = catalog(cluster, HOLDERS[2]).map(|catalog| catalog.directory().tables_here());
        tables.iter().flatten().filter(|table| table.name().starts_with("spread~")).count() == HOLDERS.len()
    };
    interrupt(cluster, "T.PLACE spread COPIES 3 PARTITIONS 5", has_partitions).await;
    for up in HOLDERS {
        let down = Vec::from_iter(HOLDERS.into_iter().filter(|node| *node != up));
        let _holds = Vec::from_iter(down.iter().map(|node| cluster.hold(*node)));
        down.into_iter().for_each(|node| cluster.kill(node));
        drop(Client::new(cluster, OBSERVER, None).call("T.CANCEL spread").await);
        let has_leftovers = async || {
            catalog(cluster, up).is_some_and(|catalog| !catalog.directory().unreferenced_tables().is_empty())
        };
        until(cluster, "the drop of the partitions", has_leftovers).await;
        for _ in 0..WRITES {
            retry(cluster, &format!("T.WRITE spread [1,\"{}\"]", "x".repeat(1_000))).await;
        }
    }
    assert!(is_pending(cluster, "spread~"));
}

/// Sends a command, and returns as soon as a condition holds.
async fn interrupt(cluster: &Rc<Cluster>, command: &str, holds: impl AsyncFn() -> bool) {
    let mut client = Client::new(cluster, OBSERVER, None);
    let call = async {
        drop(client.call(command).await);
        std::future::pending().await
    };
    tokio::select! {
        () = call => {}
        () = until(cluster, command, holds) => {}
    }
}

async fn restart_all(cluster: &Cluster) {
    cluster.members().into_iter().for_each(|node| cluster.kill(node));
    until_all_ready(cluster).await;
    leftovers::check_deletions(cluster).await;
}

/// Whether the main group has recorded garbage whose name starts with `prefix`.
fn is_pending(cluster: &Cluster, prefix: &str) -> bool {
    let pending = catalog(cluster, OBSERVER).map(|catalog| catalog.admin().pending_deletions());
    pending.iter().flatten().any(|name| name.starts_with(prefix))
}

fn catalog(cluster: &Cluster, node: usize) -> Option<Arc<Catalog>> {
    holdings::catalogs(cluster).into_iter().find_map(|(of, catalog)| (of == node).then_some(catalog))
}
