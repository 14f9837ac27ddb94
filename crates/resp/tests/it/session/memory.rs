//! Commands that allocate much more than their arguments, on a node whose memory figures the test supplies.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use mnemon_resp::{Host, Settings};
use mnemon_store::ManualClock;
use mnemon_store::memory::ProcessMemory;
use mnemon_table::Catalog;

use super::{Client, Node, check};

const MIB: u64 = 1 << 20;
const LIMIT: u64 = 16 * MIB;
const OOM: &str = "-OOM command not allowed: it would use memory that must stay free on the machine";

/// A node with a reserve of 1 MiB, and the bytes that its process uses besides the rows.
fn node() -> (Node, Client, Arc<AtomicU64>) {
    let (clock, other) = (Arc::new(ManualClock::at(1)), Arc::new(AtomicU64::new(LIMIT / 4)));
    let catalog = Arc::new(Catalog::local(Box::new(clock.clone())));
    let (rows, used) = (Arc::downgrade(&catalog), other.clone());
    catalog.maintenance().memory().set_gauge(Arc::new(move || {
        let held = rows.upgrade()?.memory_bytes() + used.load(Relaxed);
        Some(ProcessMemory { limit: LIMIT, free: LIMIT.saturating_sub(held), held })
    }));
    let node = Node { host: Arc::new(Host::new(catalog.clone(), Settings::default())), clock, catalog };
    let mut client = node.client();
    client.set_up(&["CONFIG SET memory-reserve 1mb"]);
    (node, client, other)
}

#[test]
fn commands_that_build_large_values_are_refused_and_change_nothing() {
    let (node, mut client, other) = node();
    let element = "x".repeat(1_000_000);
    for command in ["SETRANGE s 1000000 x", "SADD set $", "ZADD z 1 $", "RPUSH l $", "RPUSH names s s s"] {
        assert!(client.say(&command.replace('$', &element)).starts_with(':'));
    }
    let before = node.catalog.memory_bytes();
    other.store(LIMIT - before - MIB - 200_000, Relaxed);
    node.host.check_max_memory();
    for command in [
        "SETBIT new 4000000000 1",
        "SETRANGE new 500000000 x",
        "BITFIELD new SET u8 4000000000 1",
        "APPEND s x",
        "BITOP NOT new s",
        "COPY s new",
        "COPY l new",
        "SUNIONSTORE new set",
        "ZUNIONSTORE new 1 set",
        "ZRANGESTORE new z 0 -1",
        "SORT l ALPHA STORE new",
        "SORT names BY nothing GET * STORE new",
        &format!("SET new {element}"),
    ] {
        assert!(client.say(command).starts_with(OOM), "{}", &command[..command.len().min(40)]);
    }
    // A string of 1.5 MB that is compressed to 20 kB.
    let compressed =
        [&[0, 0xc3, 0x80, 0, 0, 0x4e, 0x20, 0x80, 0, 0x16, 0xe3, 0x60][..], &[0; 20_000], &[9], &[0; 9]];
    assert!(client.call(&[b"RESTORE", b"new", b"0", &compressed.concat()]).starts_with(OOM.as_bytes()));
    assert_eq!(node.catalog.memory_bytes(), before);
    check(&mut client, &[("RPUSH l small", ":2\r\n"), ("SET k v", "+OK\r\n"), ("DEL s", ":1\r\n")]);
}

#[test]
fn a_transaction_or_script_that_does_not_fit_writes_nothing() {
    let (_node, mut client, _) = node();
    for large in [&["SETBIT a 4000000000 1"][..], &["SETBIT a 4000000000 1", "COPY a b"]] {
        client.say("MULTI");
        for command in ["SET k v"].iter().chain(large) {
            assert_eq!(client.say(command), "+QUEUED\r\n");
        }
        assert!(client.say("EXEC").contains(&OOM[1..]), "{large:?}");
    }
    let script = r#"EVAL 'redis.call("SET", "k", 1); redis.pcall("SETBIT", "a", 4000000000, 1); return 1' 0"#;
    assert!(client.say(script).starts_with(OOM));
    assert_eq!(client.say("DBSIZE"), ":0\r\n");
}

#[test]
fn the_memory_reserve_stays_free() {
    let (node, mut client, other) = node();
    client.set_up(&["SET k v"]);
    other.store(LIMIT - MIB, Relaxed);
    node.host.beat();
    node.catalog.maintenance().maintain();
    assert!(client.say("SET k w").starts_with(OOM));
    other.store(LIMIT / 2, Relaxed);
    check(&mut client, &[("GET k", "$1\r\nv\r\n"), ("DEL k", ":1\r\n"), ("SET k w", "+OK\r\n")]);
    other.store(LIMIT, Relaxed);
    check(&mut client, &[("CONFIG SET memory-reserve 0", "+OK\r\n"), ("SETBIT large 8000000 1", ":0\r\n")]);
}

#[test]
fn one_command_cannot_exceed_maxmemory() {
    let (node, mut client, _) = node();
    client.set_up(&["CONFIG SET maxmemory 500000 maxmemory-policy allkeys-lru"]);
    assert_eq!(
        client.say("SETRANGE k 600000 x"),
        "-OOM command not allowed when used memory > 'maxmemory'.\r\n"
    );
    node.host.beat();
    assert_eq!(node.host.stats().totals().out_of_memory, 1);
}

#[test]
fn a_cache_evicts_to_stay_within_the_memory_of_its_process() {
    let (node, mut client, _) = node();
    client.set_up(&["CONFIG SET maxmemory-policy allkeys-lru"]);
    let value = "x".repeat(20_000);
    for key in 0..1_000 {
        client.set_up(&[&format!("SET {key} {value}")]);
        if key % 20 == 0 {
            node.catalog.maintenance().maintain();
        }
    }
    assert!((8 * MIB..10 * MIB).contains(&node.catalog.memory_bytes()));
    assert_eq!(client.say("SETRANGE large 3000000 x"), ":3000001\r\n");
    let before = node.catalog.memory_bytes();
    assert!(client.say("SETRANGE huge 9000000 x").starts_with(OOM));
    assert_eq!(node.catalog.memory_bytes(), before, "nothing is evicted for a write that cannot fit");
}
