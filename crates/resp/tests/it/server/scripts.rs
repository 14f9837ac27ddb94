//! Scripts with concurrent clients: killing, permissions and conflicts.

use std::time::Duration;

use mnemon_resp::protocol::Reply;
use mnemon_store::{Clock, SystemClock};

use crate::client::{Client, serve};

/// How long a script may take to begin.
const TEST_TIMEOUT: Duration = Duration::from_secs(30);

fn eval(client: &mut Client, script: &str) -> Reply {
    client.call(&["EVAL", script, "0"])
}

#[track_caller]
fn assert_error(reply: &Reply, start: &str) {
    assert!(matches!(reply, Reply::Error(text) if text.starts_with(start)), "{reply:?}");
}

/// Runs a script that writes and never ends, and kills it from a client of the same thread.
fn assert_is_killed(endless: &str) {
    let server = serve(|config| config.threads = 1);
    let mut client = Client::connect(server.local_addr());
    let mut other = Client::connect(server.local_addr());
    assert_error(&other.say("SCRIPT KILL"), "NOTBUSY");
    let script = format!("redis.call('SET', 'k', 'v') {endless}");
    client.send(&["EVAL", script.as_str(), "0"]);
    let begun_ms = SystemClock.now_ms();
    // `SCRIPT KILL` replies `OK` once the script is running, and `NOTBUSY` once it has stopped.
    for is_running in [true, false] {
        while (other.say("SCRIPT KILL") == Reply::OK) != is_running {
            assert!(Duration::from_millis(SystemClock.now_ms().saturating_sub(begun_ms)) < TEST_TIMEOUT);
        }
    }
    assert_error(&client.receive().0, "ERR Script killed by user");
    assert_eq!(other.say("GET k"), Reply::Null);
    assert_eq!(eval(&mut client, "return 1"), Reply::Int(1));
}

#[test]
fn script_kill_ends_a_loop_and_discards_its_writes() {
    assert_is_killed("while true do pcall(function() while true do end end) end");
}

#[test]
fn script_kill_ends_a_search_for_a_pattern() {
    assert_is_killed("return string.rep('a', 200):find('.-.-.-.-.-.-.-b')");
}

#[test]
fn a_script_has_the_rights_of_its_user() {
    let server = serve(|config| {
        config.threads = 1;
        config.password = Some("secret".to_owned());
        config.users = vec!["ada:pw:rw:db0:r:db1".parse().unwrap()];
    });
    let mut admin = Client::connect(server.local_addr());
    let mut ada = Client::connect(server.local_addr());
    assert_eq!(admin.say("AUTH secret"), Reply::OK);
    assert_eq!(ada.say("AUTH ada pw"), Reply::OK);
    assert_eq!(eval(&mut admin, "redis.call('SELECT', 1) return redis.call('SET', 'k', 'one')"), Reply::OK);
    assert_eq!(eval(&mut ada, "return redis.call('SET', 'k', 'zero')"), Reply::OK);
    for script in [
        "redis.call('SELECT', 1) return redis.call('SET', 'k', 'changed')",
        "redis.call('SELECT', 2) return redis.pcall('GET', 'k')",
        "return redis.call('MOVE', 'k', 2)",
        "return redis.call('FLUSHALL')",
        "return redis.call('INFO')",
    ] {
        assert_error(&eval(&mut ada, script), "NOPERM");
    }
    assert_eq!(eval(&mut ada, "redis.call('SELECT', 1) return redis.call('GET', 'k')"), Reply::bulk("one"));
    assert_eq!(ada.say("GET k"), Reply::bulk("zero"));
}

#[test]
fn scripts_that_conflict_each_take_effect_once() {
    const ROUNDS: i64 = 25;
    let script = "local n = (redis.call('GET', 'n') or 0) + 1 for _ = 1, ARGV[1] do end
        redis.call('SET', 'n', n) redis.call('RPUSH', 'log', n) return n";
    let server = serve(|config| config.threads = 2);
    // The slow scripts leave the I/O thread, and others commit between their read and their write.
    let mut clients =
        ["0", "0", "300000", "300000"].map(|steps| (Client::connect(server.local_addr()), steps));
    let mut numbers = Vec::new();
    for _ in 0..ROUNDS {
        for (client, steps) in &mut clients {
            client.send(&["EVAL", script, "0", *steps]);
        }
        for (client, _) in &mut clients {
            match client.receive().0 {
                Reply::Int(number) => numbers.push(number),
                other => panic!("{other:?}"),
            }
        }
    }
    numbers.sort_unstable();
    assert_eq!(numbers, (1..=4 * ROUNDS).collect::<Vec<_>>());
    let log = numbers.iter().map(|number| Reply::Bulk(number.to_string().into_bytes())).collect();
    assert_eq!(clients[0].0.say("LRANGE log 0 -1"), Reply::Array(log));
}

/// Runs commands as one transaction.
fn exec(client: &mut Client, commands: &[&[&str]]) -> Reply {
    client.say("MULTI");
    commands.iter().for_each(|command| drop(client.call(command)));
    client.say("EXEC")
}

#[test]
fn what_a_script_selects_does_not_hold_for_the_rest_of_its_transaction() {
    let server = serve(|_| {});
    let mut client = Client::connect(server.local_addr());
    exec(&mut client, &[&["SELECT", "1"], &["EVAL", "redis.call('SELECT', 2)", "0"], &["SET", "k", "v"]]);
    assert_eq!(client.say("GET k"), Reply::bulk("v"));
}

#[test]
fn scripts_are_loaded_and_flushed_in_the_order_of_their_transaction() {
    let server = serve(|_| {});
    let mut client = Client::connect(server.local_addr());
    let digest = "e0e1f9fabfc9d4800c877a703b823ac0578ff8db";
    let run: &[&str] = &["EVALSHA", digest, "0"];
    let replies = exec(&mut client, &[&["SCRIPT", "LOAD", "return 1"], run, &["SCRIPT", "FLUSH"]]);
    assert_eq!(replies, Reply::Array(vec![Reply::bulk(digest), Reply::Int(1), Reply::OK]));
    assert_error(&client.call(run), "NOSCRIPT");
}

#[test]
fn a_read_only_script_publishes_nothing() {
    let server = serve(|_| {});
    let reply = Client::connect(server.local_addr()).call(&[
        "EVAL_RO",
        "return redis.call('PUBLISH', 'a', 'b')",
        "0",
    ]);
    assert_error(&reply, "ERR Write commands are not allowed");
}

#[test]
fn a_scan_in_a_script_meets_each_key_once_though_the_script_writes_it() {
    let server = serve(|_| {});
    let mut client = Client::connect(server.local_addr());
    eval(&mut client, "for key = 1, 100 do redis.call('SET', key, 0) end");
    let script = "redis.call('SET', 'new', 0) local cursor, sum = '0', 0
        repeat
            local page = redis.call('SCAN', cursor, 'COUNT', 10)
            cursor = page[1]
            for _, key in ipairs(page[2]) do sum = sum + redis.call('INCR', key) end
        until cursor == '0'
        return sum";
    assert_eq!(eval(&mut client, script), Reply::Int(101));
}
