//! The `dirty_*` operations, which run synchronously on this node's replica.

use mnemon_store::{Row, When};
use mnemon_term::{RecordRef, Term};

use super::LocalTable;
use super::reading::{self, KeyRange, Step};
use super::view::{CurrentView, View as _};
use crate::error::TableError;
use crate::object::Object;
use crate::operations::writes::{counted, delete_op, removed, stored};
use crate::prepared::Prepared;
use crate::query::{Pattern, Query};
use crate::selection;

/// Synchronous variants. They do not yield to contended transactions, and multi-row reads use no snapshot.
impl LocalTable {
    /// See [`write`](crate::TableVersion::write).
    ///
    /// # Errors
    /// Same as `write`; `Unsupported` if the write needs agreement between replicas.
    pub fn dirty_write<'r>(&self, record: impl Into<Prepared<RecordRef<'r>>>) -> Result<(), TableError> {
        self.put(Self::perform_now, record.into(), self.default_expiry(), When::Always)?.map(drop)
    }

    /// See [`insert_new`](crate::TableVersion::insert_new).
    ///
    /// # Errors
    /// Same as `dirty_write`.
    pub fn dirty_insert_new<'r>(
        &self,
        record: impl Into<Prepared<RecordRef<'r>>>,
    ) -> Result<bool, TableError> {
        self.dirty_write_if(record.into(), When::Absent)
    }

    /// See [`write_if`](crate::TableVersion::write_if).
    ///
    /// # Errors
    /// Same as `dirty_write`.
    pub fn dirty_write_if(&self, record: Prepared<RecordRef<'_>>, when: When) -> Result<bool, TableError> {
        stored(self.put(Self::perform_now, record, self.default_expiry(), when)?)
    }

    /// See [`delete`](crate::TableVersion::delete).
    ///
    /// # Errors
    /// Same as `dirty_write`.
    pub fn dirty_delete(&self, key: &Term) -> Result<bool, TableError> {
        removed(self.perform_now(self.schema_epoch(), &delete_op(&self.key(key))))
    }

    /// See [`delete_object`](crate::TableVersion::delete_object).
    ///
    /// # Errors
    /// Same as `dirty_write`.
    pub fn dirty_delete_object<'r>(
        &self,
        record: impl Into<Prepared<RecordRef<'r>>>,
    ) -> Result<bool, TableError> {
        removed(self.delete_record(Self::perform_now, record.into())?)
    }

    /// See [`update_counter`](crate::TableVersion::update_counter).
    ///
    /// # Errors
    /// Same as `update_counter` and `dirty_write`.
    pub fn dirty_update_counter(
        &self,
        key: &Term,
        attribute: impl Into<Prepared<u16>>,
        by: i64,
    ) -> Result<i64, TableError> {
        counted(self.count(Self::perform_now, key, attribute.into(), by)?)
    }

    /// Reads a row from this node's replica by its key, encoded with the table's
    /// [`Kind::keying`](mnemon_store::Kind::keying). Takes one short lock, which is not held while reading
    /// from disk.
    ///
    /// # Errors
    /// `NoTable`, `Loading`, `Damaged`, `Transforming`; `Disc` for rows on disk.
    #[inline]
    pub fn row(&self, key: &[u8]) -> Result<Option<Row>, TableError> {
        read_current(self, |view, rows| view.row(rows, key))
    }

    /// The record under a key, from this node's copy. One short lock; no allocation beyond the key's bytes.
    ///
    /// # Errors
    /// `NoTable`.
    pub fn dirty_read(&self, key: &Term) -> Result<Option<Object>, TableError> {
        read_current(self, |view, rows| reading::read(view, rows, key))
    }

    /// All records under a key, from this node's copy.
    ///
    /// # Errors
    /// `NoTable`.
    pub fn dirty_lookup(&self, key: &Term) -> Result<Vec<Object>, TableError> {
        read_current(self, |view, rows| reading::lookup(view, rows, key))
    }

    /// The first key: the smallest in an `ordered_set`, and an arbitrary one otherwise.
    ///
    /// # Errors
    /// `NoTable`.
    pub fn dirty_first(&self) -> Result<Option<Term>, TableError> {
        self.step(Step::First, None)
    }

    /// The last key; in a `set` or `bag` the same as the first, as in ETS.
    ///
    /// # Errors
    /// `NoTable`.
    pub fn dirty_last(&self) -> Result<Option<Term>, TableError> {
        self.step(Step::Last, None)
    }

    /// The key after this one, which need not exist.
    ///
    /// # Errors
    /// `NoTable`.
    pub fn dirty_next(&self, key: &Term) -> Result<Option<Term>, TableError> {
        self.step(Step::Next, Some(key))
    }

    /// The key before this one; in a `set` or `bag` the same as `dirty_next`, as in ETS.
    ///
    /// # Errors
    /// `NoTable`.
    pub fn dirty_prev(&self, key: &Term) -> Result<Option<Term>, TableError> {
        self.step(Step::Prev, Some(key))
    }

    pub(crate) fn step(&self, step: Step, key: Option<&Term>) -> Result<Option<Term>, TableError> {
        read_current(self, |view, rows| reading::step(view, rows, step, key))
    }

    /// Like [`range`](crate::TableVersion::range), without a snapshot.
    ///
    /// # Errors
    /// Same as `range`.
    pub fn dirty_range(&self, range: &KeyRange) -> Result<Vec<Object>, TableError> {
        read_current(self, |view, rows| reading::range(view, rows, range))
    }

    /// Like [`index_read`](crate::TableVersion::index_read), without a snapshot.
    ///
    /// # Errors
    /// Same as `index_read`.
    pub fn dirty_index_read(&self, attribute: &str, value: &Term) -> Result<Vec<Object>, TableError> {
        read_current(self, |view, rows| reading::index_read(view, rows, &rows.index_on(attribute)?, value))
    }

    /// Like [`match_object`](crate::TableVersion::match_object), without a snapshot.
    ///
    /// # Errors
    /// Same as `match_object`.
    pub fn dirty_match_object(&self, pattern: &Pattern) -> Result<Vec<Object>, TableError> {
        read_current(self, |view, rows| reading::match_object(view, rows, pattern))
    }

    /// Like [`select`](crate::TableVersion::select), without a snapshot.
    ///
    /// # Errors
    /// Same as `select`.
    pub fn dirty_select(&self, query: &Query) -> Result<Vec<Object>, TableError> {
        read_current(self, |view, rows| selection::select(view, rows, query))
    }
}

/// Runs a read without a snapshot. If a local table's rows move and are freed meanwhile, repeats it on the new ones.
#[inline]
fn read_current<T>(
    rows: &LocalTable,
    read: impl Fn(&mut CurrentView<'_>, &LocalTable) -> Result<T, TableError>,
) -> Result<T, TableError> {
    let read =
        |rows: &LocalTable| rows.check_exists().and_then(|()| read(&mut CurrentView(rows.store()), rows));
    read(rows).or_else(|cause| read_successor(rows, cause, &read))
}

#[cold]
fn read_successor<T>(
    rows: &LocalTable,
    cause: TableError,
    read: &dyn Fn(&LocalTable) -> Result<T, TableError>,
) -> Result<T, TableError> {
    // A replicated successor may lag, and a transformed one may encode keys and records differently.
    let is_equivalent = |next: &&LocalTable| {
        !std::ptr::eq(*next, rows) && !next.id().is_shared() && next.schema().has_records_of(&rows.schema())
    };
    let table = rows.owner();
    let Some(next) = table.here().filter(is_equivalent) else { return Err(cause) };
    read(next).or_else(|cause| read_successor(next, cause, read))
}
