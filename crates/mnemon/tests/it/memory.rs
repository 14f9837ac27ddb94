//! A write is refused if it does not fit on a node that would store it, wherever it arrives.

use std::sync::Arc;
use std::time::Duration;

use mnemon::{Error, ProcessMemory};
use serde::{Deserialize, Serialize};

use crate::cluster::{cluster, cluster_with, stop};
use crate::placements::{EVENTUAL, STRONG, define};
use crate::processes::LIMIT;
use crate::remote_commands::Client;

#[derive(Serialize, Deserialize)]
struct File {
    id: u8,
    text: String,
}

#[tokio::test(flavor = "multi_thread")]
async fn a_write_that_does_not_fit_on_another_node_is_refused_on_every_placement() {
    let nodes =
        cluster_with("memory", 2, |node| node.resp(([127, 0, 0, 1], 0).into()).password("operator")).await;
    let (node, mut client) = (&nodes[1], Client::connect(&nodes[1], 1).await);
    let mut tables = Vec::new();
    for name in STRONG.into_iter().chain(EVENTUAL) {
        tables.push((name, define::<File>(node, name).await.unwrap()));
    }
    client.check(&[("T.PLACE db1 COPIES n1,n2", "OK"), ("T.PLACE db2 COPIES n1", "OK")]).await;
    Client::connect(&nodes[0], 0).await.check(&[("CONFIG SET memory-reserve 100kb", "OK")]).await;
    let figures = ProcessMemory { limit: 1 << 30, free: 1 << 20, held: 1 << 29 };
    nodes[0].catalog().maintenance().memory().set_gauge(Arc::new(move || Some(figures)));
    let large = |id| File { id, text: "x".repeat(600_000) };
    let reported = async {
        let mut poll = tokio::time::interval(Duration::from_millis(20));
        while tables[0].1.write(&large(0)).await.is_ok() {
            poll.tick().await;
        }
    };
    tokio::time::timeout(LIMIT, reported).await.unwrap();
    for (name, table) in &tables {
        // A partition has one replica, so some of these keys are on n1.
        let mut refused = None;
        for id in 1..30 {
            refused = table.write(&large(id)).await.err().map(|error| (id, error));
            if refused.is_some() {
                break;
            }
        }
        let Some((id, Error::OutOfMemory(_))) = refused else { panic!("{name}: {refused:?}") };
        if STRONG.contains(name) {
            let result =
                node.transaction(async |transaction| transaction.write(table, &large(id)).await).await;
            assert!(matches!(result, Err(Error::OutOfMemory(_))), "{name}: {result:?}");
        }
        assert!(table.read(&id).await.unwrap().is_none(), "{name}");
        table.write(&File { id, text: String::new() }).await.unwrap();
    }
    define::<File>(node, "local").await.unwrap().write(&large(0)).await.unwrap();
    for database in ["SELECT 1", "SELECT 2"] {
        client.check(&[(database, "OK")]).await;
        client.send("SET a 1\r\nSETBIT large 8000000 1\r\nDEL a").await;
        let replies = [client.reply().await, client.reply().await, client.reply().await];
        assert!(replies[0] == "OK" && replies[1].starts_with("OOM ") && replies[2] == "1", "{replies:?}");
    }
    stop(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_local_transformation_that_does_not_fit_leaves_the_table_unchanged() {
    let nodes = cluster("memory_transform", 1).await;
    let table = define::<File>(&nodes[0], "local").await.unwrap();
    table.write(&File { id: 1, text: "x".repeat(100_000) }).await.unwrap();
    let figures = ProcessMemory { limit: 1 << 30, free: 0, held: 1 << 30 };
    nodes[0].catalog().maintenance().memory().set_gauge(Arc::new(move || Some(figures)));
    let shortened = |old: File| File { text: old.text[1..].to_owned(), ..old };
    let refused = nodes[0].transform_table("local", shortened).await.err();
    assert!(matches!(refused, Some(Error::OutOfMemory(_))), "{refused:?}");
    assert_eq!(table.read(&1).await.unwrap().unwrap().text.len(), 100_000);
    stop(nodes).await;
}
