//! The preparer, which preallocates segments and removes obsolete ones. It keeps slow file operations off the
//! commit path.
//!
//! When the disk is full, it makes reservations fail and retries periodically, so writes resume
//! automatically.
//!
//! The log leaves as much space free as it and the checkpoint patches occupy. Only a checkpoint can turn deleted rows
//! into free space, and that is the most that its patches usually need.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use super::batch::Spare;
use super::frame::ALIGN;
use super::segment::{parse_spare_name, spare_name};
use super::shared::Shared;
use super::state::LogState;
use super::worker_run::WorkerKind;
use crate::checkpoint::parse_checkpoint_name;
use crate::error::DiscError;
use crate::manifest::CheckpointRef;

/// The number of segments reserved for entries that free space.
const RESERVED_SEGMENTS: usize = 1;

/// Preallocates and removes segments.
#[derive(Debug)]
pub struct Preparer {
    shared: Arc<Shared>,
}

enum Job {
    /// Turn this obsolete file into a spare segment, keeping its size and its disk blocks.
    Recycle(String),
    Remove(String),
    /// Create a spare segment of this size.
    Create(u64),
}

impl Preparer {
    /// Creates a preparer. All state is kept in `shared`, so a new preparer can replace this one at any time.
    pub(crate) fn over(shared: Arc<Shared>) -> Self {
        Self { shared }
    }

    /// Performs one pending job and returns whether there was one. Never waits for work.
    ///
    /// # Errors
    /// The error from allocating or freeing space. The log stays usable: reservations fail with `Full` until
    /// a later step succeeds.
    pub fn step(&mut self) -> Result<bool, DiscError> {
        let Some(job) = self.job() else {
            return Ok(false);
        };
        let remove = |name: &str| self.shared.disc.remove(name).map_err(DiscError::io("remove", name));
        let has_spare = !self.shared.state.lock().spares.is_empty();
        let made = match job {
            Job::Remove(name) => return remove(&name).map(|()| true),
            // Writes to this segment would let the patches outgrow their space. Deletions need only one segment.
            Job::Recycle(name)
                if has_spare
                    && self.shared.disc.free_bytes().is_some_and(|free| self.is_too_little(free))
                    && self.patch_bytes() > 0 =>
            {
                return remove(&name).map(|()| true);
            }
            // If the file cannot be reused, at least free its blocks.
            Job::Recycle(name) => match self.recycle(&name) {
                Ok(spare) => Ok(spare),
                Err(cause) => {
                    let _ = self.shared.disc.remove(&name);
                    Err(cause)
                }
            },
            Job::Create(len) => self.create(len),
        };
        let mut state = self.shared.state.lock();
        let outcome = match made {
            Ok(spare) => {
                state.add_spare(spare);
                state.no_space = None;
                Ok(true)
            }
            Err(cause) => {
                state.no_space = Some(cause.to_string());
                Err(cause)
            }
        };
        drop(state);
        self.shared.room.notify_all();
        outcome
    }

    fn job(&self) -> Option<Job> {
        let mut state = self.shared.state.lock();
        let short = needs_spares(&mut state, self.shared.config.spares);
        match state.retired.pop_front() {
            Some(name) if short => Some(Job::Recycle(name)),
            Some(name) => Some(Job::Remove(name)),
            None if short && !state.closing => Some(Job::Create(state.spare_bytes)),
            None => None,
        }
    }

    fn recycle(&self, name: &str) -> Result<Spare, DiscError> {
        let disc = self.shared.disc.clone();
        let spare = if parse_spare_name(name).is_some() { name.to_owned() } else { self.new_name() };
        if spare != name {
            disc.rename(name, &spare).map_err(DiscError::io("rename", name))?;
        }
        let config = &self.shared.config;
        let cleared = disc.open(&spare).and_then(|file| {
            // Growing the file could fail on a full disk, where it is needed most.
            let len =
                file.len()?.clamp(config.initial_segment_bytes(), config.segment_bytes) & !(ALIGN as u64 - 1);
            file.clear(len)?;
            file.sync()?;
            Ok((file, len))
        });
        match cleared {
            Ok((file, len)) => Ok(Spare { name: spare, file, len }),
            Err(cause) => {
                let _ = disc.remove(&spare);
                Err(DiscError::io("clear", &spare)(cause))
            }
        }
    }

    fn create(&self, len: u64) -> Result<Spare, DiscError> {
        let name = self.new_name();
        if self.shared.disc.free_bytes().is_some_and(|free| free >= len && self.is_too_little(free - len)) {
            let cause = io::Error::new(
                io::ErrorKind::StorageFull,
                "the remaining space is needed for the next checkpoint",
            );
            return Err(DiscError::io("preallocate", &name)(cause));
        }
        let file = self.shared.disc.create(&name, len);
        file.map(|file| Spare { name: name.clone(), file, len }).map_err(DiscError::io("preallocate", &name))
    }

    /// Whether the next checkpoint may need more than `free` bytes.
    fn is_too_little(&self, free: u64) -> bool {
        let state = self.shared.state.lock();
        // No checkpoint can help while an entry that must not be refused is waiting.
        let (log_bytes, must_grow) = (state.size(), state.is_demand_urgent);
        drop(state);
        !must_grow && free < log_bytes + self.patch_bytes()
    }

    fn patch_bytes(&self) -> u64 {
        let disc = &self.shared.disc;
        let is_patch = |name: &&String| {
            parse_checkpoint_name(name).is_some_and(|(table, _)| table & CheckpointRef::PATCH != 0)
        };
        let names = disc.list().unwrap_or_default();
        names.iter().filter(is_patch).filter_map(|name| disc.open(name).ok()?.len().ok()).sum()
    }

    fn new_name(&self) -> String {
        spare_name(self.shared.last_spare.fetch_add(1, Relaxed) + 1)
    }

    /// Runs until the log is closed or fails, or the preparer is asked to leave its thread. Call this on a
    /// dedicated thread.
    pub fn run(mut self) {
        let _guard = NotifyOnPanic(self.shared.clone());
        let retry = Duration::from_millis(self.shared.config.retry_ms);
        loop {
            let outcome = self.step();
            if let Ok(true) = outcome {
                continue;
            }
            let mut state = self.shared.state.lock();
            if state.closing || state.failure.is_some() || state.preparer.recalled {
                return;
            }
            let more = !state.retired.is_empty() || needs_spares(&mut state, self.shared.config.spares);
            if outcome.is_err() {
                // Wait before retrying, so that a full disk does not cause a busy loop.
                self.shared.prepare.wait_for(&mut state, retry);
            } else if !more {
                self.shared.prepare.wait(&mut state);
            }
        }
    }
}

/// Wakes the task that supervises the preparer if the preparer panics.
struct NotifyOnPanic(Arc<Shared>);

impl Drop for NotifyOnPanic {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.0.record_crash(WorkerKind::Preparer);
        }
    }
}

/// Whether more spare segments are needed.
fn needs_spares(state: &mut LogState, spares: usize) -> bool {
    if state.room() >= state.demand {
        (state.demand, state.is_demand_urgent) = (0, false);
    }
    state.spares.len() < spares + RESERVED_SEGMENTS || state.demand > 0
}
