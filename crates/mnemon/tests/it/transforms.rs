//! Overlapping transformations of one table.

use std::sync::atomic::{AtomicU32, Ordering};

use mnemon::{Error, Node, Placement, Table};
use serde::{Deserialize, Serialize};

use crate::cluster::{cluster, stop};
use crate::node;
use crate::remote::on;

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

/// `Euros` with new fields.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Taxed {
    id: u32,
    #[serde(default = "standard_rate")]
    rate: u32,
    euros: i64,
    note: Option<String>,
}

fn standard_rate() -> u32 {
    19
}

fn taxed(id: u32, euros: i64) -> Taxed {
    Taxed { id, rate: standard_rate(), euros, note: None }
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

#[tokio::test(flavor = "multi_thread")]
async fn a_node_without_a_replica_adds_fields_and_opens_a_transformed_table() {
    let nodes = cluster("fields_without_replica", 2).await;
    let (near, far) = (&nodes[0], &nodes[1]);
    create(near, "prices", on(&["n1"])).await;
    check_refused_fields(far, "prices").await;
    let open = async |node: &Node, name: &str| node.open_or_create::<Taxed>(name).await.unwrap();
    let (first, second) = tokio::join!(open(far, "prices"), open(far, "prices"));
    assert!(first.untyped().is_remote());
    for table in [first, second, open(near, "prices").await] {
        assert_eq!(table.read(&1).await, Ok(Some(taxed(1, 7))));
    }

    near.create_table::<Euros>("empty").copies(on(&["n1"])).await.unwrap();
    assert_eq!(open(far, "empty").await.schema().attribute_names(), ["id", "euros", "rate", "note"]);

    // The first write races with the change. If it is acknowledged, its record must get the defaults.
    let old = near.create_table::<Euros>("raced").copies(on(&["n1"])).await.unwrap();
    let (new, written) = tokio::join!(open(far, "raced"), old.write(&Euros { id: 1, euros: 7 }));
    assert_eq!(new.read(&1).await, Ok(written.ok().map(|()| taxed(1, 7))));

    // The names stay the same, so only the records show whether they have been converted.
    create(near, "texts", on(&["n1"])).await;
    let to_text = |(id, euros): (u32, i64)| (id, euros.to_string());
    assert!(matches!(far.transform_table("texts", to_text).await, Err(Error::NoCopy { .. })));
    for node in [near, far] {
        let texts = node.transform_table("texts", to_text).await.unwrap();
        assert_eq!(texts.read(&1).await, Ok(Some((1, "7".to_owned()))));
    }
    stop(nodes).await;
}

/// Checks that a node without a replica refuses fields without a constant default, and changes nothing.
async fn check_refused_fields(node: &Node, name: &str) {
    #[derive(Serialize, Deserialize)]
    struct Required {
        id: u32,
        euros: i64,
        rate: u32,
    }
    #[derive(Serialize, Deserialize)]
    struct Numbered {
        id: u32,
        euros: i64,
        #[serde(default = "next_serial")]
        serial: u32,
    }
    fn next_serial() -> u32 {
        static NEXT: AtomicU32 = AtomicU32::new(0);
        NEXT.fetch_add(1, Ordering::Relaxed)
    }
    assert!(matches!(node.open_or_create::<Required>(name).await, Err(Error::BadSchema(_))));
    assert!(matches!(node.open_or_create::<Numbered>(name).await, Err(Error::NoCopy { .. })));
    let old = node.open_or_create::<Euros>(name).await.unwrap();
    assert_eq!(old.read(&1).await.unwrap().unwrap().euros, 7);
    old.write(&Euros { id: 2, euros: 8 }).await.unwrap();
}
