//! `T.` commands on a partitioned table. Commands on single records run on the partition of their keys, like
//! commands on databases. Whole-table commands go through the table's handle.
//!
//! Invariant: the catalog rejects commands that are not handled here, because it holds no rows for such a
//! table.

use std::sync::Arc;

use mnemon_table::{Partitioned, Table, check_whole};

use super::partition_pipeline::OnPartition;
use super::partitions::is_passing;
use super::split::{ReplyMerge, join_reads, join_writes};
use super::{Execution, Session};
use crate::answer::Answer;
use crate::command::argument::arg;
use crate::command::request::Request;
use crate::command::{Command, Family, describe_partitioned, flag, record, search_of};
use crate::error_reply;
use crate::host::Host;
use crate::protocol::{Args, ArgsBuf, Reply};

/// The command with a partition name in place of the table name, followed by `rest`.
pub(super) fn request<'a>(
    args: Args<'a>,
    partition: &'a str,
    rest: impl Iterator<Item = &'a [u8]>,
) -> ArgsBuf {
    [args.name(), partition.as_bytes()].into_iter().chain(rest).collect()
}

/// The partition of each key or record of a command, in argument order.
///
/// # Errors
/// Returns an error reply if an argument is not a valid key or record for the table.
pub(super) fn targets(
    of: &Partitioned,
    command: &Command,
    table: &Table,
    args: Args<'_>,
) -> Result<Vec<usize>, Answer> {
    Ok(slots(command, table, args)?.into_iter().map(|slot| of.of_slot(slot)).collect())
}

/// The hash slot of each key or record of a command, in argument order.
fn slots(command: &Command, table: &Table, args: Args<'_>) -> Result<Vec<u16>, Answer> {
    let takes_one = matches!(command.name, "t.write" | "t.counter");
    let words = args.skip(2).iter().take(if takes_one { 1 } else { usize::MAX });
    let slot = |word: &[u8]| -> Result<u16, Answer> {
        Ok(match command.name {
            "t.write" | "t.deleteobject" => Partitioned::slot_of_key_bytes(&record::parse(table, word)?.0),
            _ => Partitioned::slot_of_key_bytes(&record::key_bytes(table, word)?),
        })
    };
    words.map(slot).collect()
}

fn is_on_keys(command: &Command) -> bool {
    matches!(command.name, "t.write" | "t.counter" | "t.read" | "t.delete" | "t.deleteobject")
}

impl Session {
    /// The error for a client that tries to write or alter a partition by name. Only nodes may do that, for
    /// whole-table commands.
    #[inline]
    pub(super) fn changes_partition(&self, command: &Command, args: Args<'_>) -> Option<Answer> {
        // Cancelling a move does not change the partition.
        let changes =
            command.family == Family::Table && command.has(flag::WRITE) && command.name != "t.cancel";
        if !changes || self.serves_node {
            return None;
        }
        let place = if command.name == "t.copy" { 2 } else { 1 };
        let name = std::str::from_utf8(arg(args, place)).ok()?;
        check_whole(name).err().map(|refused| error_reply::from_table_error(&refused))
    }

    /// Runs a command on a partitioned table. Returns `None` if the table is not partitioned or the command
    /// does not access its records.
    #[cold]
    pub(super) fn run_partitioned(&mut self, command: &'static Command, args: Args<'_>) -> Option<Execution> {
        if command.family != Family::Table || self.queue.is_some() {
            return None;
        }
        let name = std::str::from_utf8(arg(args, 1)).ok()?;
        let of = self.host.catalog.partitioned_table(name)?;
        let table = match self.host.catalog.table_anywhere(name) {
            Ok(table) => table,
            Err(refused) => return Some(Execution::Done(error_reply::from_table_error(&refused))),
        };
        let answer = match command.name {
            _ if is_on_keys(command) => self.run_on_keys(command, &table, &of, args),
            "t.clear" => {
                let clear = |name: &String| self.ask(name, request(args, name, std::iter::empty()).as_args());
                Ok(Execution::Later(join_writes(of.names().iter().map(clear).collect(), ReplyMerge::Sum)))
            }
            "t.info" => Ok(describe(table, self.host.catalog.risk_of(&of))),
            "t.create" | "t.drop" | "t.place" | "t.subscribe" => Ok(self.run_here(command, args)),
            other => search(&self.host, other, &table, args)?,
        };
        Some(answer.unwrap_or_else(Execution::Done))
    }

    /// Routes each key or record to its partition. Writes to the same partition form one commit.
    fn run_on_keys(
        &mut self,
        command: &'static Command,
        table: &Table,
        of: &Partitioned,
        args: Args<'_>,
    ) -> Result<Execution, Answer> {
        let words: Vec<&[u8]> = args.skip(2).iter().collect();
        let slots = slots(command, table, args)?;
        let places: Vec<usize> = slots.iter().map(|slot| of.of_slot(*slot)).collect();
        if places.iter().all(|place| *place == places[0]) {
            let partition = &of.names()[places[0]];
            let request = request(args, partition, words.into_iter());
            return Ok(self.run_in_partition(OnPartition {
                command,
                args: request.as_args(),
                partition,
                slots: &slots,
            }));
        }
        if command.name == "t.read" {
            // Send one request per key, so that the records are returned in key order.
            let read = |(word, place): (&&[u8], &usize)| {
                let partition = &of.names()[*place];
                self.ask(partition, request(args, partition, std::iter::once(*word)).as_args())
            };
            let answers = words.iter().zip(&places).map(read).collect();
            return Ok(Execution::Later(join_reads(answers, ReplyMerge::Elements)));
        }
        let mut answers = Vec::new();
        for (place, partition) in of.names().iter().enumerate().filter(|(place, _)| places.contains(place)) {
            let own = words.iter().zip(&places).filter(|(_, of)| **of == place).map(|(word, _)| *word);
            answers.push(self.ask(partition, request(args, partition, own).as_args()));
        }
        Ok(Execution::Later(join_writes(answers, ReplyMerge::Sum)))
    }

    fn run_in_partition(&mut self, on: OnPartition<'_>) -> Execution {
        if self.host.catalog.partition_here(on.partition).is_none() {
            return self.forward_first(on);
        }
        match self.run_here(on.command, on.args) {
            Execution::Done(answer) if is_passing(&answer) => self.forward_first(on),
            Execution::Later(answering) => self.await_first(on, answering),
            done => done,
        }
    }

    /// Starts a command on a partitioned table while others are in flight. Returns `Some(None)` if it must
    /// wait for them, and `None` if the table is not partitioned.
    pub(super) fn propose_partitioned(
        &mut self,
        command: &'static Command,
        args: Args<'_>,
    ) -> Option<Option<Execution>> {
        let name = std::str::from_utf8(arg(args, 1)).ok().filter(|_| command.family == Family::Table)?;
        let of = self.host.catalog.partitioned_table(name)?;
        let table = self.host.catalog.table_anywhere(name).ok().filter(|_| is_on_keys(command));
        let slots = table.and_then(|table| slots(command, &table, args).ok()).unwrap_or_default();
        let mut places = slots.iter().map(|slot| of.of_slot(*slot));
        let Some(only) = places.next().filter(|first| places.all(|place| place == *first)) else {
            return Some(None);
        };
        let partition = &of.names()[only];
        let request = request(args, partition, args.skip(2).iter());
        let on = OnPartition { command, args: request.as_args(), partition, slots: &slots };
        Some(self.begin_pipelined(on, |session| session.propose(command, on.args)))
    }
}

/// Searches all partitions.
fn search(
    host: &Host,
    command: &str,
    table: &Arc<Table>,
    args: Args<'_>,
) -> Option<Result<Execution, Answer>> {
    Some(search_of(command, table, args)?.map(|search| {
        let request = Request::search(table.clone(), search).within(&host.bounds());
        if request.is_quick() {
            Execution::Later(Box::pin(request.answer()))
        } else {
            Execution::Later(Box::pin(request.answer_on_blocking_thread()))
        }
    }))
}

fn describe(table: Arc<Table>, risk: Option<&'static str>) -> Execution {
    Execution::Later(Box::pin(async move {
        match table.count_rows().await {
            Ok(count) => Reply::Map(describe_partitioned(&table, count, risk)).into(),
            Err(refused) => error_reply::from_table_error(&refused),
        }
    }))
}
