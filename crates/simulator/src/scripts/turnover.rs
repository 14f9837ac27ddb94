//! A cluster whose nodes are replaced again and again keeps its size: unused groups are retired, and their slots reused.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use mnemon_http::api::Placement;
use mnemon_testkit::scaled;
use tokio::runtime::Handle;
use tokio::time::sleep;

use super::steps::{OBSERVER, create_filled, retry, rows, until, until_all_ready};
use crate::client::http;
use crate::cluster::{Cluster, POLL};
use crate::invariants::leftovers::unused_group;
use crate::invariants::{convergence, durability, termination};
use crate::machine;
use crate::operations::membership;
use crate::timeline::note;
use crate::workloads::TableClient;

/// The totals of all members, once the cluster has settled.
#[derive(Debug, Default)]
struct Size {
    groups: usize,
    tasks: usize,
    files: usize,
    snapshot_bytes: usize,
}

/// Replaces the oldest node repeatedly. One machine is always spare.
pub(crate) async fn check(cluster: &Rc<Cluster>) {
    let (machines, replacements) = (cluster.nodes.len(), scaled(6, 200));
    let (newest, is_over) = (Cell::new(machines - 2), Cell::new(false));
    let write = async {
        while !is_over.get() {
            for table in 0..cluster.tables.len() {
                TableClient::new(cluster, table, newest.get()).insert(1).await.expect("no write fails");
            }
            sleep(2 * POLL).await;
        }
    };
    let replace = async {
        let (mut sizes, mut groups) = (Vec::new(), BTreeSet::new());
        for round in 0..replacements {
            let (old, new) = (round % machines, (round + machines - 1) % machines);
            cluster.nodes[new].machine.disk.wipe();
            cluster.join(new);
            until(cluster, "the new node's share", async || has_its_share(cluster, new).await).await;
            newest.set(new);
            groups.extend(cluster.nodes[new].machine.disk.groups());
            termination::check(cluster, "a leave", || false, membership::leave(cluster, old))
                .await
                .expect("it may leave");
            if (round + 1) % (replacements / scaled(2, 4)) == 0 {
                sizes.push(measure(cluster).await);
            }
        }
        is_over.set(true);
        (sizes, groups)
    };
    let ((), (sizes, groups)) = tokio::join!(write, replace);
    note("run", format_args!("{} groups in {replacements} replacements; sizes: {sizes:?}", groups.len()));
    let slots = cluster.scenario.settings.group_slots.expect("the scenario limits the slots");
    assert!(
        groups.len() > slots as usize && groups.iter().all(|group| group.slot().0 <= slots),
        "{groups:?}"
    );
    let (first, last) = (&sizes[0], &sizes[sizes.len() - 1]);
    let is_flat = |of: fn(&Size) -> usize| 4 * of(last) <= 5 * of(first);
    assert!(is_flat(|of| of.groups) && is_flat(|of| of.tasks) && is_flat(|of| of.files), "{sizes:?}");
    assert!(is_flat(|of| of.snapshot_bytes), "{sizes:?}");
    for (index, table) in cluster.tables.iter().enumerate() {
        let keys = convergence::check(cluster, index).await.expect("no clock is ahead");
        durability::check(cluster, table, &keys);
    }
}

async fn has_its_share(cluster: &Cluster, node: usize) -> bool {
    sleep(POLL).await;
    let Ok(Placement { groups, .. }) = http::get(cluster, node, "/api/v1/placement").await else {
        return false;
    };
    cluster.is_ready(node)
        && groups.iter().all(|group| group.moving.is_empty())
        && groups.iter().any(|group| group.nodes.contains(&machine::name(node)))
}

async fn measure(cluster: &Cluster) -> Size {
    until_retired(cluster, &cluster.members()).await;
    let (mut size, mut groups) = (Size::default(), BTreeSet::new());
    for machine in cluster.members().into_iter().map(|node| &cluster.nodes[node].machine) {
        groups.extend(machine.disk.groups());
        size.tasks +=
            machine.execute(async { Handle::current().metrics().num_alive_tasks() }).await.expect("it runs");
        size.files += machine.disk.file_count();
        size.snapshot_bytes += machine.disk.main_snapshot_bytes();
    }
    Size { groups: groups.len(), ..size }
}

async fn until_retired(cluster: &Cluster, nodes: &[usize]) {
    sleep(Duration::from_secs(2)).await;
    until(cluster, "the retirement", async || {
        nodes.iter().all(|node| unused_group(cluster, *node).is_none())
    })
    .await;
}

/// A node is down while its group is retired, and a new group with a table of the same name takes the slot.
pub(crate) async fn check_reused_slot(cluster: &Rc<Cluster>) {
    const ABSENT: usize = 3;
    const PLACEMENT: &str = "COPIES n2,n3,n4 STORAGE disc";
    let groups = |node: usize| Vec::from_iter(cluster.nodes[node].machine.disk.groups());
    create_filled(cluster, "t", PLACEMENT).await;
    let down = cluster.hold(ABSENT);
    cluster.kill(ABSENT);
    retry(cluster, "T.DROP t").await;
    until_retired(cluster, &[OBSERVER, 1, 2]).await;
    retry(cluster, &format!("T.CREATE t {PLACEMENT}")).await;
    retry(cluster, "T.WRITE t [1,2]").await;
    let (expected, old, new) = (rows(cluster, "t").await, groups(ABSENT), groups(1));
    assert!(old != new && old[0].slot() == new[0].slot(), "{old:?} {new:?}");
    drop(down);
    until_all_ready(cluster).await;
    assert_eq!(groups(ABSENT), new);
    let replicas = http::replicas(cluster, ABSENT, "t").await.expect("the table exists");
    assert!(replicas.iter().all(|replica| replica.rows == Some(1)), "{replicas:?}");
    let _down = cluster.hold(1);
    cluster.kill(1);
    assert_eq!(rows(cluster, "t").await, expected);
}
