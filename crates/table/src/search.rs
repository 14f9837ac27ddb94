//! Searches represented as data, and their evaluation inside a commit.
//!
//! Redis's `EXEC` is one commit of all queued operations. Queued searches are evaluated afterwards, on a
//! snapshot from just before the commit plus the changes of the operations ahead of them. The result is as if
//! each had run at its position in the queue, but no lock is held during the scan.

use mnemon_store::event::FieldChange;
use mnemon_store::{Before, Change, Op, Overlay, Row, Snapshot, Source, Store, TableId, When, entry_keys};
use mnemon_term::Term;

use crate::error::TableError;
use crate::local::LocalTable;
use crate::local::reading::{self, KeyRange};
use crate::local::view::{SnapshotView, Span, View, Walk};
use crate::object::Object;
use crate::query::{Plan, Query};
use crate::router::remote::Read;
use crate::selection;
use crate::table::Table;

/// A multi-record read, represented as data.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Search {
    /// Records of a range of keys.
    Range(KeyRange),
    /// Records whose indexed attribute equals a value.
    Index {
        /// The attribute's name.
        attribute: String,
        /// The value.
        value: Term,
    },
    /// Records that match a query.
    Select(Query),
}

impl From<Search> for Read {
    fn from(search: Search) -> Self {
        match search {
            Search::Range(range) => Self::Range(range),
            Search::Index { attribute, value } => Self::Index { attribute, value },
            Search::Select(query) => Self::Select(query),
        }
    }
}

impl Search {
    /// Runs the search on a snapshot of the current state.
    ///
    /// # Errors
    /// Same as `range`, `index_read` and `select` of [`TableVersion`](crate::TableVersion).
    pub async fn run(&self, table: &Table) -> Result<Vec<Object>, TableError> {
        match self {
            Self::Range(range) => table.range(range).await,
            Self::Index { attribute, value } => table.index_read(attribute, value).await,
            Self::Select(query) => {
                let began = tokio::time::Instant::now();
                let found = table.select(query).await;
                table.diagnostics().record_query(table, query, began);
                found
            }
        }
    }

    /// Runs the search on the state after the first `ahead` operations of a commit that has
    /// [kept the state before it](crate::Attempt::keep_state_before).
    ///
    /// # Errors
    /// Same as `run`.
    pub fn run_in_commit(
        &self,
        table: &Table,
        before: &Before,
        ahead: usize,
    ) -> Result<Vec<Object>, TableError> {
        let table = &*table.as_of(&before.snapshot)?;
        let view = &mut MidCommit::new(table.store(), before, table, ahead)?;
        match self {
            Self::Range(range) => reading::range(view, table, range),
            Self::Index { attribute, value } => {
                reading::index_read(view, table, &table.index_on(attribute)?, value)
            }
            Self::Select(query) => selection::select(view, table, query),
        }
    }
}

/// A view of a table partway through a commit: the snapshot before the commit, plus the changes of its first
/// operations.
pub(crate) struct MidCommit<'a> {
    before: SnapshotView<'a>,
    overlay: Overlay,
    /// The table that held these rows before the commit. It differs from the table being read only if the
    /// commit swapped the rows of two tables.
    origin: TableId,
}

impl<'a> MidCommit<'a> {
    pub(crate) fn new(
        store: &'a Store,
        before: &'a Before,
        table: &LocalTable,
        ahead: usize,
    ) -> Result<Self, TableError> {
        let done = before.changes.iter().take_while(|(place, _)| *place < ahead).map(|(_, change)| change);
        let origin = origin_after(table.id(), done.clone());
        let instead = (origin != table.id()).then(|| store.copy(origin)).transpose()?;
        let before = SnapshotView { store, snapshot: &before.snapshot, instead };
        let mut view = Self { before, overlay: Overlay::default(), origin };
        for change in done {
            view.replay(table, change)?;
        }
        Ok(view)
    }

    /// A snapshot of a table with the writes in an overlay.
    pub(crate) fn over(table: &'a LocalTable, snapshot: &'a Snapshot, overlay: Overlay) -> Self {
        Self { before: SnapshotView::new(table.store(), snapshot), overlay, origin: table.id() }
    }

    fn replay(&mut self, table: &LocalTable, change: &Change) -> Result<(), TableError> {
        match change {
            Change::Swapped { table, with } => self.overlay.swap(*table, *with),
            _ if self.overlay.origin(change.table()) != self.origin => {}
            Change::Row { old, new, .. } => {
                if let Some(row) = new.as_ref().or(old.as_ref()) {
                    self.overlay.write(self.origin, row.key(), new.clone());
                }
            }
            Change::Fields { key, fields, .. } => {
                let row = self.row(table, key)?;
                self.overlay.load(self.origin, key, row);
                for field in fields {
                    // This cannot fail, because the commit applied the same operation. Time 0 disables expiry
                    // here, since expiry is replayed as a separate change.
                    drop(self.overlay.apply(self.origin, table.kind(), &field_op(key, field), 0));
                }
            }
            Change::Cleared { .. } => self.overlay.clear(self.origin),
            _ => {}
        }
        Ok(())
    }
}

/// Returns the table whose rows end up in `table` once the swaps in `changes` are applied.
fn origin_after<'c>(table: TableId, changes: impl Iterator<Item = &'c Change>) -> TableId {
    let mut overlay = Overlay::default();
    for change in changes {
        if let Change::Swapped { table, with } = change {
            overlay.swap(*table, *with);
        }
    }
    overlay.origin(table)
}

/// The operation that applies this change to a hash.
fn field_op<'a>(key: &'a [u8], (field, value): &'a FieldChange) -> Op<'a> {
    let (key, field) = (key.into(), (&**field).into());
    match value.as_deref() {
        Some(value) => Op::FieldPut { key, fields: vec![(field, value.into())], when: When::Always },
        None => Op::FieldDelete { key, fields: vec![field] },
    }
}

impl View for MidCommit<'_> {
    fn row(&mut self, table: &LocalTable, key: &[u8]) -> Result<Option<Row>, TableError> {
        match self.overlay.row(self.origin, key) {
            Some(row) => Ok(row.cloned()),
            None => self.before.row(table, key),
        }
    }

    fn walk(
        &mut self,
        table: &LocalTable,
        span: &Span,
        visit: &mut dyn FnMut(&Row) -> Walk,
    ) -> Result<(), TableError> {
        let mut own = positioned(table, span, self.overlay.written_rows(self.origin));
        own.reverse();
        let mut enough = Walk::On;
        if !self.overlay.is_cleared(self.origin) {
            let Self { before, overlay, origin } = self;
            before.walk(table, span, &mut |row| {
                let place = table.position_in(span, row);
                while enough == Walk::On
                    && own.last().is_some_and(|(at, _)| is_ahead(at, &place, span.reverse))
                {
                    enough = own.pop().map_or(Walk::On, |(_, row)| visit(&row));
                }
                if enough == Walk::On && !overlay.hides(*origin, row.key()) {
                    enough = visit(row);
                }
                enough
            })?;
        }
        while enough == Walk::On
            && let Some((_, row)) = own.pop()
        {
            enough = visit(&row);
        }
        Ok(())
    }
}

fn is_ahead(one: &[u8], other: &[u8], reverse: bool) -> bool {
    if reverse { one > other } else { one < other }
}

/// Returns the rows inside a span with their positions, sorted in the span's direction.
pub(crate) fn positioned<'r>(
    table: &LocalTable,
    span: &Span,
    rows: impl Iterator<Item = &'r Row>,
) -> Vec<(Vec<u8>, Row)> {
    let mut placed: Vec<(Vec<u8>, Row)> = Vec::new();
    for row in rows {
        let positions = match &span.source {
            Source::Rows => vec![table.copy().position(row.key())],
            Source::Index(index) => entry_keys(row, index).iter().map(|key| key.to_vec()).collect(),
        };
        placed.extend(positions.into_iter().filter(|at| span.contains(at)).map(|at| (at, row.clone())));
    }
    placed.sort_unstable_by(|one, other| one.0.cmp(&other.0));
    if span.reverse {
        placed.reverse();
    }
    placed
}

impl LocalTable {
    /// The access plan that the query would use now.
    #[must_use]
    pub fn plan(&self, query: &Query) -> Plan {
        let schema = self.schema();
        query.bound_to(&schema).map_or(Plan::Scan, |query| {
            Plan::of(query.planner(&schema).with_indexes(&self.copy().indexed()).route(query.condition()))
        })
    }

    /// The first position of a row in a span.
    pub(crate) fn position_in(&self, span: &Span, row: &Row) -> Vec<u8> {
        positioned(self, span, std::iter::once(row)).into_iter().next().map(|(at, _)| at).unwrap_or_default()
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use mnemon_store::{Applied, Cause, Check, Expiry, Kind, ManualClock, TableOp};
    use mnemon_term::{Record, TermRef};

    use super::*;
    use crate::schema::{AttributeType, Schema};
    use crate::{Attempt, Catalog, Rejection};

    /// Commits operations, and returns the state around them.
    pub(crate) fn commit_around(
        catalog: &Catalog,
        checks: Vec<Check<'_>>,
        ops: Vec<TableOp<'_>>,
    ) -> Result<Applied, TableError> {
        let mut attempt = Attempt::default();
        attempt.defer(ops);
        attempt.keep_state_before();
        attempt.commit(catalog, checks).ready().unwrap().map_err(Rejection::into_error)
    }

    fn record(key: i64, age: i64) -> Record {
        Record::new([TermRef::from(key), TermRef::from(age)]).unwrap()
    }

    fn put(table: &Table, key: i64, age: i64) -> TableOp<'static> {
        let op = Op::Put {
            key: table.key_bytes(&Term::Int(key)).into(),
            body: record(key, age).into_bytes().into(),
            expiry: Expiry::Never,
            when: When::Always,
            over_bytes_only: false,
        };
        TableOp { table: table.id(), op }
    }

    fn delete(table: &Table, key: i64) -> TableOp<'static> {
        let key = table.key_bytes(&Term::Int(key)).into();
        TableOp { table: table.id(), op: Op::Delete { key, cause: Cause::Delete, version: 0 } }
    }

    fn aged(age: i64) -> Search {
        Search::Index { attribute: "age".to_owned(), value: Term::Int(age) }
    }

    #[tokio::test]
    async fn a_search_sees_the_operations_ahead_of_it_and_no_others() {
        for kind in [Kind::OrderedSet, Kind::Set] {
            let catalog = Catalog::local(Box::new(ManualClock::at(1)));
            let schema = Schema::builder("t").kind(kind).attribute("k", AttributeType::Any);
            let schema = schema.attribute("age", AttributeType::Any).index("age").build().unwrap();
            let table = catalog.admin().create(schema).await.unwrap();
            for key in [2, 4, 6] {
                table.write(record(key, 30).as_ref()).await.unwrap();
            }
            let clear = TableOp { table: table.id(), op: Op::Clear };
            let ops =
                vec![put(&table, 3, 30), put(&table, 4, 31), delete(&table, 6), clear, put(&table, 9, 30)];
            let applied = commit_around(&catalog, Vec::new(), ops).unwrap();
            let before = applied.before.unwrap();
            // Later writes are not visible.
            table.write(record(5, 30).as_ref()).await.unwrap();
            let found = |search: Search, ahead| {
                let objects = search.run_in_commit(&table, &before, ahead).unwrap();
                let mut keys: Vec<i64> =
                    objects.iter().filter_map(|object| object.record().get(0)?.as_int()).collect();
                if kind == Kind::Set {
                    keys.sort_unstable();
                }
                keys
            };
            let all = || Search::Select(Query::all());
            assert_eq!(found(all(), 0), [2, 4, 6]);
            assert_eq!(found(all(), 3), [2, 3, 4]);
            assert_eq!((found(aged(30), 3), found(aged(31), 3)), (vec![2, 3], vec![4]));
            assert_eq!(found(all(), 4), [0i64; 0]);
            assert_eq!(found(aged(30), 5), [9]);
        }
    }

    #[tokio::test]
    async fn a_failed_check_applies_no_operations() {
        let catalog = Catalog::local(Box::new(ManualClock::at(1)));
        let table = catalog.admin().create(Schema::builder("t").build().unwrap()).await.unwrap();
        table.write(record(1, 1).as_ref()).await.unwrap();
        let key = table.key_bytes(&Term::Int(1));
        let stale = Check::Key { table: table.id(), key: key.into(), version: 0 };
        let refused = commit_around(&catalog, vec![stale], vec![delete(&table, 1)]);
        assert!(matches!(refused, Err(TableError::Conflict)));
        assert_eq!((table.local().unwrap().size(), catalog.store().open_snapshots()), (1, 0));
    }
}
