//! The turn of a remote transaction in the retry queues of the node that runs its attempts.
//!
//! The turn has a separate session, because it must last for several attempts: a write that was submitted before
//! the rows were closed can still make the next attempt conflict. The caller keeps the session alive, so a lost
//! caller blocks writers only until the idle limit.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use mnemon_store::TableId;
use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

use super::retry_queues::{ContestedRow, RetryTurn, with_timeout};
use crate::catalog::Catalog;
use crate::error::TableError;
use crate::remote::{RemoteSession, Reply, Request};
use crate::router::Destination;
use crate::table::Table;
use crate::table_version::TableVersion;

/// How long a turn is kept after its caller has stopped or lost its connection.
const IDLE_LIMIT: Duration = Duration::from_secs(2);

/// A request to queue for rows and then block their other writers.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct TurnRequest {
    /// Each row has the name of its table or partition, because the caller's handles have other table IDs.
    rows: Vec<(String, Option<ByteBuf>)>,
    wait_ms: u32,
}

/// The session of a turn.
pub(super) struct HeldTurn {
    pub(super) rows: BTreeSet<ContestedRow>,
    _turn: RetryTurn,
}

/// Where a remote attempt has run.
pub(super) struct AttemptSite {
    pub(super) table: Arc<Table>,
    pub(super) to: Destination,
    /// The name of the table or partition behind each handle that the attempt has used.
    pub(super) names: BTreeMap<TableId, String>,
}

impl AttemptSite {
    /// Returns `held` if that turn still exists, and otherwise waits up to `wait` for a new turn on `rows`. If
    /// that fails, the next attempt runs without a turn and reports any lasting error.
    pub(super) async fn take_turn(
        self,
        held: Option<Box<RemoteSession>>,
        rows: &BTreeSet<ContestedRow>,
        wait: Duration,
    ) -> Option<Box<RemoteSession>> {
        if let Some(held) = held
            && matches!(held.ask(Request::KeepAlive { session: held.id }).await, Ok(Reply::Flag(true)))
        {
            return Some(held);
        }
        let request = Request::TakeTurn(self.request(rows, wait));
        let (session, _) = RemoteSession::open(&self.table, self.to, request).await.ok()?;
        Some(Box::new(session.kept_alive(IDLE_LIMIT)))
    }

    fn request(&self, rows: &BTreeSet<ContestedRow>, wait: Duration) -> TurnRequest {
        let named = |(table, key): &ContestedRow| {
            Some((self.names.get(table)?.clone(), key.as_ref().map(|key| ByteBuf::from(key.to_vec()))))
        };
        let wait_ms = u32::try_from(wait.as_millis()).unwrap_or(u32::MAX);
        TurnRequest { rows: rows.iter().filter_map(named).collect(), wait_ms }
    }
}

impl Catalog {
    /// Waits for a turn, and opens a session on `replica` that holds it.
    ///
    /// # Errors
    /// `Conflict` if the wait times out; `NoTable` or `NoCopy` if a table was dropped or has moved.
    pub(crate) async fn open_turn(
        &self,
        replica: &TableVersion,
        request: &TurnRequest,
    ) -> Result<Reply, TableError> {
        let mut rows: BTreeSet<ContestedRow> = BTreeSet::new();
        for (name, key) in &request.rows {
            rows.insert((self.table(name)?.id(), key.as_ref().map(|key| key.to_vec().into_boxed_slice())));
        }
        let wait = Duration::from_millis(request.wait_ms.into());
        let mut turn = with_timeout(wait, self.retry_queues.take(&rows)).await.ok_or(TableError::Conflict)?;
        turn.close();
        replica.open_session(HeldTurn { rows, _turn: turn }, IDLE_LIMIT).map(Reply::opened)
    }
}

#[cfg(test)]
mod tests {
    use mnemon_store::SystemClock;

    use super::*;
    use crate::schema::Schema;

    #[tokio::test(start_paused = true)]
    async fn the_turn_of_a_lost_caller_ends_at_the_idle_limit() {
        let catalog = Catalog::local(Box::new(SystemClock));
        let table = catalog.create(Schema::builder("t").build().unwrap()).await.unwrap();
        let request = TurnRequest { rows: vec![("t".to_owned(), None)], wait_ms: 1 };
        catalog.open_turn(&table, &request).await.unwrap();
        assert_eq!(catalog.retry_queues.blocked_among(&[(table.id(), None)]).len(), 1);
        assert!(matches!(catalog.open_turn(&table, &request).await, Err(TableError::Conflict)));
        tokio::time::advance(IDLE_LIMIT).await;
        catalog.end_subscriptions();
        assert!(!catalog.retry_queues.has_blocked_rows());
    }
}
