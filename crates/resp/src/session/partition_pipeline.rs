//! Pipelines on partitions: commands on different hash slots run at the same time, here or on other nodes.
//!
//! What must stay true: commands on one slot take effect in their order, as in Redis Cluster. A write follows another one of its slot only into
//! this node's log. One that was refused because its partition has moved runs again, unless another has followed it. That is
//! known by then, as a connection waits for no answer before it has begun all commands that it can.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use tokio::task::JoinSet;

use super::partitions::is_passing;
use super::{Answering, Execution, Session};
use crate::answer::Answer;
use crate::command::{Command, Run, flag};
use crate::failure::Failure;
use crate::protocol::Args;

/// Commands of one client that are forwarded at a time. Their answers wait in memory, whatever their size.
const FORWARDED_MAX: usize = 64;

/// A command that is under way.
#[derive(Clone, Debug)]
enum Pending {
    /// To this node's copy; with whether another write of its slot was proposed behind it.
    Proposed(Arc<AtomicBool>),
    Forwarded,
}

/// The commands of a client whose answers are still to come.
#[derive(Debug, Default)]
pub(super) struct InFlight {
    /// The last one of each slot.
    slots: BTreeMap<u16, Pending>,
    forwarded: usize,
}

impl InFlight {
    fn add(&mut self, slots: &[u16], pending: &Pending) {
        self.slots.extend(slots.iter().map(|slot| (*slot, pending.clone())));
    }

    /// Whether a write can be proposed behind those of these slots.
    fn may_follow(&self, slots: &[u16]) -> bool {
        let is_proposed = |pending: &Pending| matches!(pending, Pending::Proposed(_));
        slots.iter().filter_map(|slot| self.slots.get(slot)).all(is_proposed)
    }

    /// The answer to a proposal, or that of `again` if it was refused because its partition has moved.
    fn proposed(&mut self, slots: &[u16], answering: Answering, again: Answering) -> Answering {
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
    /// Forwards a command that nothing is ahead of. Those behind it may begin before its answer has come.
    pub(super) fn forward_first(&mut self, on: OnPartition<'_>) -> Execution {
        self.in_flight = InFlight { forwarded: 1, ..InFlight::default() };
        self.in_flight.add(on.slots, &Pending::Forwarded);
        // A script may touch keys that it does not name.
        self.proposed = matches!(on.command.run, Run::Data(_));
        Execution::Later(self.ask(on.partition, on.args))
    }

    /// Waits for a command that nothing is ahead of, and that this node has begun.
    pub(super) fn await_first(&mut self, on: OnPartition<'_>, answering: Answering) -> Execution {
        self.in_flight = InFlight::default();
        let again = self.ask(on.partition, on.args);
        Execution::Later(self.in_flight.proposed(on.slots, answering, again))
    }

    /// Begins a command behind others that are under way; `None`: it waits for them. `propose` does so for a write to a copy on this node.
    pub(super) fn begin_behind(
        &mut self,
        on: OnPartition<'_>,
        propose: impl FnOnce(&mut Self) -> Option<Execution>,
    ) -> Option<Execution> {
        let is_here = self.host.catalog.partition_here(on.partition).is_some();
        if is_here && on.command.has(flag::WRITE) && self.in_flight.may_follow(on.slots) {
            let answering: Option<Answering> = match propose(self) {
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
        // In its turn it reads this node's rows as they are, or its client is sent elsewhere.
        let is_direct = if is_here { self.reads_here } else { self.speaks_cluster };
        if !is_free || is_direct || on.command.waits != 0 || self.in_flight.forwarded >= FORWARDED_MAX {
            return None;
        }
        self.in_flight.forwarded += 1;
        self.in_flight.add(on.slots, &Pending::Forwarded);
        // The task ends with the connection: a late retry could overwrite what the client has written over a new one.
        let mut task = JoinSet::new();
        task.spawn(self.ask(on.partition, on.args));
        Some(Execution::Later(Box::pin(async move {
            task.join_next()
                .await
                .and_then(Result::ok)
                .unwrap_or_else(|| Answer::failed(Failure::Unknown, "OUTCOMEUNKNOWN the node stops"))
        })))
    }
}
