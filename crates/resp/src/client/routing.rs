//! Decides whether a client's command runs on this node's replica or goes through the router.
//!
//! A command on one partition is tried on the local replica first, which avoids the router's allocations.

use std::sync::Arc;

use mnemon_table::router::{Outcome, Rejected};
use mnemon_table::{Partitioned, Table, TableError, check_whole};

use super::{Client, Execution, PendingReply, Started, one_group};
use crate::answer::Answer;
use crate::command::argument::arg;
use crate::command::{Command, Family, flag, info};
use crate::protocol::Args;
use crate::routing::{self, Caller, Routed, Slots, Stretch};

/// A command whose keys are in one partition.
pub(super) struct OnPartition<'a> {
    pub(super) command: &'static Command,
    pub(super) args: Args<'a>,
    pub(super) slots: Slots,
    pub(super) of: Arc<Partitioned>,
    pub(super) index: usize,
}

impl OnPartition<'_> {
    pub(super) fn name(&self) -> &str {
        &self.of.names()[self.index]
    }
}

impl Client {
    /// The client state that a routed command needs.
    pub(crate) fn caller(&self) -> Caller {
        let (host, user) = (self.host.clone(), self.user.clone());
        Caller {
            host,
            user,
            database: self.number,
            version: self.version,
            speaks_cluster: self.speaks_cluster,
        }
    }

    /// Whether any command may need the router. Costs two memory loads.
    #[inline]
    pub(super) fn may_route(&self) -> bool {
        self.host.catalog.has_remote_tables() || self.host.catalog.has_moving_tables()
    }

    /// Runs a command whose rows are remote, partitioned or moving. Returns `None` for any other.
    #[cold]
    pub(super) fn route(&mut self, command: &'static Command, args: Args<'_>) -> Option<Execution> {
        if self.serves_node {
            // The rows may have left while the command waited. Reading them then would find an empty table.
            let has_left = (self.database.is_remote() || self.database.is_superseded())
                && command.family != Family::Table
                && command.has_keys();
            let moved = || Answer::refused(&TableError::Transforming(self.database.name()));
            return has_left.then(moved).map(Execution::Done);
        }
        if command.name == "info" {
            return info::with_remote_sizes(self, args);
        }
        if command.name == "subscribe" {
            return Some(self.subscribe_and_wait(command, args));
        }
        if let Some(on) = self.partition_of(command, args) {
            return Some(self.run_on_partition(&on));
        }
        if let Some(execution) = one_group::run(self, command, args) {
            return Some(execution);
        }
        self.needs_router(command, args).then(|| {
            let stretch = self.is_followed.then(|| self.begin_stretch(command, args)).flatten();
            stretch.unwrap_or_else(|| Execution::Later(self.routed(command, args).run()))
        })
    }

    /// Starts a command that the next ones of its pipeline may join. Returns `None` if it must run alone.
    pub(super) fn begin_stretch(&mut self, command: &'static Command, args: Args<'_>) -> Option<Execution> {
        let caller = self.host.catalog.has_groups().then(|| self.caller())?;
        let mut stretch = Stretch::for_command(caller, command, args)?;
        let answering = stretch.push(command, args);
        (self.in_flight.stretch, self.proposed) = (Some(stretch), true);
        Some(Execution::Later(answering))
    }

    pub(super) fn needs_router(&self, command: &Command, args: Args<'_>) -> bool {
        let is_stale_read = self.allows_stale_reads && command.has(flag::READONLY);
        routing::needs_router(&self.host.catalog, (command, args), self.number, !is_stale_read)
    }

    pub(super) fn routed(&self, command: &'static Command, args: Args<'_>) -> Routed {
        Routed::new(self.caller(), command, args)
    }

    /// The partition of a command's keys, if they are all in one and its location is certain.
    pub(super) fn partition_of<'a>(
        &self,
        command: &'static Command,
        args: Args<'a>,
    ) -> Option<OnPartition<'a>> {
        let catalog = &self.host.catalog;
        let of = routing::partitioning(catalog, command, args, self.number)?;
        let name = || match command.family {
            Family::Table => String::from_utf8_lossy(arg(args, 1)),
            _ => format!("db{}", self.number).into(),
        };
        if catalog.has_moving_tables() && catalog.is_moving(&name()) || catalog.router().lacks_lease(&of) {
            return None;
        }
        let slots = routing::slots(catalog, command, args).ok()?;
        let index = routing::only_partition(&of, command, &slots)?;
        Some(OnPartition { command, args, slots, of, index })
    }

    /// Runs a command on this node's replica of its partition. Returns `None` if the router must run it instead.
    pub(super) fn try_replica(&mut self, on: &OnPartition<'_>, replica: &Arc<Table>) -> Option<Execution> {
        // A replica that is loading or damaged would report its keys as missing.
        replica.check_open().ok()?;
        match self.with_replica(on, replica.clone(), |client, args| client.run_here(on.command, args)) {
            // The partition left this node during the read.
            _ if replica.is_remote() && on.command.has(flag::READONLY) => {
                // A read barrier may be dropped here. Unregister it, or an unrelated wait would mark it as passed.
                self.freshness.keep_only_outages();
                None
            }
            Execution::Done(answer) if is_rejected_by_move(&answer) => None,
            other => Some(other),
        }
    }

    /// Called when the pending replies have arrived. Some of their commands may have run on other nodes.
    pub(crate) fn replies_arrived(&mut self) {
        let had_stretch = self.in_flight.has_sent_stretch;
        self.in_flight.clear();
        self.freshness.forget_table_names();
        if self.may_route() || had_stretch {
            self.freshness.keep_only_outages();
        }
    }

    /// Calls `run` with the client and the arguments that make a command address this node's replica of its
    /// partition.
    fn with_replica<T>(
        &mut self,
        on: &OnPartition<'_>,
        replica: Arc<Table>,
        run: impl FnOnce(&mut Self, Args<'_>) -> T,
    ) -> T {
        if on.command.family == Family::Table {
            return run(self, routing::with_partition_name(on.args, on.name(), on.args.skip(2)).as_args());
        }
        let selected = std::mem::replace(&mut self.database, replica);
        let result = run(self, on.args);
        self.database = selected;
        result
    }

    /// The `MOVED` reply for a Redis Cluster client.
    pub(super) fn redirection(&self, on: &OnPartition<'_>) -> Option<Answer> {
        let slot = on.slots.first().filter(|_| self.speaks_cluster && on.command.has_keys())?;
        let map = self.host.topology()?.map(&[on.name().to_owned()]);
        let node = map.nodes.get(*map.holders.first()?.first()?)?;
        Some(Answer::failure(format!("MOVED {slot} {}:{}", node.host, node.port)))
    }

    /// The error for a client that tries to write or alter a partition by name. Only nodes may do that, for
    /// whole-table commands.
    #[inline]
    pub(super) fn changes_partition(&self, command: &Command, args: Args<'_>) -> Option<Answer> {
        // Cancelling a move does not change the partition, and the catalog drops only a lost one.
        let changes = command.family == Family::Table
            && command.has(flag::WRITE)
            && !matches!(command.name, "t.cancel" | "t.drop");
        if !changes || self.serves_node {
            return None;
        }
        let place = if command.name == "t.copy" { 2 } else { 1 };
        let name = std::str::from_utf8(arg(args, place)).ok()?;
        check_whole(name).err().map(|refused| Answer::refused(&refused))
    }

    /// Starts a command that only nodes send.
    pub(crate) async fn start_internal(&mut self, command: &'static Command, args: Args<'_>) -> Started {
        self.start_with(|client| match client.database.check_open() {
            Ok(()) => client.run_anywhere(command, args),
            Err(refused) => Execution::Done(Answer::refused(&refused)),
        })
        .await
    }
}

/// Whether the local replica has rejected a command that the router may be able to run. After `NoQuorum` it
/// cannot, because the replica has already waited for one. All replicas of a partition support the same commands.
pub(super) fn is_rejected_by_move(answer: &Answer) -> bool {
    let Outcome::Rejected(rejected) = answer.outcome() else { return false };
    !matches!(rejected, Rejected::NoQuorum | Rejected::Unsupported)
}

/// Awaits the reply of this node's replica, and passes the command to the router if its rows have moved.
pub(super) fn retry_if_moved(answering: PendingReply, again: Routed) -> Execution {
    Execution::Later(Box::pin(async move {
        let answer = answering.await;
        if is_rejected_by_move(&answer) { again.run().await } else { answer }
    }))
}
