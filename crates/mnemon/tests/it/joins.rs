//! Typed joins across placements and in transactions.

use std::sync::atomic::{AtomicBool, Ordering};

use futures_util::TryStreamExt as _;
use mnemon::join::{avg, count, max, sum};
use mnemon::{Error, Placement, Record};
use serde::{Deserialize, Serialize};

use crate::cluster::{cluster, stop};
use crate::placements::{STRONG, define};

#[derive(Debug, PartialEq, Record, Serialize, Deserialize)]
struct User {
    id: u32,
    manager: Option<u32>,
}

#[derive(Debug, PartialEq, Record, Serialize, Deserialize)]
struct Order {
    id: u32,
    user: u32,
}

#[tokio::test]
async fn a_join_of_three_tables_streams_records_and_aggregates() {
    let node = crate::node().await;
    let users = node.define::<User>("users").await.unwrap();
    let orders = node.define::<Order>("orders").await.unwrap();
    for (id, manager) in [(1, None), (2, Some(1))] {
        users.write(&User { id, manager }).await.unwrap();
        orders.write(&Order { id, user: id }).await.unwrap();
    }
    let join = orders.join(&users, Order::USER, User::ID).join(&users, User::MANAGER, User::ID);
    let sorted = join.clone().order_by(User::ID.of::<2>());
    let rows: Vec<_> = sorted.stream().try_collect().await.unwrap();
    assert_eq!(
        rows,
        [(Order { id: 2, user: 2 }, User { id: 2, manager: Some(1) }, User { id: 1, manager: None })]
    );
    let totals = join.select((count(), sum(Order::ID), max(Order::ID), avg(Order::ID)));
    assert_eq!(totals.all().await.unwrap(), [(1, 2, Some(2), Some(2.0))]);
    assert_eq!(totals.clone().filter(Order::ID.gt(9)).all().await.unwrap(), [(0, 0, None, None)]);
    assert!(matches!(totals.on(Order::ID, Order::USER).explain(), Err(Error::BadQuery(_))));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_join_sees_its_transactions_writes_and_conflicts_with_new_matches() {
    let nodes = cluster("joins", 2).await;
    let users = nodes[1].define::<User>("users").copies(Placement::All).await.unwrap();
    users.write(&User { id: 1, manager: None }).await.unwrap();
    for placement in STRONG {
        let orders = define::<Order>(&nodes[1], placement).index("user").await.unwrap();
        let join = users.join(&orders, User::ID, Order::USER).select((Order::ID,)).order_by(Order::ID);
        let has_interfered = AtomicBool::new(false);
        let found = nodes[1].transaction(async |tx| {
            tx.write(&orders, &Order { id: 1, user: 1 }).await?;
            let found = tx.join(&join).await?;
            if !has_interfered.swap(true, Ordering::Relaxed) {
                assert_eq!(found, [(1,)], "{placement}");
                orders.write(&Order { id: 2, user: 1 }).await?;
            }
            Ok::<_, Error>(found)
        });
        assert_eq!(found.await.unwrap(), [(1,), (2,)], "{placement}");
        assert_eq!(join.all().await.unwrap(), [(1,), (2,)], "{placement}");
    }
    stop(nodes).await;
}

#[tokio::test]
async fn a_sorted_join_holds_one_page_however_many_partitions_send_one() {
    let nodes = cluster("sorted_pages", 1).await;
    let users = nodes[0].define::<User>("users").ram().await.unwrap();
    let orders = nodes[0]
        .define::<Order>("orders")
        .index("user")
        .ram()
        .partitioned(16)
        .copies(Placement::Count(1))
        .await
        .unwrap();
    users.write(&User { id: 799, manager: None }).await.unwrap();
    let write = async |id| orders.write(&Order { id, user: id }).await;
    futures_util::future::try_join_all((0..800).map(write)).await.unwrap();
    let join = orders.join(&users, Order::ID, User::ID).select((Order::ID,)).order_by(Order::USER).limit(1);
    assert_eq!(join.max_bytes(3_000).all().await, Ok(vec![(799,)]));
    stop(nodes).await;
}
