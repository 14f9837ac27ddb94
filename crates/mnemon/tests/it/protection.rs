//! Protected tables and databases refuse the changes that would discard their data.

use std::time::Duration;

use mnemon::backup::{Mode, RestorePlan};
use mnemon::{Error, Node};
use serde::{Deserialize, Serialize};

use crate::cluster::{cluster_with, stop};
use crate::placements::{EVENTUAL, STRONG, define};
use crate::remote_commands::Client;

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct User {
    id: u8,
    email: u8,
}

#[derive(Debug, Serialize, Deserialize)]
struct Anonymous {
    id: u8,
    city: u8,
}

async fn two_nodes(name: &str) -> Vec<Node> {
    cluster_with(name, 2, |builder| builder.resp(([127, 0, 0, 1], 0).into()).password("operator")).await
}

/// Checks that the last reply to these commands is `PROTECTED`.
async fn refuses(client: &mut Client, commands: &[&str]) {
    let mut reply = String::new();
    for command in commands {
        client.send(command).await;
        reply = client.reply().await;
    }
    assert!(reply.contains("PROTECTED"), "{commands:?}: {reply}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_protected_table_refuses_stricter_limits_ram_storage_and_dropped_attributes() {
    let nodes = two_nodes("protected_settings").await;
    let (node, mut client) = (&nodes[1], Client::connect(&nodes[1], 0).await);
    for name in ["local"].into_iter().chain(STRONG).chain(EVENTUAL) {
        let table = define::<User>(node, name).await.unwrap();
        table.write(&User { id: 1, email: 7 }).await.unwrap();
        node.set_max_entries(name, Some(100)).await.unwrap();
        node.set_protected(name, true).await.unwrap();
        for change in
            ["T.BOUNDS $ MAXENTRIES 99", "T.BOUNDS $ MAXBYTES 1", "T.TTL $ 1", "T.TRANSFORM $ DROP email"]
        {
            refuses(&mut client, &[&change.replace('$', name)]).await;
        }
        let refused = node.set_ttl(name, Some(Duration::from_secs(1))).await;
        assert!(matches!(refused, Err(Error::Protected(_))), "{name}: {refused:?}");
        let refused =
            node.transform_table(name, |user: User| Anonymous { id: user.id, city: 0 }).await.map(drop);
        assert!(matches!(refused, Err(Error::Protected(_))), "{name}: {refused:?}");
        if name != "ram" && !EVENTUAL.contains(&name) {
            refuses(&mut client, &[&format!("T.STORAGE {name} ram")]).await;
        }
        assert_eq!(table.read(&1).await, Ok(Some(User { id: 1, email: 7 })), "{name}");
        node.set_max_entries(name, Some(200)).await.unwrap();
        node.set_max_entries(name, None).await.unwrap();
    }
    client.check(&[("T.TRANSFORM local ATTRS id,mail RENAME email:mail", "1")]).await;
    stop(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bound_that_a_change_does_not_mention_is_kept() {
    let nodes = two_nodes("kept_bounds").await;
    let (node, mut client) = (&nodes[1], Client::connect(&nodes[1], 0).await);
    for name in ["local"].into_iter().chain(STRONG).chain(EVENTUAL) {
        drop(define::<User>(node, name).await.unwrap());
        let bounds = async || {
            let table = node.catalog().open(name).await.unwrap();
            (table.schema().max_entries(), table.schema().max_bytes())
        };
        nodes[usize::from(name == "local")].set_max_entries(name, Some(100)).await.unwrap();
        node.set_max_bytes(name, Some(5_000)).await.unwrap();
        assert_eq!(bounds().await, (Some(100), Some(5_000)), "{name}");
        client.check(&[(format!("T.BOUNDS {name} MAXENTRIES none").as_str(), "OK")]).await;
        assert_eq!(bounds().await, (None, Some(5_000)), "{name}");
    }
    stop(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_protected_database_keeps_its_keys_on_every_placement_and_after_a_move() {
    let nodes = two_nodes("protected_databases").await;
    let layouts = [
        ("COPIES all", Some("PARTITIONS 2 COPIES 1")),
        ("COPIES n1", Some("COPIES all")),
        ("COPIES n1,n2 STORAGE ram", None),
        ("PARTITIONS 2 COPIES 1", Some("COPIES n1")),
        ("CONSISTENCY eventual", None),
        ("PARTITIONS 2 COPIES 1 CONSISTENCY eventual", None),
    ];
    let mut other = Client::connect(&nodes[1], 15).await;
    other.check(&[("SET other 1", "OK")]).await;
    for (number, (layout, next)) in (1..).zip(layouts) {
        let name = format!("db{number}");
        let mut owner = Client::connect(&nodes[0], number).await;
        owner.check(&[(format!("T.PLACE {name} {layout}").as_str(), "OK")]).await;
        let mut client = Client::connect(&nodes[1], number).await;
        client.check(&[("SET k v", "OK"), (format!("T.PROTECT {name} on").as_str(), "OK")]).await;
        let backup = nodes[1].backups().create(None, Some(vec![name.clone()])).await.unwrap().name;
        for client in [&mut owner, &mut client] {
            refuses(client, &["FLUSHDB"]).await;
            refuses(client, &["FLUSHALL"]).await;
        }
        if !layout.contains("eventual") {
            refuses(&mut client, &["MULTI", "FLUSHDB", "EXEC"]).await;
            refuses(&mut client, &["EVAL \"return redis.call('FLUSHDB')\" 0"]).await;
        }
        assert!(
            nodes[1].restore(&backup, RestorePlan::only([name.as_str()], Mode::Clear)).await.is_err(),
            "{layout}"
        );
        if let Some(next) = next {
            refuses(&mut owner, &[&format!("T.STORAGE {name} ram")]).await;
            owner.check(&[(format!("T.PLACE {name} {next}").as_str(), "OK")]).await;
            refuses(&mut client, &["FLUSHDB"]).await;
        }
        client.check(&[("GET k", "v")]).await;
        nodes[0].set_protected(&name, false).await.unwrap();
        client.check(&[("FLUSHDB", "OK"), ("GET k", "nil")]).await;
    }
    other.check(&[("GET other", "1")]).await;
    stop(nodes).await;
}
