//! Commands sent to a follower in a cluster of three nodes.

use std::net::SocketAddr;

use mnemon_node::Node;
use mnemon_resp::protocol::Reply;
use mnemon_table::schema::Placement;

use crate::client::Client;

const RECORD: &str = r#"{"id":1,"v":2}"#;

/// Starts three nodes that replicate all databases, and passes the address of the last one to `test`.
pub(crate) fn on_a_follower(directory: &str, test: impl FnOnce(SocketAddr)) {
    on_three_nodes(directory, true, |nodes| test(nodes[2].resp_addr().unwrap()));
}

/// Starts a cluster and passes its nodes to `test`. Without `replicates_all`, its databases are local.
pub(crate) fn on_three_nodes(directory: &str, replicates_all: bool, test: impl FnOnce(&[Node])) {
    let directory = mnemon_testkit::scratch_directory(env!("CARGO_TARGET_TMPDIR"), directory);
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build().unwrap();
    let mut nodes: Vec<Node> = Vec::new();
    for name in ["n1", "n2", "n3"] {
        let any = ([127, 0, 0, 1], 0).into();
        let founder = nodes.first().and_then(Node::cluster_addr).map(|address| address.to_string());
        let node = Node::builder().name(name).data(directory.join(name)).secret("of this test").resp(any);
        let node = node.http(any).cluster(any).join(founder);
        let node = if replicates_all { node } else { node.default_copies(Placement::Local) };
        nodes.push(runtime.block_on(node.start()).unwrap());
    }
    test(&nodes);
    nodes.into_iter().for_each(|node| runtime.block_on(node.shutdown()));
}

/// Runs the commands in a transaction and returns the reply to `EXEC`.
pub(crate) fn exec(client: &mut Client, commands: &[&str]) -> Reply {
    assert_eq!(client.say("MULTI"), Reply::simple("OK"));
    for command in commands {
        assert_eq!(client.say(command), Reply::simple("QUEUED"), "{command}");
    }
    client.say("EXEC")
}

#[test]
fn a_transaction_of_only_queries_sees_replicated_rows() {
    on_a_follower("only-queries-cluster", |follower| {
        let client = &mut Client::connect(follower);
        assert_eq!(client.say("SET k v"), Reply::simple("OK"));
        let keys = Reply::Array(vec![Reply::bulk("k")]);
        let page = Reply::Array(vec![Reply::bulk("0"), keys.clone()]);
        let replies = exec(client, &["RANDOMKEY", "KEYS *", "SCAN 0"]);
        assert_eq!(replies, Reply::Array(vec![Reply::bulk("k"), keys, page]));

        for (table, options) in [("strong", "COPIES all"), ("loose", "CONSISTENCY eventual")] {
            let create = format!("T.CREATE {table} ATTRS id:int,v INDEX v {options}");
            assert_eq!(client.say(&create), Reply::simple("OK"));
            assert_eq!(client.say(&format!("T.WRITE {table} {RECORD}")), Reply::simple("OK"));
            let query = format!("T.INDEXREAD {table} v 2");
            let records = Reply::Array(vec![Reply::bulk(RECORD)]);
            assert_eq!(exec(client, &[query.as_str()]), Reply::Array(vec![records]), "{table}");
        }
    });
}

#[test]
fn a_transaction_that_queries_another_group_applies_nothing() {
    on_a_follower("other-group-cluster", |follower| {
        let client = &mut Client::connect(follower);
        assert_eq!(client.say("T.CREATE own ATTRS id:int,v INDEX v COPIES local"), Reply::simple("OK"));
        let write = format!("T.WRITE own {RECORD}");
        assert_eq!(client.say(&write), Reply::simple("OK"));
        for change in ["T.DELETE own 1", "T.CLEAR own"] {
            let reply = exec(client, &[change, "KEYS *"]);
            assert!(matches!(&reply, Reply::Error(text) if text.starts_with("CROSSGROUP ")), "{reply:?}");
            assert_eq!(client.say("T.INDEXREAD own v 2"), Reply::Array(vec![Reply::bulk(RECORD)]));
        }
    });
}

#[test]
#[ignore = "slow: `just slow` and CI run it"]
fn a_missing_or_loading_table_is_not_refused_as_a_local_one() {
    on_three_nodes("unknown-placement-cluster", false, |nodes| {
        let check = |reply: Reply, code: &str| {
            assert!(matches!(&reply, Reply::Error(text) if text.contains(code)), "{code}: {reply:?}");
        };
        let client = &mut Client::connect(nodes[2].resp_addr().unwrap());
        assert_eq!(client.say("T.PLACE db0 PARTITIONS 2 COPIES 3"), Reply::OK);
        assert_eq!(client.say("SET k old"), Reply::OK);
        check(exec(client, &["SET k new", "T.DELETE missing 1"]), "NOTABLE");
        check(exec(client, &["T.DELETE missing 1", "SET k new"]), "NOTABLE");

        // A starting node does this until it knows which databases are replicated.
        nodes.iter().for_each(|node| node.catalog().write_directory().hold_empty_databases());
        check(exec(client, &["SET k new", "MOVE k 1"]), "LOADING");
        check(client.say("MOVE k 1"), "LOADING");
        let script = "redis.call(ARGV[1],KEYS[1])redis.pcall(ARGV[2],KEYS[1],1)";
        check(client.say(&format!("EVAL {script} 1 k DEL MOVE")), "LOADING");

        nodes.iter().for_each(|node| node.catalog().write_directory().release_held_databases());
        check(client.say("MOVE k 1"), "CROSSSLOT");
        assert_eq!(client.say("GET k"), Reply::bulk("old"));
    });
}

#[test]
fn a_watched_database_that_is_loading_is_not_refused_as_a_local_one() {
    on_three_nodes("loading-watch-cluster", false, |nodes| {
        let client = &mut Client::connect(nodes[2].resp_addr().unwrap());
        assert_eq!(client.say("T.PLACE db0 PARTITIONS 2 COPIES 3"), Reply::OK);
        for (is_loading, code) in [(false, "CROSSGROUP"), (true, "LOADING")] {
            for command in ["SELECT 1", "WATCH w", "SELECT 0"] {
                assert_eq!(client.say(command), Reply::OK, "{command}");
            }
            if is_loading {
                nodes[2].catalog().write_directory().hold_empty_databases();
            }
            let reply = exec(client, &["SET k v"]);
            assert!(matches!(&reply, Reply::Error(text) if text.contains(code)), "{code}: {reply:?}");
        }
        assert_eq!(client.say("EXISTS k"), Reply::Int(0));
    });
}

#[test]
fn clearing_tables_of_several_groups_does_not_ignore_a_watch() {
    on_a_follower("watched-clear-cluster", |follower| {
        let client = &mut Client::connect(follower);
        for command in ["T.CREATE own ATTRS id:int,v COPIES local", "SET k v", "WATCH k", "SET k changed"] {
            assert_eq!(client.say(command), Reply::simple("OK"), "{command}");
        }
        let reply = exec(client, &["T.CLEAR own", "FLUSHDB"]);
        assert!(!matches!(reply, Reply::Array(_)), "{reply:?}");
        assert_eq!(client.say("GET k"), Reply::bulk("changed"));
    });
}

#[test]
fn xautoclaim_completes_while_other_nodes_append() {
    on_three_nodes("busy-stream-cluster", true, |nodes| {
        let mut client = Client::connect(nodes[2].resp_addr().unwrap());
        for command in ["XADD s 1 f v", "XGROUP CREATE s g 0", "XREADGROUP GROUP g a STREAMS s >"] {
            assert!(!client.say(command).is_error(), "{command}");
        }
        std::thread::scope(|scope| {
            let claimer = scope.spawn(move || {
                for _ in 0..10 {
                    let reply = client.say("XAUTOCLAIM s g b 0 0 JUSTID");
                    let Reply::Array(parts) = &reply else { panic!("{reply:?}") };
                    assert_eq!(parts[1], Reply::Array(vec![Reply::bulk("1-0")]));
                }
            });
            let mut writers = [0, 1].map(|node: usize| Client::connect(nodes[node].resp_addr().unwrap()));
            while !claimer.is_finished() {
                writers.iter_mut().for_each(|writer| writer.send(&["XADD", "s", "*", "f", "v"]));
                assert!(writers.iter_mut().all(|writer| !writer.receive().0.is_error()));
            }
        });
    });
}

#[test]
fn clients_of_all_nodes_add_to_one_hyperloglog_without_errors() {
    on_three_nodes("hyperloglog-cluster", true, |nodes| {
        let elements: Vec<String> = (0..240).map(|number| format!("e{number}")).collect();
        std::thread::scope(|scope| {
            for (own, node) in elements.chunks(10).zip(nodes.iter().cycle()) {
                let mut client = Client::connect(node.resp_addr().unwrap());
                scope.spawn(move || {
                    for element in own {
                        let reply = client.say(&format!("PFADD shared {element}"));
                        assert!(!reply.is_error(), "{reply:?}");
                    }
                });
            }
        });
        let mut client = Client::connect(nodes[0].resp_addr().unwrap());
        assert_eq!(client.say(&format!("PFADD shared {}", elements.join(" "))), Reply::Int(0));
    });
}

#[test]
fn a_pop_returns_more_than_fits_in_a_message_between_nodes() {
    const ELEMENTS: usize = 66;
    on_three_nodes("long-pop-cluster", false, |nodes| {
        let [mut near, mut far] = [0, 2].map(|node| Client::connect(nodes[node].resp_addr().unwrap()));
        assert_eq!(near.say("T.PLACE db0 COPIES n1 STORAGE ram"), Reply::OK);
        let element = vec![7; 1 << 20];
        for _ in 0..ELEMENTS {
            near.call(&[b"RPUSH", &b"list"[..], &element]);
        }
        assert!(matches!(far.say("LRANGE list 0 -1"), Reply::Error(text) if text.starts_with("TOOLARGE")));
        far.send(&["LPOP", "list", "100"]);
        assert!(far.rest_starts_with(format!("*{ELEMENTS}\r\n").as_bytes()));
        let encoded = [b"$1048576\r\n", &element[..], b"\r\n"].concat();
        assert!((0..ELEMENTS).all(|_| far.rest_starts_with(&encoded)));
    });
}
