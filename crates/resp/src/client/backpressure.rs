//! Asynchronous waits before a command runs, so that it does not block its I/O thread. A command waits for
//! space in the log (a value of several hundred megabytes keeps the disk busy for seconds), for the memory of
//! unapplied writes, and for any commit of thousands of operations that holds its table.

use std::pin::Pin;

use mnemon_platform::waits::Wait;

use crate::command::{Command, Family, flag};
use crate::executor::{Execution, Executor};
use crate::host::Host;
use crate::protocol::Args;

type Turn = Pin<Box<dyn Future<Output = ()> + Send>>;

/// How long a command waits for unapplied writes. After that it runs, and is refused if it does not fit.
const MEMORY_WAIT_MS: u64 = 5_000;

/// The waits of a client's current command.
#[derive(Debug, Default)]
pub(super) struct Backpressure {
    /// Whether it has already waited for log space or for a long commit.
    has_waited: bool,
    /// When it began to wait for memory.
    congested_since_ms: Option<u64>,
}

impl Backpressure {
    /// Returns a future to await if the command must wait for log space, memory or a long commit. A command waits
    /// for the log or a commit only once: after a timeout it runs, and the store rejects it if the log is still full.
    #[inline]
    pub(super) fn await_turn(
        &mut self,
        executor: &Executor,
        command: &Command,
        args: Args<'_>,
    ) -> Option<Execution> {
        if std::mem::take(&mut self.has_waited) {
            return None;
        }
        let held = if executor.host.catalog.has_long_commits() {
            await_commit(executor, command, args)
        } else {
            None
        };
        let cause = if held.is_some() { Wait::Lock } else { Wait::Disk };
        let turn = match held {
            None if command.has(flag::WRITE) => await_log(executor, command, args),
            held => held,
        };
        self.has_waited = turn.is_some();
        let turn = turn.or_else(|| await_memory(&executor.host, command, &mut self.congested_since_ms))?;
        Some(Execution::Behind(Box::pin(async move {
            cause.during(turn).await;
            Ok(())
        })))
    }
}

#[cold]
fn await_commit(executor: &Executor, command: &Command, args: Args<'_>) -> Option<Turn> {
    let catalog = &executor.host.catalog;
    match command.family {
        // `INFO` and similar commands report the current state without waiting.
        Family::Connection | Family::PubSub | Family::Server => None,
        Family::Transactions if command.name != "exec" => None,
        Family::Table => {
            let name = std::str::from_utf8(args.get(1)?).ok()?;
            Some(Box::pin(catalog.directory().replica(name).ok()?.here()?.after_long_commits()?))
        }
        _ => Some(Box::pin(executor.database.here()?.after_long_commits()?)),
    }
}

#[inline]
fn await_log(executor: &Executor, command: &Command, args: Args<'_>) -> Option<Turn> {
    let room = executor.host.catalog.log_room(args.iter().map(<[u8]>::len).sum())?;
    // `T.` commands always wait: they do not use the selected database, and on a node with a log most
    // tables are on disk.
    (executor.database.is_logged() || command.family == Family::Table).then(|| Box::pin(room) as Turn)
}

/// `since_ms` is the time at which this command first had to wait.
#[inline]
fn await_memory(host: &Host, command: &Command, since_ms: &mut Option<u64>) -> Option<Turn> {
    let earlier_ms = since_ms.take();
    let relief = command.may_write().then(|| host.catalog.maintenance().memory())?.congestion()?;
    let now_ms = host.monotonic_ms();
    *since_ms = earlier_ms.or(Some(now_ms)).filter(|since_ms| now_ms < since_ms + MEMORY_WAIT_MS);
    since_ms.map(|_| Box::pin(relief) as Turn)
}
