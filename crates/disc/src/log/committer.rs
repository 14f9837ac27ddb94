//! The one who writes and syncs for everybody.
//!
//! All entries that gathered while it was busy go to the disc in one write and one sync. [`Committer::step`] is the whole of
//! it, without any waiting, so that a test can take it through every fault; [`Committer::run`] calls it when there is work.
//!
//! The segments' space is reserved, which is no promise where a file system copies what is written to a place of its own: a write or a
//! sync can still find the disc full. So what was written stays in memory until it is synced, and is written again when there is room.

use std::io::ErrorKind;
use std::sync::Arc;
use std::time::Duration;

use super::batch::{Batch, Opening};
use super::frame::{FrameKind, StreamId};
use super::shared::Shared;
use super::state::{CommitterState, LogState, cost};
use super::unsynced::Unsynced;
use crate::disc::DiscFile;
use crate::error::DiscError;

/// A batch of this size is written without waiting for more.
pub(crate) const WRITE_AT_BYTES: u64 = 1 << 20;
/// With more than this written and not synced, the log is synced before anybody asks for it: all of it stays in memory until then.
const SYNC_AT_BYTES: u64 = 8 << 20;

/// Writes and syncs what was appended.
#[derive(Debug)]
pub struct Committer {
    shared: Arc<Shared>,
    /// The segment that is open, with its name.
    open: Option<(String, Arc<dyn DiscFile>)>,
    /// What was written to it since the last sync.
    unsynced: Unsynced,
    /// What it was about to do when the disc was full.
    halted: Option<Plan>,
}

/// How the committer left its thread.
#[derive(Debug)]
pub(crate) enum End {
    /// The log was closed, or has failed.
    Done(Result<(), DiscError>),
    /// It was called off, and can go on elsewhere.
    Recalled(Box<Committer>),
}

/// What the committer is to do next.
enum Call {
    Work,
    Rest,
    Leave,
}

/// What a step is about to do.
#[derive(Debug)]
struct Plan {
    batch: Batch,
    /// How many pieces of it are written.
    written: usize,
    /// The sequence number after the last one that is durable when the plan has been carried out.
    until: u64,
    sync: bool,
}

impl Committer {
    pub(crate) fn new(shared: Arc<Shared>) -> Self {
        Self { shared, open: None, unsynced: Unsynced::default(), halted: None }
    }

    /// Writes what was appended so far, and syncs it if somebody waits for that. Never waits. Tells whether there was
    /// anything to do.
    ///
    /// # Errors
    /// One of which [`DiscError::is_full`] is true leaves all as it is: the log takes nothing more, and the next step goes on with the
    /// same. After any other the log takes nothing more, and callers that wait get `OutcomeUnknown`; that is never tried again.
    pub fn step(&mut self) -> Result<bool, DiscError> {
        let halted = self.halted.take();
        let was_halted = halted.is_some();
        let Some(mut plan) = halted.map_or_else(|| self.plan(), |plan| Ok(Some(plan)))? else {
            return Ok(false);
        };
        match self.carry_out(&mut plan) {
            Ok(()) => {
                if was_halted {
                    self.shared.state.lock().halted = None;
                }
                self.finish(plan);
                Ok(true)
            }
            Err(cause) if cause.is_full() => {
                self.shared.state.lock().halted = Some(cause.to_string());
                self.halted = Some(plan);
                // Who waits for room in memory is told that there is none on the disc.
                self.shared.room.notify_all();
                Err(cause)
            }
            Err(cause) => {
                self.shared.fail(&cause);
                Err(cause)
            }
        }
    }

    /// Takes the batch. Whether it will be synced is decided here, because what is appended from now on may rely on it.
    fn plan(&mut self) -> Result<Option<Plan>, DiscError> {
        let now_us = self.shared.monotonic_clock.now_us();
        let durable = self.shared.durable.until();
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
            state.floor = until;
            state.interval_ms = None;
            state.due_us = None;
        }
        let batch = std::mem::take(&mut state.batch);
        if batch.pieces.is_empty() && !sync {
            state.batch = batch;
            return Ok(None);
        }
        state.in_flight = batch.bytes;
        Ok(Some(Plan { batch, written: 0, until, sync }))
    }

    /// Does what is left of a plan.
    fn carry_out(&mut self, plan: &mut Plan) -> Result<(), DiscError> {
        while let Some(piece) = plan.batch.pieces.get_mut(plan.written) {
            if let Some(opening) = &piece.opens {
                self.change_segment(opening)?;
                piece.opens = None;
            }
            if let (Some((name, file)), false) = (&self.open, piece.bytes.is_empty()) {
                file.write_at(piece.offset, &piece.bytes).map_err(DiscError::io("write", name))?;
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
        if plan.sync { self.sync_open() } else { Ok(()) }
    }

    /// Tells of a plan that was carried out.
    fn finish(&mut self, plan: Plan) {
        let mut state = self.shared.state.lock();
        state.in_flight = 0;
        if state.batch.scrap.capacity() == 0 {
            state.batch.scrap = std::mem::take(&mut self.unsynced.scrap);
        }
        drop(state);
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

    /// Goes on in another file. The old one is synced first, so that the log never has a hole; the new one gets its name
    /// only when its header is durable.
    fn change_segment(&mut self, opening: &Opening) -> Result<(), DiscError> {
        self.sync_open()?;
        let Opening { spare, name, first, header } = opening;
        spare.file.write_at(0, header).map_err(DiscError::io("write", &spare.name))?;
        spare.file.sync().map_err(DiscError::io("sync", &spare.name))?;
        let named = self.shared.disc.rename(&spare.name, name).or_else(|cause| {
            // When the disc was full it may have got its name, and only the directory was not synced. That is done now.
            let is_again = cause.kind() == ErrorKind::NotFound && self.shared.state.lock().halted.is_some();
            if is_again { self.shared.disc.rename(name, name) } else { Err(cause) }
        });
        named.map_err(DiscError::io("rename", &spare.name))?;
        self.shared.counters.opened_segment();
        self.open = Some((name.clone(), spare.file.clone()));
        self.shared.state.lock().placed(*first);
        self.shared.prepare.notify_one();
        Ok(())
    }

    /// Works until the log is closed or fails, or the committer is called off. To be called on a thread of its own.
    pub(crate) fn run(mut self) -> End {
        let _guard = FailOnPanic(self.shared.clone());
        loop {
            match self.await_work() {
                Call::Work => {
                    if let Err(cause) = self.step()
                        && !(self.halted.is_some() && self.awaits_room())
                    {
                        self.shared.fail(&cause);
                        return End::Done(Err(cause));
                    }
                }
                Call::Rest => return End::Done(Ok(())),
                Call::Leave => return End::Recalled(Box::new(self)),
            }
        }
    }

    /// Waits until a full disc is to be tried again. `false`: the log is being closed, and has been tried once more.
    fn awaits_room(&self) -> bool {
        let mut state = self.shared.state.lock();
        let was_closing = state.closing;
        if !was_closing {
            let retry = Duration::from_millis(self.shared.config.retry_ms);
            self.shared.work.wait_for(&mut state, retry);
        }
        !was_closing
    }

    /// Waits until there is something to do, or there never will be, or another thread is to do it.
    fn await_work(&self) -> Call {
        let durable = self.shared.durable.until();
        let delay = Duration::from_millis(self.shared.config.write_delay_ms);
        let mut state = self.shared.state.lock();
        loop {
            if state.failure.is_some() {
                return Call::Rest;
            }
            if state.committer.recalled {
                // Nobody needs to wake it: on its next thread it looks by itself.
                state.committer_state = CommitterState::Busy;
                return Call::Leave;
            }
            if self.halted.is_some() {
                return Call::Work;
            }
            if state.closing {
                return if !state.marked || state.next > durable { Call::Work } else { Call::Rest };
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
                    // Entries that come before a distant sync is due are to be written soon.
                    state.committer_state = if state.batch.pieces.is_empty() {
                        CommitterState::Asleep
                    } else {
                        CommitterState::Napping
                    };
                    if self.shared.work.wait_for(&mut state, nap).timed_out() {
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
        Call::Work
    }
}

/// Says in the log that it was closed in order, if anything was written and there is room to say so.
fn mark_close(state: &mut LogState) {
    state.marked = true;
    if state.is_open() && state.room().saturating_sub(state.reserved) >= cost(8) {
        // Synced like an entry, so that damage to the entries before it is told from a torn write.
        state.mark(FrameKind::Close, StreamId::LOCAL, 0);
    }
}

/// Should the committer panic, no one may wait for it forever.
struct FailOnPanic(Arc<Shared>);

impl Drop for FailOnPanic {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.0.fail(&"the committer panicked");
        }
    }
}
