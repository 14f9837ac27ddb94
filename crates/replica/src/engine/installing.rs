//! Installs a snapshot received from another member.
//!
//! The Raft library cannot take back a snapshot that it has accepted, and must not continue until the snapshot
//! is durable. If the disk is full, the member therefore stalls: it sends and applies nothing, its requests time
//! out, and it retries until there is space. To the other members, it looks like a paused process.

use std::sync::atomic::Ordering;

use super::driver::Runner;
use super::snapshots::Integrity;
use super::{Engine, Input, SnapshotState};
use crate::directory::UnpublishedSnapshot;
use crate::error::GroupError;
use crate::member::Work;
use crate::members::MemberId;
use crate::transfer::ReceivedSnapshot;

/// Ticks between attempts to install a snapshot on a full disk.
const FULL_DISC_TICKS: u64 = 4;

/// A snapshot that the Raft library has accepted, but that is not published yet.
pub(super) struct Installing {
    snapshot: UnpublishedSnapshot,
    work: Work,
    /// The inputs to handle after the installation.
    deferred: Vec<Input>,
    /// Why the last attempt failed.
    pub(super) no_space_cause: Option<String>,
}

impl Installing {
    /// Queues an input until the snapshot is installed. Inputs that are safe to lose, such as frames, are
    /// dropped.
    pub(super) fn defer(&mut self, input: Input) {
        match input {
            Input::Frame(_) | Input::ReceivedSnapshot(_) | Input::CheckForWork | Input::Resume => {}
            _ => self.deferred.push(input),
        }
    }
}

impl Engine {
    /// Passes a completely received snapshot to the Raft library, and installs it if the library accepts it.
    pub(super) fn handle_snapshot(&mut self, arrived: ReceivedSnapshot) -> Result<(), GroupError> {
        let ReceivedSnapshot { mut snapshot, message } = arrived;
        if MemberId(message.to) != self.base.own {
            // Addressed to this node's previous member ID.
            return Ok(());
        }
        if self.fence.blocks(MemberId(message.from)) {
            return Ok(());
        }
        // These entries precede the snapshot.
        self.apply_committed(Runner::Thread)?;
        self.member.step(*message);
        self.end_lease_of_follower();
        let Some(work) = self.member.work() else { return Ok(()) };
        let Some(mark) = &work.snapshot else { return self.process_ready(work) };
        let meta = &mut snapshot.snapshot;
        if meta.index != mark.index {
            return Err(GroupError::Damaged(
                "a Raft snapshot was received without its table data".to_owned(),
            ));
        }
        self.context.shared.has_accepted_snapshot.store(true, Ordering::SeqCst);
        (meta.own, meta.hard, meta.voters) = (self.base.own, work.record.hard, mark.voters.clone());
        // A local snapshot in progress belongs to the replaced log. The next one must wait for its job, whose
        // result would otherwise be mistaken for the new job's.
        self.writing = match self.writing {
            SnapshotState::Writing(_) | SnapshotState::Abandoned => SnapshotState::Abandoned,
            SnapshotState::None | SnapshotState::Written(..) => SnapshotState::None,
        };
        self.install(Box::new(Installing { snapshot, work, deferred: Vec::new(), no_space_cause: None }))
    }

    /// Handles a tick while the member waits for disk space to install a snapshot.
    pub(super) fn tick_installing(&mut self) -> Result<(), GroupError> {
        self.ticks += 1;
        // Register the waiting reads, so that they can time out. Their requests are sent after the
        // installation.
        let readers = if self.reads.has_begun() { self.context.shared.take_readers() } else { Vec::new() };
        if !readers.is_empty() {
            self.reads.ask(readers, self.now_ms());
        }
        self.fail_overdue();
        self.check_catch_ups();
        let is_due = self.ticks.is_multiple_of(FULL_DISC_TICKS);
        self.installing.take_if(|_| is_due).map_or(Ok(()), |installing| self.install(installing))
    }

    /// Publishes and loads the snapshot, or stalls the member if the disk is full.
    fn install(&mut self, mut installing: Box<Installing>) -> Result<(), GroupError> {
        let (group, index) = (self.group(), installing.snapshot.snapshot.index);
        match self.journal.reset(&mut installing.snapshot) {
            Err(cause) if cause.is_disc_full() => {
                if installing.no_space_cause.replace(cause.to_string()).is_none() {
                    tracing::warn!(name: "blocked_installation", group = group.0, %cause, "cannot install a snapshot from another node; waiting for disk space");
                }
                *self.context.shared.allocation_failure.lock() = Some(cause.to_string());
                self.installing = Some(installing);
                return Ok(());
            }
            published => published?,
        }
        let Installing { snapshot, work, deferred, .. } = *installing;
        self.base = snapshot.snapshot;
        (self.integrity, self.saved_row_bytes) = (Integrity::Trusted, None);
        // Delete the unused staged files before the slow load.
        drop(snapshot.files);
        self.discard_obsolete_transfer();
        self.load()?;
        if self.journal.is_in_ram() {
            self.remove_snapshot();
        }
        tracing::info!(name: "installed_snapshot", group = group.0, index, "installed a snapshot from another node");
        self.member.persisted(work.record.number, work.record.hard.term);
        self.member.applied(index);
        self.process_ready(work)?;
        deferred.into_iter().try_for_each(|input| self.take(input))
    }
}
