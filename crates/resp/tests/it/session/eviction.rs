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
        fill(&mut client, 10_000..16_500, "");
        let counts = [0..999, 999..10_000, 10_000..16_500].map(|keys| present(&mut client, keys));
        assert_eq!(counts, [999, 0, 6_500], "{policy}");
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
fn an_old_database_makes_room_also_after_a_swap() {
    let (node, mut client) = cache("allkeys-lfu");
    fill(&mut client, 0..10_000, "");
    client.set_up(&["SWAPDB 0 1"]);
    fill(&mut client, 0..1_000, "");
    node.catalog.maintenance().maintain();
    assert_eq!(present(&mut client, 0..1_000), 1_000);
    assert!((LIMIT - 1_000..=LIMIT).contains(&node.catalog.memory_bytes()));
}

/// A cache, and a client for each of `db0` and `db1`.
fn two_databases(policy: &str) -> (Node, Client, Client) {
    let (node, first) = cache(policy);
    let mut second = node.client();
    second.set_up(&["SELECT 1", "SET k v EX 1"]);
    node.catalog.maintenance().maintain();
    (node, first, second)
}

#[test]
fn sessions_beside_persistent_keys_outlast_the_cache_in_another_database() {
    for policy in ["volatile-lru", "volatile-ttl"] {
        let (node, mut app, mut pages) = two_databases(policy);
        fill(&mut app, 0..4_000, "");
        let persistent = node.catalog.maintenance().unevictable_bytes();
        for turn in 0..100 {
            fill(&mut app, 10_000 + turn..10_001 + turn, "EX 1000");
            fill(&mut pages, 100 * turn..100 * (turn + 1), "EX 100");
            assert_eq!(present(&mut app, 10_000..10_100), turn + 1, "{policy}");
        }
        assert_eq!(node.catalog.maintenance().unevictable_bytes(), persistent);
        assert!((LIMIT - 1_000..=LIMIT).contains(&node.catalog.memory_bytes()));
    }
}

#[test]
fn a_database_that_is_no_longer_read_gives_up_its_memory() {
    let (_node, mut idle, mut busy) = two_databases("allkeys-lru");
    fill(&mut idle, 0..6_000, "");
    assert_eq!(present(&mut idle, 0..6_000), 6_000);
    let mut misses = Vec::new();
    for _ in 0..12 {
        let absent = (0..5_000).filter(|key| {
            let is_absent = present(&mut busy, *key..key + 1) == 0;
            fill(&mut busy, *key..key + usize::from(is_absent), "");
            is_absent
        });
        misses.push(absent.count());
    }
    assert_eq!(misses.last(), Some(&0), "{misses:?}");
}

#[test]
fn keys_from_before_the_limit_are_evicted_from_the_largest_database_first() {
    let node = Node::new();
    let (mut sessions, mut pages) = (node.client(), node.client());
    pages.set_up(&["SELECT 1"]);
    fill(&mut sessions, 0..100, "");
    fill(&mut pages, 0..10_000, "");
    pages.set_up(&[&format!("CONFIG SET maxmemory {LIMIT} maxmemory-policy allkeys-lru")]);
    node.catalog.maintenance().maintain();
    assert!(node.catalog.memory_bytes() <= LIMIT);
    assert_eq!(present(&mut sessions, 0..100), 100);
}

#[test]
fn a_lock_is_not_evicted_in_place_of_an_earlier_one_with_its_name() {
    let (_node, mut app, mut pages) = two_databases("volatile-lru");
    for turn in 0..2_000 {
        app.set_up(&["SET lock owner NX EX 100"]);
        fill(&mut pages, 10 * turn..10 * (turn + 1), "EX 100");
        assert_eq!(app.say("DEL lock"), ":1\r\n", "turn {turn}");
    }
}

#[test]
fn a_large_value_displaces_older_keys_of_any_database() {
    let (node, mut first, mut second) = two_databases("allkeys-lru");
    fill(&mut first, 0..10_000, "");
    second.say("SETRANGE large 500000 x");
    node.catalog.maintenance().maintain();
    assert_eq!(second.say("STRLEN large"), ":500001\r\n");
    assert!(node.catalog.memory_bytes() <= LIMIT);
}

#[test]
fn tracked_keys_count_towards_the_limit_and_take_at_most_an_eighth_of_it() {
    let (node, mut client) = cache("allkeys-lru");
    fill(&mut client, 0..10_000, "");
    client.set_up(&["CLIENT TRACKING ON"]);
    present(&mut client, 0..10_000);
    node.host.check_max_memory();
    node.catalog.maintenance().maintain();
    assert!(node.catalog.memory_bytes().abs_diff(LIMIT - LIMIT / 8) < 1_000);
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
#[ignore = "slow: `just slow` and CI run it"]
fn a_running_check_does_not_restore_a_removed_memory_limit() {
    let node = Node::new();
    race(&node, &["CONFIG SET maxmemory 1", "CONFIG SET maxmemory 0", "SET k v"], || {
        node.host.check_max_memory()
    });
}
