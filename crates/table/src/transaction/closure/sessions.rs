//! Runs an attempt on this node's replicas, for a caller that sends it step by step.
//!
//! This version sends only the reads of read-only transactions. The other steps come from nodes at format level 18.

use std::collections::BTreeSet;
use std::time::Duration;

use mnemon_store::Commit;
use serde::{Deserialize, Serialize};

use super::{Transaction, TransactionOptions};
use crate::catalog::Catalog;
use crate::error::TableError;
use crate::local::LocalTable;
use crate::prepared::Prepared;
use crate::query::Query;
use crate::router::remote::{Read, Reply, Write};
use crate::router::row_stream::Sender;
use crate::table::Table;
use crate::transaction::cross_group::{CommitId, with_definitions};
use crate::transaction::{Stop, Turn};

/// How long an attempt is kept between steps. After a longer pause, the caller runs its closure again. The caller
/// of a read-only attempt keeps it alive.
pub(super) const IDLE_LIMIT: Duration = Duration::from_secs(60);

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
            || matches!(
                (self.session, &self.action),
                (StepSession::Open(_), Action::Read(_) | Action::Search(_) | Action::Open)
            ) && self.marks.is_empty()
    }
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) enum StepSession {
    New {
        read_only: bool,
        deadline_ms: u64,
    },
    Open(u64),
    /// Like `Open`, for an attempt with several sessions. The reply may be [`Reply::Advanced`].
    OneOfSeveral(u64),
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
    Commit {},
    /// Checks, after a read barrier, that the reads so far are still current.
    Validate,
    /// Closes the session, and returns its commit instead of submitting it.
    Export,
    /// Only opens the session.
    Open,
    /// Like `Commit`, and leaves a receipt.
    CommitAs(CommitId),
    /// Like `Request::OpenSearch`, on the snapshot of a read-only attempt. Needs format level 19.
    Search(Query),
}

impl LocalTable {
    /// Runs one step. Its reply is in a `Reply::Session`, even if it is an error, because a step that fails still
    /// adds to the read set. Any other reply means that the step has not run.
    pub(crate) async fn run_transaction_step(
        &self,
        step: &TransactionStep,
        epoch: u64,
    ) -> Result<Reply, TableError> {
        let (catalog, table) = (self.catalog()?, self.owner());
        let id = match step.session {
            StepSession::Open(id) | StepSession::OneOfSeveral(id) => id,
            StepSession::New { read_only, deadline_ms } => {
                let options = TransactionOptions { deadline_ms, read_only };
                let transaction = Transaction::begin(catalog.store(), options, Turn::of_closure(options));
                transaction.0.state.lock().is_served = true;
                transaction.join_group(&table).await?;
                self.check_exists()?;
                self.open_session(transaction, IDLE_LIMIT)?
            }
        };
        // The step may be for another table of the group than the one that opened the session.
        let Some(served) = self.router.sessions.get::<Transaction>(id) else { return Ok(Reply::NoSession) };
        match &step.action {
            Action::Read(_) | Action::Search(_) if table.may_have_moved() => {
                served.join_group(&table).await?
            }
            Action::Validate => self.read_barrier().await?,
            Action::Commit {} | Action::CommitAs(_) | Action::Export if !self.router.sessions.close(id) => {
                return Ok(Reply::NoSession);
            }
            _ => {}
        }
        served.mark(&step.marks);
        let clock = served.0.state.lock().attempt.replica.clock;
        let answer = match &step.action {
            Action::Read(read) => served.serve_read(&table, read).await,
            Action::Search(query) => Sender::open_search_in(&served, self, query),
            Action::Write(write) => served.serve_write(&table, write, epoch).await,
            Action::Commit {} => return served.serve_commit(&catalog).await,
            Action::CommitAs(id) => {
                served.set_commit_id(id.clone());
                return served.serve_commit(&catalog).await;
            }
            Action::Validate => served.reading(&table, |view, _| view.validate()).map(|()| Reply::Flag(true)),
            Action::Export => {
                return served.reading(&table, |view, _| {
                    let commit = Commit {
                        checks: view.attempt.checks(),
                        ops: view.attempt.writes(),
                        ..Commit::default()
                    };
                    Ok(Reply::Commit(with_definitions(commit, view.store)?.encode()?))
                });
            }
            Action::Open => served.reading(&table, |_, _| Ok(Reply::Flag(true))),
        };
        if matches!(answer, Err(TableError::Conflict)) {
            served.0.state.lock().report_conflict(&catalog);
        }
        let mut reply = answer.unwrap_or_else(|refused| Reply::Refused(catalog.router.remote_error(refused)));
        if matches!(step.session, StepSession::OneOfSeveral(_))
            && served.0.state.lock().attempt.replica.clock != clock
        {
            reply = Reply::Advanced(Box::new(reply));
        }
        Ok(Reply::Session { id, reply: Box::new(reply) })
    }
}

impl Transaction {
    fn mark(&self, marks: &[Mark]) {
        let attempt = &mut self.0.state.lock().attempt;
        for mark in marks {
            match *mark {
                Mark::Begin => _ = attempt.savepoint(),
                Mark::End { depth, rolls_back } => attempt.leave(depth, rolls_back),
            }
        }
    }

    /// Replies `false` if the caller must run its closure again.
    async fn serve_commit(&self, catalog: &Catalog) -> Result<Reply, TableError> {
        let Some(committing) = self.end(catalog, true, &mut BTreeSet::new()) else {
            return Ok(Reply::Flag(true));
        };
        match committing.await {
            Err(rejection) if matches!(rejection.stop(), Stop::Failed(_)) => Err(rejection.into_error()),
            committed => Ok(Reply::Flag(committed.is_ok())),
        }
    }

    async fn serve_read(&self, table: &Table, read: &Read) -> Result<Reply, TableError> {
        if !self.0.options.read_only {
            table.await_writers(read.key()).await?;
        }
        self.reading(table, |view, table| read.run(view, table))
    }

    async fn serve_write(&self, table: &Table, write: &Write, epoch: u64) -> Result<Reply, TableError> {
        let done = |()| Reply::Flag(true);
        match write {
            Write::Put { record, ttl_ms } => {
                self.write_with_ttl(table, Prepared::new(epoch, record.as_ref()), *ttl_ms).await.map(done)
            }
            Write::PutIf { .. } => Err(TableError::Unsupported {
                table: table.name(),
                cause: "a transaction has no conditional writes",
            }),
            Write::InsertNew(record) => {
                self.insert_new(table, Prepared::new(epoch, record.as_ref())).await.map(Reply::Flag)
            }
            Write::Delete(key) => self.delete(table, key).await.map(done),
            Write::DeleteObject(record) => {
                self.delete_object(table, Prepared::new(epoch, record.as_ref())).await.map(done)
            }
            Write::Count { key, attribute, by } => {
                self.update_counter(table, key, Prepared::new(epoch, *attribute), *by).await.map(Reply::Count)
            }
        }
    }
}
