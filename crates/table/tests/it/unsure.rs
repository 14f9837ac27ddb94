//! A group that applies a schema change without confirming it. The replacement table must not be rolled back
//! in that case.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::Duration;

use mnemon_store::{
    Applied, Commit, CommitResult, Group, GuardedChange, Holders, LocalReplica, ManualClock, NewTable,
    Occupied, Op, OpResult, Precondition, Replica, SchemaChange, SchemaWatcher, Store, StoreError, TableId,
    TableReplica,
};
use mnemon_table::schema::{AttributeType, Placement, Schema, Storage};
use mnemon_table::{Catalog, Reshape, TableError};
use mnemon_term::{Record, Term, TermRef};

/// A group with this node as its only member.
struct UnconfirmingGroup {
    local: LocalReplica,
    watcher: Arc<dyn SchemaWatcher>,
    made: AtomicU32,
    /// If set, the next table replacement is applied but reports an unknown outcome.
    is_unsure: AtomicBool,
}

impl UnconfirmingGroup {
    fn apply(&self, change: &SchemaChange) -> Result<(), StoreError> {
        self.local.change_schema(change).ready().unwrap_or(Ok(()))
    }
}

impl Replica for UnconfirmingGroup {
    fn store(&self) -> &Store {
        self.local.store()
    }

    fn commit(&self, commit: &Commit<'_>) -> CommitResult<Result<Applied, StoreError>> {
        self.local.commit(commit)
    }

    fn commit_prepared(
        &self,
        copy: &TableReplica,
        given: Precondition<'_>,
        time_ms: u64,
        op: &Op<'_>,
    ) -> CommitResult<Result<OpResult, StoreError>> {
        self.local.commit_prepared(copy, given, time_ms, op)
    }

    fn change_schema(&self, change: &SchemaChange) -> CommitResult<Result<(), StoreError>> {
        let applied = self.apply(change);
        match change {
            SchemaChange::Replace { table, replaces, .. } => {
                let open = SchemaChange::Version { table: *table, version: 9, sealed: false };
                let applied = applied.and_then(|()| self.apply(&open));
                self.watcher.table_replaced(self.store(), *replaces, *table);
                if self.is_unsure.swap(false, Ordering::SeqCst) {
                    return CommitResult::Ready(Err(StoreError::OutcomeUnknown(
                        "nobody has answered".to_owned(),
                    )));
                }
                return CommitResult::Ready(applied);
            }
            SchemaChange::Version { table, sealed: false, .. } | SchemaChange::Drop { table } => {
                self.watcher.table_changed(self.store(), *table);
            }
            _ => {}
        }
        CommitResult::Ready(applied)
    }

    fn change_guarded(&self, change: GuardedChange) -> CommitResult<Result<(), StoreError>> {
        let is_reserved = |table| self.store().copy(table).is_ok_and(|copy| copy.is_write_locked());
        self.change_schema(&match change {
            GuardedChange::Fence { table, .. } => SchemaChange::Version { table, version: 7, sealed: true },
            GuardedChange::Unfence { table, .. } | GuardedChange::Open(table) => {
                SchemaChange::Version { table, version: 8, sealed: false }
            }
            GuardedChange::Replace { table, definition, replaces, .. } => {
                SchemaChange::Replace { table, definition, replaces }
            }
            GuardedChange::Release(table) if is_reserved(table) => SchemaChange::Drop { table },
            _ => return CommitResult::Ready(Ok(())),
        })
    }
}

impl Group for UnconfirmingGroup {
    fn holders(&self) -> Holders {
        Holders::default()
    }

    fn reserve_table(&self, new: NewTable) -> CommitResult<Result<TableId, StoreError>> {
        let table = TableId::of_group(0, 256 + self.made.fetch_add(1, Ordering::SeqCst));
        let steps = [
            SchemaChange::Create { table, spec: new.spec },
            SchemaChange::Define { table, definition: new.definition },
            SchemaChange::Version { table, version: new.version, sealed: true },
        ];
        CommitResult::Ready(steps.iter().try_for_each(|step| self.apply(step)).map(|()| table))
    }

    fn vacated(
        &self,
        _table: TableId,
        _by_all: bool,
    ) -> Pin<Box<dyn Future<Output = Result<(), StoreError>> + Send>> {
        Box::pin(std::future::ready(Ok(())))
    }

    fn copied(
        &self,
        _wanted: Option<usize>,
        _within: Option<Duration>,
    ) -> Pin<Box<dyn Future<Output = usize> + Send>> {
        Box::pin(std::future::ready(0))
    }

    fn answer_reservation(&self, _table: TableId, _occupied: Option<Occupied>) {}
}

fn schema(names: &[&str]) -> Schema {
    let builder = Schema::builder("t").storage(Storage::Disc).placement(Placement::All);
    names.iter().fold(builder, |builder, name| builder.attribute(*name, AttributeType::Any)).build().unwrap()
}

#[tokio::test]
async fn a_transformation_whose_outcome_is_not_known_leaves_the_table_there() {
    let catalog = Arc::new(Catalog::local(Box::new(ManualClock::at(1))));
    let store = Store::new(catalog.group_store(Box::new(ManualClock::at(1))));
    let group = Arc::new(UnconfirmingGroup {
        local: LocalReplica::new(store),
        watcher: catalog.follower(),
        made: AtomicU32::new(0),
        is_unsure: AtomicBool::new(false),
    });
    catalog.add_group(group.clone());
    let table = catalog.create(schema(&["id", "name"])).await.unwrap();
    table.write(Record::new([TermRef::from(1i64), TermRef::from("Ada")]).unwrap().as_ref()).await.unwrap();

    group.is_unsure.store(true, Ordering::SeqCst);
    let new = schema(&["id", "name", "age"]);
    let reshape = Reshape::by_name(&table.schema(), &new);
    let answer = catalog.transform_table("t", new, move |record| reshape.apply(record)).await;
    assert!(matches!(answer, Err(TableError::OutcomeUnknown(_))), "{answer:?}");
    let found = catalog.table("t").unwrap().read(&Term::Int(1)).await.unwrap();
    assert_eq!(found.map(|object| object.record().arity()), Some(3));
}
