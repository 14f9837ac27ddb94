//! Commands whose rows are on other nodes or in several partitions.

use redis::Connection;

use crate::cluster::{Cluster, ask, refusal};
use crate::process::wait_until;

fn client(cluster: &Cluster, at: usize, database: &str) -> Connection {
    let mut client = cluster.client(at);
    ask::<()>(&mut client, &["SELECT", database]).expect("the database exists");
    client
}

/// Two nodes. Only the first has `db1`, and each has one partition of `db2`.
fn two_nodes(name: &str) -> Cluster {
    let mut cluster = Cluster::found(name, &[]);
    cluster.join();
    let mut first = cluster.client(0);
    ask::<()>(&mut first, &["T.PLACE", "db1", "COPIES", "n1"]).expect("db1 is placed");
    ask::<()>(&mut first, &["T.PLACE", "db2", "PARTITIONS", "2", "COPIES", "1"]).expect("db2 is partitioned");
    let mut second = cluster.client(1);
    wait_until(|| {
        ask::<redis::Value>(&mut second, &["T.INFO", "db2"])
            .is_ok_and(|info| format!("{info:?}").contains("partitions"))
    });
    cluster
}

#[test]
fn a_script_runs_once_whatever_its_error_says() {
    let cluster = two_nodes("script_errors");
    let returns = "redis.call('INCR', KEYS[1]) return redis.error_reply(ARGV[1] .. ' from the script')";
    let raises = "redis.call('INCR', KEYS[1]) error({err = ARGV[1] .. ' from the script'})";
    for (at, database) in [(1, "1"), (0, "2"), (1, "2")] {
        let mut client = client(&cluster, at, database);
        for code in ["LOADING", "NOQUORUM", "TRYAGAIN", "NOCOPY", "NOTABLE", "OUTCOMEUNKNOWN"] {
            for script in [returns, raises] {
                ask::<()>(&mut client, &["SET", "runs", "0"]).unwrap();
                let error = refusal(&mut client, &["EVAL", script, "1", "runs", code]);
                assert!(error.contains("from the script"), "{error}");
                let runs: u64 = ask(&mut client, &["GET", "runs"]).unwrap();
                assert_eq!(runs, 1, "{code} in db{database} through node {at}");
            }
        }
    }
}

#[test]
#[ignore = "slow: `just slow` and CI run it"]
fn watch_and_the_key_queries_of_a_script_wait_for_a_read_barrier() {
    let mut cluster = Cluster::found("read_barriers", &["--quorum-wait", "2"]);
    cluster.join();
    let (mut local, mut replicated) = (client(&cluster, 0, "0"), client(&cluster, 0, "1"));
    ask::<()>(&mut local, &["T.PLACE", "db1", "COPIES", "all"]).unwrap();
    let count = ["EVAL", "redis.call('SELECT', 1) return redis.call('DBSIZE')", "0"];
    ask::<()>(&mut replicated, &["SET", "key", "value"]).unwrap();
    assert_eq!(ask::<u64>(&mut local, &count).unwrap(), 1);
    cluster.kill(1);
    wait_until(|| ask::<()>(&mut replicated, &["GET", "key"]).is_err());
    assert!(refusal(&mut local, &count).contains("NOQUORUM"));
    assert!(refusal(&mut replicated, &["WATCH", "key"]).contains("NOQUORUM"));
}

#[test]
#[ignore = "slow: `just slow` and CI run it"]
fn a_write_that_needs_an_unavailable_partition_is_refused_as_a_whole() {
    let mut cluster = Cluster::found("split_writes", &["--quorum-wait", "2"]);
    cluster.flags = vec!["--quorum-wait".to_owned(), "2".to_owned()];
    cluster.join();
    cluster.join();
    let mut client = cluster.client(0);
    ask::<()>(&mut client, &["T.PLACE", "db1", "PARTITIONS", "3", "COPIES", "1"]).unwrap();
    ask::<()>(&mut client, &["T.CREATE", "t", "ATTRS", "id:int,n:int", "PARTITIONS", "3", "COPIES", "1"])
        .unwrap();
    ask::<()>(&mut client, &["SELECT", "1"]).unwrap();
    let keys: Vec<String> = (0..30).map(|key| key.to_string()).collect();
    let keys: Vec<&str> = keys.iter().map(String::as_str).collect();
    cluster.kill(2);
    let mut code = |words: &[&str]| {
        ask::<()>(&mut client, words).err().and_then(|error| error.code().map(str::to_owned))
    };

    // A command that needs a partition of the stopped node is rejected once the connection to that node is
    // known to be closed.
    wait_until(|| code(&["DBSIZE"]).as_deref() == Some("NOQUORUM"));
    let with_keys = |command: &[&'static str]| [command, &keys[..]].concat();
    assert_eq!(code(&with_keys(&["EXISTS"])).as_deref(), Some("NOQUORUM"));
    let writes = [
        with_keys(&["DEL"]),
        with_keys(&["UNLINK"]),
        with_keys(&["T.DELETE", "t"]),
        vec!["T.CLEAR", "t"],
        vec!["FLUSHDB"],
    ];
    for write in writes {
        assert_eq!(code(&write).as_deref(), Some("NOQUORUM"), "{}", write[0]);
    }
    assert_eq!(code(&["FLUSHALL"]).as_deref(), Some("OUTCOMEUNKNOWN"), "it is one commit per group");
}

/// The streams of an `XREAD` reply, each with the IDs and fields of its entries.
type Streams = Option<Vec<Vec<redis::Value>>>;

#[test]
fn xread_from_the_last_id_returns_only_new_entries_on_every_node() {
    let cluster = two_nodes("xread_last_id");
    for (at, database) in [(1, "1"), (0, "2"), (1, "2")] {
        let (mut reader, mut writer) = (client(&cluster, at, database), client(&cluster, 0, database));
        ask::<()>(&mut writer, &["DEL", "{s}a", "{s}b"]).unwrap();
        ask::<()>(&mut writer, &["XADD", "{s}a", "1-0", "age", "old"]).unwrap();
        ask::<()>(&mut writer, &["XADD", "{s}b", "1-0", "age", "old"]).unwrap();
        let none: Streams =
            ask(&mut reader, &["XREAD", "BLOCK", "50", "STREAMS", "{s}a", "{s}none", "$", "$"]).unwrap();
        assert_eq!(none, None, "db{database} through node {at}");
        let mixed: Streams =
            ask(&mut reader, &["XREAD", "BLOCK", "50", "STREAMS", "{s}a", "{s}b", "$", "0"]).unwrap();
        let keys: Vec<_> = mixed.iter().flatten().map(|stream| &stream[0]).collect();
        assert_eq!(keys, [&redis::Value::BulkString(b"{s}b".to_vec())]);
        assert!(
            refusal(&mut reader, &["xread|start-ids", "STREAMS", "{s}a", "$"]).contains("unknown command")
        );

        // Entries are added until the reader returns, because it is not known when `$` has been resolved.
        let read = ["XREAD", "BLOCK", "30000", "STREAMS", "{s}a", "$"];
        let reading = std::thread::spawn(move || ask::<Streams>(&mut reader, &read).unwrap());
        wait_until(|| {
            ask::<()>(&mut writer, &["XADD", "{s}a", "*", "age", "new"]).unwrap();
            reading.is_finished()
        });
        let entries = format!("{:?}", reading.join().unwrap());
        assert!(entries.contains("new") && !entries.contains("old"), "{entries}");
    }
}
