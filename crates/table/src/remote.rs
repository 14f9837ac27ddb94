//! Remote tables. This node has no replica, so it forwards operations to a node that has one.
//!
//! Invariants: rows are never looked up locally. An operation that cannot be sent as a [`Request`] fails with
//! `NoCopy` instead of reading an empty table. Each request carries its schema version, and a node with a
//! different version only replies with its own schema.

mod error;
mod split;

use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Weak};

use mnemon_store::{Fence, Replica, Row, StoreError, TableReplica};
use mnemon_term::{Record, RecordRef, Term, from_record, to_record};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

use crate::boxed::Boxed;
use crate::catalog::{Catalog, NOT_IN_PARTITIONS, Partitioned, Placer};
use crate::error::TableError;
use crate::feed::Event;
use crate::object::Object;
use crate::prepared::Prepared;
use crate::query::{Pattern, Query};
use crate::reading::{KeyRange, Step};
use crate::remote_events::{EventImage, events_of};
use crate::row_transfer::rows_of_page;
use crate::schema::Schema;
use crate::table::{Shared, Table};
use crate::table_version::TableVersion;
pub(crate) use error::RemoteError;
pub(crate) use split::join_writes;

/// The location of a table that has no replica on this node.
pub(crate) struct Remote {
    pub(crate) placer: Weak<dyn Placer>,
    group: AtomicU32,
    /// The table's partitioning, if any. Requests then go to its partitions.
    pub(crate) partitions: Option<Arc<Partitioned>>,
    /// Held while the schema is refreshed, and while prepared records are checked against it.
    renewing: Mutex<()>,
}

impl Remote {
    pub(crate) fn new(placer: &Arc<dyn Placer>, group: u32, partitions: Option<Arc<Partitioned>>) -> Self {
        let (placer, group) = (Arc::downgrade(placer), AtomicU32::new(group));
        Self { placer, group, partitions, renewing: Mutex::default() }
    }

    /// The error for an operation that needs local rows.
    pub(crate) fn no_copy(&self, table: String) -> TableError {
        if self.partitions.is_some() {
            return TableError::Unsupported { table, cause: NOT_IN_PARTITIONS };
        }
        let placer = self.placer.upgrade();
        let nodes = placer.map(|placer| placer.nodes(self.group.load(Ordering::SeqCst)).join(", "));
        TableError::NoCopy { table, nodes: nodes.unwrap_or_default() }
    }

    /// Records that the rows have moved to another group.
    pub(crate) fn set_group(&self, group: u32) {
        self.group.store(group, Ordering::SeqCst);
    }
}

/// A request that a node without a replica forwards to a node that has one, on behalf of the application that
/// embeds Mnemon.
#[derive(Serialize, Deserialize)]
struct Question {
    table: String,
    group: u32,
    /// The schema version that the request was prepared for.
    schema: u64,
    request: Request,
}

/// A single operation on a table.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Request {
    /// Only checks that the schema is current.
    Schema,
    Write {
        record: Record,
        ttl_ms: Option<u64>,
        is_new: bool,
    },
    Delete(Term),
    DeleteObject(Record),
    Count {
        key: Term,
        attribute: u16,
        by: i64,
    },
    Clear,
    Lookup(Term),
    Range(KeyRange),
    IndexRead {
        attribute: String,
        value: Term,
    },
    Match(Pattern),
    Select(Query),
    /// Finds the first, last, next or previous key. The list holds the starting key, and is empty for first
    /// and last.
    Step(Step, Vec<Term>),
    /// Counts the rows.
    Size,
    /// An encoded [`mnemon_store::Commit`]. Its table IDs are ignored.
    Commit(#[serde(with = "serde_bytes")] Vec<u8>),
    /// A page of rows from a consistent snapshot: see `row_transfer.rs`.
    Page {
        scan: u64,
        page: u32,
    },
    /// Closes a scan.
    CloseScan(u64),
    /// Fences a partition while its table's partitions are merged: see `catalog/fencing.rs`.
    Fence(Fence),
    /// Lifts the fence with this ID.
    Unfence(u64),
    /// Reads the rows with these encoded keys atomically.
    RowsUnder(Vec<ByteBuf>),
    /// Requests the changes since the last batch: see `remote_events.rs`.
    Events {
        reader: u64,
        batch: u64,
        is_detailed: bool,
    },
}

impl Request {
    /// Whether the request is safe to retry when its outcome is unknown.
    pub(crate) fn only_reads(&self) -> bool {
        match self {
            Self::Write { .. }
            | Self::Delete(_)
            | Self::DeleteObject(_)
            | Self::Count { .. }
            | Self::Clear
            | Self::Commit(_) => false,
            Self::Schema
            | Self::Lookup(_)
            | Self::Range(_)
            | Self::IndexRead { .. }
            | Self::Match(_)
            | Self::Select(_)
            | Self::Step(..)
            | Self::Size
            | Self::Page { .. }
            | Self::CloseScan(_)
            | Self::Fence(_)
            | Self::Unfence(_)
            | Self::RowsUnder(_)
            | Self::Events { .. } => true,
        }
    }
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Reply {
    /// Whether something was written or deleted.
    Changed(bool),
    Count(i64),
    /// Records, each with the clock of the commit that wrote it.
    Records(Vec<(u64, Record)>),
    /// At most one key.
    Keys(Vec<Term>),
    /// The request was not executed because the schema differs. Holds the current schema as JSON, and the
    /// clock after which records were written with it.
    OtherSchema {
        schema: String,
        since: u64,
    },
    Refused(RemoteError),
    /// Encoded rows.
    Rows(#[serde(with = "serde_bytes")] Vec<u8>),
    Events(Vec<EventImage>),
}

fn nonsense() -> TableError {
    TableError::Elsewhere(
        "cannot decode the reply of the node that has the table; it may run a different version of Mnemon"
            .to_owned(),
    )
}

impl Reply {
    pub(crate) fn changed(self) -> Result<bool, TableError> {
        if let Self::Changed(changed) = self { Ok(changed) } else { Err(nonsense()) }
    }

    pub(crate) fn count(self) -> Result<i64, TableError> {
        if let Self::Count(count) = self { Ok(count) } else { Err(nonsense()) }
    }

    pub(crate) fn records(self) -> Result<Vec<(u64, Record)>, TableError> {
        if let Self::Records(records) = self { Ok(records) } else { Err(nonsense()) }
    }

    pub(crate) fn objects(self) -> Result<Vec<Object>, TableError> {
        Ok(self.records()?.into_iter().map(|(version, record)| Object::own(record, version)).collect())
    }

    pub(crate) fn events(self) -> Result<Vec<Event>, TableError> {
        if let Self::Events(events) = self { events_of(events) } else { Err(nonsense()) }
    }

    pub(crate) fn rows(self) -> Result<Vec<Row>, TableError> {
        if let Self::Rows(rows) = self { rows_of_page(&rows) } else { Err(nonsense()) }
    }

    pub(crate) fn key(self) -> Result<Option<Term>, TableError> {
        if let Self::Keys(keys) = self { Ok(keys.into_iter().next()) } else { Err(nonsense()) }
    }
}

impl TableVersion {
    /// Whether the rows are stored only on other nodes.
    #[must_use]
    #[inline]
    pub fn is_remote(&self) -> bool {
        self.remote.is_some()
    }

    /// Sends a write to a node that has the rows.
    #[cold]
    pub(crate) async fn ask_to_write(
        &self,
        record: Prepared<RecordRef<'_>>,
        ttl_ms: Option<u64>,
        is_new: bool,
    ) -> Result<bool, TableError> {
        let Prepared { value, schema_epoch } = record;
        let request = Request::Write { record: value.to_record()?, ttl_ms, is_new };
        self.ask_prepared(Prepared::new(schema_epoch, request)).await?.changed()
    }

    /// Sends a request to a node that has the rows. If that node has a different schema, adopts the schema
    /// and resends the request, unless it is a commit.
    ///
    /// # Errors
    /// The errors of the operation; `NoQuorum` if no such node is reachable.
    #[cold]
    pub(crate) fn ask(&self, request: Request) -> Boxed<'_, Reply> {
        Box::pin(async move {
            if self.has_moved_by_now().await? {
                let moved = Err(TableError::Transforming(self.name()));
                return self.follow(moved, || Ok(request), Ok).await;
            }
            if let Some(of) = self.partitions() {
                let answer = Box::pin(self.ask_partitions(of, request.clone())).await;
                return self.follow(answer, || Ok(request), Ok).await;
            }
            let answer = self.ask_by_any_schema(&request).await;
            self.follow(answer, || Ok(request), Ok).await
        })
    }

    async fn ask_by_any_schema(&self, request: &Request) -> Result<Reply, TableError> {
        loop {
            match self.ask_once(self.schema().version(), request).await? {
                Reply::OtherSchema { schema, since } => {
                    self.renew_schema(&schema, since)?;
                    if matches!(request, Request::Commit(_)) {
                        // The commit's rows were encoded for the previous schema, so it cannot be resent.
                        return Err(TableError::Transforming(self.name()));
                    }
                }
                reply => return Ok(reply),
            }
        }
    }

    /// Like `ask`, for a request that was prepared at a specific schema epoch.
    ///
    /// # Errors
    /// `Transforming` if the table's schema has changed since.
    #[cold]
    pub(crate) fn ask_prepared(&self, request: Prepared<Request>) -> Boxed<'_, Reply> {
        Box::pin(async move {
            let again = request.value.clone();
            if self.has_moved_by_now().await? {
                return self.follow(Err(TableError::Transforming(self.name())), || Ok(again), Ok).await;
            }
            let schema = Arc::clone(&self.schema());
            let answer = self.ask_by_schema(request).await;
            if self.schema().attributes() != schema.attributes() {
                // The request was prepared for other attributes, so it must not be retried.
                return answer;
            }
            self.follow(answer, || Ok(again), Ok).await
        })
    }

    async fn ask_by_schema(&self, request: Prepared<Request>) -> Result<Reply, TableError> {
        let version = {
            let _renewing = self.remote.as_ref().map(|remote| remote.renewing.lock());
            self.copy().check_epoch(request.schema_epoch).map_err(|refused| self.explain(refused))?;
            self.schema().version()
        };
        if let Some(of) = self.partitions() {
            return Box::pin(self.ask_partitions(of, request.value)).await;
        }
        match self.ask_once(version, &request.value).await? {
            Reply::OtherSchema { schema, since } => {
                self.renew_schema(&schema, since)?;
                Err(TableError::Transforming(self.name()))
            }
            reply => Ok(reply),
        }
    }

    async fn ask_once(&self, schema: u64, request: &Request) -> Result<Reply, TableError> {
        let Some(remote) = self.remote.as_ref().filter(|_| !self.is_dropped()) else {
            return Err(TableError::NoTable(self.name()));
        };
        let placer = remote.placer.upgrade().ok_or(StoreError::Closed)?;
        let reply = loop {
            let group = remote.group.load(Ordering::SeqCst);
            let question = Question { table: self.name(), group, schema, request: request.clone() };
            match placer.ask(group, &question.table, to_record(&question)?.into_bytes()).await {
                // The table moved to another group during the request.
                Err(TableError::NoQuorum(_)) if remote.group.load(Ordering::SeqCst) != group => {}
                Err(TableError::NoQuorum(_)) if self.is_dropped() => {
                    return Err(TableError::NoTable(self.name()));
                }
                reply => break reply?,
            }
        };
        match from_record(RecordRef::parse(&reply)?)? {
            (Reply::Refused(refusal),) => Err(refusal.into_error(self.name())),
            (reply,) => Ok(reply),
        }
    }

    /// Adopts the table's current schema.
    fn renew_schema(&self, schema: &str, since: u64) -> Result<(), TableError> {
        let schema: Schema = serde_json::from_str(schema).map_err(|_| nonsense())?;
        let _renewing = self.remote.as_ref().map(|remote| remote.renewing.lock());
        if self.schema().version() != schema.version() {
            self.begin_layout_change_after(since, &schema);
            self.set_schema(schema);
            self.end_layout_change();
            self.store().begin_schema_epoch(self.copy());
        }
        Ok(())
    }

    /// Executes a request on this version of the table.
    pub(crate) async fn answer(&self, request: Request) -> Result<Reply, TableError> {
        let found = |objects: Vec<Object>| -> Result<Reply, TableError> {
            let record = |object: &Object| Ok((object.version(), object.to_record()?));
            objects.iter().map(record).collect::<Result<_, TableError>>().map(Reply::Records)
        };
        match request {
            Request::Schema => Ok(Reply::Changed(false)),
            Request::Write { record, ttl_ms: Some(ttl_ms), .. } => {
                self.write_with_ttl(record.as_ref(), ttl_ms).await.map(|()| Reply::Changed(true))
            }
            Request::Write { record, is_new: true, .. } => {
                self.insert_new(record.as_ref()).await.map(Reply::Changed)
            }
            Request::Write { record, .. } => self.write(record.as_ref()).await.map(|()| Reply::Changed(true)),
            Request::Delete(key) => self.delete(&key).await.map(Reply::Changed),
            Request::DeleteObject(record) => self.delete_object(record.as_ref()).await.map(Reply::Changed),
            Request::Count { key, attribute, by } => {
                self.update_counter(&key, attribute, by).await.map(Reply::Count)
            }
            Request::Clear => {
                self.clear().await.map(|count| Reply::Count(i64::try_from(count).unwrap_or(i64::MAX)))
            }
            Request::Lookup(key) => found(self.lookup(&key).await?),
            Request::Range(range) => found(self.range(&range).await?),
            Request::IndexRead { attribute, value } => found(self.index_read(&attribute, &value).await?),
            Request::Match(pattern) => found(self.match_object(&pattern).await?),
            Request::Select(query) => found(self.select(&query).await?),
            Request::Size => {
                self.count_rows().await.map(|count| Reply::Count(i64::try_from(count).unwrap_or(i64::MAX)))
            }
            request @ (Request::Step(..)
            | Request::Commit(_)
            | Request::Page { .. }
            | Request::CloseScan(_)
            | Request::Fence(_)
            | Request::Unfence(_)
            | Request::RowsUnder(_)
            | Request::Events { .. })
                if self.is_remote() =>
            {
                self.ask(request).await
            }
            Request::Commit(commit) => self.apply_commit(&commit).await,
            Request::Fence(fence) => self.fence_partition(fence).await,
            Request::Unfence(fence) => self.unfence_partition(fence).await,
            Request::RowsUnder(keys) => self.rows_under(&keys).await,
            Request::Page { scan, page } => self.page_of_scan(scan, page).await,
            Request::Events { reader, batch, is_detailed } => {
                self.events_for(reader, batch, is_detailed).await
            }
            Request::CloseScan(scan) => {
                self.close_scan(scan);
                Ok(Reply::Changed(true))
            }
            Request::Step(step, key) => {
                self.caught_up().await?;
                Ok(Reply::Keys(self.step(step, key.first())?.into_iter().collect()))
            }
        }
    }
}

impl Table {
    /// Creates the handle of a remote table. `before` is the local replica that it replaces, if any.
    pub(crate) fn remote(
        remote: Remote,
        schema: Schema,
        (copy, replica): (Arc<TableReplica>, Arc<dyn Replica>),
        shared: Shared,
        before: Option<&Arc<Self>>,
    ) -> Arc<Self> {
        Self::with_version(|table| {
            let mut current = match before {
                None => TableVersion::new(schema, copy, replica, shared, table),
                Some(before) => {
                    let schema_history = before.schema_history.elsewhere(schema.clone());
                    let mut current = TableVersion::after(before, schema, copy, replica, table);
                    current.schema_history = schema_history;
                    current.take_over_from(before, 0);
                    current
                }
            };
            current.remote = Some(remote);
            current
        })
    }
}

impl Catalog {
    /// Encodes a reply that rejects a forwarded request with this message.
    #[must_use]
    pub fn refuse_program(cause: String) -> Vec<u8> {
        // A message of this length always fits in a record.
        to_record(&(Reply::Refused(RemoteError::Other(cause)),)).map(Record::into_bytes).unwrap_or_default()
    }

    /// Executes a request forwarded from another node. Returns `None`, without any effect, if this node has
    /// no replica. Otherwise returns the encoded reply and whether it is final. A non-final reply means that
    /// the request had no effect and may succeed on another replica.
    pub async fn answer_program(&self, question: &[u8]) -> Option<(Vec<u8>, bool)> {
        let question: Question = RecordRef::parse(question).and_then(from_record).ok()?;
        if self.placed_here(&question.table) != Some(question.group) {
            return None;
        }
        let table = self.table(&question.table).ok()?;
        let (shape, schema) = (table.shape(), Arc::clone(&table.schema()));
        let reply = if shape % 2 == 1 {
            Reply::Refused(RemoteError::Transforming)
        } else if schema.version() != question.schema {
            match serde_json::to_string(&*schema) {
                Ok(schema) => Reply::OtherSchema { schema, since: table.current_schema_since() },
                Err(cause) => Reply::Refused(RemoteError::Other(cause.to_string())),
            }
        } else {
            match table.answer(question.request).await {
                // A transformation ran during the read, so the records may mix the old and the new schema.
                Ok(Reply::Records(_)) if table.shape() != shape => Reply::Refused(RemoteError::Transforming),
                Ok(reply) => reply,
                Err(refused) => Reply::Refused(refused.into()),
            }
        };
        let is_elsewhere = |refusal: &RemoteError| {
            matches!(
                refusal,
                RemoteError::NoQuorum(_) | RemoteError::Loading(_) | RemoteError::SnapshotExpired
            )
        };
        let is_final = !matches!(&reply, Reply::Refused(refusal) if is_elsewhere(refusal));
        let encoded = to_record(&(reply,)).map(Record::into_bytes);
        let encoded = encoded.unwrap_or_else(|cause| Self::refuse_program(cause.to_string()));
        Some((encoded, is_final))
    }
}
