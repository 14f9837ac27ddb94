//! Decides whether a command runs on this node's replica or goes through the router.
//!
//! A command on one partition is tried on the local replica first, which avoids the router's allocations.

pub(super) mod arrival;
pub(super) mod one_group;

use std::sync::Arc;

use mnemon_table::router::{Outcome, Rejected};
use mnemon_table::{Partitioned, Table, TableError};

use super::{Execution, Executor, PendingReply, Started};
use crate::answer::Answer;
use crate::command::argument::arg;
use crate::command::{Command, Family, Run, flag, info};
use crate::failure::{Failure, is_cross_group};
use crate::protocol::Args;
use crate::routing::{self, Caller, Routed, Slots};

/// A command whose keys are in one partition.
pub(crate) struct OnPartition<'a> {
    pub(crate) command: &'static Command,
    pub(crate) args: Args<'a>,
    pub(crate) slots: Slots,
    pub(crate) of: Arc<Partitioned>,
    pub(crate) index: usize,
}

impl OnPartition<'_> {
    pub(crate) fn name(&self) -> &str {
        &self.of.names()[self.index]
    }
}

/// How a command reaches rows that are remote, partitioned or moving.
pub(crate) enum Route<'a> {
    /// The command has already started or been refused.
    Started(Execution),
    Partition(OnPartition<'a>),
    Router,
}

impl Executor {
    /// The state that a routed command needs.
    pub(crate) fn caller(&self) -> Caller {
        let (host, user) = (self.host.clone(), self.user.clone());
        Caller {
            host,
            user,
            database: self.number,
            version: self.version,
            speaks_cluster: self.speaks_cluster(),
        }
    }

    /// Whether any command may need the router. Costs two memory loads.
    #[inline]
    pub(crate) fn may_route(&self) -> bool {
        self.host.catalog.has_remote_tables() || self.host.catalog.has_moving_tables()
    }

    /// Runs a command on the node that has its rows. No other command may start before its reply arrives.
    pub(super) fn run_anywhere(&mut self, command: &'static Command, args: Args<'_>) -> Execution {
        match self.may_route().then(|| self.route(command, args)).flatten() {
            None => self.run_unrouted(command, args),
            Some(Route::Started(execution)) => execution,
            Some(Route::Router) => Execution::Later(self.routed(command, args).run()),
            Some(Route::Partition(on)) => match self.host.catalog.directory().partition_here(on.name()) {
                Some(replica) => self.try_replica(&on, &replica),
                None => self.redirection(&on).map(Execution::Done),
            }
            .unwrap_or_else(|| Execution::Later(self.routed(command, args).forward(&on.of, on.index))),
        }
    }

    /// Runs a command that has no [`Route`].
    #[inline]
    pub(crate) fn run_unrouted(&mut self, command: &'static Command, args: Args<'_>) -> Execution {
        match self.run_here(command, args) {
            // A move or a restore may have begun since the route was chosen.
            Execution::Done(Answer::Failed(Failure::Rejected(Rejected::Locked), _))
                if (command.family == Family::Table || !self.database.is_shared())
                    && matches!(command.run, Run::Data(_))
                    && !self.serves_node() =>
            {
                Execution::Later(self.routed(command, args).run())
            }
            // A local write that has to wait for a transaction may meet the fence afterwards.
            Execution::Later(answering)
                if command.family != Family::Table
                    && command.has(flag::WRITE)
                    && matches!(command.run, Run::Data(_))
                    && self.database.answers_at_once()
                    && !self.serves_node() =>
            {
                retry_if_moved(answering, self.routed(command, args))
            }
            execution => execution,
        }
    }

    /// The route of a command whose rows are remote, partitioned or moving. Returns `None` for any other.
    #[cold]
    pub(crate) fn route<'a>(&mut self, command: &'static Command, args: Args<'a>) -> Option<Route<'a>> {
        if self.serves_node() {
            return self.refuse_if_moved(command).map(Route::Started);
        }
        if command.name == "info" {
            return info::with_remote_sizes(self, args).map(Route::Started);
        }
        self.partition_of(command, args)
            .map(Route::Partition)
            .or_else(|| self.run_in_one_group(command, args).map(Route::Started))
            .or_else(|| self.needs_router(command, args).then_some(Route::Router))
    }

    /// The rows of a forwarded command may have left while it waited. Reading them then would find an empty table.
    pub(super) fn refuse_if_moved(&self, command: &Command) -> Option<Execution> {
        let has_left = (self.database.is_remote() || self.database.is_superseded())
            && command.family != Family::Table
            && command.has_keys();
        has_left.then(|| Execution::Done(Answer::refused(&TableError::Transforming(self.database.name()))))
    }

    /// Whether a commit that this node's replicas reject with `CrossGroup` may run as a two-phase commit instead.
    pub(super) fn may_cross_groups(&self) -> bool {
        !self.serves_node() && self.host.catalog.is_in_cluster()
    }

    pub(crate) fn needs_router(&self, command: &Command, args: Args<'_>) -> bool {
        let is_stale_read = self.freshness.allows_stale_reads && command.has(flag::READONLY);
        routing::needs_router(&self.host.catalog, (command, args), self.number, !is_stale_read)
    }

    pub(crate) fn routed(&self, command: &'static Command, args: Args<'_>) -> Routed {
        Routed::new(self.caller(), command, args)
    }

    /// The partition of a command's keys, if they are all in one and its location is certain.
    pub(crate) fn partition_of<'a>(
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
    pub(crate) fn try_replica(&mut self, on: &OnPartition<'_>, replica: &Arc<Table>) -> Option<Execution> {
        // A replica that is loading or damaged would report its keys as missing.
        replica.check_open().ok()?;
        match self.with_replica(on, replica.clone(), |executor, args| executor.run_here(on.command, args)) {
            // The partition left this node during the read.
            _ if replica.is_remote() && on.command.has(flag::READONLY) => {
                // A read barrier may be dropped here. Unregister it, or an unrelated wait would mark it as passed.
                self.freshness.keep_only_outages();
                None
            }
            Execution::Done(answer) if is_rejected_by_move(&answer) => None,
            Execution::Done(answer) if on.command.family == Family::Table && is_cross_group(&answer) => None,
            Execution::Later(answering) => Some(retry_if_moved(answering, self.routed(on.command, on.args))),
            other => Some(other),
        }
    }

    /// Calls `run` with the executor and the arguments that make a command address this node's replica of its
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
    pub(crate) fn redirection(&self, on: &OnPartition<'_>) -> Option<Answer> {
        let slot = on.slots.first().filter(|_| self.speaks_cluster() && on.command.has_keys())?;
        let map = self.host.topology()?.map(&[on.name().to_owned()]);
        let node = map.nodes.get(*map.holders.first()?.first()?)?;
        Some(Answer::failure(format!("MOVED {slot} {}:{}", node.host, node.port)))
    }

    /// Starts a command that only nodes send.
    pub(crate) async fn start_internal(&mut self, command: &'static Command, args: Args<'_>) -> Started {
        self.start_with(|executor| match executor.database.check_open() {
            Ok(()) => executor.run_anywhere(command, args),
            Err(refused) => Execution::Done(Answer::refused(&refused)),
        })
        .await
    }
}

/// Whether the local replica has rejected a command that the router may be able to run. After `NoQuorum` it
/// cannot, because the replica has already waited for one. All replicas of a partition support the same commands.
fn is_rejected_by_move(answer: &Answer) -> bool {
    let Outcome::Rejected(rejected) = answer.outcome() else { return false };
    !matches!(rejected, Rejected::NoQuorum | Rejected::Unsupported)
}

/// Awaits the reply of this node's replica, and passes the command to the router if its rows have moved.
fn retry_if_moved(answering: PendingReply, again: Routed) -> Execution {
    Execution::Later(Box::pin(async move {
        let answer = answering.await;
        if is_rejected_by_move(&answer) { again.run().await } else { answer }
    }))
}
