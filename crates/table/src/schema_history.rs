//! The history of a table's record layouts, called *shapes*. A transformation changes the shape. The history
//! shows which schema a record was written with, and whether a transformation is running.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};

use arc_swap::ArcSwap;
use mnemon_store::TableId;

use crate::error::TableError;
use crate::schema::Schema;
use crate::table_version::TableVersion;

/// The maximum number of schemas kept. Older ones are no longer needed, because subscribers have long since
/// received the events for their records.
const MAX_SCHEMA_HISTORY: usize = 8;

/// The version after which a partitioned table's history lists the schema of the layout `epoch`. It exceeds every
/// commit clock.
pub(crate) fn first_version_of(epoch: TableId) -> u64 {
    const CLOCK_BITS: u32 = 44;
    u64::from(epoch.number()) << CLOCK_BITS
}

/// A schema, and the commits that wrote records with it.
#[derive(Clone)]
struct Shape {
    schema: Arc<Schema>,
    /// The commit clock after which the schema applied.
    after: u64,
    /// The clocks of the commits that copied the table into this shape, in ascending order. Between them, clients were
    /// still writing the old shape. Each such write was copied, so none is later than the last of these.
    copied_at: Arc<[u64]>,
}

impl Shape {
    fn since(after: u64, schema: Arc<Schema>) -> Self {
        Self { schema, after, copied_at: Arc::default() }
    }

    /// Whether a row was written with this shape or a later one.
    fn covers(&self, version: u64) -> bool {
        version > self.after
            && (self.copied_at.last().is_none_or(|last| version > *last)
                || self.copied_at.binary_search(&version).is_ok())
    }
}

/// The schemas that records were written with, oldest first.
pub(crate) struct SchemaHistory {
    schemas: ArcSwap<Vec<Shape>>,
    /// Incremented when a transformation starts and when it ends, so it is odd while one is running.
    count: AtomicU32,
    /// The number of unreadable records that searches have left out.
    skipped: AtomicU64,
}

impl SchemaHistory {
    pub(crate) fn new(schema: Schema) -> Self {
        Self {
            schemas: ArcSwap::from_pointee(vec![Shape::since(0, Arc::new(schema))]),
            count: AtomicU32::new(0),
            skipped: AtomicU64::new(0),
        }
    }
}

impl SchemaHistory {
    /// Starts a new history for a table whose rows moved to another store. The old history cannot be kept,
    /// because the commit clocks of two stores are not comparable.
    pub(crate) fn elsewhere(&self, schema: Schema) -> Self {
        let count = self.count.load(Ordering::SeqCst);
        Self { count: AtomicU32::new((count + 1) | 1), ..Self::new(schema) }
    }
}

impl Clone for SchemaHistory {
    fn clone(&self) -> Self {
        Self {
            schemas: ArcSwap::new(self.schemas.load_full()),
            count: AtomicU32::new(self.count.load(Ordering::SeqCst)),
            skipped: AtomicU64::new(self.skipped.load(Ordering::Relaxed)),
        }
    }
}

impl TableVersion {
    /// A counter that changes whenever the table's record layout changes, and is odd while a transformation
    /// is running. A caller that reads a record and then this counter gets the value for that record's layout
    /// or a later one.
    #[must_use]
    #[inline]
    pub fn shape(&self) -> u32 {
        self.schema_history.count.load(Ordering::Acquire)
    }

    /// Returns the schema that a row was written with, given the row's `version` (its commit clock). The
    /// result may be older than the current schema during a transformation, or for a row from an earlier
    /// event. Version 0 denotes a transaction's own uncommitted write.
    #[must_use]
    pub fn schema_of(&self, version: u64) -> Arc<Schema> {
        if version == 0 {
            return Arc::clone(&self.schema());
        }
        let schemas = self.schema_history.schemas.load();
        let written_in = schemas.iter().rev().find(|shape| shape.covers(version));
        written_in.map_or_else(|| Arc::clone(&self.schema()), |shape| shape.schema.clone())
    }

    /// The amount to add to the versions of rows from the partitions of layout `epoch`, so that
    /// [`schema_of`](Self::schema_of) finds their schema. Their own clocks do not order them against a
    /// transformation. This is 0 unless the table was transformed while this handle existed.
    pub(crate) fn version_offset(&self, epoch: Option<TableId>) -> u64 {
        let Some(first) = epoch.map(first_version_of) else { return 0 };
        let schemas = self.schema_history.schemas.load();
        schemas.iter().rev().map(|shape| shape.after).find(|after| *after <= first).unwrap_or(0)
    }

    /// The clock after which records were written with the current schema.
    pub(crate) fn current_schema_since(&self) -> u64 {
        self.schema_history.schemas.load().last().map_or(0, |shape| shape.after)
    }

    /// Marks the start of a transformation: records written from now on use `schema`. The caller must ensure
    /// that nothing else writes to the table during this call.
    pub(crate) fn begin_layout_change(&self, schema: &Schema) {
        self.begin_layout_change_after(self.store().clock(), schema);
    }

    /// Marks the start of a transformation: records written after commit clock `clock` use `schema`.
    pub(crate) fn begin_layout_change_after(&self, clock: u64, schema: &Schema) {
        self.begin_shape(Shape::since(clock, Arc::new(schema.clone())));
    }

    /// Marks a filled successor as transformed. Its predecessor in the same store accepts no more writes.
    pub(crate) fn begin_layout_of_copy(&self) {
        let (after, copied_at) = self.take_filling();
        self.begin_shape(Shape { schema: Arc::clone(&self.schema()), after, copied_at: copied_at.into() });
    }

    fn begin_shape(&self, shape: Shape) {
        let mut schemas = Vec::clone(&self.schema_history.schemas.load());
        schemas.push(shape);
        if schemas.len() > MAX_SCHEMA_HISTORY {
            // Forget the oldest schema. All its rows have been rewritten, and its events have been delivered
            // or dropped.
            schemas.remove(0);
            schemas[0] = Shape::since(0, schemas[0].schema.clone());
        }
        self.schema_history.schemas.store(Arc::new(schemas));
        let count = self.schema_history.count.load(Ordering::SeqCst);
        // Advance to the next odd number, which means that a transformation is running.
        self.schema_history.count.store((count + 1) | 1, Ordering::SeqCst);
    }

    /// Marks the end of a transformation: all rows now use the current schema.
    pub(crate) fn end_layout_change(&self) {
        let count = self.schema_history.count.load(Ordering::SeqCst);
        self.schema_history.count.store(count + (count & 1), Ordering::SeqCst);
    }

    /// Counts an unreadable record that a search has left out. Logs it whenever the table's count has doubled.
    #[cold]
    pub fn warn_unreadable(&self, error: &TableError) {
        self.router.type_faults.count_skipped(1);
        let skipped = self.schema_history.skipped.fetch_add(1, Ordering::Relaxed) + 1;
        if skipped.is_power_of_two() {
            tracing::warn!(
                %error,
                skipped,
                "searches are skipping records that cannot be decoded as the table's Rust type; Table::unreadable \
                 lists them"
            );
        }
    }
}
