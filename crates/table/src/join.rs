//! Inner equality joins over several tables. `docs/reference/joins.md` states their consistency and limits.
//!
//! A [`Join`] is data. `plan` resolves its names and chooses a method for each table, in the order that
//! `table_order` finds. A [`Cursor`] reads the first table in batches (`reader`, or `passes` if they are sorted), and passes each batch through one `stage` per further table. Rows that need grouping
//! or sorting are then collected (`groups`, `sorter`).
//!
//! A join runs on the calling node and uses only queries and scans. Outside a transaction, they read the snapshots of
//! `pinned.rs`.

mod batch;
mod buckets;
mod cursor;
mod definition;
mod groups;
mod lookups;
mod memory;
mod page;
mod passes;
mod plan;
mod reader;
mod sorter;
mod stage;
mod table_order;
mod typing;

pub use cursor::Cursor;
pub use definition::{AttributeRef, Expression, Function, Input, Join, SortKey};
pub use page::{Page, Row};
pub use plan::{Method, Step};
pub use typing::{StoredForm, Typing};

/// The default of [`Join::max_bytes`].
pub const DEFAULT_MAX_BYTES: usize = 128 << 20;
/// The maximum number of tables in a join.
pub const MAX_TABLES: usize = 8;
/// The maximum number of columns, sort keys and equalities in a join, taken together.
pub const MAX_EXPRESSIONS: usize = 4_096;
