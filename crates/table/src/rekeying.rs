//! Gives rows the key bytes of another collation while they are copied. It needs memory for every key.

use std::collections::{HashMap, HashSet};

use mnemon_store::Row;
use mnemon_term::TermRef;

use crate::error::TableError;
use crate::object::first_object;
use crate::router::row_stream::RowChange;
use crate::schema::{Schema, shortened};

/// Converts the rows of one table. It never lets two of them share a key.
#[derive(Debug)]
pub struct Rekeying {
    target: Schema,
    /// The new bytes of each key, by its old bytes.
    new_keys: HashMap<Box<[u8]>, Box<[u8]>>,
    taken: HashSet<Box<[u8]>>,
}

impl Rekeying {
    /// Returns `None` if both schemas encode their keys alike.
    #[must_use]
    pub fn between(source: &Schema, target: &Schema) -> Option<Self> {
        (source.collation(0) != target.collation(0)).then(|| Self {
            target: target.clone(),
            new_keys: HashMap::new(),
            taken: HashSet::new(),
        })
    }

    /// Returns a row under its new key.
    ///
    /// # Errors
    /// `BadRecord` if another row has that key, or if it is too long.
    pub fn convert(&mut self, row: &Row) -> Result<Row, TableError> {
        let (object, mut bytes) = (first_object(row.clone()), Vec::new());
        let key = object.as_ref().and_then(|object| object.record().key()).unwrap_or(TermRef::NIL);
        self.target.encode_key(key, &mut bytes);
        let refuse = |problem| {
            let cause = format!("the key {} {problem}", shortened(key));
            Err(TableError::BadRecord { table: self.target.name().to_owned(), cause })
        };
        match self.new_keys.insert(row.key().into(), bytes.as_slice().into()) {
            None if !self.taken.insert(bytes.as_slice().into()) => {
                return refuse("equals the key of another record; delete one of them and retry");
            }
            Some(earlier) if *earlier != *bytes => {
                return refuse("was written in another form meanwhile; retry");
            }
            _ => {}
        }
        let row = row.renamed(row.version(), row.expires_at(), &bytes);
        if self.target.has_disc_only_replica() {
            self.target.check_row_lengths(&row)?;
        }
        Ok(row)
    }

    /// Converts changes, each of which has another key. So have the results.
    pub(crate) fn convert_changes(&mut self, changes: &[RowChange]) -> Result<Vec<RowChange>, TableError> {
        let deletions = changes.iter().filter(|change| matches!(change, RowChange::Delete(_)));
        let freed = Vec::from_iter(deletions.filter_map(|change| self.new_keys.remove(change.key())));
        for key in &freed {
            self.taken.remove(key);
        }
        let mut converted = Vec::with_capacity(changes.len());
        for change in changes {
            if let RowChange::Put(row) = change {
                converted.push(RowChange::Put(self.convert(row)?));
            }
        }
        converted.extend(freed.into_iter().filter(|key| !self.taken.contains(key)).map(RowChange::Delete));
        Ok(converted)
    }

    /// Forgets all rows, because the copy starts again.
    pub(crate) fn clear(&mut self) {
        self.new_keys.clear();
        self.taken.clear();
    }
}
