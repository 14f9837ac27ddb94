//! Builds commit checks from the model, either correct or deliberately wrong.

use std::ops::Bound;

use mnemon_store::{Check, IndexId, Kind, Seen};
use mnemon_term::key::{Keying, encode, successor_of_prefix};
use mnemon_term::{Term, TermRef};

use crate::machine::{Machine, TABLE};
use crate::model::{equal, index, live};
use crate::step::CheckStep;

/// The error with which a commit must be rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ExpectedError {
    Conflict,
    NoIndex,
    WriteLocked,
}

impl Machine {
    /// Returns a check and its expected result.
    pub(crate) fn check(&self, check: &CheckStep) -> (Check<'static>, Result<(), ExpectedError>) {
        let table = TABLE;
        let result = |truth: bool| if truth { Ok(()) } else { Err(ExpectedError::Conflict) };
        match check {
            CheckStep::Key { key, truth } => {
                let present = self.model.get(key, self.now_ms).map_or(0, |row| row.version);
                let version = match (*truth, present) {
                    (true, present) => present,
                    // Half of the false checks claim that the row is absent, and the rest claim another
                    // version.
                    (false, present) if present % 2 == 1 => 0,
                    (false, present) => present + 1,
                };
                let key = key.clone().into();
                (Check::Key { table, key, version }, result(*truth))
            }
            CheckStep::Schema { truth } => {
                let version = if *truth { self.schema } else { self.schema + 1 };
                (Check::Schema { table, version }, result(*truth))
            }
            CheckStep::Rows { from, to, truth } => {
                // Unordered rows can only be checked as a whole.
                let (from, to) = if self.shape.kind == Kind::OrderedSet {
                    let key = |number: u8| -> Box<[u8]> { format!("k{number}").into_bytes().into() };
                    (Bound::Included(key(*from)), Bound::Excluded(key(*to)))
                } else {
                    (Bound::Unbounded, Bound::Unbounded)
                };
                let inside = |key: &[u8]| {
                    let above = !matches!(&from, Bound::Included(from) if key < &**from);
                    above && !matches!(&to, Bound::Excluded(to) if key >= &**to)
                };
                let rows = live(&self.model.rows, self.now_ms);
                let seen = rows.iter().filter(|(key, _)| inside(key));
                let seen =
                    falsified(seen.map(|(key, row)| (key.as_slice().into(), row.version)).collect(), *truth);
                let index = None;
                (Check::Scan { table, index, from, to, seen }, result(*truth))
            }
            CheckStep::Index { attribute, value, truth } => {
                let value = Term::Int(i64::from(*value));
                let mut prefix = Vec::new();
                encode(TermRef::from(&value), Keying::Numeric, &mut prefix);
                let to =
                    successor_of_prefix(&prefix).map_or(Bound::Unbounded, |to| Bound::Excluded(to.into()));
                let rows = live(&self.model.rows, self.now_ms);
                let entries = index(&rows, *attribute).into_iter();
                let found = entries.filter(|(found, _)| equal(found, value.view()));
                let seen = found.map(|(_, key)| (key.as_slice().into(), rows[&key].version)).collect();
                let check = Check::Scan {
                    table,
                    index: Some(IndexId::on(*attribute)),
                    from: Bound::Included(prefix.into()),
                    to,
                    seen: falsified(seen, *truth),
                };
                let exists = self.indexes.contains_key(attribute);
                (check, if exists { result(*truth) } else { Err(ExpectedError::NoIndex) })
            }
        }
    }
}

/// Returns `seen`, slightly altered unless `truth` is set.
fn falsified(mut seen: Vec<Seen>, truth: bool) -> Vec<Seen> {
    if !truth {
        match seen.pop() {
            Some((key, version)) => seen.push((key, version + 1)),
            None => seen.push((b"phantom"[..].into(), 1)),
        }
    }
    seen
}
