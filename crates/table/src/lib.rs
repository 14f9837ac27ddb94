//! Schema, catalog, operations, queries, transactions, subscriptions.

#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "tests do not run in the simulator"))]
mod admin;
mod backup_handler;
mod batch;
mod boxed;
mod cancellation;
mod catalog;
pub mod diagnostics;
mod directory;
mod error;
mod feed;
mod fetch;
pub mod history;
mod info_cache;
pub mod join;
mod key_queue;
mod local;
mod object;
mod operations;
mod pinned;
mod prepared;
mod protection;
pub mod query;

mod record_scan;
mod rekeying;
pub mod router;
pub mod schema;
mod schema_history;
#[cfg(test)]
mod scripted_group;
mod search;
mod search_limit;
mod selection;
mod system_table;
mod table;
mod table_version;
mod transaction;
mod traversal;
mod type_faults;

pub use admin::{
    Admin, Bound, CatalogSnapshot, CopyChange, Cut, CutRows, CutTable, DefaultCopies, Definitions,
    GroupAllocator, GroupPlace, LayoutChange, LocalKeys, Mark, MissingTable, Pages, RecordChange, Restore,
    RestoreInto, RowPart, StorageController, TableChange, TableSnapshot,
};
pub use backup_handler::{
    BackupHandler, BackupRefused, BackupTaken, BackupWanted, ServingPeer, TakingBackup,
};
pub use batch::epoch_checks;
pub use cancellation::CancelOnDrop;
pub use catalog::{Catalog, Maintenance, TableDamage, TableLoading, WriteMark};
pub use directory::{
    DATABASES, DefaultStorage, Directory, DirectoryWriter, EventualPartition, Groups, PARTITIONS_MAX,
    PartitionLayout, PartitionReplica, Partitioned, SLOTS, check_whole, database_number, partition_number,
    slot, table_of_partition,
};
pub use error::TableError;
pub use feed::{DEFAULT_QUEUE, Detail, Event, Subscription};
pub use fetch::{Fetched, Load};
pub use info_cache::InfoWatch;
pub use key_queue::QueuePlace;
pub use local::hash_scan::{HashScanPage, State};
pub use local::reading::KeyRange;
pub use local::{LocalTable, PendingOp, Submitted};
pub use mnemon_control::FormatLevel;
pub use object::Object;
pub use prepared::Prepared;
pub use protection::is_protected;
pub use record_scan::RecordScan;
pub use rekeying::Rekeying;
pub use router::remote::RemoteError;
pub use router::remote_events::SubscriptionStart;
pub use router::{ClusterView, Placing, Redundancy};
pub use schema::{Column, Reshape};
pub use search::Search;
pub use search_limit::{limit_searches, limit_searches_in};
pub use system_table::SystemTable;
pub use table::Table;
pub use table_version::{TableInfo, TableVersion};
pub use transaction::{
    Again, Attempt, CallStart, Committing, Effects, ExplicitLock, HeldLocks, Rejection, Retried, Stop,
    Transaction, TransactionOptions, Turn, cross_group, lock_owner, retry,
};
pub use type_faults::TypeFaults;
