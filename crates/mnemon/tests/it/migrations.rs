//! Named migrations run once per cluster, in order.

use mnemon::backup::{Mode, RestorePlan};
use mnemon::{Error, Node, TableBuilder};
use serde::{Deserialize, Serialize};

use crate::cluster::{cluster, stop};
use crate::directory;
use crate::placements::{STRONG, define};

type Trace = (u8, String);

/// Defines a table with one migration per letter, which appends that letter to each record.
fn with_migrations(node: &Node, placement: &str, letters: &str) -> TableBuilder<Trace> {
    letters.chars().fold(define(node, placement), |table, letter| {
        table.migration(&letter.to_string(), move |(key, trace): Trace| (key, format!("{trace}{letter}")))
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_that_start_together_apply_each_migration_once() {
    let nodes = cluster("migrations", 2).await;
    for placement in STRONG {
        let old = with_migrations(&nodes[1], placement, "a").await.unwrap();
        old.write(&(1, String::new())).await.unwrap();
        let by_name = nodes[1].table::<Trace>(placement).unwrap();
        let open = |node| with_migrations(node, placement, "abc").into_future();
        for table in futures_util::future::try_join_all(nodes.iter().map(open)).await.expect(placement) {
            assert_eq!(table.read(&1).await.expect(placement), Some((1, "bc".to_owned())), "{placement}");
        }
        assert!(matches!(old.write(&(2, String::new())).await, Err(Error::BadSchema(_))), "{placement}");
        assert!(
            matches!(by_name.update_counter(&2, "val", 1).await, Err(Error::BadSchema(_))),
            "{placement}"
        );
        assert!(matches!(old.read(&1).await, Err(Error::Term(_))), "{placement}");
    }
    stop(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn migrations_are_recorded_across_restarts_and_in_backups() {
    let data = directory("migration_restart");
    let start = async || Node::builder().data(&data).start().await.unwrap();
    let trace = async |node: &Node, letters| {
        Ok(with_migrations(node, "local", letters).await?.read(&1).await?.unwrap().1)
    };
    let node = start().await;
    with_migrations(&node, "local", "").await.unwrap().write(&(1, String::new())).await.unwrap();
    node.backup(Some("before"), None).await.unwrap();
    assert_eq!(trace(&node, "ab").await.unwrap(), "ab");
    node.shutdown().await;

    let node = start().await;
    for refused in ["", "a", "ba", "axb", "abb"] {
        assert!(matches!(trace(&node, refused).await, Err(Error::BadSchema(_))), "{refused}");
    }
    assert_eq!(trace(&node, "bc").await.unwrap(), "abc");
    assert!(node.restore("before", RestorePlan::only(["local"], Mode::Clear)).await.is_err());
    node.restore("before", RestorePlan::only(["local"], Mode::Recreate)).await.unwrap();
    assert_eq!(trace(&node, "abc").await.unwrap(), "abc");
    node.shutdown().await;
}

#[tokio::test]
async fn a_failed_migration_is_not_recorded_and_a_later_one_drops_obsolete_indexes() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Length {
        key: u8,
        bytes: usize,
    }
    let node = Node::builder().start().await.unwrap();
    define::<Trace>(&node, "local").index("val").await.unwrap().write(&(1, "abc".to_owned())).await.unwrap();
    let measure = |shift: u8| {
        define::<Length>(&node, "local")
            .migration("length", move |(key, text): Trace| Length { key: key + shift, bytes: text.len() })
    };
    assert!(matches!(measure(1).await, Err(Error::BadRecord { .. })));
    assert_eq!(measure(0).await.unwrap().read(&1).await.unwrap(), Some(Length { key: 1, bytes: 3 }));
}
