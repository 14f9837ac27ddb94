//! Imports from Redis: from an RDB file, and from a running server while programs write to it.

use std::process::{Child, Command, Stdio};

use mnemon_testkit::free_address;
use redis::Commands as _;

use crate::backup::{done, refused, start};
use crate::data::place;
use crate::process::{Running, binary, wait_until};

/// A Redis server without persistence. It is killed when dropped.
pub(crate) struct Redis {
    child: Child,
    port: u16,
}

impl Redis {
    /// `None` where Redis is not installed, unless it is required.
    fn start() -> Option<Self> {
        Self::start_with(&[])
    }

    pub(crate) fn start_with(flags: &[&str]) -> Option<Self> {
        let port = free_address().port();
        let started = Command::new("redis-server")
            .args(["--port", &port.to_string(), "--bind", "127.0.0.1", "--save", "", "--requirepass", "s@fe"])
            .args(["--repl-diskless-sync-delay", "0"])
            .current_dir(std::env::temp_dir())
            .args(flags)
            .stdout(Stdio::null())
            .spawn();
        match started {
            Ok(child) => Some(Self { child, port }),
            Err(error) => {
                let required = std::env::var_os("MNEMON_REQUIRE_PEERS").is_some_and(|value| value == "1");
                assert!(!required, "redis-server cannot be started: {error}");
                None
            }
        }
    }

    fn url(&self) -> String {
        format!("redis://:s%40fe@127.0.0.1:{}", self.port)
    }

    pub(crate) fn client(&self) -> redis::Connection {
        let client = redis::Client::open(self.url()).expect("the URL is one");
        let mut connection = None;
        wait_until(|| {
            connection = client.get_connection().ok();
            connection.is_some()
        });
        connection.expect("it was waited for")
    }
}

impl Drop for Redis {
    fn drop(&mut self) {
        // The kill fails if the server has already exited.
        drop(self.child.kill());
        drop(self.child.wait());
    }
}

pub(crate) fn client_of(node: &Running) -> redis::Connection {
    let client = redis::Client::open(format!("redis://{}", node.address())).expect("the URL is one");
    client.get_connection().expect("it listens")
}

#[test]
fn a_file_of_redis_is_read_into_the_databases() {
    let data = place("redis-file");
    let node = start(&data);
    let file = concat!(env!("CARGO_MANIFEST_DIR"), "/../rdb/tests/data/redis-7.0.rdb");
    assert!(done(&node, &["ctl", "import", file]).contains("16 keys"));
    let mut client = client_of(&node);
    assert_eq!(client.lrange::<_, Vec<String>>("list-short", 0, -1).unwrap(), ["1", "two", "-3"]);
    assert_eq!(client.zscore::<_, _, f64>("zset-short", "b").unwrap(), -2.5);
    assert_eq!(
        redis::cmd("PEXPIRETIME").arg("expiring").query::<u64>(&mut client).unwrap(),
        4_102_444_800_000
    );
    refused(&node, &["ctl", "import", file], "--replace");
    client.set::<_, _, ()>("number", "another").unwrap();
    done(&node, &["ctl", "import", file, "--replace"]);
    assert_eq!(client.get::<_, i64>("number").unwrap(), -70_000);
    // The imported data survives a restart.
    drop(client);
    node.stop();
    let node = start(&data);
    assert_eq!(client_of(&node).hget::<_, _, String>("hash-long", "o").unwrap(), "w");
    refused(&node, &["ctl", "import", env!("CARGO_MANIFEST_PATH")], "not a Redis dump");
}

#[test]
fn a_running_redis_server_is_copied_and_followed() {
    let Some(redis) = Redis::start() else { return };
    let (mut theirs, data) = (redis.client(), place("redis-follow"));
    let node = start(&data);
    let mut ours = client_of(&node);
    let number = |number: i64| number.to_string();
    for key in 0..500 {
        theirs.set::<_, _, ()>(number(key), key).unwrap();
    }
    theirs.pset_ex::<_, _, ()>("session", "x", 600_000).unwrap();
    let follower =
        Running::spawn(binary().args(["ctl", "import", "--connect", &node.http(), "--from", &redis.url()]));
    wait_until(|| ours.exists("499").unwrap());
    // From here on, changes arrive as commands from clients, transactions and scripts.
    for key in 0..500 {
        theirs.incr::<_, _, ()>(number(key), 1_000).unwrap();
    }
    let script = "redis.call('RPUSH', KEYS[1], 'a', 'b') return redis.call('SPOP', KEYS[2])";
    theirs.sadd::<_, _, ()>("set", &["one", "two", "three"]).unwrap();
    redis::cmd("EVAL").arg(script).arg(2).arg(&["list", "set"]).exec(&mut theirs).unwrap();
    redis::pipe().atomic().del("0").set("last", 1).ignore().exec(&mut theirs).unwrap();
    wait_until(|| ours.exists("last").unwrap());
    follower.signal("INT");
    let (status, log) = follower.end();
    assert!(status.success(), "{log}");
    let keys: Vec<String> = theirs.keys("*").unwrap();
    assert_eq!(keys.len(), ours.keys::<_, Vec<String>>("*").unwrap().len());
    for key in (1..500).map(number) {
        assert_eq!(ours.get::<_, i64>(&key).unwrap(), theirs.get::<_, i64>(&key).unwrap(), "{key}");
    }
    assert!((1..=600_000).contains(&ours.pttl::<_, i64>("session").unwrap()));
    let members = |of: &mut redis::Connection| {
        let mut members: Vec<String> = of.smembers("set").unwrap();
        members.sort();
        members
    };
    assert_eq!(members(&mut ours), members(&mut theirs));
    assert_eq!(ours.lrange::<_, Vec<String>>("list", 0, -1).unwrap(), ["a", "b"]);
}

#[test]
fn unsupported_redis_data_is_reported() {
    let Some(redis) = Redis::start() else { return };
    let (mut theirs, data) = (redis.client(), place("redis-left-out"));
    let node = start(&data);
    let library = "#!lua name=library\nredis.register_function('f', function() return 1 end)";
    redis::cmd("FUNCTION").arg("LOAD").arg(library).exec(&mut theirs).unwrap();
    theirs.set::<_, _, ()>("key", 1).unwrap();
    refused(&node, &["ctl", "import", "--once", "--from", &redis.url()], "functions are not supported");
    assert_eq!(client_of(&node).get::<_, i64>("key").unwrap(), 1, "the others are there");
}

#[track_caller]
pub(crate) fn run<T: redis::FromRedisValue>(client: &mut redis::Connection, command: &str) -> T {
    let words: Vec<&str> = command.split(' ').collect();
    redis::cmd(words[0]).arg(&words[1..]).query(client).unwrap_or_else(|cause| panic!("{command}: {cause}"))
}

fn follow(node: &Running, redis: &Redis) -> Running {
    Running::spawn(binary().args(["ctl", "import", "--connect", &node.http(), "--from", &redis.url()]))
}

/// Runs commands on Redis while an import is paused after the snapshot, then compares all keys and their expiry times.
/// Commands in `delayed` reach the node at least 300 ms late.
fn check_delayed_commands(name: &str, before: &[&str], delayed: &[&str]) {
    // Disable active expiry, so that expired keys stay until they are accessed, as they may in a large
    // database.
    let Some(redis) = Redis::start_with(&["--enable-debug-command", "yes"]) else { return };
    let (mut theirs, node) = (redis.client(), start(&place(name)));
    let mut ours = client_of(&node);
    for command in ["DEBUG SET-ACTIVE-EXPIRE 0", "SET first 1"].iter().chain(before) {
        run::<()>(&mut theirs, command);
    }
    let follower = follow(&node, &redis);
    wait_until(|| ours.exists("first").expect("it replies"));
    follower.signal("STOP");
    // In a transaction, no key expires between two commands however slow the machine is.
    for command in ["MULTI"].iter().chain(delayed).chain(&["EXEC", "SET last 1", "SET timer 1 PX 300"]) {
        run::<()>(&mut theirs, command);
    }
    wait_until(|| !theirs.exists::<_, bool>("timer").expect("it replies"));
    follower.signal("CONT");
    wait_until(|| ours.exists("last").expect("it replies"));
    follower.signal("INT");
    let (status, log) = follower.end();
    assert!(status.success(), "{log}");
    for database in 0..3 {
        let [there, here] = [&mut theirs, &mut ours].map(|client| {
            run::<()>(client, &format!("SELECT {database}"));
            let mut keys: Vec<String> = run(client, "KEYS *");
            keys.sort_unstable();
            let describe = |key: String| {
                let value: String = run(client, &format!("GET {key}"));
                (run::<i64>(client, &format!("PEXPIRETIME {key}")), key, value)
            };
            keys.into_iter().map(describe).collect::<Vec<_>>()
        });
        assert_eq!(here, there, "db{database}");
    }
}

#[test]
fn a_key_whose_short_ttl_is_extended_during_an_import_arrives() {
    let delayed = [
        "SET lock owner PX 200",
        "PEXPIRE lock 600000",
        "SET kept v PX 200",
        "PERSIST kept",
        "SET hits 5",
        "PEXPIRE hits 200",
        "INCR hits",
        "EXPIRE hits 600 GT",
        "SET expired v PX 200",
    ];
    check_delayed_commands("redis-extended", &[], &delayed);
}

#[test]
fn an_import_applies_trimming_with_a_limit() {
    let Some(redis) = Redis::start() else { return };
    let (mut theirs, node) = (redis.client(), start(&place("redis-limit")));
    let mut ours = client_of(&node);
    run::<()>(&mut theirs, "SET first 1");
    let follower = follow(&node, &redis);
    wait_until(|| ours.exists("first").expect("it replies"));
    for command in ["XADD s 1-1 n 1", "XADD s MAXLEN ~ 9 LIMIT 5 2-1 limit 2", "SET last 1"] {
        run::<()>(&mut theirs, command);
    }
    wait_until(|| ours.exists("last").expect("it replies"));
    assert_eq!(run::<u64>(&mut ours, "XLEN s"), 2);
    follower.signal("INT");
    let (status, log) = follower.end();
    assert!(status.success(), "{log}");
}

#[test]
fn a_key_that_is_renamed_copied_or_moved_during_an_import_keeps_its_ttl() {
    let before = ["SET a 1 EX 300", "SET b 2 EX 400", "SET c 3 EX 500", "SET d 4 EX 600"];
    let delayed = ["RENAME a renamed", "COPY b copied", "MOVE c 1", "SWAPDB 1 2", "MSET d 5"];
    check_delayed_commands("redis-renamed", &before, &delayed);
}

#[test]
fn an_import_from_redis_fails_if_the_key_counts_differ_without_a_reason() {
    let Some(redis) = Redis::start() else { return };
    let (mut theirs, node) = (redis.client(), start(&place("redis-counts")));
    let mut ours = client_of(&node);
    run::<()>(&mut theirs, "SET session x EX 600");
    let follower = follow(&node, &redis);
    wait_until(|| ours.exists("session").unwrap());
    run::<()>(&mut theirs, "SET lost x");
    wait_until(|| ours.del("lost").unwrap());
    follower.signal("INT");
    let (status, log) = follower.end();
    assert!(status.code() == Some(1) && log.contains("the key counts of db0 differ"), "{log}");
    assert_eq!(run::<i64>(&mut ours, "PEXPIRETIME session"), run::<i64>(&mut theirs, "PEXPIRETIME session"));

    run::<()>(&mut ours, "SET own x");
    let output = done(&node, &["ctl", "import", "--once", "--replace", "--from", &redis.url()]);
    assert!(output.contains("keys from other sources"), "{output}");
}

#[test]
fn a_node_of_a_redis_cluster_is_imported_only_as_one_shard() {
    let data = place("redis-shard");
    let node = start(&data);
    let bus = free_address().port().to_string();
    let config = data.join("nodes.conf");
    let flags = [
        "--cluster-enabled",
        "yes",
        "--cluster-port",
        &bus,
        "--cluster-config-file",
        config.to_str().unwrap(),
    ];
    let Some(redis) = Redis::start_with(&flags) else { return };
    let mut theirs = redis.client();
    run::<()>(&mut theirs, "CONFIG SET cluster-require-full-coverage no");
    // The key `b` is in slot 3300.
    run::<()>(&mut theirs, "CLUSTER ADDSLOTSRANGE 0 8191");
    wait_until(|| theirs.set::<_, _, ()>("b", 1).is_ok());
    refused(&node, &["ctl", "import", "--once", "--from", &redis.url()], "is a node of a Redis Cluster");
    assert!(!client_of(&node).exists::<_, bool>("b").unwrap());
    done(&node, &["ctl", "import", "--once", "--one-shard", "--from", &redis.url()]);
    assert_eq!(client_of(&node).get::<_, i64>("b").unwrap(), 1);
}

#[test]
fn an_import_reports_in_step_while_redis_is_written_to() {
    let Some(redis) = Redis::start() else { return };
    let (mut theirs, data) = (redis.client(), place("redis-in-step"));
    let node = start(&data);
    run::<()>(&mut theirs, "SET session x EX 600");
    let log = data.join("import.log");
    let mut follower = binary()
        .args(["ctl", "import", "--connect", &node.http(), "--from", &redis.url()])
        .stderr(std::fs::File::create(&log).unwrap())
        .spawn()
        .unwrap();
    wait_until(|| {
        run::<()>(&mut theirs, "INCR visits");
        std::fs::read_to_string(&log).unwrap().contains("in step")
    });
    follower.kill().unwrap();
    follower.wait().unwrap();
    let expiry = |client: &mut redis::Connection| run::<i64>(client, "PEXPIRETIME session");
    assert_eq!(expiry(&mut client_of(&node)) - expiry(&mut theirs), 180_000);
}

#[test]
fn arrays_are_listed_as_skipped_and_the_other_keys_are_imported() {
    let node = start(&place("redis-arrays"));
    let file = concat!(env!("CARGO_MANIFEST_DIR"), "/../rdb/tests/data/redis-8.8-types.rdb");
    refused(&node, &["ctl", "import", file], "does not support arrays");
    assert_eq!(run::<u64>(&mut client_of(&node), "EXISTS hash hash-long plain produced stream"), 5);
}

#[test]
fn hyperloglog_commands_are_replicated_during_an_import() {
    let Some(redis) = Redis::start() else { return };
    let (mut theirs, node) = (redis.client(), start(&place("redis-hyperloglog")));
    let mut ours = client_of(&node);
    run::<()>(&mut theirs, "PFADD one a b");
    let follower = follow(&node, &redis);
    wait_until(|| ours.exists("one").unwrap());
    for command in ["PFCOUNT one", "MULTI", "PFADD two b c", "PFMERGE both one two", "EXEC"] {
        run::<()>(&mut theirs, command);
    }
    wait_until(|| ours.exists("both").unwrap());
    follower.signal("INT");
    let (status, log) = follower.end();
    assert!(status.success(), "{log}");
    assert_eq!(run::<u64>(&mut ours, "PFCOUNT both"), 3);
}

#[test]
fn the_data_of_a_killed_import_stays_marked_as_incomplete() {
    let Some(redis) = Redis::start() else { return };
    let (mut theirs, data) = (redis.client(), place("redis-killed"));
    let node = start(&data);
    theirs.pset_ex::<_, _, ()>("session", "x", 600_000).unwrap();
    let follower =
        Running::spawn(binary().args(["ctl", "import", "--connect", &node.http(), "--from", &redis.url()]));
    wait_until(|| client_of(&node).exists::<_, bool>("session").unwrap());
    drop(follower);
    node.stop();

    let (node, url) = (start(&data), redis.url());
    let is_marked = || {
        let alarms = binary().args(["ctl", "alarms", "--connect", &node.http()]).output().unwrap();
        String::from_utf8_lossy(&alarms.stdout).contains("the import from")
    };
    wait_until(is_marked);
    let again = ["ctl", "import", "--once", "--replace", "--from", &url];
    refused(&node, &again, "did not finish");
    redis::cmd("FLUSHALL").exec(&mut client_of(&node)).unwrap();
    done(&node, &again);
    assert!(client_of(&node).pttl::<_, i64>("session").unwrap() <= 600_000);
    wait_until(|| !is_marked());
}
