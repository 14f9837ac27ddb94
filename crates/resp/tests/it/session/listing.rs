//! Scripts that list or count keys while other clients write.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use mnemon_resp::{Host, Settings};
use mnemon_store::{Clock, ManualClock};
use mnemon_table::Catalog;
use mnemon_testkit::{Late, Pause};

use super::{Client, START_MS};

/// Lua expressions for the number of keys in a database that has at most one.
const COUNTS: [&str; 4] = [
    r#"#redis.call("KEYS", "*")"#,
    r#"#redis.call("SCAN", 0)[2]"#,
    r#"redis.call("DBSIZE")"#,
    r#"(redis.call("RANDOMKEY") and 1 or 0)"#,
];

fn clients(catalog: &Arc<Catalog>) -> [Client; 2] {
    let host = Arc::new(Host::new(catalog.clone(), Settings::default()));
    [(); 2].map(|()| Client { inner: mnemon_resp::Client::new(host.clone(), "test") })
}

/// Runs `rival` just before the commit of the last command. Returns that command's reply, and the number of conflicts.
fn overtaken(before: &[&str], last: &str, rival: &'static str) -> (String, u64) {
    let (catalog, late) = Late::catalog(Box::new(ManualClock::at(START_MS)));
    let [mut client, mut other] = clients(&catalog);
    for command in before {
        assert!(!client.say(command).starts_with('-'), "{command}");
    }
    late.before_next(move || assert!(!other.say(rival).starts_with('-'), "{rival}"));
    (client.say(last), catalog.conflicts())
}

#[test]
fn a_script_that_lists_keys_runs_again_if_one_is_added_or_removed() {
    let changes = [
        (&[][..], "SET seat 1", 1),
        (&[], "RPUSH seat 1", 1),
        (&["SET seat 1"], "DEL seat", 0),
        (&["RPUSH seat 1"], "LPOP seat", 0),
        (&["SET seat 1"], "FLUSHDB", 0),
    ];
    for count in COUNTS {
        for (before, rival, expected) in changes {
            for write in ["", r#"redis.call("SET", "total", n)"#] {
                let script = format!("EVAL 'local n = {count} {write} return n' 0");
                let expected = (format!(":{expected}\r\n"), 1);
                assert_eq!(overtaken(before, &script, rival), expected, "{script} beside {rival}");
            }
        }
    }
}

#[test]
fn a_transaction_with_a_script_runs_again_if_a_key_is_added() {
    let queued = ["MULTI", "DBSIZE", "KEYS *", "EVAL 'return 7' 0", "SET total 1"];
    let (reply, _) = overtaken(&queued, "EXEC", "SET seat 1");
    assert_eq!(reply, "*4\r\n:1\r\n*1\r\n$4\r\nseat\r\n:7\r\n+OK\r\n");
}

#[test]
fn a_new_value_does_not_conflict_with_a_listing() {
    for count in COUNTS {
        let script = format!(r#"EVAL 'return redis.call("INCRBY", "total", {count})' 0"#);
        assert_eq!(overtaken(&["SET seat 1"], &script, "SET seat 22"), (":1\r\n".to_owned(), 0), "{count}");
    }
}

#[test]
fn a_listing_includes_the_earlier_writes_of_its_script() {
    let [mut client, _] = clients(&mnemon_testkit::catalog(Box::new(ManualClock::at(START_MS))));
    for count in COUNTS {
        client.set_up(&["FLUSHDB", "SET old 1"]);
        let script = format!(
            r#"EVAL 'redis.call("DEL", "old") local n = {count} redis.call("SET", "new", 1) return {{n, {count}}}' 0"#
        );
        assert_eq!(client.say(&script), "*2\r\n:0\r\n:1\r\n", "{count}");
    }
}

/// Advances by a millisecond whenever it is read.
struct Ticking(AtomicU64);

impl Clock for Ticking {
    fn now_ms(&self) -> u64 {
        self.0.fetch_add(1, Ordering::Relaxed)
    }
}

#[test]
fn a_script_runs_again_if_it_finds_a_listed_key_expired() {
    let catalog = Arc::new(Catalog::local(Box::new(Ticking(AtomicU64::new(START_MS)))));
    let [mut client, _] = clients(&catalog);
    client.set_up(&["SET seat 1 PX 1000"]);
    let script = r#"EVAL 'local listed = #redis.call("KEYS", "*") while #redis.call("KEYS", "*") > 0 do end
        return listed - redis.call("EXISTS", "seat")' 0"#;
    assert_eq!(client.say(script), ":0\r\n");
}

#[test]
fn a_command_that_declines_to_write_has_seen_one_state_of_its_keys() {
    let pause = Pause::default();
    let catalog = Arc::new(Catalog::local(Box::new(pause.clone())));
    let [mut client, mut other] = clients(&catalog);
    // The clock is read after the source, because that has an expiry, and before the destination.
    client.set_up(&["SET source 1 EX 100"]);
    pause.before_next(move || other.set_up(&["RENAME source destination"]));
    let reply = client.say("RENAMENX source destination");
    assert_eq!((reply.as_str(), catalog.conflicts()), ("-ERR no such key\r\n", 1));
}
