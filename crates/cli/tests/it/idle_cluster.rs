//! Three idle nodes send little traffic and still serve requests immediately, even if one of them is down.

use std::ops::Range;

use crate::cluster::{Cluster, ask};

/// Longer than the idle time after which a replication group stops sending heartbeats.
const IDLE_MS: u64 = 5_000;

/// Writes and reads a key of each table through a node. This fails if a group has no leader for five seconds.
fn use_tables(cluster: &Cluster, at: usize, what: &str) {
    let mut client = cluster.client(at);
    for table in ["all", "named", "ram"] {
        ask::<()>(&mut client, &["T.WRITE", table, r#"{"key":1,"value":2}"#])
            .unwrap_or_else(|refused| panic!("{what}: {table}: {refused}"));
        let rows: Vec<String> = ask(&mut client, &["T.READ", table, "1"]).expect("the node answers");
        assert_eq!(rows.len(), 1, "{what}");
    }
}

#[test]
#[ignore = "slow: `just slow` and CI run it"]
fn an_idle_cluster_serves_after_its_founder_is_killed_frozen_or_restarted() {
    disturb_idle_nodes("idle_founder", 0..1);
}

#[test]
#[ignore = "takes a minute: `just all` runs it"]
fn an_idle_cluster_serves_after_any_node_is_killed_frozen_or_restarted() {
    disturb_idle_nodes("idle_cluster", 0..3);
}

fn disturb_idle_nodes(name: &str, nodes: Range<usize>) {
    let mut cluster = Cluster::found(name, &[]);
    cluster.join();
    cluster.join();
    for (table, copies, storage) in
        [("all", "all", "disc"), ("named", "n1,n2,n3", "disc"), ("ram", "all", "ram")]
    {
        let create = ["T.CREATE", table, "ATTRS", "key:int,value:int", "COPIES", copies, "STORAGE", storage];
        ask::<()>(&mut cluster.client(0), &create).expect("the table is created");
    }
    for at in nodes {
        let others = [(at + 1) % 3, (at + 2) % 3];
        let idle = |cluster: &Cluster| cluster.node(others[0]).idle_for_ms(IDLE_MS);
        idle(&cluster);
        use_tables(&cluster, others[0], "all are there");
        idle(&cluster);
        cluster.kill(at);
        use_tables(&cluster, others[1], "one was killed");
        idle(&cluster);
        cluster.restart(at);
        use_tables(&cluster, at, "it is back");
        idle(&cluster);
        cluster.node(at).signal("STOP");
        use_tables(&cluster, others[0], "one is frozen");
        cluster.node(at).signal("CONT");
        use_tables(&cluster, at, "it goes on");
    }
}
