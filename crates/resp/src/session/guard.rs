//! Optimistic execution of plans that depend on rows: read, decide, commit if nothing has changed, otherwise
//! retry. On a replicated database, the retries share commits (see [`batch`](crate::script::batch)).

use std::borrow::Cow;
use std::sync::Arc;

use mnemon_store::{Applied, Check, CommitResult, Overlay, Row, TableId, TableOp};
use mnemon_table::{Catalog, Table, TableError};

use super::batching::Batchable;
use super::{Execution, Session, TrackedCall};
use crate::answer::Answer;
use crate::command::{Command, Decide, DecideAcross, Decision, FinishMany, TableKey, find, flag};
use crate::error_reply;
use crate::failure::Failure;
use crate::protocol::Args;
use crate::routing::run_across_groups;
use crate::script::run::Work;

/// Number of attempts before a command starts yielding to other clients between attempts.
const ATTEMPTS_BEFORE_YIELD: usize = 8;
/// Maximum number of conflicting attempts before a command fails.
pub(super) const MAX_ATTEMPTS: usize = 1_000;

/// A guarded command as the work of a batch.
const PLANNED: Work = Work::Steps(|workspace, args| workspace.run_planned(args));

/// The reply after too many conflicts.
pub(crate) fn too_many_conflicts() -> Answer {
    let text = "ABORTED the command was not applied, because other clients kept changing its keys; retry it";
    Answer::failed(Failure::Aborted, text)
}

/// The function that turns the rows a command has read into its writes or its reply.
#[derive(Clone, Copy)]
pub(super) enum Decider {
    /// For keys in the selected database.
    Here(Decide),
    /// For keys in several databases.
    Across(DecideAcross),
}

impl Decider {
    /// Returns the operations to commit, or `Err` with the reply if there is nothing to commit.
    pub(super) fn decide<'a>(
        self,
        home: &Table,
        places: &[TableKey<'a>],
        args: Args<'a>,
        rows: &[Option<Row>],
    ) -> Result<(Vec<TableOp<'a>>, FinishMany), Answer> {
        let decision = match self {
            Self::Here(decide) => decide(home, args, rows),
            Self::Across(decide) => decide(places, args, rows),
        };
        match decision {
            Decision::Answered(answer) => Err(answer),
            Decision::Commit(ops, finish) => {
                let table = home.id();
                Ok((ops.into_iter().map(|op| TableOp { table, op }).collect(), finish))
            }
            Decision::CommitAcross(ops, finish) => Ok((ops, finish)),
        }
    }
}

/// Pairs each key with its database.
pub(super) fn places<'k>(home: &Arc<Table>, keys: Vec<&'k [u8]>) -> Vec<TableKey<'k>> {
    keys.into_iter().map(|key| (home.clone(), key.into())).collect()
}

/// The database that physically stores the rows of `table`. It differs from `table` if `overlay` holds an
/// uncommitted `SWAPDB` of that database.
pub(crate) fn origin<'t>(catalog: &'t Catalog, overlay: &Overlay, table: &'t Arc<Table>) -> &'t Arc<Table> {
    let origin = overlay.origin(table.id());
    if origin == table.id() { table } else { catalog.database_of(origin).unwrap_or(table) }
}

/// Reads the row at each key. The reads are not atomic. Fails if rows have left this node or are loading, as they
/// may be when a command is repeated.
pub(super) fn rows_of(places: &[TableKey<'_>]) -> Result<Vec<Option<Row>>, TableError> {
    places.iter().map(|(table, key)| table.local()?.get(key)).collect()
}

/// The commit clock of the last `SWAPDB` of each database among these keys. Must be called before the rows
/// are read.
pub(super) fn swapped(places: &[TableKey<'_>]) -> Vec<(TableId, u64)> {
    let mut swapped: Vec<(TableId, u64)> = Vec::new();
    for table in places.iter().filter_map(|(table, _)| table.here()) {
        if swapped.iter().all(|(known, _)| *known != table.id()) {
            swapped.push((table.id(), table.swapped()));
        }
    }
    swapped
}

/// The commit conditions that these keys still hold these rows.
pub(super) fn checks<'a>(
    places: &[TableKey<'a>],
    swapped: Vec<(TableId, u64)>,
    rows: &[Option<Row>],
) -> Vec<Check<'a>> {
    let version = |row: &Option<Row>| row.as_ref().map_or(0, Row::read_version);
    let both = places.iter().zip(rows);
    let keys = both.map(|((table, key), row)| Check::Key {
        table: table.id(),
        key: key.clone(),
        version: version(row),
    });
    let swapped = swapped.into_iter().map(|(table, clock)| Check::Swapped { table, clock });
    swapped.chain(keys).collect()
}

/// The result of one attempt: a reply, or a commit in flight.
enum Attempt {
    Answered(Answer),
    Submitted(CommitResult<Result<Applied, TableError>>, FinishMany),
}

fn attempt(
    catalog: &Catalog,
    home: &Table,
    places: &[TableKey<'_>],
    decider: Decider,
    args: Args<'_>,
    tracked: Option<TrackedCall>,
) -> Attempt {
    let swapped = swapped(places);
    let rows = match rows_of(places) {
        Ok(rows) => rows,
        Err(error) => return Attempt::Answered(error_reply::from_table_error(&error)),
    };
    let places: Vec<TableKey<'_>> =
        places.iter().map(|(table, key)| (table.clone(), Cow::Borrowed(&**key))).collect();
    match decider.decide(home, &places, args, &rows) {
        Err(answer) => Attempt::Answered(answer),
        Ok((ops, finish)) => {
            let mut checks = checks(&places, swapped, &rows);
            checks.extend(tracked.map(TrackedCall::check));
            Attempt::Submitted(catalog.submit(checks, ops).applied(), finish)
        }
    }
}

/// The reply for a completed attempt; `None` on a conflict.
fn settle(
    table: &Table,
    args: Args<'_>,
    applied: Result<Applied, TableError>,
    finish: FinishMany,
) -> Option<Answer> {
    match applied {
        Ok(applied) => Some(finish(table, args, &mut applied.outcomes.into_iter())),
        Err(TableError::Conflict) => None,
        Err(error) => Some(error_reply::from_table_error(&error)),
    }
}

impl Session {
    /// Runs a guarded plan outside of a transaction.
    pub(super) fn run_guarded(
        &mut self,
        places: &[TableKey<'_>],
        decider: Decider,
        args: Args<'_>,
    ) -> Execution {
        let may_write = |command: &Command| matches!(decider, Decider::Here(_)) && command.has(flag::WRITE);
        let mut batchable = Batchable::of(self, args, may_write);
        if let Some(batchable) = batchable.take_if(|batchable| batchable.has_batch(self)) {
            return Execution::Later(batchable.run_here(self, PLANNED));
        }
        for left in (MAX_ATTEMPTS - ATTEMPTS_BEFORE_YIELD..MAX_ATTEMPTS).rev() {
            match attempt(&self.host.catalog, &self.database, places, decider, args, self.tracked) {
                Attempt::Answered(answer) => return Execution::Done(answer),
                Attempt::Submitted(CommitResult::Ready(Err(TableError::CrossGroup(_))), _)
                    if self.may_cross_groups()
                        && let Some(command) = find(args.name()) =>
                {
                    return Execution::Later(run_across_groups(self.caller(), command, args));
                }
                Attempt::Submitted(CommitResult::Ready(applied), finish) => {
                    if let Some(answer) = settle(&self.database, args, applied, finish) {
                        return Execution::Done(answer);
                    }
                }
                Attempt::Submitted(later, finish) if let Some(batchable) = batchable => {
                    let (home, request, batched) =
                        (self.database.clone(), args.to_buf(), batchable.run_here(self, PLANNED));
                    return Execution::Later(Box::pin(async move {
                        match settle(&home, request.as_args(), later.await, finish) {
                            Some(answer) => answer,
                            None => batched.await,
                        }
                    }));
                }
                Attempt::Submitted(later, finish) => {
                    return self.run_guarded_later(places, decider, args, later, finish, left);
                }
            }
        }
        let lost = CommitResult::Ready(Err(TableError::Conflict));
        self.run_guarded_later(
            places,
            decider,
            args,
            lost,
            |_, _, _| too_many_conflicts(),
            MAX_ATTEMPTS - ATTEMPTS_BEFORE_YIELD,
        )
    }

    /// Continues `run_guarded` when the commit is asynchronous or the command must yield to other clients.
    fn run_guarded_later(
        &self,
        places: &[TableKey<'_>],
        decider: Decider,
        args: Args<'_>,
        mut result: CommitResult<Result<Applied, TableError>>,
        mut finish: FinishMany,
        attempts: usize,
    ) -> Execution {
        let (catalog, home, tracked) = (self.host.catalog.clone(), self.database.clone(), self.tracked);
        let owned = places.iter().map(|(table, key)| (table.clone(), key.to_vec()));
        let (args, owned) = (args.to_buf(), owned.collect::<Vec<_>>());
        Execution::Later(Box::pin(async move {
            for _ in 0..=attempts {
                if let Some(answer) = settle(&home, args.as_args(), result.await, finish) {
                    return answer;
                }
                tokio::task::yield_now().await;
                let places: Vec<TableKey<'_>> =
                    owned.iter().map(|(table, key)| (table.clone(), key.into())).collect();
                match attempt(&catalog, &home, &places, decider, args.as_args(), tracked) {
                    Attempt::Answered(answer) => return answer,
                    Attempt::Submitted(again, then) => (result, finish) = (again, then),
                }
            }
            too_many_conflicts()
        }))
    }
}
