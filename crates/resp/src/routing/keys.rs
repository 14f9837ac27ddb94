//! Maps the keys of a command on a partitioned database or table to partitions.

use std::sync::Arc;

use mnemon_table::{Catalog, Partitioned, slot};
use smallvec::SmallVec;

use crate::answer::Answer;
use crate::command::argument::arg;
use crate::command::entry::MovableKeys;
use crate::command::{Command, Context, Family, Plan, Run, Splitting, record, script, sort};
use crate::executor::tables_of;
use crate::host::Host;
use crate::protocol::{Args, ArgsBuf};

/// The hash slot of each key or record of a command, in argument order.
pub(crate) type Slots = SmallVec<u16, 4>;

/// The partitioning of the table or database whose keys a command addresses, if it is partitioned.
#[inline]
pub(crate) fn partitioning(
    catalog: &Catalog,
    command: &Command,
    args: Args<'_>,
    database: usize,
) -> Option<Arc<Partitioned>> {
    if command.family == Family::Table {
        let is_on_keys = command.splitting.is_by_row();
        return catalog
            .directory()
            .partitioned_table(std::str::from_utf8(arg(args, 1)).ok().filter(|_| is_on_keys)?);
    }
    let is_on_keys = matches!(command.run, Run::Data(_)) || command.run.has_steps();
    catalog.partitioned(database).filter(|_| is_on_keys && !uses_other_database(command, args, database))
}

/// Whether a command accesses a database other than the selected one.
fn uses_other_database(command: &Command, args: Args<'_>, selected: usize) -> bool {
    match command.splitting {
        Splitting::FlushAll | Splitting::TwoDatabases => true,
        Splitting::Transfer => tables_of(command, args, selected).windows(2).any(|pair| pair[0] != pair[1]),
        _ => false,
    }
}

/// The slots of a command for which [`partitioning`] has returned a value.
///
/// # Errors
/// Returns an error reply if an argument is not a valid key or record for the table.
pub(crate) fn slots(catalog: &Catalog, command: &Command, args: Args<'_>) -> Result<Slots, Answer> {
    if command.family != Family::Table {
        return Ok(command.key_indexes(args).map(|index| slot(arg(args, index))).collect());
    }
    let table = catalog.get(&String::from_utf8_lossy(arg(args, 1)));
    let table = table.map_err(|refused| Answer::refused(&refused))?;
    let slot = |word: &[u8]| -> Result<u16, Answer> {
        Ok(match command.splitting {
            Splitting::FirstRecord | Splitting::SumByRecord => {
                Partitioned::slot_of_key_bytes(&record::parse(&table, word)?.0)
            }
            _ => Partitioned::slot_of_key_bytes(&record::key_bytes(&table, word)?),
        })
    };
    let takes_one = matches!(command.splitting, Splitting::FirstKey | Splitting::FirstRecord);
    args.skip(2).iter().take(if takes_one { 1 } else { usize::MAX }).map(slot).collect()
}

/// The partition that holds all these slots, if there is one. A script without keys runs on the first partition.
pub(crate) fn only_partition(of: &Partitioned, command: &Command, slots: &[u16]) -> Option<usize> {
    let mut partitions = slots.iter().map(|slot| of.of_slot(*slot));
    let first = partitions.next().or(matches!(command.run, Run::Script(_)).then_some(0))?;
    partitions.all(|other| other == first).then_some(first)
}

/// The error of a command that is invalid whatever its keys hold. It takes precedence over `CROSSSLOT`, because
/// the arguments of such a command may not identify its keys.
#[cold]
pub(crate) fn syntax_error(
    host: &Host,
    command: &Command,
    args: Args<'_>,
    database: usize,
) -> Option<Answer> {
    if !command.has_keys() || command.family == Family::Table {
        return None;
    }
    match command.run {
        Run::Data(plan) => match plan(&Context::new(host, host.catalog.database(database)), args) {
            Plan::Answered(answer) => Some(answer).filter(Answer::is_error),
            _ => None,
        },
        Run::Script(_) => script::key_count(args).err(),
        _ if command.movable == MovableKeys::Stored => sort::syntax_error(args),
        _ => None,
    }
}

/// A `T.` command with a partition's name in place of the table's, followed by `rest`.
pub(crate) fn with_partition_name<'a>(
    args: Args<'a>,
    partition: &'a str,
    rest: impl IntoIterator<Item = &'a [u8]>,
) -> ArgsBuf {
    [args.name(), partition.as_bytes()].into_iter().chain(rest).collect()
}
