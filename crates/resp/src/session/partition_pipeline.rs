//! Pipelining on partitions: commands on different hash slots run concurrently, locally or on other nodes.
//!
//! Invariants: commands on one slot take effect in order, as in Redis Cluster. A write is pipelined after
//! another on the same slot only if both go to this node's log. A write rejected because its partition has
//! moved is retried, unless a later write on the same slot has been submitted. The retry can check this
//! reliably, because a connection starts all the commands it can before it awaits any reply.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use mnemon_table::router::{Outcome, Rejected};

use super::aside::LARGE_WRITE_BYTES;
use super::routing::{OnPartition, is_rejected_by_move};
use super::{Execution, PendingReply, Session};
use crate::command::argument::arg;
use crate::command::{Command, Family, Run, flag};
use crate::protocol::Args;
use crate::routing::{Routed, Stretch};

/// Maximum number of forwarded commands in flight per client. Their replies are buffered in memory,
/// regardless of size.
const FORWARDED_MAX: usize = 64;

/// A command in flight.
#[derive(Clone, Debug)]
enum Pending {
    /// Proposed to the local replica. The flag records whether another write on its slot was proposed after
    /// it.
    Proposed(Arc<AtomicBool>),
    /// No other command on its slot may start, for example because this one was forwarded.
    Exclusive,
}

/// A client's commands whose replies are pending.
#[derive(Debug, Default)]
pub(super) struct InFlight {
    /// The last command on each slot.
    slots: BTreeMap<u16, Pending>,
    /// The partitioned tables that the commands name.
    tables: Vec<Box<[u8]>>,
    forwarded: usize,
    /// Set if the commands travel together.
    pub(super) stretch: Option<Stretch>,
}

impl InFlight {
    pub(super) fn clear(&mut self) {
        self.slots.clear();
        self.tables.clear();
        self.forwarded = 0;
        self.stretch = None;
    }

    /// Whether a command uses a table or database that may have been partitioned when a pending command on it started.
    pub(super) fn has_table_of(&self, command: &Command, args: Args<'_>) -> bool {
        match command.family {
            Family::Table => self.tables.iter().any(|table| **table == *arg(args, 1)),
            _ => !self.slots.is_empty(),
        }
    }

    fn add_table_of(&mut self, command: &Command, args: Args<'_>) {
        if command.family == Family::Table && !self.has_table_of(command, args) {
            self.tables.push(arg(args, 1).into());
        }
    }

    /// Starts a command through the router, and returns its pending reply.
    fn forward(&mut self, on: &OnPartition<'_>, command: Routed) -> PendingReply {
        self.forwarded += 1;
        self.add(&on.slots, &Pending::Exclusive);
        command.forward(&on.of, on.index)
    }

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
    fn proposed(&mut self, slots: &[u16], answering: PendingReply, again: Routed) -> PendingReply {
        for before in slots.iter().filter_map(|slot| self.slots.get(slot)) {
            if let Pending::Proposed(is_followed) = before {
                is_followed.store(true, Ordering::Relaxed);
            }
        }
        let is_followed = Arc::new(AtomicBool::new(false));
        self.add(slots, &Pending::Proposed(is_followed.clone()));
        Box::pin(async move {
            let answer = answering.await;
            match answer.outcome() {
                _ if is_rejected_by_move(&answer) && !is_followed.load(Ordering::Relaxed) => {
                    again.run().await
                }
                // These errors describe the partition's replica, not the table.
                Outcome::Rejected(Rejected::NoTable | Rejected::NoReplica) => again.refuse_as_moved(),
                _ => answer,
            }
        })
    }
}

impl Session {
    /// Routes a command when no other is in flight. Later commands may start before its reply arrives.
    pub(super) fn route_first(&mut self, on: &OnPartition<'_>) -> Execution {
        self.in_flight.clear();
        // Do not pipeline other commands after a script, because it may access keys that it does not declare.
        self.proposed = matches!(on.command.run, Run::Data(_));
        self.in_flight.add_table_of(on.command, on.args);
        let routed = self.routed(on.command, on.args);
        Execution::Later(self.in_flight.forward(on, routed))
    }

    /// Awaits a locally started command when no other is in flight.
    pub(super) fn await_first(&mut self, on: &OnPartition<'_>, answering: PendingReply) -> Execution {
        self.in_flight.clear();
        self.in_flight.add_table_of(on.command, on.args);
        self.await_pipelined(on, answering)
    }

    /// Starts a command while others are in flight. Returns `None` if it must wait for them.
    pub(super) fn begin_pipelined(&mut self, on: &OnPartition<'_>) -> Option<Execution> {
        self.in_flight.add_table_of(on.command, on.args);
        let replica = self.host.catalog.directory().partition_here(on.name());
        if let Some(replica) = &replica
            && on.command.has(flag::WRITE)
            && self.in_flight.may_follow(&on.slots)
        {
            match self.with_replica(on, replica.clone(), |session, args| session.propose(on.command, args)) {
                Some(Execution::Later(answering)) => return Some(self.await_pipelined(on, answering)),
                Some(Execution::Done(answer)) => {
                    return Some(self.await_pipelined(on, Box::pin(std::future::ready(answer))));
                }
                _ => {}
            }
        }
        if on.command.waits != 0 || on.slots.iter().any(|slot| self.in_flight.slots.contains_key(slot)) {
            return None;
        }
        let Some(replica) = replica else {
            // A Redis Cluster client is redirected once the earlier commands have completed.
            return if self.speaks_cluster { None } else { self.route_pipelined(on) };
        };
        if on.args.extent() >= LARGE_WRITE_BYTES {
            return None;
        }
        if let Some(behind) = self.await_turn(on.command, on.args) {
            return Some(behind);
        }
        match self.try_replica(on, &replica) {
            None => self.route_pipelined(on),
            Some(Execution::Later(answering)) => {
                let execution = self.await_pipelined(on, answering);
                // The command may read its rows again, so no other may follow it.
                self.in_flight.add(&on.slots, &Pending::Exclusive);
                Some(execution)
            }
            other => other,
        }
    }

    fn await_pipelined(&mut self, on: &OnPartition<'_>, answering: PendingReply) -> Execution {
        let again = self.routed(on.command, on.args);
        Execution::Later(self.in_flight.proposed(&on.slots, answering, again))
    }

    fn route_pipelined(&mut self, on: &OnPartition<'_>) -> Option<Execution> {
        (self.in_flight.forwarded < FORWARDED_MAX).then(|| {
            let routed = self.routed(on.command, on.args);
            Execution::Later(self.in_flight.forward(on, routed))
        })
    }
}

#[cfg(test)]
mod tests {
    use mnemon_store::SystemClock;
    use mnemon_table::TableError;
    use mnemon_testkit::Late;

    use super::*;
    use crate::answer::Answer;
    use crate::command::find_with_index;
    use crate::host::{Host, Settings};
    use crate::operator::decoded;
    use crate::protocol::ArgsBuf;

    #[tokio::test]
    async fn a_write_to_a_merged_table_waits_for_the_writes_to_its_partitions() {
        let (catalog, _late) = Late::catalog(Box::new(SystemClock));
        let mut session = Session::new(Arc::new(Host::new(catalog, Settings::default())), "a test");
        let create: ArgsBuf = "T.CREATE t ATTRS id,v".split(' ').collect();
        assert!(!session.answer(create.as_args()).await.is_error());
        let write: ArgsBuf = "T.WRITE t [1,2]".split(' ').collect();
        let (found, args) = (find_with_index(b"T.WRITE"), write.as_args());
        session.in_flight.add_table_of(found.unwrap().1, args);
        assert!(session.execute_pipelined(found, args).is_none());
        session.replies_arrived();
        assert!(session.execute_pipelined(found, args).is_some());
    }

    #[tokio::test]
    async fn a_followed_write_to_a_removed_partition_reports_a_move_of_its_table() {
        let (catalog, _late) = Late::catalog(Box::new(SystemClock));
        let session = Session::new(Arc::new(Host::new(catalog, Settings::default())), "a test");
        let write: ArgsBuf = "T.WRITE t [1,2]".split(' ').collect();
        let (command, partition) = (find_with_index(b"T.WRITE").unwrap().1, || "t~1".to_owned());
        let moved = Answer::refused(&TableError::Transforming("t".to_owned()));
        for error in [
            TableError::NoTable(partition()),
            TableError::NoCopy { table: partition(), nodes: String::new() },
        ] {
            let mut in_flight = InFlight::default();
            let [first, _second] = [(); 2].map(|()| {
                let rejection = Box::pin(std::future::ready(Answer::refused(&error)));
                in_flight.proposed(&[7], rejection, session.routed(command, write.as_args()))
            });
            assert_eq!(decoded(&first.await), decoded(&moved));
        }
    }
}
