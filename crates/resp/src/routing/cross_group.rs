//! Commands, scripts and transactions that use several partitions or groups.
//!
//! They run on this node, in a [`Workspace`] over fetched rows, and then commit atomically in all groups. After a
//! conflict, the rows are locked and the commands run again.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::pin::Pin;
use std::sync::Arc;

use mnemon_table::cross_group::{Contention, CrossGroupAttempt, WatchedKey};
use mnemon_table::router::Destination;
use mnemon_table::{Catalog, TableError, database_number};
use tokio::time::Instant;

use super::{Caller, RoutedTransaction, Tokens, tables_to_reach, watched_key};
use crate::answer::Answer;
use crate::command::{Command, Context, Family, Run};
use crate::protocol::{Args, Reply};
use crate::script::cross_group_rows::{CrossGroupRows, Interruption, WHOLE_TABLE};
use crate::script::workspace::{Messages, Workspace};
use crate::session::{PendingReply, ScriptContext};

/// The number of commands above which a transaction runs on a blocking thread.
const MAX_INLINE_COMMANDS: usize = 256;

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

/// Runs one command or script as a transaction over several groups.
pub(crate) fn run_across_groups(caller: Caller, command: &'static Command, args: Args<'_>) -> PendingReply {
    let (database, mut transaction) = (caller.database, RoutedTransaction::new(caller, Tokens::new()));
    transaction.push(command, args, database);
    Box::pin(async move {
        match transaction.run_across_groups().await {
            Ok(mut answers) => answers.pop().unwrap_or(Answer::NULL),
            Err(refusal) => refusal,
        }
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

impl RoutedTransaction {
    /// Like [`run`](Self::run), for commands on any strong replicated tables.
    pub(crate) fn run_across_groups(self) -> Pin<Box<dyn Future<Output = Replies> + Send>> {
        let is_quick = |(command, ..): &(&Command, _, _)| !command.run.has_steps();
        let mut on_thread = self.commands.len() > MAX_INLINE_COMMANDS || !self.commands.iter().all(is_quick);
        Box::pin(async move {
            let watched = self
                .watches
                .iter()
                .map(|((_, key), token)| watched_key(key, token).filter(|of| of.table.is_shared()));
            let watched: Vec<_> = watched.collect::<Option<_>>().ok_or(Reply::NullArray)?;
            let (this, mut contention, mut first_failure) = (Arc::new(self), Contention::default(), None);
            loop {
                let cause = match this.attempt(&watched, &mut contention, on_thread).await {
                    Ok(answers) => return Ok(answers),
                    Err(Interruption::Refused(answer)) => return Err(answer),
                    Err(Interruption::Failed(cause)) => cause,
                    Err(Interruption::NeedsThread) => {
                        on_thread = true;
                        continue;
                    }
                };
                let (catalog, since) =
                    (&this.caller.host.catalog, *first_failure.get_or_insert_with(Instant::now));
                contention
                    .await_retry(catalog, cause, since)
                    .await
                    .map_err(|cause| Answer::refused(&cause))?;
            }
        })
    }

    async fn attempt(
        self: &Arc<Self>,
        watched: &[WatchedKey],
        contention: &mut Contention,
        on_thread: bool,
    ) -> Result<Vec<Answer>, Interruption> {
        let mut rows = CrossGroupRows::new(
            CrossGroupAttempt::begin(self.caller.host.catalog.clone(), contention).await?,
            on_thread,
        );
        let (mut rows, result) = match self.prefetch(&mut rows, watched).await {
            Err(cause) => (rows, Err(cause)),
            Ok(()) if rows.may_block => {
                let this = self.clone();
                let running = mnemon_platform::spawn_blocking(move || this.execute(rows));
                running.await.map_err(|stopped| TableError::Aborted(stopped.to_string()))?
            }
            Ok(()) => self.execute(rows),
        };
        let committed = async {
            let (answers, messages) = result?;
            rows.attempt.commit(watched, contention).await?;
            messages.publish(&self.caller.host);
            Ok(answers)
        };
        let committed = committed.await;
        committed.inspect_err(|_| rows.attempt.abandon(contention))
    }

    /// Checks the watched keys, and fetches the rows that the commands name.
    async fn prefetch(&self, rows: &mut CrossGroupRows, watched: &[WatchedKey]) -> Result<(), Interruption> {
        match rows.attempt.check_watched(watched).await {
            Err(TableError::Conflict) => return Err(Interruption::Refused(Reply::NullArray.into())),
            checked => checked?,
        }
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
        rows.attempt.fetch(wanted).await?;
        rows.may_block |= rows.attempt.has_large_rows();
        Ok(())
    }

    fn execute(&self, rows: Box<CrossGroupRows>) -> (Box<CrossGroupRows>, Result<Executed, Interruption>) {
        let base = self.caller.cross_group_context();
        let mut workspace = Workspace::new(&self.caller.host, &base, 0).with_rows(rows);
        let answers = self.commands.iter().map(|(command, args, database)| {
            workspace.return_to(*database);
            match command.run {
                Run::Script(_) => workspace.run_script(args.as_args()),
                _ => Ok(workspace.run_allowed(command, args.as_args())),
            }
        });
        let (answers, mut rows) = (answers.collect::<Replies>(), workspace.take_rows());
        let result = rows.interruption.take().map_or(answers.map_err(Interruption::Refused), Err);
        (rows, result.map(|answers| (answers, workspace.take_messages())))
    }
}

/// The replies of the commands, and the messages to publish after the commit.
type Executed = (Vec<Answer>, Messages);
