//! A client's place in the queue of clients that are blocked on some keys, as in `BLPOP`.
//!
//! In a cluster, all nodes use the queue of the same replica, so clients are served in arrival order wherever they
//! are connected. That replica only notifies the client, which then takes the element with an ordinary command.
//! A client that disconnects while it waits therefore loses no element.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use mnemon_store::{Awaited, KeyWaiter};
use tokio::time::{sleep, timeout};

use crate::catalog::Catalog;
use crate::error::TableError;
use crate::local::LocalTable;
use crate::router::Destination;
use crate::router::remote::{RemoteSession, Reply, Request};
use crate::table::Table;
use crate::table_version::TableVersion;

/// How long one request waits for the client's turn. The next request renews the session.
const RENEW_AFTER: Duration = Duration::from_secs(3);
/// How long a replica keeps the place of a silent client. The clients behind it wait that long if its node dies.
const IDLE_LIMIT: Duration = Duration::from_secs(6);
/// The pause after a failure to join the queue.
const REJOIN_AFTER: Duration = Duration::from_millis(200);

/// A place in the queue of each partition that has some of the keys. Dropping it lets the next clients take their
/// turns.
pub struct QueuePlace {
    idle: Vec<PartitionPlace>,
    /// A wait continues until its own turn, because cancelling it could lose a notification.
    waiting: FuturesUnordered<BoxFuture<'static, PartitionPlace>>,
}

struct PartitionPlace {
    table: Arc<Table>,
    awaited: Awaited,
    place: Option<Place>,
}

enum Place {
    /// In the queue of a table that no other node uses.
    Here(KeyWaiter),
    Routed(RemoteSession),
}

impl QueuePlace {
    /// Creates a place. The queue of a local table is joined at once. Other queues are
    /// joined by [`wait`](Self::wait), so a command that finds an element immediately sends no request.
    #[must_use]
    pub fn new(table: Arc<Table>, awaited: Awaited) -> Self {
        Self { idle: PartitionPlace::all(&table, awaited), waiting: FuturesUnordered::new() }
    }

    /// Waits for the caller's turn to try its command. Call this again if the command finds no element. Also
    /// returns if no queue is reachable, so that the command can report the cause.
    pub async fn wait(&mut self) {
        for mut place in self.idle.drain(..) {
            self.waiting.push(Box::pin(async move {
                place.wait().await;
                place
            }));
        }
        match self.waiting.next().await {
            // Its keys may be in different partitions by now.
            Some(PartitionPlace { table, awaited, place: None }) => {
                self.idle = PartitionPlace::all(&table, awaited)
            }
            place => self.idle.extend(place),
        }
    }
}

impl PartitionPlace {
    fn all(table: &Arc<Table>, Awaited { keys, demand }: Awaited) -> Vec<Self> {
        let partitions =
            table.router.catalog().and_then(|catalog| catalog.directory().partitions_of(&table.name()));
        let mut parts = BTreeMap::<_, Vec<_>>::new();
        for key in keys {
            parts.entry(partitions.as_ref().map(|of| of.of_row(&key))).or_default().push(key);
        }
        let place = |keys| {
            let this =
                Self { table: table.clone(), awaited: Awaited { keys, demand: demand.clone() }, place: None };
            Self { place: this.join_here(), ..this }
        };
        parts.into_values().map(place).collect()
    }

    fn join_here(&self) -> Option<Place> {
        if self.table.routing_catalog().is_some() {
            return None;
        }
        let rows = self.table.here()?;
        let waiter = rows.copy().expect(self.awaited.clone());
        // A move may have dismissed the waiters just before this one joined.
        let is_current = !rows.has_gone_on() && self.table.routing_catalog().is_none();
        is_current.then_some(Place::Here(waiter))
    }

    async fn wait(&mut self) {
        while !self.await_turn().await {
            // Release the old place first, so that the new one is not behind it.
            self.place = None;
            self.place = self.join().await;
            if self.place.is_none() {
                return sleep(REJOIN_AFTER).await;
            }
        }
    }

    /// Waits for the caller's turn. Returns `false` if it has no place, or has lost it.
    async fn await_turn(&self) -> bool {
        match &self.place {
            Some(Place::Here(waiter)) => waiter.turn().await,
            Some(Place::Routed(session)) => loop {
                match session.ask(Request::AwaitElement { session: session.id }).await {
                    Ok(Reply::Flag(false)) => {}
                    reply => return matches!(reply, Ok(Reply::Flag(true))),
                }
            },
            None => false,
        }
    }

    async fn join(&self) -> Option<Place> {
        if let Some(place) = self.join_here() {
            return Some(place);
        }
        let (table, request) = (self.table.clone(), Request::JoinQueue(self.awaited.clone()));
        // The task closes the session even if the client leaves before the reply. An abandoned place would delay
        // the clients behind it.
        let joining = tokio::spawn(async move {
            let schema = Arc::clone(&table.schema());
            let joined = table.route(request, schema).await;
            let Ok((Some(to), Reply::Session { id, .. })) = joined else { return None };
            Some(RemoteSession::new(&table, to, id))
        });
        joining.await.ok().flatten().map(Place::Routed)
    }
}

impl std::fmt::Debug for QueuePlace {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("QueuePlace").finish_non_exhaustive()
    }
}

impl TableVersion {
    /// The catalog, if other nodes use this table too.
    fn routing_catalog(&self) -> Option<Arc<Catalog>> {
        let catalog = self.router.catalog()?;
        let is_routed = self.id().is_shared() || catalog.directory().group_of(self.schema().name()).is_some();
        is_routed.then_some(catalog)
    }

    /// The replica that has the queue for a key, if it is on this node.
    #[must_use]
    pub fn queue_replica(&self, key: &[u8]) -> Option<Arc<Table>> {
        let Some(catalog) = self.routing_catalog() else { return Some(self.owner()) };
        let name = self.name();
        let to = match catalog.directory().partitions_of(&name) {
            Some(of) => of.destination(of.of_row(key)),
            None => Destination::whole(name),
        };
        catalog.directory().first_replica_here(&to)
    }
}

impl LocalTable {
    /// Whether a new client could overtake one that is blocked in this replica's queue.
    #[must_use]
    pub fn must_queue(&self, awaited: &Awaited) -> bool {
        self.copy().must_queue(awaited)
    }

    /// The number of clients, on any node, that are waiting for an element in this replica's queue.
    #[must_use]
    pub fn waiting_clients(&self) -> usize {
        self.copy().waiting_clients()
    }

    /// Opens a session that holds a place in this replica's queue.
    pub(crate) async fn join_queue(&self, awaited: &Awaited) -> Result<Reply, TableError> {
        self.read_barrier().await?;
        self.open_session(self.copy().expect(awaited.clone()), IDLE_LIMIT).map(Reply::opened)
    }

    /// Waits for a client's turn, and replies whether it has come.
    pub(crate) async fn await_element(&self, session: u64) -> Result<Reply, TableError> {
        let Some(waiter) = self.session::<KeyWaiter>(session) else { return Ok(Reply::NoSession) };
        let turn = timeout(RENEW_AFTER, waiter.turn()).await;
        match turn {
            Ok(true) => Ok(Reply::Flag(true)),
            Ok(false) => Ok(Reply::NoSession),
            // A replica that is cut off from its group receives no elements, so report the missing quorum.
            Err(_) => self.read_barrier().await.map(|()| Reply::Flag(false)),
        }
    }
}
