//! A node's on-disk storage at the byte level: the write-ahead log, checkpoint files, and the data directory
//! that contains them.
//!
//! This crate does not interpret rows or tables and does not use the network. Its core parts are state
//! machines over [`Disc`], a trait for one directory of files. [`FsDisc`] is the real implementation, and
//! [`testing::FaultyDisc`] simulates a power failure at any point that a test chooses.

#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "tests do not run in the simulator"))]

pub mod checkpoint;
mod directory;
mod directory_report;
mod disc;
mod dry_run;
mod error;
pub mod fields;
mod fixed_file;
mod fs_disc;
pub mod hash_seed;
mod headroom;
mod identity;
pub mod log;
mod lost_manifest;
mod manifest;
pub mod rows;
mod salvage;
mod stall;
mod sync_watch;
pub mod testing;
pub mod time;
pub mod volume;

pub use directory::{DataDirectory, REPAIR_MARK, is_data_file, is_storage_file};
pub use directory_report::{DirectoryReport, FileKind, FileReport};
pub use disc::{Disc, DiscFile, replace};
pub use dry_run::DryRun;
pub use error::DiscError;
pub use fs_disc::FsDisc;
pub use headroom::Headroom;
pub use identity::{DIRECTORY_FORMAT, NodeId, random_uuid};
pub use log::{Durability, Log, LogConfig, Position, Purpose, Reservation, StreamId, Synced};
pub use manifest::{CheckpointRef, MANIFEST_FORMAT, MAX_META_BYTES, Manifest};
pub use salvage::{Salvage, SalvagedCheckpoint};
pub use stall::{STALL_CHECK_INTERVAL, STALL_INTERVALS, StallWatch};
pub use sync_watch::SyncWatch;
