//! Starts a client's commands while earlier replies are pending, if that keeps their [`Order`].
//!
//! Simple commands on strong partitions join a [`Stretch`], which keeps their order. Any other command waits until none
//! of the commands that it must follow is in flight.

use std::collections::BTreeSet;
use std::sync::Arc;

use mnemon_table::Table;
use mnemon_table::schema::Consistency;

use super::Client;
use super::aside::LARGE_WRITE_BYTES;
use super::backpressure::Backpressure;
use crate::command::timeout::blocking_timeout;
use crate::command::{Command, Found, Run, flag, pop_size};
use crate::executor::{Execution, Executor, InFlight, OnPartition, Route};
use crate::protocol::Args;
use crate::routing::{Order, Placed, Stretch, is_simple};

/// Maximum number of single forwarded commands in flight per client. Their replies are buffered in memory,
/// regardless of size.
const FORWARDED_MAX: usize = 64;

/// A client's commands whose replies are pending.
#[derive(Debug, Default)]
pub(crate) struct Pipeline {
    /// Whether more input has arrived after the current command.
    pub(crate) is_followed: bool,
    /// The slots of the commands that have started.
    slots: BTreeSet<u16>,
    forwarded: usize,
    /// The commands that will travel together.
    stretch: Option<Stretch>,
    /// Whether commands have run outside the executor.
    has_sent_stretch: bool,
}

impl Pipeline {
    fn clear(&mut self) {
        self.slots.clear();
        (self.forwarded, self.stretch, self.has_sent_stretch) = (0, None, false);
    }

    /// Starts the commands that have been collected. Call this before any wait.
    pub(crate) fn send_stretch(&mut self) {
        if let Some(stretch) = self.stretch.take() {
            self.slots.extend(stretch.send());
            self.has_sent_stretch = true;
        }
    }

    fn has_started(&self, slots: &[u16]) -> bool {
        slots.iter().any(|slot| self.slots.contains(slot))
    }

    fn has_collected(&self, slots: &[u16]) -> bool {
        self.stretch.as_ref().is_some_and(|stretch| slots.iter().any(|slot| stretch.has_slot(*slot)))
    }

    /// Called when the pending replies have arrived. Some of their commands may have run on other nodes.
    pub(crate) fn replies_arrived(&mut self, executor: &mut Executor) {
        executor.freshness.forget_table_names();
        if executor.may_route() || self.has_sent_stretch {
            executor.freshness.keep_only_outages();
        }
        self.clear();
    }

    /// Runs a command on the node that has its rows, when no other is in flight. Later commands may start before
    /// its reply arrives.
    #[inline]
    pub(super) fn run(
        &mut self,
        executor: &mut Executor,
        command: &'static Command,
        args: Args<'_>,
    ) -> Execution {
        if (matches!(command.run, Run::Script(_)) || command.has(flag::SHORT_UPDATE))
            && let Some(execution) = self.begin_stretch(executor, command, args)
        {
            return execution;
        }
        if executor.may_route()
            && let Some(route) = executor.route(command, args)
        {
            return match route {
                Route::Started(execution) => execution,
                Route::Partition(on) => self.run_on_partition(executor, &on),
                Route::Router => self
                    .begin_stretch(executor, command, args)
                    .unwrap_or_else(|| Execution::Later(executor.routed(command, args).run())),
            };
        }
        executor.run_unrouted(command, args)
    }

    /// Starts a command that the next ones of its pipeline may join. Returns `None` if it must run alone.
    fn begin_stretch(
        &mut self,
        executor: &mut Executor,
        command: &'static Command,
        args: Args<'_>,
    ) -> Option<Execution> {
        let caller = (self.is_followed && executor.host.catalog.has_groups()).then(|| executor.caller())?;
        let mut stretch = Stretch::for_command(caller, command, args)?;
        let answering = stretch.push(command, args);
        (self.stretch, executor.in_flight) = (Some(stretch), Some(InFlight::Stretch));
        Some(Execution::Later(answering))
    }

    #[cold]
    fn run_on_partition(&mut self, executor: &mut Executor, on: &OnPartition<'_>) -> Execution {
        self.clear();
        let replica = executor.host.catalog.directory().partition_here(on.name());
        if let Some(redirection) = replica.is_none().then(|| executor.redirection(on)).flatten() {
            return Execution::Done(redirection);
        }
        let order = order_of(executor, on);
        if let Some(execution) =
            self.is_followed.then(|| self.join_stretch(executor, on, replica.as_deref())).flatten()
        {
            executor.in_flight = Some(InFlight::OnPartitions(order));
            return execution;
        }
        let here = replica.and_then(|replica| self.start_here(executor, on, &replica));
        // A script may access keys that it does not declare, and a local command may be submitted only when it is polled.
        let has_started = if here.is_some() {
            executor.in_flight.is_some()
        } else {
            matches!(on.command.run, Run::Data(_))
        };
        executor.in_flight = (has_started && order == Order::Slot).then_some(InFlight::OnPartitions(order));
        here.unwrap_or_else(|| self.forward(executor, on))
    }

    /// Starts a command while others are in flight. Returns `None` if it must wait for them.
    fn begin_pipelined(
        &mut self,
        executor: &mut Executor,
        backpressure: &mut Backpressure,
        on: &OnPartition<'_>,
    ) -> Option<Execution> {
        let replica = executor.host.catalog.directory().partition_here(on.name());
        let order = order_of(executor, on);
        // A Redis Cluster client is redirected once the earlier commands have completed.
        if executor.in_flight != Some(InFlight::OnPartitions(order))
            || on.command.waits != 0
            || self.has_started(&on.slots)
            || replica.is_none() && executor.speaks_cluster()
        {
            return None;
        }
        if let Some(execution) = self.join_stretch(executor, on, replica.as_deref()) {
            return Some(execution);
        }
        let is_stale_read =
            replica.is_some() && on.command.has(flag::READONLY) && executor.freshness.allows_stale_reads;
        if order == Order::Connection && !is_stale_read
            || self.has_collected(&on.slots)
            || self.stretch.as_ref().is_some_and(Stretch::is_full)
        {
            return None;
        }
        if let Some(replica) = replica {
            if on.args.extent() >= LARGE_WRITE_BYTES {
                return None;
            }
            if let Some(execution) = backpressure
                .await_turn(executor, on.command, on.args)
                .or_else(|| self.start_here(executor, on, &replica))
            {
                return Some(execution);
            }
        }
        (self.forwarded < FORWARDED_MAX).then(|| self.forward(executor, on))
    }

    /// Returns `None` if the command is not simple, or is a local read that can run at once.
    fn join_stretch(
        &mut self,
        executor: &Executor,
        on: &OnPartition<'_>,
        replica: Option<&Table>,
    ) -> Option<Execution> {
        let OnPartition { command, args, ref slots, ref of, index } = *on;
        let order = order_of(executor, on);
        let follows_stretch = match order {
            Order::Connection if self.has_sent_stretch => return None,
            Order::Connection => self.stretch.is_some(),
            Order::Slot => self.has_collected(slots),
        };
        let must_wait = |replica| follows_stretch || would_stall(executor, on, replica);
        let local_read = replica.filter(|_| command.has(flag::READONLY));
        let may_join = of.partition_layout.consistency == Consistency::Strong
            && local_read.is_none_or(|replica| !executor.freshness.allows_stale_reads && must_wait(replica))
            && !self.stretch.as_ref().is_some_and(Stretch::is_full)
            && args.extent() <= order.command_bytes_max()
            && is_simple(&executor.host, executor.number, (command, args), replica.is_some());
        let group = may_join.then(|| executor.host.catalog.directory().group_of(on.name()))??;
        if self.stretch.is_none() {
            self.stretch = Some(Stretch::on_partitions(executor.caller(), order));
        }
        let stretch = self.stretch.as_mut()?;
        Some(Execution::Later(stretch.push_to_partition(command, args, &Placed { of, index, group, slots })))
    }

    /// Runs a command on this node's replica. Returns `None` if the router must run it instead.
    fn start_here(
        &mut self,
        executor: &mut Executor,
        on: &OnPartition<'_>,
        replica: &Arc<Table>,
    ) -> Option<Execution> {
        let execution = executor.try_replica(on, replica)?;
        if matches!(execution, Execution::Later(_)) {
            self.slots.extend(&on.slots);
        }
        Some(execution)
    }

    fn forward(&mut self, executor: &Executor, on: &OnPartition<'_>) -> Execution {
        self.slots.extend(&on.slots);
        self.forwarded += 1;
        Execution::Later(executor.routed(on.command, on.args).forward(&on.of, on.index))
    }
}

fn order_of(executor: &Executor, on: &OnPartition<'_>) -> Order {
    let is_strong = on.of.partition_layout.consistency == Consistency::Strong;
    if is_strong && !executor.speaks_cluster() { Order::Connection } else { Order::Slot }
}

/// Whether a read on this node's replica would hold up the later commands, which may need other groups.
fn would_stall(executor: &Executor, on: &OnPartition<'_>, replica: &Table) -> bool {
    let catalog = &executor.host.catalog;
    !executor.speaks_cluster()
        && !executor.freshness.has_checked(replica)
        && catalog.directory().group_of(on.name()).is_some_and(|group| catalog.router().follows(group))
}

impl Client {
    /// Runs a command while earlier commits are in flight. Returns `None` if it must wait for them.
    pub(crate) fn execute_pipelined(&mut self, found: Found, args: Args<'_>) -> Option<Execution> {
        let (place, command) = found?;
        if let Some(script) = self.script_with_keys(command, args) {
            let execution = self.execute_pipelined(found, script.as_args())?;
            return Some(self.register_script_keys(execution));
        }
        let exclusive = self.pipeline.stretch.as_ref().filter(|stretch| stretch.is_exclusive());
        let is_pipelined = matches!(command.run, Run::Data(_)) || exclusive.is_some();
        if self.reply_mode.is_muted() || !command.takes(args.len()) || !is_pipelined {
            return None;
        }
        if command.waits != 0 && !blocking_timeout(command, args).is_ok_and(|wait| wait.is_zero()) {
            // Submitting a blocking command here would bypass the queue, and reply with null instead of waiting.
            return None;
        }
        if pop_size::must_run_alone(&self.executor.host, command, args, self.executor.number) {
            return None;
        }
        let may_route = self.executor.may_route();
        let on_partition = if may_route { self.executor.partition_of(command, args) } else { None };
        let may_follow = match exclusive {
            Some(stretch) => stretch.accepts(command, args),
            // A retry of a routed command must not be reordered with the earlier ones.
            None => !may_route || on_partition.is_some() || !self.executor.needs_router(command, args),
        };
        if !may_follow || self.executor.changes_partition(command, args).is_some() {
            return None;
        }
        self.last = (place, None);
        self.refused = false;
        if let Some(answer) = self.intercept(command, args) {
            return Some(Execution::Done(answer));
        }
        match on_partition {
            _ if let Some(stretch) =
                self.pipeline.stretch.as_mut().filter(|stretch| stretch.is_exclusive()) =>
            {
                Some(Execution::Later(stretch.push(command, args)))
            }
            Some(on) => self.pipeline.begin_pipelined(&mut self.executor, &mut self.backpressure, &on),
            None => self.executor.propose(command, args),
        }
    }
}

#[cfg(test)]
mod tests {
    use mnemon_store::{GroupId, SystemClock, TableId};
    use mnemon_testkit::Late;

    use super::*;
    use crate::command::find_with_index;
    use crate::host::{Host, Settings};
    use crate::protocol::ArgsBuf;

    #[tokio::test]
    async fn a_write_follows_only_the_commits_of_its_own_group() {
        let (catalog, _late) = Late::catalog(Box::new(SystemClock));
        let mut client = Client::new(Arc::new(Host::new(catalog, Settings::default())), "a test");
        let create: ArgsBuf = "T.CREATE t ATTRS id,v".split(' ').collect();
        assert!(!client.executor.answer(create.as_args()).await.is_error());
        let first = client.executor.database.id();
        let commits = |first, spans_tables| InFlight::Commits { first, spans_tables };
        let write: ArgsBuf = "T.WRITE t [1,2]".split(' ').collect();
        for (before, after) in [
            (InFlight::OnPartitions(Order::Slot), None),
            (commits(TableId::of_group(GroupId(1), 1), false), None),
            (commits(first, false), Some(commits(first, true))),
        ] {
            client.executor.in_flight = Some(before);
            let started = client.execute_pipelined(find_with_index(b"T.WRITE"), write.as_args());
            assert_eq!(started.and(client.executor.in_flight), after, "{before:?}");
        }
    }
}
