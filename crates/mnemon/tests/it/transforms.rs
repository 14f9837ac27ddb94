//! Overlapping transformations of one table.

use mnemon::{Error, Node, Placement, Table};
use serde::{Deserialize, Serialize};

use crate::cluster::{cluster, stop};
use crate::node;

#[derive(Serialize, Deserialize)]
struct Euros {
    id: u32,
    euros: i64,
}

#[derive(Debug, Serialize, Deserialize)]
struct Cents {
    id: u32,
    cents: i64,
}

async fn create(node: &Node, name: &str, placement: Placement) {
    let table = node.create_table::<Euros>(name).copies(placement).await.unwrap();
    table.write(&Euros { id: 1, euros: 7 }).await.unwrap();
}

async fn migrate(node: &Node, name: &str) -> Result<Table<Cents>, Error> {
    node.transform_table(name, |old: Euros| Cents { id: old.id, cents: old.euros * 100 }).await
}

async fn cents(table: Result<Table<Cents>, Error>) -> i64 {
    table.unwrap().read(&1).await.unwrap().unwrap().cents
}

#[tokio::test]
async fn overlapping_transformations_convert_each_record_once() {
    let node = node().await;
    create(&node, "prices", Placement::Local).await;
    let (first, second) = tokio::join!(migrate(&node, "prices"), migrate(&node, "prices"));
    assert_eq!((cents(first).await, cents(second).await), (700, 700));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_transformation_that_waited_while_another_node_ran_it_is_not_repeated() {
    let nodes = cluster("transformed_once", 2).await;
    create(&nodes[0], "prices", Placement::All).await;
    create(&nodes[1], "other", Placement::Local).await;
    // A bulk load holds the second node's schema lock, so its transformation is queued.
    let bulk_load = nodes[1].catalog().bulk_load_in_place("other").await.unwrap();
    let (queued, first) = tokio::join!(migrate(&nodes[1], "prices"), async {
        while nodes[1].catalog().changes().is_empty() {
            tokio::task::yield_now().await;
        }
        let first = migrate(&nodes[0], "prices").await;
        drop(bulk_load);
        first
    });
    assert_eq!((cents(first).await, cents(queued).await), (700, 700));
    stop(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_that_transform_a_table_at_the_same_time_all_succeed() {
    let nodes = cluster("transformed_together", 3).await;
    for (name, placement) in [("of_all", Placement::All), ("of_three", Placement::Count(3))] {
        create(&nodes[0], name, placement).await;
        for node in &nodes {
            node.open_or_create::<Euros>(name).await.unwrap().read(&1).await.unwrap();
        }
        let all = tokio::join!(migrate(&nodes[0], name), migrate(&nodes[1], name), migrate(&nodes[2], name));
        assert_eq!([cents(all.0).await, cents(all.1).await, cents(all.2).await], [700; 3], "{name}");
    }
    stop(nodes).await;
}
