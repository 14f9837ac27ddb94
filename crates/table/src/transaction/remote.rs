//! Transactions on remote and partitioned tables. The attempt runs in a session on a node that has the rows
//! (`serve.rs`), and each read or write is one request to that node. A transaction therefore behaves as it does on
//! a local replica, and its cost is linear in its size.
//!
//! Invariants: if the session is lost, or a step has an unknown outcome, the attempt conflicts and the closure runs
//! again. A transaction uses exactly one partition, even if several happen to be on the same node, so that it keeps
//! working after partitions move.

use std::collections::BTreeMap;
use std::sync::Arc;

use mnemon_store::TableId;
use mnemon_store::group::GROUPS_MAX;
use serde::{Deserialize, Serialize};

use super::remote_turn::AttemptSite;
use super::retry::Touched;
use super::retry_queues::ContestedRow;
use super::run::TRANSFORMATION_PAUSE;
use super::serve::IDLE_LIMIT;
use super::{Attempt, Phase, Transaction};
use crate::boxed::Boxed;
use crate::error::TableError;
use crate::prepared::Prepared;
use crate::remote::{Holder, Node, Read, RemoteSession, Reply, Request, Write};
use crate::router::Destination;
use crate::table::Table;
use crate::table_version::TableVersion;

/// One request of an attempt.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct TransactionStep {
    pub(super) session: StepSession,
    /// The nested transactions that have begun or ended since the last step.
    pub(super) marks: Vec<Mark>,
    pub(super) action: Action,
}

impl TransactionStep {
    /// Whether the step is safe to repeat: it opens a new session each time, or it only reads.
    pub(crate) fn is_repeatable(&self) -> bool {
        matches!(self.session, StepSession::New { .. })
            || matches!(self.action, Action::Read(_)) && self.marks.is_empty()
    }
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) enum StepSession {
    New { read_only: bool, deadline_ms: u64 },
    Open(u64),
}

/// The start or end of a nested transaction.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) enum Mark {
    Begin,
    End { depth: usize, rolls_back: bool },
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Action {
    Read(Read),
    Write(Write),
    /// `turn` is the session of the transaction's turn in the retry queues, if it has one.
    Commit {
        turn: Option<u64>,
    },
}

/// Builds an action, which is needed only if the table is remote.
type PrepareAction<'p> = dyn Fn() -> Result<Prepared<Action>, TableError> + Sync + 'p;

/// The caller's state of an attempt that runs elsewhere.
pub(crate) struct RemoteAttempt {
    /// The first table that the attempt used, with its partition and its group at that time.
    table: Arc<Table>,
    to: Destination,
    group: Option<u32>,
    session: Option<RemoteSession>,
    pub(super) marks: Vec<Mark>,
    touched: Vec<ContestedRow>,
    /// See [`AttemptSite::names`].
    names: BTreeMap<TableId, String>,
    has_writes: bool,
    /// Whether a step has been sent and has no reply. It stays set if the closure drops the step's future.
    is_in_flight: bool,
    /// Held during a step, so that concurrent steps run one after another.
    turn: Arc<tokio::sync::Mutex<()>>,
}

fn group_of(table: &TableVersion) -> Option<u32> {
    table.remote.as_ref().map(crate::remote::Remote::group)
}

impl RemoteAttempt {
    fn new(table: &TableVersion, to: Destination, depth: usize) -> Self {
        Self {
            table: table.owner(),
            to,
            group: group_of(table),
            session: None,
            marks: vec![Mark::Begin; depth],
            touched: Vec::new(),
            names: BTreeMap::new(),
            has_writes: false,
            is_in_flight: false,
            turn: Arc::default(),
        }
    }

    /// Whether the attempt may use this partition or table.
    fn covers(&self, table: &TableVersion, to: &Destination) -> bool {
        if self.to.is_partition() || to.is_partition() {
            self.to == *to
        } else {
            self.group == group_of(table)
        }
    }

    fn has_moved(&self) -> bool {
        self.table.first_version().has_gone_on() || group_of(&self.table) != self.group
    }

    /// The rows that the attempt has used. The replica does not report which of them has changed.
    pub(super) fn touched(&mut self) -> Touched {
        let (all, names) = (std::mem::take(&mut self.touched), std::mem::take(&mut self.names));
        let site = AttemptSite { table: self.table.clone(), to: self.to.clone(), names };
        Touched { conflicted_on: all.first().cloned(), all, site: Some(site) }
    }

    /// Closes the session, after committing its writes if `commits` is set. Returns the commit, if there is one.
    /// Its result is `false` if the attempt must be repeated.
    pub(super) fn end(&mut self, commits: bool, turn: Option<u64>) -> Option<Boxed<'static, bool>> {
        let session = self.session.take();
        if !commits || !self.has_writes {
            return None;
        }
        if self.is_in_flight {
            return Some(Box::pin(std::future::ready(Ok(false))));
        }
        let (session, marks) = (session?, std::mem::take(&mut self.marks));
        let step = TransactionStep {
            session: StepSession::Open(session.id),
            marks,
            action: Action::Commit { turn },
        };
        let committed = session.finish(Request::Transaction(step));
        Some(Box::pin(async move {
            match committed.await {
                Ok(Reply::Flag(is_applied)) => Ok(is_applied),
                // The next attempt finds out whether the table was dropped or has moved.
                Ok(Reply::NoSession | Reply::OtherSchema { .. }) | Err(TableError::NoTable(_)) => Ok(false),
                Err(TableError::Transforming(_)) => {
                    tokio::time::sleep(TRANSFORMATION_PAUSE).await;
                    Ok(false)
                }
                other => Err(other?.unexpected()),
            }
        }))
    }
}

impl Transaction {
    /// Runs an action on a node that has the table's rows. If that is this node, binds the transaction to their
    /// group instead, and returns `None`.
    #[cold]
    pub(super) fn run_elsewhere<'t>(
        &'t self,
        table: &'t Table,
        prepare: &'t PrepareAction<'t>,
    ) -> Boxed<'t, Option<Reply>> {
        Box::pin(async move {
            let version: &TableVersion = table;
            if !version.is_remote() {
                return self.join_group(table).await.map(|()| None);
            }
            if version.store().catalog_id() != self.0.catalog {
                return Err(TableError::CrossGroup(version.name()));
            }
            let Prepared { value: action, schema_epoch } = prepare()?;
            let to = version.destination_of(&action)?;
            let turn = self.0.attempt.lock().bind(table, version, &to)?;
            let _turn = turn.lock().await;
            let (step, node) = self.begin_step(version, Prepared::new(schema_epoch, action))?;
            let marks = step.marks.len();
            let reply = version.ask_holder(to, node, Request::Transaction(step)).await;
            if version.is_dropped() {
                return Err(TableError::NoTable(version.name()));
            }
            let answer = self.0.attempt.lock().end_step(version, marks, reply);
            if matches!(answer, Err(TableError::Conflict)) {
                tokio::time::sleep(TRANSFORMATION_PAUSE).await;
            }
            answer.map(Some)
        })
    }

    /// Returns the step, and the node that holds its session, if it is open.
    fn begin_step(
        &self,
        table: &TableVersion,
        action: Prepared<Action>,
    ) -> Result<(TransactionStep, Option<Node>), TableError> {
        let mut attempt = self.0.attempt.lock();
        attempt.check_running()?;
        let is_outdated = table.copy().check_epoch(action.schema_epoch).is_err();
        let Some(remote) = attempt.remote.as_mut().filter(|remote| !remote.is_in_flight && !is_outdated)
        else {
            return Err(attempt.mark_conflict(table.id(), None));
        };
        let key = match &action.value {
            Action::Read(Read::Lookup(key)) => Some(table.key_bytes(key)),
            Action::Write(write) => Some(table.key_of(write)),
            Action::Read(_) | Action::Commit { .. } => None,
        };
        remote.touched.push((table.id(), key.map(Into::into)));
        remote.has_writes |= matches!(action.value, Action::Write(_));
        remote.is_in_flight = true;
        // Requests encode numbers as `i64`.
        let new = StepSession::New {
            read_only: self.0.read_only,
            deadline_ms: self.0.deadline_ms.min(u64::MAX >> 2),
        };
        let session = remote.session.as_ref().map_or(new, |session| StepSession::Open(session.id));
        let step = TransactionStep { session, marks: remote.marks.clone(), action: action.value };
        Ok((step, remote.session.as_ref().map(RemoteSession::node)))
    }

    /// The error for a table outside the transaction's replication group: `CrossGroup`, or `Conflict` if the
    /// table moved to another group during this attempt.
    #[cold]
    pub(super) fn cross_group_error(&self, table: &Table) -> TableError {
        let mut attempt = self.0.attempt.lock();
        if attempt.phase == Phase::Ended || table.store().catalog_id() != self.0.catalog {
            return TableError::CrossGroup(table.name());
        }
        // An attempt that has used no table was just bound to this table's group, so the table must have
        // moved since.
        if attempt.is_unused() {
            attempt.mark_conflict(table.id(), None)
        } else {
            attempt.refuse_other_place(table)
        }
    }
}

impl TableVersion {
    fn destination_of(&self, action: &Action) -> Result<Destination, TableError> {
        let Some(of) = self.partitions() else { return Ok(Destination::whole(self.name())) };
        Ok(of.destination(match action {
            Action::Read(read) => self.partition_of_read(of, read)?,
            Action::Write(write) => of.of_key_bytes(&self.key_of(write)),
            Action::Commit { .. } => 0,
        }))
    }
}

impl Attempt {
    /// Binds the attempt to a partition or a remote group, or checks that it is bound there. Returns the lock that
    /// orders its steps.
    fn bind(
        &mut self,
        table: &Table,
        version: &TableVersion,
        to: &Destination,
    ) -> Result<Arc<tokio::sync::Mutex<()>>, TableError> {
        self.check_running()?;
        if self.is_unused() {
            self.remote = Some(Box::new(RemoteAttempt::new(version, to.clone(), self.depth)));
        }
        match &mut self.remote {
            Some(remote) if remote.covers(version, to) => {
                remote.names.entry(version.id()).or_insert_with(|| to.name().to_owned());
                Ok(remote.turn.clone())
            }
            _ => Err(self.refuse_other_place(table)),
        }
    }

    /// Records the reply to a step that carried `marks` marks.
    fn end_step(
        &mut self,
        table: &TableVersion,
        marks: usize,
        reply: Result<(Holder, Reply), TableError>,
    ) -> Result<Reply, TableError> {
        let is_read_only = self.is_read_only();
        let Some(remote) = &mut self.remote else { return Err(TableError::NoTransaction) };
        remote.is_in_flight = false;
        let answer = match reply {
            Ok((holder, Reply::Session { id, reply })) => {
                remote.session.get_or_insert_with(|| {
                    let session = RemoteSession::new(table, holder, id);
                    if is_read_only { session.kept_alive(IDLE_LIMIT) } else { session }
                });
                remote.marks.drain(..marks.min(remote.marks.len()));
                match *reply {
                    Reply::Refused(refusal) => Err(refusal.into_error(table.name(), &table.router.causes)),
                    reply => Ok(reply),
                }
            }
            Ok(_) | Err(TableError::OutcomeUnknown(_) | TableError::Transforming(_)) => {
                Err(TableError::Conflict)
            }
            Err(rejected) => Err(rejected),
        };
        self.check_running()?;
        match answer {
            Err(TableError::Conflict) => Err(self.mark_conflict(table.id(), None)),
            answer => answer,
        }
    }

    /// The error for a table that is not where the attempt's other tables are. It is a conflict if a move during
    /// the attempt has caused that.
    #[cold]
    pub(super) fn refuse_other_place(&mut self, table: &Table) -> TableError {
        let lasting_ids = [table.first_version().lasting_id(), table.lasting_id()];
        let group = group_of(table).filter(|_| table.partitions().is_none()).map(|group| group % GROUPS_MAX);
        let has_moved = self.remote.as_ref().is_some_and(|remote| remote.has_moved())
            || self.schemas.iter().any(|noted| {
                lasting_ids.contains(&noted.lasting) && noted.table != table.id()
                    || group.is_some() && noted.table.group() == group
            });
        if has_moved {
            self.mark_conflict(table.id(), None)
        } else if table.partitions().is_some() || self.remote.as_ref().is_some_and(|of| of.to.is_partition())
        {
            TableError::CrossPartition(table.name())
        } else {
            TableError::CrossGroup(table.name())
        }
    }
}
