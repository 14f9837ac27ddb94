//! The rows of one replica: in-memory maps, secondary indexes, expiry, eviction, snapshots, and the commits
//! that change them.
//!
//! Invariants:
//! - Every change to a row goes through a [`Commit`] (or its short form, [`Store::commit_one`]) and then
//!   through one module, `row_guard`, which keeps indexes, before-images, expiry, bounds and events
//!   consistent with the rows.
//! - Applying a commit is deterministic: the same commits produce the same rows on every replica and after
//!   every crash.
//! - A scan holds a lock for at most one page, and growth moves one segment of at most 201 rows at a time.
//!
//! This crate has no knowledge of the network, protocols or table names. Its only schema information is
//! kinds, bounds and indexed attributes.
//!
//! Terms used throughout the crate:
//! - The *clock* is a store's commit counter, not a time. A row's *version* is the clock of its last write.
//! - A *before-image* is an old version of a row, kept for open snapshots.
//! - A *bounded* table has a limit on its row count or size, and evicts rows to stay within it.
//! - A *sealed* or *write-locked* table accepts only commits that check its schema version.
//!
//! ```
//! use mnemon_store::{Expiry, Kind, Op, Store, StoreConfig, SystemClock, TableId, TableOptions, When};
//!
//! let store = Store::new(StoreConfig::new(Box::new(SystemClock)));
//! let copy = store.create(TableId(1), TableOptions::new(Kind::Set))?;
//! let put = Op::Put {
//!     key: b"greeting"[..].into(),
//!     body: b"hello"[..].into(),
//!     expiry: Expiry::Never,
//!     when: When::Always,
//!     over_bytes_only: false,
//! };
//! let (clock, outcome) = store.commit_one(&copy, store.now_ms(), &put)?;
//! assert!(outcome.is_ok());
//! let row = store.get(&copy, b"greeting").expect("just written");
//! assert_eq!((row.body(), row.version()), (&b"hello"[..], clock));
//! # Ok::<(), mnemon_store::StoreError>(())
//! ```

#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "tests do not run in the simulator"))]

mod apply;
pub mod bits;
pub mod call;
mod change_tracker;
mod checkpoint;
pub mod clock;
pub mod collection;
pub mod commit;
mod committing;
mod config;
mod copy;
pub mod decimal;
mod disc_only;
mod durability;
pub mod encoding;
mod error;
pub mod event;
mod eviction;
mod expiry;
pub mod explicit_locks;
mod filling;
mod freeing;
mod gate;
pub mod group;
mod group_id;
mod group_snapshot;
mod guarded_change;
mod hash_rows;
pub mod history;
mod index;
mod index_id;
mod indexing;
mod journal;
mod key_event;
mod key_waiters;
mod kind;
mod large;
mod lease;
mod limits;
mod lock;
pub mod memory;
mod moved;
mod old_versions;
pub mod op;
mod overlay;
mod precondition;
mod prefetch;
mod read_hints;
pub mod receipts;
mod record_shape;
mod recovery;
mod removals;
pub mod replica;
mod retired_rows;
mod row;
mod row_guard;
pub mod row_image;
mod row_slot;
mod rows;
mod scan;
mod schema_job;
mod segment;
mod shard;
mod snapshot;
mod stamp;
mod storage;
mod store;
mod table_totals;
pub mod two_phase;
mod versioned;

pub use change_tracker::{ChangeTracker, Keys};
pub use checkpoint::CheckpointReport;
pub use checkpoint::patch::{SavedTable, TableFiles};
pub use checkpoint::schedule::{Backlog, CheckpointSchedule};
pub use clock::{Clock, ClockEvent, ClockStatus, ManualClock, SystemClock};
pub use collection::Collection;
pub use commit::{Applied, Before, Check, Commit, Predecessor, Seen, TableOp};
pub use config::{Counters, StoreConfig};
pub use copy::{TableOptions, TableReplica};
pub use disc_only::{FlushReport, MAX_KEY_BYTES, SHORT_RECORD_BYTES, SavedRows};
pub use durability::Durability;
pub use error::StoreError;
pub use event::{Batch, Cause, Change, Reporting, Sink, TableId};
pub use eviction::{Busy, NodeRanking, Victims};
pub use group::{Conflict, Conflicts, Group, Holders, NewTable, Occupied, SchemaWatcher};
pub use group_id::{FIRST_SHARED_TABLE, GroupId, GroupSlot};
pub use group_snapshot::GroupSnapshot;
pub use guarded_change::{Fence, GuardedChange};
pub use index::entry_keys;
pub use index_id::IndexId;
pub use journal::{WriteMark, purpose_of};
pub use key_event::{KeyEvent, KeyEvents};
pub use key_waiters::{Awaited, Demand, KeyWaiter};
pub use kind::Kind;
pub use lease::Lease;
pub use limits::Limits;
pub use mnemon_disc::Synced;
pub use op::{ExpireWhen, Expiry, Op, OpError, Outcome, When};
pub use overlay::{Overlay, OverlayEntry};
pub use precondition::Precondition;
pub use read_hints::{ReadHints, ReadKeys};
pub use record_shape::RecordShape;
pub use recovery::{
    DamagedSnapshot, LoadFailure, LoadProgress, Loading, Recovered, Salvaged, SalvagedTable, StopLoading,
};
pub use replica::{CommitResult, LocalReplica, OpResult, Replica, SchemaChange, Unsynced};
pub use retired_rows::RetiredRows;
pub use row::{Row, Value};
pub use scan::{Scan, ScanPage, Source};
pub use schema_job::{JobProgress, SchemaJob};
pub use snapshot::Snapshot;
pub use stamp::{LastStamp, Stamp};
pub use storage::StorageChange;
pub use store::Store;
