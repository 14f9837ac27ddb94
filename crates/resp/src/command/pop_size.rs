//! Refuses pops whose reply could not be delivered, because that reply is the only copy of their elements.
//!
//! The size is estimated from this node's replica before the command is planned. It is not part of the plan, which must
//! be the same when a lost reply is rebuilt.

use mnemon_store::collection::positions;
use mnemon_store::{Collection, Row};
use mnemon_table::router::Location;

use super::argument::{arg, integer, is};
use super::{Command, Family};
use crate::answer::Answer;
use crate::host::Host;
use crate::protocol::Args;

/// The most that the protocol adds to an element.
const ELEMENT_BYTES: usize = 16;
/// The most that it adds to a member of a sorted set, including the score.
const SCORED_BYTES: usize = 56;

/// A pop of several elements.
struct Pop {
    count: usize,
    is_from_last: bool,
}

impl Pop {
    /// `None` for other commands, invalid arguments, and pops of one element, which a client has been able to send.
    #[inline]
    fn of(command: &Command, args: Args<'_>) -> Option<Self> {
        if !matches!(command.family, Family::List | Family::Set | Family::SortedSet) || args.len() < 3 {
            return None;
        }
        let is_from_last = match command.name {
            "lpop" | "spop" | "zpopmin" => false,
            "rpop" | "zpopmax" => true,
            "lmpop" | "blmpop" | "zmpop" | "bzmpop" if is("COUNT", arg(args, args.len() - 2)) => {
                ["RIGHT", "MAX"].iter().any(|end| is(end, arg(args, args.len() - 3)))
            }
            _ => return None,
        };
        let count = usize::try_from(integer(arg(args, args.len() - 1))?).ok().filter(|count| *count > 1)?;
        Some(Self { count, is_from_last })
    }

    /// The size of the reply. The members that a set yields are random, so any others stand in for them. O(count).
    fn reply_bytes(&self, value: &Collection) -> usize {
        let count = i64::try_from(self.count).unwrap_or(i64::MAX);
        let (start, stop) = if self.is_from_last { (-count, -1) } else { (0, count - 1) };
        let taken = positions(value.len(), start, stop);
        match value {
            Collection::List(list) => list.range(taken).map(|element| element.len() + ELEMENT_BYTES).sum(),
            Collection::Set(set) => {
                set.iter().take(self.count).map(|member| member.len() + ELEMENT_BYTES).sum()
            }
            Collection::SortedSet(set) => {
                set.range(taken).map(|(member, _)| member.len() + SCORED_BYTES).sum()
            }
            _ => 0,
        }
    }
}

/// The row of a key, if this node has it.
fn row(host: &Host, database: usize, key: &[u8]) -> Option<Row> {
    let Some(partitions) = host.catalog.partitioned(database) else {
        return host.catalog.database(database).here()?.get(key).ok()?;
    };
    let partition = partitions.destination(partitions.of_slot(mnemon_table::slot(key)));
    let Location::Here { table, .. } = host.catalog.directory().locate(&partition) else { return None };
    table.here()?.get(key).ok()?
}

/// The size of a command's reply if it pops several elements from rows on this node, and otherwise 0.
#[inline]
pub(crate) fn popped_bytes(host: &Host, command: &Command, args: Args<'_>, database: usize) -> usize {
    let Some(pop) = Pop::of(command, args) else { return 0 };
    let first = command.key_indexes(args).find_map(|index| row(host, database, arg(args, index)));
    first.as_ref().and_then(Row::as_collection).map_or(0, |value| pop.reply_bytes(&value))
}

/// Whether a command pops more than `bytes`, or has a key with a longer string, judging by the rows on this node.
pub(crate) fn may_return_more(
    host: &Host,
    (command, args): (&Command, Args<'_>),
    database: usize,
    bytes: usize,
) -> bool {
    let mut rows = command.key_indexes(args).filter_map(|index| row(host, database, arg(args, index)));
    rows.any(|row| !row.is_collection() && row.body().len() > bytes)
        || popped_bytes(host, command, args, database) > bytes
}

/// The error for pops whose replies have this size, if it is too large.
#[inline]
pub(crate) fn refusal(host: &Host, bytes: usize) -> Option<Answer> {
    let limit = (bytes > 0).then(|| host.bounds().popped_bytes_max()).filter(|limit| bytes > *limit)?;
    Some(Answer::failure(format!(
        "TOOLARGE the reply would have about {bytes} bytes, but the limit is {limit}; nothing was removed, so pop \
         fewer elements at once"
    )))
}

/// Whether a pop is too large to run together with the other commands of a pipeline, whose replies all arrive at once.
#[inline]
pub(crate) fn must_run_alone(host: &Host, command: &Command, args: Args<'_>, database: usize) -> bool {
    let bytes = popped_bytes(host, command, args, database);
    bytes > 0 && {
        let bounds = host.bounds();
        (bytes as u64).saturating_mul(bounds.batch_commands) > bounds.popped_bytes_max() as u64
    }
}
