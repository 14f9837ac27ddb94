//! Schema, catalog, operations, queries, transactions, subscriptions.

#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "tests do not run in the simulator"))]
mod backup_handler;
mod batch;
mod boxed;
mod catalog;
pub mod cross_group;
pub mod diagnostics;
mod error;
mod feed;
mod fetch;
mod hash_scan;
mod info_cache;
pub mod join;
mod key_queue;
mod loading;
mod moves;
mod object;
mod operations;
mod partitioned;
mod prepared;
pub mod query;
mod reading;
mod record_scan;
mod rekeying;
mod remote;
mod remote_events;
pub mod router;
mod row_stream;
mod row_transfer;
pub mod schema;
mod schema_history;
#[cfg(test)]
mod scripted_group;
mod search;
mod selection;
mod table;
mod table_version;
mod time;
mod transaction;
mod transform;
mod traversal;
mod type_faults;
mod view;

pub use backup_handler::{BackupHandler, BackupRefused, BackupTaken, ServingPeer, TakingBackup};
pub use batch::epoch_checks;
pub use catalog::TableChange;
pub use catalog::{
    BulkLoad, Catalog, CatalogSnapshot, CopyChange, Cut, CutRows, CutTable, DATABASES, DefaultStorage,
    EventualPartition, GroupPlace, LayoutChange, MissingTable, PARTITIONS_MAX, Pages, PartitionLayout,
    PartitionReplica, Partitioned, Placer, Placing, Redundancy, RestoreInto, RowReplacement, SLOTS,
    StorageController, TableSnapshot, check_whole, database_number, partition_number, slot,
    table_of_partition,
};
pub use error::TableError;
pub use feed::{DEFAULT_QUEUE, Detail, Event, Subscription};
pub use fetch::{Fetched, Load};
pub use hash_scan::{HashScanPage, State};
pub use info_cache::InfoWatch;
pub use key_queue::QueuePlace;
pub use loading::{TableDamage, TableLoading};
pub use object::Object;
pub use prepared::Prepared;
pub use reading::KeyRange;
pub use record_scan::RecordScan;
pub use rekeying::Rekeying;
pub use remote::RemoteError;
pub use remote_events::SubscriptionStart;
pub use search::Search;
pub use table::Table;
pub use table_version::{PendingOp, Submitted, TableInfo, TableVersion};
pub use transaction::{Contender, Transaction, TransactionOptions};
pub use transform::{Column, Reshape};
pub use type_faults::TypeFaults;
