//! The methods that programs can reach through `Node::catalog`, and that now belong to a part of the catalog.
//!
//! They are deprecated under Clippy, which only checks this workspace, so that its own code cannot use them.

#![allow(missing_docs, clippy::missing_errors_doc, clippy::must_use_candidate, reason = "hidden forwarders")]

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use mnemon_control::{AttemptId, Job};
use mnemon_store::{Conflicts, Durability, Holders, RetiredRows, Victims};
use mnemon_term::{Record, RecordRef};

use super::Catalog;
use crate::admin::{
    BulkLoad, CatalogSnapshot, CopyChange, Cut, LayoutChange, RestoreInto, RowReplacement, TableChange,
};
use crate::directory::{EventualPartition, Partitioned, Replicas, database_number};
use crate::error::TableError;
use crate::router::{Destination, Location, Peer};
use crate::schema::{AccessMode, IndexSpec, Placement, Reshape, Schema, Storage};
use crate::table::Table;

/// Defines methods that forward to a component of the catalog, under the same names.
macro_rules! forward {
    (async $part:ident: $(fn $name:ident($($argument:ident: $type:ty),*) $(-> $result:ty)?;)*) => {$(
        #[cfg_attr(clippy, deprecated)]
        pub async fn $name(&self, $($argument: $type),*) $(-> $result)? {
            self.$part().$name($($argument),*).await
        }
    )*};
    ($part:ident: $(fn $name:ident($($argument:ident: $type:ty),*) $(-> $result:ty)?;)*) => {$(
        #[cfg_attr(clippy, deprecated)]
        pub fn $name(&self, $($argument: $type),*) $(-> $result)? {
            self.$part().$name($($argument),*)
        }
    )*};
}

#[doc(hidden)]
impl Catalog {
    forward! { admin:
        fn await_databases() -> Vec<(String, Option<u64>)>;
        fn changes() -> Vec<TableChange>;
        fn failed_jobs() -> Vec<TableChange>;
        fn fit_layout(schema: &Schema) -> Result<Schema, TableError>;
        fn groups_are_here();
        fn job_of(table: &str) -> Option<Job>;
    }

    forward! { async admin:
        fn add_index(name: &str, index: IndexSpec) -> Result<(), TableError>;
        fn add_table_index(name: &str, attribute: &str) -> Result<(), TableError>;
        fn backup_peers() -> Result<Vec<(String, Option<Peer>)>, TableError>;
        fn bulk_load_aside(schema: Schema) -> Result<BulkLoad<'_>, TableError>;
        fn bulk_load_in_place(name: &str) -> Result<BulkLoad<'_>, TableError>;
        fn cancel_change(table: &str) -> Result<bool, TableError>;
        fn change_copies(name: &str, change: CopyChange) -> Result<(), TableError>;
        fn change_layout(name: &str, change: LayoutChange) -> Result<(), TableError>;
        fn change_table_access_mode(name: &str, access: AccessMode) -> Result<(), TableError>;
        fn change_table_annotation(name: &str, old: &str, new: &str) -> Result<(), TableError>;
        fn change_table_load_order(name: &str, order: i32) -> Result<(), TableError>;
        fn change_table_storage(name: &str, storage: Storage, durability: Durability) -> Result<(), TableError>;
        fn change_table_ttl(name: &str, ttl_ms: Option<u64>) -> Result<(), TableError>;
        fn clean_up();
        fn create(schema: Schema) -> Result<Arc<Table>, TableError>;
        fn create_anywhere(schema: Schema) -> Result<Option<Arc<Table>>, TableError>;
        fn cut(node: &str, names: Option<&[String]>) -> Result<Cut, TableError>;
        fn del_table_index(name: &str, index: &str) -> Result<(), TableError>;
        fn drop_if_lost(name: &str) -> Result<bool, TableError>;
        fn drop_table(name: &str) -> Result<(), TableError>;
        fn moment(ttl_ms: u64) -> CatalogSnapshot;
        fn moment_of(names: Option<&[String]>, ttl_ms: u64) -> CatalogSnapshot;
        fn partition_table(name: &str, count: u32, copies: u16, storage: Option<Storage>) -> Result<(), TableError>;
        fn place_any(name: &str, placement: Placement) -> Result<(), TableError>;
        fn place_database(schema: &Schema) -> Result<(), TableError>;
        fn place_eventual_partition(partition: &EventualPartition, nodes: &[String]) -> Result<(), TableError>;
        fn place_table(name: &str, placement: Placement) -> Result<(), TableError>;
        fn renew_partition(name: &str, placement: Placement) -> Result<(), TableError>;
        fn replace_rows(schema: &Schema, into: RestoreInto) -> Result<Option<RowReplacement>, TableError>;
        fn reshape_table(source: Schema, schema: Schema, reshape: Reshape) -> Result<u64, TableError>;
        fn serve_cut(request: &[u8]) -> Option<Vec<u8>>;
        fn should_place_database(schema: &Schema) -> bool;
        fn try_create(schema: Schema) -> Result<Option<Arc<Table>>, TableError>;
    }

    forward! { directory:
        fn absence(name: &str) -> TableError;
        fn admit(to: &Destination, callers_group: u32) -> Option<Arc<Table>>;
        fn awaits_groups() -> bool;
        fn check_transactional(name: &str) -> Result<(), TableError>;
        fn cross_group_database(number: usize) -> Arc<Table>;
        fn current_placement(schema: &Schema) -> Placement;
        fn eventual_partition(group: u32) -> Option<Arc<EventualPartition>>;
        fn eventual_partitions() -> Vec<u32>;
        fn everything_partitioned() -> Vec<(String, Arc<Partitioned>)>;
        fn group_claims() -> Result<Vec<(u32, String)>, TableError>;
        fn group_of(name: &str) -> Option<u32>;
        fn groups_of_staged_partitions() -> Vec<u32>;
        fn is_lost(name: &str) -> bool;
        fn is_partition(name: &str) -> bool;
        fn is_replicated(name: &str) -> bool;
        fn is_transactional(name: &str) -> bool;
        fn is_unknown(name: &str) -> bool;
        fn locate(to: &Destination) -> Location;
        fn partition_here(name: &str) -> Option<Arc<Table>>;
        fn partitioned_table(name: &str) -> Option<Arc<Partitioned>>;
        fn partitions_of(name: &str) -> Option<Arc<Partitioned>>;
        fn placed_here(name: &str) -> Option<u32>;
        fn raft_group(to: &Destination) -> Option<u32>;
        fn remote_group(name: &str) -> Option<u32>;
        fn remote_tables() -> Vec<String>;
        fn replicas_of_table(name: &str) -> Result<Replicas, TableError>;
        fn risk_of(of: &Partitioned) -> Option<&'static str>;
        fn risk_of_mixed(name: &str) -> Option<String>;
        fn shared_names() -> Vec<String>;
        fn shares_group(table: &str, group: u32) -> Result<bool, TableError>;
        fn table_names() -> Vec<String>;
        fn tables() -> Vec<Arc<Table>>;
        fn tables_here() -> Vec<Arc<Table>>;
        fn tables_of_group(group: u32) -> Vec<String>;
        fn user_tables() -> Vec<Arc<Table>>;
    }

    forward! { groups:
        fn holders(table: &Table) -> Option<Holders>;
        fn lost_writes(table: &Table) -> Option<Conflicts>;
    }

    forward! { async groups:
        fn wait_for_all_copies();
    }

    forward! { maintenance:
        fn close_snapshots() -> RetiredRows;
        fn end_subscriptions();
        fn expire_rows() -> usize;
        fn follow_clock(expired: usize);
        fn maintain() -> usize;
        fn set_memory_limit(limit: Option<(u64, Victims)>);
        fn skip_group_times();
        fn unevictable_bytes() -> u64;
    }

    forward! { router:
        fn cluster_id() -> Option<u128>;
        fn format_level() -> Option<u16>;
        fn member_name() -> Option<String>;
        fn member_names() -> Vec<String>;
        fn reachable_members() -> Vec<String>;
    }

    forward! { write_directory:
        fn expect_groups();
        fn hold_empty_databases();
        fn release_held_databases();
        fn remove_groups();
    }

    #[cfg_attr(clippy, deprecated)]
    pub fn table(&self, name: &str) -> Result<Arc<Table>, TableError> {
        self.directory().replica(name)
    }

    #[cfg_attr(clippy, deprecated)]
    pub fn routed_table(&self, name: &str) -> Result<Arc<Table>, TableError> {
        self.get(name)
    }

    #[cfg_attr(clippy, deprecated)]
    pub fn table_anywhere(&self, name: &str) -> Result<Arc<Table>, TableError> {
        self.directory().check_table(name).and_then(|()| self.get(name))
    }

    #[cfg_attr(clippy, deprecated)]
    pub fn table_as_whole(&self, name: &str) -> Result<Arc<Table>, TableError> {
        self.directory().check_arrived(name).and_then(|()| self.get(name))
    }

    #[cfg_attr(clippy, deprecated)]
    pub fn table_unless_arriving(&self, name: &str) -> Result<Arc<Table>, TableError> {
        self.directory().check_table(name)?;
        self.directory().check_arrived(name).and_then(|()| self.get(name))
    }

    #[cfg_attr(clippy, deprecated)]
    pub async fn open_anywhere(&self, name: &str) -> Result<Arc<Table>, TableError> {
        self.open(name).await
    }

    #[cfg_attr(clippy, deprecated)]
    pub fn all_partitioned(&self) -> Arc<BTreeMap<usize, Arc<Partitioned>>> {
        Arc::new(self.directory().all_partitioned())
    }

    #[cfg_attr(clippy, deprecated)]
    pub fn partitioned_tables(&self) -> Vec<String> {
        let names = self.directory().everything_partitioned().into_iter().map(|(name, _)| name);
        names.filter(|name| database_number(name).is_none()).collect()
    }

    #[cfg_attr(clippy, deprecated)]
    pub async fn partitioned_out_of_reach(&self) -> Vec<String> {
        let mut missing = Vec::new();
        for (name, _) in self.directory().everything_partitioned() {
            let counted = match self.get(&name) {
                Ok(table) => table.count_rows().await,
                Err(cause) => Err(cause),
            };
            if counted.is_err() {
                missing.push(name);
            }
        }
        missing
    }

    #[cfg_attr(clippy, deprecated)]
    pub fn whole_of<'n>(&self, partition: &'n str) -> Option<&'n str> {
        self.directory().whole_of(partition)
    }

    #[cfg_attr(clippy, deprecated)]
    pub fn catch_up_on_tables(&self) -> impl Future<Output = Result<(), TableError>> + Send + use<> {
        self.router.catch_up_on_tables()
    }

    #[cfg_attr(clippy, deprecated)]
    pub fn wait_for_copies(
        &self,
        table: &Table,
        wanted: usize,
        within: Option<Duration>,
    ) -> impl Future<Output = usize> + Send + use<> {
        self.groups().wait_for_copies(table, wanted, within)
    }

    #[cfg_attr(clippy, deprecated)]
    pub fn run_job(self: Arc<Self>, job: Job, attempt: AttemptId) -> BoxFuture<'static, ()> {
        self.admin.clone().run_job(job, attempt)
    }

    #[cfg_attr(clippy, deprecated)]
    pub async fn transform_table<F>(&self, name: &str, schema: Schema, change: F) -> Result<u64, TableError>
    where
        F: Fn(RecordRef<'_>) -> Result<Record, TableError> + Send + 'static,
    {
        self.admin.transform_table(name, schema, change).await
    }

    #[cfg_attr(clippy, deprecated)]
    pub async fn transform_from<F>(
        &self,
        source: Schema,
        schema: Schema,
        change: F,
    ) -> Result<u64, TableError>
    where
        F: Fn(RecordRef<'_>) -> Result<Record, TableError> + Send + 'static,
    {
        self.admin.transform_from(source, schema, change).await
    }

    #[cfg_attr(clippy, deprecated)]
    pub async fn bulk_load_successor<'f>(
        &'f self,
        schema: &'f Schema,
        keeps_rows: bool,
    ) -> Result<Option<BulkLoad<'f>>, TableError> {
        self.admin.bulk_load_successor(schema, keeps_rows).await
    }
}
