//! Runs a request once, on this node's replica. Retries are left to the caller's router.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use mnemon_term::{Record, RecordRef, Term, from_record, to_record};

use super::error::RemoteError;
use super::request::{Envelope, Read, Reply, Request};
use crate::catalog::Catalog;
use crate::error::TableError;
use crate::feed::Detail;
use crate::local::view::{CurrentView, SnapshotView, View};
use crate::local::{LocalTable, reading};
use crate::operations::READ_DEADLINE_MS;
use crate::router::row_stream::Sender;
use crate::schema::partition_of;
use crate::search_limit::limit_searches;
use crate::table::Table;
use crate::{history, selection};

impl Catalog {
    /// Runs an operation that another node has forwarded, and returns the encoded reply. Returns `None`, without
    /// any effect, if this node has no replica. A reply that would exceed `max_bytes` is replaced by an error.
    pub fn serve<'f>(&'f self, request: &'f [u8], max_bytes: usize) -> BoxFuture<'f, Option<Vec<u8>>> {
        Box::pin(async move {
            let envelope: Envelope<Request> = RecordRef::parse(request).and_then(from_record).ok()?;
            let serve = |table: Arc<Table>| {
                let Envelope { schema, request, .. } = &envelope;
                limit_searches(max_bytes, async move { table.serve(*schema, request).await })
            };
            let reply = match self.directory().admit(&envelope.address.to, envelope.address.group) {
                Some(table) if envelope.request.is_plain() => {
                    let served = self.router.limit_wait(serve(table.clone())).await;
                    served.unwrap_or_else(Err).map_err(|cause| match (&cause, table.local()) {
                        // Only this replica has left, so the caller must try another.
                        (TableError::Transforming(_), Err(left @ TableError::NoCopy { .. })) => left,
                        _ => cause,
                    })
                }
                Some(table) => serve(table).await,
                // The session has ended with its replica. Without a reply, the caller would wait for this node.
                None if envelope.is_in_session => Ok(Reply::NoSession),
                None => return None,
            };
            let reply = reply.unwrap_or_else(|refused| Reply::Refused(self.router.remote_error(refused)));
            Some(encode_reply(reply, max_bytes))
        })
    }
}

/// Encodes a reply, or an error if the reply would exceed `max_bytes`.
fn encode_reply(reply: Reply, max_bytes: usize) -> Vec<u8> {
    let session = if let Reply::Session { id, .. } = &reply { Some(*id) } else { None };
    let encode = |reply: Reply| to_record(&(reply,)).map(Record::into_bytes);
    let cause = match encode(reply) {
        Ok(bytes) if bytes.len() <= max_bytes => return bytes,
        Ok(bytes) => format!(
            "the reply has {} bytes, but the limit between nodes is {max_bytes}; request less data, or use \
             a node that has the table",
            bytes.len()
        ),
        Err(cause) => cause.to_string(),
    };
    let mut refusal = Reply::Refused(RemoteError::Other(cause));
    if let Some(id) = session {
        // The caller must still learn that the step has run.
        refusal = Reply::Session { id, reply: Box::new(refusal) };
    }
    // A message of this length always fits in a record.
    encode(refusal).unwrap_or_default()
}

impl Table {
    /// Runs a request that was prepared for schema version `schema`, or for any if that is `None`.
    pub(super) async fn serve(&self, schema: Option<u64>, request: &Request) -> Result<Reply, TableError> {
        let version = self.here().ok_or_else(|| TableError::Transforming(self.name()))?;
        let (epoch, shape) = (version.schema_epoch(), version.shape());
        if request.uses_schema() && shape % 2 == 1 {
            return Err(TableError::Transforming(version.name()));
        }
        if version.schema().is_eventual() && partition_of(version.schema().name()).is_some() {
            if request.uses_schema() && schema.unwrap_or(0) != version.schema().added_attributes() {
                // One of the two nodes has not added the attributes yet.
                return Err(TableError::Transforming(version.name()));
            }
        } else if request.uses_schema() && schema.is_some_and(|schema| schema != version.schema().version()) {
            // Otherwise the caller could adopt the outdated schema of a replica that lags.
            version.read_barrier().await.or_else(TableError::unless_damaged)?;
            let schema = serde_json::to_string(&**version.schema());
            let schema = schema.map_err(|cause| TableError::BadSchema(cause.to_string()))?;
            return Ok(Reply::OtherSchema { schema, since: version.current_schema_since() });
        }
        let reply = version.execute(request, epoch).await?;
        if reply.has_records() && version.shape() != shape {
            // A transformation ran during the read, so the records may mix the old and the new schema.
            return Err(TableError::Transforming(version.name()));
        }
        Ok(reply)
    }
}

impl LocalTable {
    async fn bag_records(&self) -> Result<u64, TableError> {
        self.row_barrier(None).await?;
        self.await_writers_briefly().await;
        let cause = "the records of a disk-only bag are not counted";
        Ok(self.copy().bag_records().ok_or(TableError::Unsupported { table: self.name(), cause })? as u64)
    }

    /// `epoch` is the schema epoch in which the request's schema version was checked.
    async fn execute(&self, request: &Request, epoch: u64) -> Result<Reply, TableError> {
        match request {
            Request::Schema => Ok(Reply::Flag(true)),
            Request::Size => {
                self.row_barrier(None).await?;
                // A caller that needs one state of all partitions locks them itself.
                let is_partition = partition_of(self.schema().name()).is_some();
                let size = if is_partition { self.exact_size() } else { self.settled_size().await };
                Ok(Reply::of_count(size? as u64))
            }
            Request::BagRecords => self.bag_records().await.map(Reply::of_count),
            Request::Info => {
                self.read_barrier().await?;
                self.await_writers_briefly().await;
                Ok(Reply::Info(self.info()))
            }
            Request::Read(read @ (Read::Lookup(_) | Read::Step(..))) => {
                self.row_barrier(read.key()).await?;
                read.run(&mut CurrentView(self.store()), self)
            }
            Request::Read(read) => {
                self.read_barrier().await?;
                let snapshot = self.settled_snapshot(READ_DEADLINE_MS).await?;
                read.run(&mut SnapshotView::new(self.store(), &snapshot), self)
            }
            Request::RecordsAfter(key, count) => {
                self.row_barrier(None).await?;
                Reply::of_objects(&self.records_after_here(key.first(), *count)?)
            }
            Request::ReadIn(state, read) => Box::pin(self.read_here_in(state, read.as_ref())).await,
            Request::Write(write) => self.write_here(write, epoch).await,
            Request::TimeToLive(key) => self.time_to_live_here(key).await,
            Request::Expire { key, ttl_ms } => self.expire_here(key, *ttl_ms).await,
            Request::Clear => {
                self.check_unprotected()?;
                self.clear_here().await.map(Reply::Count)
            }
            Request::Commit(commit) => self.apply_commit(commit, epoch).await,
            Request::Alter(alteration) => {
                Box::pin(self.catalog()?.admin().alter_here(&self.name(), alteration)).await
            }
            Request::Definition => self.catalog()?.admin().current_definition(self).await,
            Request::Fence(fence, purpose) => {
                Box::pin(self.catalog()?.admin().fence_rows(self, *fence, *purpose)).await
            }
            Request::OpenStream { is_live } => self.open_stream(*is_live).await,
            Request::OpenSearch(query) => Sender::open_search(self, query).await,
            Request::Page { session, page } => self.page_of_stream(*session, *page).await,
            Request::Subscribe { is_detailed } => {
                self.open_subscription(if *is_detailed { Detail::Detailed } else { Detail::Simple }).await
            }
            Request::SubscribeKeys => self.open_subscription(Detail::Keys).await,
            Request::Events { session, batch } => self.next_events(*session, *batch).await,
            Request::TakeLease(key) => self.open_lease(key).await,
            Request::CheckLease { session } => self.check_lease(*session).await,
            Request::Fill { session, record, ttl_ms } => {
                self.fill_leased(*session, record, *ttl_ms, epoch).await
            }
            Request::JoinQueue(awaited) => self.join_queue(awaited).await,
            Request::AwaitElement { session } => self.await_element(*session).await,
            Request::Transaction(step) => self.run_transaction_step(step, epoch).await,
            Request::ApplySettings => Box::pin(self.catalog()?.admin().apply_table_settings(self)).await,
            Request::OpenStaging(schema) => {
                Box::pin(self.catalog()?.admin().open_staging(self, schema)).await
            }
            Request::Stage { session, step } => {
                Box::pin(self.catalog()?.admin().stage(self, *session, step)).await
            }
            Request::SettleStaging => Box::pin(self.catalog()?.admin().settle_staging(self)).await,
            Request::History(question) => Box::pin(history::answer(self, question)).await,
            Request::HistoryStep(step) => Box::pin(history::apply_step(self, step)).await,
            Request::KeepAlive { session } => Ok(Reply::Flag(self.router.sessions.keep_alive(*session))),
            Request::Close { session } => {
                Ok(if self.router.sessions.close(*session) { Reply::Flag(true) } else { Reply::NoSession })
            }
        }
    }

    /// Waits until this replica has every acknowledged write.
    ///
    /// # Errors
    /// `Transforming` if the rows have moved; the errors of `caught_up` and `check_exists`.
    pub(crate) async fn read_barrier(&self) -> Result<(), TableError> {
        if self.caught_up_rows().await?.is_none() {
            Err(TableError::Transforming(self.name()))
        } else {
            self.check_exists()
        }
    }

    /// Like `read_barrier`, and also waits for the prepared writers of a key or, without one, of any key.
    pub(crate) async fn row_barrier(&self, key: Option<&Term>) -> Result<(), TableError> {
        if self.settled_rows(key).await?.is_none() {
            Err(TableError::Transforming(self.name()))
        } else {
            self.check_exists()
        }
    }
}

impl Read {
    /// The key, unless this is a search.
    pub(crate) fn key(&self) -> Option<&Term> {
        if let Self::Lookup(key) = self { Some(key) } else { None }
    }

    /// Whether the result has every record that each partition finds.
    pub(crate) fn is_unlimited(&self) -> bool {
        match self {
            Self::Range(range) => range.limit.is_none(),
            Self::Select(query) => query.max_records().is_none(),
            Self::Index { .. } | Self::Match(_) => true,
            Self::Lookup(_) | Self::Step(..) => false,
        }
    }

    /// Runs the read against a state of the table.
    pub(crate) fn run(&self, view: &mut impl View, table: &LocalTable) -> Result<Reply, TableError> {
        Reply::of_objects(&match self {
            Self::Lookup(key) => reading::lookup(view, table, key)?,
            Self::Range(range) => reading::range(view, table, range)?,
            Self::Index { attribute, value } => {
                reading::index_read(view, table, &table.index_on(attribute)?, value)?
            }
            Self::Match(pattern) => reading::match_object(view, table, pattern)?,
            Self::Select(query) => selection::select_trimmed(view, table, query)?,
            Self::Step(step, key) => {
                return Ok(Reply::Keys(
                    reading::step(view, table, *step, key.first())?.into_iter().collect(),
                ));
            }
        })
    }
}

#[cfg(test)]
mod tests;
