//! Splits a command into one call for each partition or table that it uses.
//!
//! Invariant: a command with keys in several partitions is one transaction (`cross_group.rs`). On an eventual
//! table, it runs only if its replies can be merged.

use std::collections::BTreeMap;

use mnemon_table::router::Destination;
use mnemon_table::schema::Consistency;
use mnemon_table::{DATABASES, Directory, Partitioned, TableError, database_number};

use super::call::CommandCall;
use super::merge::{Merge, ScanPosition};
use super::{
    Caller, destinations, needs_two_phase_commit, only_partition, partitioning, run_across_groups, slots,
    syntax_error, tables_to_reach, with_partition_name,
};
use crate::answer::Answer;
use crate::command::argument::arg;
use crate::command::database::check_none_protected;
use crate::command::key::walk;
use crate::command::{Command, Family, Splitting, describe_partitioned, flag, request_of};
use crate::executor::{PendingReply, is_first_attempt};
use crate::protocol::{Args, ArgsBuf, Reply};

const CROSS_SLOT: Answer = Answer::error(
    "CROSSSLOT the command's keys are in different partitions; put the same hash tag, such \
     as {tag}, in each key name",
);
const TWO_DATABASES: Answer = Answer::error(
    "CROSSSLOT this command cannot use the partitioned database together with the other database; COPY and MOVE \
     need both to be replicated with strong consistency, as with T.PLACE name COPIES all",
);

/// The calls of a command and how to merge their replies. The error is the reply of a command that needs no calls.
type Split = Result<(Vec<CommandCall>, Merge), PendingReply>;

fn ready(answer: Answer) -> PendingReply {
    Box::pin(std::future::ready(answer))
}

fn refused(error: &TableError) -> PendingReply {
    ready(Answer::refused(error))
}

/// Splits a command by the current layouts of its tables.
pub(super) fn split(caller: &Caller, command: &'static Command, args: Args<'_>) -> Split {
    let (catalog, splitter) = (&*caller.host.catalog, Splitter { caller, command, args });
    if let Some(of) = partitioning(catalog, command, args, caller.database) {
        return splitter.by_keys(&of);
    }
    if command.splitting == Splitting::FlushAll {
        check_none_protected(catalog).map_err(|cause| refused(&cause))?;
        return Ok(splitter.flush_all());
    }
    let tables = tables_to_reach(command, args, caller.database);
    if command.splitting == Splitting::Transfer && !caller.speaks_cluster {
        let used = destinations(catalog, command, args, caller.database).into_iter().flatten().collect();
        match needs_two_phase_commit(catalog, &used) {
            Ok(true) => return Err(run_across_groups(caller.clone(), command, args)),
            Err(cause @ (TableError::Loading { .. } | TableError::Transforming(_))) => {
                return Err(refused(&cause));
            }
            // A local or eventual database, or an invalid number, gets its error below.
            Ok(false) | Err(_) => {}
        }
    }
    let directory = catalog.directory();
    if let Some((name, of)) = tables.iter().find_map(|name| Some((name, directory.partitions_of(name)?))) {
        if matches!(command.splitting, Splitting::Transfer | Splitting::TwoDatabases) {
            return Err(ready(TWO_DATABASES));
        }
        return splitter.on_all_partitions(name, &of);
    }
    // An earlier release gives the text of a condition another meaning, so it receives the parsed query instead.
    if command.splitting == Splitting::Match
        && catalog.router().may_have_older_nodes()
        && let Some(name) = tables.first().filter(|name| database_number(name).is_none())
        && directory.remote_group(name).is_some()
        && let Some(request) =
            catalog.get(name).ok().and_then(|table| request_of(Splitting::Match, table, args))
    {
        return Err(request.map_err(ready)?.start(&caller.host));
    }
    check_same_group(&directory, &tables).map_err(|cause| refused(&cause))?;
    let table = tables.into_iter().next().unwrap_or_else(|| format!("db{}", caller.database));
    Ok((vec![splitter.call(Destination::whole(table), args.to_buf())], Merge::One))
}

/// Checks that unpartitioned tables are all on this node, or all in one group on other nodes.
fn check_same_group(directory: &Directory, tables: &[String]) -> Result<(), TableError> {
    let Some((first, others)) = tables.split_first() else { return Ok(()) };
    match others.iter().find(|other| directory.remote_group(other) != directory.remote_group(first)) {
        Some(other) => Err(TableError::CrossGroup(other.clone())),
        None => Ok(()),
    }
}

struct Splitter<'s> {
    caller: &'s Caller,
    command: &'static Command,
    args: Args<'s>,
}

impl Splitter<'_> {
    fn call(&self, to: Destination, args: ArgsBuf) -> CommandCall {
        CommandCall::new(self.caller.clone(), to, vec![args], self.command.has(flag::READONLY))
    }

    /// The command for one partition, with `rest` after its name and, for a `T.` command, the partition's name.
    fn call_with<'a>(&'a self, to: Destination, rest: impl IntoIterator<Item = &'a [u8]>) -> CommandCall {
        let rest: Vec<&[u8]> = rest.into_iter().collect();
        let args = match self.command.family {
            Family::Table => with_partition_name(self.args, to.name(), rest),
            _ => std::iter::once(self.args.name()).chain(rest).collect(),
        };
        self.call(to, args)
    }

    /// Whether a command on several of these partitions can be one transaction.
    fn is_atomic(&self, of: &Partitioned) -> bool {
        let is_strong = of.partition_layout.consistency != Consistency::Eventual;
        is_strong && of.names().len() > 1 && self.caller.host.catalog.is_in_cluster()
    }

    fn by_keys(&self, of: &Partitioned) -> Split {
        let Self { caller, command, args } = *self;
        let slots = slots(&caller.host.catalog, command, args).map_err(ready)?;
        let words = args.skip(if command.family == Family::Table { 2 } else { 1 });
        if let Some(partition) = only_partition(of, command, &slots) {
            return Ok((vec![self.call_with(of.destination(partition), words)], Merge::One));
        }
        if !command.has_keys() && command.family != Family::Table {
            return self.without_keys(of);
        }
        let keys = words.iter().zip(slots.iter().map(|slot| of.of_slot(*slot)));
        let refusal =
            || ready(syntax_error(&caller.host, command, args, caller.database).unwrap_or(CROSS_SLOT));
        let merge = match command.splitting {
            _ if caller.speaks_cluster && command.has_keys() => return Err(refusal()),
            // The keys have just been moved to different partitions. The command joins their queues.
            _ if self.is_atomic(of) && is_first_attempt(command, args) => return Err(ready(Answer::NULL)),
            _ if self.is_atomic(of) => return Err(run_across_groups(caller.clone(), command, args)),
            Splitting::CallPerKey => {
                let calls = keys.map(|(key, partition)| self.call_with(of.destination(partition), [key]));
                return Ok((calls.collect(), Merge::Elements));
            }
            Splitting::ValuesByKey => None,
            Splitting::SumByKey | Splitting::SumByRecord => Some(Merge::Sum),
            _ => return Err(refusal()),
        };
        let mut parts = BTreeMap::<usize, (Vec<usize>, Vec<&[u8]>)>::new();
        for (position, (key, partition)) in keys.enumerate() {
            let (positions, keys) = parts.entry(partition).or_default();
            positions.push(position);
            keys.push(key);
        }
        let call =
            |(partition, (positions, keys))| (self.call_with(of.destination(partition), keys), positions);
        let (calls, positions) = parts.into_iter().map(call).unzip();
        Ok((calls, merge.unwrap_or(Merge::Positions(positions))))
    }

    /// Splits a command on all keys of a database.
    fn without_keys(&self, of: &Partitioned) -> Split {
        let mut partitions = self.covered_partitions(of);
        let merge = match self.command.splitting {
            Splitting::SumOfAll => Merge::Sum,
            Splitting::AllOk if self.is_atomic(of) && !self.caller.speaks_cluster => {
                return Err(run_across_groups(self.caller.clone(), self.command, self.args));
            }
            Splitting::AllOk => Merge::AllOk,
            Splitting::ElementsOfAll => Merge::Elements,
            Splitting::Scan => return self.scan(partitions),
            Splitting::RandomOfAll => {
                let first = self.caller.host.rng.roll().checked_rem(partitions.len() as u64).unwrap_or(0);
                partitions.rotate_left(usize::try_from(first).unwrap_or(0));
                Merge::FirstNotNull
            }
            _ => return Err(ready(CROSS_SLOT)),
        };
        Ok((partitions.into_iter().map(|to| self.call(to, self.args.to_buf())).collect(), merge))
    }

    /// The partitions that a keyless command covers, normally all. A Redis Cluster client asks every node and
    /// combines the replies, so for such a client this node covers only the partitions that it is the
    /// preferred node for.
    fn covered_partitions(&self, of: &Partitioned) -> Vec<Destination> {
        let topology = self.caller.host.topology().filter(|_| self.caller.speaks_cluster);
        let Some(map) = topology.map(|topology| topology.map(of.names())) else {
            return of.destinations().collect();
        };
        let is_own = |holders: &Vec<usize>| {
            holders.first().and_then(|first| map.nodes.get(*first)).is_some_and(|first| first.is_this)
        };
        of.destinations().zip(&map.holders).filter(|(_, holders)| is_own(holders)).map(|(to, _)| to).collect()
    }

    /// Scans the partitions in sequence.
    fn scan(&self, partitions: Vec<Destination>) -> Split {
        let cursor = walk::cursor(arg(self.args, 1)).map_err(ready)?;
        let (position, inner) = ScanPosition::of(cursor, partitions.len());
        let Some(to) = partitions.into_iter().nth(position.partition) else {
            // The cursor is invalid, because it names no partition. End the scan.
            return Err(ready(Answer::All(vec![Reply::bulk("0").into(), Answer::All(Vec::new())])));
        };
        let inner = inner.to_string();
        let words = [self.args.name(), inner.as_bytes()].into_iter().chain(self.args.skip(2));
        Ok((vec![self.call(to, words.collect())], Merge::Scan(position)))
    }

    /// Clears each database with `FLUSHDB`.
    fn flush_all(&self) -> (Vec<CommandCall>, Merge) {
        let flush: ArgsBuf = std::iter::once(&b"FLUSHDB"[..]).chain(self.args.skip(1)).collect();
        let mut calls = Vec::new();
        for database in 0..DATABASES {
            let caller = Caller { database, ..self.caller.clone() };
            let destinations = match caller.host.catalog.partitioned(database) {
                Some(of) => of.destinations().collect(),
                None => vec![Destination::whole(format!("db{database}"))],
            };
            calls.extend(
                destinations
                    .into_iter()
                    .map(|to| CommandCall::new(caller.clone(), to, vec![flush.clone()], false)),
            );
        }
        (calls, Merge::AllOk)
    }

    /// Splits a command that addresses a partitioned table as a whole. Reads go through the table's handle.
    fn on_all_partitions(&self, name: &str, of: &Partitioned) -> Split {
        let Self { caller, command, args } = *self;
        let (catalog, is_table) = (&caller.host.catalog, database_number(name).is_none());
        let table = catalog.get(name).map_err(|cause| refused(&cause))?;
        if command.splitting == Splitting::Describe {
            let risk = catalog.directory().risk_of(of);
            return Err(Box::pin(async move {
                match table.count_rows().await {
                    Ok(count) => Reply::Map(describe_partitioned(&table, count, risk)).into(),
                    Err(cause) => Answer::refused(&cause),
                }
            }));
        }
        if command.splitting == Splitting::Clear && is_table {
            if self.is_atomic(of) {
                return Err(run_across_groups(caller.clone(), command, args));
            }
            return Ok((of.destinations().map(|to| self.call_with(to, [])).collect(), Merge::Sum));
        }
        let Some(request) = request_of(command.splitting, table, args).filter(|_| is_table) else {
            return Err(refused(&catalog.directory().absence(name)));
        };
        Err(request.map_err(ready)?.start(&caller.host))
    }
}
