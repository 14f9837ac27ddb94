//! The committer, which writes and syncs the log for all writers (group commit).
//!
//! All entries that accumulate while it is busy are committed with one write and one sync.
//! [`Committer::step`] contains all the logic and never waits, so tests can drive it through every fault.
//! [`Committer::run`] calls it when there is work.
//!
//! Segments are preallocated, but on a copy-on-write file system a write or sync can still fail with a full
//! disk. Written data therefore stays in memory until it is synced, and is rewritten when space is available.

use std::io::ErrorKind;
use std::sync::Arc;
use std::time::Duration;

use super::batch::{Batch, Opening};
use super::frame::{FrameKind, StreamId};
use super::mark;
use super::shared::Shared;
use super::state::{CommitterState, LogState, cost};
use super::unsynced::Unsynced;
use crate::disc::DiscFile;
use crate::error::DiscError;

/// A batch of this size is written without waiting for more.
pub(crate) const WRITE_AT_BYTES: u64 = 1 << 20;
/// The log is synced without a request once this many bytes are unsynced, because they all stay in memory
/// until the sync.
const SYNC_AT_BYTES: u64 = 8 << 20;

/// Writes and syncs appended entries.
#[derive(Debug)]
pub struct Committer {
    shared: Arc<Shared>,
    /// The open segment and its name.
    open: Option<(String, Arc<dyn DiscFile>)>,
    /// Data written to the open segment since the last sync.
    unsynced: Unsynced,
    /// The write or sync that a full disk interrupted. The next step retries it.
    halted: Option<Plan>,
}

/// Why the committer's thread exited.
#[derive(Debug)]
pub(crate) enum End {
    /// The log was closed, or has failed.
    Done(Result<(), DiscError>),
    /// The committer was asked to leave its thread, and can resume on another.
    Recalled(Box<Committer>),
}

/// The committer's next action.
enum NextAction {
    Work,
    Exit,
    LeaveThread,
}

/// The work for one step of the committer: a batch to write, and whether to sync it.
#[derive(Debug)]
struct Plan {
    batch: Batch,
    /// The number of pieces of the batch already written.
    written: usize,
    /// The first sequence number that is not durable once the plan has been executed.
    until: u64,
    sync: bool,
    /// Whether callers may write later entries during the sync.
    shares_file: bool,
}

impl Committer {
    pub(crate) fn new(shared: Arc<Shared>) -> Self {
        Self { shared, open: None, unsynced: Unsynced::default(), halted: None }
    }

    /// Writes all appended entries, and syncs them if a sync is due. Never waits for work. Returns whether
    /// there was any.
    ///
    /// # Errors
    /// If [`DiscError::is_full`] is true for the error, the state is preserved: the log rejects new entries
    /// and the next step retries the same batch. Any other error fails the log permanently: it rejects new
    /// entries, waiters get `OutcomeUnknown`, and the batch is never retried.
    pub fn step(&mut self) -> Result<bool, DiscError> {
        let halted = self.halted.take();
        let was_halted = halted.is_some();
        let Some(mut plan) = halted.map_or_else(|| self.plan(), |plan| Ok(Some(plan)))? else {
            return Ok(false);
        };
        match self.execute_plan(&mut plan) {
            Ok(()) => {
                if was_halted {
                    let mut state = self.shared.state.lock();
                    state.halted = None;
                    // The failed sync may have discarded them.
                    state.batch.forget_writes();
                }
                self.finish(plan);
                Ok(true)
            }
            Err(cause) if cause.is_full() => {
                self.shared.state.lock().halted = Some(cause.to_string());
                self.halted = Some(plan);
                // Wake writers that wait for buffer space, so that they see that the disk is full.
                self.shared.room.notify_all();
                Err(cause)
            }
            Err(cause) => {
                self.shared.fail(&cause);
                Err(cause)
            }
        }
    }

    /// Takes the pending batch and decides whether to sync it. Both happen under one lock, because frames
    /// appended afterwards record which earlier frames were synced.
    fn plan(&mut self) -> Result<Option<Plan>, DiscError> {
        let now_us = self.shared.monotonic_clock.now_us();
        let durable = self.shared.durable.until();
        let mut tail = self.shared.tail.lock();
        let mut state = self.shared.state.lock();
        if let Some(cause) = &state.failure {
            return Err(DiscError::Poisoned { cause: cause.clone() });
        }
        if state.closing && !state.marked {
            mark_close(&mut state);
        }
        if let (Some(interval_ms), None) = (state.interval_ms, state.due_us) {
            state.due_us = Some(now_us.saturating_add(u64::from(interval_ms) * 1000));
        }
        let until = state.next;
        let unsynced = until > durable;
        let sync = unsynced
            && (state.sync_wanted > durable
                || state.due_us.is_some_and(|due| due <= now_us)
                || self.unsynced.bytes() + state.batch.bytes > SYNC_AT_BYTES
                || state.closing);
        if sync {
            // A frame that may be written during the sync must not claim that the sync has completed.
            if !tail.is_used {
                state.floor = until;
            }
            state.interval_ms = None;
            state.due_us = None;
        }
        let batch = std::mem::take(&mut state.batch);
        if batch.pieces.is_empty() && !sync {
            state.batch = batch;
            return Ok(None);
        }
        state.in_flight = batch.bytes;
        tail.file = None;
        Ok(Some(Plan { batch, written: 0, until, sync, shares_file: tail.is_used }))
    }

    /// Executes the remaining part of a plan.
    fn execute_plan(&mut self, plan: &mut Plan) -> Result<(), DiscError> {
        while let Some(piece) = plan.batch.pieces.get_mut(plan.written) {
            if let Some(opening) = &piece.opens {
                self.change_segment(opening)?;
                piece.opens = None;
            }
            if let (Some((name, file)), false) = (&self.open, piece.bytes.is_empty()) {
                if let rest @ [_, ..] = &piece.bytes[piece.written..] {
                    let offset = piece.offset + piece.written as u64;
                    file.write_at(offset, rest).map_err(DiscError::io("write", name))?;
                    self.shared.counters.count_write();
                }
                self.unsynced.note(piece.offset, std::mem::take(&mut piece.bytes));
            }
            plan.written += 1;
        }
        if !plan.batch.pieces.is_empty() {
            plan.batch.pieces.clear();
            plan.written = 0;
            self.shared.counters.wrote(plan.batch.entries, plan.batch.bytes);
            self.unsynced.entries += plan.batch.entries;
        }
        if !plan.sync {
            return Ok(());
        }
        if plan.shares_file {
            self.return_file(plan.until);
        }
        self.sync_open()
    }

    /// Lets callers write again, now that the entries below `until` are written.
    fn return_file(&self, until: u64) {
        self.shared.tail.lock().file = self.open.as_ref().map(|(_, file)| file.clone());
        self.shared.written.advance(until);
        // The remaining waiters can now write their own entries.
        self.shared.written.wake_all();
    }

    /// Publishes the result of an executed plan and wakes waiters.
    fn finish(&mut self, plan: Plan) {
        self.shared.stall.advance();
        let mut state = self.shared.state.lock();
        state.in_flight = 0;
        if plan.sync {
            state.floor = plan.until;
        }
        if state.batch.spare_buffer.capacity() == 0 {
            state.batch.spare_buffer = std::mem::take(&mut self.unsynced.spare_buffer);
        }
        drop(state);
        self.return_file(plan.until);
        self.shared.room.notify_all();
        if plan.sync {
            self.shared.durable.advance(plan.until);
        }
    }

    fn sync_open(&mut self) -> Result<(), DiscError> {
        let Some((name, file)) = self.open.as_ref().filter(|_| self.unsynced.bytes() > 0) else {
            return Ok(());
        };
        let before = self.shared.monotonic_clock.now_us();
        self.unsynced.sync(&**file, name)?;
        let took = self.shared.monotonic_clock.now_us().saturating_sub(before);
        self.shared.counters.synced(std::mem::take(&mut self.unsynced.entries), took);
        Ok(())
    }

    /// Switches to a new segment. The old segment is synced first, so the log never has a gap. The new one is
    /// renamed only after its header is durable.
    fn change_segment(&mut self, opening: &Opening) -> Result<(), DiscError> {
        self.sync_open()?;
        let Opening { spare, name, first, header } = opening;
        spare.file.write_at(0, header).map_err(DiscError::io("write", &spare.name))?;
        spare.file.sync().map_err(DiscError::io("sync", &spare.name))?;
        let named = self.shared.disc.rename(&spare.name, name).or_else(|cause| {
            // On a full disk, the rename may have succeeded and only the directory sync failed. Redo it.
            let is_again = cause.kind() == ErrorKind::NotFound && self.shared.state.lock().halted.is_some();
            if is_again { self.shared.disc.rename(name, name) } else { Err(cause) }
        });
        named.map_err(DiscError::io("rename", &spare.name))?;
        mark::advance(&*self.shared.disc, *first)?;
        self.shared.counters.opened_segment();
        self.shared.stall.advance();
        self.open = Some((name.clone(), spare.file.clone()));
        self.shared.state.lock().placed(*first);
        self.shared.prepare.notify_one();
        Ok(())
    }

    /// Runs until the log is closed or fails, or the committer is asked to leave its thread. Call this on a
    /// dedicated thread.
    pub(crate) fn run(mut self) -> End {
        let _guard = FailOnPanic(self.shared.clone());
        loop {
            match self.await_work() {
                NextAction::Work => {
                    if let Err(cause) = self.step()
                        && !(self.halted.is_some() && self.wait_for_disc_space())
                    {
                        self.shared.fail(&cause);
                        return End::Done(Err(cause));
                    }
                }
                NextAction::Exit => return End::Done(Ok(())),
                NextAction::LeaveThread => return End::Recalled(Box::new(self)),
            }
        }
    }

    /// Waits for the retry interval after the disk was full. Returns `false` if the log is closing and the
    /// final retry has been made.
    fn wait_for_disc_space(&self) -> bool {
        let mut state = self.shared.state.lock();
        let was_closing = state.closing;
        if !was_closing {
            let retry = Duration::from_millis(self.shared.config.retry_ms);
            self.shared.work.wait_for(&mut state, retry);
        }
        !was_closing
    }

    /// Waits until there is work, the log has stopped, or the committer is asked to leave its thread.
    fn await_work(&self) -> NextAction {
        let durable = self.shared.durable.until();
        let delay = Duration::from_millis(self.shared.config.write_delay_ms);
        let mut state = self.shared.state.lock();
        loop {
            if state.failure.is_some() {
                return NextAction::Exit;
            }
            if state.committer.recalled {
                // No wakeup is needed: the committer checks for work when it starts on its next thread.
                state.committer_state = CommitterState::Busy;
                return NextAction::LeaveThread;
            }
            if self.halted.is_some() {
                return NextAction::Work;
            }
            if state.closing {
                return if !state.marked || state.next > durable {
                    NextAction::Work
                } else {
                    NextAction::Exit
                };
            }
            if state.awaited > durable || state.batch.bytes >= WRITE_AT_BYTES {
                break;
            }
            let nap = if !state.batch.pieces.is_empty() {
                Some(delay)
            } else {
                state.due_us.map(|due| {
                    Duration::from_micros(due.saturating_sub(self.shared.monotonic_clock.now_us()).max(1))
                })
            };
            match nap {
                Some(nap) => {
                    // With an empty batch, the committer may wait a long time for the next sync deadline.
                    // Mark it as asleep so that a new entry wakes it.
                    state.committer_state = if state.batch.pieces.is_empty() {
                        CommitterState::Asleep
                    } else {
                        CommitterState::BriefWait
                    };
                    if !self.shared.work.wait_for(&mut state, nap) {
                        break;
                    }
                }
                None => {
                    state.committer_state = CommitterState::Asleep;
                    self.shared.work.wait(&mut state);
                }
            }
        }
        state.committer_state = CommitterState::Busy;
        NextAction::Work
    }
}

/// Appends a clean-shutdown mark, if anything was written and there is space for the mark.
fn mark_close(state: &mut LogState) {
    state.marked = true;
    if state.is_open() && state.room().saturating_sub(state.reserved) >= cost(8) {
        // The mark is synced like an entry, so damage to earlier entries can be distinguished from a torn
        // write.
        state.mark(FrameKind::Close, StreamId::LOCAL, 0);
    }
}

/// Fails the log if the committer panics, so that waiters do not hang.
struct FailOnPanic(Arc<Shared>);

impl Drop for FailOnPanic {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.0.fail(&"the committer panicked");
        }
    }
}
