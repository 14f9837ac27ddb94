//! Unique and composite indexes.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::future::join_all;
use mnemon::backup::{Mode, RestorePlan};
use mnemon::query::Plan;
use mnemon::testing::TestCluster;
use mnemon::{Durability, Error, IndexSpec, Node, Placement, Record, Storage, Table};
use mnemon_store::{IndexId, SchemaChange};
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Record, Serialize, Deserialize)]
#[index(hall, number)]
struct Seat {
    id: i64,
    #[unique]
    ticket: Option<i64>,
    hall: String,
    number: i64,
}

fn seat(id: i64, ticket: impl Into<Option<i64>>) -> Seat {
    Seat { id, ticket: ticket.into(), hall: format!("h{}", id % 3), number: -id }
}

#[track_caller]
fn assert_duplicate<T: std::fmt::Debug>(result: Result<T, Error>, index: &str) {
    assert_eq!(result.unwrap_err(), Error::Duplicate { table: "seats".into(), index: index.into() });
}

async fn write_all(node: &Node, seats: &Table<Seat>, all: &[Seat]) -> Result<(), Error> {
    node.transaction(async |transaction| {
        for seat in all {
            transaction.write(seats, seat).await?;
        }
        Ok(())
    })
    .await
}

async fn give_all_the_same_ticket(node: &Node) -> Result<(), Error> {
    node.transform_table("seats", |seat: Seat| Seat { ticket: Some(0), ..seat }).await.map(drop)
}

#[tokio::test]
async fn every_kind_of_write_keeps_values_unique_on_every_storage() {
    for storage in [Storage::Ram, Storage::Disc, Storage::DiscOnly] {
        let data = crate::directory(&format!("unique-{storage}"));
        let node = Node::builder().data(&data).start().await.unwrap();
        let seats = node.define::<Seat>("seats");
        let seats = match storage {
            Storage::Ram => seats.ram(),
            Storage::Disc => seats.disc(Durability::Commit),
            _ => seats.disc_only(Durability::Commit),
        };
        let seats = seats.await.unwrap();
        write_all(&node, &seats, &[seat(1, 10), seat(2, 20), seat(3, None), seat(4, None)]).await.unwrap();
        seats.write(&seat(1, 10)).await.unwrap();
        assert_duplicate(seats.write(&seat(5, 10)).await, "ticket");
        assert_duplicate(seats.update_counter(&1, "ticket", 10).await, "ticket");
        assert_duplicate(write_all(&node, &seats, &[seat(5, 50), seat(6, 50)]).await, "ticket");
        assert_duplicate(give_all_the_same_ticket(&node).await, "ticket");
        assert_duplicate(node.add_unique_index("seats", "hall").await, "hall");
        write_all(&node, &seats, &[seat(1, 20), seat(2, 10)]).await.unwrap();
        assert_eq!(seats.index_read("ticket", &10).await.unwrap(), [seat(2, 10)]);
        node.add_unique_index("seats", "hall+number").await.unwrap();
        node.shutdown().await;
        drop((node, seats));

        let node = Node::builder().data(&data).start().await.unwrap();
        let seats = node.define::<Seat>("seats").await.unwrap();
        assert_eq!(seats.size(), if storage == Storage::Ram { 0 } else { 4 });
        seats.write(&seat(1, 20)).await.unwrap();
        assert_duplicate(seats.write(&seat(5, 20)).await, "ticket");
        assert_duplicate(seats.write(&Seat { id: 5, ..seat(1, 50) }).await, "hall+number");
        node.drop_index("seats", "ticket").await.unwrap();
        seats.write(&seat(7, 20)).await.unwrap();
        node.shutdown().await;
    }
}

#[tokio::test]
async fn an_expired_record_releases_its_value() {
    let (node, clock) = crate::node_at(1_000).await;
    let seats = node.define::<Seat>("seats").await.unwrap();
    seats.write_with_ttl(&seat(1, 10), Duration::from_secs(1)).await.unwrap();
    assert_duplicate(seats.write(&seat(2, 10)).await, "ticket");
    clock.advance(1_000);
    seats.write(&seat(2, 10)).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_composite_index_returns_a_range_in_its_order_also_across_partitions() {
    let cluster = TestCluster::start(1).await.unwrap();
    let local = cluster[0].define::<Seat>("seats").await.unwrap();
    let parts = cluster[0].open_or_create::<Seat>("parts").index("hall+number");
    let parts = parts.copies(Placement::Count(1)).partitioned(4).await.unwrap();
    let filter = || Seat::HALL.eq("h1").and(Seat::NUMBER.gt(-13));
    for seats in [&local, &parts] {
        for id in 0..20 {
            seats.write(&seat(id, id)).await.unwrap();
        }
        assert_eq!(seats.find().filter(filter()).all().await.unwrap(), [10, 7, 4, 1].map(|id| seat(id, id)));
        assert_eq!(seats.find().filter(Seat::NUMBER.eq(-3)).all().await.unwrap(), [seat(3, 3)]);
    }
    let plan = |filter: mnemon::Filter<Seat>| {
        local.untyped().local().unwrap().plan(&filter.to_query(&local).unwrap())
    };
    assert!(matches!(plan(filter()), Plan::Index { attribute: 2, .. }));
    assert_ne!(plan(filter()), plan(Seat::HALL.eq("h1")), "the second attribute narrows the range");
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: `just slow` and CI run it"]
async fn values_stay_unique_through_all_nodes_while_the_table_moves() {
    const SEATS: i64 = 6_000;
    let mut cluster = TestCluster::start(3).await.unwrap();
    let mut tables = Vec::new();
    for node in 0..3 {
        tables.push(cluster[node].define::<Seat>("seats").copies(Placement::Count(2)).await.unwrap());
    }
    let claims = (1..).zip(&tables).map(async |(id, seats)| seats.write(&seat(-id, -1)).await);
    let refused = Vec::from_iter(join_all(claims).await.into_iter().filter(Result::is_err));
    assert_eq!(refused.len(), 2);
    refused.into_iter().for_each(|refused| assert_duplicate(refused, "ticket"));

    // The rows span several pages, so the copy sees one ticket on two seats.
    let shifted = |step, by| {
        let ids = (0..SEATS).step_by(step);
        Vec::from_iter(ids.map(|id| seat(id, (id + by * step as i64) % SEATS)))
    };
    write_all(&cluster[0], &tables[0], &shifted(1, 0)).await.unwrap();
    let is_done = AtomicBool::new(false);
    let rotate = async {
        for by in (1..).take_while(|_| !is_done.load(Ordering::SeqCst)) {
            write_all(&cluster[0], &tables[0], &shifted(200, by)).await.unwrap();
        }
    };
    let place = async {
        cluster[1].place_table("seats", Placement::All).await.unwrap();
        is_done.store(true, Ordering::SeqCst);
    };
    tokio::join!(rotate, place);
    assert_duplicate(give_all_the_same_ticket(&cluster[2]).await, "ticket");
    assert_duplicate(cluster[2].add_unique_index("seats", "hall").await, "hall");

    cluster.restart_all().await.unwrap();
    let seats = cluster[2].define::<Seat>("seats").await.unwrap();
    assert_eq!(seats.count().await.unwrap(), SEATS as u64 + 1);
    assert_duplicate(seats.write(&seat(SEATS, 200)).await, "ticket");
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: `just slow` and CI run it"]
async fn values_are_unique_across_partitions() {
    let mut cluster = TestCluster::start(3).await.unwrap();
    let mut tables = Vec::new();
    for node in 0..3 {
        tables.push(
            cluster[node].define::<Seat>("seats").copies(Placement::Count(2)).partitioned(12).await.unwrap(),
        );
    }
    for ticket in 100..110 {
        let claims =
            (0..9).map(async |id| tables[id % 3].write(&seat(ticket * 10 + id as i64, ticket)).await);
        let refused = Vec::from_iter(join_all(claims).await.into_iter().filter(Result::is_err));
        assert_eq!(refused.len(), 8);
        refused.into_iter().for_each(|refused| assert_duplicate(refused, "ticket"));
    }
    for (node, seats) in tables.iter().enumerate().map(|(node, seats)| (&cluster[node], seats)) {
        seats.clear().await.unwrap();
        write_all(node, seats, &[seat(1, 10), seat(2, 20), seat(3, None), seat(4, None)]).await.unwrap();
        seats.write(&seat(1, 10)).await.unwrap();
        assert_eq!(seats.insert_new(&seat(1, 20)).await, Ok(false));
        assert_duplicate(seats.insert_new(&seat(5, 10)).await, "ticket");
        assert_duplicate(seats.update_counter(&1, "ticket", 10).await, "ticket");
        for id in 6..12 {
            assert_duplicate(write_all(node, seats, &[seat(5, 50), seat(id, 50)]).await, "ticket");
            assert_duplicate(write_all(node, seats, &[seat(5, 50), seat(id, 20)]).await, "ticket");
        }
        write_all(node, seats, &[seat(1, 20), seat(2, 10)]).await.unwrap();
        assert_eq!(seats.update_counter(&1, "ticket", 1).await, Ok(21));
        seats.write(&seat(3, 20)).await.unwrap();
    }
    let (node, seats) = (&cluster[0], &tables[1]);
    assert_duplicate(give_all_the_same_ticket(node).await, "ticket");
    assert_duplicate(node.add_unique_index("seats", "hall").await, "hall");
    node.add_unique_index("seats", "hall+number").await.unwrap();
    node.drop_index("seats", "ticket").await.unwrap();
    seats.write(&seat(7, 20)).await.unwrap();

    cluster.restart_all().await.unwrap();
    let seats = cluster[2].open_or_create::<Seat>("seats").await.unwrap();
    assert_duplicate(seats.write(&Seat { id: 5, ..seat(1, 50) }).await, "hall+number");
    assert_eq!(seats.count().await, Ok(5));
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_duplicate_that_comes_from_a_stale_read_is_retried() {
    let cluster = TestCluster::start(2).await.unwrap();
    let seats = cluster[0].define::<Seat>("seats").copies(Placement::Count(1)).partitioned(4).await.unwrap();
    seats.write(&seat(0, 0)).await.unwrap();
    let numbered = cluster[0].transaction(async |transaction| {
        let step = transaction.read(&seats, &0).await?.and_then(|first| first.ticket).unwrap();
        for id in 1..12_i64 {
            transaction.write(&seats, &seat(id, 100 + id * step)).await?;
        }
        if step == 0 {
            seats.write(&seat(0, 1)).await?;
        }
        Ok::<_, Error>(step)
    });
    assert_eq!(numbered.await, Ok(1));
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn indexes_that_several_nodes_add_at_once_all_exist() {
    let cluster = TestCluster::start(3).await.unwrap();
    let seats = cluster[0].open_or_create::<Seat>("seats").copies(Placement::All).await.unwrap();
    let names = ["ticket", "hall", "number"];
    let added = join_all((0..3).map(|node| cluster[node].add_index("seats", names[node]))).await;
    assert_eq!(added, [Ok(()), Ok(()), Ok(())]);
    seats.count().await.unwrap();
    assert_eq!(seats.schema().index_specs(), names.map(|name| IndexSpec::new(name, false)));
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_with_duplicates_leaves_the_table_unchanged() {
    for copies in [Placement::Local, Placement::All] {
        let mut cluster = TestCluster::start(1).await.unwrap();
        let node = cluster[0].clone();
        let seats =
            node.open_or_create::<Seat>("seats").disc(Durability::Commit).copies(copies).await.unwrap();
        for (backup, second) in [("same", 10), ("distinct", 20)] {
            write_all(&node, &seats, &[seat(1, 10), seat(2, second)]).await.unwrap();
            node.backup(Some(backup), Some(&["seats"])).await.unwrap();
        }
        node.add_unique_index("seats", "ticket").await.unwrap();
        for (mode, third) in [(Mode::Keep, Some(seat(3, 30))), (Mode::Clear, None)] {
            let restore = |backup| node.restore(backup, RestorePlan::only(["seats"], mode));
            assert!(restore("same").await.unwrap_err().to_string().contains("must be unique"));
            assert_eq!(seats.read(&2).await.unwrap(), Some(seat(2, 20)));
            write_all(&node, &seats, &[seat(1, 20), seat(2, 10), seat(3, 30)]).await.unwrap();
            restore("distinct").await.unwrap();
            assert_eq!(seats.read(&3).await.unwrap(), third);
        }
        drop((node, seats));
        cluster.restart_all().await.unwrap();
        assert_duplicate(cluster[0].table("seats").unwrap().write(&seat(1, 20)).await, "ticket");
        cluster.shutdown().await;
    }
}

#[tokio::test]
async fn a_migration_that_violates_a_declared_index_is_not_applied() {
    let node = crate::node().await;
    let old = node.create_table::<Seat>("seats").await.unwrap();
    write_all(&node, &old, &[seat(1, 10), seat(2, 20)]).await.unwrap();
    let migrated = node.define::<Seat>("seats").migration("reset", |old: Seat| seat(old.id, 0));
    assert_duplicate(migrated.await, "ticket");
    assert_eq!(old.read(&2).await.unwrap(), Some(seat(2, 20)));
}

#[tokio::test]
async fn a_unique_index_that_a_crash_kept_out_of_the_schema_is_not_enforced() {
    for rows in [0, 1] {
        let data = crate::directory(&format!("stray-unique-{rows}"));
        let node = Node::builder().data(&data).start().await.unwrap();
        let seats = node.create_table::<Seat>("seats").disc(Durability::Commit).await.unwrap();
        // The first step of `add_unique_index`.
        let (table, index) = (seats.untyped().id(), IndexId::new(&[1], true).unwrap());
        node.catalog().local_store().change_schema(&SchemaChange::AddIndex { table, index }).unwrap();
        write_all(&node, &seats, &[seat(1, 10)][..rows]).await.unwrap();
        let both = [seat(1, 10), seat(2, 10)];
        assert_duplicate(write_all(&node, &seats, &both).await, "ticket");
        node.shutdown().await;

        let node = Node::builder().data(&data).start().await.unwrap();
        write_all(&node, &node.table("seats").unwrap(), &both).await.unwrap();
        node.shutdown().await;
    }
}
