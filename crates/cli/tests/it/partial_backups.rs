//! Scheduled backups of a cluster node that cannot include every table.

use std::path::Path;

use crate::backup::done;
use crate::cluster::{Cluster, ask};
use crate::process::wait_until;

/// The names of a node's backups, oldest first, and whether each contains the table `orders`.
fn backups(data: &Path) -> Vec<(String, bool)> {
    let directory = mnemon_backup::BackupDirectory::open(&data.join("backups")).expect("it can be opened");
    let listed = directory.list().expect("it can be listed").into_iter();
    // A backup may be removed between the listing and the read.
    let has_orders = |tables: &[String]| tables.iter().any(|table| table == "orders");
    listed.filter_map(|listed| Some((listed.name, has_orders(&listed.header.ok()?.meta.tables)))).collect()
}

#[test]
#[ignore = "slow: `just slow` and CI run it"]
fn scheduled_backups_that_lack_a_table_count_as_failed_and_displace_no_complete_one() {
    let flags = ["--backup-scope", "node", "--backup-every", "1", "--backup-keep", "1"];
    let mut cluster = Cluster::found("partial-backups", &flags);
    cluster.join();
    cluster.join();
    let (data, mut client) = (cluster.data(0), cluster.client(0));
    ask::<()>(&mut client, &["T.CREATE", "orders", "ATTRS", "id:int,item", "COPIES", "n1,n2"]).unwrap();
    wait_until(|| backups(&data).iter().any(|(_, has_orders)| *has_orders));

    ask::<()>(&mut client, &["T.COPY", "DROP", "orders", "n1"]).unwrap();
    wait_until(|| {
        !crate::operator::get(cluster.node(0), "/metrics").contains("mnemon_table_bytes{table=\"orders\"")
    });
    // The third node keeps the cluster available while the table's only replica is down.
    cluster.kill(1);
    // The second partial backup proves that old backups were pruned after the first one.
    let mut partial = std::collections::BTreeSet::new();
    wait_until(|| {
        partial.extend(backups(&data).pop().filter(|(_, has_orders)| !has_orders));
        partial.len() >= 2
    });
    let kept = backups(&data);
    assert!(kept.iter().any(|(_, has_orders)| *has_orders), "{kept:?}");
    let status = done(cluster.node(0), &["ctl", "status"]);
    assert!(status.contains("-partial lacks orders"), "{status}");

    // A node that restarts without a quorum does not know which tables the cluster has.
    cluster.kill(2);
    cluster.kill(0);
    cluster.flags = flags.map(str::to_owned).into();
    cluster.restart_without_waiting(0);
    wait_until(|| done(cluster.node(0), &["ctl", "status"]).contains("-partial "));
    assert!(backups(&data).iter().any(|(_, has_orders)| *has_orders));
}
