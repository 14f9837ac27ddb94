//! Blocking commands such as `BLPOP`, which wait for an element.
//!
//! A blocking command is tried immediately unless other clients are blocked on its keys (see `executor/routing/arrival.rs`), and
//! again whenever it has its turn in their queue. Inside `MULTI`, in scripts and without a client, it is
//! tried only once. A command that finds a locked database or no quorum, or keeps losing to other writers, waits
//! until its own timeout.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use mnemon_store::{Awaited, Demand};
use mnemon_table::QueuePlace;
use mnemon_table::router::{Outcome, Rejected};
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

use super::Client;
use crate::answer::Answer;
use crate::client_handle::ClientHandle;
use crate::command::argument::arg;
use crate::command::stream::read;
use crate::command::timeout::blocking_timeout;
use crate::command::{Command, START_IDS, find};
use crate::executor::{Execution, PendingReply, awaited_by};
use crate::failure::Failure;
use crate::protocol::{Args, ArgsBuf, Reply};
use crate::routing::{Caller, Routed};

/// The pause before a blocked command is tried again after a failure.
const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// A blocked command.
struct Waiting {
    caller: Caller,
    command: &'static Command,
    request: ArgsBuf,
    place: QueuePlace,
    /// Replaces a `WRONGTYPE` error that is due to a value written during the wait. Null continues the wait.
    on_wrong_type: Answer,
    handle: Arc<ClientHandle>,
}

/// Whether an attempt has failed because of a move or of other writers.
fn is_held_up(answer: &Answer) -> bool {
    matches!(answer, Answer::Failed(Failure::Rejected(Rejected::Locked) | Failure::Aborted, _))
}

fn lacks_quorum(answer: &Answer) -> bool {
    answer.outcome() == Outcome::Rejected(Rejected::NoQuorum)
}

/// Whether an attempt has taken nothing, and a later one may.
fn must_wait(answer: &Answer) -> bool {
    answer.is_null() || is_held_up(answer) || lacks_quorum(answer)
}

impl Client {
    /// Tries a command, and blocks if no element is available.
    #[cold]
    pub(super) fn run_waiting(&mut self, command: &'static Command, args: Args<'_>) -> Execution {
        // Nothing starts behind a blocking command, so none of its steps may wait for others to join it.
        self.pipeline.is_followed = false;
        let wait = match blocking_timeout(command, args) {
            Ok(wait) => wait,
            Err(refusal) => return Execution::Done(refusal),
        };
        if wait.is_zero() {
            return self.pipeline.run(&mut self.executor, command, args);
        }
        let start_ids = if command.name == "xread" { read::start_ids_request(args) } else { None };
        let Some(start_ids) = start_ids else { return self.try_then_wait(command, args, wait) };
        // Resolve `$` to an ID once, on the node that has the streams, so that every attempt reads from the
        // same position.
        match self.pipeline.run(&mut self.executor, &START_IDS, start_ids.as_args()) {
            Execution::Done(ids) if lacks_quorum(&ids) => {
                self.wait_from(Box::pin(std::future::ready(ids)), command, args, wait)
            }
            Execution::Done(ids) => match read::with_start_ids(args, ids) {
                Ok(request) => self.try_then_wait(command, request.as_args(), wait),
                Err(refusal) => Execution::Done(refusal),
            },
            Execution::Later(ids) => self.wait_from(ids, command, args, wait),
            other => other,
        }
    }

    /// Runs a blocking `XREAD` once the reply to `START_IDS` has arrived.
    fn wait_from(
        &self,
        ids: PendingReply,
        command: &'static Command,
        args: Args<'_>,
        wait: Duration,
    ) -> Execution {
        let mut waiting = self.waiting(command, args, awaited_by(command, args));
        Execution::Waiting(Box::pin(async move {
            let until = Instant::now() + wait;
            let mut ids = ids.await;
            if lacks_quorum(&ids)
                && let Some(request) = read::start_ids_request(waiting.request.as_args())
            {
                let Some(found) = waiting.read_with_quorum(request, until).await else {
                    return Reply::NullArray.into();
                };
                ids = found;
            }
            waiting.request = match read::with_start_ids(waiting.request.as_args(), ids) {
                Ok(request) => request,
                Err(refusal) => return refusal,
            };
            let first = waiting.attempt().await;
            waiting.finish(first, until).await
        }))
    }

    fn try_then_wait(&mut self, command: &'static Command, args: Args<'_>, wait: Duration) -> Execution {
        let awaited = awaited_by(command, args);
        let diverted = self.executor.divert_first_attempt(command, args, &awaited);
        let first = diverted.unwrap_or_else(|| self.pipeline.run(&mut self.executor, command, args));
        let first: PendingReply = match first {
            Execution::Done(answer) if !must_wait(&answer) => {
                return Execution::Done(answer);
            }
            Execution::Done(answer) => Box::pin(std::future::ready(answer)),
            Execution::Later(answering) => answering,
            other => return other,
        };
        let waiting = self.waiting(command, args, awaited);
        Execution::Waiting(Box::pin(async move {
            let until = Instant::now() + wait;
            let first = first.await;
            waiting.finish(first, until).await
        }))
    }

    fn waiting(&self, command: &'static Command, args: Args<'_>, awaited: Awaited) -> Waiting {
        let on_wrong_type = match awaited.demand {
            Demand::StreamEntry => Answer::NULL,
            Demand::GroupEntry(_) => Answer::error("UNBLOCKED the stream key no longer exists"),
            Demand::ListElement | Demand::SortedSetMember if command.key_indexes(args).count() == 1 => {
                Answer::NULL
            }
            // If another key causes the error, waiting would keep the element from the clients behind this one.
            Demand::ListElement | Demand::SortedSetMember => Answer::WrongType,
        };
        self.handle.can_unblock.store(false, Relaxed);
        Waiting {
            caller: self.executor.caller(),
            command,
            request: args.to_buf(),
            place: QueuePlace::new(self.executor.database.clone(), awaited),
            on_wrong_type,
            handle: self.handle.clone(),
        }
    }
}

impl Waiting {
    /// Runs the command once, without waiting for an element.
    fn attempt(&self) -> PendingReply {
        Routed::new(self.caller.clone(), self.command, self.request.as_args()).run()
    }

    /// A read of the command's keys. Unlike an attempt, it can be cancelled without losing an element.
    fn probe(&self) -> ArgsBuf {
        let args = self.request.as_args();
        std::iter::once(&b"exists"[..])
            .chain(self.command.key_indexes(args).map(|index| arg(args, index)))
            .collect()
    }

    /// Repeats a read until its keys have a quorum. Returns `None` if the deadline passes first.
    async fn read_with_quorum(&mut self, request: ArgsBuf, until: Instant) -> Option<Answer> {
        let command = find(request.as_args().name()).unwrap_or(&START_IDS);
        self.handle.can_unblock.store(true, Relaxed);
        loop {
            timeout_at(until, sleep(RETRY_PAUSE)).await.ok()?;
            let reading = Routed::new(self.caller.clone(), command, request.as_args()).run();
            let answer = timeout_at(until, reading).await.ok()?;
            if !lacks_quorum(&answer) {
                return Some(answer);
            }
        }
    }

    /// Tries the command again at each of its turns, until it has a result or the deadline passes.
    async fn finish(mut self, mut answer: Answer, until: Instant) -> Answer {
        while must_wait(&answer) {
            self.handle.can_unblock.store(true, Relaxed);
            if is_held_up(&answer) {
                sleep_until(until.min(Instant::now() + RETRY_PAUSE)).await;
                if Instant::now() >= until {
                    return Reply::NullArray.into();
                }
            } else if lacks_quorum(&answer) {
                if self.read_with_quorum(self.probe(), until).await.is_none() {
                    return Reply::NullArray.into();
                }
            } else if Instant::now() >= until || timeout_at(until, self.place.wait()).await.is_err() {
                return Reply::NullArray.into();
            }
            self.handle.can_unblock.store(false, Relaxed);
            answer = self.attempt().await;
            if matches!(answer, Answer::WrongType) {
                answer = self.on_wrong_type.clone();
            }
        }
        answer
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_that_has_lost_to_other_writers_keeps_waiting() {
        assert!(must_wait(&Answer::refused(&mnemon_table::TableError::Aborted(String::new()))));
        assert!(!must_wait(&Answer::error("ABORTED is only the text of this error")));
    }
}
