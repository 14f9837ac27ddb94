//! Commands, scripts and transactions that use several partitions or groups.
//!
//! They run on this node, in a [`Workspace`] over fetched rows, and then commit atomically in all groups.

mod batch;
mod conflicts;
pub(super) mod forwarding;

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use mnemon_script::ScriptError;
use mnemon_table::cross_group::{WantedRow, WatchedKey};
use mnemon_table::router::Destination;
use mnemon_table::{
    Again, Attempt, Catalog, Rejection, Retried, Stop, TableError, Turn, database_number, retry,
};
use tokio::time::Instant;

use super::{Caller, RoutedTransaction, Tokens, tables_to_reach, watched_key};
use crate::answer::Answer;
use crate::command::{Command, Context, Family, Run, Splitting, flag};
use crate::executor::{PendingReply, ScriptContext};
use crate::lanes::Footprint;
use crate::protocol::{Args, Reply};
use crate::script::fetching::{Interruption, WHOLE_TABLE};
use crate::script::pending_commit::PendingCommit;
use crate::script::run::{MAX_RUN_TIME, refused};
use crate::script::workspace::{Messages, Workspace};
pub(crate) use conflicts::Conflicts;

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
    /// The context of a workspace over fetched rows.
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
            is_routed: true,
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
    let on_thread =
        commands().count() > MAX_INLINE_COMMANDS || commands().any(|(command, ..)| command.run.has_steps());
    let watched = all[0]
        .watches
        .iter()
        .map(|((_, key), token)| watched_key(key, token).filter(|of| of.table.is_shared()));
    let watched: Vec<_> = watched.collect::<Option<_>>().ok_or((None, Some(Reply::NullArray.into())))?;
    let catalog = all[0].caller.host.catalog.clone();
    let together =
        Together { all, watched, footprint, on_thread, within, has_conflicted: false, first_rejection: None };
    retry(&catalog, Turn::default(), together).await.map_err(|cause| (None, Some(Answer::refused(&cause))))?
}

/// Transactions that share a commit.
struct Together<'f> {
    all: Arc<[Arc<RoutedTransaction>]>,
    watched: Vec<WatchedKey>,
    footprint: Option<&'f Footprint>,
    on_thread: bool,
    within: Duration,
    has_conflicted: bool,
    first_rejection: Option<Instant>,
}

impl Retried for Together<'_> {
    type Output = Result<Vec<Vec<Answer>>, Blamed<Option<Answer>>>;

    async fn attempt(&mut self, turn: Turn) -> Result<Self::Output, Rejection> {
        let ended = self.run(turn).await;
        let stop = ended.as_ref().err().map(Rejection::stop);
        self.has_conflicted |= matches!(stop, Some(Stop::Again(Again::Conflict(_))));
        // The wait for locks may outlast the memory of a conflict, so the last attempt renews it.
        if let Some(place) =
            self.footprint.filter(|_| self.has_conflicted).and_then(|keys| keys.places().next())
        {
            self.all[0].caller.host.conflicts.record(place);
        }
        let is_forwarded = self.all.iter().any(|transaction| transaction.tracked.is_some());
        if is_forwarded
            && matches!(stop, Some(Stop::Again(_)))
            && self.first_rejection.get_or_insert_with(Instant::now).elapsed() > RETRY_FORWARDED_FOR
        {
            return Ok(Err((None, None)));
        }
        ended
    }
}

impl Together<'_> {
    async fn run(&mut self, turn: Turn) -> Result<<Self as Retried>::Output, Rejection> {
        let host = self.all[0].caller.host.clone();
        let (mut commit, mut executed) = self.execute(turn).await?;
        if matches!(executed, Err((_, Interruption::NeedsThread))) {
            self.on_thread = true;
            (commit, executed) = self.execute(commit.attempt.into_turn()).await?;
        }
        let concluded = executed.and_then(|mut executed| {
            forwarding::add_receipts(&self.all, &mut executed, &commit.attempt)
                .map(|receipts| (executed, receipts))
        });
        let (executed, receipts) = match concluded {
            Ok(concluded) => concluded,
            Err((_, Interruption::Stopped(stop))) => return Err(commit.attempt.reject(stop)),
            Err((culprit, Interruption::Refused(answer))) => return Ok(Err((culprit, Some(answer)))),
            Err((culprit, Interruption::TooLarge | Interruption::NeedsThread)) => {
                return Ok(Err((culprit, None)));
            }
        };
        commit.attempt.commit(&host.catalog, receipts).await?;
        let (answers, messages): (_, Vec<Messages>) = executed.into_iter().unzip();
        messages.into_iter().for_each(|messages| messages.publish(&host));
        Ok(Ok(answers))
    }

    /// Runs all commands once.
    async fn execute(&self, turn: Turn) -> Result<(Box<PendingCommit>, AllExecuted), Rejection> {
        let (all, within) = (self.all.clone(), self.within);
        let attempt =
            Attempt::across_groups(all[0].caller.host.catalog.clone(), turn).map_err(Rejection::failed)?;
        let mut commit = Box::new(PendingCommit::new(attempt));
        if let Err(cause) = prefetch(&all, &mut commit, &self.watched).await {
            return Ok((commit, Err((None, cause))));
        }
        commit.may_block = self.on_thread || commit.attempt.groups_mut().has_large_rows();
        if !commit.may_block {
            return Ok(execute(&all, *commit, within));
        }
        let running = mnemon_platform::spawn_blocking(move || execute(&all, *commit, within));
        running.await.map_err(|stopped| Rejection::failed(TableError::Aborted(stopped.to_string())))
    }
}

/// Checks the watched keys, and fetches the rows that the commands name.
async fn prefetch(
    all: &[Arc<RoutedTransaction>],
    commit: &mut PendingCommit,
    watched: &[WatchedKey],
) -> Result<(), Interruption> {
    match commit.attempt.groups_mut().watch(watched).await {
        Err(Stop::Again(Again::Conflict(_))) => return Err(Interruption::Refused(Reply::NullArray.into())),
        checked => checked?,
    }
    let mut wanted = Vec::new();
    for transaction in all {
        wanted.extend(transaction.wanted_rows(commit).await?);
    }
    Ok(commit.attempt.fetch(wanted).await?)
}

fn execute(
    all: &[Arc<RoutedTransaction>],
    mut commit: PendingCommit,
    within: Duration,
) -> (Box<PendingCommit>, AllExecuted) {
    let mut executed = Vec::with_capacity(all.len());
    for (index, transaction) in all.iter().enumerate() {
        let result;
        (commit, result) = transaction.execute(commit, within);
        match result {
            Ok(result) => executed.push(result),
            Err(cause) => return (Box::new(commit), Err((Some(index), cause))),
        }
    }
    (Box::new(commit), Ok(executed))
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
            refusal.unwrap_or_else(|| refused(ScriptError::Stopped(mnemon_script::Stop::TimedOut)))
        })?;
        Ok(replies.swap_remove(0))
    }

    /// Adds the tables that the commands name to an attempt, and returns the rows that they name.
    async fn wanted_rows(&self, commit: &mut PendingCommit) -> Result<Vec<WantedRow>, Interruption> {
        let (host, mut tables, mut wanted) = (&self.caller.host, BTreeSet::new(), Vec::new());
        for (command, args, database) in &self.commands {
            if command.family == Family::Table {
                tables.extend(tables_to_reach(command, args.as_args(), *database));
            }
        }
        tables.retain(|name| database_number(name).is_none());
        for name in tables {
            let table = match host.catalog.open(&name).await {
                Err(TableError::Loading { table, .. }) => return Err(Again::Relocated(table).into()),
                opened => opened?,
            };
            commit.attempt.groups_mut().add_table(&table)?;
        }
        for commands in self.commands.chunk_by(|one, next| one.2 == next.2) {
            let database = host.catalog.directory().cross_group_database(commands[0].2);
            let context = Context { is_cross_group: true, ..Context::new(host, &database) };
            for (command, args, _) in commands {
                wanted.extend(
                    commit
                        .rows_of(&context, command, args.as_args())?
                        .ok_or(Interruption::Refused(WHOLE_TABLE))?,
                );
            }
        }
        Ok(wanted)
    }

    fn execute(
        &self,
        commit: PendingCommit,
        within: Duration,
    ) -> (PendingCommit, Result<Executed, Interruption>) {
        let base = self.caller.cross_group_context();
        let mut workspace = Workspace::new(&self.caller.host, &base, commit);
        let answers = self.commands.iter().map(|(command, args, database)| {
            workspace.return_to(*database);
            match command.run {
                Run::Script(_) => workspace.run_script(args.as_args(), within),
                _ => Ok(workspace.run_allowed(command, args.as_args())),
            }
        });
        let (answers, messages) = (answers.collect::<Replies>(), workspace.take_messages());
        let too_slow = workspace.is_too_slow.then_some(Interruption::TooLarge);
        let mut commit = workspace.into_commit();
        let interruption = commit.interruption.take().map(|cause| *cause).or(too_slow);
        let result = interruption.map_or(answers.map_err(Interruption::Refused), Err);
        (commit, result.map(|answers| (answers, messages)))
    }
}

/// The replies of the commands, and the messages to publish after the commit.
type Executed = (Vec<Answer>, Messages);
type AllExecuted = Result<Vec<Executed>, Blamed<Interruption>>;
