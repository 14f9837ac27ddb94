//! The lease of an absent key, on this node's replica or on another node's. A write of the key ends it.

use std::sync::Arc;
use std::time::Duration;

use mnemon_store::Lease;
use mnemon_term::{Record, RecordRef, Term};

use crate::error::TableError;
use crate::local::LocalTable;
use crate::object::Object;
use crate::prepared::Prepared;
use crate::router::remote::{RemoteSession, Reply, Request};
use crate::table::Table;

/// How long a replica keeps a lease for another node. The record of a slower load is not cached.
const IDLE_LIMIT: Duration = Duration::from_secs(600);
const FILL_ATTEMPTS: usize = 4;

/// The right to store a loaded record.
pub(crate) enum KeyLease {
    Here(Lease),
    Remote(RemoteSession),
}

impl KeyLease {
    /// Takes the lease of a key. The inner error is the key's record, if it has one.
    pub(crate) async fn take(table: &Table, key: &Term) -> Result<Result<Self, Object>, TableError> {
        // The caller's read may have been served by another replica.
        let version = table.caught_up_version().await?;
        if let Some(rows) = version.here() {
            rows.await_writers(Some(key)).await?;
            return Ok(rows.lease_if_absent(key)?.map(Self::Here));
        }
        let schema = Arc::clone(&version.schema());
        match version.route(Request::TakeLease(key.clone()), schema).await? {
            (Some(holder), Reply::Session { id, .. }) => {
                Ok(Ok(Self::Remote(RemoteSession::new(version, holder, id))))
            }
            (_, found) => found.objects()?.pop().map(Err).ok_or_else(|| Reply::NoSession.unexpected()),
        }
    }

    /// Whether the key is unchanged since the lease was taken.
    pub(super) async fn holds(&self, table: &Table) -> bool {
        match self {
            Self::Here(lease) => table.has_rows_in(lease.copy()) && lease.holds(),
            Self::Remote(session) => {
                matches!(
                    session.ask(Request::CheckLease { session: session.id }).await,
                    Ok(Reply::Flag(true))
                )
            }
        }
    }

    /// Stores a record, with the table's time to live if `ttl_ms` is `None`. Returns `false` if the lease has
    /// ended.
    pub(super) async fn fill(
        &self,
        table: &Table,
        record: &Prepared<Record>,
        ttl_ms: Option<u64>,
    ) -> Result<bool, TableError> {
        match self {
            Self::Here(lease) => match table.here() {
                Some(rows) => rows.fill_if_leased(lease, record.as_ref(), ttl_ms).await,
                None => Ok(false),
            },
            Self::Remote(session) => {
                table.check_epoch(record.schema_epoch).map_err(|refused| table.explain(refused))?;
                let request = Request::Fill { session: session.id, record: record.value.clone(), ttl_ms };
                Ok(matches!(session.ask(request).await?, Reply::Flag(true)))
            }
        }
    }
}

impl LocalTable {
    fn lease_if_absent(&self, key: &Term) -> Result<Result<Lease, Object>, TableError> {
        let lease = self.copy().lease(&self.key(key));
        Ok(self.dirty_read(key)?.map_or(Ok(lease), Err))
    }

    async fn fill_if_leased(
        &self,
        lease: &Lease,
        record: Prepared<RecordRef<'_>>,
        ttl_ms: Option<u64>,
    ) -> Result<bool, TableError> {
        let expiry = ttl_ms.map_or_else(|| self.default_expiry(), |ttl_ms| self.expiry_in(ttl_ms));
        // A replicated table can mistake a concurrent write of another key for a conflict.
        for _ in (0..FILL_ATTEMPTS).take_while(|_| lease.holds()) {
            match self.fill(lease, record, expiry).await {
                Err(TableError::Conflict) => {}
                filled => return filled.map(|()| true),
            }
        }
        Ok(false)
    }

    /// Replies with the key's record, or opens a session that holds its lease.
    pub(crate) async fn open_lease(&self, key: &Term) -> Result<Reply, TableError> {
        self.row_barrier(Some(key)).await?;
        match self.lease_if_absent(key)? {
            Ok(lease) => self.open_session(lease, IDLE_LIMIT).map(Reply::opened),
            Err(found) => Reply::of_objects(&[found]),
        }
    }

    pub(crate) async fn check_lease(&self, session: u64) -> Result<Reply, TableError> {
        let Some(lease) = self.session::<Lease>(session) else { return Ok(Reply::NoSession) };
        self.row_barrier(None).await.map(|()| Reply::Flag(lease.holds()))
    }

    /// Stores the record that the holder of a lease has loaded.
    pub(crate) async fn fill_leased(
        &self,
        session: u64,
        record: &Record,
        ttl_ms: Option<u64>,
        epoch: u64,
    ) -> Result<Reply, TableError> {
        let Some(lease) = self.session::<Lease>(session) else { return Ok(Reply::NoSession) };
        self.fill_if_leased(&lease, Prepared::new(epoch, record.as_ref()), ttl_ms).await.map(Reply::Flag)
    }
}
