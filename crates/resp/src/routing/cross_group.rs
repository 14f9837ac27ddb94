//! Commands, scripts and transactions that use several partitions or groups.
//!
//! They run on this node, in a [`Workspace`] over fetched rows, and then commit atomically in all groups. After a
//! conflict, the rows are locked and the commands run again.

mod batch;
pub(super) mod forwarding;

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use mnemon_script::{ScriptError, Stop};
use mnemon_table::cross_group::{Contention, CrossGroupAttempt, WatchedKey};
use mnemon_table::router::Destination;
use mnemon_table::{Catalog, TableError, database_number};
use tokio::time::Instant;

use super::{Caller, RoutedTransaction, Tokens, tables_to_reach, watched_key};
use crate::answer::Answer;
use crate::command::{Command, Context, Family, Run, Splitting, flag};
use crate::lanes::Footprint;
use crate::protocol::{Args, Reply};
use crate::script::cross_group_rows::{CrossGroupRows, Interruption, WHOLE_TABLE, WantedRows};
use crate::script::run::{MAX_RUN_TIME, refused};
use crate::script::workspace::{Messages, Workspace};
use crate::session::{PendingReply, ScriptContext};

/// The number of commands above which a transaction runs on a blocking thread.
const MAX_INLINE_COMMANDS: usize = 256;
/// The most commands in a transaction that shares its commit with others.
const MAX_BATCHED_COMMANDS: usize = 16;
/// How long the attempts of forwarded transactions are repeated. The table of their receipts may have moved.
const RETRY_FORWARDED_FOR: Duration = Duration::from_secs(1);

/// The reply to each command, or the reply for a transaction that has failed as a whole.
type Replies = Result<Vec<Answer>, Answer>;

/// Whether no single call can use all these destinations.
///
/// # Errors
/// If that is so, same as [`Catalog::check_transactional`].
pub(crate) fn needs_two_phase_commit(
    catalog: &Catalog,
    used: &BTreeSet<Destination>,
) -> Result<bool, TableError> {
    let place =
        |to: &Destination| (catalog.directory().raft_group(to), catalog.directory().remote_group(to.name()));
    let Some(first) = used.first().filter(|_| used.len() > 1).map(place) else { return Ok(false) };
    if used.iter().all(|to| !to.is_partition() && place(to) == first) {
        return Ok(false);
    }
    used.iter().try_for_each(|to| catalog.directory().check_transactional(to.table())).map(|()| true)
}

/// Runs one command or script as a transaction over several groups. Scripts and pops on the same keys share one.
pub(crate) fn run_across_groups(caller: Caller, command: &'static Command, args: Args<'_>) -> PendingReply {
    let commands = vec![(command, args.to_buf(), caller.database)];
    let transaction =
        Arc::new(RoutedTransaction { commands, ..RoutedTransaction::new(caller, Tokens::new()) });
    let is_pop = matches!(command.family, Family::List | Family::SortedSet);
    Box::pin(async move {
        let replies = match transaction.footprint() {
            // A blocked client needs the type of a pop's error, which forwarding would lose.
            Some(footprint) if is_pop => transaction.commit_in_lane(footprint).await,
            Some(footprint) if command.run.has_steps() => transaction.commit_with_rivals(footprint).await,
            _ => transaction.commit_alone().await,
        };
        replies.map_or_else(|refusal| refusal, |mut answers| answers.pop().unwrap_or(Answer::NULL))
    })
}

impl Caller {
    /// The context of a workspace over [`CrossGroupRows`].
    pub(super) fn cross_group_context(&self) -> ScriptContext<'_> {
        let Self { database: number, version, speaks_cluster, .. } = *self;
        let database = Cow::Owned(self.host.catalog.directory().cross_group_database(number));
        ScriptContext {
            user: Cow::Borrowed(&self.user),
            number,
            database,
            reach: None,
            version,
            speaks_cluster,
            tracked: None,
        }
    }
}

/// The position of the transaction that is to blame, if that is known, and the reason.
type Blamed<T> = (Option<usize>, T);

/// Runs transactions in order, and commits them as one. Only a single transaction may watch keys. A conflict marks the
/// keys in `footprint` as contended.
///
/// # Errors
/// The reply to a failure, or `None` if the transactions must run alone, as a script that has run for longer than `within`.
async fn commit_together(
    all: Arc<[Arc<RoutedTransaction>]>,
    footprint: Option<&Footprint>,
    within: Duration,
) -> Result<Vec<Vec<Answer>>, Blamed<Option<Answer>>> {
    let commands = || all.iter().flat_map(|transaction| &transaction.commands);
    let mut on_thread =
        commands().count() > MAX_INLINE_COMMANDS || commands().any(|(command, ..)| command.run.has_steps());
    let watched = all[0]
        .watches
        .iter()
        .map(|((_, key), token)| watched_key(key, token).filter(|of| of.table.is_shared()));
    let watched: Vec<_> = watched.collect::<Option<_>>().ok_or((None, Some(Reply::NullArray.into())))?;
    let (catalog, mut contention, mut first_failure) =
        (&all[0].caller.host.catalog, Contention::default(), None);
    let batches = &all[0].caller.host.batches;
    let mut has_conflicted = false;
    loop {
        let attempted = attempt(&all, &watched, &mut contention, (on_thread, within)).await;
        has_conflicted |= matches!(attempted, Err((_, Interruption::Failed(TableError::Conflict))));
        // The wait for locks may outlast the memory of a conflict, so the last attempt renews it.
        footprint.filter(|_| has_conflicted).inspect(|keys| batches.record_conflict(keys));
        let cause = match attempted {
            Ok(answers) => return Ok(answers),
            Err((culprit, Interruption::Refused(answer))) => return Err((culprit, Some(answer))),
            Err((_, Interruption::Failed(cause))) => cause,
            Err((culprit, Interruption::TooLarge)) => return Err((culprit, None)),
            Err((_, Interruption::NeedsThread)) => {
                on_thread = true;
                continue;
            }
        };
        let since = *first_failure.get_or_insert_with(Instant::now);
        // After an unknown outcome, nothing may run again.
        if matches!(cause, TableError::Conflict | TableError::Transforming(_))
            && since.elapsed() > RETRY_FORWARDED_FOR
            && all.iter().any(|transaction| transaction.tracked.is_some())
        {
            return Err((None, None));
        }
        contention
            .await_retry(catalog, cause, since)
            .await
            .map_err(|cause| (None, Some(Answer::refused(&cause))))?;
    }
}

async fn attempt(
    all: &Arc<[Arc<RoutedTransaction>]>,
    watched: &[WatchedKey],
    contention: &mut Contention,
    (on_thread, within): (bool, Duration),
) -> Result<Vec<Vec<Answer>>, Blamed<Interruption>> {
    let (host, failed) = (&all[0].caller.host, |cause: TableError| (None, cause.into()));
    let begun = CrossGroupAttempt::begin(host.catalog.clone(), contention).await.map_err(failed)?;
    let mut rows = CrossGroupRows::new(begun, on_thread);
    let (mut rows, result) = match prefetch(all, &mut rows, watched).await {
        Err(cause) => (rows, Err((None, cause))),
        Ok(()) if rows.may_block => {
            let all = all.clone();
            let running = mnemon_platform::spawn_blocking(move || execute(&all, rows, within));
            running.await.map_err(|stopped| failed(TableError::Aborted(stopped.to_string())))?
        }
        Ok(()) => execute(all, rows, within),
    };
    let committed = async {
        let mut executed = result?;
        forwarding::add_receipts(all, &mut executed, &mut rows.attempt)?;
        let (answers, messages): (_, Vec<Messages>) = executed.into_iter().unzip();
        rows.attempt.commit(watched, contention).await.map_err(failed)?;
        messages.into_iter().for_each(|messages| messages.publish(host));
        Ok(answers)
    };
    let committed = committed.await;
    committed.inspect_err(|_| rows.attempt.abandon(contention))
}

/// Checks the watched keys, and fetches the rows that the commands name.
async fn prefetch(
    all: &[Arc<RoutedTransaction>],
    rows: &mut CrossGroupRows,
    watched: &[WatchedKey],
) -> Result<(), Interruption> {
    match rows.attempt.check_watched(watched).await {
        Err(TableError::Conflict) => return Err(Interruption::Refused(Reply::NullArray.into())),
        checked => checked?,
    }
    let mut wanted = Vec::new();
    for transaction in all {
        wanted.extend(transaction.wanted_rows(rows).await?);
    }
    rows.attempt.fetch(wanted).await?;
    rows.may_block |= rows.attempt.has_large_rows();
    Ok(())
}

fn execute(
    all: &[Arc<RoutedTransaction>],
    mut rows: Box<CrossGroupRows>,
    within: Duration,
) -> (Box<CrossGroupRows>, Result<Vec<Executed>, Blamed<Interruption>>) {
    let mut executed = Vec::with_capacity(all.len());
    for (index, transaction) in all.iter().enumerate() {
        let result;
        (rows, result) = transaction.execute(rows, within);
        match result {
            Ok(result) => executed.push(result),
            Err(cause) => return (rows, Err((Some(index), cause))),
        }
    }
    (rows, Ok(executed))
}

impl RoutedTransaction {
    /// Like [`run`](Self::run), for commands on any strong replicated tables.
    pub(crate) fn run_across_groups(self) -> Pin<Box<dyn Future<Output = Replies> + Send>> {
        let this = Arc::new(self);
        match this.footprint() {
            Some(footprint) => Box::pin(this.commit_with_rivals(footprint)),
            None => Box::pin(this.commit_alone()),
        }
    }

    /// The keys of a short transaction that writes to one database, and can therefore join a lane.
    fn footprint(&self) -> Option<Footprint> {
        let is_short = self.watches.is_empty() && self.commands.len() <= MAX_BATCHED_COMMANDS;
        let may_write = self.commands.iter().any(|(command, ..)| !command.has(flag::READONLY));
        let mut each = self.commands.iter().map(|(command, args, database)| {
            let is_by_keys = command.family != Family::Table && command.splitting != Splitting::Transfer;
            Footprint::of(command, args.as_args(), *database).filter(|_| is_by_keys)
        });
        let first = each.next().filter(|_| is_short && may_write)??;
        each.try_fold(first, |all, one| all.join(one?))
    }

    /// Joins the lane of the node on which the writers of contended keys meet, or else this node's.
    async fn commit_with_rivals(self: Arc<Self>, footprint: Footprint) -> Replies {
        match forwarding::forward(&self, &footprint).await {
            Some(replies) => replies,
            None => self.commit_in_lane(footprint).await,
        }
    }

    async fn commit_in_lane(self: Arc<Self>, footprint: Footprint) -> Replies {
        let host = self.caller.host.clone();
        match host.cross_group_lanes.run(self, footprint, batch::drive).await {
            Answer::All(answers) => Ok(answers),
            refusal => Err(refusal),
        }
    }

    async fn commit_alone(self: Arc<Self>) -> Replies {
        self.check_watched_databases()?;
        let replies = commit_together([self].into(), None, MAX_RUN_TIME).await;
        let mut replies = replies.map_err(|(_, refusal)| {
            refusal.unwrap_or_else(|| refused(ScriptError::Stopped(Stop::TimedOut)))
        })?;
        Ok(replies.swap_remove(0))
    }

    /// Adds the tables that the commands name to an attempt, and returns the rows that they name.
    async fn wanted_rows(&self, rows: &mut CrossGroupRows) -> Result<WantedRows, Interruption> {
        let (host, mut tables, mut wanted) = (&self.caller.host, BTreeSet::new(), Vec::new());
        for (command, args, database) in &self.commands {
            if command.family == Family::Table {
                tables.extend(tables_to_reach(command, args.as_args(), *database));
            }
        }
        tables.retain(|name| database_number(name).is_none());
        for name in tables {
            rows.attempt.add_table(&host.catalog.open(&name).await?)?;
        }
        for commands in self.commands.chunk_by(|one, next| one.2 == next.2) {
            let database = host.catalog.directory().cross_group_database(commands[0].2);
            let context = Context { is_cross_group: true, ..Context::new(host, &database) };
            for (command, args, _) in commands {
                wanted.extend(
                    rows.rows_of(&context, command, args.as_args())?
                        .ok_or(Interruption::Refused(WHOLE_TABLE))?,
                );
            }
        }
        Ok(wanted)
    }

    fn execute(
        &self,
        rows: Box<CrossGroupRows>,
        within: Duration,
    ) -> (Box<CrossGroupRows>, Result<Executed, Interruption>) {
        let base = self.caller.cross_group_context();
        let mut workspace = Workspace::new(&self.caller.host, &base, 0).with_rows(rows);
        let answers = self.commands.iter().map(|(command, args, database)| {
            workspace.return_to(*database);
            match command.run {
                Run::Script(_) => workspace.run_script(args.as_args(), within),
                _ => Ok(workspace.run_allowed(command, args.as_args())),
            }
        });
        let (answers, mut rows) = (answers.collect::<Replies>(), workspace.take_rows());
        let too_slow = workspace.is_too_slow.then_some(Interruption::TooLarge);
        let result =
            rows.interruption.take().or(too_slow).map_or(answers.map_err(Interruption::Refused), Err);
        (rows, result.map(|answers| (answers, workspace.take_messages())))
    }
}

/// The replies of the commands, and the messages to publish after the commit.
type Executed = (Vec<Answer>, Messages);
