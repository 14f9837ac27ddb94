//! `maxmemory-policy` on local databases.

use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};

use super::{Client, Node};

/// Room for about 6,000 keys.
const LIMIT: u64 = 1_000_000;

fn cache(policy: &str) -> (Node, Client) {
    let node = Node::new();
    let mut client = node.client();
    client.set_up(&[&format!("CONFIG SET maxmemory {LIMIT} maxmemory-policy {policy}")]);
    node.catalog.maintenance().maintain();
    (node, client)
}

fn fill(client: &mut Client, keys: Range<usize>, options: &str) {
    keys.for_each(|key| client.set_up(&[&format!("SET {key} {key:0100} {options}")]));
}

fn present(client: &mut Client, keys: Range<usize>) -> usize {
    keys.filter(|key| client.say(&format!("GET {key}")) != "$-1\r\n").count()
}

#[test]
fn a_full_cache_keeps_its_hot_keys_during_a_scan() {
    let (node, mut client) = cache("allkeys-lru");
    fill(&mut client, 0..100, "");
    assert_eq!(present(&mut client, 0..100), 100);
    fill(&mut client, 100..20_000, "");
    assert_eq!(present(&mut client, 0..100), 100);
    assert!((LIMIT - 1_000..=LIMIT).contains(&node.catalog.memory_bytes()));
}

#[test]
fn hot_keys_survive_in_a_cache_with_about_one_key_per_shard() {
    let (node, mut client) = cache("allkeys-lru");
    client.set_up(&["CONFIG SET maxmemory 12000"]);
    node.catalog.maintenance().maintain();
    for batch in 0..100 {
        fill(&mut client, batch * 10..batch * 10 + 10, "");
        assert_eq!(present(&mut client, 0..10), 10, "batch {batch}");
    }
}

#[test]
fn a_volatile_policy_never_evicts_a_key_without_a_ttl() {
    for policy in ["volatile-lru", "volatile-ttl"] {
        let (node, mut client) = cache(policy);
        client.say("HSET h f v");
        assert_eq!(client.say("HEXPIRE h 100 FIELDS 1 f"), "*1\r\n:1\r\n");
        fill(&mut client, 0..500, "EX 100");
        fill(&mut client, 0..1_000, "");
        assert_eq!(client.say("EXPIRE 999 100"), ":1\r\n");
        fill(&mut client, 1_000..10_000, "EX 100");
        assert!(node.catalog.memory_bytes() <= LIMIT);
        fill(&mut client, 10_000..20_000, "");
        let counts = [0..999, 999..10_000, 10_000..20_000].map(|keys| present(&mut client, keys));
        assert_eq!(counts, [999, 0, 10_000], "{policy}");
        node.host.check_max_memory();
        assert!(client.say("SET k v").starts_with("-OOM"));
    }
}

#[test]
fn volatile_ttl_evicts_the_keys_that_expire_first() {
    let (_node, mut client) = cache("volatile-ttl");
    fill(&mut client, 0..100, "EX 1000");
    fill(&mut client, 100..20_000, "EX 10");
    assert_eq!(present(&mut client, 0..100), 100);
}

#[test]
fn the_largest_database_makes_room_also_after_a_swap() {
    let (node, mut client) = cache("allkeys-lfu");
    fill(&mut client, 0..10_000, "");
    client.set_up(&["SWAPDB 0 1"]);
    fill(&mut client, 0..1_000, "");
    node.catalog.maintenance().maintain();
    assert_eq!(present(&mut client, 0..1_000), 1_000);
    assert!((LIMIT - 1_000..=LIMIT).contains(&node.catalog.memory_bytes()));
}

#[test]
fn eviction_stops_as_soon_as_it_is_turned_off() {
    let (_node, mut client) = cache("allkeys-lru");
    client.set_up(&["CONFIG SET maxmemory 0"]);
    fill(&mut client, 0..10_000, "");
    assert_eq!(present(&mut client, 0..10_000), 10_000);
}

/// Repeats commands that must succeed, while other threads repeat `check`.
fn race(node: &Node, commands: &[&str], check: impl Fn() + Sync) {
    let (mut client, is_done) = (node.client(), AtomicBool::new(false));
    let error = std::thread::scope(|scope| {
        for _ in 0..3 {
            scope.spawn(|| {
                while !is_done.load(Ordering::Relaxed) {
                    check();
                }
            });
        }
        let mut replies = commands.iter().cycle().take(6_000).map(|command| client.say(command));
        let error = replies.find(|reply| reply != "+OK\r\n");
        is_done.store(true, Ordering::Relaxed);
        error
    });
    assert_eq!(error, None);
}

#[test]
fn the_first_expiring_keys_of_a_database_never_count_as_unevictable() {
    let (node, _) = cache("volatile-lru");
    race(&node, &["SET k v EX 100", "FLUSHDB"], || {
        assert_eq!(node.catalog.maintenance().unevictable_bytes(), 0)
    });
}

#[test]
fn a_running_check_does_not_restore_a_removed_memory_limit() {
    let node = Node::new();
    race(&node, &["CONFIG SET maxmemory 1", "CONFIG SET maxmemory 0", "SET k v"], || {
        node.host.check_max_memory()
    });
}
