//! Accounting for the memory that a join holds.

use mnemon_term::{Term, TermRef};

use crate::error::TableError;
use crate::object::Object;

/// The estimated bytes per buffered record or row, beyond its data.
pub(super) const OVERHEAD_BYTES: usize = 96;

/// The most bytes of one table's records that are joined at a time, unless they form a hash table.
const PIECE_BYTES: usize = 8 << 20;

pub(super) struct Memory {
    limit: usize,
    used: usize,
}

impl Memory {
    pub(super) fn new(limit: usize) -> Self {
        Self { limit, used: 0 }
    }

    pub(super) fn available(&self) -> usize {
        self.limit - self.used
    }

    /// The size at which a piece of a table ends. It leaves room for the pieces of the other tables.
    pub(super) fn piece_bytes(&self) -> usize {
        PIECE_BYTES.min(self.available() / 4)
    }

    pub(super) fn exceeded(&self) -> TableError {
        TableError::JoinTooLarge(self.limit)
    }

    /// Reserves nothing on error.
    pub(super) fn reserve(&mut self, bytes: usize) -> Result<(), TableError> {
        if bytes > self.available() {
            return Err(self.exceeded());
        }
        self.used += bytes;
        Ok(())
    }

    pub(super) fn release(&mut self, bytes: usize) {
        self.used = self.used.saturating_sub(bytes);
    }
}

pub(super) fn record_bytes(records: &[Object]) -> usize {
    records.iter().map(|object| OVERHEAD_BYTES + object.bytes()).sum()
}

/// The size of a value as a [`Term`].
pub(super) fn term_bytes(value: TermRef<'_>) -> usize {
    let contents: usize = match value {
        TermRef::Int(_) | TermRef::Float(_) => 0,
        TermRef::Atom(name) => name.len(),
        TermRef::Binary(bytes) => bytes.len(),
        TermRef::Tuple(elements) | TermRef::List(elements) => elements.iter().map(term_bytes).sum(),
        TermRef::Map(pairs) => pairs.iter().map(|(key, value)| term_bytes(key) + term_bytes(value)).sum(),
    };
    size_of::<Term>() + contents
}
