//! Tables shared between programs that each run their own node.

use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;
use std::time::Duration;

use mnemon::backup::{Mode, RestorePlan};
use mnemon::{Error, Node, NodeBuilder, Placement, Table, Term};
use serde::{Deserialize, Serialize};

use crate::directory;
use crate::processes::all_up;
use crate::remote_commands::Client;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Order {
    id: u32,
    what: String,
}

/// The next version of `Order`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct OrderV2 {
    id: u32,
    #[serde(default)]
    paid: bool,
    what: String,
}

pub(crate) async fn stop(nodes: Vec<Node>) {
    for node in nodes {
        node.shutdown().await;
    }
}

/// Starts a cluster of `nodes` nodes. Their data is removed when the test ends.
pub(crate) async fn cluster(name: &str, nodes: usize) -> Vec<Node> {
    cluster_with(name, nodes, |builder| builder).await
}

/// Like `cluster`, with additional settings.
pub(crate) async fn cluster_with(name: &str, nodes: usize, set: fn(NodeBuilder) -> NodeBuilder) -> Vec<Node> {
    directory(name);
    let mut all: Vec<Node> = Vec::new();
    for number in 1..=nodes {
        all.push(start_member(set(Node::builder()), name, number, all.first()).await);
    }
    // A schema change waits only for the nodes that are up, and `Node::table` does not catch up.
    all_up(&all).await;
    all
}

/// Starts or restarts node `number` of the cluster `name`. It joins through `seed`, if there is one.
pub(crate) async fn start_member(
    builder: NodeBuilder,
    name: &str,
    number: usize,
    seed: Option<&Node>,
) -> Node {
    let own = format!("n{number}");
    let data = PathBuf::from(env!("CARGO_TARGET_TMPDIR")).join(name).join(&own);
    let join = seed.and_then(Node::cluster_addr).map(|address| address.to_string());
    let builder = builder.name(own).data(data).secret("of these tests");
    builder.cluster(([127, 0, 0, 1], 0).into()).join(join).start().await.unwrap()
}

async fn orders<T>(node: &Node) -> Table<T>
where
    T: Serialize + for<'de> Deserialize<'de> + 'static,
{
    node.open_or_create::<T>("orders").copies(Placement::All).index("what").await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn all_nodes_open_one_table_and_a_new_type_adds_fields() {
    let nodes = cluster("shared_orders", 3).await;
    // All nodes open the table concurrently, and one of them creates it.
    let (one, two, three) =
        tokio::join!(orders::<Order>(&nodes[0]), orders::<Order>(&nodes[1]), orders::<Order>(&nodes[2]));
    one.write(&Order { id: 1, what: "nuts".into() }).await.unwrap();
    two.write(&Order { id: 2, what: "bolts".into() }).await.unwrap();
    assert_eq!(three.index_read("what", "bolts").await.unwrap(), [Order { id: 2, what: "bolts".into() }]);
    let any = nodes[2].table::<Vec<Term>>("orders").unwrap();
    let mut changes = any.subscribe().unwrap();

    let (one, two, now) = tokio::join!(
        orders::<OrderV2>(&nodes[0]),
        orders::<OrderV2>(&nodes[1]),
        orders::<OrderV2>(&nodes[2])
    );
    let nuts = OrderV2 { id: 1, paid: false, what: "nuts".into() };
    for table in [&one, &two, &now] {
        assert_eq!(table.read(&1).await.unwrap(), Some(nuts.clone()));
        assert_eq!(table.index_read("what", "nuts").await.unwrap(), std::slice::from_ref(&nuts));
        assert_eq!(table.size(), 2);
    }
    two.write(&OrderV2 { paid: true, ..nuts.clone() }).await.unwrap();
    assert!(now.read(&1).await.unwrap().unwrap().paid);
    // An existing handle and its subscription keep working.
    assert_eq!(any.read(&1).await.unwrap().map(|record| record.len()), Some(3));
    assert!(changes.recv().await.unwrap().is_some());
    stop(nodes).await;
}

/// Writes 50 orders and returns their keys in traversal order.
async fn fill(table: &Table<Order>) -> Vec<u32> {
    for id in 0..50 {
        table.write(&Order { id, what: "nuts".into() }).await.unwrap();
    }
    let keys = traverse(std::slice::from_ref(table)).await;
    assert_eq!(keys.len(), 50);
    keys
}

/// Traverses a table with `first` and `next`, using the handles in turn. Stops after 100 keys.
async fn traverse(handles: &[Table<Order>]) -> Vec<u32> {
    let mut keys: Vec<u32> = Vec::new();
    for handle in handles.iter().cycle().take(100) {
        let next = match keys.last() {
            Some(last) => handle.next(last).await.unwrap(),
            None => handle.first::<u32>().await.unwrap(),
        };
        let Some(key) = next else { break };
        keys.push(key);
    }
    keys
}

#[tokio::test(flavor = "multi_thread")]
async fn a_table_keeps_its_key_order_on_every_replica() {
    let nodes = cluster("key_order", 2).await;
    let local = nodes[0].create_table::<Order>("orders").index("what").await.unwrap();
    let keys = fill(&local).await;
    nodes[0].place_table("orders", Placement::All).await.unwrap();
    assert_eq!(traverse(&[local, orders(&nodes[1]).await]).await, keys);
    stop(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn replicas_have_the_same_key_order_without_a_secret() {
    let place = directory("key_order_without_secret");
    let builder =
        |name: &str| Node::builder().name(name).data(place.join(name)).cluster(([127, 0, 0, 1], 0).into());
    let one = builder("n1").start().await.unwrap();
    let table = orders(&one).await;
    let keys = fill(&table).await;
    let join = one.cluster_addr().map(|address| address.to_string());
    let two = builder("n2").join(join).start().await.unwrap();
    assert_eq!(traverse(&[table, orders(&two).await]).await, keys);
    stop(vec![one, two]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_key_order_outlasts_a_rotation_of_the_secret() {
    let place = directory("key_order_after_rotation");
    let builder = |name: &str, secret: &str| {
        Node::builder().name(name).data(place.join(name)).cluster(([127, 0, 0, 1], 0).into()).secret(secret)
    };
    let seed_file = |name: &str| place.join(name).join("cluster/hash-seed");
    let one = builder("n1", "old").start().await.unwrap();
    let keys = fill(&orders(&one).await).await;
    stop(vec![one]).await;

    // A member without a stored seed derives it and stores it.
    std::fs::remove_file(seed_file("n1")).unwrap();
    stop(vec![builder("n1", "old").start().await.unwrap()]).await;

    let one = builder("n1", "new").accepted_secret("newer").start().await.unwrap();
    let join = one.cluster_addr().map(|address| address.to_string());
    let two = builder("n2", "newer").accepted_secret("new").join(join).start().await.unwrap();
    assert_eq!(traverse(&[orders(&one).await, orders(&two).await]).await, keys);
    assert_eq!(std::fs::read(seed_file("n2")).unwrap(), std::fs::read(seed_file("n1")).unwrap());
    assert_eq!(std::fs::metadata(seed_file("n2")).unwrap().permissions().mode() & 0o777, 0o600);
    stop(vec![one, two]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn transactions_from_all_nodes_are_serializable() {
    let nodes = cluster("shared_counters", 3).await;
    let counters = nodes[0].create_table::<(String, i64)>("counters").copies(Placement::All).await.unwrap();
    counters.write(&("sum".into(), 0)).await.unwrap();
    let add = async |node: &Node| {
        let counters = node.table::<(String, i64)>("counters").unwrap();
        for _ in 0..25 {
            let added = node.transaction(async |tx| {
                let (_, sum) = tx.read(&counters, "sum").await?.unwrap_or_default();
                tx.write(&counters, &("sum".into(), sum + 1)).await
            });
            added.await.unwrap();
        }
    };
    tokio::join!(add(&nodes[0]), add(&nodes[1]), add(&nodes[2]));
    assert_eq!(counters.read("sum").await.unwrap(), Some(("sum".into(), 75)));

    let own = nodes[0].create_table::<(String, i64)>("own").copies(Placement::Local).await.unwrap();
    let both = nodes[0].transaction(async |tx| {
        tx.write(&own, &("sum".into(), 1)).await?;
        tx.write(&counters, &("sum".into(), 1)).await
    });
    assert!(matches!(both.await, Err(Error::CrossGroup(_))));
    let there = nodes[1].table::<(String, i64)>("counters").unwrap();
    let done = nodes[1].sync_transaction(async |tx| tx.write(&there, &("sum".into(), 9)).await);
    done.await.unwrap();
    let here = nodes[2].table::<(String, i64)>("counters").unwrap();
    assert_eq!(here.dirty_read("sum").unwrap(), Some(("sum".into(), 9)));
    stop(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_has_what_was_written_on_another_node_just_before() {
    let nodes = cluster("shared_backup_fresh", 2).await;
    let stock = nodes[0].create_table::<(i64, i64)>("stock").copies(Placement::All).await.unwrap();
    for id in 0..30 {
        stock.write(&(id, 0)).await.unwrap();
        let taken = nodes[1].backup(Some(&format!("b{id}")), Some(&["stock"])).await.unwrap();
        assert_eq!(taken.rows, id as u64 + 1);
    }
    stop(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_brings_back_a_table_on_all_nodes() {
    let nodes = cluster("shared_backup", 2).await;
    let stock = nodes[0].create_table::<(String, i64)>("stock").copies(Placement::All).await.unwrap();
    let there = nodes[1].table::<(String, i64)>("stock").unwrap();
    stock.write(&("nuts".into(), 40)).await.unwrap();
    nodes[1].backup(Some("before"), None).await.unwrap();
    stock.write(&("nuts".into(), 0)).await.unwrap();
    stock.write(&("bolts".into(), 1)).await.unwrap();

    for mode in [Mode::Clear, Mode::Recreate] {
        nodes[1].restore("before", RestorePlan::only(["stock"], mode)).await.unwrap();
        assert_eq!(stock.read("nuts").await.unwrap(), Some(("nuts".into(), 40)));
        assert_eq!((stock.read("bolts").await.unwrap(), there.size()), (None, 1));
        stock.write(&("bolts".into(), 1)).await.unwrap();
    }
    // After a drop and restore, the table is on all nodes again.
    nodes[0].drop_table("stock").await.unwrap();
    nodes[1].restore("before", RestorePlan::only(["stock"], Mode::Clear)).await.unwrap();
    let here = nodes[0].table::<(String, i64)>("stock").unwrap();
    assert_eq!(here.read("nuts").await.unwrap(), Some(("nuts".into(), 40)));

    // A standalone node restores it as a local table.
    let place = PathBuf::from(env!("CARGO_TARGET_TMPDIR")).join("shared_backup");
    let alone = Node::builder().data(place.join("alone")).backup_dir(place.join("n2/backups"));
    let alone = alone.start().await.unwrap();
    alone.restore("before", RestorePlan::only(["stock"], Mode::Clear)).await.unwrap();
    let own = alone.table::<(String, i64)>("stock").unwrap();
    assert_eq!(own.read("nuts").await.unwrap(), Some(("nuts".into(), 40)));
    alone.shutdown().await;
    stop(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: `just slow` and CI run it"]
async fn a_write_or_a_pipeline_of_reads_without_a_quorum_fails_after_the_quorum_wait() {
    let mut nodes = cluster_with("quorum_wait", 2, |node| {
        node.quorum_wait(Duration::from_secs(2)).resp(([127, 0, 0, 1], 0).into()).password("operator")
    })
    .await;
    let orders = orders::<Order>(&nodes[0]).await;
    let mut client = Client::connect(&nodes[0], 0).await;
    client.check(&[("T.PLACE db1 COPIES all", "OK"), ("SELECT 1", "OK"), ("GET k", "nil")]).await;
    nodes.pop().unwrap().shutdown().await;
    let order = Order { id: 1, what: "nuts".into() };
    // The default wait is five seconds.
    let answered = tokio::time::timeout(Duration::from_secs(5), orders.write(&order)).await;
    let refused = answered.expect("it is refused in time").unwrap_err();
    assert!(matches!(refused, Error::NoQuorum(_) | Error::OutcomeUnknown(_)), "{refused}");

    // The leader's lease has expired by now. With one wait each, these reads would take 40 seconds.
    let reads = ["GET k"; 20];
    client.send(&reads.join("\r\n")).await;
    let replies = async {
        for _ in reads {
            let reply = client.reply().await;
            assert!(reply.starts_with("NOQUORUM "), "{reply}");
        }
    };
    tokio::time::timeout(Duration::from_secs(15), replies).await.expect("the reads share one wait");
    stop(nodes).await;
}

/// Retries a write, because on a busy machine the nodes may need longer than its timeout to reconnect.
async fn write_once_reconnected(table: &Table<(u8, String)>, key: u8) {
    let written = async {
        while let Err(refused) = table.write(&(key, "value".to_owned())).await {
            assert!(matches!(refused, Error::NoQuorum(_) | Error::OutcomeUnknown(_)), "{refused}");
        }
    };
    tokio::time::timeout(Duration::from_secs(60), written).await.expect("they find each other");
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_that_come_back_at_other_addresses_find_each_other() {
    let mut nodes = cluster("moved_nodes", 3).await;
    let kept = nodes.pop().unwrap();
    let table = kept.create_table::<(u8, String)>("t").copies(Placement::All).await.unwrap();
    let join = kept.cluster_addr().map(|address| address.to_string());
    let place = PathBuf::from(env!("CARGO_TARGET_TMPDIR")).join("moved_nodes");
    let names: Vec<String> = nodes.iter().map(|node| node.name().to_owned()).collect();
    stop(nodes).await;
    let start = |name: &String| {
        let builder = Node::builder().name(name).data(place.join(name)).secret("of these tests");
        builder.cluster(([127, 0, 0, 1], 0).into()).join(join.clone()).start()
    };
    let (one, other) = tokio::join!(start(&names[0]), start(&names[1]));
    // Write while the two restarted nodes are at their new addresses.
    write_once_reconnected(&table, 1).await;
    let (one, other) = (one.unwrap(), other.unwrap());
    kept.shutdown().await;
    let table = one.open_or_create::<(u8, String)>("t").copies(Placement::All).await.unwrap();
    write_once_reconnected(&table, 2).await;
    let table = other.open_or_create::<(u8, String)>("t").copies(Placement::All).await.unwrap();
    assert_eq!(table.fold(0, |count, _| count + 1).await.unwrap(), 2);
    stop(vec![one, other]).await;
}
