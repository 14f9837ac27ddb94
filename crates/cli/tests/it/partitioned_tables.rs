//! Partitioned tables, used from every node while nodes join and fail.

use std::collections::{BTreeMap, HashMap};

use redis::{Connection, Value};

use crate::cluster::{Cluster, ask, refusal};
use crate::operator::get;
use crate::process::wait_until;

const ROWS: usize = 300;

fn three(name: &str) -> Cluster {
    let mut cluster = Cluster::found(name, &["--replace-after", "2"]);
    cluster.flags = vec!["--replace-after".to_owned(), "2".to_owned()];
    cluster.join();
    cluster.join();
    cluster
}

fn write(client: &mut Connection, table: &str, id: usize) {
    let record = format!(r#"{{"id": {id}, "user": "u{}", "seen": 0}}"#, id % 10);
    ask::<()>(client, &["T.WRITE", table, &record]).expect("it is written");
}

/// The ids that a search finds, in its order.
pub(crate) fn ids(client: &mut Connection, words: &[&str]) -> Vec<u64> {
    let records: Vec<String> = ask(client, words).expect("it is answered");
    let id = |record: &String| serde_json::from_str::<serde_json::Value>(record).ok()?["id"].as_u64();
    records.iter().map(|record| id(record).expect("a record with an id")).collect()
}

pub(crate) fn size(client: &mut Connection, table: &str) -> Option<usize> {
    let facts: HashMap<String, Value> = ask(client, &["T.INFO", table]).ok()?;
    redis::from_redis_value(facts["size"].clone()).ok()
}

/// How many partitions of a table or database each node has.
pub(crate) fn loads(cluster: &Cluster, asked: usize, table: &str) -> BTreeMap<String, usize> {
    let body = get(cluster.node(asked), "/api/v1/placement");
    let placement: serde_json::Value = serde_json::from_str(&body).expect("it is JSON");
    let mut loads = BTreeMap::new();
    for group in placement["groups"].as_array().expect("a list") {
        let names = group["tables"].as_array().expect("a list").iter().filter_map(|name| name.as_str());
        let own = names
            .filter(|name| name.strip_prefix(table).is_some_and(|rest| rest.starts_with(['~', ':'])))
            .count();
        for node in group["nodes"].as_array().expect("a list").iter().filter(|_| own > 0) {
            *loads.entry(node.as_str().expect("a name").to_owned()).or_default() += own;
        }
    }
    loads
}

#[test]
#[ignore = "a variation of another test: `just all` runs it"]
fn a_partitioned_table_works_from_every_node_and_survives_a_kill() {
    let mut cluster = three("divided_table");
    let create = ["T.CREATE", "carts", "ATTRS", "id:int,user:string,seen:int", "INDEX", "user"];
    let create = [&create[..], &["KIND", "ordered_set", "PARTITIONS", "12", "COPIES", "2"]].concat();
    ask::<()>(&mut cluster.client(0), &create).unwrap();
    assert!(refusal(&mut cluster.client(1), &create).contains("EXISTS"));
    assert_eq!(loads(&cluster, 2, "carts").into_values().collect::<Vec<_>>(), [8, 8, 8]);

    let mut clients: Vec<Connection> = (0..3).map(|at| cluster.client(at)).collect();
    (0..ROWS).for_each(|id| write(&mut clients[id % 3], "carts", id));
    for client in &mut clients {
        assert_eq!(size(client, "carts"), Some(ROWS));
        assert_eq!(ids(client, &["T.READ", "carts", "7", "9999", "250", "8"]), [7, 250, 8]);
        assert_eq!(ids(client, &["T.RANGE", "carts", "FROM", "5", "TO", "9"]), [5, 6, 7, 8, 9]);
        assert_eq!(ids(client, &["T.RANGE", "carts", "LIMIT", "3", "REV"]), [299, 298, 297]);
        assert_eq!(ids(client, &["T.MATCH", "carts", r#"{"id": 42}"#]), [42]);
        assert_eq!(ids(client, &["T.MATCH", "carts", r#"{"id": {">": 10}}"#, "LIMIT", "2"]), [11, 12]);
        assert_eq!(ids(client, &["T.MATCH", "carts", r#"{"user": {">=": "u8"}}"#, "LIMIT", "2"]), [8, 18]);
        assert_eq!(ids(client, &["T.INDEXREAD", "carts", "user", "u3"]).len(), ROWS / 10);
        ask::<usize>(client, &["T.COUNTER", "carts", "7", "seen", "2"]).unwrap();
        assert_eq!(ask::<Vec<String>>(client, &["T.LIST"]).unwrap().last().unwrap(), "carts");
        // Unsupported operations return an error and have no visible effect.
        assert!(refusal(client, &["T.COPY", "ADD", "carts", "n1"]).contains("partitioned"));
        ask::<()>(client, &["MULTI"]).unwrap();
        ask::<()>(client, &["T.MATCH", "carts", "{}"]).unwrap();
        assert_eq!(ask::<Vec<Vec<String>>>(client, &["EXEC"]).unwrap()[0].len(), ROWS);
        // A transaction runs on one partition, on whichever node that is.
        ask::<()>(client, &["MULTI"]).unwrap();
        ask::<()>(client, &["T.COUNTER", "carts", "8", "seen", "1"]).unwrap();
        ask::<()>(client, &["T.READ", "carts", "8"]).unwrap();
        let (seen, read): (i64, Vec<String>) = ask(client, &["EXEC"]).unwrap();
        assert!(read[0].contains(&format!(r#""seen":{seen}"#)), "{read:?}");
        ask::<()>(client, &["MULTI"]).unwrap();
        let queued = (0..12).all(|id| ask::<()>(client, &["T.READ", "carts", &id.to_string()]).is_ok());
        assert!(queued && ask::<Vec<Vec<String>>>(client, &["EXEC"]).unwrap().concat().len() == 12);
    }
    let seen: Vec<String> = ask(&mut clients[0], &["T.READ", "carts", "7"]).unwrap();
    assert!(seen[0].contains(r#""seen":6"#), "{seen:?}");
    assert_eq!(ask::<usize>(&mut clients[1], &["T.DELETE", "carts", "1", "2", "3", "9999"]).unwrap(), 3);
    let equal = r#"{"id": 4, "user": "u4", "seen": 0}"#;
    assert_eq!(ask::<usize>(&mut clients[2], &["T.DELETEOBJECT", "carts", equal, equal]).unwrap(), 1);

    // Every node delivers the event, whichever partition the record is in.
    for at in 0..3 {
        let mut follower = cluster.client(at);
        ask::<Value>(&mut follower, &["T.SUBSCRIBE", "carts"]).unwrap();
        for id in 20..24 {
            write(&mut clients[id % 3], "carts", id);
            let event = format!("{:?}", follower.recv_response().unwrap());
            assert!(event.contains("write") && event.contains(&format!("\\\"id\\\":{id}")), "{event}");
        }
    }

    // Killing a node loses no data, and its replicas are recreated on other nodes.
    cluster.kill(1);
    clients.remove(1);
    clients.iter_mut().for_each(|client| wait_until(|| size(client, "carts") == Some(ROWS - 4)));
    clients.iter_mut().for_each(|client| write(client, "carts", 1_000));
    wait_until(|| loads(&cluster, 0, "carts").into_values().collect::<Vec<_>>() == [12, 12]);
    assert_eq!(ask::<usize>(&mut clients[0], &["T.CLEAR", "carts"]).unwrap(), ROWS - 3);
    assert_eq!(size(&mut clients[1], "carts"), Some(0));

    // A drop frees the name and removes all rows, even while a node is down.
    write(&mut clients[0], "carts", 1);
    ask::<()>(&mut clients[1], &["T.DROP", "carts"]).unwrap();
    assert!(refusal(&mut clients[0], &["T.READ", "carts", "1"]).contains("NOTABLE"));
    assert!(loads(&cluster, 0, "carts").is_empty());
    ask::<()>(&mut clients[0], &create).unwrap();
    assert_eq!(size(&mut clients[1], "carts"), Some(0));
}

#[test]
#[ignore = "slow: `just slow` and CI run it"]
fn partitioned_records_expire_and_survive_a_full_restart() {
    let mut cluster = three("divided_table_on_disc");
    let mut client = cluster.client(2);
    let create = [
        "T.CREATE",
        "visits",
        "ATTRS",
        "id,user:string,seen:int",
        "KIND",
        "bag",
        "PARTITIONS",
        "6",
        "COPIES",
        "1",
    ];
    ask::<()>(&mut client, &create).unwrap();
    (0..50).for_each(|id| write(&mut client, "visits", id));
    let more = r#"{"id": 7, "user": "another", "seen": 1}"#;
    ask::<()>(&mut client, &["T.WRITE", "visits", more]).unwrap();
    let brief = r#"{"id": "{u1}.brief", "user": "u", "seen": 1}"#;
    ask::<()>(&mut client, &["T.WRITE", "visits", brief, "TTL", "1"]).unwrap();
    wait_until(|| ask::<Vec<String>>(&mut client, &["T.READ", "visits", "{u1}.brief"]).unwrap().is_empty());
    (0..3).for_each(|at| cluster.kill(at));
    cluster.restart_all(&[0, 1, 2]);
    let mut client = cluster.client(0);
    wait_until(|| size(&mut client, "visits") == Some(50));
    assert_eq!(ask::<Vec<String>>(&mut client, &["T.READ", "visits", "7"]).unwrap().len(), 2);
    assert_eq!(ids(&mut client, &["T.MATCH", "visits", "{}"]).len(), 51);
}

#[test]
#[ignore = "slow: `just slow` and CI run it"]
fn partitions_evict_within_their_share_and_two_nodes_get_a_warning() {
    let mut cluster = Cluster::found("divided_table_bounded", &[]);
    cluster.join();
    let mut client = cluster.client(1);
    let create = "T.CREATE pages ATTRS id:int,user,seen MAXENTRIES 40 STORAGE ram PARTITIONS 4 COPIES 2";
    ask::<()>(&mut client, &create.split(' ').collect::<Vec<_>>()).unwrap();
    (0..200).for_each(|id| write(&mut client, "pages", id));
    wait_until(|| size(&mut client, "pages").is_some_and(|size| (20..=40).contains(&size)));
    let info: HashMap<String, Value> = ask(&mut client, &["T.INFO", "pages"]).unwrap();
    assert!(format!("{:?}", info["risk"]).contains("losing one stops writes"), "{info:?}");
    wait_until(|| {
        crate::http::request(cluster.node(0), "GET /api/v1/alarms", &[], "").contains("\"two_nodes\"")
    });
    let create = "T.CREATE views ATTRS id:int,user,seen MAXENTRIES 40 CONSISTENCY eventual";
    ask::<()>(&mut client, &create.split(' ').collect::<Vec<_>>()).unwrap();
    for table in ["pages", "views"] {
        for at in 0..2 {
            let mut reader = cluster.client(at);
            // Read hints are asynchronous, so the record may be evicted before the first one arrives.
            wait_until(|| reads_prevent_eviction(&mut client, &mut reader, table));
        }
    }
}

/// Whether a new record that only `reader` reads outlasts 200 later writes.
fn reads_prevent_eviction(writer: &mut Connection, reader: &mut Connection, table: &str) -> bool {
    ask::<()>(writer, &["T.DELETE", table, "1000"]).expect("it is deleted");
    write(writer, table, 1000);
    let mut is_present = false;
    for id in 0..200 {
        write(writer, table, id);
        is_present =
            ask::<Vec<String>>(reader, &["T.READ", table, "1000"]).is_ok_and(|read| !read.is_empty());
    }
    is_present
}

#[test]
fn a_partition_is_read_by_its_name_and_changed_only_through_its_table() {
    let mut cluster = Cluster::found("partition_by_name", &[]);
    cluster.join();
    let create = ["T.CREATE", "carts", "ATTRS", "id:int,user:string,seen:int", "INDEX", "user"];
    let create = [&create[..], &["PARTITIONS", "4", "COPIES", "1"]].concat();
    ask::<()>(&mut cluster.client(0), &create).unwrap();
    (0..40).for_each(|id| write(&mut cluster.client(0), "carts", id));
    let record = r#"{"id": 1000, "user": "u", "seen": 0}"#;
    // One of the two nodes has the partition, and the other forwards requests.
    for at in 0..2 {
        let mut client = cluster.client(at);
        for words in [
            &["T.DROP", "carts~3"][..],
            &["T.CLEAR", "carts~3"],
            &["T.WRITE", "carts~3", record],
            &["T.DELETE", "carts~3", "1"],
            &["T.COUNTER", "carts~3", "1", "seen", "1"],
            &["T.ADDINDEX", "carts~3", "seen"],
            &["T.DELINDEX", "carts~3", "user"],
            &["T.STORAGE", "carts~3", "ram"],
            &["T.ACCESS", "carts~3", "ro"],
            &["T.PLACE", "carts~3", "COPIES", "n1"],
            &["T.COPY", "ADD", "carts~3", "n1"],
        ] {
            let refused = refusal(&mut client, words);
            assert!(refused.contains("it is a partition"), "{words:?}: {refused}");
        }
        ask::<()>(&mut client, &["MULTI"]).unwrap();
        assert!(refusal(&mut client, &["T.WRITE", "carts~3", record]).contains("it is a partition"));
        assert!(refusal(&mut client, &["EXEC"]).contains("discarded"));
        // A direct write to a partition is also rejected when it is pipelined behind a write to the table.
        let mut both = redis::pipe();
        for table in ["carts", "carts~3"] {
            both.cmd("T.WRITE").arg(table).arg(r#"{"id": 1, "user": "u1", "seen": 0}"#);
        }
        let refused = both.query::<()>(&mut client).unwrap_err().to_string();
        assert!(refused.contains("it is a partition"), "{refused}");
        let parts = (0..4).map(|part| ids(&mut client, &["T.MATCH", &format!("carts~{part}"), "{}"]).len());
        assert_eq!(parts.sum::<usize>(), 40);
        assert_eq!(size(&mut client, "carts"), Some(40));
    }
    // A reply above the client's output limit is rejected, as for an unpartitioned table.
    let mut client = cluster.client(0);
    ask::<()>(&mut client, &["CONFIG", "SET", "client-output-buffer-limit", "normal 1000 0 0"]).unwrap();
    assert!(refusal(&mut client, &["T.MATCH", "carts", "{}"]).contains("TOOLARGE"));
    assert_eq!(ids(&mut client, &["T.MATCH", "carts", "{}", "LIMIT", "3"]).len(), 3);
    ask::<()>(&mut cluster.client(1), &["T.DROP", "carts"]).unwrap();
    assert!(loads(&cluster, 0, "carts").is_empty());
}
