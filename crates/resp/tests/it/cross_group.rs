//! Transactions over several partitions and groups, in the cases that the differential test does not reach.

use mnemon_resp::protocol::Reply;

use crate::client::Client;
use crate::cluster::{exec, on_three_nodes};

#[test]
#[ignore = "slow: `just slow` and CI run it"]
fn transactions_span_partitions_and_groups() {
    on_three_nodes("cross-group", false, |nodes| {
        let connect = |node: usize| Client::connect(nodes[node % 3].resp_addr().unwrap());
        for command in [
            "T.PLACE db0 PARTITIONS 3 COPIES 1 STORAGE ram",
            "T.PLACE db1 COPIES n1",
            "T.PLACE db2 COPIES n1,n2",
            "T.CREATE users ATTRS id:int,email UNIQUE email COPIES n1 STORAGE ram",
            "T.CREATE seats ATTRS id:int,ticket UNIQUE ticket PARTITIONS 6 COPIES 1 STORAGE ram",
            "T.CREATE orders ATTRS id:int,n:int INDEX n PARTITIONS 3 COPIES 2",
        ] {
            assert_eq!(connect(0).say(command), Reply::OK, "{command}");
        }
        let internal = connect(0).say("EVALSHA sequence 1 a 3 EVAL return(1) 0");
        assert!(matches!(&internal, Reply::Error(text) if text.starts_with("NOSCRIPT ")), "{internal:?}");
        clears_in_two_groups_are_one_transaction(&mut connect(0), &mut connect(0));
        for node in 0..3 {
            commands_on_large_collections_see_earlier_writes(&mut connect(node));
            a_duplicate_in_one_group_rejects_all_writes(&mut connect(node));
            values_are_unique_across_partitions(&mut connect(node));
            a_watch_in_another_group_aborts(&mut connect(node), &mut connect(node + 1));
            a_blocked_client_is_woken_by_any_partition(&mut connect(node), &mut connect(node + 1));
        }
        mget_never_sees_half_of_an_mset_or_del(&mut connect(0), [connect(1), connect(2)]);
        a_slow_script_commits_beside_writers_on_other_nodes(&mut connect(0), [connect(1), connect(2)]);
    });
}

fn bulks<const N: usize>(texts: [&str; N]) -> Reply {
    Reply::Array(texts.map(Reply::bulk).into())
}

/// The keys `a`, `b` and `c` are in three partitions.
fn commands_on_large_collections_see_earlier_writes(client: &mut Client) {
    let elements = Vec::from_iter((0..1_000).map(|number| format!("{number:040}"))).join(" ");
    for key in ["a", "b"] {
        assert_eq!(client.say(&format!("RPUSH {key} {elements}")), Reply::Int(1_000));
    }
    let commands =
        ["LPUSH a x y", "LMOVE a b LEFT RIGHT", "LMOVE b c RIGHT LEFT", "BLPOP none a 0", "LLEN b", "DBSIZE"];
    let (y, popped) = (Reply::bulk("y"), bulks(["a", "x"]));
    let expected = vec![Reply::Int(1_002), y.clone(), y, popped, Reply::Int(1_000), Reply::Int(3)];
    assert_eq!(exec(client, &commands), Reply::Array(expected));

    let Reply::Array(lengths) = exec(client, &["RPUSH a z", "RPUSH b z"].repeat(100)) else {
        panic!("EXEC has failed")
    };
    assert_eq!((&lengths[199], client.say("LLEN a")), (&Reply::Int(1_100), Reply::Int(1_100)));
    assert_eq!(client.say("DEL a b c none"), Reply::Int(3));
}

fn clears_in_two_groups_are_one_transaction(writer: &mut Client, reader: &mut Client) {
    let on_both =
        |client: &mut Client, command| match exec(client, &["SELECT 1", command, "SELECT 2", command]) {
            Reply::Array(replies) => assert_eq!(replies[1], replies[3]),
            other => panic!("{command}: {other:?}"),
        };
    std::thread::scope(|scope| {
        let writing = scope.spawn(|| (0..30).for_each(|_| on_both(writer, "FLUSHDB")));
        while !writing.is_finished() {
            on_both(reader, "INCR n");
        }
    });
}

fn a_duplicate_in_one_group_rejects_all_writes(client: &mut Client) {
    let found = exec(
        client,
        &["T.CLEAR orders", "T.WRITE users [1,7]", "T.WRITE orders [1,5]", "T.INDEXREAD orders n 5"],
    );
    assert!(
        matches!(&found, Reply::Array(replies) if replies[3] == bulks([r#"{"id":1,"n":5}"#])),
        "{found:?}"
    );
    let refused = exec(client, &["T.WRITE orders [2,5]", "T.WRITE users [2,7]"]);
    assert!(matches!(&refused, Reply::Error(text) if text.starts_with("DUPLICATE ")), "{refused:?}");
    assert_eq!(client.say("T.READ orders 2"), bulks([]));
}

fn values_are_unique_across_partitions(client: &mut Client) {
    assert!(!exec(client, &["T.CLEAR seats", "T.WRITE seats [0,7]"]).is_error());
    for id in 1..8 {
        let write = format!("T.WRITE seats [{id},7]");
        for reply in [client.say(&write), exec(client, &[&write]), exec(client, &["SET k v", &write])] {
            assert!(matches!(&reply, Reply::Error(text) if text.starts_with("DUPLICATE ")), "{reply:?}");
        }
        assert!(!exec(client, &[&write, &format!("T.DELETE seats {}", id - 1)]).is_error());
    }
    assert_eq!(client.say("T.INDEXREAD seats ticket 7"), bulks([r#"{"id":7,"ticket":7}"#]));
}

fn a_watch_in_another_group_aborts(client: &mut Client, other: &mut Client) {
    assert_eq!(other.say("SELECT 1"), Reply::OK);
    for changes in [&[][..], &["SET w 1", "DEL w"], &["SET w 1"], &["DEL w"]] {
        for command in ["SELECT 1", "WATCH w", "SELECT 2"] {
            assert_eq!(client.say(command), Reply::OK);
        }
        changes.iter().for_each(|change| assert!(!other.say(change).is_error()));
        let expected = if changes.is_empty() { Reply::Array(vec![Reply::OK]) } else { Reply::NullArray };
        assert_eq!(exec(client, &["SET k v"]), expected, "{changes:?}");
    }
}

fn a_blocked_client_is_woken_by_any_partition(client: &mut Client, other: &mut Client) {
    for key in ["a", "b", "c"] {
        std::thread::scope(|scope| {
            let popped = scope.spawn(|| client.say("BLPOP a b c 20"));
            // This waits for a timeout, by which time the other client is normally blocked too.
            assert_eq!(other.say("BLPOP a b c 0.05"), Reply::NullArray);
            assert_eq!(other.say(&format!("RPUSH {key} x")), Reply::Int(1));
            assert_eq!(popped.join().unwrap(), bulks([key, "x"]));
        });
    }
}

/// Each partition has its only replica on a different node, so `a` and `b` are in two groups.
fn mget_never_sees_half_of_an_mset_or_del(reader: &mut Client, writers: [Client; 2]) {
    const CHANGES: usize = 30;
    let read_until_enough_changes = || {
        let (mut last, mut changes) = (Reply::Null, 0);
        for _ in 0..100_000 {
            let reply = reader.say("MGET a b");
            assert!(matches!(&reply, Reply::Array(pair) if pair[0] == pair[1]), "{reply:?}");
            changes += usize::from(reply != last);
            last = reply;
            if changes == CHANGES {
                return;
            }
        }
        panic!("the reader saw only {changes} changes");
    };
    std::thread::scope(|scope| {
        let reading = scope.spawn(read_until_enough_changes);
        let write = |first: u64, mut writer: Client| {
            // One writer uses the even numbers, and the other the odd ones.
            let mut number = first;
            while !reading.is_finished() {
                assert_eq!(writer.say(&format!("MSET a {number} b {number}")), Reply::OK);
                let deleted = writer.say("DEL a b");
                assert!(matches!(deleted, Reply::Int(0 | 2)), "{deleted:?}");
                number += 2;
            }
        };
        let [even, odd] = writers;
        std::thread::scope(|scope| {
            scope.spawn(|| write(0, even));
            write(1, odd);
        });
    });
}

/// Reads two counters, runs for 300 ms, and adds a million to each.
const SLOW_INCREMENTS: &str =
    "local function now() local t = redis.call('TIME') return t[1] * 1000 + t[2] / 1000 end
    local a, b, start = redis.call('GET', KEYS[1]), redis.call('GET', KEYS[2]), now()
    while now() - start < 300 do end
    return redis.call('MSET', KEYS[1], a + 1000000, KEYS[2], b + 1000000)";

fn a_slow_script_commits_beside_writers_on_other_nodes(client: &mut Client, writers: [Client; 2]) {
    assert_eq!(client.say("MSET a 0 b 0"), Reply::OK);
    let (a, b) = std::thread::scope(|scope| {
        let script = scope.spawn(|| client.call(&["EVAL", SLOW_INCREMENTS, "2", "a", "b"]));
        let count = |increment: &str, mut writer: Client| {
            let mut expected = 1_000_000_u64;
            while !script.is_finished() {
                let reply = writer.say(increment);
                assert!(matches!(reply, Reply::Int(_)), "{increment}: {reply:?}");
                expected += 1;
            }
            Reply::Bulk(expected.to_string().into_bytes())
        };
        let [first, second] = writers;
        let expected = std::thread::scope(|scope| {
            let b = scope.spawn(|| count("INCR b", second));
            (count("INCR a", first), b.join().unwrap())
        });
        assert_eq!(script.join().unwrap(), Reply::OK);
        expected
    });
    assert_eq!(client.say("MGET a b"), Reply::Array(vec![a, b]));
}

#[test]
#[ignore = "slow: `just slow` and CI run it"]
fn a_read_that_misses_a_string_key_is_refused_on_every_placement() {
    on_three_nodes("ambiguous-keys", false, |nodes| {
        let connect = |node: usize| Client::connect(nodes[node % 3].resp_addr().unwrap());
        let is_refusal = |reply: &Reply| matches!(reply, Reply::Error(text) if text.starts_with("BADKEY "));
        let placements = ["COPIES all", "COPIES n1", "PARTITIONS 6 COPIES 3", "PARTITIONS 6 COPIES 1"];
        for (table, placement) in ["a", "b", "c", "d"].into_iter().zip(placements) {
            assert_eq!(
                connect(0).say(&format!("T.CREATE {table} ATTRS id,n {placement} STORAGE ram")),
                Reply::OK
            );
            let (write, read) =
                (|key| format!(r#"T.WRITE {table} ["{key}",0]"#), |key| format!("T.READ {table} {key}"));
            for key in 0..12 {
                let (mut writer, mut reader) = (connect(key / 3), connect(key));
                assert_eq!(reader.say(&read(key)), Reply::Array(Vec::new()), "{placement}");
                assert_eq!(writer.say(&write(key)), Reply::OK);
                assert!(is_refusal(&reader.say(&read(key))), "{key} with {placement}");
                assert!(is_refusal(&reader.say(&format!("{} 999", read(key)))), "{key} with {placement}");
                for commands in [&[&*read(key)][..], &[&write(key + 100), &read(key + 100)]] {
                    let replies = exec(&mut reader, commands);
                    let is_refused =
                        matches!(&replies, Reply::Array(all) if all.last().is_some_and(is_refusal));
                    assert!(is_refused, "{commands:?} with {placement}: {replies:?}");
                }
            }
        }
    });
}
