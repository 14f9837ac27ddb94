//! Commands on a partitioned database. Each runs on the partition of its keys, locally or on another node.
//!
//! Invariant: a command with keys in several partitions runs only if it can be split and its replies can be
//! combined.

use std::sync::Arc;
use std::time::Duration;

use mnemon_table::{Partitioned, Table, database_number, slot, table_of_partition};
use tokio::time::{Instant, sleep};

use super::partition_pipeline::OnPartition;
use super::split::{ReplyMerge, join_reads, join_writes};
use super::{Execution, PendingReply, Session};
use crate::answer::Answer;
use crate::command::argument::arg;
use crate::command::key::walk;
use crate::command::{Command, Family, Run, flag};
use crate::failure::{Failure, Rejection};
use crate::forwarding::{Forwarded, find_forwarded};
use crate::host::Host;
use crate::operator::decoded as reply;
use crate::protocol::{Args, ArgsBuf, Reply, Version};

/// Maximum wait for a partition that is moving to other nodes.
const MOVED_WITHIN: Duration = Duration::from_secs(10);
const LOOK_EVERY: Duration = Duration::from_millis(20);

const CROSS_SLOT: Answer = Answer::error(
    "CROSSSLOT the command's keys are in different partitions; put the same hash tag, such \
     as {tag}, in each key name",
);

/// Width of a `SCAN` cursor in bits.
const CURSOR_BITS: u32 = 53;

/// Whether a command was rejected for a transient reason that a partition move can cause.
pub(super) fn is_passing(answer: &Answer) -> bool {
    matches!(answer.rejection(), Some(Rejection::Busy | Rejection::NoCopy | Rejection::Loading))
}

/// The partition that holds all keys of a command; `None` if it has no keys or they are in several
/// partitions.
pub(super) fn only_partition(of: &Partitioned, command: &Command, args: Args<'_>) -> Option<usize> {
    let mut partitions = command.key_indexes(args).map(|place| of.of_key(arg(args, place)));
    let first = partitions.next()?;
    partitions.all(|other| other == first).then_some(first)
}

fn slots(command: &Command, args: Args<'_>) -> Vec<u16> {
    command.key_indexes(args).map(|place| slot(arg(args, place))).collect()
}

impl Session {
    /// The partitioning of the selected database, if it is partitioned and the command accesses its keys.
    fn divided(&self, command: &Command) -> Option<Arc<Partitioned>> {
        let is_about_keys = (matches!(command.run, Run::Data(_)) || command.run.has_steps())
            && command.family != Family::Table;
        let of = self.host.catalog.partitioned(self.number)?;
        let is_own = self.partition.is_none() && self.queue.is_none();
        // These commands also access other databases.
        let is_wider = matches!(command.name, "flushall" | "swapdb" | "move");
        (is_own && is_about_keys && !is_wider).then_some(of)
    }

    /// Runs a command on the partitions of the selected database. Returns `None` if it does not involve them.
    #[cold]
    pub(super) fn run_divided(&mut self, command: &'static Command, args: Args<'_>) -> Option<Execution> {
        if matches!(command.name, "t.info" | "t.subscribe")
            && let Some(number) = std::str::from_utf8(arg(args, 1)).ok().and_then(database_number)
            && let Some(of) = self.host.catalog.partitioned(number)
        {
            let is_info = command.name == "t.info";
            return Some(if is_info { self.describe(number, &of) } else { self.run_here(command, args) });
        }
        if command.name == "watch" && self.queue.is_none() {
            return self.watch_in_partition(command, args);
        }
        let of = self.divided(command)?;
        // A script without keys may run anywhere.
        let is_script = matches!(command.run, Run::Script(_));
        let any = (is_script && command.key_indexes(args).next().is_none()).then_some(0);
        if let Some(partition) = only_partition(&of, command, args).or(any) {
            return Some(self.run_on_partition(command, &of.names()[partition], args));
        }
        if command.has_keys() && self.speaks_cluster {
            return Some(Execution::Done(CROSS_SLOT));
        }
        let names = self.asked_of(&of);
        Some(match command.name {
            "mget" | "del" | "unlink" | "exists" | "touch" => self.split(&of, command, args),
            "dbsize" => Execution::Later(join_reads(self.ask_all(&names, args), ReplyMerge::Sum)),
            "flushdb" => Execution::Later(join_writes(self.ask_all(&names, args), ReplyMerge::AllOk)),
            "keys" => Execution::Later(join_reads(self.ask_all(&names, args), ReplyMerge::Elements)),
            "scan" => self.scan_divided(&names, args),
            "randomkey" => self.random_key(&names, args),
            _ => Execution::Done(CROSS_SLOT),
        })
    }

    /// The partitions that a keyless command covers, normally all. A Redis Cluster client asks every node and
    /// combines the replies, so for such a client this node covers only the partitions that it is the
    /// preferred node for.
    fn asked_of(&self, of: &Partitioned) -> Vec<String> {
        let names = of.names().to_vec();
        let map = self.host.relay().filter(|_| self.speaks_cluster).map(|relay| relay.map(&names));
        let Some(map) = map else { return names };
        let is_own = |holders: &Vec<usize>| {
            let first = holders.first().and_then(|place| map.nodes.get(*place));
            first.is_some_and(|first| first.is_this)
        };
        names
            .into_iter()
            .zip(&map.holders)
            .filter(|(_, holders)| is_own(holders))
            .map(|(name, _)| name)
            .collect()
    }

    /// Starts a command while others are in flight. Returns `None` if it must wait for them.
    pub(super) fn propose_divided(&mut self, command: &'static Command, args: Args<'_>) -> Option<Execution> {
        let of = self.divided(command)?;
        let partition = &of.names()[only_partition(&of, command, args)?];
        self.begin_pipelined(
            OnPartition { command, args, partition, slots: &slots(command, args) },
            |session| {
                let table = session.host.catalog.partition_here(partition)?;
                session.with_table(table, |session| session.propose(command, args))
            },
        )
    }

    /// `T.INFO` for a partitioned database.
    fn describe(&self, number: usize, of: &Partitioned) -> Execution {
        let count: ArgsBuf = ["DBSIZE"].iter().collect();
        let counted = of.names().iter().map(|name| self.ask(name, count.as_args())).collect();
        let (counted, partition_layout) = (join_reads(counted, ReplyMerge::Sum), of.partition_layout);
        let risk = self.host.catalog.risk_of(of).map_or(Reply::Null, Reply::StaticBulk);
        Execution::Later(Box::pin(async move {
            let Answer::Int(size) = counted.await else {
                return Answer::error(
                    "NOQUORUM some partitions of the database cannot be reached; run `mnemon ctl \
                     placement` to see where they are stored",
                );
            };
            let storage = if partition_layout.in_ram { "ram" } else { "disc" };
            let facts = [
                ("name", Reply::bulk(format!("db{number}"))),
                ("partitions", Reply::Int(partition_layout.count.into())),
                ("copies", Reply::Int(partition_layout.copies.into())),
                ("storage", Reply::StaticBulk(storage)),
                ("consistency", Reply::bulk(partition_layout.consistency.to_string())),
                ("size", Reply::Int(size)),
                ("risk", risk),
            ];
            Reply::Map(facts.map(|(name, fact)| (Reply::StaticBulk(name), fact)).to_vec()).into()
        }))
    }

    fn with_table<T>(&mut self, table: Arc<Table>, run: impl FnOnce(&mut Self) -> T) -> T {
        let selected = std::mem::replace(&mut self.database, table);
        let done = run(self);
        self.database = selected;
        done
    }

    fn run_on_partition(&mut self, command: &'static Command, name: &str, args: Args<'_>) -> Execution {
        let on = OnPartition { command, args, partition: name, slots: &slots(command, args) };
        let Some(table) = self.host.catalog.partition_here(name) else {
            let moved = || self.moved_redirect(name, arg(args, command.key_indexes(args).next()?));
            return match moved() {
                Some(elsewhere) if self.speaks_cluster => Execution::Done(elsewhere),
                _ => self.forward_first(on),
            };
        };
        match self.with_table(table.clone(), |session| session.run_here(command, args)) {
            // The partition left this node during the read.
            _ if table.is_remote() && command.has(flag::READONLY) => self.forward_first(on),
            Execution::Done(answer) if is_passing(&answer) => self.forward_first(on),
            Execution::Later(answering) => self.await_first(on, answering),
            done => done,
        }
    }

    /// The `MOVED` redirection for a Redis Cluster client.
    fn moved_redirect(&self, name: &str, key: &[u8]) -> Option<Answer> {
        let map = self.host.relay()?.map(&[name.to_owned()]);
        let node = map.nodes.get(*map.holders.first()?.first()?)?;
        Some(Answer::failure(format!("MOVED {} {}:{}", slot(key), node.host, node.port)))
    }

    /// Runs a command on the node that has a partition, which may be this one.
    pub(super) fn ask(&self, name: &str, args: Args<'_>) -> PendingReply {
        let (host, name, request) = (self.host.clone(), name.to_owned(), args.to_buf());
        let version = self.version;
        Box::pin(async move { ask(&host, &name, &request, version).await })
    }

    fn ask_all(&self, names: &[String], args: Args<'_>) -> Vec<PendingReply> {
        names.iter().map(|name| self.ask(name, args)).collect()
    }

    /// Clears all partitions of a database.
    pub(crate) fn flush_divided(&self, of: &Partitioned) -> PendingReply {
        let flush: ArgsBuf = ["FLUSHDB"].iter().collect();
        join_writes(self.ask_all(of.names(), flush.as_args()), ReplyMerge::AllOk)
    }

    /// Splits a multi-key command by partition.
    fn split(&self, of: &Partitioned, command: &Command, args: Args<'_>) -> Execution {
        let mut parts: Vec<Vec<usize>> = vec![Vec::new(); of.names().len()];
        command.key_indexes(args).for_each(|place| parts[of.of_key(arg(args, place))].push(place));
        let (mut answers, mut asked) = (Vec::new(), Vec::new());
        for (name, own) in of.names().iter().zip(parts).filter(|(_, own)| !own.is_empty()) {
            let words = std::iter::once(args.name()).chain(own.iter().map(|place| arg(args, *place)));
            let request: ArgsBuf = words.collect();
            answers.push(self.ask(name, request.as_args()));
            // Convert argument indexes to reply indexes: the first key is argument 1, but element 0 of the
            // reply.
            asked.push(own.into_iter().map(|place| place - 1).collect());
        }
        let joined = if command.name == "mget" { ReplyMerge::Places(asked) } else { ReplyMerge::Sum };
        let join = if command.has(flag::WRITE) { join_writes } else { join_reads };
        Execution::Later(join(answers, joined))
    }

    /// Scans the partitions in sequence. The high bits of the cursor identify the partition.
    fn scan_divided(&self, names: &[String], args: Args<'_>) -> Execution {
        let cursor = match walk::cursor(arg(args, 1)) {
            Ok(cursor) => cursor,
            Err(refusal) => return Execution::Done(refusal),
        };
        let count = names.len();
        let bits = count.next_power_of_two().trailing_zeros();
        let shift = CURSOR_BITS - bits;
        let partition = usize::try_from(cursor >> shift).unwrap_or(usize::MAX);
        let Some(name) = names.get(partition) else {
            // The cursor is invalid, because it names no partition. End the scan.
            return Execution::Done(Answer::All(vec![Reply::bulk("0").into(), Answer::All(Vec::new())]));
        };
        let inner = (cursor & ((1 << shift) - 1)) << bits;
        let from = inner.to_string();
        let words = [args.name(), from.as_bytes()].into_iter().chain(args.skip(2).iter());
        let request: ArgsBuf = words.collect();
        let asked = self.ask(name, request.as_args());
        Execution::Later(Box::pin(async move {
            let answer = asked.await;
            let Reply::Array(mut page) = reply(&answer) else { return answer };
            let next: u64 = match page.first() {
                Some(Reply::Bulk(next)) => std::str::from_utf8(next).ok().and_then(|next| next.parse().ok()),
                _ => None,
            }
            .unwrap_or(0);
            let next = match next {
                0 if partition + 1 == count => 0,
                0 => (partition as u64 + 1) << shift,
                inner => (partition as u64) << shift | inner >> bits,
            };
            page[0] = Reply::bulk(next.to_string());
            Reply::Array(page).into()
        }))
    }

    /// Returns a key from the first non-empty partition, starting at a random one.
    fn random_key(&self, names: &[String], args: Args<'_>) -> Execution {
        let count = names.len();
        let first = self.host.rng.roll().checked_rem(count as u64).unwrap_or(0);
        let first = usize::try_from(first).unwrap_or(0);
        let order = names.iter().cycle().skip(first).take(count);
        let asked: Vec<PendingReply> = order.map(|name| self.ask(name, args)).collect();
        Execution::Later(Box::pin(async move {
            for answer in asked {
                let answer = answer.await;
                if !matches!(reply(&answer), Reply::Null) {
                    return answer;
                }
            }
            Answer::NULL
        }))
    }
}

/// Runs a command on the node that has a partition, retrying while the partition moves.
async fn ask(host: &Arc<Host>, name: &str, request: &ArgsBuf, version: Version) -> Answer {
    ask_in_order(host, name, std::slice::from_ref(request), version).await
}

/// Runs several commands of one client, in order, on the node that has a partition, retrying while the
/// partition moves. Returns the reply to the last command.
pub(super) async fn ask_in_order(
    host: &Arc<Host>,
    name: &str,
    requests: &[ArgsBuf],
    version: Version,
) -> Answer {
    let until = Instant::now() + MOVED_WITHIN;
    let reads =
        |request: &ArgsBuf| find_forwarded(request.as_args().name()).is_some_and(|of| of.has(flag::READONLY));
    let only_read = requests.iter().all(reads);
    loop {
        if table_of_partition(name).is_some_and(|table| host.catalog.partitioned_table(table).is_none()) {
            return Answer::failed(
                Failure::Rejected(Rejection::Busy),
                "TRYAGAIN the table was dropped or stopped being partitioned while the command was \
                 waiting; retry the command",
            );
        }
        let group = host.catalog.group_of(name);
        let command = group.map(|group| Forwarded::to_partition(group, name, requests, version));
        let answer = match (command, host.relay()) {
            (Some(command), _) if host.catalog.placed_here(name).is_some() => {
                host.clone().run_forwarded(command).await.map(Answer::from)
            }
            (Some(command), Some(relay)) => Some(relay.forward(command).await),
            _ => None,
        };
        // The partition may have been recreated in another group while this node waited for the old one.
        let has_gone_on = host.catalog.group_of(name) != group;
        // After an unknown outcome a read is safe to repeat, and another node may have a copy.
        let may_retry = |answer: &Answer| {
            is_passing(answer)
                || only_read && answer.is_outcome_unknown()
                || has_gone_on && answer.rejection().is_some()
        };
        match answer {
            Some(answer) if !may_retry(&answer) || Instant::now() >= until => return answer,
            None if Instant::now() >= until => {
                return Answer::failed(
                    Failure::Rejected(Rejection::NoQuorum),
                    "NOQUORUM the nodes that store the requested partition cannot be reached; check them \
                     with `mnemon ctl placement`, then retry",
                );
            }
            _ => sleep(LOOK_EVERY).await,
        }
    }
}
