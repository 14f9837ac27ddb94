//! Sessions: the state that a replica keeps for a request with several steps, such as a scan, a subscription or a
//! transaction.
//!
//! The replica chooses a session's ID, so a request that was repeated on two replicas cannot mix their states.
//! Later requests go only to the node that holds the session, and wait for it until the router's deadline.
//!
//! A session is lost when its replica stops or moves, or when the caller has been silent for too long. The idle
//! limit is the only way in which a holder detects a lost caller, so a session that is costly to hold has a short
//! limit, and its caller sends keep-alive requests.

use std::any::Any;
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use mnemon_store::TableReplica;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};

use super::call::{Holder, Node, TableCall};
use super::request::{Reply, Request};
use crate::boxed::Boxed;
use crate::error::TableError;
use crate::local::LocalTable;
use crate::router::Destination;
use crate::router::row_transfer::random_number;
use crate::table::Table;
use crate::table_version::TableVersion;

/// The maximum number of sessions on one node.
const SESSIONS_MAX: usize = 1 << 18;
/// The number of keep-alive requests per idle limit.
const KEEP_ALIVES_PER_LIMIT: u32 = 4;

/// The sessions of this node's replicas, by ID.
#[derive(Default)]
pub(crate) struct Sessions(Mutex<BTreeMap<u64, Session>>);

struct Session {
    state: Arc<dyn Any + Send + Sync>,
    /// The rows on which the session was opened.
    replica: Weak<TableReplica>,
    idle_limit: Duration,
    last_used: Instant,
}

impl Sessions {
    /// Opens a session, and returns its ID. If `replica` is empty, the session survives moves and drops.
    pub(crate) fn open(
        &self,
        state: Arc<dyn Any + Send + Sync>,
        replica: Weak<TableReplica>,
        idle_limit: Duration,
    ) -> Result<u64, TableError> {
        let id = random_number();
        let session = Session { state, replica, idle_limit, last_used: Instant::now() };
        let mut sessions = self.0.lock();
        if sessions.len() >= SESSIONS_MAX {
            drop(sessions);
            return Err(TableError::Aborted(format!(
                "the node that has the table already serves {SESSIONS_MAX} transactions, scans and waiting clients"
            )));
        }
        sessions.insert(id, session);
        Ok(id)
    }

    /// Returns a session's state, and resets its idle time.
    pub(crate) fn get<T: Any + Send + Sync>(&self, id: u64) -> Option<Arc<T>> {
        let mut sessions = self.0.lock();
        let session = sessions.get_mut(&id)?;
        session.last_used = Instant::now();
        session.state.clone().downcast().ok()
    }

    /// Resets a session's idle time, and returns whether it exists.
    pub(super) fn keep_alive(&self, id: u64) -> bool {
        let mut sessions = self.0.lock();
        let Some(session) = sessions.get_mut(&id) else { return false };
        session.last_used = Instant::now();
        true
    }

    /// Closes a session, and returns whether it existed.
    pub(crate) fn close(&self, id: u64) -> bool {
        let closed = self.0.lock().remove(&id);
        closed.is_some()
    }

    /// Closes the sessions whose callers have been silent for too long.
    pub(crate) fn close_idle(&self) {
        self.close_where(|session| session.last_used.elapsed() >= session.idle_limit);
    }

    /// Closes the sessions on rows that have moved or were dropped.
    pub(crate) fn close_all_on(&self, replica: &Arc<TableReplica>) {
        self.close_where(|session| session.replica.as_ptr() == Arc::as_ptr(replica));
    }

    pub(crate) fn close_all(&self) {
        self.close_where(|_| true);
    }

    fn close_where(&self, is_closed: impl Fn(&Session) -> bool) {
        // The states are dropped after the lock is released, because that takes locks of the store.
        let closed: Vec<_> = self.0.lock().extract_if(.., |_, session| is_closed(session)).collect();
        drop(closed);
    }
}

impl TableVersion {
    /// Runs a request in a session on `node`, or a request that opens one on any replica if `node` is `None`. The
    /// reply is `NoSession` if `node` is unreachable or has no quorum until the deadline.
    pub(crate) fn ask_holder(
        &self,
        to: Destination,
        node: Option<Node>,
        request: Request,
    ) -> Boxed<'static, (Holder, Reply)> {
        let call = TableCall::new(self.owner(), to, Arc::new(request), Arc::clone(&self.schema()));
        let (router, call) = (self.router.clone(), call.pin_to(node));
        Box::pin(async move {
            match router.call(call).await? {
                (call, Err(TableError::NoQuorum(_))) if node.is_some() => {
                    Ok((call.holder(), Reply::NoSession))
                }
                (call, reply) => Ok((call.holder(), reply?)),
            }
        })
    }
}

/// The caller's handle of a session. Dropping it closes the session.
pub(crate) struct RemoteSession {
    table: Arc<Table>,
    holder: Holder,
    pub(crate) id: u64,
    keep_alive_task: Option<JoinHandle<()>>,
}

impl RemoteSession {
    pub(crate) fn new(table: &TableVersion, holder: Holder, id: u64) -> Self {
        Self { table: table.owner(), holder, id, keep_alive_task: None }
    }

    /// Sends a request that opens a session to one partition. Returns the session and the request's own reply.
    pub(crate) async fn open(
        table: &TableVersion,
        to: Destination,
        request: Request,
    ) -> Result<(Self, Reply), TableError> {
        match table.ask_holder(to, None, request).await? {
            (holder, Reply::Session { id, reply }) => Ok((Self::new(table, holder, id), *reply)),
            (_, other) => Err(other.unexpected()),
        }
    }

    /// Keeps the session open between requests, however far apart they are. `idle_limit` is the limit with which
    /// it was opened. The holder still closes it if this node stops or stays disconnected.
    pub(crate) fn kept_alive(mut self, idle_limit: Duration) -> Self {
        let (table, Holder { to, node }, session) = (self.table.clone(), self.holder.clone(), self.id);
        let keep_alive = async move {
            loop {
                sleep(idle_limit / KEEP_ALIVES_PER_LIMIT).await;
                drop(table.ask_holder(to.clone(), Some(node), Request::KeepAlive { session }).await);
            }
        };
        self.keep_alive_task = Handle::try_current().ok().map(|runtime| runtime.spawn(keep_alive));
        self
    }

    /// The node that holds the session.
    pub(crate) fn node(&self) -> Node {
        self.holder.node
    }

    /// Sends a request to the replica that has the session. The reply is `NoSession` if the session is lost.
    pub(crate) fn ask(&self, request: Request) -> Boxed<'static, Reply> {
        let asked = self.table.ask_holder(self.holder.to.clone(), Some(self.node()), request);
        Box::pin(async move { Ok(asked.await?.1) })
    }
}

impl Drop for RemoteSession {
    fn drop(&mut self) {
        if let Some(task) = &self.keep_alive_task {
            task.abort();
        }
        if self.table.router.sessions.close(self.id) {
            return;
        }
        // If the request cannot be delivered, the session is closed after its idle limit.
        if let Ok(runtime) = Handle::try_current() {
            drop(runtime.spawn(self.ask(Request::Close { session: self.id })));
        }
    }
}

impl Reply {
    /// The reply to a request that has opened a session and has no other result.
    pub(crate) fn opened(id: u64) -> Self {
        Self::Session { id, reply: Box::new(Self::Flag(true)) }
    }
}

impl LocalTable {
    /// Opens a session on this replica, and returns its ID.
    ///
    /// # Errors
    /// `Aborted` if the node has too many sessions.
    pub(crate) fn open_session<T: Any + Send + Sync>(
        &self,
        state: T,
        idle_limit: Duration,
    ) -> Result<u64, TableError> {
        self.router.sessions.open(Arc::new(state), Arc::downgrade(self.copy()), idle_limit)
    }

    /// Returns the state of a session that was opened on this replica.
    pub(crate) fn session<T: Any + Send + Sync>(&self, id: u64) -> Option<Arc<T>> {
        let replica = self.router.sessions.0.lock().get(&id)?.replica.clone();
        self.router.sessions.get(id).filter(|_| replica.as_ptr() == Arc::as_ptr(self.copy()))
    }
}

#[cfg(test)]
mod tests {
    use mnemon_store::SystemClock;

    use super::*;
    use crate::catalog::Catalog;
    use crate::schema::Schema;

    #[tokio::test(start_paused = true)]
    async fn a_session_ends_when_its_caller_is_silent_or_its_table_is_dropped() {
        let catalog = Catalog::local(Box::new(SystemClock));
        let table = catalog.admin().create(Schema::builder("t").build().unwrap()).await.unwrap();
        let other = catalog.admin().create(Schema::builder("other").build().unwrap()).await.unwrap();
        let limit = Duration::from_secs(10);
        let [used, silent] =
            [1_u8, 2].map(|state| table.local().unwrap().open_session(state, limit).unwrap());
        assert!(other.local().unwrap().session::<u8>(used).is_none());
        for _ in 0..2 {
            tokio::time::advance(limit / 2).await;
            catalog.maintenance().end_subscriptions();
            assert_eq!(table.local().unwrap().session::<u8>(used).as_deref(), Some(&1));
        }
        assert!(table.local().unwrap().session::<u8>(silent).is_none());
        catalog.admin().drop_table("t").await.unwrap();
        assert!(table.local().unwrap().session::<u8>(used).is_none());
    }
}
