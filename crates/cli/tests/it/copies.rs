//! Tables on a subset of the nodes: used from every node, moved to other nodes, and surviving node failures.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};

use mnemon_testkit::scaled;
use redis::{Connection, Value};

use crate::cluster::{Cluster, ask, refusal};
use crate::process::{binary, finished, wait_until};

#[test]
#[ignore = "a variation of another test: `just all` runs it"]
fn tables_on_a_subset_of_nodes_are_usable_from_every_node() {
    // On a busy machine, the default wait is too short to replicate values of 30 MiB.
    let flags = ["--quorum-wait", "60"];
    let mut cluster = Cluster::found("some_nodes", &flags);
    cluster.flags = flags.map(str::to_owned).to_vec();
    cluster.join();
    cluster.join();
    let (mut first, mut second, mut third) = (cluster.client(0), cluster.client(1), cluster.client(2));
    ask::<()>(&mut third, &["T.CREATE", "carts", "ATTRS", "id:int,what", "INDEX", "what", "COPIES", "n1,n2"])
        .unwrap();
    for (id, client) in [&mut first, &mut second, &mut third].into_iter().enumerate() {
        ask::<()>(client, &["T.WRITE", "carts", &format!(r#"{{"id":{id},"what":"nuts"}}"#)]).unwrap();
    }
    for client in [&mut first, &mut second, &mut third] {
        let names: Vec<String> = ask(client, &["T.LIST"]).unwrap();
        assert!(names.contains(&"carts".to_owned()), "{names:?}");
        let found: Vec<String> = ask(client, &["T.INDEXREAD", "carts", "what", "nuts"]).unwrap();
        assert_eq!(found.len(), 3, "{found:?}");
    }
    assert!(refusal(&mut third, &["T.CREATE", "carts", "ATTRS", "id"]).contains("EXISTS"));
    assert!(
        refusal(&mut first, &["T.CREATE", "odd", "ATTRS", "id", "COPIES", "n1,n7"])
            .contains("no node \"n7\"")
    );

    // A new schema is visible on all nodes, also after a move.
    let transform = ["T.TRANSFORM", "carts", "ATTRS", "id:int,what,price", "DEFAULTS", r#"{"price":3}"#];
    ask::<()>(&mut third, &transform).unwrap();
    for nodes in ["n1,n2", "all", "n2"] {
        ask::<()>(&mut second, &["T.PLACE", "carts", "COPIES", nodes]).unwrap();
        for client in [&mut first, &mut second, &mut third] {
            let found: Vec<String> = ask(client, &["T.READ", "carts", "1"]).unwrap();
            assert_eq!(found, [r#"{"id":1,"what":"nuts","price":3}"#], "{nodes}");
        }
    }

    // Place a database on the same two nodes as the table.
    ask::<()>(&mut first, &["SET", "k", "v"]).unwrap();
    ask::<()>(&mut first, &["T.PLACE", "db0", "COPIES", "n1,n2"]).unwrap();
    assert_eq!(ask::<String>(&mut third, &["GET", "k"]).unwrap(), "v");
    ask::<()>(&mut third, &["SET", "k", "w"]).unwrap();
    assert_eq!(ask::<String>(&mut second, &["GET", "k"]).unwrap(), "w");
    ask::<()>(&mut third, &["WATCH", "k"]).unwrap();
    let read: Option<(String,)> = redis::pipe().atomic().get("k").query(&mut third).unwrap();
    assert_eq!(read, Some(("w".to_owned(),)));

    let tables = finished(binary().args(["ctl", "tables", "--connect", &cluster.node(2).http()]));
    let tables = String::from_utf8_lossy(&tables.stdout).into_owned();
    assert!(tables.contains("on n2: carts") && tables.contains("on n1, n2: db0"), "{tables}");

    // A message that is too large to forward between nodes gets a specific error.
    let large = "x".repeat(30 << 20);
    for key in ["a", "b", "c"] {
        ask::<()>(&mut third, &["SET", key, &large]).unwrap();
    }
    assert_eq!(ask::<Vec<String>>(&mut third, &["MGET", "a", "b"]).unwrap().len(), 2);
    let refused = refusal(&mut third, &["MGET", "a", "b", "c"]);
    assert!(refused.contains("TOOLARGE"), "{refused}");
    // The first node also forwards reads while its replica is catching up.
    wait_until(|| match ask::<Vec<String>>(&mut first, &["MGET", "a", "b", "c"]) {
        Err(error) if error.code() == Some("TOOLARGE") => false,
        values => values.unwrap().len() == 3,
    });
    assert!(refusal(&mut third, &["SET", "a", &large.repeat(3)]).contains("TOOLARGE"));

    // A flush on a node without a replica clears the replicated database as well as the node's local one.
    ask::<()>(&mut third, &["SELECT", "1"]).unwrap();
    ask::<()>(&mut third, &["SET", "k", "own"]).unwrap();
    assert!(refusal(&mut third, &["FLUSHALL", "NOW"]).contains("syntax"));
    assert_eq!(ask::<String>(&mut first, &["GET", "k"]).unwrap(), "w");
    ask::<()>(&mut third, &["FLUSHALL"]).unwrap();
    assert_eq!(ask::<Option<String>>(&mut third, &["GET", "k"]).unwrap(), None);
    assert_eq!(ask::<Option<String>>(&mut first, &["GET", "k"]).unwrap(), None);

    ask::<()>(&mut third, &["T.DROP", "carts"]).unwrap();
    assert!(refusal(&mut third, &["T.READ", "carts", "1"]).contains("NOTABLE"));
    assert!(refusal(&mut first, &["T.READ", "carts", "1"]).contains("NOTABLE"));
}

#[test]
#[ignore = "slow: `just slow` and CI run it"]
fn a_table_with_two_copies_survives_the_loss_of_either() {
    let mut cluster = Cluster::found("two_copies", &[]);
    cluster.join();
    cluster.join();
    ask::<()>(&mut cluster.client(0), &["T.CREATE", "carts", "ATTRS", "id:int", "COPIES", "n1,n2"]).unwrap();
    let write = |client: &mut Connection, id: usize| {
        ask::<()>(client, &["T.WRITE", "carts", &format!(r#"{{"id":{id}}}"#)])
    };
    ask::<()>(&mut cluster.client(0), &["T.PLACE", "db0", "COPIES", "n1,n2"]).unwrap();
    for (round, killed) in [0, 1, 0].into_iter().take(scaled(2, 3)).enumerate() {
        let ids = [4 * round, 4 * round + 1, 4 * round + 2, 4 * round + 3];
        write(&mut cluster.client(2), ids[0]).unwrap();
        write(&mut cluster.client(killed), ids[1]).unwrap();
        cluster.kill(killed);
        // On a busy machine, the failover may take longer than the write timeout.
        wait_until(|| write(&mut cluster.client(2), ids[2]).is_ok());
        write(&mut cluster.client(1 - killed), ids[3]).unwrap();
        let sum: usize = ask(&mut cluster.client(2), &["INCR", "rounds"]).unwrap();
        assert_eq!(sum, round + 1);
        cluster.restart(killed);
        // The killed node rejoins. It must become a voter again before the other replica can be killed.
        let has_both = || {
            let info = ask::<HashMap<String, Value>>(&mut cluster.client(killed), &["T.INFO", "carts"]);
            info.is_ok_and(|info| matches!(&info["voters"], Value::Array(voters) if voters.len() == 2))
        };
        wait_until(has_both);
        for node in 0..3 {
            let size: Vec<String> = ask(&mut cluster.client(node), &["T.MATCH", "carts", "{}"]).unwrap();
            assert_eq!(size.len(), ids[3] + 1, "{size:?}");
        }
    }
}

#[test]
#[ignore = "slow: `just slow` and CI run it"]
fn tables_move_between_nodes_while_in_use() {
    let mut cluster = Cluster::found("moved_copies", &[]);
    cluster.join();
    cluster.join();
    let (mut first, mut second, mut third) = (cluster.client(0), cluster.client(1), cluster.client(2));
    for table in ["one", "two"] {
        ask::<()>(&mut first, &["T.CREATE", table, "ATTRS", "id:int", "COPIES", "n1,n2"]).unwrap();
        ask::<()>(&mut first, &["T.WRITE", table, r#"{"id":1}"#]).unwrap();
    }
    // Both tables share a replication group, so moving one of them copies its rows to another group.
    ask::<()>(&mut first, &["T.COPY", "MOVE", "one", "n1", "n3"]).unwrap();
    // Each table is now alone in its group, and moves with the group.
    ask::<()>(&mut third, &["T.COPY", "ADD", "two", "n3"]).unwrap();
    ask::<()>(&mut second, &["T.COPY", "DROP", "two", "n2"]).unwrap();
    let mut asked = cluster.client(0);
    let mut has = |table: &str, nodes: &[&str]| {
        let mut holds = || {
            let info: HashMap<String, Value> = ask(&mut asked, &["T.INFO", table]).unwrap();
            let Value::Array(voters) = &info["voters"] else { return Vec::new() };
            let mut names: Vec<String> =
                voters.iter().filter_map(|name| redis::from_redis_value_ref(name).ok()).collect();
            names.sort_unstable();
            names
        };
        wait_until(|| holds() == nodes);
    };
    has("one", &["n2", "n3"]);
    has("two", &["n1", "n3"]);
    for table in ["one", "two"] {
        for (id, client) in [&mut first, &mut second, &mut third].into_iter().enumerate() {
            ask::<()>(client, &["T.WRITE", table, &format!(r#"{{"id":{id}}}"#)]).unwrap();
            let found: Vec<String> = ask(client, &["T.MATCH", table, "{}"]).unwrap();
            assert_eq!(found.len(), (id + 1).max(2), "{found:?}");
        }
    }
    ask::<()>(&mut second, &["T.CREATE", "single", "ATTRS", "id:int", "COPIES", "n2"]).unwrap();
    ask::<()>(&mut first, &["T.COPY", "MOVE", "single", "n2", "n1"]).unwrap();
    has("single", &["n1"]);

    // Move to all nodes and back, including a database.
    ask::<()>(&mut second, &["SET", "k", "v"]).unwrap();
    for (placement, nodes) in [
        ("all", &["n1", "n2", "n3"][..]),
        ("n2,n3", &["n2", "n3"]),
        ("n2", &["n2"]),
        ("all", &["n1", "n2", "n3"]),
    ] {
        for table in ["one", "db0"] {
            ask::<()>(&mut second, &["T.PLACE", table, "COPIES", placement]).unwrap();
        }
        has("one", nodes);
        assert_eq!(ask::<String>(&mut first, &["GET", "k"]).unwrap(), "v", "{placement}");
        ask::<()>(&mut third, &["SET", "k", "v"]).unwrap();
        assert_eq!(
            ask::<Vec<String>>(&mut first, &["T.MATCH", "one", "{}"]).unwrap().len(),
            3,
            "{placement}"
        );
    }
}

#[test]
fn a_node_that_leaves_gives_its_tables_to_others_first() {
    let mut cluster = Cluster::found("leaving_copies", &[]);
    cluster.join();
    cluster.join();
    let mut third = cluster.client(2);
    ask::<()>(&mut third, &["T.CREATE", "carts", "ATTRS", "id:int", "COPIES", "2"]).unwrap();
    ask::<()>(&mut third, &["T.CREATE", "notes", "ATTRS", "id:int", "COPIES", "n3"]).unwrap();
    for table in ["carts", "notes"] {
        ask::<()>(&mut third, &["T.WRITE", table, r#"{"id":1}"#]).unwrap();
    }
    let target = cluster.node(2).http();
    let leave = || finished(binary().args(["ctl", "leave", "--connect", &target]));
    let refused = String::from_utf8_lossy(&leave().stderr).into_owned();
    assert!(refused.contains("LASTCOPY") && refused.contains("notes"), "{refused}");
    ask::<()>(&mut third, &["T.COPY", "ADD", "notes", "n1"]).unwrap();
    let refused = String::from_utf8_lossy(&leave().stderr).into_owned();
    assert!(refused.contains("NAMEDCOPY") && refused.contains("notes"), "{refused}");
    ask::<()>(&mut third, &["T.PLACE", "notes", "COPIES", "n1,n2"]).unwrap();
    assert!(leave().status.success());
    for node in [0, 1] {
        for table in ["carts", "notes"] {
            let mut client = cluster.client(node);
            ask::<()>(&mut client, &["T.WRITE", table, r#"{"id":2}"#]).unwrap();
            assert_eq!(ask::<Vec<String>>(&mut client, &["T.MATCH", table, "{}"]).unwrap().len(), 2);
        }
    }
}

#[test]
#[ignore = "a variation of another test: `just all` runs it"]
fn a_cluster_without_a_quorum_is_recovered_from_one_node() {
    let mut cluster = Cluster::found("lost_majority", &[]);
    cluster.join();
    cluster.join();
    let mut first = cluster.client(0);
    for (table, copies) in [("users", "all"), ("carts", "3"), ("pairs", "n1,n2"), ("lost", "n3")] {
        ask::<()>(&mut first, &["T.CREATE", table, "ATTRS", "id:int", "COPIES", copies]).unwrap();
        ask::<()>(&mut first, &["T.WRITE", table, r#"{"id":1}"#]).unwrap();
    }
    let target = cluster.node(0).http();
    let recover = |node: &str| {
        let recovered =
            finished(binary().args(["ctl", "recover", "--yes", "--keep", node, "--connect", &target]));
        let said = [recovered.stdout, recovered.stderr].concat();
        (recovered.status.success(), String::from_utf8_lossy(&said).into_owned())
    };
    // Recovery is still refused after the cluster has been idle.
    cluster.node(0).idle_for_ms(1_500);
    assert!(recover("n1").1.contains("HASQUORUM"));
    cluster.kill(1);
    cluster.kill(2);
    assert!(recover("n2").1.contains("send the recover command to \"n2\""));
    let mut said = String::new();
    wait_until(|| {
        let (is_done, text) = recover("n1");
        said = text;
        is_done
    });
    assert!(said.contains("cannot be reached") && said.contains("lost"), "{said}");
    for table in ["users", "carts", "pairs"] {
        wait_until(|| ask::<()>(&mut first, &["T.WRITE", table, r#"{"id":2}"#]).is_ok());
        assert_eq!(ask::<Vec<String>>(&mut first, &["T.MATCH", table, "{}"]).unwrap().len(), 2, "{table}");
    }
    ask::<()>(&mut first, &["T.DROP", "lost"]).unwrap();
    // A node that joins after the recovery receives all rows.
    let fourth = cluster.join();
    let found: Vec<String> = ask(&mut cluster.client(fourth), &["T.MATCH", "users", "{}"]).unwrap();
    assert_eq!(found.len(), 2);
}

#[test]
#[ignore = "overlaps with the simulator: `just all` runs it"]
fn the_only_copy_stays_until_another_node_has_it_also_over_a_restart() {
    let mut cluster = Cluster::found("only_copy", &[]);
    cluster.join();
    cluster.join();
    let mut third = cluster.client(2);
    ask::<()>(&mut third, &["T.CREATE", "notes", "ATTRS", "id:int", "COPIES", "n3"]).unwrap();
    ask::<()>(&mut third, &["T.WRITE", "notes", r#"{"id":1}"#]).unwrap();
    // First the destination node is down, and then the source node.
    cluster.kill(0);
    let stalled = ask::<()>(&mut third, &["T.PLACE", "notes", "COPIES", "n1"]).unwrap_err();
    assert_eq!(stalled.code(), Some("OUTCOMEUNKNOWN"));
    cluster.kill(2);
    cluster.restart(2);
    cluster.restart(0);
    let mut second = cluster.client(1);
    wait_until(|| ask::<()>(&mut second, &["T.WRITE", "notes", r#"{"id":2}"#]).is_ok());
    wait_until(|| {
        let info: HashMap<String, Value> = ask(&mut second, &["T.INFO", "notes"]).unwrap_or_default();
        matches!(info.get("voters"), Some(Value::Array(voters)) if voters == &[Value::BulkString(b"n1".to_vec())])
    });
    assert_eq!(ask::<Vec<String>>(&mut second, &["T.MATCH", "notes", "{}"]).unwrap().len(), 2);
}

/// Each node sees the changes that other nodes have just committed, even while replicas are still being added
/// and removed.
#[test]
#[ignore = "slow: `just slow` and CI run it"]
fn consecutive_replica_changes_work_through_different_nodes() {
    let mut cluster = Cluster::found("copies_in_turn", &[]);
    cluster.join();
    cluster.join();
    let (mut second, mut third) = (cluster.client(1), cluster.client(2));
    for round in 0..scaled(2, 5) {
        let table = format!("t{round}");
        ask::<()>(&mut second, &["T.CREATE", &table, "ATTRS", "id:int", "COPIES", "n1,n2"]).unwrap();
        ask::<()>(&mut second, &["T.WRITE", &table, r#"{"id":1}"#]).unwrap();
        ask::<()>(&mut third, &["T.COPY", "ADD", &table, "n3"]).unwrap();
        ask::<()>(&mut third, &["T.COPY", "DROP", &table, "n1"]).unwrap();
        ask::<()>(&mut second, &["T.COPY", "DROP", &table, "n2"]).unwrap();
        wait_until(|| {
            let placement = crate::operator::get(cluster.node(2), "/api/v1/placement");
            let placement: serde_json::Value = serde_json::from_str(&placement).expect("JSON");
            let groups = placement["groups"].as_array().expect("a list");
            let has = |group: &&serde_json::Value| {
                group["tables"].as_array().is_some_and(|all| all.contains(&table.as_str().into()))
            };
            groups.iter().find(has).is_some_and(|group| group["nodes"] == serde_json::json!(["n3"]))
        });
        assert_eq!(ask::<Vec<String>>(&mut second, &["T.READ", &table, "1"]).unwrap(), [r#"{"id":1}"#]);
    }

    // Backups, exports and table details cover the tables on other nodes.
    let output_of = |words: &[&str]| {
        let output = finished(binary().args(words).args(["--connect", &cluster.node(0).http()]));
        format!("{}{}", String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr))
    };
    let taken = output_of(&["ctl", "backup", "create", "all"]);
    assert!(taken.contains("before compression") && !taken.contains("left out"), "{taken}");
    let exported = output_of(&["ctl", "export", "t0", "-"]);
    assert!(exported.contains(r#"{"id":1}"#), "{exported}");
    let taken = output_of(&["ctl", "backup", "create", "one", "--tables", "t0"]);
    assert!(taken.contains("before compression"), "{taken}");
    let shown = crate::operator::get(cluster.node(0), "/api/v1/tables/t0");
    let shown: serde_json::Value = serde_json::from_str(&shown).expect("JSON");
    assert_eq!((shown["rows"].as_u64(), shown["copies"].as_str()), (Some(1), Some("n3")), "{shown}");
}

#[test]
fn a_node_without_a_copy_of_a_database_is_ready_after_a_restart() {
    let mut cluster = Cluster::found("ready_without_a_copy", &[]);
    cluster.join();
    ask::<()>(&mut cluster.client(0), &["T.PLACE", "db1", "COPIES", "n1"]).unwrap();
    cluster.kill(1);
    cluster.restart(1);
    let mut client = cluster.client(1);
    ask::<()>(&mut client, &["SELECT", "1"]).unwrap();
    assert_eq!(ask::<usize>(&mut client, &["DBSIZE"]).unwrap(), 0);
}

#[test]
fn a_quickly_restarted_leader_does_not_recreate_a_ram_table() {
    let mut cluster = Cluster::found("quick_restart", &[]);
    cluster.join();
    cluster.join();
    // The second node leads the table and the first leads the main group, so the main group needs no election.
    let mut client = cluster.client(1);
    ask::<()>(&mut client, &["T.CREATE", "sessions", "STORAGE", "ram", "COPIES", "all"]).unwrap();
    ask::<()>(&mut client, &["T.WRITE", "sessions", "[1,1]"]).unwrap();
    cluster.kill(1);
    cluster.restart(1);
    wait_until(|| ask::<()>(&mut cluster.client(1), &["T.WRITE", "sessions", "[2,2]"]).is_ok());
    for at in 0..3 {
        let found: Vec<String> = ask(&mut cluster.client(at), &["T.READ", "sessions", "1", "2"]).unwrap();
        assert_eq!(found.len(), 2, "n{}: {found:?}", at + 1);
    }
}

#[test]
fn a_graceful_stop_fails_no_forwarded_write() {
    let mut cluster = Cluster::found("stop_while_forwarding", &[]);
    (0..3).for_each(|_| _ = cluster.join());
    let create = ["T.CREATE", "hits", "ATTRS", "id:string,n:int", "COPIES", "n1,n2,n3"];
    ask::<()>(&mut cluster.client(0), &create).unwrap();
    wait_until(|| ask::<Value>(&mut cluster.client(3), &["T.READ", "hits", "a"]).is_ok());
    let is_over = AtomicBool::new(false);
    let counted: usize = std::thread::scope(|scope| {
        let count = |mut client: Connection| {
            let running = std::iter::repeat(()).take_while(|()| !is_over.load(Ordering::SeqCst));
            running.map(|()| ask::<i64>(&mut client, &["T.COUNTER", "hits", "a", "n", "1"]).unwrap()).count()
        };
        let writers = [3; 4].map(|at| cluster.client(at)).map(|client| scope.spawn(move || count(client)));
        let restarts = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
            cluster.stop(0);
            cluster.restart(0);
        }));
        is_over.store(true, Ordering::SeqCst);
        restarts.unwrap();
        writers.into_iter().map(|writer| writer.join().unwrap()).sum()
    });
    assert_eq!(ask::<usize>(&mut cluster.client(3), &["T.COUNTER", "hits", "a", "n", "0"]).unwrap(), counted);
}
