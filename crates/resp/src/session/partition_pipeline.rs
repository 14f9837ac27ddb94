//! Pipelining on partitions: commands on different hash slots run concurrently, locally or on other nodes.
//!
//! Invariants: commands on one slot take effect in order, as in Redis Cluster. A write is pipelined after
//! another on the same slot only if both go to this node's log. A write rejected because its partition has
//! moved is retried, unless a later write on the same slot has been submitted. The retry can check this
//! reliably, because a connection starts all the commands it can before it awaits any reply.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use tokio::task::JoinSet;

use super::partitions::is_passing;
use super::{Execution, PendingReply, Session};
use crate::answer::Answer;
use crate::command::{Command, Run, flag};
use crate::failure::Failure;
use crate::protocol::Args;

/// Maximum number of forwarded commands in flight per client. Their replies are buffered in memory,
/// regardless of size.
const FORWARDED_MAX: usize = 64;

/// A command in flight.
#[derive(Clone, Debug)]
enum Pending {
    /// Proposed to the local replica. The flag records whether another write on its slot was proposed after
    /// it.
    Proposed(Arc<AtomicBool>),
    Forwarded,
}

/// A client's commands whose replies are pending.
#[derive(Debug, Default)]
pub(super) struct InFlight {
    /// The last command on each slot.
    slots: BTreeMap<u16, Pending>,
    forwarded: usize,
}

impl InFlight {
    fn add(&mut self, slots: &[u16], pending: &Pending) {
        self.slots.extend(slots.iter().map(|slot| (*slot, pending.clone())));
    }

    /// Whether a write can be proposed after the pending commands on these slots.
    fn may_follow(&self, slots: &[u16]) -> bool {
        let is_proposed = |pending: &Pending| matches!(pending, Pending::Proposed(_));
        slots.iter().filter_map(|slot| self.slots.get(slot)).all(is_proposed)
    }

    /// Records a write that was proposed locally, and returns its pending reply. If the write is rejected
    /// because its partition has moved, `again` retries it, unless a later write on the same slot was
    /// proposed.
    fn proposed(&mut self, slots: &[u16], answering: PendingReply, again: PendingReply) -> PendingReply {
        for before in slots.iter().filter_map(|slot| self.slots.get(slot)) {
            if let Pending::Proposed(is_followed) = before {
                is_followed.store(true, Ordering::Relaxed);
            }
        }
        let is_followed = Arc::new(AtomicBool::new(false));
        self.add(slots, &Pending::Proposed(is_followed.clone()));
        Box::pin(async move {
            let answer = answering.await;
            if is_passing(&answer) && !is_followed.load(Ordering::Relaxed) { again.await } else { answer }
        })
    }
}

/// A command on keys of one partition.
#[derive(Clone, Copy)]
pub(super) struct OnPartition<'a> {
    pub(super) command: &'static Command,
    pub(super) args: Args<'a>,
    pub(super) partition: &'a str,
    pub(super) slots: &'a [u16],
}

impl Session {
    /// Forwards a command when no other is in flight. Later commands may start before its reply arrives.
    pub(super) fn forward_first(&mut self, on: OnPartition<'_>) -> Execution {
        self.in_flight = InFlight { forwarded: 1, ..InFlight::default() };
        self.in_flight.add(on.slots, &Pending::Forwarded);
        // Do not pipeline other commands after a script, because it may access keys that it does not declare.
        self.proposed = matches!(on.command.run, Run::Data(_));
        Execution::Later(self.ask(on.partition, on.args))
    }

    /// Awaits a locally started command when no other is in flight.
    pub(super) fn await_first(&mut self, on: OnPartition<'_>, answering: PendingReply) -> Execution {
        self.in_flight = InFlight::default();
        let again = self.ask(on.partition, on.args);
        Execution::Later(self.in_flight.proposed(on.slots, answering, again))
    }

    /// Starts a command while others are in flight. Returns `None` if it must wait for them. `propose` starts
    /// a write to a local replica.
    pub(super) fn begin_pipelined(
        &mut self,
        on: OnPartition<'_>,
        propose: impl FnOnce(&mut Self) -> Option<Execution>,
    ) -> Option<Execution> {
        let is_here = self.host.catalog.partition_here(on.partition).is_some();
        if is_here && on.command.has(flag::WRITE) && self.in_flight.may_follow(on.slots) {
            let answering: Option<PendingReply> = match propose(self) {
                Some(Execution::Later(answering)) => Some(answering),
                Some(Execution::Done(answer)) => Some(Box::pin(std::future::ready(answer))),
                _ => None,
            };
            if let Some(answering) = answering {
                let again = self.ask(on.partition, on.args);
                return Some(Execution::Later(self.in_flight.proposed(on.slots, answering, again)));
            }
        }
        let is_free = on.slots.iter().all(|slot| !self.in_flight.slots.contains_key(slot));
        // `READONLY` reads and Redis Cluster redirections are not forwarded. They run normally once the
        // earlier commands have completed.
        let is_direct = if is_here { self.allows_stale_reads } else { self.speaks_cluster };
        if !is_free || is_direct || on.command.waits != 0 || self.in_flight.forwarded >= FORWARDED_MAX {
            return None;
        }
        self.in_flight.forwarded += 1;
        self.in_flight.add(on.slots, &Pending::Forwarded);
        // Dropping the `JoinSet` aborts the task when the connection closes. Otherwise a late retry could
        // overwrite what the client has since written on a new connection.
        let mut task = JoinSet::new();
        task.spawn(self.ask(on.partition, on.args));
        Some(Execution::Later(Box::pin(async move {
            task.join_next().await.and_then(Result::ok).unwrap_or_else(|| {
                Answer::failed(
                    Failure::Unknown,
                    "OUTCOMEUNKNOWN the node is shutting down; check whether \
                     the command was applied before retrying",
                )
            })
        })))
    }
}
