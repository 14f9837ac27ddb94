//! Planning the commands of a transaction and submitting them, as often as it takes.

use std::sync::Arc;

use mnemon_store::{Applied, Check, CommitResult, Op, TableOp};
use mnemon_table::{Table, TableError, epoch_checks};

use super::Queue;
use super::guarded_reads::GuardedReads;
use crate::answer::Answer;
use crate::command::{FinishMany, FinishOne, FinishRead, Plan, Request, Run, TableKey, Target, connection};
use crate::error_reply;
use crate::host::Host;
use crate::protocol::Args;
use crate::session::guard::{self, Decider};
use crate::session::waiting::wait_of;
use crate::session::watching::Watches;
use crate::session::{Session, context};

/// What has become of a transaction.
type Submitted = CommitResult<Result<Applied, TableError>>;

/// What a planned command still needs for its answer.
pub(super) enum Piece {
    Answered(Answer),
    One(Arc<Table>, FinishOne),
    Read(FinishRead),
    Many(Arc<Table>, usize, FinishMany),
    /// With the number of operations ahead of it.
    Query(Box<Request>, usize),
    Session(fn(&mut Session, Args<'_>) -> Answer),
    Host(Arc<Host>, fn(&Host, Args<'_>) -> Answer),
}

/// A transaction whose commands are planned.
#[derive(Default)]
struct Planned<'q> {
    pieces: Vec<Piece>,
    ops: Vec<TableOp<'q>>,
    reads: GuardedReads<'q>,
}

/// A transaction that was planned and submitted.
pub(super) struct Attempt {
    pub(super) pieces: Vec<Piece>,
    /// Some of its commands have looked at rows. If only those have changed, it is planned again.
    pub(super) is_guarded: bool,
    pub(super) submitted: Submitted,
}

/// What planning needs to know of a session.
#[derive(Clone, Copy)]
pub(super) struct Planner<'s> {
    pub(super) host: &'s Arc<Host>,
    /// The selected database.
    pub(super) database: &'s Arc<Table>,
}

impl Planner<'_> {
    /// Plans all commands by the present rows and submits them.
    pub(super) fn attempt(self, queue: &Queue, watches: &Watches) -> Attempt {
        let epoch = self.host.catalog.schema_epoch();
        let Planned { pieces, ops, reads } = self.plan_all(queue);
        let read = reads.into_checks();
        let is_guarded = !read.is_empty();
        let checks = watches.checks().chain(read).chain(epoch_checks(epoch, &ops)).collect();
        let submitted = if pieces.iter().any(|piece| matches!(piece, Piece::Query(..))) {
            self.host.catalog.submit_around(checks, ops)
        } else if is_guarded {
            // It does not queue: the rows that it has read would change meanwhile.
            self.host.catalog.submit_at_once(checks, ops)
        } else {
            self.submit(checks, ops)
        };
        Attempt { pieces, is_guarded, submitted: submitted.applied() }
    }

    fn submit(self, checks: Vec<Check<'_>>, ops: Vec<TableOp<'_>>) -> Submitted {
        if checks.is_empty() && ops.is_empty() {
            return CommitResult::Ready(Ok(Applied::default()));
        }
        self.host.catalog.submit(checks, ops)
    }

    /// Asks whether the watched keys are as they were.
    pub(super) fn hold(self, watches: &Watches) -> Submitted {
        self.submit(watches.checks().collect(), Vec::new())
    }

    fn plan_all<'q>(self, queue: &'q Queue) -> Planned<'q> {
        let mut database = self.database.clone();
        let mut planned = Planned::default();
        for (command, args) in &queue.commands {
            let args = args.as_args();
            let piece = match command.run {
                Run::Data(_) if let Err(refusal) = wait_of(command, args) => Piece::Answered(refusal),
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
                    Piece::Session(run)
                }
                Run::Host(run) => Piece::Host(self.host.clone(), run),
                // `WAIT`, which does not wait here, as in Redis. All others are refused before they are queued.
                Run::Schema(change) => {
                    let checked = change(&context(self.host, &database), args);
                    Piece::Answered(checked.err().unwrap_or(Answer::ZERO))
                }
                Run::Control(_) | Run::Script(_) | Run::Stepwise(_) => Piece::Answered(error_reply::SYNTAX),
            };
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
    ) -> Piece {
        let table_of = |target| match target {
            Target::Database => database.clone(),
            Target::Table(table) => table,
        };
        match plan {
            Plan::Answered(answer) => Piece::Answered(answer),
            Plan::One(target, op, finish) => {
                let table = table_of(target);
                planned.ops.push(TableOp { table: table.id(), op });
                Piece::One(table, finish)
            }
            Plan::Many(target, ops, finish) => {
                let count = ops.len();
                planned.ops.extend(ops);
                Piece::Many(table_of(target), count, finish)
            }
            Plan::Read(key, finish) => {
                planned.ops.push(TableOp { table: database.id(), op: Op::Get { key: key.into() } });
                Piece::Read(finish)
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
                Piece::Query(Box::new(request.within(&self.host.bounds())), planned.ops.len())
            }
        }
    }

    /// Reads what a guarded command looks at, as it will be when the operations before it have been applied.
    fn plan_guarded<'q>(
        self,
        planned: &mut Planned<'q>,
        database: &Arc<Table>,
        places: Vec<TableKey<'q>>,
        decider: Decider,
        args: Args<'q>,
    ) -> Piece {
        let rows = planned.reads.rows(&self.host.catalog, &places, &planned.ops, database.now_ms());
        match decider.decide(database, &places, args, &rows) {
            Err(answer) => Piece::Answered(answer),
            Ok((ops, finish)) => {
                let count = ops.len();
                planned.ops.extend(ops);
                Piece::Many(database.clone(), count, finish)
            }
        }
    }
}

impl Piece {
    /// Whether its answer should be made aside.
    pub(super) fn takes_time(&self) -> bool {
        matches!(self, Self::Query(request, _) if !request.is_short())
    }
}
