//! Transactions over several partitions and groups, in the cases that the differential test does not reach.

use mnemon_resp::protocol::Reply;

use crate::client::Client;
use crate::cluster::{exec, on_three_nodes};

#[test]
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
        clears_in_two_groups_are_one_transaction(&mut connect(0), &mut connect(0));
        for node in 0..3 {
            commands_on_large_collections_see_earlier_writes(&mut connect(node));
            a_duplicate_in_one_group_rejects_all_writes(&mut connect(node));
            values_are_unique_across_partitions(&mut connect(node));
            a_watch_in_another_group_aborts(&mut connect(node), &mut connect(node + 1));
            a_blocked_client_is_woken_by_any_partition(&mut connect(node), &mut connect(node + 1));
        }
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
