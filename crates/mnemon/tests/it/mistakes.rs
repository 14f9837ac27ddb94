//! Protected tables, restores under another name, and what operators see of a program.

use mnemon::backup::{Mode, RestorePlan};
use mnemon::{Error, Node};

use crate::cluster::{cluster_with, stop};
use crate::global::http_get;
use crate::placements::{EVENTUAL, STRONG, define};
use crate::remote_commands::Client;

#[tokio::test(flavor = "multi_thread")]
async fn a_protected_table_survives_on_every_placement_and_is_restored_beside_itself() {
    let nodes =
        cluster_with("protected", 2, |builder| builder.resp(([127, 0, 0, 1], 0).into()).password("operator"))
            .await;
    let node = &nodes[1];
    let mut client = Client::connect(node, 0).await;
    for name in STRONG.into_iter().chain(EVENTUAL) {
        let table = define::<(u8, u8)>(node, name).await.unwrap();
        table.write(&(1, 1)).await.unwrap();
        nodes[0].set_protected(name, true).await.unwrap();
        let backup = node.backups().create(None, Some(vec![name.to_owned()])).await.unwrap().name;
        let reopened = define::<(u8, u8)>(node, name).await.unwrap();
        for refused in [node.drop_table(name).await, reopened.clear().await.map(drop)] {
            assert!(matches!(refused, Err(Error::Protected(_))), "{name}: {refused:?}");
        }
        client.send(&format!("T.CLEAR {name}")).await;
        assert!(client.reply().await.contains("PROTECTED"), "{name}");
        assert!(node.restore(&backup, RestorePlan::only([name], Mode::Recreate)).await.is_err(), "{name}");
        table.write(&(1, 2)).await.unwrap();
        node.restore_as(&backup, name, "copy").await.unwrap();
        let copy = node.table::<(u8, u8)>("copy").unwrap();
        assert_eq!(
            (copy.read(&1).await, table.read(&1).await),
            (Ok(Some((1, 1))), Ok(Some((1, 2)))),
            "{name}"
        );
        node.drop_table("copy").await.unwrap();
        nodes[0].set_protected(name, false).await.unwrap();
        node.drop_table(name).await.unwrap();
    }
    stop(nodes).await;
}

#[tokio::test]
async fn a_programs_changes_slow_queries_and_hot_keys_are_reported() {
    let node = Node::builder().http(([127, 0, 0, 1], 0).into()).start().await.unwrap();
    let (catalog, table) = (node.catalog(), node.create_table::<(u8, u8)>("t").await.unwrap());
    catalog.diagnostics.set_limits(0, 0);
    for _ in 0..10_000 {
        table.read(&7).await.unwrap();
    }
    table.select(&mnemon_table::query::Query::all()).await.unwrap();
    assert_eq!(catalog.hot_keys(1)[0].key, "7");
    assert_eq!(catalog.diagnostics.slow.calls()[0].name, "select");
    assert_eq!(
        Vec::from_iter(catalog.diagnostics.slow.shapes().into_values().map(|of| of.plan)),
        ["full scan"]
    );
    table.clear().await.unwrap();
    node.drop_table("t").await.unwrap();
    let audit = http_get(&node, "audit").await;
    for what in ["create t", "clear t", "drop_table t"] {
        assert!(
            audit.contains(&format!(r#""user":"(program)","address":"","what":"{what}","result":"ok""#)),
            "{audit}"
        );
    }
}
