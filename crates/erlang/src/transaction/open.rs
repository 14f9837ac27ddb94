//! The transaction attempts that stay open between a client's reads.
//!
//! An open attempt can be dropped at any time: the client then sends its steps again. Most are only a cache of those
//! steps. Only an attempt of a retry loop (`retried.rs`) can hold locks and commit.
//!
//! Invariants: all open attempts share one memory budget, and an idle attempt is dropped after about five
//! seconds. This also frees the attempts of clients that have exited or disconnected.

use std::collections::HashMap;
use std::future::pending;
use std::pin::Pin;
use std::sync::{Arc, Weak};

use mnemon_table::{Catalog, Table, TableError, Transaction, TransactionOptions};
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};

use super::incremental::Logged;
use super::retried::Retried;
use super::retry_loop::RetryLoop;
use crate::answer::ErrorReply;
use crate::reason::Reason;

/// The memory budget of all open attempts.
const MAX_BYTES: usize = 256 << 20;
/// The share of that budget that one attempt may have.
const MAX_BYTES_PER_ATTEMPT: usize = MAX_BYTES / 2;
/// The initial charge for an attempt. It limits the number of open attempts to 4,096.
const ATTEMPT_BYTES: u32 = 64 << 10;
/// The charge for a step, in addition to its encoded size.
const STEP_BYTES: usize = 256;
/// The charge for the rows that an attempt's searches add to its read set. The table crate limits their
/// number per attempt, so it is charged once.
const SEARCHES_BYTES: usize = 1 << 20;
/// The maximum number of retry loops. Each may occupy a blocking thread.
const MAX_RETRY_LOOPS: usize = 64;
/// The number of sweeps that an idle attempt survives.
pub(super) const IDLE_SWEEPS: u32 = 5;

/// The size of a transaction, or of the part of it that one request contains.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Size {
    pub(super) steps: usize,
    pub(super) encoded_bytes: usize,
    pub(super) has_search: bool,
}

impl Size {
    pub(super) fn plus(self, other: Self) -> Self {
        Self {
            steps: self.steps + other.steps,
            encoded_bytes: self.encoded_bytes + other.encoded_bytes,
            has_search: self.has_search || other.has_search,
        }
    }

    /// Fails if an attempt of this size could never stay open, so that each further read would replay all steps.
    pub(super) fn check(self) -> Result<(), ErrorReply> {
        if self.memory_bytes() <= MAX_BYTES_PER_ATTEMPT {
            return Ok(());
        }
        let text = format!(
            "the transaction needs more than {} MiB on the node; split it",
            MAX_BYTES_PER_ATTEMPT >> 20
        );
        Err(ErrorReply::new(Reason::TooLarge, text))
    }

    /// The estimated memory use of an attempt of this size.
    fn memory_bytes(self) -> usize {
        let searches = if self.has_search { SEARCHES_BYTES } else { 0 };
        self.encoded_bytes + self.steps * STEP_BYTES + searches
    }
}

/// An attempt that ends without effect when it is dropped.
pub(super) struct OpenAttempt {
    pub(super) transaction: Transaction,
    pub(super) size: Size,
    tables: HashMap<String, Weak<Table>>,
    memory: OwnedSemaphorePermit,
    idle_sweeps: u32,
    pub(super) retried: Option<Retried>,
    /// Without a retry loop, the suspended call of `transaction_with` that keeps `transaction` valid.
    _running: Option<Pin<Box<dyn Future<Output = ()> + Send>>>,
}

impl OpenAttempt {
    fn new(transaction: Transaction, memory: OwnedSemaphorePermit) -> Self {
        let (size, tables, idle_sweeps, retried) = Default::default();
        Self { transaction, size, tables, memory, idle_sweeps, retried, _running: None }
    }

    /// Calls `record_table` for each step.
    pub(super) fn record_tables(&mut self, log: &[Logged<'_>]) -> bool {
        log.iter().all(|logged| self.record_table(&logged.step().table))
    }

    /// Records the use of a table. Returns `false` if its name referred to another table in an earlier step.
    /// The attempt would not detect this itself, because it identifies tables by ID.
    pub(super) fn record_table(&mut self, table: &Arc<Table>) -> bool {
        let table_now = Arc::downgrade(table);
        self.tables.entry(table.name()).or_insert_with(|| table_now.clone()).ptr_eq(&table_now)
    }
}

/// The open attempts of all Erlang nodes, by the IDs that their clients chose.
pub(crate) struct OpenAttempts {
    idle: Mutex<HashMap<Vec<u8>, OpenAttempt>>,
    memory: Arc<Semaphore>,
    retry_loops: Arc<Semaphore>,
}

impl Default for OpenAttempts {
    fn default() -> Self {
        Self::with_budget(MAX_BYTES)
    }
}

impl OpenAttempts {
    pub(super) fn with_budget(bytes: usize) -> Self {
        let [memory, retry_loops] = [bytes, MAX_RETRY_LOOPS].map(|permits| Arc::new(Semaphore::new(permits)));
        Self { idle: Mutex::default(), memory, retry_loops }
    }

    /// Starts an attempt. Returns `None` if the budget is exhausted.
    pub(super) async fn begin(&self, catalog: Arc<Catalog>) -> Option<OpenAttempt> {
        let memory = self.memory.clone().try_acquire_many_owned(ATTEMPT_BYTES).ok()?;
        let (sender, mut receiver) = mpsc::channel(1);
        // The body never returns, so the transaction neither commits nor retries. A retry could block other
        // writers while the client is idle.
        let body = move |transaction: Transaction| {
            drop(sender.try_send(transaction));
            pending::<Result<(), TableError>>()
        };
        let mut running: Pin<Box<dyn Future<Output = ()> + Send>> = Box::pin(async move {
            drop(catalog.transaction_with(TransactionOptions::default(), body).await);
        });
        let transaction = tokio::select! {
            transaction = receiver.recv() => transaction?,
            () = &mut running => return None,
        };
        Some(OpenAttempt { _running: Some(running), ..OpenAttempt::new(transaction, memory) })
    }

    /// Starts a retry loop. Returns its first attempt, or `None` if a limit is reached.
    pub(super) async fn begin_retried(&self, catalog: Arc<Catalog>) -> Option<OpenAttempt> {
        let memory = self.memory.clone().try_acquire_many_owned(ATTEMPT_BYTES).ok()?;
        let (retries, first) =
            RetryLoop::start(catalog, self.retry_loops.clone().try_acquire_owned().ok()?).await?;
        Some(OpenAttempt { retried: Some(Retried::new(retries)), ..OpenAttempt::new(first, memory) })
    }

    /// Whether an idle attempt belongs to a retry loop.
    pub(crate) fn is_retried(&self, id: &[u8]) -> bool {
        self.idle.lock().get(id).is_some_and(|attempt| attempt.retried.is_some())
    }

    /// Removes an attempt. It counts against the budget until it is dropped.
    pub(super) fn take(&self, id: &[u8]) -> Option<OpenAttempt> {
        self.idle.lock().remove(id)
    }

    /// Stores an attempt for the client's next read, or drops it if it has outgrown the budget.
    pub(super) fn store(&self, id: &[u8], mut attempt: OpenAttempt) {
        let missing = attempt.size.memory_bytes().saturating_sub(attempt.memory.num_permits());
        let Ok(missing) = u32::try_from(missing) else { return };
        let Ok(memory) = self.memory.clone().try_acquire_many_owned(missing) else { return };
        attempt.memory.merge(memory);
        attempt.idle_sweeps = 0;
        self.idle.lock().insert(id.to_vec(), attempt);
    }

    /// Drops the attempts that have been idle for too long.
    pub(crate) fn sweep(&self) {
        let is_expired = |_: &Vec<u8>, attempt: &mut OpenAttempt| {
            attempt.idle_sweeps += 1;
            attempt.idle_sweeps > IDLE_SWEEPS
        };
        let expired: Vec<_> = self.idle.lock().extract_if(is_expired).collect();
        // Free their memory outside the lock.
        drop(expired);
    }
}
