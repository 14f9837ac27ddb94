//! Pipelining on partitions: commands on different hash slots run concurrently, locally or on other nodes.
//!
//! Invariant: commands on one slot take effect in order, as in Redis Cluster. Simple commands on strong partitions join
//! a [`Stretch`], which keeps their order. Any other command waits until its slots have none in flight.

use std::collections::BTreeSet;
use std::sync::Arc;

use mnemon_table::Table;
use mnemon_table::schema::Consistency;

use super::aside::LARGE_WRITE_BYTES;
use super::routing::{OnPartition, retry_if_moved};
use super::{Client, Execution};
use crate::command::argument::arg;
use crate::command::{Command, Family, Run, flag};
use crate::protocol::Args;
use crate::routing::{Placed, Stretch, is_simple};

/// Maximum number of single forwarded commands in flight per client. Their replies are buffered in memory,
/// regardless of size.
const FORWARDED_MAX: usize = 64;

/// A client's commands whose replies are pending.
#[derive(Debug, Default)]
pub(crate) struct InFlight {
    /// The slots of the commands that have started.
    slots: BTreeSet<u16>,
    /// The partitioned tables that the commands name.
    tables: Vec<Box<[u8]>>,
    forwarded: usize,
    /// The commands that will travel together.
    pub(super) stretch: Option<Stretch>,
    /// Whether commands have run outside the client.
    pub(super) has_sent_stretch: bool,
}

impl InFlight {
    pub(super) fn clear(&mut self) {
        self.slots.clear();
        self.tables.clear();
        (self.forwarded, self.stretch, self.has_sent_stretch) = (0, None, false);
    }

    /// Starts the commands that have been collected. Call this before any wait.
    pub(crate) fn send_stretch(&mut self) {
        if let Some(stretch) = self.stretch.take() {
            self.slots.extend(stretch.send());
            self.has_sent_stretch = true;
        }
    }

    /// Whether a command uses a table or database that may have been partitioned when a pending command on it started.
    pub(super) fn has_table_of(&self, command: &Command, args: Args<'_>) -> bool {
        match command.family {
            Family::Table => self.tables.iter().any(|table| **table == *arg(args, 1)),
            _ => !self.slots.is_empty() || self.stretch.is_some(),
        }
    }

    fn add_table_of(&mut self, command: &Command, args: Args<'_>) {
        if command.family == Family::Table && !self.has_table_of(command, args) {
            self.tables.push(arg(args, 1).into());
        }
    }

    fn has_started(&self, slots: &[u16]) -> bool {
        slots.iter().any(|slot| self.slots.contains(slot))
    }

    fn has_collected(&self, slots: &[u16]) -> bool {
        self.stretch.as_ref().is_some_and(|stretch| slots.iter().any(|slot| stretch.has_slot(*slot)))
    }
}

impl Client {
    /// Runs a command when no other is in flight. Later commands may start before its reply arrives.
    pub(super) fn run_on_partition(&mut self, on: &OnPartition<'_>) -> Execution {
        self.in_flight.clear();
        let replica = self.host.catalog.directory().partition_here(on.name());
        if let Some(redirection) = replica.is_none().then(|| self.redirection(on)).flatten() {
            return Execution::Done(redirection);
        }
        if let Some(execution) = self.is_followed.then(|| self.join_stretch(on, replica.as_deref())).flatten()
        {
            self.proposed = true;
            return execution;
        }
        replica.and_then(|replica| self.start_here(on, &replica)).unwrap_or_else(|| {
            // Do not pipeline other commands after a script, because it may access keys that it does not declare.
            self.proposed = matches!(on.command.run, Run::Data(_));
            self.forward(on)
        })
    }

    /// Starts a command while others are in flight. Returns `None` if it must wait for them.
    pub(super) fn begin_pipelined(&mut self, on: &OnPartition<'_>) -> Option<Execution> {
        let replica = self.host.catalog.directory().partition_here(on.name());
        // A Redis Cluster client is redirected once the earlier commands have completed.
        if on.command.waits != 0
            || self.in_flight.has_started(&on.slots)
            || replica.is_none() && self.speaks_cluster
        {
            return None;
        }
        if let Some(execution) = self.join_stretch(on, replica.as_deref()) {
            return Some(execution);
        }
        if self.in_flight.has_collected(&on.slots)
            || self.in_flight.stretch.as_ref().is_some_and(Stretch::is_full)
        {
            return None;
        }
        if let Some(replica) = replica {
            if on.args.extent() >= LARGE_WRITE_BYTES {
                return None;
            }
            if let Some(execution) =
                self.await_turn(on.command, on.args).or_else(|| self.start_here(on, &replica))
            {
                return Some(execution);
            }
        }
        (self.in_flight.forwarded < FORWARDED_MAX).then(|| self.forward(on))
    }

    /// Whether a read on this node's replica would hold up the later commands, which may need other groups.
    fn would_stall(&self, on: &OnPartition<'_>, replica: &Table) -> bool {
        let catalog = &self.host.catalog;
        !self.speaks_cluster
            && !self.freshness.has_checked(replica)
            && catalog.directory().group_of(on.name()).is_some_and(|group| catalog.router().follows(group))
    }

    /// Returns `None` if the command is not simple, or is a local read that can run at once.
    fn join_stretch(&mut self, on: &OnPartition<'_>, replica: Option<&Table>) -> Option<Execution> {
        let OnPartition { command, args, ref slots, ref of, index } = *on;
        let must_wait = |replica| self.in_flight.has_collected(slots) || self.would_stall(on, replica);
        let local_read = replica.filter(|_| command.has(flag::READONLY));
        let may_join = of.partition_layout.consistency == Consistency::Strong
            && local_read.is_none_or(|replica| !self.allows_stale_reads && must_wait(replica))
            && !self.in_flight.stretch.as_ref().is_some_and(Stretch::is_full)
            && is_simple(&self.host, self.number, (command, args), replica.is_some());
        let group = may_join.then(|| self.host.catalog.directory().group_of(on.name()))??;
        self.in_flight.add_table_of(command, args);
        if self.in_flight.stretch.is_none() {
            self.in_flight.stretch = Some(Stretch::on_partitions(self.caller()));
        }
        let stretch = self.in_flight.stretch.as_mut()?;
        Some(Execution::Later(stretch.push_to_partition(command, args, &Placed { of, index, group, slots })))
    }

    /// Runs a command on this node's replica. Returns `None` if the router must run it instead.
    fn start_here(&mut self, on: &OnPartition<'_>, replica: &Arc<Table>) -> Option<Execution> {
        Some(match self.try_replica(on, replica)? {
            Execution::Later(answering) => {
                self.in_flight.add_table_of(on.command, on.args);
                self.in_flight.slots.extend(&on.slots);
                retry_if_moved(answering, self.routed(on.command, on.args))
            }
            other => other,
        })
    }

    fn forward(&mut self, on: &OnPartition<'_>) -> Execution {
        self.in_flight.add_table_of(on.command, on.args);
        self.in_flight.slots.extend(&on.slots);
        self.in_flight.forwarded += 1;
        Execution::Later(self.routed(on.command, on.args).forward(&on.of, on.index))
    }
}

#[cfg(test)]
mod tests {
    use mnemon_store::SystemClock;
    use mnemon_testkit::Late;

    use super::*;
    use crate::command::find_with_index;
    use crate::host::{Host, Settings};
    use crate::protocol::ArgsBuf;

    #[tokio::test]
    async fn a_write_to_a_merged_table_waits_for_the_writes_to_its_partitions() {
        let (catalog, _late) = Late::catalog(Box::new(SystemClock));
        let mut client = Client::new(Arc::new(Host::new(catalog, Settings::default())), "a test");
        let create: ArgsBuf = "T.CREATE t ATTRS id,v".split(' ').collect();
        assert!(!client.answer(create.as_args()).await.is_error());
        let write: ArgsBuf = "T.WRITE t [1,2]".split(' ').collect();
        let (found, args) = (find_with_index(b"T.WRITE"), write.as_args());
        client.in_flight.add_table_of(found.unwrap().1, args);
        assert!(client.execute_pipelined(found, args).is_none());
        client.replies_arrived();
        assert!(client.execute_pipelined(found, args).is_some());
    }
}
