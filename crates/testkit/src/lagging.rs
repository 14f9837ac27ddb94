//! A main group whose replica lags: the tables that other nodes have created appear only after a read barrier.

use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use mnemon_store::{
    Applied, Commit, CommitResult, Group, Holders, LocalReplica, ManualClock, NewTable, Occupied, Op,
    OpResult, Precondition, Replica, SchemaChange, Store, StoreError, TableId, TableReplica,
};
use mnemon_table::Catalog;
use mnemon_table::schema::Schema;
use parking_lot::Mutex;

/// A main group that lags. The tables that it delivers are local ones, so they need no replication.
pub struct Lagging {
    replica: LocalReplica,
    catalog: Weak<Catalog>,
    unapplied: Mutex<Vec<String>>,
    has_quorum: AtomicBool,
    reads: AtomicUsize,
}

impl Lagging {
    /// Creates an empty catalog and its main group.
    #[must_use]
    pub fn catalog() -> (Arc<Catalog>, Arc<Self>) {
        let catalog = Arc::new(Catalog::local(Box::new(ManualClock::at(1))));
        let group = Arc::new(Self {
            replica: LocalReplica::new(Store::new(catalog.group_store(Box::new(ManualClock::at(1))))),
            catalog: Arc::downgrade(&catalog),
            unapplied: Mutex::default(),
            has_quorum: AtomicBool::new(true),
            reads: AtomicUsize::new(0),
        });
        catalog.write_directory().add_group(group.clone());
        (catalog, group)
    }

    /// Adds a table that the catalog receives with the next read barrier.
    pub fn create_elsewhere(&self, name: &str) {
        self.unapplied.lock().push(name.to_owned());
    }

    /// Fails all later read barriers.
    pub fn lose_quorum(&self) {
        self.has_quorum.store(false, Ordering::SeqCst);
    }

    /// The number of read barriers so far.
    #[must_use]
    pub fn reads(&self) -> usize {
        self.reads.load(Ordering::SeqCst)
    }
}

fn no_quorum() -> StoreError {
    StoreError::NoQuorum("the other nodes are down".to_owned())
}

impl Replica for Lagging {
    fn store(&self) -> &Store {
        self.replica.store()
    }

    fn read(&self) -> CommitResult<Result<(), StoreError>> {
        self.reads.fetch_add(1, Ordering::SeqCst);
        if !self.has_quorum.load(Ordering::SeqCst) {
            return CommitResult::Ready(Err(no_quorum()));
        }
        let names = std::mem::take(&mut *self.unapplied.lock());
        let catalog = self.catalog.upgrade().expect("only the catalog reads from its group");
        CommitResult::Later(Box::pin(async move {
            for name in names {
                let schema = Schema::builder(name).build().expect("the name is valid");
                catalog.admin().create_anywhere(schema).await.expect("the name is free");
            }
            Ok(())
        }))
    }

    fn commit(&self, commit: &Commit<'_>) -> CommitResult<Result<Applied, StoreError>> {
        self.replica.commit(commit)
    }

    fn commit_prepared(
        &self,
        copy: &TableReplica,
        given: Precondition<'_>,
        time_ms: u64,
        op: &Op<'_>,
    ) -> CommitResult<Result<OpResult, StoreError>> {
        self.replica.commit_prepared(copy, given, time_ms, op)
    }

    fn change_schema(&self, change: &SchemaChange) -> CommitResult<Result<(), StoreError>> {
        self.replica.change_schema(change)
    }
}

impl Group for Lagging {
    fn holders(&self) -> Holders {
        Holders::default()
    }

    fn reserve_table(&self, _table: NewTable) -> CommitResult<Result<TableId, StoreError>> {
        CommitResult::Ready(Err(no_quorum()))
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
