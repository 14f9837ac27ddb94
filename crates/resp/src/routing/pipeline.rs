//! Lets consecutive commands of a pipeline share round trips and commits: simple commands on a remote table or on
//! strong partitions, and scripts and [short updates](flag::SHORT_UPDATE) on a replicated database.
//!
//! Such a *stretch* is divided into batches, each with reads, writes or scripts for one group (`pipeline/batch.rs`).
//!
//! Invariant: two commands that must keep their [`Order`] share a commit, or the later one is in a later *phase*, which
//! starts once all earlier batches have their replies.

mod batch;
mod joining;

use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::FutureExt as _;
use futures_util::future::join_all;
use mnemon_platform::waits::Wait;
use mnemon_store::{GroupId, Op};
use mnemon_table::Partitioned;
use mnemon_table::router::{Address, Destination, Outcome, Rejected};
use tokio::sync::oneshot;

use super::outbox::{BATCHED_BYTES_MAX, CALLS_MAX};
use super::{Caller, tables_to_reach, with_partition_name};
use crate::answer::Answer;
use crate::command::argument::arg;
use crate::command::{Command, Context, Family, Plan, Run, flag};
use crate::executor::PendingReply;
use crate::host::Host;
use crate::lanes::Footprint;
use crate::protocol::Args;
use batch::{Batch, Kind, lost_reply};

/// The size of the requests after which a stretch takes no further command.
const STRETCH_BYTES: usize = 256 << 10;
/// The most scripts in a stretch. They run as one, and delay the scripts of other clients.
const SCRIPTS_MAX: usize = 32;

/// The commands on partitions that take effect in the order in which they were sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Order {
    /// All of them.
    Connection,
    /// Those on the same hash slot. This applies on the Redis Cluster port, and to eventual partitions.
    Slot,
}

impl Order {
    /// The size of the largest command in a stretch. A larger one runs alone, which with `Connection` delays the next.
    pub(crate) fn command_bytes_max(self) -> usize {
        match self {
            Self::Connection => STRETCH_BYTES,
            Self::Slot => BATCHED_BYTES_MAX,
        }
    }
}

/// Commands that have not been sent yet.
pub(crate) struct Stretch {
    caller: Caller,
    scope: Scope,
    batches: Vec<Batch>,
    /// The position of the last batch that uses each hash slot.
    last_batches: BTreeMap<u16, usize>,
    commands: usize,
    bytes: usize,
}

impl std::fmt::Debug for Stretch {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Stretch").finish_non_exhaustive()
    }
}

/// Determines which commands can join a stretch.
enum Scope {
    Partitions(Order),
    Table(Address),
    /// Scripts on these keys or, on an unpartitioned database, scripts and short updates on any.
    Scripts(Option<Footprint>),
}

/// The partition of a command's keys, and the Raft group that has it.
pub(crate) struct Placed<'p> {
    pub(crate) of: &'p Arc<Partitioned>,
    pub(crate) index: usize,
    pub(crate) group: GroupId,
    pub(crate) slots: &'p [u16],
}

/// The writes whose replies contain stored values, besides `SET … GET`.
const RETURN_VALUES: [&str; 15] = [
    "hgetex",
    "hgetdel",
    "getset",
    "getdel",
    "getex",
    "lpop",
    "rpop",
    "lmpop",
    "spop",
    "zpopmin",
    "zpopmax",
    "zmpop",
    "xreadgroup",
    "xclaim",
    "xautoclaim",
];

/// Whether a command can be part of a batch. Commands that read before they write cannot, because a conflict would fail
/// the whole batch. Writes that return stored values cannot be sent to another node in a batch, because their combined
/// replies could exceed the message limit and be lost.
pub(crate) fn is_simple(
    host: &Host,
    database: usize,
    (command, args): (&Command, Args<'_>),
    is_here: bool,
) -> bool {
    let (Run::Data(plan), catalog) = (command.run, &host.catalog) else { return false };
    if command.waits != 0 {
        return false;
    }
    if command.family == Family::Table {
        // A commit checks unique values only at its end.
        let table = || catalog.get(&String::from_utf8_lossy(arg(args, 1)));
        return command.splitting.is_by_row()
            && table().is_ok_and(|table| table.schema().unique_indexes().next().is_none());
    }
    let plan = plan(&Context::new(host, catalog.database(database)), args);
    let returns_values = || {
        RETURN_VALUES.contains(&command.name)
            || matches!(plan, Plan::One(_, Op::Put { over_bytes_only: true, .. }, _))
    };
    command.has_keys()
        && matches!(plan, Plan::One(..) | Plan::Many(..) | Plan::Read(..))
        && (is_here || !returns_values())
}

impl Scope {
    /// The scope of a script, or of a command on an unpartitioned table. Returns `None` if it must travel alone.
    fn of(Caller { host, database, .. }: &Caller, command: &Command, args: Args<'_>) -> Option<Self> {
        let directory = host.catalog.directory();
        let is_script = matches!(command.run, Run::Script(_));
        if is_script || command.has(flag::SHORT_UPDATE) {
            let (catalog, name) = (&host.catalog, format!("db{database}"));
            let takes_any =
                catalog.partitioned(*database).is_none() && !catalog.router().may_have_older_nodes();
            let may_share = if is_script {
                command.name == "eval" || host.scripts.find(arg(args, 1)).is_some()
            } else {
                // The elements of a pop could be lost with a reply from another node.
                takes_any && directory.remote_group(&name).is_none()
            };
            let fits = command.may_write()
                && args.extent() <= BATCHED_BYTES_MAX
                && directory.is_transactional(&name);
            let keys = Footprint::of(command, args, *database).filter(|_| may_share && fits)?;
            return Some(Self::Scripts((!takes_any).then_some(keys)));
        }
        let [table] = tables_to_reach(command, args, *database).try_into().ok()?;
        let to = Destination::whole(table);
        let group = directory.remote_group(to.name()).and(directory.raft_group(&to))?;
        let fits = args.extent() <= BATCHED_BYTES_MAX && is_simple(host, *database, (command, args), false);
        fits.then_some(Self::Table(Address { to, group }))
    }
}

impl Stretch {
    fn new(caller: Caller, scope: Scope) -> Self {
        Self { caller, scope, batches: Vec::new(), last_batches: BTreeMap::new(), commands: 0, bytes: 0 }
    }

    /// An empty stretch for [`push_to_partition`](Self::push_to_partition).
    pub(crate) fn on_partitions(caller: Caller, order: Order) -> Self {
        Self::new(caller, Scope::Partitions(order))
    }

    /// An empty stretch that [accepts](Self::accepts) this command, unless that must travel alone.
    pub(crate) fn for_command(caller: Caller, command: &Command, args: Args<'_>) -> Option<Self> {
        Scope::of(&caller, command, args).map(|scope| Self::new(caller, scope))
    }

    /// Whether no other command may start before the stretch has its replies.
    pub(crate) fn is_exclusive(&self) -> bool {
        !matches!(self.scope, Scope::Partitions(_))
    }

    pub(crate) fn is_full(&self) -> bool {
        let count_max = if matches!(self.scope, Scope::Scripts(_)) { SCRIPTS_MAX } else { CALLS_MAX };
        self.bytes >= STRETCH_BYTES || self.commands >= count_max
    }

    pub(crate) fn has_slot(&self, slot: u16) -> bool {
        self.last_batches.contains_key(&slot)
    }

    /// Whether [`push`](Self::push) may be called with this command.
    pub(crate) fn accepts(&self, command: &Command, args: Args<'_>) -> bool {
        !self.is_full()
            && match (&self.scope, Scope::of(&self.caller, command, args)) {
                (Scope::Table(own), Some(Scope::Table(table))) => *own == table,
                (Scope::Scripts(Some(own)), Some(Scope::Scripts(Some(keys)))) => own.overlaps(&keys),
                (Scope::Scripts(None), Some(Scope::Scripts(None))) => true,
                _ => false,
            }
    }

    /// Adds a command to an exclusive stretch.
    pub(crate) fn push(&mut self, command: &Command, args: Args<'_>) -> PendingReply {
        let kind = match &self.scope {
            Scope::Table(address) => Kind::of(command, address.group, None),
            _ => Kind::Scripts,
        };
        if self.batches.last().is_none_or(|last| last.kind != kind) {
            let to = if let Scope::Table(address) = &self.scope {
                address.to.clone()
            } else {
                Destination::whole("")
            };
            self.batches.push(Batch::new(kind, self.batches.len(), to));
        }
        self.add(self.batches.len() - 1, args)
    }

    /// Adds a [simple](is_simple) command to a stretch on partitions.
    pub(crate) fn push_to_partition(
        &mut self,
        command: &Command,
        args: Args<'_>,
        on: &Placed<'_>,
    ) -> PendingReply {
        let kind = Kind::of(command, on.group, Some(on.of));
        let phase_after = |batch: &Batch| batch.phase + usize::from(batch.kind != kind);
        let phase = if matches!(self.scope, Scope::Partitions(Order::Slot)) {
            let earlier = on.slots.iter().filter_map(|slot| self.last_batches.get(slot));
            earlier.map(|position| phase_after(&self.batches[*position])).max().unwrap_or(0)
        } else {
            self.batches.last().map_or(0, phase_after)
        };
        let known = self.batches.iter().rposition(|batch| batch.phase == phase && batch.kind == kind);
        let position = known.unwrap_or_else(|| {
            self.batches.push(Batch::new(kind, phase, on.of.destination(on.index)));
            self.batches.len() - 1
        });
        self.last_batches.extend(on.slots.iter().map(|slot| (*slot, position)));
        if command.family == Family::Table {
            return self
                .add(position, with_partition_name(args, &on.of.names()[on.index], args.skip(2)).as_args());
        }
        self.add(position, args)
    }

    fn add(&mut self, batch: usize, args: Args<'_>) -> PendingReply {
        let (reply, replied) = oneshot::channel();
        (self.commands, self.bytes) = (self.commands + 1, self.bytes + args.extent());
        self.batches[batch].push(args, reply);
        let cause = if matches!(self.scope, Scope::Table(_)) { Wait::Network } else { Wait::Leader };
        Box::pin(cause.during(replied).map(|answer| answer.unwrap_or_else(|_| lost_reply())))
    }

    /// Starts the commands, and returns their hash slots.
    pub(crate) fn send(self) -> impl Iterator<Item = u16> {
        let Self { caller, scope, mut batches, last_batches, .. } = self;
        let may_join = matches!(scope, Scope::Partitions(Order::Connection)) && batches.len() > 1;
        tokio::spawn(async move {
            if may_join {
                batches = Box::pin(joining::run(&caller, batches)).await;
            }
            run_phases(&caller, batches).await;
        });
        last_batches.into_keys()
    }
}

/// Runs batches phase by phase. Those for a group without a quorum share one wait for it.
async fn run_phases(caller: &Caller, mut batches: Vec<Batch>) {
    let mut outages = BTreeMap::<GroupId, Answer>::new();
    batches.sort_by_key(|batch| batch.phase);
    while let Some(phase) = batches.first().map(|first| first.phase) {
        let count = batches.partition_point(|batch| batch.phase == phase);
        let mut running = Vec::with_capacity(count);
        for batch in batches.drain(..count) {
            let group = batch.kind.group();
            match group.and_then(|group| outages.get(&group)) {
                Some(outage) => batch.reply(&mut std::iter::repeat(outage.clone())),
                None => running.push(batch.run(caller).map(move |outage| group.zip(outage))),
            }
        }
        let failed = join_all(running).await.into_iter().flatten();
        outages
            .extend(failed.filter(|(_, outage)| outage.outcome() == Outcome::Rejected(Rejected::NoQuorum)));
    }
}

impl Kind {
    fn of(command: &Command, group: GroupId, layout: Option<&Arc<Partitioned>>) -> Self {
        Self::Commands {
            only_reads: command.has(flag::READONLY),
            group,
            layout: layout.map(batch::Layout::of),
        }
    }

    fn group(&self) -> Option<GroupId> {
        if let Self::Commands { group, .. } = self { Some(*group) } else { None }
    }
}

#[cfg(test)]
mod tests {
    use mnemon_store::SystemClock;
    use mnemon_table::Catalog;

    use super::*;
    use crate::command::find;
    use crate::host::Settings;
    use crate::protocol::ArgsBuf;

    #[test]
    fn a_write_that_returns_values_shares_no_message() {
        let host = Host::new(Arc::new(Catalog::local(Box::new(SystemClock))), Settings::default());
        let may_share = |line: &str| {
            let args = ArgsBuf::from_iter(line.split(' '));
            is_simple(&host, 0, (find(args.as_args().name()).unwrap(), args.as_args()), false)
        };
        assert!(["SET k v NX", "INCR k", "DEL k", "RPUSH k v", "GET k"].into_iter().all(may_share));
        assert!(
            !["SET k v GET", "GETDEL k", "LPOP k 9", "ZPOPMIN k", "RENAME k l"].into_iter().any(may_share)
        );
        assert!(RETURN_VALUES.iter().all(|name| find(name.as_bytes()).is_some()));
    }
}
