//! Plans and submits the commands of a transaction, once per attempt.

use std::collections::BTreeSet;
use std::sync::Arc;

use mnemon_store::receipts::Receipt;
use mnemon_store::{CommitResult, Op, TableId, TableOp};
use mnemon_table::{Attempt, Committing, Rejection, Table, TableError, Turn, epoch_checks};

use super::Queue;
use super::watching::Watches;
use crate::answer::Answer;
use crate::command::timeout::blocking_timeout;
use crate::command::{
    Context, FinishMany, FinishOne, FinishRead, Plan, Request, Run, TableKey, Target, connection,
};
use crate::error_reply;
use crate::executor::TrackedCall;
use crate::executor::plans::guard::{self, Decider};
use crate::failure::unavailability;
use crate::host::Host;
use crate::protocol::Args;

/// The state needed to build a planned command's reply.
pub(super) enum PlannedReply {
    Answered(Answer),
    One(Arc<Table>, FinishOne),
    Read(FinishRead),
    Many(Arc<Table>, usize, FinishMany),
    /// A query and the number of operations before it.
    Query(Box<Request>, usize),
    /// A command that the transaction's owner runs.
    Owner,
    Host(Arc<Host>, fn(&Host, Args<'_>) -> Answer),
}

/// A transaction whose commands are planned.
struct Planned<'q> {
    pieces: Vec<PlannedReply>,
    attempt: Attempt<'q>,
    /// Set if a command could not be planned because its table or its rows are unavailable.
    unavailable: Option<TableError>,
}

/// A transaction that was planned and submitted.
pub(super) struct Submitted {
    pub(super) pieces: Vec<PlannedReply>,
    /// Whether some commands read rows. If only those rows have changed, the transaction is planned again.
    pub(super) is_guarded: bool,
    pub(super) committing: Committing,
}

/// The executor's state that planning needs.
#[derive(Clone, Copy)]
pub(super) struct Planner<'s> {
    pub(super) host: &'s Arc<Host>,
    /// The selected database.
    pub(super) database: &'s Arc<Table>,
    pub(super) tracked: Option<TrackedCall>,
}

impl Planner<'_> {
    /// Plans all commands against the current rows and submits them.
    pub(super) fn submit(self, queue: &Queue, watches: &Watches, turn: Turn) -> Submitted {
        let epoch = self.host.catalog.schema_epoch();
        let Planned { pieces, mut attempt, unavailable } = self.plan_all(queue, Attempt::new(turn));
        if let Some(cause) = unavailable {
            return Submitted {
                pieces,
                is_guarded: false,
                committing: CommitResult::Ready(Err(Rejection::failed(cause))),
            };
        }
        let (ops, is_guarded) = (attempt.ops(), attempt.has_reads());
        let request = self.tracked.filter(|_| ops.iter().any(|op| !op.op.is_read())).map(TrackedCall::check);
        let checks = watches.checks().chain(epoch_checks(epoch, ops)).chain(request).collect();
        let queried: BTreeSet<TableId> = pieces.iter().filter_map(PlannedReply::queried_table).collect();
        if !queried.is_empty() {
            // The state before a commit covers only the group of its operations. These come last, so no reply uses
            // their outcomes.
            attempt.defer(queried.into_iter().map(|table| TableOp { table, op: Op::Count }));
            attempt.keep_state_before();
        }
        // No read barrier has preceded the reads.
        attempt.validate_every_read();
        Submitted { pieces, is_guarded, committing: attempt.commit(&self.host.catalog, checks).applied() }
    }

    /// Plans the commands as they were planned for a receipt's commit. Returns `None` if they need other rows.
    pub(super) fn plan_again(self, queue: &Queue, receipt: &Receipt) -> Option<Vec<PlannedReply>> {
        let (pieces, ops) = self.plan_all(queue, Attempt::before(receipt)).without_rows()?;
        (ops.len() == receipt.outcomes.len()).then_some(pieces)
    }

    /// Plans commands that need no rows for that. Returns `None` if one does, or if its table is unavailable.
    pub(super) fn plan_without_rows(self, queue: &Queue) -> Option<(Vec<PlannedReply>, Vec<TableOp<'_>>)> {
        self.plan_all(queue, Attempt::default()).without_rows()
    }

    fn plan_all<'q>(self, queue: &'q Queue, attempt: Attempt<'q>) -> Planned<'q> {
        let mut database = self.database.clone();
        let mut planned =
            Planned { pieces: Vec::with_capacity(queue.commands.len()), attempt, unavailable: None };
        for (command, args) in &queue.commands {
            let args = args.as_args();
            let piece = match command.run {
                Run::Data(_) if let Err(refusal) = blocking_timeout(command, args) => {
                    PlannedReply::Answered(refusal)
                }
                Run::Data(plan) => {
                    let plan = plan(&Context::new(self.host, &database), args);
                    self.plan_one(&mut planned, &database, plan, args)
                }
                Run::Client(_) | Run::Executor(_) => {
                    if command.name == "select"
                        && let Ok(number) = connection::selected(args)
                    {
                        database = self.host.catalog.database(number).clone();
                    }
                    PlannedReply::Owner
                }
                Run::Host(run) => PlannedReply::Host(self.host.clone(), run),
                // This is `WAIT`, which does not block inside a transaction, as in Redis. Other schema
                // commands are rejected before they are queued.
                Run::Schema(change) => {
                    let checked = change(&Context::new(self.host, &database), args);
                    PlannedReply::Answered(checked.err().unwrap_or(Answer::ZERO))
                }
                Run::Control(_) | Run::Script(_) | Run::Stepwise(_) => {
                    PlannedReply::Answered(error_reply::SYNTAX)
                }
            };
            if let PlannedReply::Answered(answer) = &piece
                && planned.unavailable.is_none()
            {
                planned.unavailable =
                    unavailability(answer, command, args, &Context::new(self.host, &database));
            }
            planned.pieces.push(piece);
        }
        planned
    }

    fn plan_one<'q>(
        self,
        planned: &mut Planned<'q>,
        database: &Arc<Table>,
        plan: Plan<'q>,
        args: Args<'q>,
    ) -> PlannedReply {
        let table_of = |target| match target {
            Target::Database => database.clone(),
            Target::Table(table) => table,
        };
        match plan {
            Plan::Answered(answer) => PlannedReply::Answered(answer),
            Plan::One(target, op, finish) => {
                let table = table_of(target);
                planned.attempt.defer([TableOp { table: table.id(), op }]);
                PlannedReply::One(table, finish)
            }
            Plan::Many(target, ops, finish) => {
                let count = ops.len();
                planned.attempt.defer(ops);
                PlannedReply::Many(table_of(target), count, finish)
            }
            Plan::Read(key, finish) => {
                planned.attempt.defer([TableOp { table: database.id(), op: Op::Get { key: key.into() } }]);
                PlannedReply::Read(finish)
            }
            Plan::Guarded(keys, decide) => self.plan_guarded(
                planned,
                database,
                guard::places(database, keys),
                Decider::Here(decide),
                args,
            ),
            Plan::Across(places, decide) => {
                self.plan_guarded(planned, database, places, Decider::Across(decide), args)
            }
            Plan::Query(request) => PlannedReply::Query(
                Box::new(request.within(&self.host.bounds())),
                planned.attempt.ops().len(),
            ),
        }
    }

    /// Plans a command that reads before it writes, using the rows as they will be after the preceding
    /// operations.
    fn plan_guarded<'q>(
        self,
        planned: &mut Planned<'q>,
        database: &Arc<Table>,
        places: Vec<TableKey<'q>>,
        decider: Decider,
        args: Args<'q>,
    ) -> PlannedReply {
        let attempt = &mut planned.attempt;
        let earlier = attempt.ops().len();
        match decider.decide(attempt, (&self.host.catalog, database), &places, args) {
            Ok(Ok(finish)) => PlannedReply::Many(database.clone(), attempt.ops().len() - earlier, finish),
            Ok(Err(answer)) => PlannedReply::Answered(answer),
            Err(cause) => {
                planned.unavailable.get_or_insert(cause);
                PlannedReply::Answered(Answer::NULL)
            }
        }
    }
}

impl<'q> Planned<'q> {
    /// The replies and the operations, if the former follow from the outcomes of the latter alone.
    fn without_rows(self) -> Option<(Vec<PlannedReply>, Vec<TableOp<'q>>)> {
        let has_queries = self.pieces.iter().any(|piece| piece.queried_table().is_some());
        (self.unavailable.is_none() && !self.attempt.has_reads() && !has_queries)
            .then(|| (self.pieces, self.attempt.into_ops()))
    }
}

impl PlannedReply {
    /// The target table of a `One` or `Many` plan.
    pub(super) fn table(&self) -> Option<&Arc<Table>> {
        if let Self::One(table, _) | Self::Many(table, ..) = self { Some(table) } else { None }
    }

    /// The table that is read from the commit's snapshot, if this is a query.
    fn queried_table(&self) -> Option<TableId> {
        match self {
            Self::Query(request, _) => Some(request.table().id()),
            _ => None,
        }
    }

    /// Whether the reply should be built on a blocking thread.
    pub(super) fn is_slow_query(&self) -> bool {
        matches!(self, Self::Query(request, _) if !request.is_quick())
    }
}
