//! Runs the differential test on every placement of a database.
//!
//! The placements share one cluster and run concurrently. Each has two databases and its own Redis.

use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;
use std::time::{Duration, Instant};

use mnemon_resp::protocol::Reply;
use mnemon_table::Catalog;
use mnemon_testkit::conformance::Placement;

use super::redis::Redis;
use super::{compare_with_redis, keyspace_events, seed};
use crate::client::Client;
use crate::cluster::{exec, on_three_nodes};

/// Number of commands for each placement and node.
const COMMANDS: usize = 300;
const PLACEMENT_TIMEOUT: Duration = Duration::from_secs(30);

/// Each placement with its first database. The eventual partitions have one copy, so they have no stale reads.
const PLACEMENTS: [(Placement, usize); 6] = [
    (Placement::AllNodes, 2),
    (Placement::SomeNodes, 4),
    (Placement::Ram, 6),
    (Placement::Partitioned, 8),
    (Placement::Eventual, 10),
    (Placement::EventualPartitioned, 12),
];

/// The share of commands that a run must compare. The margin allows for chance in a short run.
pub(super) fn min_compared_percent(placement: Placement) -> usize {
    match placement {
        Placement::Local => 100,
        Placement::Eventual => 35,
        Placement::EventualPartitioned => 25,
        _ => 85,
    }
}

/// The node and the two databases that a run uses.
#[derive(Clone, Copy, Debug)]
pub(super) struct Target {
    pub(super) addr: SocketAddr,
    pub(super) placement: Placement,
    /// Whether the node had a replica of the first database, or of one of its partitions, when the run started.
    pub(super) has_replica: bool,
    /// If this is 0, the run may also use all other databases.
    pub(super) first_database: usize,
}

/// The RESP address and the catalog of a node.
type Member = (SocketAddr, Arc<Catalog>);

#[test]
#[ignore = "slow: `just slow` and CI run it"]
fn random_commands_get_the_replies_of_redis_on_every_placement() {
    let Some(peers) = PLACEMENTS.iter().map(|_| Redis::start()).collect::<Option<Vec<_>>>() else { return };
    let seed = seed();
    on_three_nodes("differential-placements", false, |nodes| {
        let members: &[Member] =
            &nodes.iter().map(|node| (node.resp_addr().unwrap(), node.catalog().clone())).collect::<Vec<_>>();
        let client = &mut Client::connect(members[0].0);
        for (placement, first) in PLACEMENTS {
            let options = placement.table_options();
            for database in [first, first + 1] {
                assert_eq!(client.say(&format!("T.PLACE db{database} {options}")), Reply::OK, "{options}");
            }
        }
        nodes.iter().for_each(|node| wait_until_balanced(node.http_addr().unwrap()));
        std::thread::scope(|scope| {
            for ((placement, first), redis) in PLACEMENTS.into_iter().zip(peers.iter().map(|peer| peer.addr))
            {
                scope.spawn(move || compare_placement(members, placement, first, redis, seed));
            }
        });
        // Events are enabled for a whole node, so the placements take turns.
        for (placement, first_database) in
            PLACEMENTS.into_iter().filter(|(placement, _)| !placement.is_eventual())
        {
            for &has_replica in placement.replica_cases() {
                let addr = wait_for_node(members, first_database, has_replica);
                let target = Target { addr, placement, has_replica, first_database };
                keyspace_events::compare(target, peers[0].addr, first_database + usize::from(has_replica));
            }
        }
        check_refused_script_command_writes_nothing(client);
        check_scripts_reach_only_strong_databases(client);
        check_syntax_errors_precede_cross_slot(client);
        check_invalid_command_selects_no_partition(client);
        check_refused_watch_selects_no_partition(client);
        for (addr, _) in members {
            check_keys_move_between_strong_databases(&mut Client::connect(*addr));
        }
        check_flushall_clears_every_placement(client);
    });
}

fn compare_placement(
    members: &[Member],
    placement: Placement,
    first_database: usize,
    redis: SocketAddr,
    seed: u64,
) {
    for &has_replica in placement.replica_cases() {
        let addr = wait_for_node(members, first_database, has_replica);
        compare_with_redis(Target { addr, placement, has_replica, first_database }, redis, seed, COMMANDS);
    }
}

/// Waits until a node plans no further moves, because a watched key counts as changed when its partition moves.
fn wait_until_balanced(http: SocketAddr) {
    let deadline = Instant::now() + PLACEMENT_TIMEOUT;
    loop {
        let (mut stream, mut placement) = (TcpStream::connect(http).unwrap(), String::new());
        write!(stream, "GET /api/v1/placement HTTP/1.1\r\nHost: {http}\r\nConnection: close\r\n\r\n")
            .unwrap();
        stream.read_to_string(&mut placement).unwrap();
        if placement.contains(r#""moving":{}"#) && !placement.contains(r#""moving":{""#) {
            return;
        }
        assert!(Instant::now() < deadline, "partitions are still moving: {placement}");
    }
}

/// Selects a node with or without a replica. A new partition may still be loading.
fn wait_for_node(members: &[Member], first: usize, has_replica: bool) -> SocketAddr {
    let deadline = Instant::now() + PLACEMENT_TIMEOUT;
    loop {
        // Prefer the last node, which is least likely to be a leader.
        let found = members.iter().rev().find(|(_, catalog)| {
            replica_state(catalog, first) == Some(has_replica) && replica_state(catalog, first + 1).is_some()
        });
        if let Some((addr, _)) = found {
            return *addr;
        }
        assert!(Instant::now() < deadline, "no node has has_replica = {has_replica} for db{first}");
        std::thread::yield_now();
    }
}

/// Whether a node has a replica of a database or of one of its partitions. `None` if the database is still local.
fn replica_state(catalog: &Catalog, database: usize) -> Option<bool> {
    match catalog.partitioned(database) {
        Some(of) => Some(of.names().iter().any(|name| catalog.directory().partition_here(name).is_some())),
        None if catalog.directory().remote_group(&format!("db{database}")).is_some() => Some(false),
        None => catalog.database(database).is_shared().then_some(true),
    }
}

/// Also checks that the two hash tags are in different partitions.
fn check_refused_script_command_writes_nothing(client: &mut Client) {
    let (_, database) =
        PLACEMENTS.into_iter().find(|entry| entry.0 == Placement::EventualPartitioned).unwrap();
    assert_eq!(client.say(&format!("SELECT {database}")), Reply::OK);
    check_error(client, "EVAL return(redis.pcall(unpack(ARGV))) 1 {a} MSET new{a} 1 new{b} 2", "CROSSSLOT ");
    assert_eq!(client.say("EXISTS new{a} new{b}"), Reply::Int(0));
}

/// Sends a command and requires the start of its error.
fn check_error(client: &mut Client, command: &str, start: &str) {
    let reply = client.say(command);
    assert!(matches!(&reply, Reply::Error(text) if text.starts_with(start)), "{command}: {reply:?}");
}

/// Database 8 has two partitions, database 6 has one, and database 15 is local.
fn check_scripts_reach_only_strong_databases(client: &mut Client) {
    let script = |command: &str| format!("EVAL return(redis.pcall(unpack(ARGV))) 1 {{a}} {command}");
    assert_eq!(client.say("SELECT 8"), Reply::OK);
    assert_eq!(client.say("SET kept{a} v"), Reply::OK);
    for command in ["FLUSHALL", "SWAPDB 8 9", "MOVE kept{a} 15"] {
        check_error(client, &script(command), "CROSSSLOT ");
    }
    assert_eq!(client.say(&script("COPY kept{a} copy{a} DB 8")), Reply::Int(1));
    assert_eq!(client.say(&script("COPY kept{a} copy{b} DB 9")), Reply::Int(1));
    assert_eq!(client.say(&script("KEYS kept*")), Reply::Array(vec![Reply::bulk("kept{a}")]));
    let reselecting = "EVAL redis.call(ARGV[1],8)return(redis.call(ARGV[2],KEYS[1])) 1 kept{a} SELECT GET";
    assert_eq!(client.say(reselecting), Reply::bulk("v"));

    assert_eq!(client.say("SELECT 6"), Reply::OK);
    assert_eq!(client.say(&script("FLUSHDB")), Reply::OK);
    assert_eq!(client.say(&script("DBSIZE")), Reply::Int(0));
    assert_eq!(client.say("SELECT 15"), Reply::OK);
    check_error(client, &script("SWAPDB 15 8"), "CROSSSLOT ");
    check_error(client, &script("FLUSHALL"), "CROSS");
}

/// Database 2 is on all nodes, 4 is on two, 8 and 9 are partitioned, and 15 is local. The refusal must not depend on
/// whether the destination key exists.
fn check_keys_move_between_strong_databases(client: &mut Client) {
    let databases = [2, 4, 8, 9, 15];
    for database in databases {
        assert_eq!(client.say(&format!("SELECT {database}")), Reply::OK);
        assert_eq!(client.say("SET stays v"), Reply::OK);
    }
    for from in databases {
        assert_eq!(client.say(&format!("SELECT {from}")), Reply::OK);
        for to in databases.into_iter().filter(|to| *to != from) {
            if from != 15 && to != 15 {
                assert_eq!(client.say(&format!("MOVE stays {to}")), Reply::Int(0));
                assert_eq!(client.say(&format!("COPY stays stays DB {to} REPLACE")), Reply::Int(1));
                continue;
            }
            let is_partitioned = matches!((from, to), (8 | 9, _) | (_, 8 | 9));
            let code = if is_partitioned { "CROSSSLOT " } else { "CROSSGROUP " };
            check_error(client, &format!("COPY stays stays DB {to}"), code);
            check_error(client, &format!("MOVE stays {to}"), code);
        }
        check_error(client, &format!("MOVE stays {from}"), "ERR source and destination");
        check_error(client, "MOVE stays 16", "ERR DB index is out of range");
    }
    check_error(client, "SWAPDB 15 8", "CROSSSLOT ");
}

/// Database 12 is eventual and partitioned, so a transaction must stay in one partition.
fn check_invalid_command_selects_no_partition(client: &mut Client) {
    assert_eq!(client.say("SELECT 12"), Reply::OK);
    for write in ["SET k{a} 1", "SET k{b} 1"] {
        let reply = exec(client, &["ZUNION 9 k{a} k{b}", write]);
        assert!(matches!(&reply, Reply::Array(replies) if replies[1] == Reply::OK), "{reply:?}");
    }
}

fn check_syntax_errors_precede_cross_slot(client: &mut Client) {
    assert_eq!(client.say("SELECT 8"), Reply::OK);
    for command in [
        "SINTERCARD 0 k{a}",
        "ZUNION 9 k{a} k{b}",
        "MSET k{a} 1 k{b}",
        "SORT k{a} STORE k{b} UNKNOWN",
        "EVAL return(1) 9 k{a} k{b}",
    ] {
        check_error(client, command, "ERR ");
        let error = client.say(command);
        assert_eq!(client.say("MULTI"), Reply::OK);
        assert!(!client.say(command).is_error(), "{command}");
        assert_eq!(client.say("EXEC"), Reply::Array(vec![error]), "{command}");
    }
}

/// Database 12 is eventual, so it refuses `WATCH`.
fn check_refused_watch_selects_no_partition(client: &mut Client) {
    assert_eq!(client.say("SELECT 12"), Reply::OK);
    check_error(client, "WATCH k{b}", "ERR ");
    assert_eq!(client.say("MULTI"), Reply::OK);
    assert_eq!(client.say("SET k{a} v"), Reply::simple("QUEUED"));
    assert_eq!(client.say("EXEC"), Reply::Array(vec![Reply::OK]));
}

/// The concurrent runs cannot send `FLUSHALL`.
fn check_flushall_clears_every_placement(client: &mut Client) {
    for (placement, database) in PLACEMENTS {
        assert_eq!(client.say(&format!("SELECT {database}")), Reply::OK);
        assert_eq!(client.say("SET k v"), Reply::OK, "{placement:?}");
    }
    assert_eq!(client.say("FLUSHALL"), Reply::OK);
    for (placement, database) in PLACEMENTS {
        assert_eq!(client.say(&format!("SELECT {database}")), Reply::OK);
        assert_eq!(client.say("DBSIZE"), Reply::Int(0), "{placement:?}");
    }
}
