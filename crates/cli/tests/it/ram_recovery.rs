//! Replicated RAM tables across restarts: which replica a group continues from, and when a restarted node is ready.

use std::collections::HashMap;
use std::time::Duration;

use redis::{RedisResult, Value};

use crate::cluster::{Cluster, ask, is_ready};
use crate::interrupted_moves::create_with_retries;
use crate::operator::get;
use crate::process::wait_until;

fn cluster_of(name: &str, nodes: usize) -> Cluster {
    let flags = ["--lab", "--busy-poll", "0"];
    let mut cluster = Cluster::found(name, &flags);
    cluster.flags = flags.map(str::to_owned).to_vec();
    (1..nodes).for_each(|_| _ = cluster.join());
    cluster
}

/// Creates a RAM table whose leader is the node `at`.
fn create(cluster: &Cluster, at: usize, table: &str, copies: &str) {
    let create = ["T.CREATE", table, "ATTRS", "k:int,v:int", "STORAGE", "ram", "COPIES", copies];
    ask::<()>(&mut cluster.client(at), &create).expect("the table is created");
}

fn write(cluster: &Cluster, at: usize, table: &str, key: usize) {
    wait_until(|| ask::<()>(&mut cluster.client(at), &["T.WRITE", table, &format!("[{key},1]")]).is_ok());
}

/// The number of rows; an error if the node has no answer within two seconds.
fn try_count(cluster: &Cluster, at: usize, table: &str) -> RedisResult<usize> {
    let mut client = cluster.client(at);
    client.set_read_timeout(Some(Duration::from_secs(2))).expect("the timeout is not zero");
    ask::<Vec<String>>(&mut client, &["T.MATCH", table, "{}"]).map(|rows| rows.len())
}

fn count(cluster: &Cluster, at: usize, table: &str) -> usize {
    let (mut rows, mut timeouts) = (None, 0);
    wait_until(|| {
        let counted = try_count(cluster, at, table);
        timeouts += usize::from(counted.as_ref().is_err_and(redis::RedisError::is_timeout));
        assert!(timeouts < 15, "n{} does not answer for {table}", at + 1);
        rows = counted.ok();
        rows.is_some()
    });
    rows.expect("the count was awaited")
}

/// Waits until the node `at` lists exactly these voters.
fn wait_for_voters(cluster: &Cluster, at: usize, table: &str, names: &[&str]) {
    wait_until(|| {
        let info: HashMap<String, Value> =
            ask(&mut cluster.client(at), &["T.INFO", table]).unwrap_or_default();
        let voters = info.get("voters").and_then(|voters| redis::from_redis_value_ref(voters).ok());
        let mut voters: Vec<String> = voters.unwrap_or_default();
        voters.sort_unstable();
        voters == names
    });
}

#[test]
#[ignore = "a variation of another test: `just all` runs it"]
fn a_ram_table_has_one_history_after_three_of_five_nodes_restart() {
    let mut cluster = cluster_of("ram_three_of_five", 5);
    let tables = [("a", "all"), ("b", "5"), ("c", "n1,n2,n3,n4,n5")];
    for (table, copies) in tables {
        create(&cluster, 0, table, copies);
        write(&cluster, 0, table, 9);
        wait_for_voters(&cluster, 0, table, &["n1", "n2", "n3", "n4", "n5"]);
    }
    (2..5).for_each(|at| cluster.kill(at));
    cluster.restart_all(&[2, 3, 4]);
    for (table, _) in tables {
        (0..5).for_each(|at| write(&cluster, at, table, at));
        assert_eq!([0, 1, 2, 3, 4].map(|at| count(&cluster, at, table)), [6; 5], "{table}");
    }
}

#[test]
#[ignore = "a variation of another test: `just all` runs it"]
fn a_ram_table_does_not_continue_from_a_removed_replica() {
    let mut cluster = cluster_of("ram_removed_replica", 4);
    create(&cluster, 0, "t", "n1,n2,n3");
    write(&cluster, 0, "t", 1);
    wait_for_voters(&cluster, 2, "t", &["n1", "n2", "n3"]);
    cluster.cut(2, &[0, 1, 3], false);
    ask::<()>(&mut cluster.client(0), &["T.COPY", "MOVE", "t", "n3", "n4"]).unwrap();
    wait_for_voters(&cluster, 3, "t", &["n1", "n2", "n4"]);
    write(&cluster, 0, "t", 2);
    assert_eq!(count(&cluster, 3, "t"), 2);

    // Only n4 has both rows, and n3 has not seen its own removal.
    cluster.node(3).signal("STOP");
    (0..2).for_each(|at| cluster.kill(at));
    cluster.cut(2, &[], false);
    (0..2).for_each(|at| cluster.restart_without_waiting(at));
    create_with_retries(&mut cluster.client(2), "main", "n3");
    for _ in 0..4 {
        cluster.node(2).idle_for_ms(500);
        assert_eq!(try_count(&cluster, 2, "t").ok(), None);
    }
    cluster.node(3).signal("CONT");
    assert_eq!([0, 1, 2, 3].map(|at| count(&cluster, at, "t")), [2; 4]);
}

#[test]
#[ignore = "a variation of another test: `just all` runs it"]
fn a_ram_table_continues_from_a_learner_that_is_ahead_of_the_last_voter() {
    let mut cluster = cluster_of("ram_learner_ahead", 5);
    create(&cluster, 0, "t", "all");
    wait_for_voters(&cluster, 4, "t", &["n1", "n2", "n3", "n4", "n5"]);
    let learner = cluster.join();
    cluster.cut(4, &[0, 1, 2, 3], false);
    // A simulated network split only delays messages until the connection is dropped, so wait for that.
    wait_until(|| get(cluster.node(0), "/api/v1/nodes").contains("\"silent\""));
    write(&cluster, 0, "t", 1);
    assert_eq!(count(&cluster, learner, "t"), 1);
    (0..4).for_each(|at| cluster.kill(at));
    cluster.cut(4, &[], false);
    cluster.restart_all(&[0, 1, 2, 3]);
    assert_eq!([0, 1, 2, 3, 4, 5].map(|at| count(&cluster, at, "t")), [1; 6]);
}

#[test]
#[ignore = "slow: `just slow` and CI run it"]
fn a_restarted_node_is_not_ready_until_it_has_the_rows_of_a_ram_table() {
    let mut cluster = cluster_of("ram_ready", 3);
    // n1 leads the cluster and n2 the table, so n3 rejoins the cluster but receives no rows.
    create(&cluster, 1, "t", "all");
    write(&cluster, 1, "t", 1);
    wait_for_voters(&cluster, 1, "t", &["n1", "n2", "n3"]);
    cluster.kill(2);
    cluster.cut(1, &[2], false);
    cluster.restart_without_waiting(2);
    // Wait longer than the timeout after which a node stops waiting for a replica that no other node can
    // supply.
    cluster.node(2).idle_for_ms(12_000);
    let is_led_by_n2 = || {
        let info: HashMap<String, Value> = ask(&mut cluster.client(1), &["T.INFO", "t"]).unwrap();
        info["leader"] == Value::BulkString(b"n2".to_vec())
    };
    // On a busy machine n1 may have won an election and sent the rows.
    assert!(!is_ready(cluster.node(2)) || !is_led_by_n2());
    cluster.cut(1, &[], false);
    wait_until(|| is_ready(cluster.node(2)));
    (0..2).for_each(|at| cluster.kill(at));
    cluster.restart_all(&[0, 1]);
    assert_eq!(count(&cluster, 0, "t"), 1);
}
