//! Queries that are used with another schema than the one they were built for.

use std::sync::atomic::{AtomicBool, Ordering};

use mnemon::query::{Condition, Query, Test};
use mnemon::{Error, Node, Table, Term, TransactionOptions};
use serde::{Deserialize, Serialize};

use crate::node;

#[derive(Serialize, Deserialize)]
struct Old {
    id: u32,
    legacy: u32,
    owner: u32,
    editor: u32,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct New {
    id: u32,
    owner: u32,
    editor: u32,
}

/// Owner 7 has the files with even IDs and edits the others.
async fn files(node: &Node, count: u32) -> Table<Old> {
    let files = node.create_table::<Old>("files").index("owner").index("editor").await.unwrap();
    for id in 0..count {
        files.write(&Old { id, legacy: 0, owner: 7 + id % 2, editor: 8 - id % 2 }).await.unwrap();
    }
    files
}

async fn drop_legacy(node: &Node) -> Table<New> {
    let change = |Old { id, owner, editor, .. }| New { id, owner, editor };
    node.transform_table("files", change).await.unwrap()
}

#[tokio::test]
async fn a_stored_query_tests_the_same_field_after_a_transformation() {
    let node = node().await;
    let old = files(&node, 2).await;
    let parsed = old.query(r#"{"owner": 7}"#).unwrap();
    let other_owner = Condition::named(old.schema().place_of("owner").unwrap(), Test::Ne(7.into()), "owner");
    let built = Query::new(Condition::Not(Box::new(other_owner))).unwrap();
    let new = drop_legacy(&node).await;
    let expected = [New { id: 0, owner: 7, editor: 8 }];
    for query in [parsed, built] {
        assert_eq!(new.select(&query).await.unwrap(), expected);
        assert_eq!(new.dirty_select(&query).unwrap(), expected);
        assert_eq!(node.transaction(async |tx| tx.select(&new, &query).await).await.unwrap(), expected);
    }
}

#[tokio::test]
async fn a_query_is_refused_by_a_table_without_its_field() {
    let node = node().await;
    let query = files(&node, 2).await.query(r#"{"legacy": 7}"#).unwrap();
    let other = node.create_table::<(u32, u32)>("other").await.unwrap();
    assert!(matches!(other.select(&query).await, Err(Error::BadQuery(_))));
    assert!(matches!(drop_legacy(&node).await.select(&query).await, Err(Error::BadQuery(_))));
}

/// The sorted IDs of untyped records.
fn ids(records: &[Vec<Term>]) -> Vec<i64> {
    let mut ids: Vec<i64> = records.iter().map(|record| record[0].as_int().unwrap()).collect();
    ids.sort_unstable();
    ids
}

#[tokio::test]
async fn a_query_tests_the_same_field_during_a_transformation() {
    let node = node().await;
    let query = files(&node, 1_000).await.query(r#"{"owner": 7}"#).unwrap();
    let untyped = node.table::<Vec<Term>>("files").unwrap();
    let (expected, is_done) = ((0..1_000).step_by(2).collect::<Vec<i64>>(), AtomicBool::new(false));
    let transform = async {
        drop_legacy(&node).await;
        is_done.store(true, Ordering::SeqCst);
    };
    // The transformation yields after each batch of records.
    let read = async {
        while !is_done.load(Ordering::SeqCst) {
            let found = untyped.dirty_select(&query).unwrap();
            assert_eq!(ids(&found), expected);
            assert!(found.iter().all(|record| record.len() == found[0].len()));
            tokio::task::yield_now().await;
        }
    };
    tokio::join!(transform, read);
}

#[tokio::test]
async fn a_query_tests_the_same_field_in_a_snapshot_older_than_the_transformation() {
    let node = node().await;
    files(&node, 2).await;
    let untyped = node.table::<Vec<Term>>("files").unwrap();
    let options = TransactionOptions { read_only: true, deadline_ms: 60_000 };
    let found = node.transaction_with(options, async |tx| {
        let query = drop_legacy(&node).await.query(r#"{"editor": 7}"#)?;
        tx.select(&untyped, &query).await
    });
    assert_eq!(ids(&found.await.unwrap()), [1]);
}
