//! A replica that sends every commit as bytes to three stores. The stores hash and shard differently, and one
//! keeps its rows on disk.
//!
//! It verifies the replication boundary: a commit is plain data (everything that reaches a store passes
//! through [`Commit::encode`]), and applying it is deterministic (all three stores return the same results
//! and end in the same state). Reads and subscriptions use the first store.
//!
//! [`Triple::new`] applies each commit to all three stores before the next begins, so the first difference is
//! reported where it arises. [`Triple::concurrent`] runs commits concurrently on the first store and later
//! replays them on the other two in clock order. If the first store's locking did not make its commits
//! equivalent to that order, the replay ends in a different state.

use std::sync::Arc;

use mnemon_disc::testing::MemoryTrees;
use mnemon_store::{
    Applied, Check, Clock, Commit, CommitResult, ManualClock, Op, OpResult, Precondition, Replica,
    SchemaChange, Store, StoreConfig, StoreError, TableOp, TableOptions, TableReplica,
};
use mnemon_table::{Catalog, DATABASES};
use parking_lot::Mutex;

use crate::difference::{answer_text, same_answer};
use crate::late::Late;
use crate::state::TableState;

/// The on-disk store flushes once this many bytes of changes are pending, which is only a few rows.
const PENDING_BYTES: usize = 600;

/// A test replica that applies the same commits, in the same order, to three stores.
pub struct Triple {
    first: Store,
    others: [Store; 2],
    concurrent: bool,
    /// Whether replies to a catalog's commits are deferred.
    late: bool,
    /// Tables with at least this ID keep their rows on disk in one of the stores.
    on_disc_from: u32,
    /// Commits that only the first store has applied. Unless `concurrent` is set, this lock also serialises
    /// commits.
    log: Mutex<Vec<Entry>>,
    /// Table drops that must wait until the log is replayed.
    drops: Mutex<Vec<SchemaChange>>,
}

struct Entry {
    bytes: Vec<u8>,
    applied: Applied,
}

impl Triple {
    /// Creates a replica that applies commits to all three stores, one commit at a time. The first store uses
    /// `config`; the others use different hash seeds and shard counts.
    #[must_use]
    pub fn new(config: StoreConfig) -> Self {
        let clock: Arc<dyn Clock> = Arc::from(config.clock);
        let like = |shards: usize, twist: u64| StoreConfig {
            counters: Arc::default(),
            clock: Box::new(clock.clone()),
            sink: None,
            shards,
            hash_seed: config.hash_seed.map(|seed| seed ^ twist),
            snapshot_bytes_max: config.snapshot_bytes_max,
        };
        let others = [
            like(if config.shards == 1 { 2 } else { 1 }, 0x5bd1_e995_9bd1_e995),
            like(config.shards.saturating_mul(4), 0xc2b2_ae3d_27d4_eb4f),
        ];
        let first = StoreConfig { sink: config.sink.clone(), ..like(config.shards, 0) };
        let others = others.map(Store::new);
        // One store keeps its rows on disk, with almost none of them in memory.
        others[0].set_row_trees(Arc::new(MemoryTrees::default()), PENDING_BYTES);
        Self {
            first: Store::new(first),
            others,
            concurrent: false,
            late: false,
            on_disc_from: 0,
            log: Mutex::default(),
            drops: Mutex::default(),
        }
    }

    /// Creates a replica whose first store applies commits concurrently. The others receive them in
    /// [`Triple::assert_equal`].
    #[must_use]
    pub fn concurrent(config: StoreConfig) -> Self {
        Self { concurrent: true, ..Self::new(config) }
    }

    /// Like [`Triple::new`], but a catalog over it gets deferred replies through [`Late`].
    #[must_use]
    pub fn late(config: StoreConfig) -> Self {
        Self { late: true, ..Self::new(config) }
    }

    /// Keeps tables with IDs below `table` in memory in all stores. Use this for tables that are swapped,
    /// which on-disk tables do not support.
    #[must_use]
    pub fn on_disc_from(self, table: u32) -> Self {
        Self { on_disc_from: table, ..self }
    }

    /// Creates a catalog with a frozen clock over the triple from `make`, which is [`Triple::new`],
    /// [`Triple::concurrent`] or [`Triple::late`].
    ///
    /// # Panics
    /// Never: the catalog creates its replica synchronously.
    #[must_use]
    pub fn catalog(make: fn(StoreConfig) -> Self, clock: &Arc<ManualClock>) -> (Arc<Catalog>, Arc<Self>) {
        let config = StoreConfig { shards: 16, ..StoreConfig::new(Box::new(clock.clone())) };
        let mut made = None;
        let catalog = Catalog::with_replica(config, |config| {
            let triple = Arc::new(make(config).on_disc_from(DATABASES as u32));
            let late = triple.late.then(|| Late::over(triple.clone()));
            made = Some((triple.clone(), late.clone()));
            late.map_or(triple as Arc<dyn Replica>, |late| Arc::new(late))
        });
        let (triple, late) = made.expect("the catalog asks for its replica at once");
        if let Some(late) = late {
            late.begin(&catalog);
        }
        (Arc::new(catalog), triple)
    }

    /// Brings all three stores up to date and compares their clocks, rows, indexes and counts. Also checks
    /// the indexes against the rows. Call it only when no commit is in progress.
    ///
    /// # Panics
    /// Panics with a description of the first difference.
    pub fn assert_equal(&self) {
        self.replay(|_, _| ());
        for (place, other) in self.others.iter().enumerate() {
            let name = ["second", "third"][place];
            assert_eq!(self.first.clock(), other.clock(), "the first store's clock and the {name}'s");
            assert_eq!(tables(&self.first), tables(other), "the first store's tables and the {name}'s");
        }
        for copy in self.first.copies() {
            let state = TableState::of(&self.first, &copy);
            if let Err(difference) = state.check_indexes() {
                panic!("table {:?}: {difference}", copy.id());
            }
            for (place, other) in self.others.iter().enumerate() {
                let theirs = other.copy(copy.id()).expect("the lists of tables were compared above");
                if let Some(difference) = state.difference(&TableState::of(other, &theirs)) {
                    let name = ["second", "third"][place];
                    panic!("table {:?} of the first store and the {name}: {difference}", copy.id());
                }
            }
        }
    }

    /// Encodes and decodes a commit, then applies it to the first store with `apply` and to the others as a
    /// normal commit.
    fn apply(
        &self,
        commit: &Commit<'_>,
        apply: impl FnOnce(&Store, &Commit<'_>) -> Result<Applied, StoreError>,
    ) -> Result<Applied, StoreError> {
        let bytes = commit.encode().expect("a commit can be encoded");
        let decoded = Commit::decode(&bytes).expect("what was encoded can be decoded");
        if self.concurrent {
            let answer = apply(&self.first, &decoded);
            if let Ok(applied) = &answer
                && !decoded.ops.iter().all(|op| op.op.is_read())
            {
                let entry = Entry { applied: seen(applied), bytes: bytes.clone() };
                self.log.lock().push(entry);
            }
            return answer;
        }
        let _one_at_a_time = self.log.lock();
        let answer = apply(&self.first, &decoded);
        self.repeat(decoded, &answer);
        answer
    }

    /// Applies a commit to the other stores, which must return the same result as the first.
    fn repeat(&self, mut commit: Commit<'_>, answer: &Result<Applied, StoreError>) {
        // Only readers need the state before a commit, and they use the first store.
        commit.with_before = false;
        for other in &self.others {
            compare(&commit, answer, &other.commit(&commit));
        }
    }

    /// Applies the commits that only the first store has seen to the other stores, in clock order, then
    /// synchronises their schemas. After each commit, `observe` receives its clock and the second store,
    /// which is the state that a snapshot at this clock must have shown. Call it only when no commit is in
    /// progress.
    ///
    /// # Panics
    /// Panics if a store returns a different result than the first did.
    pub fn replay(&self, mut observe: impl FnMut(u64, &Store)) {
        let mut log = std::mem::take(&mut *self.log.lock());
        log.sort_by_key(|entry| entry.applied.clock);
        for entry in log {
            let mut commit = Commit::decode(&entry.bytes).expect("it could be decoded before");
            // Schema changes are not ordered with commits, so only row checks are repeated.
            commit
                .checks
                .retain(|check| matches!(check, Check::Key { .. } | Check::Scan { index: None, .. }));
            let clock = entry.applied.clock;
            self.repeat(commit, &Ok(entry.applied));
            observe(clock, &self.others[0]);
        }
        if self.concurrent {
            for change in std::mem::take(&mut *self.drops.lock()) {
                self.change_others(&change).expect("the first store could do it");
            }
            self.others.iter().for_each(|other| follow_schemas(&self.first, other));
        }
    }

    fn change_others(&self, change: &SchemaChange) -> Result<(), StoreError> {
        let bytes = postcard::to_vec(change).expect("a change of a schema can be encoded");
        let decoded: SchemaChange = postcard::from_bytes(&bytes).expect("what was encoded can be decoded");
        let [second, third] = &self.others;
        let (second, third) = (second.change_schema(&self.on_disc(&decoded)), third.change_schema(&decoded));
        assert_eq!(second, third, "two stores answer {decoded:?} differently");
        second
    }

    /// Adapts a schema change for the on-disk store.
    fn on_disc(&self, change: &SchemaChange) -> SchemaChange {
        match change {
            SchemaChange::Create { table, spec } if table.0 >= self.on_disc_from => {
                let spec =
                    TableOptions { disc_only: true, max_entries: None, max_bytes: None, ..spec.clone() };
                SchemaChange::Create { table: *table, spec }
            }
            other => other.clone(),
        }
    }

    fn change(&self, change: &SchemaChange) -> Result<(), StoreError> {
        if self.concurrent {
            let answer = self.first.change_schema(change);
            if answer.is_ok() {
                match change {
                    SchemaChange::Create { .. } => self.change_others(change)?,
                    SchemaChange::Drop { .. } => self.drops.lock().push(change.clone()),
                    // For other changes, the other stores copy the first store's final schema during replay.
                    _ => {}
                }
            }
            return answer;
        }
        // Commits continue while an index is built and may check it, so the other stores add it before the
        // first store and drop it afterwards.
        if let SchemaChange::AddIndex { .. } = change {
            let theirs = self.change_others(change);
            let answer = self.first.change_schema(change);
            assert_eq!(answer, theirs, "the stores answer {change:?} differently");
            return answer;
        }
        let _no_commit = self.log.lock();
        let answer = self.first.change_schema(change);
        assert_eq!(answer, self.change_others(change), "the stores answer {change:?} differently");
        answer
    }
}

impl Replica for Triple {
    fn store(&self) -> &Store {
        &self.first
    }

    fn commit(&self, commit: &Commit<'_>) -> CommitResult<Result<Applied, StoreError>> {
        CommitResult::Ready(self.apply(commit, Store::commit))
    }

    fn commit_prepared(
        &self,
        copy: &TableReplica,
        given: Precondition<'_>,
        time_ms: u64,
        op: &Op<'_>,
    ) -> CommitResult<Result<OpResult, StoreError>> {
        if given.lease.is_some_and(|lease| !lease.holds()) {
            // The other stores do not track leases.
            return CommitResult::Ready(Err(StoreError::Conflict {
                table: copy.id(),
                key: op.key().map(Into::into),
            }));
        }
        let (table, op) = (copy.id(), op.clone());
        let commit =
            Commit { time_ms, checks: Vec::new(), ops: vec![TableOp { table, op }], with_before: false };
        // The first store takes the fast path and the others the general path. The results must match.
        let answer = self.apply(&commit, |store, commit| {
            let copy = store.copy(table)?;
            let op = &commit.ops.first().expect("it was put in above").op;
            let (clock, outcome) = store.commit_prepared(&copy, given, commit.time_ms, op)?;
            Ok(Applied { clock, outcomes: std::iter::once(outcome).collect(), ..Applied::default() })
        });
        CommitResult::Ready(answer.map(|mut applied| {
            let outcome = applied.outcomes.pop().expect("one operation has one outcome");
            (applied.clock, outcome)
        }))
    }

    fn change_schema(&self, change: &SchemaChange) -> CommitResult<Result<(), StoreError>> {
        CommitResult::Ready(self.change(change))
    }
}

impl std::fmt::Debug for Triple {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Triple")
            .field("first", &self.first)
            .field("concurrent", &self.concurrent)
            .finish_non_exhaustive()
    }
}

/// Returns the parts of a result that are compared.
fn seen(applied: &Applied) -> Applied {
    Applied { clock: applied.clock, outcomes: applied.outcomes.clone(), ..Applied::default() }
}

fn compare(commit: &Commit<'_>, here: &Result<Applied, StoreError>, there: &Result<Applied, StoreError>) {
    assert!(
        same_answer(here, there),
        "two stores answer one commit differently:\n  here  {}\n  there {}\n  {commit:?}",
        answer_text(here),
        answer_text(there)
    );
}

fn tables(store: &Store) -> Vec<u32> {
    let mut tables: Vec<u32> = store.copies().iter().map(|copy| copy.id().0).collect();
    tables.sort_unstable();
    tables
}

/// Copies the indexes and schema versions of `leader` to `follower`.
fn follow_schemas(leader: &Store, follower: &Store) {
    for copy in leader.copies() {
        let theirs = follower.copy(copy.id()).expect("tables are created in all stores");
        let (wanted, present) = (copy.indexed(), theirs.indexed());
        for attribute in present.iter().filter(|attribute| !wanted.contains(attribute)) {
            follower.del_index(&theirs, attribute).expect("it is there");
        }
        for attribute in wanted.iter().filter(|attribute| !present.contains(attribute)) {
            follower.add_index(&theirs, attribute).expect("it is not there");
        }
        follower.set_schema_version(&theirs, copy.schema_version(), false);
    }
}
