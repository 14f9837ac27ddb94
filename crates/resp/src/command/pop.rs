//! Pops from the first non-empty key of several: `LMPOP`, `BLPOP`, `ZMPOP`, `BZPOPMIN` and similar. For
//! blocking commands this is a single attempt.

use mnemon_store::collection::{CollectionType, End};
use mnemon_store::{Op, Outcome, Row};

use crate::answer::Answer;
use crate::command::argument::{arg, integer, is};
use crate::command::collection::{of_row, refused, split_numkeys};
use crate::command::plan::{Decision, FinishMany, Outcomes, Plan};
use crate::error_reply;
use crate::protocol::{Args, Reply};

/// An ordered collection, which has two ends.
pub(super) trait Ordered: CollectionType {
    /// The protocol's names for the first and last end.
    const ENDS: [&'static str; 2];

    /// The operation that pops `count` elements from one end.
    fn popped(key: &[u8], end: End, count: u64) -> Op<'_>;

    /// The popped elements, each as a list of reply parts; `None` if there were none.
    fn taken(outcome: Outcome) -> Option<Vec<Vec<Reply>>>;
}

/// Parses `LEFT|RIGHT` for a list, or `MIN|MAX` for a sorted set.
///
/// # Errors
/// Returns the error reply for the client.
pub(super) fn end<T: Ordered>(text: &[u8]) -> Result<End, Answer> {
    match T::ENDS.iter().position(|name| is(name, text)) {
        Some(0) => Ok(End::First),
        Some(_) => Ok(End::Last),
        None => Err(error_reply::SYNTAX),
    }
}

/// The popped elements and the key they came from.
fn taken<'a, T: Ordered>(keys: Args<'a>, outcomes: &mut Outcomes<'_>) -> Option<(&'a [u8], Vec<Vec<Reply>>)> {
    let taken: Vec<_> = outcomes.collect();
    let mut found = keys.iter().zip(taken);
    found.find_map(|(key, outcome)| Some((key, T::taken(outcome.ok()?)?)))
}

/// Pops from the first non-empty key. The earlier keys are empty and their operations pop nothing, so the
/// index of the first non-empty outcome identifies the key.
fn decide<'a, T: Ordered>(
    keys: Args<'a>,
    rows: &[Option<Row>],
    (end, count): (End, u64),
    finish: FinishMany,
) -> Decision<'a> {
    for (place, row) in rows.iter().enumerate() {
        match of_row::<T>(row.as_ref()) {
            Err(refusal) => return Decision::Answered(refusal),
            Ok(Some(_)) => {
                let keys = keys.iter().take(place + 1);
                return Decision::Commit(keys.map(|key| T::popped(key, end, count)).collect(), finish);
            }
            Ok(None) => {}
        }
    }
    Decision::Answered(Reply::NullArray.into())
}

/// Plans `LMPOP`, `ZMPOP` or a blocking variant. The arguments from index `AT` on are
/// `numkeys key [key ...] END [COUNT count]`.
pub(super) fn pop_several<'a, T: Ordered, const AT: usize>(args: Args<'a>) -> Plan<'a> {
    let (keys, ..) = match several::<T>(args, AT) {
        Ok(several) => several,
        Err(refusal) => return refusal.into(),
    };
    Plan::Guarded(keys.iter().collect(), |_, args, rows| match several::<T>(args, AT) {
        Err(refusal) => Decision::Answered(refusal),
        Ok((keys, end, count)) => decide::<T>(keys, rows, (end, count), |_, args, outcomes| {
            let keys = several::<T>(args, AT).map(|(keys, ..)| keys);
            let Some((key, elements)) = keys.ok().and_then(|keys| taken::<T>(keys, outcomes)) else {
                return Reply::NullArray.into();
            };
            let element = |mut parts: Vec<Reply>| match parts.pop() {
                Some(only) if parts.is_empty() => only,
                last => Reply::Array(parts.into_iter().chain(last).collect()),
            };
            let elements = elements.into_iter().map(element).collect();
            Reply::Array(vec![Reply::bulk(key), Reply::Array(elements)]).into()
        }),
    })
}

fn several<T: Ordered>(args: Args<'_>, at: usize) -> Result<(Args<'_>, End, u64), Answer> {
    let (keys, options) = split_numkeys(args, at)?;
    Ok((keys, end::<T>(arg(options, 0))?, count_option(options.skip(1))?))
}

/// Parses a trailing `[COUNT count]`. The default is 1.
fn count_option(options: Args<'_>) -> Result<u64, Answer> {
    match options.len() {
        0 => Ok(1),
        2 if is("COUNT", arg(options, 0)) => {
            let count = integer(arg(options, 1)).and_then(|count| u64::try_from(count).ok());
            count.filter(|count| *count > 0).ok_or(Answer::error("ERR count should be greater than 0"))
        }
        _ => Err(error_reply::SYNTAX),
    }
}

/// `key [key ...] timeout`: pops one element from the first or last end.
pub(super) fn pop_one<'a, T: Ordered, const LAST: bool>(args: Args<'a>) -> Plan<'a> {
    let (keys, end) = (keys_before_timeout(args), if LAST { End::Last } else { End::First });
    if keys.len() == 1 {
        // A single key needs no prior read, so the pop cannot conflict with another client.
        return Plan::on_database(T::popped(arg(keys, 0), end, 1), |_, args, outcome| match outcome {
            Err(error) => refused(error),
            outcome => finish_one::<T>(args, &mut std::iter::once(outcome)),
        });
    }
    Plan::Guarded(keys.iter().collect(), |_, args, rows| {
        let end = if LAST { End::Last } else { End::First };
        decide::<T>(keys_before_timeout(args), rows, (end, 1), |_, args, outcomes| {
            finish_one::<T>(args, outcomes)
        })
    })
}

fn finish_one<T: Ordered>(args: Args<'_>, outcomes: &mut Outcomes<'_>) -> Answer {
    match taken::<T>(keys_before_timeout(args), outcomes) {
        Some((key, elements)) => {
            Reply::Array(std::iter::once(Reply::bulk(key)).chain(elements.into_iter().flatten()).collect())
                .into()
        }
        None => Reply::NullArray.into(),
    }
}

fn keys_before_timeout(args: Args<'_>) -> Args<'_> {
    args.first(args.len() - 1).skip(1)
}
