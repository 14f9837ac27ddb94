//! Using tables from a node that has no replica of them.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use mnemon::backup::{Mode, RestorePlan};
use mnemon::query::{Pattern, Slot};
use mnemon::{Consistency, Durability, Error, Event, Kind, Load, Node, Placement, Subscription, Table, Term};
use mnemon_table::schema::{AttributeType, Schema, Storage};
use mnemon_table::{CopyChange, Reshape};
use serde::{Deserialize, Serialize};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tokio::time::timeout;

use crate::cluster::{cluster, stop};
use crate::processes::{LIMIT, all_up};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Cart {
    id: u32,
    what: String,
    pieces: i64,
}

/// The next version of `Cart`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct CartV2 {
    id: u32,
    #[serde(default)]
    gift: bool,
    what: String,
    pieces: i64,
}

fn cart(id: u32, what: &str, pieces: i64) -> Cart {
    Cart { id, what: what.into(), pieces }
}

pub(crate) fn on(nodes: &[&str]) -> Placement {
    Placement::Nodes(nodes.iter().map(|node| (*node).to_owned()).collect())
}

/// Opens the table, as each program does at startup.
async fn carts<T>(node: &Node) -> Table<T>
where
    T: Serialize + for<'de> Deserialize<'de> + 'static,
{
    let table = node.open_or_create::<T>("carts").copies(on(&["n1", "n2"]));
    table.kind(Kind::OrderedSet).index("what").await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn single_operations_reach_a_table_from_a_node_without_a_copy() {
    let nodes = cluster("without_copy", 3).await;
    let (one, _, far) = tokio::join!(carts::<Cart>(&nodes[0]), carts::<Cart>(&nodes[1]), carts(&nodes[2]));
    assert!(far.untyped().is_remote() && !one.untyped().is_remote());

    far.write(&cart(1, "nuts", 3)).await.unwrap();
    one.write(&cart(2, "bolts", 5)).await.unwrap();
    assert_eq!(one.read(&1).await.unwrap(), Some(cart(1, "nuts", 3)));
    assert_eq!(far.read(&2).await.unwrap(), Some(cart(2, "bolts", 5)));
    assert_eq!((far.read(&7).await.unwrap(), far.lookup(&7).await.unwrap().len()), (None, 0));
    assert!(!far.insert_new(&cart(2, "nuts", 9)).await.unwrap());
    assert!(far.insert_new(&cart(3, "nuts", 9)).await.unwrap());
    assert_eq!(far.update_counter(&3, "pieces", 4).await.unwrap(), 13);
    let refused = far.update_counter(&3, "what", 4).await.unwrap_err();
    assert!(matches!(refused, Error::Refused { .. }), "{refused}");

    assert_eq!(nodes[2].table_names(), ["carts"]);
    assert_eq!((carts::<Cart>(&nodes[2]).await.size(), far.info().size), (3, 3));

    assert_eq!(far.range(2..).await.unwrap(), [cart(2, "bolts", 5), cart(3, "nuts", 13)]);
    assert_eq!(far.index_read("what", "nuts").await.unwrap().len(), 2);
    let refused = far.index_read("pieces", &3).await.unwrap_err();
    assert!(matches!(refused, Error::NoIndex { .. }), "{refused}");
    let bolts = Pattern::new(vec![Slot::Any, Slot::Is("bolts".into()), Slot::Any]).unwrap();
    assert_eq!(far.match_object(&bolts).await.unwrap(), [cart(2, "bolts", 5)]);
    let many = far.query(r#"{"pieces": {">": 4}, "what": {"in": ["nuts", "screws"]}}"#).unwrap();
    assert_eq!(far.select(&many).await.unwrap(), [cart(3, "nuts", 13)]);
    assert_eq!(far.fold(0, |sum, cart| sum + cart.pieces).await.unwrap(), 21);
    assert_eq!((far.first().await.unwrap(), far.next(&2_u32).await.unwrap()), (Some(1), Some(3)));
    assert_eq!((far.last().await.unwrap(), far.prev(&1_u32).await.unwrap()), (Some(3), None));

    assert!(!far.delete_object(&cart(1, "nuts", 4)).await.unwrap());
    assert!(far.delete_object(&cart(1, "nuts", 3)).await.unwrap());
    assert!(far.delete(&2).await.unwrap() && !far.delete(&2).await.unwrap());
    assert_eq!(far.clear().await.unwrap(), 1);

    // A subscription on another node starts with `Lagged`.
    let mut changes = far.subscribe().unwrap();
    assert_eq!(next_event(&mut changes).await, Some(Event::Lagged));
    nodes[2].transaction(async |tx| tx.write(&far, &cart(5, "nuts", 1)).await).await.unwrap();
    assert_eq!(nodes[2].transaction(async |tx| tx.read(&far, &5).await).await, Ok(Some(cart(5, "nuts", 1))));
    assert_eq!(next_written(&mut changes).await, cart(5, "nuts", 1));
    assert_eq!(far.snapshot().await.unwrap().records, [cart(5, "nuts", 1)]);
    far.write_with_ttl(&cart(4, "nuts", 0), Duration::from_millis(1)).await.unwrap();
    while one.read(&4).await.unwrap().is_some() {}

    // Dirty reads need local rows, and report which nodes have them.
    let refused = far.dirty_read(&1).unwrap_err();
    assert!(matches!(&refused, Error::NoCopy { nodes, .. } if nodes == "n1, n2"), "{refused}");
    assert!(matches!(far.dirty_write(&cart(1, "nuts", 1)), Err(Error::Unsupported { .. })));
    assert_eq!(one.read(&1).await.unwrap(), None);

    let taken = nodes[2].create_table::<Cart>("carts").await.unwrap_err();
    assert!(matches!(taken, Error::TableExists(_)), "{taken}");

    // A table that shares its group can move to nodes that have no replica of it.
    let moved = nodes[0].create_table::<Cart>("moved").copies(on(&["n1", "n2"])).await.unwrap();
    moved.write(&cart(1, "nuts", 3)).await.unwrap();
    nodes[0].place_table("moved", on(&["n3"])).await.unwrap();
    assert_eq!(moved.read(&1).await.unwrap(), Some(cart(1, "nuts", 3)));

    nodes[0].drop_table("carts").await.unwrap();
    assert!(matches!(far.read(&1).await, Err(Error::NoTable(_))));
    stop(nodes).await;
}

/// Starts a fetch of cart `id`, and returns it once its loader runs. The sender supplies the loaded record.
async fn start_load(
    table: &Table<Cart>,
    id: u32,
) -> (oneshot::Sender<Cart>, JoinHandle<Result<Cart, Error>>) {
    let ((start, started), (finish, loaded)) = (oneshot::channel(), oneshot::channel::<Cart>());
    let loader = async move {
        start.send(()).unwrap();
        loaded.await.map(Load::Commit)
    };
    let table = table.clone();
    let fetch = tokio::spawn(async move { table.fetch(&id, loader).await });
    timeout(LIMIT, started).await.expect("the load starts in time").expect("the loader runs");
    (finish, fetch)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_remote_fetch_shares_one_load_and_drops_it_after_a_delete() {
    let nodes = cluster("remote_fetch", 2).await;
    let near = nodes[0].create_table::<Cart>("carts").copies(on(&["n1"])).await.unwrap();
    let far = nodes[1].open_or_create::<Cart>("carts").copies(on(&["n1"])).await.unwrap();

    let (finish, first) = start_load(&far, 1).await;
    let second = far.fetch(&1, async { Err::<Load<Cart>, _>("a second load has started") });
    let finish_later = async {
        // These round trips let the second fetch, which needs fewer, find the running load.
        for _ in 0..10 {
            assert_eq!(far.read(&1).await, Ok(None));
        }
        finish.send(cart(1, "nuts", 1)).unwrap();
    };
    let (second, ()) = tokio::join!(second, finish_later);
    assert_eq!((first.await.unwrap(), second), (Ok(cart(1, "nuts", 1)), Ok(cart(1, "nuts", 1))));
    assert_eq!(near.read(&1).await, Ok(Some(cart(1, "nuts", 1))));

    let (finish_stale, stale) = start_load(&far, 2).await;
    assert_eq!(near.delete(&2).await, Ok(false));
    // A caller that arrives after the delete starts its own load.
    let (finish_fresh, fresh) = start_load(&far, 2).await;
    finish_stale.send(cart(2, "stale", 1)).unwrap();
    assert_eq!(stale.await.unwrap(), Ok(cart(2, "stale", 1)));
    assert_eq!(near.read(&2).await, Ok(None));
    finish_fresh.send(cart(2, "fresh", 1)).unwrap();
    assert_eq!(fresh.await.unwrap(), Ok(cart(2, "fresh", 1)));
    assert_eq!(near.read(&2).await, Ok(Some(cart(2, "fresh", 1))));
    stop(nodes).await;
}

/// Waits until each of the `copies` replicas of an eventual table or partition has the others' changes.
async fn converge(nodes: &[Node], name: &str, copies: usize) {
    for catalog in nodes.iter().map(Node::catalog) {
        if catalog.directory().remote_group(name).is_none() {
            let replica = catalog.directory().replica(name).unwrap();
            assert_eq!(catalog.groups().wait_for_copies(&replica, copies - 1, Some(LIMIT)).await, copies - 1);
        }
    }
}

/// Loads keys on each node of an eventual table while each other node changes them.
async fn check_eventual_loads(nodes: &[Node], tables: &[Table<Cart>], name: &str, copies: usize) {
    let pairs = [(0, 1), (0, 2), (1, 0), (1, 2), (2, 0), (2, 1)];
    let changes = [(false, false), (false, true), (true, false), (true, true)];
    let cases = pairs.into_iter().flat_map(|pair| changes.map(|change| (pair, change)));
    for (id, ((loader, writer), (writes, deletes))) in (0..).zip(cases) {
        let (finish, fetch) = start_load(&tables[loader], id).await;
        let mut expected = Some(cart(id, "loaded", 1));
        if writes {
            tables[writer].write(&cart(id, "written", 1)).await.unwrap();
            converge(nodes, name, copies).await;
            expected = Some(cart(id, "written", 1));
        }
        if deletes {
            tables[writer].delete(&id).await.unwrap();
            converge(nodes, name, copies).await;
            expected = None;
        }
        finish.send(cart(id, "loaded", 1)).unwrap();
        fetch.await.unwrap().unwrap();
        converge(nodes, name, copies).await;
        for table in tables {
            let case = (name, loader, writer, writes, deletes);
            assert_eq!(table.read(&id).await.unwrap(), expected, "{case:?}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: `just slow` and CI run it"]
async fn an_eventual_table_drops_a_load_after_a_change_on_another_node() {
    let nodes = cluster("eventual_fetch", 3).await;
    all_up(&nodes).await;
    let (mut whole, mut partitioned) = (Vec::new(), Vec::new());
    for node in &nodes {
        let open = |name: &str| node.open_or_create::<Cart>(name).consistency(Consistency::Eventual);
        whole.push(open("whole").await.unwrap());
        // One node has no replica of the partition.
        partitioned.push(open("partitioned").partitioned(1).copies(Placement::Count(2)).await.unwrap());
    }
    check_eventual_loads(&nodes, &whole, "whole", 3).await;
    let partition = nodes[0].catalog().directory().partitions_of("partitioned").unwrap().destination(0);
    check_eventual_loads(&nodes, &partitioned, partition.name(), 2).await;
    stop(nodes).await;
}

async fn next_event(changes: &mut Subscription<Cart>) -> Option<Event<Cart>> {
    timeout(LIMIT, changes.recv()).await.expect("an event arrives in time").unwrap()
}

async fn next_written(changes: &mut Subscription<Cart>) -> Cart {
    match next_event(changes).await {
        Some(Event::Written { new, .. }) => new,
        other => panic!("expected a write, but received {other:?}"),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_subscription_outlives_the_local_replica_and_ends_with_its_table() {
    let nodes = cluster("subscription_without_replica", 2).await;
    let (one, two) = tokio::join!(carts::<Cart>(&nodes[0]), carts::<Cart>(&nodes[1]));
    assert!(!two.untyped().is_remote());
    let mut changes = two.subscribe().unwrap();
    one.write(&cart(1, "nuts", 1)).await.unwrap();
    assert_eq!(next_written(&mut changes).await, cart(1, "nuts", 1));

    nodes[0].place_table("carts", on(&["n1"])).await.unwrap();
    assert_eq!(next_event(&mut changes).await, Some(Event::Lagged));
    assert!(two.untyped().is_remote());
    one.write(&cart(2, "bolts", 1)).await.unwrap();
    assert_eq!(next_written(&mut changes).await, cart(2, "bolts", 1));

    nodes[0].drop_table("carts").await.unwrap();
    assert_eq!(next_event(&mut changes).await, None);
    stop(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: `just slow` and CI run it"]
async fn a_node_without_a_copy_backs_up_restores_and_changes_a_table() {
    let nodes = cluster("managed_without_copy", 3).await;
    let (node, catalog) = (&nodes[2], nodes[2].backups().catalog());
    carts::<Cart>(&nodes[0]).await.write(&cart(1, "nuts", 3)).await.unwrap();
    assert!(carts::<Cart>(node).await.untyped().is_remote());

    // The backup has the schema of the replicas, although this node has not used it yet.
    let new = carts::<CartV2>(&nodes[0]).await;
    let saved = new.read(&1).await.unwrap().unwrap();
    let report = node.backup(Some("all"), None).await.unwrap();
    assert_eq!((report.rows, report.left_out.len()), (1, 0));
    new.write(&CartV2 { id: 2, ..saved.clone() }).await.unwrap();
    node.restore("all", RestorePlan::only(["carts"], Mode::Clear)).await.unwrap();
    assert_eq!(new.range(..).await.unwrap(), std::slice::from_ref(&saved));

    // A restore recreates a dropped table on its original nodes.
    node.drop_table("carts").await.unwrap();
    node.restore("all", RestorePlan::only(["carts"], Mode::Clear)).await.unwrap();
    let far = carts::<CartV2>(node).await;
    assert!(far.untyped().is_remote());
    assert_eq!(far.read(&1).await.unwrap(), Some(saved));

    let source = Schema::clone(&far.untyped().schema());
    let schema = Schema::builder("carts").kind(Kind::OrderedSet).storage(Storage::Disc);
    let schema = schema.attribute("id", AttributeType::Any).attribute("note", AttributeType::Any);
    let schema = schema.placement(source.placement().clone()).build().unwrap();
    let reshape = Reshape::by_name(&source, &schema);
    assert_eq!(catalog.admin().reshape_table(source, schema, reshape).await.unwrap(), 1);
    node.change_table_storage("carts", Storage::Ram, Durability::default()).await.unwrap();
    catalog.admin().change_copies("carts", CopyChange::Drop("n2".to_owned())).await.unwrap();
    node.place_table("carts", on(&["n1", "n2"])).await.unwrap();
    let schema = Schema::clone(&catalog.open("carts").await.unwrap().schema());
    assert_eq!(schema.attribute_names(), ["id", "note"]);
    assert_eq!(schema.storage(), Storage::Ram);
    node.partition_table("carts", 2, 1).await.unwrap();
    let partitioned = catalog.get("carts").unwrap();
    assert!(partitioned.partitions().is_some());
    assert_eq!(partitioned.count_rows().await.unwrap(), 1);

    stop(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn handles_survive_replica_moves_and_schema_changes() {
    let nodes = cluster("moved_copies", 3).await;
    let (one, two, far) = tokio::join!(carts::<Cart>(&nodes[0]), carts::<Cart>(&nodes[1]), carts(&nodes[2]));
    one.write(&cart(1, "nuts", 3)).await.unwrap();

    nodes[0].place_table("carts", on(&["n1", "n3"])).await.unwrap();
    for (id, table) in [&one, &two, &far].into_iter().enumerate() {
        let id = id as u32 + 10;
        table.write(&cart(id, "bolts", 1)).await.unwrap();
        assert_eq!(table.read(&id).await.unwrap(), Some(cart(id, "bolts", 1)));
        assert_eq!(table.read(&1).await.unwrap(), Some(cart(1, "nuts", 3)));
    }
    // The old replica is removed once the new one is a voter.
    let moved = async {
        while !two.untyped().is_remote() || far.untyped().is_remote() {
            assert_eq!(two.read(&1).await.unwrap(), far.read(&1).await.unwrap());
        }
    };
    let moved = timeout(Duration::from_secs(120), moved).await;
    assert!(
        moved.is_ok(),
        "remote on n2: {}, on n3: {}",
        two.untyped().is_remote(),
        far.untyped().is_remote()
    );
    two.write(&cart(1, "nuts", 4)).await.unwrap();
    assert_eq!(far.read(&1).await.unwrap(), Some(cart(1, "nuts", 4)));

    let own = nodes[0].create_table::<(String, i64)>("own_stock").copies(Placement::Local).await.unwrap();
    writes_wait_for_a_move(&nodes[0], "own_stock", &own, Placement::All).await;

    // Move a table from all nodes to a subset, and back.
    let stock = nodes[2].create_table::<(String, i64)>("stock").copies(Placement::All).await.unwrap();
    for (placement, pieces) in [(on(&["n1", "n2"]), 1), (Placement::All, 2), (on(&["n1"]), 3)] {
        writes_wait_for_a_move(&nodes[0], "stock", &stock, placement).await;
        let there = nodes[0].table::<(String, i64)>("stock").unwrap();
        stock.write(&("nuts".into(), pieces)).await.unwrap();
        assert_eq!(there.read("nuts").await.unwrap(), Some(("nuts".into(), pieces)));
        assert_eq!(stock.read("nuts").await.unwrap(), Some(("nuts".into(), pieces)));
    }

    // A new version of the program adds a field.
    let any = nodes[1].table::<Vec<Term>>("carts").unwrap();
    let now = carts::<CartV2>(&nodes[0]).await;
    now.write(&CartV2 { id: 2, gift: true, what: "screws".into(), pieces: 7 }).await.unwrap();
    assert_eq!(any.read(&2).await.unwrap().map(|record| record.len()), Some(4));
    for old in [&one, &two] {
        assert_eq!(old.read(&2).await.unwrap().unwrap().pieces, 7);
    }
    let new = carts::<CartV2>(&nodes[1]).await;
    assert!(new.read(&2).await.unwrap().unwrap().gift);
    assert_eq!(new.range(..).await.unwrap().len(), 5);
    new.write(&CartV2 { id: 1, gift: true, what: "nuts".into(), pieces: 4 }).await.unwrap();
    assert!(now.read(&1).await.unwrap().unwrap().gift);
    stop(nodes).await;
}

/// Places a table through `mover`, and checks that no write fails or is lost during the move.
async fn writes_wait_for_a_move(
    mover: &Node,
    name: &str,
    table: &Table<(String, i64)>,
    placement: Placement,
) {
    let is_placed = AtomicBool::new(false);
    let place = async {
        mover.place_table(name, placement).await.unwrap();
        is_placed.store(true, Ordering::SeqCst);
    };
    let write = async {
        let mut record = ("bolts".to_owned(), 0);
        while !is_placed.load(Ordering::SeqCst) {
            record.1 += 1;
            table.write(&record).await.unwrap();
            assert_eq!(table.read("bolts").await.unwrap().as_ref(), Some(&record));
            tokio::task::yield_now().await;
        }
    };
    tokio::join!(place, write);
}
