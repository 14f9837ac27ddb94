//! A replica with deferred replies, which imitates a replica that must reach consensus first.
//!
//! A commit or schema change is proposed, in encoded form, before the call returns. It is applied when a
//! caller awaits its result or the result of a later proposal. Proposals are applied in order on the awaiting
//! thread, so a single-threaded test is deterministic. Dropping a result does not cancel the proposal.
//! Earlier proposals from other nodes are applied first; see [`Late::before_next`].

use std::collections::VecDeque;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Waker};
use std::thread::ThreadId;

use mnemon_store::history::HistoryStep;
use mnemon_store::{
    Applied, Check, Clock, Commit, CommitResult, IndexId, LocalReplica, Op, OpResult, Precondition, Replica,
    SchemaChange, SchemaJob, Store, StoreConfig, StoreError, TableId, TableOp, TableReplica,
};
use mnemon_table::Catalog;
use parking_lot::Mutex;

type Proposal = Box<dyn FnOnce(&dyn Replica) + Send>;
type CompetingCommit = Box<dyn FnOnce() + Send>;

/// Wraps a synchronous replica and defers its replies. Clones refer to the same replica.
#[derive(Clone)]
pub struct Late(Arc<Group>);

struct Group {
    replica: Arc<dyn Replica>,
    is_late: AtomicBool,
    deletes_expired: AtomicBool,
    proposals: Mutex<VecDeque<Proposal>>,
    rival: Mutex<Option<CompetingCommit>>,
    /// The thread that is currently running the `before_next` callback, if any.
    rival_thread: Mutex<Option<ThreadId>>,
    /// Held while a proposal is applied.
    applying: Mutex<()>,
}

impl Late {
    /// Wraps `replica`. Replies are not deferred until [`Late::begin`] is called.
    #[must_use]
    pub fn over(replica: Arc<dyn Replica>) -> Self {
        Self(Arc::new(Group {
            replica,
            is_late: AtomicBool::new(false),
            deletes_expired: AtomicBool::new(true),
            proposals: Mutex::default(),
            rival: Mutex::default(),
            rival_thread: Mutex::default(),
            applying: Mutex::default(),
        }))
    }

    /// Wraps `replica` and defers replies immediately, for tests without a catalog.
    #[must_use]
    pub fn deferring(replica: Arc<dyn Replica>) -> Self {
        let late = Self::over(replica);
        late.0.is_late.store(true, Ordering::SeqCst);
        late
    }

    /// Creates a catalog over an in-memory store with deferred replies.
    ///
    /// # Panics
    /// Never: the catalog creates its replica synchronously.
    #[must_use]
    pub fn catalog(clock: Box<dyn Clock>) -> (Arc<Catalog>, Self) {
        let mut late = None;
        let catalog = Catalog::with_replica(StoreConfig::new(clock), |config| {
            let made = Self::over(Arc::new(LocalReplica::new(Store::new(config))));
            late = Some(made.clone());
            Arc::new(made)
        });
        let late = late.expect("the catalog asks for its replica at once");
        late.begin(&catalog);
        (Arc::new(catalog), late)
    }

    /// Starts deferring replies. The catalog's databases are created first, so that they are local.
    ///
    /// # Panics
    /// Panics if the underlying replica cannot create the databases.
    pub fn begin(&self, catalog: &Catalog) {
        catalog.make_databases().expect("the replica makes databases");
        self.0.is_late.store(true, Ordering::SeqCst);
    }

    /// Runs `rival` just before the next proposal is applied. Commits from its thread act as earlier
    /// proposals from another node: they are applied and return immediately.
    pub fn before_next(&self, rival: impl FnOnce() + Send + 'static) {
        *self.0.rival.lock() = Some(Box::new(rival));
    }

    /// Sets whether this node is responsible for deleting expired rows and evicting rows.
    pub fn set_deletes_expired(&self, deletes_expired: bool) {
        self.0.deletes_expired.store(deletes_expired, Ordering::SeqCst);
    }

    /// Applies all proposals, including any that no caller awaits.
    pub fn settle(&self) {
        while self.proposed() > 0 {
            self.0.apply_next();
        }
    }

    /// How many proposals are still to be applied.
    #[must_use]
    pub fn proposed(&self) -> usize {
        self.0.proposals.lock().len()
    }

    fn propose<T: Send + 'static>(
        &self,
        apply: impl FnOnce(&dyn Replica) -> CommitResult<T> + Send + 'static,
    ) -> CommitResult<T> {
        if self.0.answers_at_once() {
            return apply(&*self.0.replica);
        }
        let answer = Arc::new(Mutex::new(None));
        let (group, answer_slot) = (self.0.clone(), answer.clone());
        let proposal = Box::new(move |replica: &dyn Replica| *answer_slot.lock() = apply(replica).ready());
        group.proposals.lock().push_back(proposal);
        CommitResult::Later(Box::pin(async move {
            if answer.lock().is_none() {
                // Let other tasks run first.
                pass().await;
            }
            loop {
                if let Some(answer) = answer.lock().take() {
                    return answer;
                }
                group.apply_next();
            }
        }))
    }
}

/// Blocks on a result from a local replica or from [`Late`], for tests without a runtime.
pub fn block_on<T: Unpin + 'static>(mut result: CommitResult<T>) -> T {
    loop {
        if let Poll::Ready(answer) = Pin::new(&mut result).poll(&mut Context::from_waker(Waker::noop())) {
            return answer;
        }
    }
}

/// Yields once.
async fn pass() {
    let mut has_passed = false;
    poll_fn(|context| {
        if std::mem::replace(&mut has_passed, true) {
            return Poll::Ready(());
        }
        context.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}

impl Group {
    fn answers_at_once(&self) -> bool {
        !self.is_late.load(Ordering::SeqCst) || *self.rival_thread.lock() == Some(std::thread::current().id())
    }

    fn apply_next(&self) {
        let _one_at_a_time = self.applying.lock();
        let rival = self.rival.lock().take();
        if let Some(rival) = rival {
            *self.rival_thread.lock() = Some(std::thread::current().id());
            rival();
            *self.rival_thread.lock() = None;
        }
        let next = self.proposals.lock().pop_front();
        if let Some(apply) = next {
            apply(&*self.replica);
        }
    }
}

impl Replica for Late {
    fn store(&self) -> &Store {
        self.0.replica.store()
    }

    fn answers_at_once(&self) -> bool {
        self.0.answers_at_once()
    }

    fn deletes_expired(&self) -> bool {
        self.0.deletes_expired.load(Ordering::SeqCst)
    }

    fn commit(&self, commit: &Commit<'_>) -> CommitResult<Result<Applied, StoreError>> {
        let bytes = commit.encode().expect("a commit can be encoded");
        self.propose(move |replica| {
            replica.commit(&Commit::decode(&bytes).expect("what was encoded can be decoded"))
        })
    }

    fn commit_prepared(
        &self,
        copy: &TableReplica,
        given: Precondition<'_>,
        time_ms: u64,
        op: &Op<'_>,
    ) -> CommitResult<Result<OpResult, StoreError>> {
        let table = copy.id();
        let mut checks = Vec::new();
        if given.schema_epoch != u64::MAX {
            checks.push(Check::SchemaEpoch { table, epoch: given.schema_epoch });
        }
        if let Some(lease) = given.lease {
            let key = op.key().unwrap_or_default();
            if let Err(conflict) = lease.check() {
                return CommitResult::Ready(Err(conflict));
            }
            // A write from this point on does not revoke the lease, so add a version check that detects such
            // a write.
            checks.push(Check::Key { table, key: key.into(), version: 0 });
        }
        let ops = vec![TableOp { table, op: op.clone() }];
        let commit = Commit { time_ms, checks, ops, with_before: false };
        let bytes = commit.encode().expect("a commit can be encoded");
        self.propose(move |replica| {
            let commit = Commit::decode(&bytes).expect("what was encoded can be decoded");
            let applied = replica.commit(&commit).ready().expect("the replica below answers at once");
            CommitResult::Ready(applied.map(|mut applied| {
                let outcome = applied.outcomes.pop().expect("one operation has one outcome");
                (applied.clock, outcome)
            }))
        })
    }

    fn change_schema(&self, change: &SchemaChange) -> CommitResult<Result<(), StoreError>> {
        let bytes = postcard::to_vec(change).expect("a change of a schema can be encoded");
        self.propose(move |replica| {
            replica.change_schema(&postcard::from_bytes(&bytes).expect("what was encoded can be decoded"))
        })
    }

    fn change_history(&self, table: TableId, step: HistoryStep) -> CommitResult<Result<(), StoreError>> {
        self.propose(move |replica| replica.change_history(table, step))
    }

    fn build_index(
        &self,
        table: TableId,
        index: IndexId,
        _: &SchemaJob,
    ) -> CommitResult<Result<(), StoreError>> {
        self.propose(move |replica| replica.build_index(table, index, &SchemaJob::default()))
    }
}

impl std::fmt::Debug for Late {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Late").field("proposed", &self.proposed()).finish_non_exhaustive()
    }
}
