//! Merges the replies to a command that was split over partitions or groups.
//!
//! Each call is a separate commit. A write that fails therefore returns `OUTCOMEUNKNOWN`, and names the parts that
//! were applied, unless none was.

use mnemon_table::router::{Applied, Outcome, describe_partial_write};

use super::call::CommandCall;
use crate::answer::Answer;
use crate::command::key::walk::position_among;
use crate::command::{Family, Splitting, find};
use crate::failure::Failure;
use crate::operator::decoded;
use crate::protocol::Reply;

/// Width of a `SCAN` cursor in bits.
const CURSOR_BITS: u32 = 53;
/// The maximum length of one call's keys in an error message.
const LABEL_BYTES: usize = 48;

/// How the replies of the calls are merged.
pub(super) enum Merge {
    /// There is only one call.
    One,
    /// Add up the integer replies.
    Sum,
    /// Reply with `OK` if all calls succeed.
    AllOk,
    /// Concatenate the array replies.
    Elements,
    /// Merge the array replies in the order of the command's keys. Holds the positions of each call's keys.
    Positions(Vec<Vec<usize>>),
    /// Take the first reply that is not null.
    FirstNotNull,
    /// Add the partition to the cursor of the only reply.
    Scan(ScanPosition),
}

impl Merge {
    pub(super) fn apply(self, replies: Vec<(CommandCall, Answer)>) -> Answer {
        if let Some(partial) = partial_write(&replies) {
            return partial;
        }
        let mut answers = replies.into_iter().map(|(_, answer)| answer);
        let (mut sum, mut elements) = (0, Vec::new());
        match self {
            Self::One | Self::FirstNotNull => {
                let is_wanted = |answer: &Answer| matches!(self, Self::One) || !answer.is_null();
                return answers.find(is_wanted).unwrap_or(Answer::NULL);
            }
            Self::Scan(position) => {
                return answers.next().map_or(Answer::NULL, |page| position.continue_from(page));
            }
            _ => {}
        }
        for answer in answers {
            match decoded(&answer) {
                _ if answer.is_error() => return answer,
                Reply::Int(count) => sum += count,
                Reply::Array(values) => elements.extend(values),
                _ if matches!(self, Self::AllOk) => {}
                _ => return answer,
            }
        }
        match self {
            Self::Sum => Answer::Int(sum),
            Self::Elements => Reply::Array(elements).into(),
            Self::Positions(positions) => {
                let mut placed: Vec<_> = positions.into_iter().flatten().zip(elements).collect();
                placed.sort_unstable_by_key(|(position, _)| *position);
                Reply::Array(placed.into_iter().map(|(_, value)| value).collect()).into()
            }
            _ => Answer::OK,
        }
    }
}

/// The error for a write that was applied in some partitions but not in all.
fn partial_write(replies: &[(CommandCall, Answer)]) -> Option<Answer> {
    let (_, error) = replies.iter().find(|(call, answer)| !call.only_reads && answer.is_error())?;
    let applied = |answer: &Answer| match answer.outcome() {
        Outcome::Unknown => Applied::Unknown,
        _ if answer.is_error() => Applied::No,
        _ => Applied::Yes,
    };
    let parts: Vec<_> = replies.iter().map(|(call, answer)| (label(call), applied(answer))).collect();
    let partial = describe_partial_write(&parts)?;
    let cause = if let Reply::Error(text) = decoded(error) { text } else { "".into() };
    Some(Answer::failed(Failure::Unknown, format!("OUTCOMEUNKNOWN {partial}: {cause}")))
}

/// The keys of a call or, if it has none or too many, its partition.
fn label(call: &CommandCall) -> String {
    let args = call.commands[0].as_args();
    let first_key = match find(args.name()).map(|command| (command.splitting, command.family)) {
        Some((Splitting::SumByKey | Splitting::SumByRecord, Family::Table)) => 2,
        Some((Splitting::SumByKey, _)) => 1,
        _ => args.len(),
    };
    let keys = args.skip(first_key);
    if keys.is_empty() || keys.iter().map(|key| key.len() + 1).sum::<usize>() > LABEL_BYTES {
        return call.to.to_string();
    }
    keys.iter().map(|key| key.escape_ascii().to_string()).collect::<Vec<_>>().join(" ")
}

/// The partition that a `SCAN` has reached. The high bits of the cursor store it, and the low bits store the number
/// of the last partition.
#[derive(Clone, Copy)]
pub(super) struct ScanPosition {
    pub(super) partition: usize,
    count: usize,
}

impl ScanPosition {
    /// Splits a cursor into the position among `count` partitions and the cursor within that partition.
    pub(super) fn of(cursor: u64, count: usize) -> (Self, u64) {
        let cursor = position_among(count, cursor);
        let (bits, shift) = Self::layout(count);
        let partition = usize::try_from(cursor >> shift).unwrap_or(usize::MAX);
        (Self { partition, count }, (cursor & ((1 << shift) - 1)) << bits)
    }

    /// The number of bits for the partition, and the number for the cursor within it.
    fn layout(count: usize) -> (u32, u32) {
        let bits = count.next_power_of_two().trailing_zeros();
        (bits, CURSOR_BITS - bits)
    }

    /// Replaces the cursor in a partition's page with the database's. The low bits that it drops are always zero.
    fn continue_from(self, answer: Answer) -> Answer {
        let Reply::Array(mut page) = decoded(&answer) else { return answer };
        let Some(Reply::Bulk(cursor)) = page.first_mut() else { return answer };
        let (bits, shift) = Self::layout(self.count);
        let next =
            match std::str::from_utf8(cursor).ok().and_then(|inner| inner.parse().ok()).unwrap_or(0_u64) {
                0 if self.partition + 1 == self.count => 0,
                0 => (self.partition as u64 + 1) << shift,
                inner => (self.partition as u64) << shift | inner >> bits,
            };
        let next = if next == 0 { 0 } else { next | (self.count as u64 - 1) };
        *cursor = next.to_string().into_bytes();
        Reply::Array(page).into()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use mnemon_store::{StoreError, SystemClock};
    use mnemon_table::Catalog;
    use mnemon_table::router::{Destination, Rejected};

    use super::*;
    use crate::executor::Executor;
    use crate::host::{Host, Settings};
    use crate::protocol::Version;

    /// The reply to `DEL a b`, whose keys are in different partitions.
    fn delete(answers: [&Answer; 2]) -> Answer {
        let host = Arc::new(Host::new(Arc::new(Catalog::local(Box::new(SystemClock))), Settings::default()));
        let caller = Executor::new(&host, 0, Version::Resp2).caller();
        let call = |key| {
            CommandCall::new(
                caller.clone(),
                Destination::whole("db0"),
                vec![["DEL", key].iter().collect()],
                false,
            )
        };
        Merge::Sum.apply(["a", "b"].map(call).into_iter().zip(answers.map(Answer::clone)).collect())
    }

    #[test]
    fn a_write_that_was_partly_applied_names_its_parts() {
        let rejected = Answer::refused(&StoreError::NoQuorum("n2 is down".to_owned()).into());
        let unknown = Answer::failed(Failure::Unknown, "OUTCOMEUNKNOWN the connection was lost");
        let applied = Answer::ONE;
        assert!(matches!(delete([&applied, &applied]), Answer::Int(2)));
        assert_eq!(delete([&rejected, &rejected]).outcome(), Outcome::Rejected(Rejected::NoQuorum));
        for (answers, parts) in [
            ([&applied, &rejected], "(not applied: b; applied: a)"),
            ([&rejected, &unknown], "(not applied: a; unknown: b)"),
        ] {
            let answer = delete(answers);
            assert_eq!(answer.outcome(), Outcome::Unknown);
            assert!(
                String::from_utf8(answer.to_bytes(Version::Resp2)).unwrap().contains(parts),
                "{answer:?}"
            );
        }
    }

    /// A cursor that is rounded down can return to the start of its page, so that the scan never ends.
    #[test]
    fn a_cursor_keeps_its_exact_position_among_the_most_partitions() {
        let (catalog, count) = (Catalog::local(Box::new(SystemClock)), mnemon_table::PARTITIONS_MAX as usize);
        for key in 0..=u8::MAX {
            let inner = catalog.database(0).place_of(&[key]);
            let page =
                Reply::Array(vec![Reply::Bulk(inner.to_string().into_bytes()), Reply::Array(Vec::new())]);
            let page = decoded(&ScanPosition { partition: count - 1, count }.continue_from(page.into()));
            let Reply::Array(page) = page else { panic!("a page is an array") };
            let Some(Reply::Bulk(cursor)) = page.first() else { panic!("a page starts with its cursor") };
            let (position, resumed) =
                ScanPosition::of(std::str::from_utf8(cursor).unwrap().parse().unwrap(), count);
            assert_eq!((position.partition, resumed), (count - 1, inner));
        }
    }
}
