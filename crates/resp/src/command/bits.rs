//! Bits of strings: `SETBIT`, `GETBIT`, `BITCOUNT`, `BITPOS`, `BITOP`.

pub(in crate::command) mod count;
pub(in crate::command) mod field;

use mnemon_store::bits::{BitAction, BitField, BitStep, Overflow, STRING_MAX};
use mnemon_store::{Cause, Expiry, Op, OpError, Outcome, Row, When};
use mnemon_table::Table;

use crate::answer::Answer;
use crate::command::argument::{arg, bytes, integer, is};
use crate::command::plan::{Context, Decision, Plan};
use crate::error_reply;
use crate::protocol::Args;

const BAD_OFFSET: Answer = Answer::error("ERR bit offset is not an integer or out of range");

/// Parses a bit offset into a string of at most 512 MiB. Where allowed, `#n` means the nth field of width
/// `bits`.
fn offset(text: &[u8], bits: Option<u8>) -> Result<u64, Answer> {
    let (text, unit) = match (text, bits) {
        ([b'#', rest @ ..], Some(bits)) => (rest, i64::from(bits)),
        _ => (text, 1),
    };
    let offset = integer(text).and_then(|number| number.checked_mul(unit)).ok_or(BAD_OFFSET)?;
    let offset = u64::try_from(offset).map_err(|_| BAD_OFFSET)?;
    if offset >> 3 < STRING_MAX as u64 { Ok(offset) } else { Err(BAD_OFFSET) }
}

fn one_bit(offset: u64) -> BitField {
    BitField { signed: false, bits: 1, offset }
}

/// `SETBIT key offset value`
pub(super) fn setbit<'a>(_: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    let offset = match offset(arg(args, 2), None) {
        Ok(offset) => offset,
        Err(refusal) => return refusal.into(),
    };
    let Some(bit) = integer(arg(args, 3)).filter(|bit| matches!(bit, 0 | 1)) else {
        return Answer::error("ERR bit is not an integer or out of range").into();
    };
    let step = BitStep { field: one_bit(offset), action: BitAction::Set(bit), overflow: Overflow::Wrap };
    Plan::on_database(Op::Bits { key: bytes(args, 1), steps: vec![step] }, |_, _, outcome| match outcome {
        Ok(Outcome::Integers(old)) => Answer::Int(old.first().copied().flatten().unwrap_or_default()),
        Ok(_) => Answer::ZERO,
        Err(error) => error_reply::from_string_error(error),
    })
}

/// `GETBIT key offset`
pub(super) fn getbit<'a>(_: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    if let Err(refusal) = offset(arg(args, 2), None) {
        return refusal.into();
    }
    Plan::on_database(Op::Get { key: bytes(args, 1) }, |_, args, outcome| match string(outcome) {
        Ok(Some(row)) => match offset(arg(args, 2), None) {
            Ok(offset) => Answer::Int(one_bit(offset).read_from(Some(&row))),
            Err(refusal) => refusal,
        },
        Ok(None) => Answer::ZERO,
        Err(refusal) => refusal,
    })
}

/// Extracts the string row from the outcome of a read; `None` if the key does not exist.
fn string(outcome: Result<Outcome, OpError>) -> Result<Option<Row>, Answer> {
    match outcome {
        Ok(Outcome::Row(Some(row))) if row.is_collection() => Err(error_reply::WRONG_TYPE),
        Ok(Outcome::Row(row)) => Ok(row),
        Ok(_) => Ok(None),
        Err(error) => Err(error_reply::from_string_error(error)),
    }
}

/// How `BITOP` combines bytes.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Combine {
    And,
    Or,
    Xor,
    Not,
}

impl Combine {
    fn named(name: &[u8]) -> Option<Self> {
        let names = [("AND", Self::And), ("OR", Self::Or), ("XOR", Self::Xor), ("NOT", Self::Not)];
        names.into_iter().find(|(word, _)| is(word, name)).map(|(_, combine)| combine)
    }

    /// The result is as long as the longest input. Shorter inputs are padded with zeros.
    fn combine(self, bodies: &[&[u8]]) -> Vec<u8> {
        let len = bodies.iter().map(|body| body.len()).max().unwrap_or_default();
        let Some((first, rest)) = bodies.split_first() else { return Vec::new() };
        let mut combined = Vec::with_capacity(len);
        combined.extend_from_slice(first);
        combined.resize(len, 0);
        if self == Self::Not {
            combined.iter_mut().for_each(|byte| *byte = !*byte);
        }
        for body in rest {
            let (common, rest) = combined.split_at_mut(body.len());
            // Separate loops without a branch are vectorized.
            let pairs = common.iter_mut().zip(*body);
            match self {
                Self::And => pairs.for_each(|(byte, other)| *byte &= other),
                Self::Or => pairs.for_each(|(byte, other)| *byte |= other),
                Self::Xor | Self::Not => pairs.for_each(|(byte, other)| *byte ^= other),
            }
            if self == Self::And {
                rest.fill(0);
            }
        }
        combined
    }
}

/// `BITOP AND|OR|XOR|NOT destkey key [key ...]`
pub(super) fn bitop<'a>(_: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    match Combine::named(arg(args, 1)) {
        None => error_reply::SYNTAX.into(),
        Some(Combine::Not) if args.len() != 4 => {
            Answer::error("ERR BITOP NOT must be called with a single source key.").into()
        }
        Some(_) => Plan::Guarded(args.skip(3).iter().collect(), decide_bitop),
    }
}

fn decide_bitop<'a>(table: &Table, args: Args<'a>, rows: &[Option<Row>]) -> Decision<'a> {
    if rows.iter().flatten().any(|row| row.is_collection()) {
        return Decision::Answered(error_reply::WRONG_TYPE);
    }
    let bodies: Vec<&[u8]> = rows.iter().map(|row| row.as_ref().map(Row::body).unwrap_or_default()).collect();
    let longest = bodies.iter().map(|body| body.len()).max().unwrap_or_default();
    Decision::reserving(table, longest, || store_combined(args, &bodies))
}

fn store_combined<'a>(args: Args<'a>, bodies: &[&[u8]]) -> Decision<'a> {
    let combined = Combine::named(arg(args, 1)).unwrap_or(Combine::Or).combine(bodies);
    let key = bytes(args, 2);
    if combined.is_empty() {
        let delete = Op::Delete { key, cause: Cause::Delete, version: 0 };
        return Decision::Commit(vec![delete], |_, _, outcomes| {
            outcomes.for_each(drop);
            Answer::ZERO
        });
    }
    // Read the value back, because the closure that builds the reply needs its length and sees only outcomes.
    let put = Op::Put {
        key: key.clone(),
        body: combined.into(),
        expiry: Expiry::Never,
        when: When::Always,
        over_bytes_only: false,
    };
    Decision::Commit(vec![put, Op::Get { key }], |_, _, outcomes| match outcomes.nth(1) {
        Some(Ok(Outcome::Row(Some(row)))) => Answer::Int(row.body().len() as i64),
        _ => Answer::ZERO,
    })
}
