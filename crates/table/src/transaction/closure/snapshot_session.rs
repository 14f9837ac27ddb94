//! The caller's handle of a snapshot that a replica keeps of its whole group (`sessions.rs`).
//!
//! A step fails with `Conflict` if the session is lost, or if the snapshot cannot show the table: a transaction was
//! prepared to write to it, it has moved, or its schema has changed.

use std::sync::OnceLock;

use super::sessions::{Action, IDLE_LIMIT, StepSession, TransactionStep};
use crate::error::TableError;
use crate::query::Query;
use crate::router::Destination;
use crate::router::remote::{Holder, Read, RemoteSession, Reply, Request};
use crate::router::row_stream::RowStream;
use crate::table_version::TableVersion;

/// The first step opens the session, and must end before the next one begins. Later steps may run concurrently.
pub(crate) struct SnapshotSession {
    ttl_ms: u64,
    session: OnceLock<RemoteSession>,
}

impl SnapshotSession {
    pub(crate) fn new(ttl_ms: u64) -> Self {
        Self { ttl_ms, session: OnceLock::new() }
    }

    pub(crate) fn is_open(&self) -> bool {
        self.session.get().is_some()
    }

    /// Only checks that the snapshot shows a table or partition.
    pub(crate) async fn enter(&self, table: &TableVersion, to: Destination) -> Result<(), TableError> {
        self.step(table, to, Action::Open).await.map(drop)
    }

    pub(crate) async fn read(
        &self,
        table: &TableVersion,
        to: Destination,
        read: Read,
    ) -> Result<Reply, TableError> {
        Ok(self.step(table, to, Action::Read(read)).await?.1)
    }

    /// Like [`RowStream::of_search`], on this snapshot. Needs format level 19.
    pub(crate) async fn search(
        &self,
        table: &TableVersion,
        to: Destination,
        query: Query,
    ) -> Result<RowStream, TableError> {
        let (holder, reply) = self.step(table, to, Action::Search(query)).await?;
        Ok(RowStream::of_reply(table, holder, reply))
    }

    async fn step(
        &self,
        table: &TableVersion,
        to: Destination,
        action: Action,
    ) -> Result<(Holder, Reply), TableError> {
        let new = StepSession::New { read_only: true, deadline_ms: self.ttl_ms };
        let session = self.session.get().map_or(new, |session| StepSession::Open(session.id));
        let request = Request::Transaction(TransactionStep { session, marks: Vec::new(), action });
        let node = self.session.get().map(RemoteSession::node);
        let (holder, id, reply) = match table.ask_holder(to, node, request).await {
            Ok((holder, Reply::Session { id, reply })) => (holder, id, *reply),
            // The session is lost.
            Ok(_) | Err(TableError::OutcomeUnknown(_)) => return Err(TableError::Conflict),
            Err(rejected) => return Err(rejected),
        };
        self.session.get_or_init(|| RemoteSession::new(table, holder.clone(), id).kept_alive(IDLE_LIMIT));
        match reply {
            Reply::Refused(refusal) => Err(refusal.into_error(table.name(), &table.router.causes)),
            reply => Ok((holder, reply)),
        }
    }
}
