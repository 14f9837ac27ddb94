//! The queues and locks that a transaction holds during an attempt, and the rule by which conflicts add to them.
//!
//! | Conflicts | The next attempt |
//! |---|---|
//! | 1 | queues on this node for the rows that have changed. If it has to wait there, the rows are hot, and it also queues in their groups' logs. So it does for all fetched rows |
//! | 3 | makes the other writers of the changed rows wait, and locks all its replicated rows |
//! | 5 | makes the writers of all its rows wait |
//! | 8 | does both for whole tables, because its rows keep differing |
//!
//! Invariant: a transaction waits for a queue on this node only while it holds nothing, and takes its locks last. With
//! the fixed order of the rows and of the groups, this prevents deadlocks.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use mnemon_store::TableId;
use tokio::time::{sleep, timeout};

use super::TransactionOptions;
use super::cross_group::{Coordinator, RowLock};
use super::lock_use::LockUse;
use super::retry::{Again, Rejection, Stop};
use super::retry_queues::{ContestedRow, Place, RetryQueues, WRITER_WAIT, with_timeout};
use super::retry_time::RetryTime;
use crate::boxed::Boxed;
use crate::catalog::Catalog;
use crate::error::{TableError, describe_table};
use crate::router::Destination;
use crate::router::remote::Request;

const CONFLICTS_BEFORE_BLOCKING: u32 = 3;
const CONFLICTS_BEFORE_ALL_ROWS: u32 = 5;
const CONFLICTS_BEFORE_WHOLE_TABLES: u32 = 8;
/// The number of rows above which a transaction queues for whole tables.
const QUEUED_ROWS_MAX: usize = 64;
/// The number of rows above which it locks whole tables.
const LOCKED_ROWS_MAX: usize = 1_024;
/// The retry time of a command.
const COMMAND_RETRY_MS: u64 = 10_000;
/// How long other writers wait for a command. This is the longest run of a script. Unlike a closure, a command never
/// waits for another writer.
const COMMAND_RUN_TIME: Duration = Duration::from_secs(60);
/// The most attempts that may each find a further table to lock, before they count as retries.
const FREE_ATTEMPTS_MAX: u32 = 16;
/// The longest wait for a lock without which an attempt cannot run at all.
const NEEDED_LOCK_WAIT: Duration = Duration::from_secs(10);
/// The growth of the pause between attempts that neither a queue nor a lock can help.
const PAUSE_STEP: Duration = Duration::from_millis(5);
const PAUSE_MAX: Duration = Duration::from_millis(50);

/// The right of a transaction to its next attempt. Dropping it releases the transaction's rows. The default is the first
/// turn of a command.
#[derive(Default)]
pub struct Turn {
    /// Set for a closure.
    options: Option<TransactionOptions>,
    /// Absent until the transaction meets another.
    contention: Option<Box<Contention>>,
}

#[derive(Default)]
struct Contention {
    time: RetryTime,
    conflicts: u32,
    pauses: u32,
    /// The attempts that could not run without a lock.
    unlocked: u32,
    /// When the current attempt of a command began.
    began_ms: Option<u64>,
    /// The rows of this node's replicas that the rejected attempts have used.
    used: BTreeSet<ContestedRow>,
    /// The rows that they have fetched.
    fetched: BTreeSet<RowLock>,
    /// The rows of `place`.
    queued: BTreeSet<ContestedRow>,
    place: Option<Place>,
    locks: Option<Coordinator>,
    /// The tables and partitions that `locks` covers whole.
    locked_whole: BTreeSet<Destination>,
    explicit: LockUse,
}

/// The rows of a rejected attempt.
#[derive(Default)]
pub(super) struct UsedRows {
    pub(super) here: Vec<ContestedRow>,
    pub(super) fetched: Vec<RowLock>,
}

impl Turn {
    #[inline]
    pub(super) fn of_closure(options: TransactionOptions) -> Self {
        Self { options: Some(options), contention: None }
    }

    #[inline]
    pub(super) fn is_of_closure(&self) -> bool {
        self.options.is_some()
    }

    /// Whether other writers may be waiting for this transaction.
    #[inline]
    #[must_use]
    pub fn is_held(&self) -> bool {
        self.contention.as_ref().is_some_and(|of| of.place.is_some() || of.locks.is_some())
    }

    pub(super) fn release(&mut self) {
        self.contention.iter_mut().for_each(|of| of.release());
    }

    /// Lets the other writers continue, but keeps the locks without which the attempt cannot commit.
    pub(super) fn stop_blocking(&mut self) {
        match &mut self.contention {
            Some(of) if of.unlocked > 0 => of.place = None,
            _ => self.release(),
        }
    }

    /// The retry time that was left when the last attempt was rejected.
    pub(super) fn time_left(&self) -> Duration {
        self.contention.as_ref().map_or(Duration::from_millis(self.retry_ms()), |of| of.time.left())
    }

    /// The coordinator that has the locks. Any other commit of the attempt would wait for them.
    #[inline]
    pub(super) fn take_locks(&mut self) -> Option<Coordinator> {
        self.contention.as_mut()?.locks.take()
    }

    pub(super) fn locked_whole(&self) -> BTreeSet<Destination> {
        let locking = self.contention.as_ref().filter(|of| of.locks.is_some());
        locking.map(|of| of.locked_whole.clone()).unwrap_or_default()
    }

    #[inline]
    pub(super) fn lock_use(&self) -> &LockUse {
        self.contention.as_ref().map_or(&LockUse::Waits, |of| &of.explicit)
    }

    pub(super) fn set_lock_use(&mut self, lock_use: LockUse) {
        self.contention().explicit = lock_use;
    }

    fn retry_ms(&self) -> u64 {
        self.options.map_or(COMMAND_RETRY_MS, |options| options.deadline_ms)
    }

    fn contention(&mut self) -> &mut Contention {
        let time = RetryTime::new(self.retry_ms());
        self.contention.get_or_insert_with(|| Box::new(Contention { time, ..Contention::default() }))
    }

    /// The written rows on which other transactions block writers.
    pub(super) fn blocked_among(
        &self,
        queues: &RetryQueues,
        written: &[(TableId, Option<&[u8]>)],
    ) -> BTreeSet<ContestedRow> {
        let mut blocked = queues.blocked_among(written);
        if let Some(own) = self.contention.as_ref().filter(|of| of.place.is_some()) {
            blocked.retain(|row| !own.queued.contains(row));
        }
        blocked
    }

    /// Waits behind the transactions that block these rows. If the attempt then conflicts, the next one keeps the place.
    pub(super) async fn await_unblocked(&mut self, queues: &Arc<RetryQueues>, rows: BTreeSet<ContestedRow>) {
        let limit = if self.is_of_closure() { self.time_left() } else { queues.writer_wait_limit(&rows) };
        self.contention().queue_for(queues, rows, limit).await;
    }

    /// Ends an attempt that has used these rows.
    pub(super) fn reject(mut self, stop: Stop, UsedRows { here, fetched }: UsedRows) -> Rejection {
        if matches!(stop, Stop::Again(_)) {
            let contention = self.contention();
            contention.locks = None;
            contention.used.extend(here);
            contention.fetched.extend(fetched);
        }
        Rejection { stop, turn: self }
    }

    /// Waits until the next attempt should start.
    ///
    /// # Errors
    /// `Aborted` if the retry time has passed; `Locked` if the transaction reports explicit locks.
    #[cold]
    pub(super) fn await_next(mut self, catalog: &Catalog, again: Again) -> Boxed<'_, Self> {
        Box::pin(async move {
            let is_command = !self.is_of_closure();
            let contention = self.contention();
            if matches!((&again, &contention.explicit), (Again::Locked, LockUse::Reports(_))) {
                return Err(TableError::Locked);
            }
            let is_free = contention.is_free(&again);
            if !is_free {
                contention.count(catalog, &again)?;
            }
            match again {
                Again::Conflict(row) => contention.escalate(catalog, row, is_command).await,
                Again::Locked => contention.await_explicit_lock(catalog).await,
                Again::Unlocked if is_free => contention.lock(catalog, NEEDED_LOCK_WAIT).await,
                Again::Unlocked => contention.lock(catalog, contention.time.left()).await,
                Again::Relocated(_) => contention.pause().await,
                Again::Outdated(name) => {
                    contention.pause().await;
                    drop(with_timeout(contention.time.left(), refresh(catalog, &name)).await);
                }
            }
            contention.began_ms = is_command.then(|| catalog.store().monotonic_ms());
            Ok(self)
        })
    }
}

impl Contention {
    fn release(&mut self) {
        (self.locks, self.place) = (None, None);
    }

    /// Whether an attempt has only found out what to lock, and therefore takes no retry time. That ends when a lock fails.
    fn is_free(&mut self, again: &Again) -> bool {
        let is_unlocked = matches!(again, Again::Unlocked);
        self.unlocked += u32::from(is_unlocked);
        is_unlocked && self.pauses == 0 && self.unlocked <= FREE_ATTEMPTS_MAX
    }

    /// Counts a rejected attempt, and fails if the retry time has passed. However long a command runs, it reaches the
    /// last step of the escalation.
    fn count(&mut self, catalog: &Catalog, again: &Again) -> Result<(), TableError> {
        let now_ms = catalog.store().monotonic_ms();
        if !matches!(again, Again::Unlocked) {
            catalog.conflicts.fetch_add(1, Ordering::Relaxed);
        }
        if matches!(again, Again::Conflict(_)) {
            self.conflicts += 1;
            self.began_ms.into_iter().for_each(|began_ms| self.excuse_since(began_ms, now_ms));
        }
        self.time.record_conflict(now_ms, catalog.has_groups().then(|| *catalog.watch_tables().borrow()));
        if !self.time.left().is_zero() {
            return Ok(());
        }
        let (conflicts, waited_ms) = (self.conflicts, self.time.used_ms());
        Err(TableError::Aborted(match again {
            Again::Conflict(_) | Again::Unlocked => {
                format!("it conflicted with other writers {conflicts} times in {waited_ms} ms; retry it")
            }
            Again::Locked => {
                format!("an Erlang transaction kept its rows locked for {waited_ms} ms; retry it")
            }
            Again::Relocated(table) | Again::Outdated(table) => {
                let table = describe_table(table);
                format!("{table} was being loaded, moved or restored for {waited_ms} ms; retry it")
            }
        }))
    }

    fn excuse_since(&mut self, since_ms: u64, now_ms: u64) {
        if self.conflicts <= CONFLICTS_BEFORE_WHOLE_TABLES {
            self.time.excuse(now_ms.saturating_sub(since_ms));
        }
    }

    async fn escalate(&mut self, catalog: &Catalog, changed: Option<ContestedRow>, is_command: bool) {
        let conflicts = self.conflicts;
        self.used.extend(changed.clone());
        let mut rows = BTreeSet::from_iter(changed);
        if conflicts >= CONFLICTS_BEFORE_ALL_ROWS {
            rows.extend(self.used.iter().cloned());
        }
        if conflicts >= CONFLICTS_BEFORE_WHOLE_TABLES {
            rows = whole_tables(&rows);
        }
        // Queueing again would admit the writers that are waiting.
        let is_covered =
            |row: &ContestedRow| self.queued.contains(row) || self.queued.contains(&(row.0, None));
        if (self.place.is_some() || self.queued.is_empty()) && rows.iter().all(is_covered) {
            tokio::task::yield_now().await;
        } else if is_command {
            let since_ms = catalog.store().monotonic_ms();
            self.queue_for(&catalog.local.retry_queues, rows, COMMAND_RUN_TIME).await;
            self.excuse_since(since_ms, catalog.store().monotonic_ms());
        } else {
            self.queue_for(&catalog.local.retry_queues, rows, self.time.left()).await;
        }
        if let Some(place) = self.place.as_mut().filter(|_| conflicts >= CONFLICTS_BEFORE_BLOCKING) {
            place.block_writers_for(if is_command { COMMAND_RUN_TIME } else { WRITER_WAIT });
        }
        let is_hot = self.place.as_ref().is_some_and(Place::has_waited);
        if conflicts >= CONFLICTS_BEFORE_BLOCKING || is_hot || !self.fetched.is_empty() {
            self.lock(catalog, self.time.left()).await;
        }
    }

    /// Adds rows, and waits until the transaction is first in the queues of all its rows, or for `limit`.
    async fn queue_for(&mut self, queues: &Arc<RetryQueues>, rows: BTreeSet<ContestedRow>, limit: Duration) {
        self.release();
        self.queued.extend(rows);
        if self.queued.len() > QUEUED_ROWS_MAX {
            self.queued = whole_tables(&self.queued);
        }
        self.place = with_timeout(limit, queues.take(&self.queued)).await;
    }

    /// Locks the replicated rows. If that fails, the attempt runs without the locks, and reports any lasting error.
    async fn lock(&mut self, catalog: &Catalog, limit: Duration) {
        debug_assert!(self.locks.is_none(), "a transaction that holds locks would wait for itself");
        let Some(catalog) = catalog.router.catalog() else { return };
        let mut rows = self.fetched.clone();
        let needs_all = self.conflicts >= CONFLICTS_BEFORE_BLOCKING || self.unlocked > 0 || !rows.is_empty();
        let here = if needs_all { &self.used } else { &self.queued };
        rows.extend(catalog.row_locks(here.iter().filter(|(table, _)| table.is_shared())));
        if rows.len() > LOCKED_ROWS_MAX || self.conflicts >= CONFLICTS_BEFORE_WHOLE_TABLES {
            rows = rows.into_iter().map(RowLock::widened).collect();
        }
        let rows = catalog.lockable(rows);
        if rows.is_empty() {
            if self.unlocked > 0 {
                // The table that needs a lock is moving.
                self.pause().await;
            }
            return;
        }
        if self.conflicts > CONFLICTS_BEFORE_WHOLE_TABLES {
            sleep(PAUSE_MAX).await;
        }
        self.locked_whole = rows.iter().filter(|row| row.is_whole()).map(|row| row.to.clone()).collect();
        let lists_here = self.unlocked > 0 && !self.used.is_empty();
        let listed = self.locked_whole.iter().filter(|_| lists_here);
        let replicas = Vec::from_iter(listed.filter_map(|to| catalog.directory().replica(to.name()).ok()));
        let locking = async move {
            let locks = Coordinator::lock(catalog, rows).await?;
            // Only the locks validate a listing, and another replica may have granted them.
            for replica in replicas {
                replica.caught_up().await?;
            }
            Ok::<_, TableError>(locks)
        };
        self.locks = timeout(limit, locking).await.ok().and_then(Result::ok);
        if self.locks.is_none() {
            self.pause().await;
        }
    }

    async fn await_explicit_lock(&mut self, catalog: &Catalog) {
        self.release();
        let rows = self.fetched.iter().cloned().chain(catalog.row_locks(&self.used)).collect();
        if !self.explicit.await_one(catalog, rows, self.time.left()).await {
            self.pause().await;
        }
    }

    async fn pause(&mut self) {
        self.release();
        let pause = PAUSE_STEP.saturating_mul(self.pauses).min(PAUSE_MAX);
        self.pauses += 1;
        if pause.is_zero() { tokio::task::yield_now().await } else { sleep(pause).await }
    }
}

fn whole_tables(rows: &BTreeSet<ContestedRow>) -> BTreeSet<ContestedRow> {
    rows.iter().map(|(table, _)| (*table, None)).collect()
}

/// Learns the current location and schema of a table.
async fn refresh(catalog: &Catalog, name: &str) -> Result<(), TableError> {
    catalog.router.moves.agreed().await?;
    catalog.get(name)?.ask(Request::Schema).await.map(drop)
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;
    use mnemon_store::ManualClock;

    use super::*;

    fn row(key: usize) -> ContestedRow {
        (TableId(0), Some(key.to_le_bytes().into()))
    }

    /// Ends an attempt that has used `rows`, the first of which has changed.
    async fn conflict(
        catalog: &Catalog,
        turn: Turn,
        rows: std::ops::Range<usize>,
    ) -> Result<Turn, TableError> {
        let again = Again::Conflict(Some(row(rows.start)));
        let used = UsedRows { here: rows.map(row).collect(), fetched: Vec::new() };
        turn.reject(again.clone().into(), used).turn.await_next(catalog, again).await
    }

    fn is_blocked(catalog: &Catalog, key: usize) -> bool {
        let (table, key) = row(key);
        !catalog.local.retry_queues.blocked_among(&[(table, key.as_deref())]).is_empty()
    }

    #[tokio::test(start_paused = true)]
    async fn closures_and_commands_block_the_changed_row_then_all_their_rows_and_then_the_table() {
        let catalog = Catalog::local(Box::new(ManualClock::at(1)));
        for mut turn in [Turn::default(), Turn::of_closure(TransactionOptions::default())] {
            for conflicts in 1..=10 {
                turn = conflict(&catalog, turn, 0..2).await.unwrap();
                assert!(turn.is_held());
                let blocked = [0, 1, 2].map(|key| is_blocked(&catalog, key));
                assert_eq!(blocked, [3, 5, 8].map(|first| conflicts >= first), "after {conflicts} conflicts");
            }
            drop(turn);
            assert!(!catalog.local.retry_queues.has_blocked_rows());
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_transaction_over_many_rows_keeps_its_place_after_a_conflict() {
        let (catalog, mut turn) = (Catalog::local(Box::new(ManualClock::at(1))), Turn::default());
        for _ in 0..CONFLICTS_BEFORE_ALL_ROWS {
            turn = conflict(&catalog, turn, 0..QUEUED_ROWS_MAX + 1).await.unwrap();
        }
        let queues = &catalog.local.retry_queues;
        let blocked = queues.blocked_among(&[(TableId(0), None)]);
        let mut writer = std::pin::pin!(queues.take(&blocked));
        assert!(writer.as_mut().now_or_never().is_none());
        let turn = conflict(&catalog, turn, 0..QUEUED_ROWS_MAX + 1).await.unwrap();
        assert!(turn.is_held() && writer.now_or_never().is_none());
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_command_reaches_the_last_step_before_it_is_aborted() {
        let clock = Arc::new(ManualClock::at(1));
        let (catalog, mut turn) = (Catalog::local(Box::new(clock.clone())), Turn::default());
        for _ in 0..CONFLICTS_BEFORE_WHOLE_TABLES {
            turn = conflict(&catalog, turn, 0..1).await.unwrap();
            clock.advance(2 * COMMAND_RETRY_MS);
        }
        assert!(matches!(conflict(&catalog, turn, 0..1).await, Err(TableError::Aborted(_))));
    }
}
