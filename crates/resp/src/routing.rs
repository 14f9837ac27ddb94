//! Commands that go through the [router](mnemon_table::router), because their rows are remote, partitioned or
//! moving. A command is split into calls, each call runs on a replica, and their replies are merged.
//!
//! Invariant: a client's permissions are checked on the node that it is connected to. Only the commands of its
//! scripts are checked on the replica, which receives the user's grants for that.

mod call;
mod cross_group;
mod delegation;
mod keys;
mod lost_replies;
mod merge;
mod outbox;
mod pipeline;
mod queries;
mod serve;
mod split;
mod transaction;
pub(crate) mod wire;

use std::sync::Arc;

use mnemon_table::router::{Address, Destination};
use mnemon_table::{Catalog, Partitioned};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::answer::Answer;
use crate::command::argument::arg;
use crate::command::{self, Command, Family, Run, Splitting, flag};
use crate::executor::{Mode, PendingReply, tables_of};
use crate::failure::{Failure, is_cross_group};
use crate::host::Host;
use crate::protocol::{Args, ArgsBuf, Version};
use crate::users::User;
use call::CommandCall;
pub(crate) use cross_group::{Conflicts, needs_two_phase_commit, run_across_groups};
pub(crate) use delegation::Delegation;
pub(crate) use keys::{Slots, only_partition, partitioning, slots, syntax_error, with_partition_name};
pub(crate) use outbox::Outbox;
use outbox::{BATCHED_BYTES_MAX, CallKind, FirstAttempt};
pub(crate) use pipeline::{Order, Placed, Stretch, is_simple};
pub(crate) use transaction::{RoutedTransaction, Site, Tokens, destinations, watch, watched_key};

/// The client on whose behalf commands are routed.
#[derive(Clone, Debug)]
pub(crate) struct Caller {
    pub(crate) host: Arc<Host>,
    pub(crate) user: Arc<User>,
    /// The selected database.
    pub(crate) database: usize,
    pub(crate) version: Version,
    pub(crate) speaks_cluster: bool,
}

impl Caller {
    pub(crate) fn mode(&self) -> Mode {
        if self.speaks_cluster { Mode::Cluster } else { Mode::Standalone }
    }
}

/// A command that is ready to be routed.
pub(crate) struct Routed {
    caller: Caller,
    command: &'static Command,
    args: ArgsBuf,
    needs_first_replica: bool,
}

impl Routed {
    pub(crate) fn new(caller: Caller, command: &'static Command, args: Args<'_>) -> Self {
        // A script's source may be hundreds of times longer than its call, so it is sent only on demand.
        Self { caller, command, args: args.to_buf(), needs_first_replica: false }
    }

    pub(crate) fn args(&self) -> Args<'_> {
        self.args.as_args()
    }

    /// Runs the command on the replica that all nodes choose first, which has the queue of blocked clients.
    pub(crate) fn on_first_replica(self) -> Self {
        Self { needs_first_replica: true, ..self }
    }

    /// Runs the command once the returned future is polled.
    pub(crate) fn run(self) -> PendingReply {
        self.run_after(None)
    }

    /// Starts the command, whose keys are all in one remote partition of `of`.
    pub(crate) fn forward(self, of: &Partitioned, index: usize) -> PendingReply {
        let (host, args, to) = (&self.caller.host, self.args.as_args(), of.destination(index));
        let is_batched = matches!(self.command.run, Run::Data(_))
            && self.command.waits == 0
            && args.extent() <= BATCHED_BYTES_MAX
            && !host.catalog.has_moving_tables();
        let Some(group) = host.catalog.directory().group_of(to.name()).filter(|_| is_batched) else {
            return self.run();
        };
        let (address, only_reads) = (Address { to, group }, self.command.has(flag::READONLY));
        let renamed = (self.command.family == Family::Table)
            .then(|| with_partition_name(args, address.to.name(), args.skip(2)));
        let args = renamed.as_ref().map_or(args, ArgsBuf::as_args);
        let kind = CallKind::new(only_reads, lost_replies::can_track(self.command));
        let attempt = host.outbox.send(&self.caller, &address, kind, &[args]);
        Box::pin(async move {
            let mut attempt = attempt.await;
            if let Some(first) = attempt.as_mut().filter(|first| first.lost.is_some()) {
                let (caller, commands) = (self.caller.clone(), vec![self.args.clone()]);
                let call = Box::new(CommandCall::new(caller, address.to.clone(), commands, false));
                first.recover_reply(&call).await;
            }
            match attempt {
                // The partition has moved to another group during the attempt.
                Some(FirstAttempt { reply: Some(answer), .. }) if is_cross_group(&answer) => self.run().await,
                Some(FirstAttempt { reply: Some(answer), .. }) if answer.outcome().is_final(only_reads) => {
                    answer
                }
                first => self.run_after(first.map(|first| (address.to, first))).await,
            }
        })
    }

    /// Passes the command to the router, which does not repeat `first` before it has tried the other replicas.
    fn run_after(self, mut first: Option<(Destination, FirstAttempt)>) -> PendingReply {
        Box::pin(async move {
            let Self { caller, command, args, needs_first_replica } = &self;
            let began = first.as_ref().map_or_else(Instant::now, |(_, first)| first.sent_at);
            let split = || {
                let (mut calls, merge) = split::split(caller, command, args.as_args())?;
                for call in &mut calls {
                    call.needs_first_replica = *needs_first_replica;
                    // If the layout has changed since, that attempt's rejection does not apply to this call.
                    let first = first.take().filter(|(to, _)| *to == call.to);
                    call.first_attempt = Mutex::new(first.map(|(_, attempt)| attempt));
                }
                Ok::<_, PendingReply>((calls, merge))
            };
            match caller.host.catalog.router().route_since(began, split).await {
                Ok((replies, _)) if matches!(&replies[..], [(call, answer)] if call.needs_coordinator(answer)) => {
                    run_across_groups(caller.clone(), command, args.as_args()).await
                }
                Ok((replies, merge)) => match merge.apply(replies) {
                    missing @ Answer::Failed(Failure::NoScript, _) => {
                        match with_script_source(&caller.host, command, args.as_args()) {
                            (eval, args) if eval.name != command.name => {
                                Self { command: eval, args, ..self }.run().await
                            }
                            _ => missing,
                        }
                    }
                    answer => answer,
                },
                Err(answering) => answering.await,
            }
        })
    }
}

/// Rewrites `EVALSHA` as `EVAL`, because another node may not have the script. Copies any other command.
fn with_script_source(host: &Host, command: &'static Command, args: Args<'_>) -> (&'static Command, ArgsBuf) {
    let name: &[u8] = match command.name {
        "evalsha" => b"EVAL",
        "evalsha_ro" => b"EVAL_RO",
        _ => return (command, args.to_buf()),
    };
    match command::find(name).zip(host.scripts.find(arg(args, 1))) {
        Some((eval, known)) => {
            (eval, [name, known.script.source()].into_iter().chain(args.skip(2)).collect())
        }
        None => (command, args.to_buf()),
    }
}

/// The names of the tables whose rows or replicas a command needs.
fn tables_to_reach(command: &Command, args: Args<'_>, database: usize) -> Vec<String> {
    if matches!(command.run, Run::Control(_)) || command.splitting == Splitting::AnyNode {
        return Vec::new();
    }
    let names = tables_of(command, args, database).into_iter();
    names.map(|name| String::from_utf8_lossy(&name).into_owned()).collect()
}

/// Whether a command uses a table that is remote or partitioned or, with `follows_moves`, one that is moving.
pub(crate) fn needs_router(
    catalog: &Catalog,
    (command, args): (&Command, Args<'_>),
    database: usize,
    follows_moves: bool,
) -> bool {
    let follows_moves = follows_moves && !matches!(command.run, Run::Schema(_));
    let directory = catalog.directory();
    tables_to_reach(command, args, database).iter().any(|table| {
        // Any node can alter a partitioned table, and protect a partitioned database.
        let alters = command.splitting == Splitting::Alter
            && (directory.partitioned_table(table).is_some()
                || command.name == "t.protect" && directory.partitions_of(table).is_some());
        directory.remote_group(table).is_some() && !alters || follows_moves && catalog.is_moving(table)
    })
}
