//! Tests of a replica's replies, with a read barrier that fails on demand.

use mnemon_store::{
    Applied, Commit, CommitResult, Kind, LocalReplica, Op, OpResult, Precondition, Replica, SchemaChange,
    Store, StoreError, SystemClock, TableId, TableOptions, TableReplica,
};
use parking_lot::Mutex;

use super::*;
use crate::feed::Detail;
use crate::schema::Schema;
use crate::table::Shared;

struct ScriptedBarrier {
    local: LocalReplica,
    barrier: Mutex<Result<(), StoreError>>,
}

impl Replica for ScriptedBarrier {
    fn store(&self) -> &Store {
        self.local.store()
    }

    fn read(&self) -> CommitResult<Result<(), StoreError>> {
        CommitResult::Ready(self.barrier.lock().clone())
    }

    fn commit(&self, _: &Commit<'_>) -> CommitResult<Result<Applied, StoreError>> {
        unreachable!("the tests only read")
    }

    fn commit_prepared(
        &self,
        _: &TableReplica,
        _: Precondition<'_>,
        _: u64,
        _: &Op<'_>,
    ) -> CommitResult<Result<OpResult, StoreError>> {
        unreachable!("the tests only read")
    }

    fn change_schema(&self, change: &SchemaChange) -> CommitResult<Result<(), StoreError>> {
        self.local.change_schema(change)
    }
}

fn replicated_table() -> (Arc<Table>, Arc<ScriptedBarrier>) {
    let config = Catalog::local(Box::new(SystemClock)).group_store(Box::new(SystemClock));
    let local = LocalReplica::new(Store::new(config));
    let replica = Arc::new(ScriptedBarrier { local, barrier: Mutex::new(Ok(())) });
    let table = TableId::of_group(1, 100);
    let spec = TableOptions::new(Kind::Set);
    replica.change_schema(&SchemaChange::Create { table, spec }).ready().unwrap().unwrap();
    let (schema, copy) = (Schema::builder("t").build().unwrap(), replica.store().copy(table).unwrap());
    (Table::new(schema, copy, replica.clone(), Shared::default()), replica)
}

fn no_quorum() -> Result<(), StoreError> {
    Err(StoreError::NoQuorum("n2 is down".to_owned()))
}

#[tokio::test]
async fn a_replica_that_cannot_catch_up_does_not_return_its_schema() {
    let (table, replica) = replicated_table();
    let newer = Some(table.schema().version() + 1);
    assert!(matches!(table.serve(newer, &Request::Schema).await, Ok(Reply::OtherSchema { .. })));
    *replica.barrier.lock() = no_quorum();
    assert!(matches!(table.serve(newer, &Request::Schema).await, Err(TableError::NoQuorum(_))));
}

#[tokio::test(start_paused = true)]
async fn a_subscription_on_an_isolated_replica_fails() {
    let (table, replica) = replicated_table();
    let Ok(Reply::Session { id, .. }) = table.open_subscription(false).await else { panic!("no session") };
    assert!(matches!(table.next_events(id, 0).await, Ok(Reply::Events(events)) if events.is_empty()));
    *replica.barrier.lock() = no_quorum();
    assert!(matches!(table.next_events(id, 1).await, Err(TableError::NoQuorum(_))));
}

#[tokio::test]
async fn a_read_follows_a_table_whose_replica_closes_during_the_barrier() {
    let (table, replica) = replicated_table();
    let version: &TableVersion = &table;
    *replica.barrier.lock() = Err(StoreError::Closed);
    assert_eq!(version.has_left().await, Err(TableError::Store(StoreError::Closed)));
    table.redirect_without_locking(replicated_table().0);
    assert_eq!(version.has_left().await, Ok(true));
}

#[test]
fn a_replica_that_was_removed_accepts_no_subscription() {
    let (table, _) = replicated_table();
    let version: &TableVersion = &table;
    assert!(version.subscribe_here(Detail::Simple, None).unwrap().is_some());
    table.redirect_without_locking(replicated_table().0);
    assert!(version.subscribe_here(Detail::Simple, None).unwrap().is_none());
}

#[test]
fn an_oversized_reply_still_reports_that_its_step_has_run() {
    let step =
        Reply::Session { id: 7, reply: Box::new(Reply::Rows { bytes: vec![0; 2_000], ends_round: true }) };
    let sent = encode_reply(Ok(step), 1_000);
    let (received,): (Reply,) = RecordRef::parse(&sent).and_then(from_record).unwrap();
    let Reply::Session { id: 7, reply } = received else { panic!("the session is missing") };
    assert!(matches!(*reply, Reply::Refused(RemoteError::Other(_))), "{reply:?}");
}
