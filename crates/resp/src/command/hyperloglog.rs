//! HyperLogLog: `PFADD`, `PFCOUNT` and `PFMERGE`, on strings in Redis's format.
//!
//! The store has no operation for sketches. A write reads the string and changes it in a workspace, so the writers
//! of a contended key queue for it.

mod estimate;
mod hashing;
mod sketch;

use mnemon_store::bits::{BitAction, BitField, BitStep, Overflow};
use mnemon_store::{Expiry, KeyEvent, Op, Row, When};

use crate::answer::Answer;
use crate::command::argument::arg;
use crate::command::collection::{read_all, rows};
use crate::command::plan::{Context, Plan};
use crate::error_reply;
use crate::protocol::Args;
use crate::script::workspace::Workspace;
use sketch::{Encoded, Sketch};

/// The number of hash bits that select a register.
const INDEX_BITS: usize = 14;
const REGISTERS: usize = 1 << INDEX_BITS;
/// The number of hash bits that determine an element's rank.
const RANK_BITS: usize = 64 - INDEX_BITS;
/// A value is patched if at most one in this many bytes changes. Otherwise replacing it is cheaper.
const PATCH_RATIO: usize = 32;
/// Maximum number of sketches that `PFMERGE` reads on the I/O thread.
const MAX_INLINE_SKETCHES: usize = 16;

const NOT_A_SKETCH: Answer = Answer::error("WRONGTYPE Key is not a valid HyperLogLog string value.");
const CORRUPT: Answer = Answer::error("INVALIDOBJ Corrupted HLL object detected");

fn encoded(row: &Row) -> Result<Encoded<'_>, Answer> {
    if row.is_collection() {
        return Err(error_reply::WRONG_TYPE);
    }
    Encoded::parse(row.body()).ok_or(NOT_A_SKETCH)
}

/// The union of the sketches in the rows that exist.
fn union_of(rows: &[Option<Row>]) -> Result<Sketch<'_>, Answer> {
    let mut sketches = rows.iter().flatten().map(|row| encoded(row)?.decode().ok_or(CORRUPT));
    let mut all = sketches.next().transpose()?.unwrap_or_default();
    for sketch in sketches {
        all.merge(&sketch?);
    }
    Ok(all)
}

fn put(key: &[u8], body: Vec<u8>) -> Op<'_> {
    Op::Put {
        key: key.into(),
        body: body.into(),
        expiry: Expiry::Keep,
        when: When::Always,
        over_bytes_only: false,
    }
}

/// An operation that writes only the changed bytes, if they are few. It keeps 12 KiB per `PFADD` out of the log.
fn patch<'a>(key: &'a [u8], old: &[u8], new: &[u8]) -> Option<Op<'a>> {
    if old.len() != new.len() {
        return None;
    }
    let changes = old.iter().zip(new).enumerate().filter(|(_, (old, new))| old != new);
    let steps = changes.map(|(at, (_, byte))| BitStep {
        field: BitField { signed: false, bits: 8, offset: at as u64 * 8 },
        action: BitAction::Set(i64::from(*byte)),
        overflow: Overflow::Wrap,
    });
    let steps: Vec<BitStep> = steps.collect();
    (steps.len() <= new.len() / PATCH_RATIO).then(|| Op::Bits { key: key.into(), steps })
}

/// `PFADD key [element ...]`
pub(super) fn pfadd(workspace: &mut Workspace<'_>, args: Args<'_>) -> Answer {
    add(workspace, arg(args, 1), args.skip(2)).map_or_else(|refusal| refusal, Answer::from)
}

/// Returns whether the key was created or a register has changed.
fn add(workspace: &mut Workspace<'_>, key: &[u8], elements: Args<'_>) -> Result<bool, Answer> {
    let row = workspace.read(key)?;
    let mut sketch = match row.as_ref().map(encoded).transpose()? {
        None => Sketch::default(),
        Some(_) if elements.is_empty() => return Ok(false),
        Some(stored) => stored.decode().ok_or(CORRUPT)?,
    };
    let mut has_changed = row.is_none();
    for (index, rank) in elements.iter().map(hashing::register_of) {
        has_changed |= sketch.raise(index, rank);
    }
    if has_changed {
        let body = sketch.encode();
        let patched = row.as_ref().and_then(|row| patch(key, row.body(), &body));
        workspace.write(KeyEvent::Pfadd, patched.unwrap_or_else(|| put(key, body)))?;
    }
    Ok(has_changed)
}

/// `PFCOUNT key [key ...]`
pub(super) fn pfcount<'a>(context: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    read_all(context, args.skip(1).iter(), |_, _, outcomes| {
        count(&rows(outcomes)).map_or_else(|refusal| refusal, Answer::Int)
    })
}

fn count(rows: &[Option<Row>]) -> Result<i64, Answer> {
    let estimate = || Ok(estimate::cardinality(&union_of(rows)?.histogram()));
    match rows {
        [Some(row)] => encoded(row)?.cached_count().map_or_else(|| row.memoized(estimate), Ok),
        _ => estimate(),
    }
}

/// `PFMERGE destkey [sourcekey ...]`
pub(super) fn pfmerge(workspace: &mut Workspace<'_>, args: Args<'_>) -> Answer {
    let keys = args.skip(1);
    if keys.len() > MAX_INLINE_SKETCHES && !workspace.may_take_long() {
        return Answer::NULL;
    }
    merge(workspace, keys).err().unwrap_or(Answer::OK)
}

fn merge(workspace: &mut Workspace<'_>, keys: Args<'_>) -> Result<(), Answer> {
    let rows = keys.iter().map(|key| workspace.read(key)).collect::<Result<Vec<_>, _>>()?;
    let body = union_of(&rows)?.encode();
    workspace.write(KeyEvent::Pfadd, put(arg(keys, 0), body))
}
