//! Moves and drops of replicated tables that are interrupted by a network split or a restart, or replayed later.

use std::thread::{JoinHandle, spawn};

use mnemon_testkit::scaled;
use redis::{Connection, RedisResult};

use crate::cluster::{Cluster, ask, refusal};
use crate::operator::get;
use crate::partitioned_tables::{ids, size};
use crate::process::{binary, finished, wait_until};

const FLAGS: [&str; 3] = ["--lab", "--quorum-wait", "2"];

fn cluster(name: &str, nodes: usize) -> Cluster {
    Cluster::of(name, nodes, &FLAGS)
}

fn create(cluster: &Cluster, table: &str, options: &[&str]) {
    let create = [&["T.CREATE", table, "ATTRS", "id:int,v"], options].concat();
    ask::<()>(&mut cluster.client(0), &create).expect("the table is created");
}

/// Retries `T.CREATE` until the table exists. An attempt with an unknown outcome may have created it.
pub(crate) fn create_with_retries(client: &mut Connection, table: &str, copies: &str) {
    wait_until(|| match ask::<()>(client, &["T.CREATE", table, "COPIES", copies]) {
        Ok(()) => true,
        Err(refused) => refused.code() == Some("EXISTS"),
    });
}

fn write(client: &mut Connection, table: &str, id: usize) -> RedisResult<()> {
    ask(client, &["T.WRITE", table, &format!(r#"{{"id":{id},"v":1}}"#)])
}

fn fill(cluster: &Cluster, table: &str, rows: usize, row_bytes: usize) {
    let (mut pipeline, value) = (redis::pipe(), "x".repeat(row_bytes));
    for id in 0..rows {
        pipeline.cmd("T.WRITE").arg(table).arg(format!(r#"{{"id":{id},"v":"{value}"}}"#)).ignore();
    }
    // A slow disk can outlast the short `--quorum-wait`.
    wait_until(|| pipeline.query::<()>(&mut cluster.client(0)).is_ok());
}

/// Sends a command to the first node without waiting for the reply.
fn begin(cluster: &Cluster, command: &'static [&'static str]) -> JoinHandle<RedisResult<()>> {
    let mut client = cluster.client(0);
    spawn(move || ask(&mut client, command))
}

/// Waits until the first node has locked the table and is copying its rows. On a busy machine, the command may end
/// between two polls.
fn wait_for_copying(cluster: &Cluster, moving: &JoinHandle<RedisResult<()>>) {
    let mut client = cluster.client(0);
    wait_until(|| {
        moving.is_finished()
            || format!("{:?}", ask::<redis::Value>(&mut client, &["T.CHANGES"])).contains("copying")
    });
}

/// Whether, as this node sees it, the table is in a group that includes the named node.
fn is_placed_on(cluster: &Cluster, asked: usize, table: &str, node: &str) -> bool {
    let body = get(cluster.node(asked), "/api/v1/placement");
    let placement: serde_json::Value = serde_json::from_str(&body).expect("valid JSON");
    let has = |list: &serde_json::Value, item: &str| {
        list.as_array().is_some_and(|list| list.contains(&item.into()))
    };
    let groups = placement["groups"].as_array().expect("a list of groups");
    groups.iter().any(|group| has(&group["tables"], table) && has(&group["nodes"], node))
}

fn wait_for_size(cluster: &Cluster, nodes: usize, table: &str, rows: usize) {
    for at in 0..nodes {
        let mut client = cluster.client(at);
        wait_until(|| ask::<Vec<String>>(&mut client, &["T.READ", table, "0"]).is_ok());
        assert_eq!(size(&mut client, table), Some(rows), "{table} on n{}", at + 1);
    }
}

#[test]
#[ignore = "a variation of another test: `just all` runs it"]
fn a_cut_while_a_copy_is_added_keeps_the_rows() {
    let cluster = cluster("cut_copy_add", 3);
    create(&cluster, "orders", &["COPIES", "n1,n2"]);
    fill(&cluster, "orders", 3_000, 2_000);
    let adding = begin(&cluster, &["T.COPY", "ADD", "orders", "n3"]);
    wait_until(|| is_placed_on(&cluster, 0, "orders", "n3"));
    cluster.cut(0, &[1, 2], false);
    // Usually the second node continues alone, and the first discards its replica when it rejoins. But if the
    // cut interrupted a membership change, the second node must wait for the first, and each write times out.
    for _ in 0..5 {
        if write(&mut cluster.client(1), "orders", 0).is_ok() {
            break;
        }
    }
    cluster.cut(0, &[], false);
    if let Err(failed) = adding.join().unwrap() {
        assert_eq!(failed.code(), Some("OUTCOMEUNKNOWN"), "the placement was committed: {failed}");
    }
    wait_for_size(&cluster, 3, "orders", 3_000);
}

#[test]
#[ignore = "slow: `just slow` and CI run it"]
fn a_table_accepts_writes_while_its_mover_is_cut_off_and_can_be_moved_afterwards() {
    let cluster = cluster("cut_mover", 3);
    create(&cluster, "other", &["COPIES", "n1,n2,n3"]);
    let placements: [(&str, &[&str], &'static [&'static str]); 3] = [
        ("some", &["COPIES", "n1,n2,n3"], &["T.PLACE", "some", "COPIES", "n1,n2"]),
        ("all", &["COPIES", "all"], &["T.PLACE", "all", "COPIES", "n1,n2"]),
        ("parts", &["PARTITIONS", "2", "COPIES", "3"], &["T.PLACE", "parts", "COPIES", "all"]),
    ];
    for (table, options, place) in placements.into_iter().take(scaled(1, 3)) {
        create(&cluster, table, options);
        fill(&cluster, table, 10_000, 200);
        let moving = begin(&cluster, place);
        wait_for_copying(&cluster, &moving);
        cluster.cut(0, &[1, 2], false);
        wait_until(|| write(&mut cluster.client(1), table, 10_000).is_ok());
        cluster.cut(0, &[], false);
        if moving.join().unwrap().is_err() {
            wait_until(|| ask::<()>(&mut cluster.client(0), place).is_ok());
        }
        wait_for_size(&cluster, 3, table, 10_001);
    }
}

#[test]
#[ignore = "slow: `just slow` and CI run it"]
fn a_local_table_accepts_writes_again_after_a_cut_while_it_was_being_replicated() {
    let cluster = cluster("cut_local_mover", 3);
    create(&cluster, "orders", &["COPIES", "local"]);
    fill(&cluster, "orders", 20_000, 200);
    let moving = begin(&cluster, &["T.PLACE", "orders", "COPIES", "all"]);
    wait_for_copying(&cluster, &moving);
    cluster.cut(0, &[1, 2], false);
    drop(moving.join().unwrap());
    cluster.cut(0, &[], false);
    wait_until(|| write(&mut cluster.client(0), "orders", 20_000).is_ok());
    wait_for_size(&cluster, 1, "orders", 20_001);
}

#[test]
#[ignore = "overlaps with the simulator: `just all` runs it"]
fn the_old_place_of_a_table_refuses_writes_after_its_mover_restarts() {
    let mut cluster = cluster("restarted_mover", 5);
    for table in ["orders", "other"] {
        create(&cluster, table, &["COPIES", "n1,n2,n3"]);
    }
    fill(&cluster, "orders", 15_000, 200);
    // The fourth or fifth node must lead the main group, so that the second and third can miss the end of the
    // move.
    wait_until(|| {
        let leader = cluster.leader(3);
        if leader < 3 {
            let others: Vec<usize> = (0..5).filter(|at| *at != leader).collect();
            cluster.cut(leader, &others, false);
            wait_until(|| cluster.leader(3) != leader);
            cluster.cut(leader, &[], false);
        }
        leader >= 3
    });
    wait_until(|| write(&mut cluster.client(0), "orders", 0).is_ok());
    let moving = begin(&cluster, &["T.PLACE", "orders", "COPIES", "n1,n4,n5"]);
    wait_for_copying(&cluster, &moving);
    [1, 2].into_iter().for_each(|at| cluster.cut(at, &[3, 4], false));
    wait_until(|| is_placed_on(&cluster, 3, "orders", "n4"));
    cluster.kill(0);
    drop(moving.join().unwrap());
    cluster.restart(0);
    // The first proposal after a restart releases the locks that the node held in the old group.
    wait_until(|| write(&mut cluster.client(0), "other", 0).is_ok());
    let is_acknowledged = write(&mut cluster.client(1), "orders", 15_000).is_ok();
    [1, 2].into_iter().for_each(|at| cluster.cut(at, &[], false));
    let mut client = cluster.client(3);
    wait_until(|| write(&mut client, "orders", 0).is_ok());
    assert!(!is_acknowledged || ids(&mut client, &["T.READ", "orders", "15000"]) == [15_000]);
}

#[test]
#[ignore = "overlaps with the simulator: `just all` runs it"]
fn a_returning_node_keeps_partitions_that_were_recreated_while_it_was_down() {
    const LAYOUT: [&str; 4] = ["PARTITIONS", "2", "COPIES", "3"];
    let mut cluster = cluster("returning_node", 3);
    create(&cluster, "other", &["COPIES", "all"]);
    for table in ["recreated", "repartitioned"] {
        create(&cluster, table, &LAYOUT);
    }
    cluster.stop(2);
    // These rows lengthen the main group's log, so the restarted node's data groups catch up before its main
    // group does.
    fill(&cluster, "other", 30, 1 << 20);
    let mut client = cluster.client(0);
    ask::<()>(&mut client, &["T.DROP", "recreated"]).unwrap();
    create(&cluster, "recreated", &LAYOUT);
    ask::<()>(&mut client, &["T.PLACE", "repartitioned", "COPIES", "3"]).unwrap();
    ask::<()>(&mut client, &[&["T.PLACE", "repartitioned"], &LAYOUT[..]].concat()).unwrap();
    for table in ["recreated", "repartitioned"] {
        fill(&cluster, table, 100, 1);
    }
    cluster.restart(2);
    for table in ["recreated", "repartitioned"] {
        // These writes are ordered after anything that the node has proposed while it replayed.
        (0..10).for_each(|id| wait_until(|| write(&mut cluster.client(2), table, id).is_ok()));
        wait_for_size(&cluster, 3, table, 100);
    }
}

#[test]
#[ignore = "slow: `just slow` and CI run it"]
fn a_database_that_returns_to_its_old_group_has_its_latest_values() {
    let mut cluster = cluster("database_moved_back", 3);
    create(&cluster, "other", &["COPIES", "n1,n2,n3"]);
    let run = |cluster: &Cluster, at: usize, command: &[&str]| {
        ask::<Option<String>>(&mut cluster.client(at), command)
    };
    run(&cluster, 0, &["T.PLACE", "db0", "COPIES", "n1,n2,n3"]).unwrap();
    let check = |cluster: &Cluster, value: &str| {
        for at in 0..3 {
            wait_until(|| run(cluster, at, &["SET", "probe", "1"]).is_ok());
            assert_eq!(run(cluster, at, &["GET", "key"]).unwrap().as_deref(), Some(value), "n{}", at + 1);
        }
    };
    let moves: [&[&str]; 6] = [
        &["T.COPY", "DROP", "db0", "n1"],
        &["T.COPY", "ADD", "db0", "n1"],
        &["T.PLACE", "db0", "COPIES", "all"],
        &["T.PLACE", "db0", "COPIES", "n2,n3"],
        &["T.PLACE", "db0", "COPIES", "all"],
        &["T.PLACE", "db0", "COPIES", "n1,n2,n3"],
    ];
    for (step, command) in moves.into_iter().enumerate() {
        run(&cluster, 1, &["SET", "key", &step.to_string()]).unwrap();
        run(&cluster, 1, command).unwrap();
        check(&cluster, &step.to_string());
    }
    (0..3).for_each(|at| cluster.kill(at));
    cluster.restart_all(&[0, 1, 2]);
    check(&cluster, "5");
}

#[test]
#[ignore = "overlaps with the simulator: `just all` runs it"]
fn a_drop_or_flush_that_took_effect_does_not_return_noquorum() {
    let mut cluster = cluster("drop_without_quorum", 5);
    // The main group keeps its quorum when the last two nodes stop.
    create(&cluster, "orders", &["COPIES", "n1,n4,n5"]);
    fill(&cluster, "orders", 10, 1);
    ask::<()>(&mut cluster.client(0), &["T.PLACE", "db1", "COPIES", "n1,n4,n5"]).unwrap();
    [3, 4].into_iter().for_each(|at| cluster.kill(at));
    let mut client = cluster.client(0);
    create_with_retries(&mut client, "probe", "all");
    wait_until(|| write(&mut client, "orders", 0).is_err_and(|refused| refused.code() == Some("NOQUORUM")));
    // `FLUSHALL` clears the local databases, but not the replicated one.
    assert!(refusal(&mut client, &["FLUSHALL"]).contains("OUTCOMEUNKNOWN"));
    assert!(refusal(&mut client, &["T.DROP", "orders"]).contains("NOQUORUM"));
    cluster.restart_all(&[3, 4]);
    // The restarted nodes may be ready before the first node has reconnected to them.
    wait_until(|| {
        let nodes: serde_json::Value = serde_json::from_str(&get(cluster.node(0), "/api/v1/nodes")).unwrap();
        nodes["nodes"].as_array().unwrap().iter().all(|node| node["state"] == "up")
    });
    wait_for_size(&cluster, 1, "orders", 10);
    ask::<()>(&mut client, &["T.DROP", "orders"]).unwrap();
    assert!(refusal(&mut client, &["T.READ", "orders", "0"]).contains("NOTABLE"));
    create(&cluster, "orders", &["COPIES", "n1,n4,n5"]);
    assert_eq!(size(&mut client, "orders"), Some(0));
}

#[test]
fn a_node_with_an_unreadable_replica_becomes_ready_and_copies_it_again() {
    let mut cluster = cluster("unreadable_replica", 3);
    create(&cluster, "orders", &["COPIES", "n1,n2,n3"]);
    // The other two replicas must be voters, or they could not remove the third.
    let target = cluster.node(0).http();
    wait_until(|| finished(binary().args(["check", "quorum", "--connect", &target])).status.success());
    cluster.stop(2);
    for file in std::fs::read_dir(cluster.data(2).join("cluster/groups/1")).unwrap() {
        let file = file.unwrap();
        if file.file_name().to_string_lossy().starts_with("manifest") {
            std::fs::write(file.path(), "damaged").unwrap();
        }
    }
    cluster.restart(2);
    create(&cluster, "other", &["COPIES", "all"]);
    write(&mut cluster.client(2), "other", 0).unwrap();
    let groups = cluster.data(2).join("cluster/groups");
    wait_until(|| groups.join("1.old-1").exists() && groups.join("1").exists());
    wait_until(|| write(&mut cluster.client(2), "orders", 0).is_ok());
}
