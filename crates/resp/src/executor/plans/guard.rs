//! Commands that read rows and then decide what to write. On a replicated database, the leader makes that decision if it
//! is short (see [`call`](crate::script::call)).

use std::sync::Arc;

use mnemon_store::{Applied, CommitResult, TableOp};
use mnemon_table::{Attempt, Catalog, Committing, Rejection, Retried, Stop, Table, TableError, Turn, retry};

use crate::answer::Answer;
use crate::command::{Decide, DecideAcross, Decision, FinishMany, TableKey, find};
use crate::executor::{Execution, Executor, TrackedCall};
use crate::protocol::{Args, ArgsBuf};
use crate::routing::run_across_groups;
use crate::script::call::Trial;
use crate::script::run::Work;

/// The function that turns the rows a command has read into its writes or its reply.
#[derive(Clone, Copy)]
pub(crate) enum Decider {
    /// For keys in the selected database.
    Here(Decide),
    /// For keys in several databases.
    Across(DecideAcross),
}

impl Decider {
    /// Reads the rows and adds the command's operations to the attempt. Returns `Err` with the reply if there are none.
    ///
    /// # Errors
    /// The error of a row that cannot be read.
    pub(crate) fn decide<'a>(
        self,
        attempt: &mut Attempt<'a>,
        (catalog, home): (&Catalog, &Table),
        places: &[TableKey<'a>],
        args: Args<'a>,
    ) -> Result<Result<FinishMany, Answer>, TableError> {
        let rows = places.iter().map(|(table, key)| attempt.row(catalog, table, key));
        let rows = &rows.collect::<Result<Vec<_>, _>>()?;
        let decision = match self {
            Self::Here(decide) => decide(home, args, rows),
            Self::Across(decide) => decide(places, args, rows),
        };
        Ok(match decision {
            Decision::Answered(answer) => Err(answer),
            Decision::Refused(cause) => return Err(*cause),
            Decision::Commit(ops, finish) => {
                attempt.defer(ops.into_iter().map(|op| TableOp { table: home.id(), op }));
                Ok(finish)
            }
            Decision::CommitAcross(ops, finish) => {
                attempt.defer(ops);
                Ok(finish)
            }
        })
    }
}

/// Pairs each key with its database.
pub(crate) fn places<'k>(home: &Arc<Table>, keys: Vec<&'k [u8]>) -> Vec<TableKey<'k>> {
    keys.into_iter().map(|key| (home.clone(), key.into())).collect()
}

/// Ends an attempt on which a command has decided. Returns its commit, or `Err` with the reply if it has nothing to commit.
fn submit(
    mut attempt: Attempt<'_>,
    (catalog, tracked): (&Catalog, Option<TrackedCall>),
    places: &[TableKey<'_>],
    decided: Result<Result<FinishMany, Answer>, TableError>,
) -> Result<(Committing, FinishMany), Answer> {
    match decided.map_err(|cause| Answer::refused(&cause))? {
        Ok(finish) => {
            Ok((attempt.commit(catalog, Vec::from_iter(tracked.map(TrackedCall::check))).applied(), finish))
        }
        // The rows were read one after another. For example, two lists may each have been empty, but never both.
        Err(answer) => match attempt.confirm_reads(catalog, places.iter().map(|(table, _)| &**table)) {
            Ok(()) => Err(answer),
            Err(rejection) => Ok((CommitResult::Ready(Err(rejection)), |_, _, _| Answer::NULL)),
        },
    }
}

/// The reply for a completed attempt.
///
/// # Errors
/// A conflict.
fn settle(
    home: &Table,
    args: Args<'_>,
    committed: Result<Applied, Rejection>,
    finish: FinishMany,
) -> Result<Answer, Rejection> {
    match committed {
        Ok(applied) => Ok(finish(home, args, &mut applied.outcomes.into_iter())),
        Err(rejection) => Ok(Answer::refused(&rejection.unless_conflict()?)),
    }
}

impl Executor {
    /// Runs a guarded plan outside of a transaction.
    pub(crate) fn run_guarded(
        &mut self,
        places: &[TableKey<'_>],
        decider: Decider,
        args: Args<'_>,
    ) -> Execution {
        let (catalog, home, tracked) = (&self.host.catalog, &self.database, self.tracked());
        let trial = Trial::begin(&self.host, home, args).filter(|_| matches!(decider, Decider::Here(_)));
        let mut attempt = Attempt::default();
        let decided = decider.decide(&mut attempt, (catalog, home), places, args);
        if attempt.has_ops() && trial.is_some_and(|trial| trial.suits_leader(&attempt, home)) {
            return Execution::Later(self.run_of(Work::PLANNED).start_on_leader(args));
        }
        let (first, finish) = match submit(attempt, (catalog, tracked), places, decided) {
            Err(answer) => return Execution::Done(answer),
            Ok((CommitResult::Ready(Err(rejection)), _))
                if matches!(rejection.stop(), Stop::Failed(TableError::CrossGroup(_)))
                    && self.may_cross_groups()
                    && let Some(command) = find(args.name()) =>
            {
                return Execution::Later(run_across_groups(self.caller(), command, args));
            }
            Ok((CommitResult::Ready(committed), finish)) => match settle(home, args, committed, finish) {
                Ok(answer) => return Execution::Done(answer),
                Err(conflict) => (CommitResult::Ready(Err(conflict)), finish),
            },
            Ok(in_flight) => in_flight,
        };
        let (catalog, home, args) = (catalog.clone(), home.clone(), args.to_buf());
        let places = places.iter().map(|(table, key)| (table.clone(), key.to_vec().into())).collect();
        Execution::Later(Box::pin(async move {
            let guarded = Guarded {
                catalog: &catalog,
                home,
                tracked,
                decider,
                places,
                args,
                first: Some((first, finish)),
            };
            retry(&catalog, Turn::default(), guarded).await.unwrap_or_else(|cause| Answer::refused(&cause))
        }))
    }
}

/// A command that has not completed at once.
struct Guarded<'c> {
    catalog: &'c Catalog,
    home: Arc<Table>,
    tracked: Option<TrackedCall>,
    decider: Decider,
    places: Vec<TableKey<'static>>,
    args: ArgsBuf,
    first: Option<(Committing, FinishMany)>,
}

impl Retried for Guarded<'_> {
    type Output = Answer;

    async fn attempt(&mut self, turn: Turn) -> Result<Answer, Rejection> {
        let first = self.first.take().map(Ok);
        let again = || {
            let mut attempt = Attempt::new(turn);
            let decided = self.decider.decide(
                &mut attempt,
                (self.catalog, &self.home),
                &self.places,
                self.args.as_args(),
            );
            submit(attempt, (self.catalog, self.tracked), &self.places, decided)
        };
        match first.unwrap_or_else(again) {
            Ok((committing, finish)) => {
                let committed = committing.await;
                settle(&self.home, self.args.as_args(), committed, finish)
            }
            Err(answer) => Ok(answer),
        }
    }
}
