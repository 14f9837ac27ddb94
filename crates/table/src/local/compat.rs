//! The methods that programs can reach through `Table::untyped`, and that now belong to [`LocalTable`].
//!
//! They are deprecated under Clippy, which only checks this workspace, so that its own code cannot use them.

#![allow(missing_docs, clippy::missing_errors_doc, clippy::must_use_candidate, reason = "hidden forwarders")]

use mnemon_store::receipts::{Receipt, RequestId};
use mnemon_store::{Awaited, CommitResult, Op, Overlay, Precondition, Row, Snapshot, When};
use mnemon_term::{RecordRef, Term};

use super::commits::Answer;
use super::reading::KeyRange;
use super::{LocalTable, Submitted};
use crate::error::TableError;
use crate::object::Object;
use crate::prepared::Prepared;
use crate::query::{Pattern, Plan, Query};
use crate::table_version::{TableInfo, TableVersion};

/// Defines methods that forward to this node's replica. `$absent` converts the error of a table without one.
macro_rules! forward {
    ($replica:ident, $absent:expr => $(fn $name:ident $(<$life:lifetime>)? ($($argument:ident: $type:ty),*) $(-> $result:ty)?;)*) => {$(
        #[cfg_attr(clippy, deprecated)]
        pub fn $name$(<$life>)?(&self, $($argument: $type),*) $(-> $result)? {
            self.$replica().map_or_else($absent, |rows| rows.$name($($argument),*))
        }
    )*};
}

#[doc(hidden)]
impl TableVersion {
    forward! { local, Err =>
        fn dirty_first() -> Result<Option<Term>, TableError>;
        fn dirty_index_read(attribute: &str, value: &Term) -> Result<Vec<Object>, TableError>;
        fn dirty_last() -> Result<Option<Term>, TableError>;
        fn dirty_lookup(key: &Term) -> Result<Vec<Object>, TableError>;
        fn dirty_match_object(pattern: &Pattern) -> Result<Vec<Object>, TableError>;
        fn dirty_next(key: &Term) -> Result<Option<Term>, TableError>;
        fn dirty_prev(key: &Term) -> Result<Option<Term>, TableError>;
        fn dirty_range(range: &KeyRange) -> Result<Vec<Object>, TableError>;
        fn dirty_read(key: &Term) -> Result<Option<Object>, TableError>;
        fn dirty_select(query: &Query) -> Result<Vec<Object>, TableError>;
        fn row(key: &[u8]) -> Result<Option<Row>, TableError>;
        fn snapshot() -> Result<Snapshot, TableError>;
        fn try_size() -> Result<usize, TableError>;
    }

    forward! { local_without_quorum, Err =>
        fn dirty_delete(key: &Term) -> Result<bool, TableError>;
        fn dirty_delete_object<'r>(record: impl Into<Prepared<RecordRef<'r>>>) -> Result<bool, TableError>;
        fn dirty_insert_new<'r>(record: impl Into<Prepared<RecordRef<'r>>>) -> Result<bool, TableError>;
        fn dirty_update_counter(key: &Term, attribute: impl Into<Prepared<u16>>, by: i64) -> Result<i64, TableError>;
        fn dirty_write<'r>(record: impl Into<Prepared<RecordRef<'r>>>) -> Result<(), TableError>;
        fn dirty_write_if(record: Prepared<RecordRef<'_>>, when: When) -> Result<bool, TableError>;
        fn submit_now(op: &Op<'_>) -> Answer;
    }

    forward! { local, |error| CommitResult::Ready(Err(error)) =>
        fn submit(op: &Op<'_>) -> CommitResult<Answer>;
        fn submit_at(time_ms: u64, op: &Op<'_>) -> CommitResult<Answer>;
        fn submit_prepared(schema_epoch: u64, time_ms: u64, op: &Op<'_>) -> CommitResult<Answer>;
    }

    forward! { local, |error| Some(Submitted::Done(Err(error))) =>
        fn submit_in_order(given: Precondition<'_>, time_ms: u64, op: &Op<'_>) -> Option<Submitted>;
    }

    forward! { local, |_| Default::default() =>
        fn clock() -> u64;
        fn expire(limit: usize) -> usize;
        fn may_have_been(key: &[u8], clock: u64) -> bool;
        fn must_queue(awaited: &Awaited) -> bool;
        fn prefetch<'k>(keys: impl IntoIterator<Item = &'k [u8]>);
        fn prefetch_fields<'f>(key: &[u8], fields: impl IntoIterator<Item = &'f [u8]>);
        fn prune_subscribers();
        fn receipt(id: RequestId) -> Option<Receipt>;
        fn size() -> usize;
        fn swapped() -> u64;
        fn waiting_clients() -> usize;
    }

    forward! { local, |_| TableInfo::EMPTY => fn info() -> TableInfo; }

    forward! { local, |_| Plan::Scan => fn plan(query: &Query) -> Plan; }

    #[cfg_attr(clippy, deprecated)]
    pub fn after_long_commits(&self) -> Option<impl Future<Output = ()> + Send + use<>> {
        self.here()?.after_long_commits()
    }

    #[cfg_attr(clippy, deprecated)]
    pub fn get(&self, key: &[u8]) -> Option<Row> {
        self.store().get(self.here()?.copy(), key)
    }

    #[cfg_attr(clippy, deprecated)]
    pub async fn overlay_of(&self, writes: &[u8]) -> Result<Overlay, TableError> {
        self.local()?.overlay_of(writes).await
    }

    #[cfg_attr(clippy, deprecated)]
    pub fn prefetch_across<'t, 'k>(keys: impl IntoIterator<Item = (&'t Self, &'k [u8])>) {
        LocalTable::prefetch_across(keys.into_iter().filter_map(|(table, key)| Some((table.here()?, key))));
    }

    #[cfg_attr(clippy, deprecated)]
    pub fn size_with(&self, overlay: &Overlay) -> i64 {
        self.local().and_then(|rows| rows.size_with(overlay)).unwrap_or(0)
    }

    #[cfg_attr(clippy, deprecated)]
    pub fn try_get(&self, key: &[u8]) -> Result<Option<Row>, TableError> {
        self.local()?.get(key)
    }
}
