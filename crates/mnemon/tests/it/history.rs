//! Feeds, consumers, watched queries and earlier versions, on each placement.

use std::time::Duration;

use mnemon::backup::{Mode, Moment, RestorePlan};
use mnemon::history::{Cursor, Feed, History, Update};
use mnemon::{Cause, Error, Kind, Node, Placement, Record, Table};
use serde::{Deserialize, Serialize};

use crate::cluster::{cluster_with, stop};
use crate::placements::{EVENTUAL, STRONG, define};
use crate::remote::on;
use crate::remote_commands::Client;

#[derive(Clone, Debug, PartialEq, Record, Serialize, Deserialize)]
struct Stock {
    id: u32,
    count: i64,
}

const fn stock(id: u32, count: i64) -> Stock {
    Stock { id, count }
}

async fn two_nodes(name: &str) -> Vec<Node> {
    cluster_with(name, 2, |builder| builder.resp(([127, 0, 0, 1], 0).into()).password("operator")).await
}

/// The next changes as `(id, old count, new count)`.
async fn take(feed: &mut Feed<Stock>, count: usize) -> Vec<(u32, Option<i64>, Option<i64>)> {
    let mut all = Vec::new();
    while all.len() < count {
        for change in feed.next().await.unwrap().changes {
            let [old, new] = [change.old.first(), change.new.first()];
            all.push((old.or(new).unwrap().id, old.map(|of| of.count), new.map(|of| of.count)));
        }
    }
    all
}

async fn with_history(node: &Node, placement: &str) -> Table<Stock> {
    let table = define::<Stock>(node, placement).await.unwrap();
    assert!(matches!(table.feed(Cursor::now()).await, Err(Error::NoHistory(_))), "{placement}");
    node.set_history(placement, History::default()).await.unwrap();
    table
}

#[tokio::test(flavor = "multi_thread")]
async fn a_feed_begins_with_a_snapshot_and_has_whole_transactions_on_each_placement() {
    let nodes = two_nodes("history_placements").await;
    let node = &nodes[1];
    for name in ["local"].into_iter().chain(STRONG) {
        let table = &with_history(node, name).await;
        for id in 1..=5 {
            table.write(&stock(id, 1)).await.unwrap();
        }
        let mut feed = table.feed(Cursor::snapshot()).await.unwrap().batch_size(2);
        let mut rows = take(&mut feed, 1).await;
        let rewrite = async |tx: mnemon::Transaction| {
            for id in 1..=5 {
                tx.write(table, &stock(id, 2)).await?;
                tx.write(table, &stock(id, 3)).await?;
            }
            Ok::<_, Error>(())
        };
        node.transaction(rewrite).await.unwrap();
        table.delete(&4).await.unwrap();
        let missing = 5 - rows.len();
        rows.extend(take(&mut feed, missing).await);
        rows.sort_unstable();
        assert_eq!(rows, Vec::from_iter((1..=5).map(|id| (id, None, Some(1)))), "{name}");
        assert_eq!(
            take(&mut feed, 1).await,
            Vec::from_iter((1..=5).map(|id| (id, Some(1), Some(3)))),
            "{name}"
        );
        assert_eq!(
            take(&mut table.feed(feed.cursor().to_string()).await.unwrap(), 1).await,
            [(4, Some(3), None)]
        );
        let causes = Vec::from_iter(table.versions(&4).await.unwrap().iter().map(|change| change.cause));
        assert_eq!(causes, [Cause::Delete, Cause::Write, Cause::Write], "{name}");
        assert!(matches!(table.feed("nonsense").await, Err(Error::BadCursor { .. })), "{name}");
    }
    for name in EVENTUAL {
        drop(define::<Stock>(node, name).await.unwrap());
        assert!(matches!(node.set_history(name, History::default()).await, Err(Error::Unsupported { .. })));
    }
    stop(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cursor_outlasts_moves_and_repartitioning_but_not_a_transformation() {
    let nodes = two_nodes("history_moves").await;
    let (node, mut client) = (&nodes[1], Client::connect(&nodes[1], 0).await);
    let table = with_history(node, "local").await;
    let mut feed = table.feed(Cursor::now()).await.unwrap();
    let moves = [
        "STORAGE local disc_only",
        "PLACE local COPIES all",
        "PLACE local PARTITIONS 3 COPIES 1",
        "PLACE local PARTITIONS 2 COPIES 2",
        "PLACE local COPIES n1",
        "ADDINDEX local count UNIQUE",
    ];
    let mut expected = Vec::new();
    for (id, command) in (1..).zip(moves) {
        table.write(&stock(id, id.into())).await.unwrap();
        expected.push((id, None, Some(id.into())));
        client.check(&[(format!("T.{command}").as_str(), "OK")]).await;
    }
    table.delete(&1).await.unwrap();
    expected.push((1, Some(1), None));
    assert_eq!(take(&mut feed, expected.len()).await, expected);
    node.transform_table("local", |old: Stock| stock(old.id, -old.count)).await.unwrap();
    assert!(matches!(feed.next().await, Err(Error::HistoryLost { .. })));
    stop(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_consumer_takes_effect_once_and_a_stale_ack_discards_its_transaction() {
    let nodes = two_nodes("history_consumers").await;
    let (node, mut client) = (&nodes[1], Client::connect(&nodes[1], 0).await);
    let source = with_history(node, "partitioned").await;
    for (id, name) in (1..).zip(["all", "remote"]) {
        let totals = &define::<Stock>(node, name).await.unwrap();
        let consumer = source.consumer(name, Cursor::now()).await.unwrap();
        source.write(&stock(id, 1)).await.unwrap();
        let batch = &consumer.next().await.unwrap();
        let count = |total| {
            node.transaction(move |tx| async move {
                tx.write(totals, &stock(0, total)).await?;
                tx.ack(batch).await
            })
        };
        assert_eq!(count(1).await, Ok(()));
        assert!(matches!(count(2).await, Err(Error::ConsumerMoved { .. })));

        source.delete(&id).await.unwrap();
        let (from, to) = (&batch.cursor, consumer.next().await.unwrap().cursor);
        for (total, reply) in [(3, "OK"), (4, "CONSUMERMOVED")] {
            let (write, ack) =
                (format!("T.WRITE {name} [0,{total}]"), format!("T.ACK partitioned {name} {from} {to}"));
            client.check(&[("MULTI", "OK"), (write.as_str(), "QUEUED"), (ack.as_str(), "QUEUED")]).await;
            client.send("EXEC").await;
            let answer = client.reply().await;
            assert!(answer.contains(reply), "{name}: {answer}");
            assert_eq!(totals.read(&0).await, Ok(Some(stock(0, 3))), "{name}");
        }
    }
    stop(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn tables_in_different_groups_are_restored_to_one_stamp() {
    let nodes = two_nodes("history_undo").await;
    let node = &nodes[1];
    let tables = &[with_history(node, "partitioned").await, with_history(node, "all").await];
    node.place_table("all", on(&["n1"])).await.unwrap();
    for count in 1..=3 {
        let transfer = async |tx: mnemon::Transaction| {
            tx.write(&tables[0], &stock(1, count)).await?;
            tx.write(&tables[1], &stock(1, -count)).await
        };
        node.transaction(transfer).await.unwrap();
    }
    tables[0].clear().await.unwrap();
    let at = tables[1].versions(&1).await.unwrap()[1].stamp.to_string();
    let past = node.backups().create_at(Moment { at, tables: None }).await.unwrap();
    node.restore(&past.name, RestorePlan::all(Mode::Clear)).await.unwrap();
    assert_eq!(
        [tables[0].read(&1).await, tables[1].read(&1).await],
        [Ok(Some(stock(1, 2))), Ok(Some(stock(1, -2)))]
    );
    let early =
        node.backups().create_at(Moment { at: "2020-01-01T00:00:00Z".to_owned(), tables: None }).await;
    assert!(early.unwrap_err().to_string().contains("partitioned: 20"));
    stop(nodes).await;
}

#[tokio::test]
async fn a_watch_reports_the_records_that_enter_change_and_leave() {
    let node = Node::builder().start().await.unwrap();
    for kind in [Kind::Set, Kind::Bag] {
        let table: Table<Stock> = node.open_or_create(kind.as_str()).kind(kind).await.unwrap();
        node.set_history(kind.as_str(), History::default()).await.unwrap();
        table.write(&stock(1, 0)).await.unwrap();
        table.write(&stock(2, 9)).await.unwrap();
        let mut low = table.find().filter(Stock::COUNT.lt(5)).watch().await.unwrap();
        assert_eq!(low.next().await, Ok(Update::Records(vec![stock(1, 0)])));
        for record in [stock(3, 8), stock(2, 1), stock(2, 2)] {
            table.write(&record).await.unwrap();
        }
        table.delete(&1).await.unwrap();
        let second = match kind {
            Kind::Bag => Update::Entered(stock(2, 2)),
            _ => Update::Changed { old: stock(2, 1), new: stock(2, 2) },
        };
        for update in [Update::Entered(stock(2, 1)), second, Update::Left(stock(1, 0))] {
            assert_eq!(low.next().await, Ok(update), "{kind:?}");
        }
        assert!(matches!(table.find().limit(1).watch().await, Err(Error::BadQuery(_))));
    }
}

#[tokio::test]
async fn trimming_loses_a_slow_reader_but_never_an_idle_one() {
    let node = Node::builder().start().await.unwrap();
    let table: Table<Stock> = node.open_or_create("t").copies(Placement::Local).ram().await.unwrap();
    node.set_history("t", History::default().max_bytes(2_000)).await.unwrap();
    let (mut slow, mut current) =
        (table.feed(Cursor::now()).await.unwrap(), table.feed(Cursor::now()).await.unwrap());
    for count in 0..50 {
        table.write(&stock(1, count)).await.unwrap();
        assert_eq!(take(&mut current, 1).await[0].2, Some(count));
    }
    assert!(matches!(slow.next().await, Err(Error::HistoryLost { .. })));
    node.set_history("t", History::default().max_bytes(1)).await.unwrap();
    assert!(table.versions(&1).await.unwrap().is_empty());
    node.set_history("t", History::default()).await.unwrap();
    table.write_with_ttl(&stock(2, 7), Duration::from_millis(1)).await.unwrap();
    assert_eq!(take(&mut current, 2).await, [(2, None, Some(7)), (2, Some(7), None)]);
    assert_eq!(table.versions(&2).await.unwrap()[0].cause, Cause::Expired);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_watch_fails_if_the_history_is_too_short_for_a_scan() {
    let node = Node::builder().start().await.unwrap();
    let table: Table<Stock> = node.open_or_create("t").copies(Placement::Local).ram().await.unwrap();
    for id in 0..5_000 {
        table.write(&stock(id, 1)).await.unwrap();
    }
    node.set_history("t", History::default().max_bytes(1)).await.unwrap();
    let mut watch = table.find().watch().await.unwrap();
    let writer = tokio::spawn(async move {
        while table.write(&stock(0, 2)).await.is_ok() {
            tokio::task::yield_now().await;
        }
    });
    // A scan succeeds if the writer happens to pause.
    let error = loop {
        if let Err(error) = watch.next().await {
            break error;
        }
    };
    writer.abort();
    assert!(matches!(error, Error::HistoryLost { .. }), "{error}");
}
