//! Tests of reads and commits that meet a move.

use mnemon_store::{
    Expiry, Op, Replica as _, SchemaChange, StoreError, SystemClock, TableOp, TableOptions, When,
};
use mnemon_term::{Record, Term, TermRef};

use super::*;
use crate::catalog::Catalog;
use crate::fetch::KeyLease;
use crate::schema::Schema;
use crate::scripted_group::{ScriptedGroup, replicated_table, table_in};
use crate::table::Shared;
use crate::transaction::Transaction;

/// Gives a replica a record that its next barrier deletes.
fn let_lag(table: &Arc<Table>, group: &ScriptedGroup) {
    let key = table.key_bytes(&Term::from("key")).into();
    let record = Record::new([TermRef::from("key"), TermRef::from("outdated")]).unwrap();
    let (body, expiry, when) = (record.as_bytes().into(), Expiry::Never, When::Always);
    let put = Op::Put { key, body, expiry, when, over_bytes_only: false };
    table.store().commit_one(table.local().unwrap().copy(), 0, &put).unwrap().1.unwrap();
    let table = table.clone();
    *group.meanwhile.lock() =
        Some(Box::new(move || drop(table.store().commit_one(table.local().unwrap().copy(), 0, &Op::Clear))));
}

/// A table whose rows move to a lagging replica during its next barrier.
fn table_that_moves_to_a_lagging_replica(catalog: &Catalog) -> Arc<Table> {
    let ((table, old), (moved, new)) = (table_in(catalog, GroupId(1)), table_in(catalog, GroupId(2)));
    let_lag(&moved, &new);
    let handle = table.clone();
    *old.meanwhile.lock() = Some(Box::new(move || handle.redirect_without_locking(moved)));
    table
}

#[tokio::test]
async fn a_transaction_catches_up_with_the_replica_that_its_table_has_moved_to() {
    let catalog = Catalog::local(Box::new(SystemClock));
    let table = &table_that_moves_to_a_lagging_replica(&catalog);
    let read = |transaction: Transaction| async move { transaction.read(table, &Term::from("key")).await };
    assert!(catalog.transaction(read).await.unwrap().is_none());
}

#[tokio::test]
async fn the_lease_of_a_fetch_is_taken_on_a_replica_that_has_caught_up() {
    let table = table_that_moves_to_a_lagging_replica(&Catalog::local(Box::new(SystemClock)));
    // The first read of the fetch has already found no record.
    let second_read = KeyLease::take(&table, &Term::from("key")).await.unwrap();
    assert!(second_read.is_ok(), "the outdated record was returned");
    assert!(table.first_version().has_gone_on());
}

#[tokio::test]
async fn a_snapshot_of_a_table_is_taken_after_a_barrier() {
    let (table, group) = replicated_table();
    let_lag(&table, &group);
    let mut rows = 0;
    table.visit_snapshot(|page| rows += page.len()).await.unwrap();
    assert_eq!(rows, 0);
}

#[tokio::test]
async fn the_barrier_of_a_transaction_does_not_cover_a_fenced_table_of_the_same_group() {
    let catalog = Catalog::local(Box::new(SystemClock));
    let (first, group) = table_in(&catalog, GroupId(1));
    let (table, spec) = (TableId::of_group(GroupId(1), 101), TableOptions::new(first.kind()));
    for change in
        [SchemaChange::Create { table, spec }, SchemaChange::Version { table, version: 1, sealed: true }]
    {
        group.change_schema(&change).ready().unwrap().unwrap();
    }
    let (schema, copy) = (Schema::builder("fenced").build().unwrap(), group.store().copy(table).unwrap());
    let (first, fenced, group) =
        (&first, &Table::new(schema, copy, group.clone(), Shared::default()), &group);
    let read_both = |transaction: Transaction| async move {
        transaction.read(first, &Term::from("key")).await?;
        *group.barrier.lock() = Err(StoreError::NoQuorum("n2 is down".to_owned()));
        transaction.read(fenced, &Term::from("key")).await
    };
    assert!(matches!(catalog.transaction(read_both).await, Err(TableError::NoQuorum(_))));
}

#[tokio::test]
async fn a_snapshot_of_the_catalog_catches_up_with_a_replica_that_arrives_during_its_barriers() {
    let catalog = Arc::new(Catalog::local(Box::new(SystemClock)));
    let ((_, main), (table, arriving)) = (table_in(&catalog, GroupId::MAIN), table_in(&catalog, GroupId(1)));
    let_lag(&table, &arriving);
    catalog.write_directory().add_group(main.clone());
    let same = catalog.clone();
    *main.meanwhile.lock() = Some(Box::new(move || same.write_directory().add_group(arriving)));
    catalog.admin().moment(1_000).await;
    assert_eq!(table.local().unwrap().size(), 0);
}

#[test]
fn a_commit_on_a_placeholder_is_rejected() {
    let catalog = Catalog::local(Box::new(SystemClock));
    let (placeholder, main) = table_in(&catalog, GroupId::MAIN);
    catalog.write_directory().add_group(main);
    placeholder.local().unwrap().copy().mark_placeholder();
    let table = placeholder.id();
    let refused = catalog.submit(Vec::new(), vec![TableOp { table, op: Op::Clear }]).ready().unwrap();
    assert_eq!(refused.err(), Some(StoreError::WriteLocked(table).into()));
}

#[test]
fn a_key_is_not_reported_as_absent_while_its_rows_are_loading() {
    let (table, _) = replicated_table();
    assert!(matches!(table.local().unwrap().get(b"key"), Ok(None)));
    table.await_rows(true);
    assert!(matches!(table.local().unwrap().get(b"key"), Err(TableError::Loading { .. })));
    assert!(matches!(table.local().unwrap().try_size(), Err(TableError::Loading { .. })));
}
