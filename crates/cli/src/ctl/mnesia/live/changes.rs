//! Coalesces the pending changes of one followed table. Only the last change of each record is kept, which
//! reduces the number of requests.

use std::collections::HashMap;

use mnemon_mnesia::Change;
use mnemon_table::schema::{Kind, Schema};
use mnemon_term::Record;

use crate::ctl::mnesia::batch::Batch;
use crate::error::CliError;
use crate::operator::Target;

/// The pending changes of a table.
pub(super) struct Changes<'a> {
    schema: &'a Schema,
    batch: Batch<'a>,
    /// The changes of each key that are not superseded. A deletion of the whole key comes first.
    last: HashMap<Vec<u8>, Vec<Change>>,
}

impl<'a> Changes<'a> {
    pub(super) fn new(target: &'a Target, schema: &'a Schema, undefined_as_null: bool) -> Self {
        Self { schema, batch: Batch::new(target, schema, undefined_as_null), last: HashMap::new() }
    }

    /// Adds a change.
    pub(super) fn add(&mut self, change: Change) {
        let mut key = Vec::new();
        match &change {
            Change::Write(record) | Change::DeleteObject(record) => {
                self.schema.key_of(record.as_ref(), &mut key);
            }
            Change::Delete(term) => self.schema.encode_key(term, &mut key),
            _ => return,
        }
        merge(self.last.entry(key).or_default(), change, self.schema.kind() == Kind::Bag);
    }

    /// Deletes all records.
    ///
    /// # Errors
    /// `Unreachable`, `Refused`.
    pub(super) fn clear(&mut self) -> Result<(), CliError> {
        self.last.clear();
        self.batch.clear()
    }

    /// Sends the pending changes.
    ///
    /// # Errors
    /// `Unreachable`, `Refused`.
    pub(super) fn send(&mut self) -> Result<(), CliError> {
        let changes = self.last.drain().flat_map(|(_, changes)| changes);
        // No record is both written and deleted, so all deletions may go first.
        let (written, gone): (Vec<_>, Vec<_>) =
            changes.partition(|change| matches!(change, Change::Write(_)));
        gone.into_iter().chain(written).try_for_each(|change| self.batch.add(change))?;
        self.batch.send()
    }
}

/// Adds a change to the earlier changes of its key, and drops those that it supersedes.
fn merge(before: &mut Vec<Change>, change: Change, is_bag: bool) {
    let change = match (change, before.last()) {
        (change @ Change::Delete(_), _) => {
            before.clear();
            change
        }
        (change, _) if is_bag => {
            before.retain(|other| record_of(other).is_none_or(|other| Some(other) != record_of(&change)));
            change
        }
        (Change::DeleteObject(gone), Some(Change::Write(there))) if gone == *there => {
            before.clear();
            // The pending write would have replaced any record stored under this key. Since the write is
            // dropped, delete the key.
            match gone.as_ref().key().map(|key| key.to_term()) {
                Some(Ok(key)) => Change::Delete(key),
                _ => Change::DeleteObject(gone),
            }
        }
        // The pending change leaves the key with a different record or with none, so this deletion has no
        // effect.
        (Change::DeleteObject(_), Some(Change::Write(_) | Change::Delete(_))) => return,
        (change @ Change::Write(_), _) => {
            before.clear();
            change
        }
        (change, _) => change,
    };
    before.push(change);
}

fn record_of(change: &Change) -> Option<&Record> {
    match change {
        Change::Write(record) | Change::DeleteObject(record) => Some(record),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use mnemon_term::Term;

    use super::*;

    /// Merges changes: `+` writes a value, `-` deletes the record with that value, and `x` deletes the key.
    fn merged(changes: &str, is_bag: bool) -> String {
        let record =
            |value: char| Record::new([&Term::from(1), &Term::from(i64::from(u32::from(value)))]).unwrap();
        let (mut last, mut characters) = (Vec::new(), changes.chars());
        let mut written = HashMap::new();
        while let Some(operation) = characters.next() {
            let change = match operation {
                'x' => Change::Delete(Term::from(1)),
                _ => {
                    let value = characters.next().unwrap();
                    written.insert(record(value).as_bytes().to_vec(), value);
                    if operation == '+' {
                        Change::Write(record(value))
                    } else {
                        Change::DeleteObject(record(value))
                    }
                }
            };
            merge(&mut last, change, is_bag);
        }
        let show = |change: &Change| match change {
            Change::Write(record) => format!("+{}", written[record.as_bytes()]),
            Change::DeleteObject(record) => format!("-{}", written[record.as_bytes()]),
            _ => "x".to_owned(),
        };
        last.iter().map(show).collect()
    }

    #[test]
    fn only_the_last_change_of_a_record_counts() {
        for (changes, of_set, of_bag) in [
            ("+a+b", "+b", "+a+b"),
            ("+a+b+a", "+a", "+b+a"),
            ("+a-b", "+a", "+a-b"),
            ("+a-a", "x", "-a"),
            ("-a-b", "-a-b", "-a-b"),
            ("+axx", "x", "x"),
            ("x+a-a", "x", "x-a"),
            ("x+a+b-a", "+b", "x+b-a"),
            ("x-a", "x", "x-a"),
            ("-a+b", "+b", "-a+b"),
        ] {
            assert_eq!(
                (merged(changes, false), merged(changes, true)),
                (of_set.to_owned(), of_bag.to_owned())
            );
        }
    }
}
