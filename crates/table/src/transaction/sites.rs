//! The sessions of an attempt, one for each replication group. They are opened once a step does not fit in the buffer.
//!
//! Invariant: there is one instant at which all reads so far were current. A step that opens a session or meets a
//! newer row moves that instant forward, so the other sessions are validated before its result is returned. A
//! read-only attempt cannot move it: its snapshots are opened together, under a lock.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use futures_util::future::{join_all, try_join_all};
use mnemon_control::FormatLevel;
use mnemon_store::{Commit, TableId};

use super::buffer::{Buffer, Step};
use super::cross_group::{CommitId, Coordinator, RowLock};
use super::run::TRANSFORMATION_PAUSE;
use super::serve::{Action, IDLE_LIMIT, Mark, StepSession, TransactionStep};
use crate::catalog::Catalog;
use crate::error::TableError;
use crate::prepared::Prepared;
use crate::router::Destination;
use crate::router::remote::{Holder, Node, RemoteSession, Reply, Request};
use crate::table::Table;
use crate::table_version::TableVersion;

type Replies = Vec<(Destination, Result<Reply, TableError>)>;

pub(super) struct Sites {
    catalog: Arc<Catalog>,
    settings: Settings,
    sites: Vec<Site>,
    /// The position in `sites` of each table or partition.
    homes: BTreeMap<Destination, usize>,
    /// The ID of each table's handle, which changes if the table moves or is repartitioned.
    handles: BTreeMap<String, TableId>,
    /// Whether a step is running. It stays set if the closure drops the step's future.
    is_in_flight: bool,
    /// Runs the steps until one needs a session.
    buffer: Option<Box<Buffer>>,
    /// Whether buffered steps have been taken, but not all repeated in sessions.
    has_lost_steps: bool,
}

/// The values that the steps of all sessions need.
struct Settings {
    read_only: bool,
    deadline_ms: u64,
    has_several_sites: bool,
    /// All starts and ends of nested transactions.
    marks: Vec<Mark>,
}

#[derive(Default)]
struct Site {
    /// `None` for an eventual partition.
    group: Option<u32>,
    session: Option<RemoteSession>,
    /// The router's count of schema changes before the session's latest read barrier. A partition that has arrived
    /// since then may still lack rows on the session's replica.
    schema_changes: Option<u64>,
    sent_marks: usize,
    /// Whether the current step has read a later state.
    has_advanced: bool,
}

impl Sites {
    /// `depth` is the number of nested transactions that are running.
    pub(super) fn new(catalog: Arc<Catalog>, read_only: bool, deadline_ms: u64, depth: usize) -> Self {
        // Requests encode numbers as `i64`.
        let (deadline_ms, marks) = (deadline_ms.min(u64::MAX >> 2), vec![Mark::Begin; depth]);
        let settings = Settings { read_only, deadline_ms, has_several_sites: false, marks };
        let (sites, homes, handles) = Default::default();
        let buffer = (!read_only && catalog.router.has_level(FormatLevel::POINT_READS)).then(Box::default);
        Self { catalog, settings, sites, homes, handles, is_in_flight: false, buffer, has_lost_steps: false }
    }

    /// Adds the first session, which is on this node and has already used `tables`.
    pub(super) fn adopt(&mut self, tables: &[Arc<Table>], session: u64) {
        debug_assert!(self.sites.is_empty(), "only the first session is adopted");
        self.buffer = None;
        let first = tables[0].first_version();
        let holder = Holder { to: Destination::whole(first.name()), node: Node::Own };
        let (session, sent_marks) =
            (Some(RemoteSession::new(first, holder, session)), self.settings.marks.len());
        self.sites.push(Site {
            group: self.catalog.router().group_of_id(first.id()),
            session,
            sent_marks,
            ..Site::default()
        });
        for table in tables {
            self.homes.insert(Destination::whole(table.name()), 0);
            self.handles.insert(table.name(), table.first_version().id());
        }
    }

    fn schema_changes(&self) -> Option<u64> {
        Some(self.catalog.router.schema_changes.load(Ordering::SeqCst))
    }

    /// Assigns a destination to a site, and returns the site's position.
    fn bind(&mut self, table: &TableVersion, to: &Destination) -> Result<usize, TableError> {
        let group = self.catalog.directory().raft_group(to);
        if table.is_transactional() && group.is_none() {
            return Err(TableError::Transforming(table.name()));
        }
        if self.sites.first().is_some_and(|first| first.group.and(group).is_none()) {
            return Err(TableError::CrossPartition(table.name()));
        }
        let site = self.sites.iter().position(|site| site.group == group).unwrap_or_else(|| {
            self.sites.push(Site { group, schema_changes: self.schema_changes(), ..Site::default() });
            self.sites.len() - 1
        });
        self.settings.has_several_sites = self.sites.len() > 1;
        debug_assert!(self.homes.get(to).is_none_or(|home| *home == site), "a destination keeps its site");
        self.homes.insert(to.clone(), site);
        Ok(site)
    }

    /// Runs the parts of one read or write, and returns their replies in the same order.
    pub(super) async fn run(
        &mut self,
        table: &TableVersion,
        parts: Prepared<Vec<(Destination, Action)>>,
        marks: Vec<Mark>,
    ) -> Result<Replies, TableError> {
        self.settings.marks.extend(marks);
        let has_moved = *self.handles.entry(table.name()).or_insert(table.id()) != table.id();
        if std::mem::replace(&mut self.is_in_flight, true) || has_moved {
            return Err(TableError::Conflict);
        }
        let mut replies = self.run_buffered_or_in_sessions(table, parts).await;
        if matches!(replies, Err(TableError::Transforming(_))) {
            tokio::time::sleep(TRANSFORMATION_PAUSE).await;
            replies = Err(TableError::Conflict);
        }
        self.is_in_flight = self.has_lost_steps || matches!(replies, Err(TableError::Conflict));
        replies
    }

    async fn run_buffered_or_in_sessions(
        &mut self,
        table: &TableVersion,
        mut parts: Prepared<Vec<(Destination, Action)>>,
    ) -> Result<Replies, TableError> {
        let (marks, epoch) = (&self.settings.marks, parts.schema_epoch);
        if let (Some(buffer), [(to, action)]) = (&mut self.buffer, &parts.value[..]) {
            match buffer.run(&self.catalog, table, to, Prepared::new(epoch, action), marks).await {
                Err(TableError::Transforming(_)) => {}
                reply => {
                    let (reply, (to, action)) = (reply?, parts.value.remove(0));
                    let (action, marks) = (Prepared::new(epoch, action), marks.len());
                    buffer.steps.push(Step { table: table.owner(), to: to.clone(), action, marks });
                    return Ok(vec![(to, Ok(reply))]);
                }
            }
        }
        if let Some(buffer) = self.buffer.take() {
            Box::pin(self.repeat_in_sessions(*buffer)).await?;
        }
        Box::pin(self.run_and_validate(table, parts)).await
    }

    /// Repeats the buffered steps, and checks that the sessions have seen the same rows.
    async fn repeat_in_sessions(&mut self, buffer: Buffer) -> Result<(), TableError> {
        self.has_lost_steps = true;
        let all_marks = std::mem::take(&mut self.settings.marks);
        let mut refusal = None;
        for Step { table, to, action, marks } in buffer.steps {
            self.settings.marks.extend_from_slice(&all_marks[self.settings.marks.len()..marks]);
            let parts = Prepared::new(action.schema_epoch, vec![(to, action.value)]);
            let replies = self.run_and_validate(table.first_version(), parts).await?;
            refusal = replies.into_iter().find_map(|(_, reply)| reply.err());
            if refusal.is_some() {
                break;
            }
        }
        self.settings.marks = all_marks;
        // A refusal may be due to a row that has changed.
        buffer.reads.validate(&self.catalog).await?;
        self.has_lost_steps = refusal.is_some();
        refusal.map_or(Ok(()), Err)
    }

    async fn run_and_validate(
        &mut self,
        table: &TableVersion,
        parts: Prepared<Vec<(Destination, Action)>>,
    ) -> Result<Replies, TableError> {
        let (mut has_new_home, mut may_lack_rows) = (false, false);
        for (to, _) in &parts.value {
            if !self.homes.contains_key(to) {
                let site = self.bind(table, to)?;
                has_new_home = true;
                may_lack_rows |= self.sites[site].session.is_some()
                    && self.sites[site].schema_changes != self.schema_changes();
            }
        }
        if may_lack_rows && !self.catalog.has_two_phase_commit() {
            return Err(TableError::Conflict);
        }
        if self.settings.has_several_sites || may_lack_rows {
            self.catalog.router.require_level(FormatLevel::TWO_PHASE_COMMIT).await?;
            if self.settings.read_only && has_new_home {
                return Err(TableError::Conflict);
            }
        }
        if may_lack_rows {
            self.validate(None).await?;
        }
        let replies = self.send(table, parts).await?;
        let mut advanced = (0..self.sites.len()).filter(|site| self.sites[*site].has_advanced);
        if let Some(first) = advanced.next() {
            self.validate(advanced.next().is_none().then_some(first)).await?;
        }
        Ok(replies)
    }

    /// Sends actions to their sites concurrently, and to each site in order.
    async fn send(
        &mut self,
        table: &TableVersion,
        parts: Prepared<Vec<(Destination, Action)>>,
    ) -> Result<Replies, TableError> {
        let mut queues = Vec::from_iter(self.sites.iter().map(|_| Vec::new()));
        for (position, (to, action)) in parts.value.into_iter().enumerate() {
            queues[self.homes[&to]].push((position, to, Prepared::new(parts.schema_epoch, action)));
        }
        let (settings, mut running) = (&self.settings, Vec::new());
        for (site, queue) in self.sites.iter_mut().zip(queues).filter(|(_, queue)| !queue.is_empty()) {
            running.push(async move {
                let mut replies = Vec::new();
                for (position, to, action) in queue {
                    let reply = site.step(settings, table, to.clone(), action).await;
                    let has_failed = reply.is_err();
                    replies.push((position, (to, reply)));
                    if has_failed {
                        break;
                    }
                }
                replies
            });
        }
        let replies: BTreeMap<_, _> = join_all(running).await.into_iter().flatten().collect();
        let checked = |(to, reply)| match reply {
            Err(retry @ (TableError::Conflict | TableError::Transforming(_))) => Err(retry),
            reply => Ok((to, reply)),
        };
        replies.into_values().map(checked).collect()
    }

    /// Checks that the reads of all sessions but `except` are still current.
    async fn validate(&mut self, except: Option<usize>) -> Result<(), TableError> {
        let (mut asked, schema_changes) = (Vec::new(), self.schema_changes());
        for (position, site) in self.sites.iter_mut().enumerate() {
            site.has_advanced = false;
            if let Some(session) = site.session.as_ref().filter(|_| Some(position) != except) {
                site.schema_changes = schema_changes;
                asked.push(session.ask(step(StepSession::Open(session.id), &[], Action::Validate)));
            }
        }
        let is_valid =
            |reply| matches!(reply, Ok(Reply::Session { reply, .. }) if matches!(*reply, Reply::Flag(true)));
        if join_all(asked).await.into_iter().all(is_valid) { Ok(()) } else { Err(TableError::Conflict) }
    }

    /// Opens a snapshot in each group of these tables, while their writers wait.
    pub(super) async fn open_together(&mut self, tables: &[Arc<Table>]) -> Result<(), TableError> {
        let mut firsts = BTreeMap::new();
        for table in tables.iter().filter(|table| table.is_transactional()) {
            let version: &TableVersion = table;
            self.handles.insert(version.name(), version.id());
            for to in version.destinations() {
                firsts.entry(self.bind(version, &to)?).or_insert((version, to));
            }
        }
        let locks = self.homes.keys().map(|to| RowLock::new(to.clone(), None)).collect();
        let (locked, mut opening) = (Coordinator::lock(self.catalog.clone(), locks).await?, Vec::new());
        for (site, (table, to)) in self.sites.iter_mut().zip(firsts.into_values()) {
            opening.push(site.step(&self.settings, table, to, Action::Open.into()));
        }
        try_join_all(opening).await?;
        self.sites.iter_mut().for_each(|site| site.has_advanced = false);
        let has_moved = self
            .homes
            .iter()
            .any(|(to, site)| self.catalog.directory().raft_group(to) != self.sites[*site].group);
        if locked.unlock().await && !has_moved { Ok(()) } else { Err(TableError::Conflict) }
    }

    /// Commits the writes of the buffer or of all sessions. `locks` is the coordinator that has locked the attempt's rows.
    pub(super) async fn commit(
        mut self,
        marks: Vec<Mark>,
        locks: Option<Coordinator>,
        id: Option<Box<CommitId>>,
    ) -> Result<(), TableError> {
        if self.is_in_flight {
            return Err(TableError::Conflict);
        }
        self.settings.marks.extend(marks);
        if let Some(mut buffer) = self.buffer.take() {
            match buffer.commit(&self.catalog, &self.settings.marks).await {
                Err(TableError::Transforming(_)) => Box::pin(self.repeat_in_sessions(*buffer)).await?,
                commit => return self.coordinate(commit?, locks, id).await,
            }
        }
        self.sites.retain(|site| site.session.is_some());
        let mut sites = std::mem::take(&mut self.sites);
        if sites.len() == 1 && locks.is_none() {
            return self.commit_in_session(sites.remove(0), id).await;
        }
        let exports =
            Vec::from_iter(sites.into_iter().map(|site| site.finish(&self.settings, Action::Export)));
        let (replies, mut commit) = (join_all(exports).await, Commit::default());
        for reply in &replies {
            let part = match reply {
                Ok(Reply::Commit(part)) => Commit::decode(part)?,
                Ok(other) => return Err(other.unexpected()),
                Err(TableError::OutcomeUnknown(_)) => return Err(TableError::Conflict),
                Err(error) => return Err(error.clone()),
            };
            commit.checks.extend(part.checks);
            commit.ops.extend(part.ops);
        }
        self.coordinate(commit, locks, id).await
    }

    /// Lets the only session commit. If its reply is lost, the group's receipts show the outcome. With `id`, the
    /// client looks for those itself.
    async fn commit_in_session(&self, site: Site, id: Option<Box<CommitId>>) -> Result<(), TableError> {
        let group =
            site.group.filter(|_| id.is_none() && self.catalog.router.has_level(FormatLevel::COMMIT_IDS));
        let message = group.and_then(|group| self.catalog.track_message(group));
        let own_id = message
            .as_ref()
            .map(|of| CommitId { request: of.request(0), groups: group.into_iter().collect() });
        let action = id.map(|id| *id).or(own_id).map_or(Action::Commit {}, Action::CommitAs);
        match (site.finish(&self.settings, action).await, message) {
            (Ok(Reply::Flag(true)), _) => Ok(()),
            (Ok(other), _) => Err(other.unexpected()),
            (Err(unknown @ TableError::OutcomeUnknown(_)), Some(message)) => {
                let was_applied = self.catalog.was_applied(&message, 0).await.ok_or(unknown)?;
                was_applied.then_some(()).ok_or(TableError::Conflict)
            }
            (Err(error), _) => Err(error),
        }
    }

    async fn coordinate(
        self,
        mut commit: Commit<'_>,
        locks: Option<Coordinator>,
        id: Option<Box<CommitId>>,
    ) -> Result<(), TableError> {
        let mut tables = Vec::new();
        for name in
            self.handles.keys().filter(|name| self.catalog.directory().partitioned_table(name).is_some())
        {
            tables.push(self.catalog.get(name)?);
        }
        let coordinator = locks.unwrap_or_else(|| Coordinator::new(self.catalog));
        let mut coordinator = coordinator.claim_unique_values(tables, &mut commit, &mut Vec::new()).await?;
        coordinator.commit_id = id;
        coordinator.commit(commit).await
    }
}

fn step(session: StepSession, marks: &[Mark], action: Action) -> Request {
    Request::Transaction(TransactionStep { session, marks: marks.to_vec(), action })
}

impl Site {
    /// Runs the action that ends the session.
    async fn finish(self, settings: &Settings, action: Action) -> Result<Reply, TableError> {
        let session = self.session.ok_or(TableError::Conflict)?;
        let request = step(StepSession::Open(session.id), &settings.marks[self.sent_marks..], action);
        match session.finish(request).await {
            // The next attempt finds out whether the table was dropped or has moved.
            Ok(Reply::Flag(false) | Reply::NoSession | Reply::OtherSchema { .. })
            | Err(TableError::NoTable(_)) => Err(TableError::Conflict),
            reply => reply,
        }
    }

    /// Runs one action, and opens the session if it is the first.
    async fn step(
        &mut self,
        settings: &Settings,
        table: &TableVersion,
        to: Destination,
        action: Prepared<Action>,
    ) -> Result<Reply, TableError> {
        table.check_epoch(action.schema_epoch).map_err(|_| TableError::Conflict)?;
        let session = match &self.session {
            None => StepSession::New { read_only: settings.read_only, deadline_ms: settings.deadline_ms },
            Some(session) if settings.has_several_sites => StepSession::OneOfSeveral(session.id),
            Some(session) => StepSession::Open(session.id),
        };
        let request = step(session, &settings.marks[self.sent_marks..], action.value);
        let (holder, id, mut reply) = match table
            .ask_holder(to, self.session.as_ref().map(RemoteSession::node), request)
            .await
        {
            Ok((holder, Reply::Session { id, reply })) => (holder, id, *reply),
            Ok(_) | Err(TableError::OutcomeUnknown(_)) => return Err(TableError::Transforming(table.name())),
            Err(rejected) => return Err(rejected),
        };
        self.sent_marks = settings.marks.len();
        self.session.get_or_insert_with(|| {
            self.has_advanced = true;
            let session = RemoteSession::new(table, holder, id);
            if settings.read_only { session.kept_alive(IDLE_LIMIT) } else { session }
        });
        if let Reply::Advanced(inner) = reply {
            (self.has_advanced, reply) = (true, *inner);
        }
        match reply {
            Reply::Refused(refusal) => Err(refusal.into_error(table.name(), &table.router.causes)),
            reply => Ok(reply),
        }
    }
}
