//! Partitioned tables, used from every node of a cluster.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use mnemon::query::{Pattern, Slot};
use mnemon::{Error, Event, KeyRange, Kind, Node, Placement, Table};
use serde::{Deserialize, Serialize};

use crate::cluster::{cluster, stop};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Visit {
    id: u32,
    page: String,
    times: i64,
}

fn visit(id: u32) -> Visit {
    Visit { id, page: format!("p{}", id % 5), times: i64::from(id) }
}

async fn visits(node: &Node, kind: Kind) -> Table<Visit> {
    let table = node.open_or_create::<Visit>("visits").kind(kind).index("page");
    table.partitioned(8).copies(Placement::Count(2)).await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_partitioned_table_supports_reads_writes_and_queries() {
    let nodes = cluster("divided_visits", 3).await;
    let kind = Kind::OrderedSet;
    let (one, two, three) =
        tokio::join!(visits(&nodes[0], kind), visits(&nodes[1], kind), visits(&nodes[2], kind));
    for id in 0..100 {
        [&one, &two, &three][id as usize % 3].write(&visit(id)).await.unwrap();
    }
    // Only the background refresh can update this handle's size.
    let refreshed = async {
        while one.size() != 100 {
            one.read(&7).await.unwrap();
        }
    };
    tokio::time::timeout(Duration::from_secs(30), refreshed).await.unwrap();
    for table in [&one, &two, &three] {
        assert_eq!(table.count().await.unwrap(), 100);
        assert_eq!((table.current_info().await.unwrap().size, table.info().size), (100, 100));
        assert_eq!(table.read(&7).await.unwrap(), Some(visit(7)));
        assert_eq!(
            (table.read(&700).await.unwrap(), table.lookup(&8).await.unwrap()),
            (None, vec![visit(8)])
        );
        assert_eq!(table.range(3..6).await.unwrap(), [visit(3), visit(4), visit(5)]);
        assert_eq!(table.range(KeyRange::of(..).limit(2).reverse()).await.unwrap(), [visit(99), visit(98)]);
        assert_eq!(table.index_read("page", "p1").await.unwrap().len(), 20);
        let pattern = Pattern::new(vec![Slot::Any, Slot::Is("p2".into()), Slot::Is(12.into())]).unwrap();
        assert_eq!(table.match_object(&pattern).await.unwrap(), [visit(12)]);
        let late = table.query(r#"{"times": {">": 90}}"#).unwrap().limit(2);
        assert_eq!(table.select(&late).await.unwrap(), [visit(91), visit(92)]);
        assert_eq!(table.fold(0, |sum, visit| sum + visit.times).await.unwrap(), 4950);
        assert_eq!((table.first().await.unwrap(), table.next(&41_u32).await.unwrap()), (Some(0), Some(42)));
        assert_eq!((table.last().await.unwrap(), table.prev(&41_u32).await.unwrap()), (Some(99), Some(40)));
    }
    assert_eq!(one.update_counter(&1, "times", 4).await.unwrap(), 5);
    assert!(!two.insert_new(&visit(1)).await.unwrap() && two.insert_new(&visit(100)).await.unwrap());
    assert!(two.delete(&100).await.unwrap() && !three.delete(&100).await.unwrap());
    assert!(one.delete_object(&visit(2)).await.unwrap() && !three.delete_object(&visit(1)).await.unwrap());
    three.write_with_ttl(&visit(200), Duration::from_millis(1)).await.unwrap();
    while one.read(&200).await.unwrap().is_some() {}

    // Operations that need all rows on one node are rejected instead of using only the local partitions.
    let refused = |error: Error| assert!(error.to_string().contains("is partitioned"), "{error}");
    refused(one.snapshot().await.unwrap_err());
    refused(one.dirty_read(&1).unwrap_err());
    assert_eq!(nodes[0].transaction(async |tx| tx.first::<u32>(&one).await).await, Ok(Some(0)));

    // Any node can change the settings, and open handles follow.
    nodes[0].add_index("visits", "times").await.unwrap();
    assert!(matches!(nodes[1].add_index("visits", "times").await, Err(Error::IndexExists { .. })));
    assert!(!two.index_read("times", &5).await.unwrap().is_empty());
    nodes[2].drop_index("visits", "times").await.unwrap();
    assert!(matches!(one.index_read("times", &5).await, Err(Error::NoIndex { .. })));
    nodes[1].set_access("visits", mnemon::AccessMode::ReadOnly).await.unwrap();
    assert!(matches!(three.delete(&1).await, Err(Error::ReadOnly(_))));
    nodes[0].set_access("visits", mnemon::AccessMode::ReadWrite).await.unwrap();

    assert_eq!(nodes[1].table_names(), ["visits"]);
    // Expired records may not have been deleted yet.
    let cleared = two.clear().await.unwrap();
    assert!((99..=100).contains(&cleared) && one.count().await.unwrap() == 0, "{cleared}");
    nodes[2].drop_table("visits").await.unwrap();
    assert!(matches!(one.read(&1).await, Err(Error::NoTable(_))));
    assert!(nodes[0].table_names().is_empty());
    stop(nodes).await;
}

/// Writes and reads its own records until `end` is set. Returns their number.
async fn use_table(table: Table<Visit>, first: u32, end: Arc<AtomicBool>) -> u32 {
    let mut id = first;
    // Write a few more records after `end` is set, to exercise the table after partitioning.
    let mut more = 50;
    while more > 0 && id < first + 90_000 {
        more -= u32::from(end.load(Ordering::SeqCst));
        table.write(&visit(id)).await.unwrap();
        assert_eq!(table.read(&id).await.unwrap(), Some(visit(id)), "{id}");
        if id.is_multiple_of(5) {
            assert!(table.delete(&id).await.unwrap());
            assert_eq!(table.lookup(&id).await.unwrap(), []);
            assert!(table.insert_new(&visit(id)).await.unwrap());
            let times = table.update_counter(&id, "times", 1).await.unwrap();
            assert_eq!(times, i64::from(id) + 1);
        }
        id += 1;
    }
    id - first
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: `just slow` and CI run it"]
async fn programs_on_all_nodes_go_on_while_their_table_is_partitioned() {
    let nodes = cluster("partitioned_in_use", 3).await;
    let rows: u32 = mnemon_testkit::scaled(1_000, 3_000);
    for (name, placement) in
        [("of_all", Placement::All), ("of_two", Placement::Count(2)), ("of_one", Placement::Local)]
    {
        let is_shared = placement != Placement::Local;
        let made = nodes[0].open_or_create::<Visit>(name).index("page").copies(placement).await.unwrap();
        for id in 0..rows {
            made.write(&visit(id)).await.unwrap();
        }
        let end = Arc::new(AtomicBool::new(false));
        let users = if is_shared { &nodes[..] } else { &nodes[..1] };
        let mut tasks = Vec::new();
        for (user, first) in users.iter().zip([100_000, 200_000, 300_000]) {
            let table = user.table::<Visit>(name).unwrap();
            tasks.push(tokio::spawn(use_table(table, first, end.clone())));
        }
        nodes[0].partition_table(name, 8, 2).await.unwrap();
        end.store(true, Ordering::SeqCst);
        // Every fifth record of each writer, starting with the second, is in the index.
        let (mut count, mut indexed) = (u64::from(rows), rows as usize / 5);
        for task in tasks {
            let written = u64::from(task.await.unwrap());
            (count, indexed) = (count + written, indexed + (written as usize + 3) / 5);
        }
        for node in &nodes {
            let table = node.table::<Visit>(name).unwrap();
            assert_eq!(table.count().await.unwrap(), count, "{name}");
            assert_eq!(table.read(&(rows - 1)).await.unwrap(), Some(visit(rows - 1)));
            assert_eq!(table.index_read("page", "p1").await.unwrap().len(), indexed);
        }
        nodes[1].partition_table(name, 3, 1).await.unwrap();
        for node in &nodes {
            let table = node.table::<Visit>(name).unwrap();
            assert_eq!(table.count().await.unwrap(), count, "{name}");
            assert_eq!(table.index_read("page", "p1").await.unwrap().len(), indexed);
        }
    }
    stop(nodes).await;
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Account {
    id: String,
    balance: i64,
}

#[tokio::test(flavor = "multi_thread")]
async fn transactions_work_within_one_partition_and_fail_across_two() {
    let nodes = cluster("partition_transactions", 3).await;
    let mut tables = Vec::new();
    for node in &nodes {
        let table = node.open_or_create::<Account>("accounts").partitioned(8).copies(Placement::Count(2));
        tables.push(table.await.unwrap());
    }
    let account = |id: &str, balance| Account { id: id.to_owned(), balance };
    for id in ["{u}.a", "{u}.b"] {
        tables[0].write(&account(id, 100)).await.unwrap();
    }
    // Concurrent transfers between two accounts from all nodes.
    let mut moves = Vec::new();
    for (node, table) in nodes.iter().cloned().zip(tables.iter().cloned()) {
        moves.push(tokio::spawn(async move {
            for _ in 0..20 {
                let moved = node.transaction(async |tx| {
                    let mut from = tx.read(&table, "{u}.a").await?.unwrap();
                    let mut to = tx.read(&table, "{u}.b").await?.unwrap();
                    assert_eq!(from.balance + to.balance, 200, "all that is read is of one state");
                    (from.balance, to.balance) = (from.balance - 1, to.balance + 1);
                    tx.write(&table, &from).await?;
                    tx.write(&table, &to).await?;
                    assert_eq!(tx.read(&table, "{u}.b").await?, Some(to));
                    Ok::<_, Error>(())
                });
                moved.await.unwrap();
            }
        }));
    }
    for moved in moves {
        moved.await.unwrap();
    }
    assert_eq!(tables[2].read("{u}.a").await.unwrap(), Some(account("{u}.a", 40)));
    assert_eq!(tables[1].read("{u}.b").await.unwrap(), Some(account("{u}.b", 160)));

    let other = nodes[0].create_table::<Account>("others").copies(Placement::Local).await.unwrap();
    for node in &nodes[..1] {
        let table = &tables[0];
        let crossing = node.transaction(async |tx| {
            for id in 0..20 {
                tx.write(table, &account(&id.to_string(), 0)).await?;
            }
            tx.write(&other, &account("o", 0)).await
        });
        assert!(matches!(crossing.await, Err(Error::CrossPartition(_))));
        let both = node.transaction(async |tx| {
            tx.update_counter(table, "{u}.a", "balance", 1).await?;
            tx.write(&other, &account("o", 0)).await
        });
        assert!(both.await.is_err());
        let both = node.transaction(async |tx| {
            tx.write(&other, &account("o", 0)).await?;
            tx.update_counter(table, "{u}.a", "balance", 1).await
        });
        assert!(both.await.is_err());
        assert_eq!((table.count().await.unwrap(), other.count().await.unwrap()), (2, 0));
        let aborted: Result<(), Error> = node
            .transaction(async |tx| {
                tx.delete(table, "{u}.a").await?;
                Err(Error::Aborted("by hand".to_owned()))
            })
            .await;
        assert!(aborted.is_err());
        let counted = node.transaction(async |tx| {
            assert!(!tx.insert_new(table, &account("{u}.a", 0)).await?);
            assert!(tx.insert_new(table, &account("{u}.c", 5)).await?);
            tx.delete_object(table, &account("{u}.c", 5)).await?;
            tx.update_counter(table, "{u}.a", "balance", 2).await
        });
        assert_eq!(counted.await.unwrap(), 42);
        assert_eq!(table.count().await.unwrap(), 2);
    }
    stop(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn every_node_hears_the_changes_of_all_partitions() {
    let nodes = cluster("partition_events", 3).await;
    let table = visits(&nodes[0], Kind::Set).await;
    let mut subscriptions = Vec::new();
    for node in &nodes {
        let mut changes = node.table::<Visit>("visits").unwrap().subscribe().unwrap();
        assert!(matches!(changes.recv().await.unwrap(), Some(Event::Lagged)), "all are followed");
        subscriptions.push(changes);
    }
    for id in 0..40 {
        table.write(&visit(id)).await.unwrap();
    }
    assert!(table.delete(&7).await.unwrap());
    for changes in &mut subscriptions {
        let (mut written, mut deleted) = (Vec::new(), 0);
        while written.len() < 40 || deleted < 1 {
            match changes.recv().await.unwrap().unwrap() {
                Event::Written { new, .. } => written.push(new.id),
                Event::Deleted { old, .. } => {
                    assert_eq!(old, visit(7));
                    deleted += 1;
                }
                other => panic!("{other:?}"),
            }
        }
        written.sort_unstable();
        assert_eq!(written, (0..40).collect::<Vec<_>>());
    }
    nodes[1].drop_table("visits").await.unwrap();
    for changes in &mut subscriptions {
        assert!(changes.recv().await.unwrap().is_none());
    }
    stop(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: `just slow` and CI run it"]
async fn a_partitioned_table_is_merged_while_in_use() {
    let nodes = cluster("united", 3).await;
    let table = visits(&nodes[0], Kind::OrderedSet).await;
    let rows: u32 = mnemon_testkit::scaled(600, 2_000);
    for id in 0..rows {
        table.write(&visit(id)).await.unwrap();
    }
    let mut count = u64::from(rows);
    for (placement, first) in [(Placement::All, 10_000), (Placement::Count(2), 200_000)] {
        let end = Arc::new(AtomicBool::new(false));
        let mut tasks = Vec::new();
        for (place, node) in (0..).zip(&nodes) {
            let table = node.table::<Visit>("visits").unwrap();
            tasks.push(tokio::spawn(use_table(table, first + place * 100_000, end.clone())));
        }
        nodes[0].place_table("visits", placement).await.unwrap();
        end.store(true, Ordering::SeqCst);
        for task in tasks {
            count += u64::from(task.await.unwrap());
        }
        for node in &nodes {
            let table = node.table::<Visit>("visits").unwrap();
            assert_eq!(table.count().await.unwrap(), count);
            assert_eq!(table.range(..2_u32).await.unwrap(), [visit(0), visit(1)]);
        }
        assert_eq!(nodes[0].table_names(), ["visits"]);
        if first == 10_000 {
            nodes[0].partition_table("visits", 4, 1).await.unwrap();
        }
    }
    stop(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn traversal_visits_each_key_of_a_partitioned_set_once() {
    let nodes = cluster("divided_walk", 2).await;
    let table = visits(&nodes[0], Kind::Set).await;
    for id in 0..40 {
        table.write(&visit(id)).await.unwrap();
    }
    let (mut met, mut key) = (Vec::new(), table.first::<u32>().await.unwrap());
    while let Some(at) = key {
        met.push(at);
        key = table.next(&at).await.unwrap();
    }
    met.sort_unstable();
    assert_eq!(met, (0..40).collect::<Vec<_>>());
    assert_eq!(table.fold(0, |count, _| count + 1).await.unwrap(), 40);
    let refused = table.range(1_u32..).await.unwrap_err();
    assert!(refused.to_string().contains("only an ordered_set"), "{refused}");
    stop(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_partitioned_table_is_transformed_completely_or_not_at_all() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Rated {
        id: u32,
        page: String,
        is_popular: bool,
    }
    let rated = |old: Visit| Rated { id: old.id, page: old.page, is_popular: old.times >= 90 };
    let nodes = cluster("transformed_partitions", 3).await;
    let table = visits(&nodes[0], Kind::OrderedSet).await;
    for id in 0..100 {
        table.write(&visit(id)).await.unwrap();
    }
    let changes_a_key = move |old: Visit| Rated { id: old.id.min(98), ..rated(old) };
    let refused = nodes[1].transform_table("visits", changes_a_key).await.unwrap_err();
    assert!(matches!(refused, Error::BadRecord { .. }), "{refused}");
    assert_eq!(table.range(0..100).await.unwrap(), (0..100).map(visit).collect::<Vec<_>>());

    let table = nodes[2].transform_table("visits", rated).await.unwrap();
    assert_eq!(table.range(0..100).await.unwrap(), (0..100).map(visit).map(rated).collect::<Vec<_>>());
    assert_eq!(table.index_read("page", "p1").await.unwrap().len(), 20);
    stop(nodes).await;
}
