//! A node that leaves the cluster loses no acknowledged write to an eventual table.

use redis::Connection;

use crate::cluster::{Cluster, ask};
use crate::eventual::wait_for;
use crate::eventual_partitions::three;
use crate::partitions::ctl;
use crate::process::{binary, finished, wait_until};

fn client(cluster: &Cluster, at: usize, database: &str) -> Connection {
    let mut client = cluster.client(at);
    ask::<()>(&mut client, &["SELECT", database]).expect("the database exists");
    client
}

fn count(client: &mut Connection) -> u64 {
    ask::<Option<u64>>(client, &["GET", "count"]).ok().flatten().unwrap_or(0)
}

/// Increments `count` until the node closes the connection. Returns the number of acknowledged increments.
fn increment_until_closed(mut client: Connection) -> u64 {
    let mut acknowledged = 0;
    loop {
        match ask::<u64>(&mut client, &["INCR", "count"]) {
            Ok(_) => acknowledged += 1,
            Err(cause) if cause.is_io_error() => return acknowledged,
            Err(_) => {}
        }
    }
}

#[test]
fn increments_through_a_leaving_node_reach_the_remaining_nodes() {
    let cluster = three("eventual-leave", &[]);
    let mut operator = cluster.client(0);
    ask::<()>(&mut operator, &["T.PLACE", "db3", "CONSISTENCY", "eventual"]).unwrap();
    let partitioned = ["T.PLACE", "db4", "PARTITIONS", "2", "COPIES", "3", "CONSISTENCY", "eventual"];
    ask::<()>(&mut operator, &partitioned).unwrap();
    let writers = ["3", "4"].map(|database| {
        let writer = client(&cluster, 2, database);
        let writer = std::thread::spawn(move || increment_until_closed(writer));
        let mut reader = client(&cluster, 0, database);
        wait_until(|| count(&mut reader) > 0);
        (database, writer)
    });
    ctl(&cluster, 2, &["leave"]);
    for (database, writer) in writers {
        let acknowledged = writer.join().unwrap();
        for at in 0..2 {
            let mut reader = client(&cluster, at, database);
            wait_until(|| count(&mut reader) >= acknowledged);
        }
    }
}

#[test]
#[ignore = "a variation of another test: `just all` runs it"]
fn a_node_accepts_writes_after_a_failed_leave_and_hands_them_over_if_it_is_removed_later() {
    let flags = ["--lab", "--quorum-wait", "1"];
    let mut cluster = Cluster::found("eventual-failed-leave", &flags);
    cluster.flags = flags.map(str::to_owned).into();
    wait_until(|| ask::<()>(&mut cluster.client(0), &["T.PLACE", "db3", "CONSISTENCY", "eventual"]).is_ok());
    cluster.join();
    cluster.join();
    wait_until(|| !ctl(&cluster, 0, &["nodes"]).contains("follower"));
    // The removal is committed with the leaving node's vote, but the remaining nodes cannot confirm it.
    cluster.cut(0, &[1], false);
    let leave = finished(binary().args(["ctl", "leave", "--connect", &cluster.node(2).http()]));
    assert!(!leave.status.success());
    cluster.cut(2, &[0, 1], false);
    let mut writer = client(&cluster, 2, "3");
    wait_until(|| ask::<()>(&mut writer, &["SET", "k", "late"]).is_ok());
    cluster.cut(0, &[], false);
    (0..2).for_each(|at| wait_until(|| !ctl(&cluster, at, &["nodes"]).contains("n3")));
    cluster.cut(2, &[], false);
    (0..2).for_each(|at| wait_for(&mut client(&cluster, at, "3"), &["GET", "k"], "late"));
}
