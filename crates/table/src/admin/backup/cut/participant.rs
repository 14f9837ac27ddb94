//! The coordinator's handle of a cut's session on one node.

use std::sync::Arc;
use std::time::Duration;

use mnemon_store::StoreError;
use tokio::sync::oneshot;
use tokio::time::timeout;

use super::message::{Captured, Page, Reply, Request, Step, Wanted, decode, encode};
use crate::admin::Admin;
use crate::error::TableError;
use crate::router::row_stream::IDLE_LIMIT;
use crate::router::{Peer, Protocol};

/// How long a node may take for a step of the cut. This exceeds its own waits.
const STEP_TIMEOUT: Duration = Duration::from_secs(8);

/// A node that takes part in a cut. Dropping this closes its session.
#[derive(Debug)]
pub(super) struct Participant {
    pub(super) name: String,
    route: Route,
    session: u64,
    leads_groups: bool,
    _open: oneshot::Sender<()>,
}

#[derive(Clone, Debug)]
struct Route {
    admin: Arc<Admin>,
    /// `None` for the coordinator's own node.
    peer: Option<Peer>,
}

impl Route {
    /// Returns `None` if the node does not reply within `limit`.
    async fn ask(&self, request: Request, limit: Duration) -> Option<Reply> {
        let Some(peer) = &self.peer else {
            return timeout(limit, self.admin.run_cut_request(request)).await.ok();
        };
        decode(&timeout(limit, peer.send(Protocol::Cut, encode(request)?)).await.ok()?.ok()??)
    }

    async fn keep_open(self, session: u64, mut closed: oneshot::Receiver<()>) {
        while timeout(IDLE_LIMIT / 4, &mut closed).await.is_err() {
            self.ask(Request::InSession(session, Step::KeepAlive), STEP_TIMEOUT).await;
        }
        self.ask(Request::InSession(session, Step::Close), STEP_TIMEOUT).await;
    }
}

impl Participant {
    pub(super) async fn join(
        admin: Arc<Admin>,
        name: String,
        peer: Option<Peer>,
        wanted: Wanted,
    ) -> Option<Self> {
        let route = Route { admin, peer };
        let Reply::Opened { session, leads_groups } = route.ask(Request::Open(wanted), STEP_TIMEOUT).await?
        else {
            return None;
        };
        let (open, closed) = oneshot::channel();
        tokio::spawn(route.clone().keep_open(session, closed));
        Some(Self { name, route, session, leads_groups, _open: open })
    }

    /// A node that leads no group is not asked, so that a slow follower does not prolong the pause.
    pub(super) async fn hold(self) -> Option<Self> {
        (!self.leads_groups || matches!(self.ask(Step::Hold, STEP_TIMEOUT).await?, Reply::Done))
            .then_some(self)
    }

    pub(super) async fn release(self) -> Option<(Arc<Self>, Captured)> {
        let Reply::Captured(captured) = self.ask(Step::Release, STEP_TIMEOUT).await? else { return None };
        Some((Arc::new(self), captured))
    }

    /// Reads the next page of a piece of `table`.
    pub(super) async fn page(self: Arc<Self>, table: String, piece: usize) -> Result<Page, TableError> {
        match self.ask(Step::Page(piece), IDLE_LIMIT).await {
            Some(Reply::Page(page)) => Ok(page),
            Some(Reply::Refused(refusal)) => Err(self.route.admin.router.restore_error(refusal, &table)),
            _ => {
                let cause = format!(
                    "node {} stopped replying while table {table:?} was being read; retry",
                    self.name
                );
                Err(StoreError::NoQuorum(cause).into())
            }
        }
    }

    async fn ask(&self, step: Step, limit: Duration) -> Option<Reply> {
        self.route.ask(Request::InSession(self.session, step), limit).await
    }
}
