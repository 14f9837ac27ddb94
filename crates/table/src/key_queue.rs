//! A client's place in the queue of clients that are blocked on some keys, as in `BLPOP`.
//!
//! In a cluster, all nodes use the queue of the same replica, so clients are served in arrival order wherever they
//! are connected. That replica only notifies the client, which then takes the element with an ordinary command.
//! A client that disconnects while it waits therefore loses no element.

use std::sync::Arc;
use std::time::Duration;

use mnemon_store::{KeyWaiter, TableReplica};
use serde_bytes::ByteBuf;
use tokio::sync::Mutex;
use tokio::time::{sleep, timeout};

use crate::error::TableError;
use crate::remote::{RemoteSession, Reply, Request};
use crate::table::Table;
use crate::table_version::TableVersion;

/// How long one request waits for an element.
const WAIT: Duration = Duration::from_secs(3);
/// How long a replica keeps the place of a silent client. The clients behind it wait that long if its node dies.
const IDLE_LIMIT: Duration = Duration::from_secs(6);
/// The pause after a failure to join the queue.
const REJOIN_AFTER: Duration = Duration::from_millis(200);

/// A place in the queue. Dropping it lets the next client take its turn.
pub struct QueuePlace {
    table: Arc<Table>,
    keys: Vec<Box<[u8]>>,
    place: Option<Place>,
    /// Whether the next request must pass the last notification on.
    passes_on: bool,
}

enum Place {
    /// In the queue of a table that no other node uses.
    Here(KeyWaiter, Arc<TableReplica>),
    Routed(RemoteSession),
}

impl QueuePlace {
    /// Creates a place for keys of one partition. The queue of a local table is joined at once. Other queues are
    /// joined by [`wait`](Self::wait), so a command that finds an element immediately sends no request.
    #[must_use]
    pub fn new(table: Arc<Table>, keys: Vec<Box<[u8]>>) -> Self {
        let mut this = Self { table, keys, place: None, passes_on: false };
        this.place = this.join_here();
        this
    }

    fn is_routed(&self) -> bool {
        self.table.router.catalog().is_some_and(|catalog| {
            self.table.is_shared() || catalog.group_of(self.table.schema().name()).is_some()
        })
    }

    fn join_here(&self) -> Option<Place> {
        let rows = self.table.shared_copy();
        (!self.is_routed()).then(|| Place::Here(rows.expect(self.keys.clone()), rows.clone()))
    }

    /// Returns when an element may have arrived, or the caller may have missed one. The caller then tries to
    /// take it, and calls this again if it finds none.
    pub async fn wait(&mut self) {
        // Both kinds of wait also end after `WAIT`, because rows can be replaced without a notification, for
        // example by a Raft snapshot.
        match self.place.take() {
            Some(Place::Here(mut waiter, rows)) => {
                drop(timeout(WAIT, waiter.arrived()).await);
                let is_current = Arc::ptr_eq(&rows, self.table.shared_copy()) && !self.is_routed();
                self.place = if is_current { Some(Place::Here(waiter, rows)) } else { self.join_here() };
            }
            Some(Place::Routed(session)) => {
                let passes_on = std::mem::take(&mut self.passes_on);
                match session.ask(Request::AwaitElement { session: session.id, passes_on }).await {
                    Ok(Reply::Flag(_)) => self.place = Some(Place::Routed(session)),
                    _ => self.join().await,
                }
            }
            None => self.join().await,
        }
    }

    async fn join(&mut self) {
        self.place = self.join_here();
        if self.place.is_some() {
            return;
        }
        let keys = self.keys.iter().map(|key| ByteBuf::from(key.to_vec())).collect();
        let schema = Arc::clone(&self.table.schema());
        match self.table.route(Request::JoinQueue(keys), schema).await {
            Ok((Some(to), Reply::Session { id, .. })) => {
                self.place = Some(Place::Routed(RemoteSession::new(&self.table, to, id)));
            }
            _ => sleep(REJOIN_AFTER).await,
        }
    }

    /// Passes the last notification to the next client, because this one cannot use what has arrived.
    pub fn pass_on(&mut self) {
        match &self.place {
            Some(Place::Here(waiter, _)) => waiter.pass_on(),
            _ => self.passes_on = true,
        }
    }
}

impl std::fmt::Debug for QueuePlace {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("QueuePlace").field("keys", &self.keys).finish_non_exhaustive()
    }
}

impl TableVersion {
    /// The number of clients, on any node, that are waiting for an element in this replica's queue.
    #[must_use]
    pub fn waiting_clients(&self) -> usize {
        self.copy().waiting_clients()
    }

    /// Opens a session that holds a place in this replica's queue.
    pub(crate) async fn join_queue(&self, keys: &[ByteBuf]) -> Result<Reply, TableError> {
        self.read_barrier().await?;
        let waiter = self.copy().expect(keys.iter().map(|key| Box::from(&key[..])).collect());
        self.open_session(Mutex::new(waiter), IDLE_LIMIT).map(Reply::opened)
    }

    /// Waits for a notification, and replies whether one has come.
    pub(crate) async fn await_element(&self, session: u64, passes_on: bool) -> Result<Reply, TableError> {
        let Some(waiter) = self.session::<Mutex<KeyWaiter>>(session) else { return Ok(Reply::NoSession) };
        let mut waiter = waiter.lock().await;
        if passes_on {
            waiter.pass_on();
        }
        if timeout(WAIT, waiter.arrived()).await.is_ok() {
            return Ok(Reply::Flag(true));
        }
        // A replica that is cut off from its group sees no elements either, so fail instead of hiding that.
        self.read_barrier().await.map(|()| Reply::Flag(false))
    }
}
