//! Tests of row streams on a local table.

use mnemon_store::{Cause, Op, SystemClock};

use super::*;
use crate::catalog::Catalog;
use crate::schema::Schema;

/// The keys of one round, each with the length of its value unless it was deleted.
async fn round(stream: &mut RowStream) -> Vec<(u8, Option<usize>)> {
    let mut changes = stream.next_page().await.unwrap();
    while !stream.has_ended_round {
        changes.extend(stream.next_page().await.unwrap());
    }
    let describe = |change| match change {
        RowChange::Put(row) => (row.key()[0], Some(row.body().len())),
        RowChange::Delete(key) => (key[0], None),
    };
    let mut described: Vec<_> = changes.into_iter().map(describe).collect();
    described.sort_unstable();
    described
}

#[tokio::test]
async fn a_live_stream_returns_all_rows_and_then_their_changes() {
    let catalog = Catalog::local(Box::new(SystemClock));
    let table = catalog.database(0);
    let apply = |op: Op<'_>| drop(table.local().unwrap().submit(&op).ready().unwrap().unwrap().unwrap());
    let append = |key: u8, bytes| apply(Op::Append { key: vec![key].into(), tail: vec![0; bytes].into() });
    [(1, 1), (2, 3 * PAGE_BYTES), (3, 1)].into_iter().for_each(|(key, bytes)| append(key, bytes));
    let mut stream = RowStream::live(table, Destination::whole("db0")).await.unwrap();
    assert_eq!(round(&mut stream).await, [(1, Some(1)), (2, Some(3 * PAGE_BYTES)), (3, Some(1))]);
    assert_eq!(stream.pages, 4);

    append(1, 1);
    apply(Op::Delete { key: vec![2].into(), cause: Cause::Delete, version: 0 });
    assert_eq!(round(&mut stream).await, [(1, Some(2)), (2, None)]);
    assert_eq!(round(&mut stream).await, []);

    apply(Op::Clear);
    assert!(matches!(stream.next_page().await, Err(TableError::SnapshotExpired(_))));
}

#[tokio::test(start_paused = true)]
async fn a_scan_outlasts_the_idle_limit_only_while_its_reader_exists() {
    let catalog = Catalog::local(Box::new(SystemClock));
    let table = catalog.admin().create(Schema::builder("t").build().unwrap()).await.unwrap();
    let mut slow = RowStream::of_snapshot(&table, Destination::whole("t")).await.unwrap();
    let Ok(Reply::Session { id: abandoned, .. }) = table.local().unwrap().open_stream(false).await else {
        panic!("no session")
    };
    for _ in 0..(IDLE_LIMIT * 2).as_secs() {
        tokio::time::advance(Duration::from_secs(1)).await;
        tokio::task::yield_now().await;
    }
    catalog.maintenance().end_subscriptions();
    assert!(matches!(table.local().unwrap().page_of_stream(abandoned, 0).await, Ok(Reply::NoSession)));
    assert!(slow.next_page().await.unwrap().is_empty() && slow.has_ended_round);
}

#[test]
fn the_encoding_is_pinned() {
    let put = encode(&RowChange::Put(Row::bytes(1, Some(2), b"key", b"value")), Vec::new()).unwrap();
    mnemon_testkit::formats::pin_bytes(
        "row_stream",
        &encode(&RowChange::Delete(b"gone"[..].into()), put).unwrap(),
    );
}
