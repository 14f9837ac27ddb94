//! Tables whose quorum is permanently lost continue from the replicas that are left.

use std::collections::HashMap;

use redis::Value;

use crate::backup::refused;
use crate::cluster::{Cluster, ask};
use crate::process::{binary, finished, wait_until};

fn has_voters(cluster: &Cluster, at: usize, table: &str, count: usize) -> bool {
    let info = ask::<HashMap<String, Value>>(&mut cluster.client(at), &["T.INFO", table]);
    info.is_ok_and(|info| matches!(info.get("voters"), Some(Value::Array(voters)) if voters.len() == count))
}

fn has_rows(cluster: &Cluster, at: usize, table: &str, count: usize) -> bool {
    ask::<Vec<String>>(&mut cluster.client(at), &["T.MATCH", table, "{}"])
        .is_ok_and(|rows| rows.len() == count)
}

fn ctl_succeeds(cluster: &Cluster, at: usize, words: &[&str]) -> bool {
    finished(binary().arg("ctl").args(words).args(["--connect", &cluster.node(at).http()])).status.success()
}

#[test]
#[ignore = "slow: `just slow` and CI run it"]
fn an_excluded_replica_serves_again_once_the_other_node_is_forgotten() {
    let mut cluster = Cluster::found("excluded_survivor", &[]);
    cluster.join();
    cluster.join();
    let mut first = cluster.client(0);
    ask::<()>(&mut first, &["T.CREATE", "orders", "ATTRS", "id:int", "COPIES", "n1,n2"]).unwrap();
    wait_until(|| has_voters(&cluster, 0, "orders", 2));
    ask::<()>(&mut first, &["T.WRITE", "orders", r#"{"id":1}"#]).unwrap();
    cluster.kill(1);
    wait_until(|| has_voters(&cluster, 0, "orders", 1));
    cluster.kill(0);
    cluster.restart_without_waiting(1);
    wait_until(|| ctl_succeeds(&cluster, 2, &["forget", "n1"]));
    wait_until(|| has_rows(&cluster, 2, "orders", 1));
    ask::<()>(&mut cluster.client(2), &["T.WRITE", "orders", r#"{"id":2}"#]).unwrap();
}

#[test]
#[ignore = "slow: `just slow` and CI run it"]
fn recovery_keeps_the_tables_of_every_survivor() {
    let mut cluster = Cluster::found("two_survivors", &[]);
    for _ in 0..4 {
        cluster.join();
    }
    let mut first = cluster.client(0);
    let tables = [("users", "all", 5), ("orders", "n2,n3", 2), ("carts", "n1,n2,n3,n4", 4)];
    for (table, copies, voters) in tables {
        ask::<()>(&mut first, &["T.CREATE", table, "ATTRS", "id:int", "COPIES", copies]).unwrap();
        wait_until(|| has_voters(&cluster, 1, table, voters));
        ask::<()>(&mut cluster.client(1), &["T.WRITE", table, r#"{"id":1}"#]).unwrap();
    }
    ask::<()>(&mut first, &["T.HISTORY", "users"]).unwrap();
    (2..5).for_each(|at| cluster.kill(at));
    let (seconds, micros): (u64, u64) = ask(&mut first, &["TIME"]).unwrap();
    wait_until(|| ctl_succeeds(&cluster, 0, &["recover", "--yes", "--keep", "n1"]));
    for (table, ..) in tables {
        (0..2).for_each(|at| wait_until(|| has_rows(&cluster, at, table, 1)));
    }
    // The lost nodes may have committed at that time.
    let stamp = ((1_000 * seconds + micros / 1_000) << 16).to_string();
    let restore = ["ctl", "restore", "--at", &stamp, "--tables", "users", "--dry-run"];
    refused(cluster.node(0), &restore, "within these periods");
    (0..2).for_each(|at| cluster.kill(at));
    cluster.restart_all(&[0, 1]);
    for (table, ..) in tables {
        wait_until(|| has_rows(&cluster, 1, table, 1));
    }
}
