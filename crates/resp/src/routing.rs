//! Commands that go through the [router](mnemon_table::router), because their rows are remote, partitioned or
//! moving. A command is split into calls, each call runs on a replica, and their replies are merged.
//!
//! Invariant: a client's permissions are checked on the node that it is connected to. Only the commands of its
//! scripts are checked on the replica, which receives the user's grants for that.

mod call;
mod keys;
mod merge;
mod outbox;
mod serve;
mod split;
mod transaction;
mod wire;

use std::sync::Arc;

use mnemon_table::Catalog;

use crate::command::argument::arg;
use crate::command::{self, Command, Run};
use crate::host::Host;
use crate::protocol::{Args, ArgsBuf, Version};
use crate::session::{PendingReply, tables_of};
use crate::users::User;
pub(crate) use keys::{Slots, only_partition, partitioning, slots, syntax_error, with_partition_name};
pub(crate) use outbox::Outbox;
pub(crate) use transaction::{RoutedTransaction, Site, Tokens, destinations, watch};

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

/// A command that is ready to be routed.
pub(crate) struct Routed {
    caller: Caller,
    command: &'static Command,
    args: ArgsBuf,
    needs_first_replica: bool,
}

impl Routed {
    pub(crate) fn new(caller: Caller, command: &'static Command, args: Args<'_>) -> Self {
        let (command, args) = with_script_source(&caller.host, command, args);
        Self { caller, command, args, needs_first_replica: false }
    }

    /// Runs the command on the replica that all nodes choose first, which has the queue of blocked clients.
    pub(crate) fn on_first_replica(self) -> Self {
        Self { needs_first_replica: true, ..self }
    }

    /// Runs the command once the returned future is polled. With an outbox, it may travel in a batch.
    pub(crate) fn run(self, outbox: Option<Arc<Outbox>>) -> PendingReply {
        Box::pin(async move {
            let Self { caller, command, args, needs_first_replica } = &self;
            let split = || {
                let (mut calls, merge) = split::split(caller, command, args.as_args())?;
                for call in &mut calls {
                    (call.outbox, call.needs_first_replica) = (outbox.clone(), *needs_first_replica);
                }
                Ok::<_, PendingReply>((calls, merge))
            };
            match caller.host.catalog.router().route(split).await {
                Ok((replies, merge)) => merge.apply(replies),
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
    // These commands act on the session, or contact the table's nodes directly.
    let runs_on_any_node = matches!(command.run, Run::Control(_))
        || matches!(
            command.name,
            "subscribe" | "t.backup" | "t.conflicts" | "t.create" | "t.drop" | "t.wait"
        );
    if runs_on_any_node {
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
    tables_to_reach(command, args, database).iter().any(|table| {
        // Any node can merge the partitions of a table.
        let merges = command.name == "t.place" && catalog.partitioned_table(table).is_some();
        catalog.remote_group(table).is_some() && !merges || follows_moves && catalog.is_moving(table)
    })
}
