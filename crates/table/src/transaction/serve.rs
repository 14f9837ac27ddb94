//! Runs the attempt of a transaction on this node's replicas, for a caller that sends it step by step.

use std::time::Duration;

use parking_lot::Mutex;

use super::Transaction;
use super::attempt::Savepoint;
use super::remote::{Action, Mark, StepSession, TransactionStep};
use crate::error::TableError;
use crate::prepared::Prepared;
use crate::remote::{Reply, Write};
use crate::table::Table;
use crate::table_version::TableVersion;

/// How long an attempt is kept between steps. After a longer pause, the caller runs its closure again. The caller
/// of a read-only attempt keeps it alive.
pub(super) const IDLE_LIMIT: Duration = Duration::from_secs(60);

/// The session of an attempt.
struct ServedAttempt {
    transaction: Transaction,
    /// The nested transactions that are running, outermost first.
    savepoints: Mutex<Vec<Savepoint>>,
}

impl TableVersion {
    /// Runs one step. Its reply is in a `Reply::Session`, even if it is an error, because a step that fails still
    /// adds to the read set. Any other reply means that the step has not run.
    pub(crate) async fn run_transaction_step(
        &self,
        step: &TransactionStep,
        epoch: u64,
    ) -> Result<Reply, TableError> {
        let (catalog, table) = (self.catalog()?, self.owner());
        let id = match step.session {
            StepSession::Open(id) => id,
            StepSession::New { read_only, deadline_ms } => {
                let transaction = Transaction::begin(catalog.store(), read_only, deadline_ms);
                transaction.join_group(&table).await?;
                self.check_exists()?;
                self.open_session(ServedAttempt { transaction, savepoints: Mutex::default() }, IDLE_LIMIT)?
            }
        };
        // The step may be for another table of the group than the one that opened the session.
        let Some(served) = self.router.sessions.get::<ServedAttempt>(id) else { return Ok(Reply::NoSession) };
        if table.may_have_moved() && matches!(step.action, Action::Read(_)) {
            served.transaction.join_group(&table).await?;
        }
        served.mark(&step.marks);
        let answer = match &step.action {
            Action::Read(read) => served.transaction.reading(&table, |view, table| read.run(view, table)),
            Action::Write(write) => served.write(&table, write, epoch).await,
            Action::Commit { turn } if self.router.sessions.close(id) => {
                return catalog.commit_attempt(&served.transaction, *turn).await.map(Reply::Flag);
            }
            Action::Commit { .. } => return Ok(Reply::NoSession),
        };
        let reply = match answer {
            // The caller has checked the group, so a table has moved during the attempt.
            Err(TableError::CrossGroup(_)) => Reply::Refused(TableError::Conflict.into()),
            answer => answer.unwrap_or_else(|refused| Reply::Refused(refused.into())),
        };
        Ok(Reply::Session { id, reply: Box::new(reply) })
    }
}

impl ServedAttempt {
    fn mark(&self, marks: &[Mark]) {
        let (mut savepoints, mut attempt) = (self.savepoints.lock(), self.transaction.0.attempt.lock());
        for mark in marks {
            match *mark {
                Mark::Begin => savepoints.push(attempt.savepoint()),
                Mark::End { depth, rolls_back } => {
                    while savepoints.len() > depth
                        && let Some(savepoint) = savepoints.pop()
                    {
                        attempt.leave(savepoint, rolls_back);
                    }
                }
            }
        }
    }

    async fn write(&self, table: &Table, write: &Write, epoch: u64) -> Result<Reply, TableError> {
        let (transaction, done) = (&self.transaction, |()| Reply::Flag(true));
        match write {
            Write::Put { record, ttl_ms } => transaction
                .write_with_ttl(table, Prepared::new(epoch, record.as_ref()), *ttl_ms)
                .await
                .map(done),
            Write::PutIf { .. } => Err(TableError::Unsupported {
                table: table.name(),
                cause: "a transaction has no conditional writes",
            }),
            Write::InsertNew(record) => {
                transaction.insert_new(table, Prepared::new(epoch, record.as_ref())).await.map(Reply::Flag)
            }
            Write::Delete(key) => transaction.delete(table, key).await.map(done),
            Write::DeleteObject(record) => {
                transaction.delete_object(table, Prepared::new(epoch, record.as_ref())).await.map(done)
            }
            Write::Count { key, attribute, by } => transaction
                .update_counter(table, key, Prepared::new(epoch, *attribute), *by)
                .await
                .map(Reply::Count),
        }
    }
}
