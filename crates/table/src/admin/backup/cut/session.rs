//! One node's part in a cut: it holds the groups that it leads, and serves the resulting snapshots.
//!
//! A piece is reported only if its handle and schema were the same before and after its snapshot.

use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::future::{BoxFuture, join_all};
use mnemon_store::group::WriteHold;
use mnemon_store::{Group, Snapshot, StoreError};
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::timeout;

use super::message::{Captured, CapturedPiece, Page, Reply, Request, Step, Wanted, decode, encode};
use crate::admin::Admin;
use crate::directory::definition;
use crate::error::TableError;
use crate::router::row_stream::{IDLE_LIMIT, SNAPSHOT_TTL_MS, Sender};
use crate::schema::Schema;
use crate::table::Table;

/// How long a step waits for one group or for the disk. The node's other pieces are still reported.
const WAIT_LIMIT: Duration = Duration::from_secs(5);

#[derive(Default)]
struct Session {
    /// The groups that this node leads, until they are released.
    led: Vec<LedGroup>,
    /// Delays this node's commits over several groups, until the release.
    _paused: Option<oneshot::Sender<()>>,
    /// The eventual and local tables, until the release.
    unheld: Vec<Candidate>,
    /// The captured pieces. Each is dropped after its last page, which frees its snapshot.
    streams: Vec<Option<(Arc<Table>, Sender)>>,
}

struct LedGroup {
    group: Arc<dyn Group>,
    tables: Vec<Candidate>,
    hold: Option<Box<dyn WriteHold>>,
}

/// A table or partition as it was before its snapshot.
struct Candidate {
    table: Arc<Table>,
    schema: Arc<Schema>,
    shape: u32,
    /// Changes when a restore locks or unlocks the table.
    version: u64,
}

type Snapshots = Vec<(Candidate, Arc<Snapshot>)>;

impl Candidate {
    fn new(table: Arc<Table>) -> Self {
        let (shape, schema) = (table.shape(), Arc::clone(&table.schema()));
        Self { version: table.schema_version(), table, schema, shape }
    }

    fn is_local(&self) -> bool {
        !self.table.first_version().id().is_shared()
    }

    fn is_unchanged(&self, admin: &Admin) -> bool {
        let table = self.table.first_version();
        // The shape is odd while the records are being rewritten.
        let has_schema =
            self.shape.is_multiple_of(2) && table.shape() == self.shape && **table.schema() == *self.schema;
        // A replicated table may be locked for a move, which does not change its rows.
        let is_locked = admin.is_locked_without_fence(table) || self.is_local() && table.is_write_locked();
        has_schema
            && !is_locked
            && table.schema_version() == self.version
            && table.check_exists().is_ok()
            && table.is_in_store()
            && !table.has_gone_on()
    }
}

impl Admin {
    /// Runs a request from the coordinator of a cut, and returns the encoded reply.
    pub fn serve_cut<'f>(&'f self, request: &'f [u8]) -> BoxFuture<'f, Option<Vec<u8>>> {
        Box::pin(async move { encode(Box::pin(self.run_cut_request(decode(request)?)).await) })
    }

    pub(super) async fn run_cut_request(&self, request: Request) -> Reply {
        let reply = match request {
            Request::Open(wanted) => self.open_cut_session(wanted).await,
            Request::InSession(session, step) => self.run_cut_step(session, step).await,
        };
        reply.unwrap_or_else(|cause| Reply::Refused(cause.into()))
    }

    async fn open_cut_session(&self, Wanted { pieces, local }: Wanted) -> Result<Reply, TableError> {
        self.router.moves.agreed().await?;
        let mut session = Session { _paused: self.router.coordinators.pause().await, ..Session::default() };
        let shared =
            pieces.iter().flat_map(|name| self.directory().replica(name)).map(|table| table.newest_handle());
        for table in shared.filter(|table| table.is_shared() && !table.is_remote()) {
            let Some(group) = self.groups().of_store(table.store()) else { continue };
            if table.schema().is_eventual() && !self.directory().awaits_groups() && !group.awaits_first_rows()
            {
                session.unheld.push(Candidate::new(table));
            } else if group.is_leader() {
                match session.led.iter_mut().find(|led| Arc::ptr_eq(&led.group, &group)) {
                    Some(led) => led.tables.push(Candidate::new(table)),
                    None => {
                        session.led.push(LedGroup { group, tables: vec![Candidate::new(table)], hold: None })
                    }
                }
            }
        }
        let is_wanted = |table: &Arc<Table>| {
            !table.is_shared() && local.as_ref().is_none_or(|names| names.contains(&table.name()))
        };
        session.unheld.extend(
            self.directory()
                .tables_here()
                .iter()
                .map(Table::newest_handle)
                .filter(is_wanted)
                .map(Candidate::new),
        );
        let leads_groups = !session.led.is_empty();
        let session = self.router.sessions.open(Arc::new(Mutex::new(session)), Weak::new(), IDLE_LIMIT)?;
        Ok(Reply::Opened { session, leads_groups })
    }

    async fn run_cut_step(&self, id: u64, step: Step) -> Result<Reply, TableError> {
        let session = self.router.sessions.get::<Mutex<Session>>(id).ok_or_else(closed)?;
        match step {
            Step::Hold => {
                for led in &mut session.lock().led {
                    led.hold = led.group.clone().hold_writes(SNAPSHOT_TTL_MS);
                }
            }
            Step::Release => return self.capture(&session).await.map(Reply::Captured),
            // A disk-only table reads its pages from disk.
            Step::Page(piece) => {
                let page = mnemon_platform::spawn_blocking(move || next_page(&session, piece)).await;
                return page.map_err(|_| closed())?.map(Reply::Page);
            }
            Step::KeepAlive => {}
            Step::Close => drop(self.router.sessions.close(id)),
        }
        Ok(Reply::Done)
    }

    async fn capture(&self, session: &Mutex<Session>) -> Result<Captured, TableError> {
        let Session { led, unheld, .. } = std::mem::take(&mut *session.lock());
        let held = join_all(Vec::from_iter(led.into_iter().map(LedGroup::release)));
        let local = Arc::new(self.local.store().snapshot(SNAPSHOT_TTL_MS));
        let snapshot_of = |of: &Candidate| match of.is_local() {
            true => local.clone(),
            false => Arc::new(of.table.first_version().store().snapshot(SNAPSHOT_TTL_MS)),
        };
        let snapshots: Vec<_> = unheld.iter().map(snapshot_of).collect();
        // A backup must not contain commits that a crash could still undo.
        let (held, synced) = tokio::join!(held, timeout(WAIT_LIMIT, self.local.store().all_synced()));
        let is_synced = matches!(synced, Ok(Ok(())));

        let (mut pieces, mut unreadable, mut session) = (Vec::new(), Vec::new(), session.lock());
        for (of, snapshot) in held.into_iter().flatten().flatten().chain(unheld.into_iter().zip(snapshots)) {
            let is_local = of.is_local();
            if of.is_unchanged(self) && (!is_local || is_synced) {
                let is_unused = is_local
                    && of.table.is_database()
                    && of.table.here().is_some_and(|rows| rows.size() == 0)
                    && of.table.pages(&snapshot).all(|page| page.is_ok_and(|rows| rows.is_empty()));
                pieces.push(CapturedPiece { definition: definition(&of.schema)?, is_local, is_unused });
                session.streams.push((!is_unused).then(|| (of.table, Sender::of_snapshot(snapshot))));
            } else if is_local {
                unreadable.push(of.schema.name().to_owned());
            }
        }
        Ok(Captured { pieces, unreadable })
    }
}

impl LedGroup {
    /// Releases the hold without waiting to be polled.
    fn release(self) -> impl Future<Output = Option<Snapshots>> {
        let (released, tables) = (self.hold.map(WriteHold::release), self.tables);
        async move {
            let snapshot = Arc::new(timeout(WAIT_LIMIT, released?).await.ok()??);
            Some(tables.into_iter().map(|table| (table, snapshot.clone())).collect())
        }
    }
}

fn next_page(session: &Mutex<Session>, piece: usize) -> Result<Page, TableError> {
    let (table, mut sender) =
        session.lock().streams.get_mut(piece).and_then(Option::take).ok_or_else(closed)?;
    let (bytes, is_last) = sender.take_page(table.first_version().local()?)?;
    if !is_last && let Some(stream) = session.lock().streams.get_mut(piece) {
        *stream = Some((table, sender));
    }
    Ok(Page { bytes, is_last })
}

fn closed() -> TableError {
    StoreError::SnapshotExpired("the node that had the snapshot has restarted or closed it").into()
}
