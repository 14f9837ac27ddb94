//! The items that the crate `mnemon-servers` uses. They are not part of the API.

pub use mnemon_table::diagnostics::{Backlog, Pending, QueueCounters, Work, WorkKind, WorkQueue};
use mnemon_table::join::StoredForm;
use mnemon_term::{Collation, Term};

pub use crate::layout::ValueCodec;
use crate::{Table, TableBuilder};

/// The rule by which a table decides whether two keys name one record.
#[derive(Clone, Debug)]
pub struct KeyIdentity {
    form: Option<StoredForm>,
    /// Set if equal keys can be different terms.
    collation: Option<Collation>,
}

impl KeyIdentity {
    /// The rule of this table.
    #[must_use]
    pub fn of<T>(table: &Table<T>) -> Self {
        let collation = match table.schema().collation(0) {
            Collation::Default(_, inner) => Collation::clone(inner),
            other => other.clone(),
        };
        Self { form: table.keys().form, collation: Some(collation).filter(Collation::has_synonyms) }
    }

    /// Removes the details that the key's `#[serde(with)]` does not store.
    #[must_use]
    pub fn normalize(&self, key: Term) -> Term {
        self.form.and_then(|form| (form.load)((form.store)(key.view())?.view())).unwrap_or(key)
    }

    /// Bytes that are the same for equal keys, or `None` if equal keys are the same term.
    #[must_use]
    pub fn bytes(&self, key: &Term) -> Option<Vec<u8>> {
        Some(self.collation.as_ref()?.sort_bytes(key.view()))
    }

    /// Applies the rule to a table whose key is a tuple of `length` elements that starts with such a key.
    pub fn apply<T>(&self, table: TableBuilder<T>, length: usize) -> TableBuilder<T> {
        let Some(first) = self.collation.clone() else { return table };
        let parts = std::iter::once(first).chain(std::iter::repeat(Collation::Plain)).take(length);
        table.key_collation(Collation::Tuple(parts.collect()))
    }
}
