//! `CLIENT`, `CONFIG`, the slow log and the memory bound, without a socket.

use std::collections::HashMap;

use super::{Node, check};

#[test]
fn several_parameters_are_set_together_or_not_at_all() {
    let node = Node::new();
    let mut client = node.client();
    let failed = "-ERR CONFIG SET failed (possibly related to argument 'maxclients') - argument must be between 1 and \
                  4294967295 inclusive\r\n";
    check(
        &mut client,
        &[
            ("CONFIG SET timeout 7 maxclients 0", failed),
            ("CONFIG GET timeout", "*2\r\n$7\r\ntimeout\r\n$1\r\n0\r\n"),
            ("CONFIG SET timeout 7 maxmemory 1mb", "+OK\r\n"),
            (
                "CONFIG GET timeout maxmemory max*ory",
                "*4\r\n$9\r\nmaxmemory\r\n$7\r\n1048576\r\n$7\r\ntimeout\r\n$1\r\n7\r\n",
            ),
            ("CONFIG SET save ''", "+OK\r\n"),
            ("CONFIG SET appendonly no", "+OK\r\n"),
        ],
    );
    assert!(client.say("CONFIG SET appendonly yes").starts_with("-ERR CONFIG SET failed"));
    assert_eq!(node.host.bounds().idle_timeout_s, 7);
}

#[test]
fn above_maxmemory_only_non_allocating_commands_run() {
    let node = Node::new();
    let mut client = node.client();
    let oom = "-OOM command not allowed when used memory > 'maxmemory'.\r\n";
    client.set_up(&["SET k v"]);
    check(
        &mut client,
        &[
            ("CONFIG SET maxmemory 1", "+OK\r\n"),
            ("SET k w", oom),
            ("T.CREATE t", oom),
            ("GET k", "$1\r\nv\r\n"),
            ("MULTI", "+OK\r\n"),
            ("SET k w", oom),
            ("EXEC", "-EXECABORT Transaction discarded because of previous errors.\r\n"),
            ("CONFIG SET maxmemory 0", "+OK\r\n"),
            ("MULTI", "+OK\r\n"),
            ("SET k w", "+QUEUED\r\n"),
        ],
    );
    node.client().set_up(&["CONFIG SET maxmemory 1"]);
    let discarded = "-EXECABORT Transaction discarded because of: OOM command not allowed when used memory > 'maxmemory'.\r\n";
    assert_eq!(client.say("EXEC"), discarded);
    assert_eq!(client.say("DEL k"), ":1\r\n");
    node.host.check_max_memory();
    assert_eq!(client.say("SET k w"), "+OK\r\n", "the bound is kept again");
    assert_eq!(node.host.stats().totals().out_of_memory, 4);
}

#[test]
fn a_script_that_has_written_may_finish_above_the_memory_limit() {
    let mut client = Node::new().client();
    client.say("RPUSH waiting job");
    client.set_up(&["CONFIG SET maxmemory 1"]);
    assert!(client.say(r#"EVAL 'return redis.call("RPUSH", "active", "other")' 0"#).starts_with("-OOM"));
    client.say(r#"EVAL 'return redis.call("RPUSH", "active", redis.call("RPOP", "waiting"))' 0"#);
    assert_eq!(client.strings("LRANGE active 0 -1"), ["job"]);
}

#[test]
fn info_has_what_exporters_and_alerts_read() {
    let mut client = Node::new().client();
    client.set_up(&["SET k v"]);
    let text = client.say("INFO everything");
    let info: HashMap<&str, &str> = text.lines().filter_map(|line| line.split_once(':')).collect();
    for name in [
        "rdb_last_save_time",
        "rdb_last_bgsave_status",
        "aof_last_write_status",
        "mem_fragmentation_ratio",
        "instantaneous_input_kbps",
        "instantaneous_output_kbps",
    ] {
        assert!(info.contains_key(name), "{name}");
    }
    let ratio: f64 = info["mem_fragmentation_ratio"].parse().unwrap();
    assert!((0.1..100.0).contains(&ratio), "{ratio}");
}

#[test]
fn time_has_microseconds_and_never_goes_back() {
    let mut client = Node::new().client();
    let mut time_us = || {
        let answer = client.say("TIME");
        let numbers: Vec<u64> = answer.lines().filter_map(|line| line.parse().ok()).collect();
        numbers[0] * 1_000_000 + numbers[1]
    };
    let times: Vec<u64> = (0..10_000).map(|_| time_us()).collect();
    assert!(times.is_sorted());
    assert!(times.iter().any(|us| us % 1_000 != 0));
}

#[test]
fn tools_that_ask_for_replicas_modules_and_latencies_get_empty_replies() {
    let node = Node::new();
    let mut client = node.client();
    check(
        &mut client,
        &[
            ("WAIT 0 0", ":0\r\n"),
            ("WAIT 3 100000", ":0\r\n"),
            ("WAIT x 1", "-ERR value is not an integer or out of range\r\n"),
            ("WAIT 1 x", "-ERR timeout is not an integer or out of range\r\n"),
            ("WAIT 1 -1", "-ERR timeout is negative\r\n"),
            ("MULTI", "+OK\r\n"),
            ("WAIT 1 100000", "+QUEUED\r\n"),
            ("WAIT 1 -1", "+QUEUED\r\n"),
            ("EXEC", "*2\r\n:0\r\n-ERR timeout is negative\r\n"),
            ("LATENCY LATEST", "*0\r\n"),
            ("LATENCY HISTORY command", "*0\r\n"),
            ("LATENCY RESET", ":0\r\n"),
            ("LATENCY NOSUCH", "-ERR unknown subcommand 'NOSUCH'. Try LATENCY HELP.\r\n"),
            ("MODULE LIST", "*0\r\n"),
            ("COMMAND INFO config|nosuch nosuch|get", "*2\r\n$-1\r\n$-1\r\n"),
        ],
    );
    assert!(client.say("COMMAND INFO config|get").starts_with("*1\r\n*10\r\n$10\r\nconfig|get\r\n:-3\r\n"));
}

#[test]
fn replies_can_be_switched_off() {
    let mut client = Node::new().client();
    client.say("HELLO 3");
    check(
        &mut client,
        &[
            ("CLIENT REPLY SKIP", ""),
            ("SET k v", ""),
            ("GET k", "$1\r\nv\r\n"),
            ("CLIENT REPLY OFF", ""),
            ("NOPE", ""),
            ("GET", ""),
            ("SUBSCRIBE c", ">3\r\n$9\r\nsubscribe\r\n$1\r\nc\r\n:1\r\n"),
            ("CLIENT REPLY SKIP", ""),
            ("CLIENT REPLY ON", "+OK\r\n"),
            ("GET k", "$1\r\nv\r\n"),
            ("CLIENT REPLY SKIP", ""),
            ("CLIENT REPLY ON", "+OK\r\n"),
            ("CLIENT REPLY maybe", "-ERR syntax error\r\n"),
        ],
    );
}

#[test]
fn clients_are_listed_with_what_they_do() {
    let node = Node::new();
    let (mut one, mut other) = (node.client(), node.client());
    other.say("SUBSCRIBE a b");
    other.say("PSUBSCRIBE p*");
    one.set_up(&["CLIENT SETNAME ada", "SELECT 3", "MULTI"]);
    one.say("DISCARD");
    one.set_up(&["WATCH k l"]);
    node.clock.advance(5_000);
    let list = one.say("CLIENT LIST");
    let lines: Vec<&str> = list.lines().skip(1).filter(|line| !line.is_empty()).collect();
    assert_eq!(lines.len(), 2, "{list}");
    for part in [
        "name=ada ",
        "age=5 ",
        "flags=N ",
        "db=3 ",
        "multi=-1 watch=2 ",
        "cmd=client|list ",
        "user=default ",
        "resp=2",
    ] {
        assert!(lines[0].contains(part), "{part} in {list}");
    }
    for part in ["flags=P ", "sub=2 psub=1 ssub=0 "] {
        assert!(lines[1].contains(part), "{part} in {list}");
    }
    assert!(one.say("CLIENT LIST TYPE pubsub").contains("flags=P "));
    let id = other.inner.id();
    assert!(one.say(&format!("CLIENT LIST ID {id} 99")).contains(&format!("id={id} ")));
    drop(other);
    assert_eq!(one.say("CLIENT LIST TYPE pubsub"), "$0\r\n\r\n");
}

#[test]
fn table_names_are_not_info_field_names() {
    let fields = |text: &str| -> Vec<String> {
        text.lines().filter_map(|line| line.split_once(':')).map(|(field, _)| field.to_owned()).collect()
    };
    let node = Node::new();
    let mut client = node.client();
    let before = fields(&client.say("INFO everything"));
    let names = ["a:b", "db16", "loading", "redis_version", "role", "users"];
    names.iter().for_each(|name| client.set_up(&[&format!("T.CREATE {name}")]));
    client.set_up(&["T.WRITE users [1,2]"]);
    let after = fields(&client.say("INFO everything"));
    let added: Vec<&String> = after.iter().filter(|field| !before.contains(field)).collect();
    assert_eq!(added, ["table0", "table1", "table2", "table3", "table4", "table5"]);
    assert_eq!(after.len(), before.len() + names.len());
    let tables = client.say("INFO tables");
    assert!(tables.contains("\r\ntable0:name=a:b,records=0,"), "{tables}");
    assert!(tables.contains("\r\ntable5:name=users,records=1,bytes="), "{tables}");
}

#[test]
fn a_client_that_kills_itself_hears_the_answer() {
    let node = Node::new();
    let mut client = node.client();
    assert_eq!(client.say("CLIENT KILL TYPE normal"), ":0\r\n", "it spares itself");
    assert_eq!(client.say("CLIENT KILL TYPE normal SKIPME no"), ":1\r\n");
    assert!(client.inner.is_closing());
}

#[test]
fn a_pause_inside_a_transaction_does_not_block_it() {
    let node = Node::new();
    let mut client = node.client();
    client.set_up(&["MULTI"]);
    for command in ["SET k 1", "CLIENT PAUSE 100000", "INCR k"] {
        assert_eq!(client.say(command), "+QUEUED\r\n");
    }
    assert_eq!(client.say("EXEC"), "*3\r\n+OK\r\n+OK\r\n:2\r\n");
    client.set_up(&["CLIENT UNPAUSE"]);
}

#[test]
fn commands_are_counted_once_the_connection_runs_them() {
    let mut client = Node::new().client();
    assert_eq!(client.say("INFO commandstats"), "$16\r\n# Commandstats\r\n\r\n");
    let everything = client.say("INFO everything");
    for section in [
        "Server",
        "Clients",
        "Memory",
        "Persistence",
        "Stats",
        "Replication",
        "CPU",
        "Commandstats",
        "Cluster",
    ] {
        assert!(everything.contains(&format!("# {section}\r\n")), "{section} in {everything}");
    }
    assert!(!client.say("INFO").contains("# Commandstats"));
}
