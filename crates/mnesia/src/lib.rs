//! Reads the table definitions and records of backups written by `mnesia:backup/1`, and decodes the change
//! events of a running Mnesia.
//!
//! | looking for | file |
//! |---|---|
//! | the file: a closed log of `disk_log`, its items and their lengths | `log.rs` |
//! | the items: header, tables, records, deletions | `backup.rs` |
//! | writes and deletions of records | `change.rs` |
//! | events sent to subscribers | `event.rs` |
//! | a table's definition, and its unsupported properties | `definition.rs` |
//!
//! Invariants: a file is read sequentially, with one record in memory at a time. An unclosed, truncated or
//! damaged file produces an error with its position. Nothing is skipped silently. This crate does not depend
//! on a node: the caller decides what to do with the records.
//!
//! ```no_run
//! use mnemon_mnesia::{Backup, Change};
//!
//! let mut backup = Backup::open(std::fs::File::open("mnesia.backup")?)?;
//! while let Some(item) = backup.next_item()? {
//!     let table = &backup.tables()[item.table];
//!     if let Change::Write(record) = item.change {
//!         println!("{}: {record:?}", table.name);
//!     }
//! }
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```

mod backup;
mod change;
mod definition;
mod error;
mod event;
mod log;

pub use backup::{Backup, Item};
pub use change::Change;
pub use definition::Definition;
pub use error::{MnesiaError, Result};
pub use event::{Event, Events};
