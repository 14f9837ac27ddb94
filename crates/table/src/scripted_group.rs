//! A replication group for unit tests, whose read barriers fail or change rows on demand.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use mnemon_store::{
    Applied, Commit, CommitResult, Group, GroupId, Holders, Kind, LocalReplica, NewTable, Occupied, Op,
    OpResult, Precondition, Replica, SchemaChange, Store, StoreError, SystemClock, TableId, TableOptions,
    TableReplica,
};
use parking_lot::Mutex;

use crate::catalog::Catalog;
use crate::schema::Schema;
use crate::table::{Shared, Table};

pub(crate) struct ScriptedGroup {
    local: LocalReplica,
    /// The result of each barrier.
    pub(crate) barrier: Mutex<Result<(), StoreError>>,
    /// Runs during the next barrier.
    pub(crate) meanwhile: Mutex<Option<Box<dyn FnOnce() + Send>>>,
}

impl Replica for ScriptedGroup {
    fn store(&self) -> &Store {
        self.local.store()
    }

    fn read(&self) -> CommitResult<Result<(), StoreError>> {
        self.meanwhile.lock().take().into_iter().for_each(|event| event());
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

impl Group for ScriptedGroup {
    fn holders(&self) -> Holders {
        Holders::default()
    }

    fn reserve_table(&self, _: NewTable) -> CommitResult<Result<TableId, StoreError>> {
        unreachable!("the group has one table")
    }

    fn vacated(&self, _: TableId, _: bool) -> Pin<Box<dyn Future<Output = Result<(), StoreError>> + Send>> {
        unreachable!("the group has one table")
    }

    fn copied(&self, _: Option<usize>, _: Option<Duration>) -> Pin<Box<dyn Future<Output = usize> + Send>> {
        unreachable!("the tests only read")
    }

    fn answer_reservation(&self, _: TableId, _: Option<Occupied>) {}
}

pub(crate) fn replicated_table() -> (Arc<Table>, Arc<ScriptedGroup>) {
    table_in(&Catalog::local(Box::new(SystemClock)), GroupId(1))
}

/// Creates an empty table in a new group.
pub(crate) fn table_in(catalog: &Catalog, group: GroupId) -> (Arc<Table>, Arc<ScriptedGroup>) {
    let local = LocalReplica::new(Store::new(catalog.group_store(Box::new(SystemClock))));
    let replica = Arc::new(ScriptedGroup { local, barrier: Mutex::new(Ok(())), meanwhile: Mutex::default() });
    let table = TableId::of_group(group, 100);
    let spec = TableOptions::new(Kind::Set);
    replica.change_schema(&SchemaChange::Create { table, spec }).ready().unwrap().unwrap();
    let (schema, copy) = (Schema::builder("t").build().unwrap(), replica.store().copy(table).unwrap());
    (Table::new(schema, copy, replica.clone(), Shared::default()), replica)
}
