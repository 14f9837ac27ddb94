//! Transformations and new fields, on replicated tables and from several callers at once.

use std::cell::Cell;

use mnemon::{Consistency, Error, Kind, Node, Placement, Table};
use serde::{Deserialize, Serialize};

use crate::cluster::{cluster, cluster_with, stop};
use crate::node;
use crate::placements::{STRONG, define};
use crate::remote::on;
use crate::remote_commands::Client;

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

/// `Euros` with a new field that has no default.
#[derive(Serialize, Deserialize)]
struct Required {
    id: u32,
    euros: i64,
    rate: u32,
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
    // The first transformation is held until the second node has planned its own.
    let (resume, held) = std::sync::mpsc::channel::<()>();
    let first = nodes[0].transform_table("prices", move |old: Euros| {
        held.recv().unwrap_err();
        Cents { id: old.id, cents: old.euros * 100 }
    });
    let (first, queued) = tokio::join!(first, async {
        while nodes[1].catalog().admin().changes().is_empty() {
            tokio::task::yield_now().await;
        }
        tokio::join!(biased; migrate(&nodes[1], "prices"), async { drop(resume) }).0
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
async fn a_node_without_a_replica_adds_fields_and_transforms_a_table() {
    let nodes = cluster("fields_without_replica", 2).await;
    let (near, far) = (&nodes[0], &nodes[1]);
    create(near, "prices", on(&["n1"])).await;
    assert!(matches!(far.open_or_create::<Required>("prices").await, Err(Error::BadSchema(_))));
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
    for node in [far, near] {
        let texts = node.transform_table("texts", to_text).await.unwrap();
        assert_eq!(texts.read(&1).await, Ok(Some((1, "7".to_owned()))));
    }
    stop(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: `just slow` and CI run it"]
async fn eventual_tables_get_new_fields_on_all_nodes() {
    let nodes = cluster("eventual_fields", 3).await;
    let eventual = |name| nodes[0].create_table::<Euros>(name).consistency(Consistency::Eventual);
    let partitioned = eventual("partitioned").partitioned(4).copies(Placement::Count(2));
    for (table, rows) in [
        (eventual("empty"), 0),
        (eventual("whole"), 9),
        (eventual("bag").kind(Kind::Bag), 9),
        (partitioned, 9),
    ] {
        let old = table.await.unwrap();
        for id in 0..rows {
            old.write(&Euros { id, euros: 7 }).await.unwrap();
        }
        assert!(matches!(nodes[1].open_or_create::<Required>(old.name()).await, Err(Error::BadSchema(_))));
        let open = async |node: &Node| node.open_or_create::<Taxed>(old.name()).index("rate").await.unwrap();
        let tables: [_; 3] = tokio::join!(open(&nodes[0]), open(&nodes[1]), open(&nodes[2])).into();
        tables[2].write(&taxed(rows, 7)).await.unwrap();
        // `wait_for_all_copies` would skip a replica that has just refused a record with the new attributes.
        for table in tables {
            let converged = async {
                loop {
                    let found = table.index_read("rate", &standard_rate()).await.unwrap();
                    if found.len() > rows as usize {
                        return found;
                    }
                    tokio::task::yield_now().await;
                }
            };
            let mut found = tokio::time::timeout(std::time::Duration::from_secs(30), converged)
                .await
                .expect("the replicas converge");
            found.sort_by_key(|record| record.id);
            assert_eq!(found, Vec::from_iter((0..=rows).map(|id| taxed(id, 7))), "{}", old.name());
        }
    }
    // A record that a counter creates has the defaults too.
    let table = nodes[0].table::<Taxed>("whole").unwrap();
    table.update_counter(&99, "euros", 3).await.unwrap();
    assert_eq!(table.read(&99).await, Ok(Some(taxed(99, 3))));
    stop(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_transformation_is_cancelled_from_another_node() {
    let nodes = cluster("transform_cancelled", 2).await;
    create(&nodes[0], "prices", on(&["n1"])).await;
    let (resume, held) = std::sync::mpsc::channel::<()>();
    let transform = nodes[1].transform_table("prices", move |old: Euros| {
        held.recv().unwrap_err();
        Cents { id: old.id, cents: 0 }
    });
    let (transformed, cancelled) = tokio::join!(transform, async {
        while nodes[0].catalog().admin().changes().iter().all(|change| change.phase != "transforming") {
            tokio::task::yield_now().await;
        }
        nodes[0].catalog().admin().cancel_change("prices").await
    });
    drop(resume);
    assert!(matches!((transformed, cancelled), (Err(Error::Cancelled(_)), Ok(true))));
    assert_eq!(cents(migrate(&nodes[1], "prices").await).await, 700);
    stop(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn no_write_is_refused_or_lost_while_a_table_is_transformed() {
    const PIPELINED: usize = 8;
    let nodes = cluster_with("transform_writers", 2, |node| {
        node.resp(([127, 0, 0, 1], 0).into()).password("operator")
    })
    .await;
    let (mut writer, mut operator) =
        (Client::connect(&nodes[1], 0).await, Client::connect(&nodes[1], 0).await);
    for name in ["local"].into_iter().chain(STRONG) {
        let table = define::<Euros>(&nodes[1], name).await.unwrap();
        table.write(&Euros { id: 1, euros: 0 }).await.unwrap();
        table.write(&Euros { id: 2, euros: 0 }).await.unwrap();
        let is_done = Cell::new(false);
        let transform = async {
            for attributes in ["id,extra,euros", "id,euros,extra"] {
                operator.check(&[(&format!("T.TRANSFORM {name} ATTRS {attributes}"), "2")]).await;
            }
            is_done.set(true);
        };
        let commands = async {
            let mut sum = 0;
            while !is_done.get() {
                writer.send(&vec![format!("T.COUNTER {name} 1 euros 1"); PIPELINED].join("\r\n")).await;
                for _ in 0..PIPELINED {
                    sum += 1;
                    assert_eq!(writer.reply().await, sum.to_string(), "{name}");
                }
            }
        };
        let calls = async {
            let mut sum = 0;
            while !is_done.get() {
                sum += 1;
                assert_eq!(table.update_counter(&2, "euros", 1).await, Ok(sum), "{name}");
            }
        };
        tokio::join!(transform, commands, calls);
    }
    stop(nodes).await;
}
