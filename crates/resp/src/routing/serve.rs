//! Runs a call once, on this node's replica. Retries are left to the caller's router.

use std::sync::Arc;

use futures_util::future::{BoxFuture, Either, join_all};
use mnemon_store::GroupId;
use mnemon_table::router::{Outcome, Protocol, Rejected};
use mnemon_table::{LocalTable, Table, TableError};

use super::call::CommandCall;
use super::cross_group::forwarding;
use super::outbox::CALLS_MAX;
use super::{delegation, lost_replies, queries, tables_to_reach, wire};
use crate::answer::Answer;
use crate::command::{Command, Run, START_IDS, find, flag};
use crate::executor::transaction::{Batch, Transaction};
use crate::executor::{Executor, Started, TrackedCall};
use crate::failure::Failure;
use crate::host::Host;
use crate::protocol::{Args, Version};

/// The space in a message that is kept free for the errors that replace replies which do not fit.
const ERRORS_BYTES: usize = 256 * CALLS_MAX;
/// The size of a message beyond which a read is refused. A write has already had its effect, so its reply may be longer.
const READ_BYTES_MAX: usize = 64 << 20;
/// The number of calls whose rows are prefetched together.
const PREFETCHED: usize = 16;

impl Host {
    /// Runs the calls that another node has forwarded, and returns their encoded replies, in at most `max_bytes`.
    /// Returns `None`, without running anything, if the request is malformed.
    pub fn serve_commands(
        self: Arc<Self>,
        protocol: Protocol,
        request: &[u8],
        max_bytes: usize,
    ) -> BoxFuture<'_, Option<Vec<u8>>> {
        Box::pin(async move {
            if protocol == Protocol::Scripts {
                return self.receive_script_change(request).map(|()| Vec::new());
            }
            let calls = wire::decode_calls(&self, protocol, request)?;
            let answers = if calls.iter().all(|(call, _)| is_plain(call)) {
                let served = self.catalog.router().limit_wait(self.run_forwarded(&calls)).await;
                served.unwrap_or_else(|cause| calls.iter().map(|_| Some(Answer::refused(&cause))).collect())
            } else {
                self.run_forwarded(&calls).await
            };
            let (mut message, mut scratch) = (Vec::new(), Vec::new());
            for (answer, (call, _)) in answers.into_iter().zip(&calls) {
                let (start, version) = (message.len(), call.caller.version);
                // Only these calls may be repeated across groups.
                let may_repeat = || call.request.is_some() || call.to.is_partition() && call.reads_records();
                let answer = match answer {
                    Some(Answer::Failed(Failure::CrossGroup, text)) if !may_repeat() => {
                        Some(Answer::failure(text.into()))
                    }
                    other => other,
                };
                wire::append_reply(&mut message, answer.as_ref(), version, &mut scratch);
                let limit = if call.only_reads && !lost_replies::is_rebuild(call) {
                    max_bytes.min(READ_BYTES_MAX)
                } else {
                    max_bytes
                };
                let limit = limit.saturating_sub(ERRORS_BYTES);
                if message.len() > limit {
                    let error = too_large(call, message.len() - start, limit);
                    message.truncate(start);
                    wire::append_reply(&mut message, Some(&error), version, &mut scratch);
                }
            }
            Some(message)
        })
    }

    /// Returns each call's reply, or `None` if this node has no replica for it.
    async fn run_forwarded(self: &Arc<Self>, calls: &[(CommandCall, GroupId)]) -> Vec<Option<Answer>> {
        // The calls arrived together, so they can share an executor and its read barriers.
        let mut executor = Executor::new(self, 0, Version::default());
        let (mut answers, mut pending) = (Vec::with_capacity(calls.len()), Vec::new());
        let mut admitted = Vec::new();
        for (index, (call, group)) in calls.iter().enumerate() {
            if index % PREFETCHED == 0 {
                admitted = self.admit_and_prefetch(&calls[index..calls.len().min(index + PREFETCHED)]);
            }
            let Some(table) = admitted[index % PREFETCHED].take() else {
                answers.push(None);
                continue;
            };
            let tracked = call.request.map(|id| TrackedCall { id, table: table.id() });
            if tracked.is_some_and(|tracked| !tracked.table.is_in(*group)) {
                // The rows have just moved, and the sender would look for the receipt in the wrong group.
                answers.push(Some(moved(call)));
                continue;
            }
            let started = match start_batch(call, &table, tracked) {
                Some(started) => started,
                None => start(call, &table, &mut executor, tracked).await,
            };
            match started {
                Either::Left(answer) if !needs_sync(&table) => {
                    answers.push(Some(unless_moved(call, &table, answer.into_inner())));
                }
                started => {
                    answers.push(None);
                    pending.push(async move { (index, finish(call, &table, started).await) });
                }
            }
        }
        self.stats.count_routed(&mut executor.lookups);
        for (index, answer) in join_all(pending).await {
            answers[index] = Some(answer);
        }
        answers
    }

    /// This node's replica for each call, if it has one.
    fn admit_and_prefetch(&self, calls: &[(CommandCall, GroupId)]) -> Vec<Option<Arc<Table>>> {
        let directory = self.catalog.directory();
        let tables: Vec<_> = calls.iter().map(|(call, group)| directory.admit(&call.to, *group)).collect();
        if calls.len() > 1 && !self.catalog.has_long_commits() {
            LocalTable::prefetch_across(calls.iter().zip(&tables).filter_map(|((call, _), table)| {
                let table = table.as_ref().filter(|table| call.only_reads || table.answers_at_once())?;
                Some((table.here()?, call.commands.first()?.as_args().get(1)?))
            }));
        }
        tables
    }
}

/// Whether a call only reads and writes given keys. Scripts, transactions, scans and schema changes may take long.
fn is_plain(call: &CommandCall) -> bool {
    call.batch().is_some()
        || call.commands.iter().all(|args| find(args.as_args().name()).is_some_and(is_plain_command))
}

fn is_plain_command(command: &Command) -> bool {
    matches!(command.run, Run::Data(_)) && (command.has_keys() || command.has(flag::FAST))
}

/// The error for a reply that does not fit in its message. If it would fit in a separate one, a read is repeated.
fn too_large(call: &CommandCall, bytes: usize, limit: usize) -> Answer {
    if bytes <= limit || !call.only_reads {
        let text = "OUTCOMEUNKNOWN the command has run, but its reply exceeds the limit between nodes; request \
            less data at once, or connect to a node that has the table";
        return Answer::failed(Failure::Unknown, text);
    }
    Answer::failure(format!(
        "TOOLARGE the reply has {bytes} bytes, but the limit between nodes is {limit}; request less data, or \
         connect to a node that has the table"
    ))
}

/// Runs a call on `table`, which is this node's replica of its destination.
pub(super) async fn run(call: &CommandCall, table: Arc<Table>) -> Answer {
    let started = match start_batch(call, &table, None) {
        Some(started) => started,
        None => {
            let mut executor = Executor::new(&call.caller.host, 0, Version::default());
            let started = start(call, &table, &mut executor, None).await;
            call.caller.host.stats.count_routed(&mut executor.lookups);
            started
        }
    };
    finish(call, &table, started).await
}

/// Returns `None` if the call is not a batch.
fn start_batch(call: &CommandCall, table: &Arc<Table>, tracked: Option<TrackedCall>) -> Option<Started> {
    let batch = Batch { caller: &call.caller, to: &call.to, only_reads: call.only_reads, tracked };
    call.batch().map(|commands| Either::Right(batch.run(table.clone(), commands)))
}

/// Awaits the reply of a call that has started.
async fn finish(call: &CommandCall, table: &Table, started: Started) -> Answer {
    let answer = unless_moved(call, table, started.await);
    if needs_sync(table)
        && !matches!(answer.outcome(), Outcome::Rejected(_))
        && let Err(refused) = call.caller.host.catalog.own_is_synced().await
    {
        return Answer::refused(&refused);
    }
    answer
}

/// Whether replies must wait until the node's own log is on disk.
fn needs_sync(table: &Table) -> bool {
    !table.is_shared() && table.is_synced()
}

/// Rejects a read whose rows left this node while it ran, because its result may be stale. If only the replica has
/// left, a rejection says so, and the sender tries another replica instead of waiting for the end of a move.
fn unless_moved(call: &CommandCall, table: &Table, answer: Answer) -> Answer {
    let is_stale = call.only_reads && (table.is_remote() || table.is_superseded());
    let answer = if is_stale { moved(call) } else { answer };
    if answer.outcome() == Outcome::Rejected(Rejected::Locked)
        && let Err(cause @ TableError::NoCopy { .. }) = table.local()
    {
        return Answer::refused(&cause);
    }
    answer
}

/// Runs the commands of a call, but only starts the last one.
async fn start(
    call: &CommandCall,
    table: &Arc<Table>,
    executor: &mut Executor,
    tracked: Option<TrackedCall>,
) -> Started {
    executor.begin_call(
        &call.caller,
        (call.to.is_partition() && table.is_database()).then(|| table.clone()),
        tracked,
    );
    let mut transaction = Transaction::default();
    let done = |answer| Either::Left(std::future::ready(answer));
    for (index, args) in call.commands.iter().enumerate() {
        let args = args.as_args();
        if args.name() == delegation::DELEGATED {
            return Either::Right(Box::pin(delegation::serve(call.caller.clone(), args.to_buf())));
        }
        if args.name() == forwarding::COORDINATE {
            return Either::Right(Box::pin(forwarding::serve(call, tracked)));
        }
        if args.name() == lost_replies::REBUILD {
            return done(Box::pin(lost_replies::serve(call, table, &executor.database)).await);
        }
        if args.name() == queries::KEY_QUERY {
            return Either::Right(Box::pin(queries::serve(
                call.caller.clone(),
                table.clone(),
                args.to_buf(),
            )));
        }
        let is_internal = args.name() == START_IDS.name.as_bytes();
        let command = || if is_internal { Some(&START_IDS) } else { find(args.name()) };
        let database = transaction.planned_database(executor);
        if !call.to.is_partition()
            && command().is_some_and(|command| !has_all_tables(call, database, command, args))
        {
            return done(moved(call));
        }
        let started = if is_internal {
            executor.start_internal(&START_IDS, args).await
        } else {
            executor.start_with(|executor| transaction.serve(executor, args)).await
        };
        if index + 1 == call.commands.len() {
            return started;
        }
        let answer = started.await;
        if answer.is_error() {
            // Return this error instead of the less specific `EXECABORT`.
            return done(answer);
        }
    }
    done(Answer::OK)
}

fn moved(call: &CommandCall) -> Answer {
    Answer::refused(&TableError::Transforming(call.to.table().to_owned()))
}

/// Whether all tables of a command are on this node, in the group of the call's destination.
fn has_all_tables(call: &CommandCall, database: usize, command: &Command, args: Args<'_>) -> bool {
    let catalog = &call.caller.host.catalog;
    tables_to_reach(command, args, database).iter().all(|table| {
        catalog.directory().remote_group(table).is_none()
            && catalog.directory().group_of(table) == catalog.directory().group_of(call.to.name())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_that_may_take_long_have_no_wait_limit() {
        for name in ["get", "set", "del", "hgetall", "t.read", "t.write"] {
            assert!(is_plain_command(find(name.as_bytes()).unwrap()), "{name}");
        }
        for name in ["eval", "exec", "sort", "keys", "flushdb", "t.clear", "t.create"] {
            assert!(!is_plain_command(find(name.as_bytes()).unwrap()), "{name}");
        }
    }
}
