//! The commands that `MULTI` queues for one commit. Nothing runs before `EXEC`.
//!
//! A [`Transaction`] belongs to a client or to a routed call. An executor keeps nothing of it between commands.

mod batch;
mod exec;
mod planner;
mod replay;
mod routed;
mod scripts;
mod watching;

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use super::{Execution, Executor, NEEDS_CONNECTION};
use crate::answer::Answer;
use crate::command::argument::is;
use crate::command::{Command, Run, connection, flag};
use crate::protocol::{Args, ArgsBuf, Reply};
use crate::routing::{self, Site};
pub(crate) use batch::{BATCH, Batch};
use exec::Block;
pub(crate) use replay::rebuild_reply;
use watching::Watches;

/// Maximum number of commands in a transaction.
const MAX_COMMANDS: usize = 1 << 20;
/// Maximum total argument size of a transaction in bytes.
const MAX_BYTES: usize = 1 << 30;

const QUEUED: Answer = Answer::Static(b"+QUEUED\r\n");

/// The source of an `EXEC`: a client, or an executor without one. It runs the queued commands that
/// [use its state](Run::needs_owner).
pub(crate) trait Owner {
    fn executor(&mut self) -> &mut Executor;

    /// Runs a command that needs the owner.
    fn answer_now(&mut self, command: &Command, args: Args<'_>) -> Answer;

    /// Saves the state that those commands change. The flag is set if it must be restored.
    fn save_rollback_state(&mut self, _is_refused: &Arc<AtomicBool>) {}
}

impl Owner for Executor {
    fn executor(&mut self) -> &mut Executor {
        self
    }

    fn answer_now(&mut self, command: &Command, args: Args<'_>) -> Answer {
        if let Run::Executor(run) = command.run { run(self, args) } else { NEEDS_CONNECTION }
    }
}

/// The commands since `MULTI`.
#[derive(Default)]
pub(crate) struct Queue {
    commands: Vec<(&'static Command, ArgsBuf)>,
    bytes: usize,
    /// The database in which the next command will run, if the queue selects one.
    database: Option<usize>,
    /// The first partition or table that the commands use.
    site: Site,
    /// Whether a command was rejected, which makes `EXEC` fail.
    has_failed: bool,
}

impl std::fmt::Debug for Queue {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Queue")
            .field("commands", &self.commands.len())
            .field("spoiled", &self.has_failed)
            .finish()
    }
}

impl Queue {
    /// Whether any command satisfies a condition. O(queued commands).
    pub(crate) fn any(&self, condition: impl Fn(&Command, Args<'_>) -> bool) -> bool {
        self.commands.iter().any(|(command, args)| condition(command, args.as_args()))
    }

    /// The commands, each with the database that is selected for it.
    pub(crate) fn with_databases(
        &self,
        mut selected: usize,
    ) -> impl Iterator<Item = (&'static Command, Args<'_>, usize)> {
        self.commands.iter().map(move |(command, args)| {
            if command.name == "select" {
                selected = connection::selected(args.as_args()).unwrap_or(selected);
            }
            (*command, args.as_args(), selected)
        })
    }

    /// Returns the flag that signals the transaction's rejection to the owner.
    fn save_rollback_state(&self, owner: &mut dyn Owner) -> Arc<AtomicBool> {
        let is_refused = Arc::default();
        if self.any(|command, _| command.run.needs_owner()) {
            owner.save_rollback_state(&is_refused);
        }
        is_refused
    }
}

/// The watched keys, and the commands since `MULTI`.
#[derive(Debug, Default)]
pub(crate) struct Transaction {
    queue: Option<Box<Queue>>,
    pub(crate) watches: Watches,
}

impl Transaction {
    /// `MULTI`
    pub(crate) fn begin(&mut self, executor: &Executor) -> Answer {
        if self.queue.is_some() {
            return Answer::error("ERR MULTI calls can not be nested");
        }
        self.queue = Some(Box::new(Queue { site: self.watches.site(executor), ..Queue::default() }));
        Answer::OK
    }

    /// Discards the queue and the watched keys.
    pub(crate) fn discard(&mut self) {
        self.watches.clear();
        self.queue = None;
    }

    /// Ends the transaction for `EXEC`. `Err` holds the reply if there is nothing to run.
    pub(crate) fn close(&mut self) -> Result<Block, Answer> {
        let queue = self.queue.take().ok_or(Answer::error("ERR EXEC without MULTI"))?;
        let watches = std::mem::take(&mut self.watches);
        if queue.has_failed {
            return Err(Answer::error("EXECABORT Transaction discarded because of previous errors."));
        }
        Ok(Block { queue, watches })
    }

    /// `None` outside of `MULTI`.
    #[inline]
    pub(crate) fn queue(&self) -> Option<&Queue> {
        self.queue.as_deref()
    }

    /// How many commands are queued; `None` outside of `MULTI`.
    pub(crate) fn queued(&self) -> Option<usize> {
        self.queue().map(|queue| queue.commands.len())
    }

    /// The database in which the next command will run, including any `SELECT` queued inside `MULTI`.
    pub(crate) fn planned_database(&self, executor: &Executor) -> usize {
        self.queue().and_then(|queue| queue.database).unwrap_or(executor.number)
    }

    /// Marks the transaction as failed because one of its commands was rejected.
    pub(crate) fn fail(&mut self) {
        if let Some(queue) = &mut self.queue {
            queue.has_failed = true;
        }
    }

    /// Like `fail`, but a rejected `EXEC` ends the transaction. Returns the command's reply.
    pub(crate) fn reject(&mut self, name: &[u8], refusal: Answer) -> Answer {
        if !is("EXEC", name) {
            self.fail();
            return refusal;
        }
        // Redis replies with `EXECABORT` even if there is no transaction.
        self.discard();
        let Answer::Reply(Reply::Error(text)) = &refusal else { return refusal };
        let cause = text.strip_prefix("ERR ").unwrap_or(text);
        Answer::failure(format!("EXECABORT Transaction discarded because of: {cause}"))
    }

    /// Queues a command in the transaction. Returns `None` if it should run now.
    pub(crate) fn enqueue(
        &mut self,
        executor: &Executor,
        command: &'static Command,
        args: Args<'_>,
    ) -> Option<Answer> {
        let queue = self.queue.as_mut()?;
        if (!self.watches.is_empty() || self.watches.routed.is_some())
            && (executor.commits_asynchronously || executor.host.catalog.has_groups())
            && is_irrevocable(command)
        {
            queue.has_failed = true;
            let name = command.name.to_ascii_uppercase();
            return Some(Answer::failure(format!(
                "ERR {name} is not allowed inside MULTI after WATCH in a cluster; run it before or after the transaction"
            )));
        }
        if command.has(flag::NO_MULTI) {
            queue.has_failed = true;
            let text =
                format!("ERR {} is not allowed inside MULTI; run it before the transaction", command.name);
            return Some(Answer::failure(text.replace(command.name, &command.name.to_ascii_uppercase())));
        }
        if matches!(command.run, Run::Control(_)) {
            return None;
        }
        let bytes: usize = args.iter().map(<[u8]>::len).sum();
        if queue.commands.len() >= MAX_COMMANDS || queue.bytes.saturating_add(bytes) > MAX_BYTES {
            queue.has_failed = true;
            return Some(Answer::error(
                "TOOLARGE the transaction exceeds 1048576 commands or 1 GiB of arguments; split it into \
                 smaller transactions",
            ));
        }
        queue.bytes += bytes;
        if command.name == "select" {
            queue.database = connection::selected(args).ok().or(queue.database);
        }
        queue.commands.push((command, args.to_buf()));
        Some(QUEUED)
    }

    /// The error for queuing a command that cannot share a commit with the earlier ones.
    #[cold]
    pub(crate) fn check_partition(
        &mut self,
        executor: &Executor,
        command: &Command,
        args: Args<'_>,
    ) -> Result<(), Answer> {
        let (host, database) = (&executor.host, self.planned_database(executor));
        let Some(queue) = &mut self.queue else { return Ok(()) };
        queue.site.forget_outdated(&host.catalog);
        let used = routing::destinations(&host.catalog, command, args, database);
        let mut site = queue.site.clone();
        match used.and_then(|used| used.iter().try_for_each(|to| site.add(&host.catalog, to))) {
            Ok(()) => queue.site = site,
            // As in Redis, the command is queued, and `EXEC` reports its error.
            Err(_) if routing::syntax_error(host, command, args, database).is_some() => {}
            Err(refusal) => return Err(refusal),
        }
        Ok(())
    }

    /// Like [`Executor::execute`], for a command of a routed call, which may also be `WATCH`, `MULTI` or `EXEC`.
    pub(crate) fn serve(&mut self, executor: &mut Executor, args: Args<'_>) -> Execution {
        let command = match executor.admit(args, self.queue()) {
            Ok(command) => command,
            Err(refusal) => return Execution::Done(self.reject(args.name(), refusal)),
        };
        match command.name {
            _ if let Some(answer) = self.enqueue(executor, command, args) => Execution::Done(answer),
            "watch"
                if executor.may_route()
                    && let Some(moved) = executor.refuse_if_moved(command) =>
            {
                moved
            }
            "watch" => self.watches.watch(executor, args),
            "multi" => Execution::Done(self.begin(executor)),
            "exec" => self.close().map_or_else(Execution::Done, |block| block.run(executor)),
            _ => executor.run_admitted(command, args),
        }
    }
}

/// Whether a command changes the connection in a way that its [`Owner`] cannot undo.
fn is_irrevocable(command: &Command) -> bool {
    matches!(command.name, "hello" | "auth" | "readonly" | "readwrite") || command.name.ends_with("subscribe")
}
