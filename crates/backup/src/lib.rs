//! Backups of a node or a cluster, and text export and import.
//!
//! A backup is one file with all or some tables as of one instant, whatever their storage. It is taken while
//! clients read and write. It is compressed, and every byte is covered by a checksum. A backup can be verified,
//! listed, traversed and rewritten record by record, and restored in the modes of `mnesia:restore`.
//! `docs/how-to/backup.md` is the operator's guide, and `docs/internals/formats.md` describes the file format.
//!
//! | looking for | file |
//! |---|---|
//! | the layout | `format.rs`, `writer.rs`, `reader.rs` |
//! | taking a backup; restoring it | `create.rs`; `restore.rs` |
//! | records one by one | `traverse.rs` |
//! | the directory, names, retention | `backup_directory.rs`, `names.rs`, `retention.rs`, `schedule.rs` |
//! | a node's backup service | `service.rs` |
//! | cluster backups | `coverage.rs`, `cluster_schedule.rs`, `peers.rs`, `restore/homes.rs` |
//! | encryption; uploads; S3 | `encryption.rs`, `key.rs`, `key_holders.rs`; `uploads.rs`; `offsite.rs` |
//! | tables as of an earlier moment; the archive of changes | `past.rs`; `archive.rs` |
//! | restores at the next start | `pending.rs` |
//! | JSON lines and CSV | `text.rs` |
//!
//! Invariants: a file under its final name is complete and durable. Damage is detected before anything is
//! changed. No data is used before its checksum is verified, and no memory is allocated on the basis of an
//! unverified length. This crate implements no client protocol and starts no schedule by itself; the node does.

#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "tests do not run in the simulator"))]

mod archive;
mod backup_directory;
mod catalog_backups;
mod cluster_schedule;
mod coverage;
mod create;
mod encryption;
mod entry;
mod error;
mod format;
mod jobs;
mod key;
mod key_holders;
mod listing;
mod names;
#[cfg_attr(not(feature = "s3"), path = "no_offsite.rs")]
mod offsite;
mod past;
mod peers;
mod pending;
mod reader;
mod restore;
mod retention;
mod schedule;
mod service;
mod statistics;
pub mod text;
mod traverse;
mod uploads;
mod writer;

pub use backup_directory::{BackupDirectory, Draft, Listed, SUFFIX};
pub use coverage::{Coverage, NewBackup, Scope, table_of_label};
pub use create::{Progress, Source, write_backup};
pub use entry::{Entry, Value};
pub use error::BackupError;
pub use format::{BACKUP_FORMAT, BackedTable, BackupHeader, BackupMeta};
pub use jobs::{Job, JobProgress, JobState, Task};
pub use key::BackupKey;
pub use listing::BackupInfo;
pub use names::{SCHEDULED, moment_text};
pub use offsite::Offsite;
pub use past::{Moment, PastBackup, PastTable};
pub use pending::{PENDING_FILE, PendingRestore};
pub use reader::{BackupReader, Part, RowBlock, Summary};
pub use restore::{Mode, Obstacle, PlannedTable, Renaming, RestorePlan, Restored, RestoredTable, restore};
pub use schedule::Schedule;
pub use service::{BackupOptions, BackupPaths, Backups, open_file, open_file_with_key};
pub use statistics::{BackupReport, BackupStatistics};
pub use traverse::{Rewritten, rewrite, traverse};
pub use writer::{BackupWriter, Written};
