//! Plans and submits the commands of a transaction, once per attempt.

use std::collections::BTreeSet;
use std::sync::Arc;

use mnemon_store::receipts::Receipt;
use mnemon_store::{Applied, Check, CommitResult, Op, TableId, TableOp};
use mnemon_table::{Table, TableError, epoch_checks};

use super::Queue;
use super::guarded_reads::GuardedReads;
use crate::answer::Answer;
use crate::command::{FinishMany, FinishOne, FinishRead, Plan, Request, Run, TableKey, Target, connection};
use crate::error_reply;
use crate::failure::unavailability;
use crate::host::Host;
use crate::protocol::Args;
use crate::session::guard::{self, Decider};
use crate::session::waiting::blocking_timeout;
use crate::session::watching::Watches;
use crate::session::{Session, TrackedCall, context};

/// The result of submitting a transaction.
type Submitted = CommitResult<Result<Applied, TableError>>;

/// The state needed to build a planned command's reply.
pub(super) enum PlannedReply {
    Answered(Answer),
    One(Arc<Table>, FinishOne),
    Read(FinishRead),
    Many(Arc<Table>, usize, FinishMany),
    /// A query and the number of operations before it.
    Query(Box<Request>, usize),
    Session(fn(&mut Session, Args<'_>) -> Answer),
    Host(Arc<Host>, fn(&Host, Args<'_>) -> Answer),
}

/// A transaction whose commands are planned.
#[derive(Default)]
struct Planned<'q> {
    pieces: Vec<PlannedReply>,
    ops: Vec<TableOp<'q>>,
    reads: GuardedReads<'q>,
    /// Set if a command could not be planned because its table is unavailable.
    unavailable: Option<TableError>,
}

/// A transaction that was planned and submitted.
pub(super) struct Attempt {
    pub(super) pieces: Vec<PlannedReply>,
    /// Whether some commands read rows. If only those rows have changed, the transaction is planned again.
    pub(super) is_guarded: bool,
    pub(super) submitted: Submitted,
}

/// The session state that planning needs.
#[derive(Clone, Copy)]
pub(super) struct Planner<'s> {
    pub(super) host: &'s Arc<Host>,
    /// The selected database.
    pub(super) database: &'s Arc<Table>,
    pub(super) tracked: Option<TrackedCall>,
}

impl Planner<'_> {
    /// Plans all commands against the current rows and submits them.
    pub(super) fn attempt(self, queue: &Queue, watches: &Watches) -> Attempt {
        let epoch = self.host.catalog.schema_epoch();
        let Planned { pieces, mut ops, reads, unavailable } = self.plan_all(queue, GuardedReads::default());
        let read = match unavailable.map_or_else(|| reads.into_checks(), Err) {
            Ok(read) => read,
            Err(error) => {
                return Attempt { pieces, is_guarded: false, submitted: CommitResult::Ready(Err(error)) };
            }
        };
        let is_guarded = !read.is_empty();
        let request = self.tracked.filter(|_| ops.iter().any(|op| !op.op.is_read())).map(TrackedCall::check);
        let checks = watches.checks().chain(read).chain(epoch_checks(epoch, &ops)).chain(request).collect();
        let queried: BTreeSet<TableId> = pieces.iter().filter_map(PlannedReply::queried_table).collect();
        let has_queries = !queried.is_empty();
        let submitted = if has_queries {
            // A commit goes to the replication group of the tables in its operations, and its snapshot covers
            // only that group. Add a `Count` for each queried table so that the snapshot includes it. These
            // operations come last, so their outcomes are not used for any reply.
            ops.extend(queried.into_iter().map(|table| TableOp { table, op: Op::Count }));
            self.host.catalog.submit_around(checks, ops)
        } else if is_guarded {
            // Submit without queuing behind other commits, because the rows that were read could change in
            // the meantime.
            self.host.catalog.submit_at_once(checks, ops)
        } else {
            self.submit(checks, ops)
        };
        Attempt { pieces, is_guarded, submitted: submitted.applied() }
    }

    /// Plans the commands as they were planned for a receipt's commit. Returns `None` if they need other rows.
    pub(super) fn plan_again(self, queue: &Queue, receipt: &Receipt) -> Option<Vec<PlannedReply>> {
        let Planned { pieces, ops, reads, unavailable } = self.plan_all(queue, GuardedReads::before(receipt));
        (unavailable.is_none() && is_complete(reads, &pieces) && ops.len() == receipt.outcomes.len())
            .then_some(pieces)
    }

    /// Plans commands that need no rows for that. Returns `None` if one does, or if its table is unavailable.
    pub(super) fn plan_without_rows(self, queue: &Queue) -> Option<(Vec<PlannedReply>, Vec<TableOp<'_>>)> {
        let Planned { pieces, ops, reads, unavailable } = self.plan_all(queue, GuardedReads::default());
        (unavailable.is_none() && is_complete(reads, &pieces)).then_some((pieces, ops))
    }

    fn submit(self, checks: Vec<Check<'_>>, ops: Vec<TableOp<'_>>) -> Submitted {
        if checks.is_empty() && ops.is_empty() {
            return CommitResult::Ready(Ok(Applied::default()));
        }
        self.host.catalog.submit(checks, ops)
    }

    /// Checks whether the watched keys are unchanged.
    pub(super) fn hold(self, watches: &Watches) -> Submitted {
        self.submit(watches.checks().collect(), Vec::new())
    }

    fn plan_all<'q>(self, queue: &'q Queue, reads: GuardedReads<'q>) -> Planned<'q> {
        let mut database = self.database.clone();
        let mut planned = Planned { reads, ..Planned::default() };
        for (command, args) in &queue.commands {
            let args = args.as_args();
            let piece = match command.run {
                Run::Data(_) if let Err(refusal) = blocking_timeout(command, args) => {
                    PlannedReply::Answered(refusal)
                }
                Run::Data(plan) => {
                    let plan = plan(&context(self.host, &database), args);
                    self.plan_one(&mut planned, &database, plan, args)
                }
                Run::Session(run) => {
                    if command.name == "select"
                        && let Ok(number) = connection::selected(args)
                    {
                        database = self.host.catalog.database(number).clone();
                    }
                    PlannedReply::Session(run)
                }
                Run::Host(run) => PlannedReply::Host(self.host.clone(), run),
                // This is `WAIT`, which does not block inside a transaction, as in Redis. Other schema
                // commands are rejected before they are queued.
                Run::Schema(change) => {
                    let checked = change(&context(self.host, &database), args);
                    PlannedReply::Answered(checked.err().unwrap_or(Answer::ZERO))
                }
                Run::Control(_) | Run::Script(_) | Run::Stepwise(_) => {
                    PlannedReply::Answered(error_reply::SYNTAX)
                }
            };
            if let PlannedReply::Answered(answer) = &piece
                && planned.unavailable.is_none()
            {
                planned.unavailable = unavailability(answer, command, args, &context(self.host, &database));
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
                planned.ops.push(TableOp { table: table.id(), op });
                PlannedReply::One(table, finish)
            }
            Plan::Many(target, ops, finish) => {
                let count = ops.len();
                planned.ops.extend(ops);
                PlannedReply::Many(table_of(target), count, finish)
            }
            Plan::Read(key, finish) => {
                planned.ops.push(TableOp { table: database.id(), op: Op::Get { key: key.into() } });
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
            Plan::Query(request) => {
                PlannedReply::Query(Box::new(request.within(&self.host.bounds())), planned.ops.len())
            }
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
        let rows = planned.reads.rows(&self.host.catalog, &places, &planned.ops, database.now_ms());
        match decider.decide(database, &places, args, &rows) {
            Err(answer) => PlannedReply::Answered(answer),
            Ok((ops, finish)) => {
                let count = ops.len();
                planned.ops.extend(ops);
                PlannedReply::Many(database.clone(), count, finish)
            }
        }
    }
}

/// Whether the replies follow from the outcomes alone.
fn is_complete(reads: GuardedReads<'_>, pieces: &[PlannedReply]) -> bool {
    reads.into_checks().is_ok_and(|checks| checks.is_empty())
        && pieces.iter().all(|piece| piece.queried_table().is_none())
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
