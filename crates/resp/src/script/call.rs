//! Hands a script, or another command that reads before it writes, to its group's leader as a
//! [call](mnemon_store::call). `leader.rs` runs it there.
//!
//! Work that needs no commit is cheaper on this node's replica, and slow work would stall the group. Work therefore first
//! runs here, and becomes a call instead of a commit if it was short. A script that has recently done so is sent at once.

use std::sync::atomic::AtomicU8;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use mnemon_platform::since_boot;
use mnemon_store::TableId;
use mnemon_store::call::Declined;
use mnemon_store::receipts::RequestId;
use mnemon_table::{Attempt, CallStart, Table, TableError};
use serde::{Deserialize, Serialize};

use super::run::{Run, Tried, Work};
use super::sequence::{self, is_short_update};
use super::workspace::{Messages, STORED_REPLY_BYTES};
use crate::answer::Answer;
use crate::command::argument::arg;
use crate::command::pop_size::may_return_more;
use crate::command::{Run as CommandRun, find};
use crate::failure::Failure;
use crate::host::Host;
use crate::protocol::{Args, ArgsBuf, Version};
use crate::routing::wire::{self, Grants};

/// The leader stops a call after this time.
pub(super) const RUN_TIME_MAX: Duration = Duration::from_millis(20);
/// The most bytes in the request of a call, and in the values that it computes.
pub(super) const BYTES_MAX: usize = 256 << 10;
/// How often a call is sent while its rows are locked. A transaction holds them for fewer round trips.
const ROUNDS: usize = 4;
/// How long a call without a lane is retried while its keys are locked. Queued lock holders need this time to finish.
const LOCK_PATIENCE: Duration = Duration::from_secs(1);
/// The pause between those retries. The only replica of a RAM group declines a call at once.
const LOCK_PAUSE: Duration = Duration::from_millis(1);
/// The number of runs without a write after which a script is no longer sent at once.
const RUNS_WITHOUT_WRITES: u8 = 16;

/// The request of a call.
#[derive(Serialize, Deserialize)]
pub(super) struct Request<'a, C> {
    /// The database or partition, which the leader must know under the same ID.
    pub(super) table: TableId,
    pub(super) partition: Option<&'a str>,
    pub(super) database: usize,
    pub(super) is_resp3: bool,
    pub(super) grants: Grants,
    /// Set if the effects must leave a receipt.
    pub(super) tracked: Option<(RequestId, TableId)>,
    pub(super) command: C,
}

/// Precedes the reply of a call.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Summary {
    pub(super) has_written: bool,
    pub(super) messages: Messages,
}

/// Whether a script's next run should be a call. It counts down the runs without a write.
#[derive(Debug, Default)]
pub(crate) struct Habit(AtomicU8);

/// Whether one run of a script was suitable for execution on the leader.
#[derive(Clone, Copy)]
pub(super) enum Observation {
    SuitsLeader,
    NoWrite,
    Unfit,
}

impl Habit {
    fn record(&self, observation: Observation) {
        let before = self.0.load(Relaxed);
        let after = match observation {
            Observation::SuitsLeader => RUNS_WITHOUT_WRITES,
            Observation::NoWrite => before.saturating_sub(1),
            Observation::Unfit => 0,
        };
        if after != before {
            self.0.store(after, Relaxed);
        }
    }

    fn is_call(&self) -> bool {
        self.0.load(Relaxed) > 0
    }
}

/// Measures the first run of work that may become a call.
#[derive(Clone, Copy)]
pub(crate) struct Trial {
    began: Duration,
}

impl Trial {
    /// Returns `None` if this command cannot become a call.
    #[inline]
    pub(crate) fn begin(host: &Host, database: &Table, args: Args<'_>) -> Option<Self> {
        let may_call = !database.answers_at_once()
            && database.id().is_shared()
            && args.extent() <= BYTES_MAX
            && !host.catalog.router().may_have_older_nodes();
        may_call.then(Self::restart)
    }

    pub(super) fn restart() -> Self {
        Self { began: since_boot() }
    }

    /// Whether the leader could repeat this attempt, which is on `database`.
    pub(crate) fn suits_leader(self, attempt: &Attempt<'_>, database: &Table) -> bool {
        let start = CallStart::default();
        since_boot().saturating_sub(self.began) <= RUN_TIME_MAX / 2
            && attempt.new_keys(start, database.id()).is_some()
            && attempt.value_bytes(start) <= BYTES_MAX
    }
}

impl Work {
    /// Whether to send the work to the leader without a trial.
    pub(crate) fn is_call(&self, host: &Host, request: Args<'_>) -> bool {
        let has_habit = |args| sequence::script_of(host, args).is_some_and(|known| known.habit.is_call());
        match self {
            Self::Script(call) => call.may_write && call.known.habit.is_call(),
            Self::Sequence => {
                sequence::commands(request).all(|args| is_short_update(args) || has_habit(args))
            }
            Self::Steps(_) => is_short_update(request),
        }
    }
}

impl Run<'_> {
    pub(super) fn record(&self, request: Args<'_>, observation: Observation) {
        match &self.work {
            Work::Script(call) => call.known.habit.record(observation),
            Work::Sequence => sequence::commands(request)
                .filter_map(|args| sequence::script_of(&self.host, args))
                .for_each(|known| known.habit.record(observation)),
            Work::Steps(_) => {}
        }
    }

    /// Runs the work on the leader. Returns `None` if it has had no effect, and must run here.
    pub(super) async fn on_leader(&self, request: Args<'_>) -> Option<Tried> {
        if self.has_large_reply(request) {
            return None;
        }
        let (mut encoded, mut was_lost, began) = (self.encode(request)?, false, since_boot());
        let key = find(request.name()).and_then(|command| command.key_indexes(request).next());
        let key = key.map_or(&[][..], |index| arg(request, index));
        for round in 1.. {
            let called = async { self.base.database.local()?.call(&encoded, key).await };
            match called.await {
                Ok(Ok(reply)) => match (self.accept(request, &reply), &self.work) {
                    (Answer::Failed(Failure::NoScript, _), Work::Script(call)) if round < ROUNDS => {
                        let name: &[u8] = if call.may_write { b"EVAL" } else { b"EVAL_RO" };
                        let words = [name, call.known.script.source()].into_iter().chain(request.skip(2));
                        encoded = self.encode(ArgsBuf::from_iter(words).as_args())?;
                    }
                    (answer, _) => return Some(Tried::Answered(answer)),
                },
                Ok(Err(Declined::Locked)) if round < ROUNDS => {}
                Ok(Err(Declined::Locked)) if !self.has_lane() && since_boot() < began + LOCK_PATIENCE => {
                    tokio::time::sleep(LOCK_PAUSE).await;
                }
                Ok(Err(Declined::Lost)) if !std::mem::replace(&mut was_lost, true) => {}
                Ok(Err(Declined::Locked | Declined::TooLarge)) => break,
                Ok(Err(Declined::Unfit | Declined::Lost)) => {
                    self.record(request, Observation::Unfit);
                    return None;
                }
                Err(cause) => return Some(Tried::failed(cause)),
            }
        }
        // Transactions across groups share their commits and locks. If each of these calls took its own locks instead,
        // they would keep all later calls from running.
        self.has_lane().then(|| Tried::failed(TableError::CrossGroup(self.base.database.name())))
    }

    /// Whether the work can run as a transaction across groups without losing its receipt. Its sender does that only for
    /// a script on a partition.
    fn has_lane(&self) -> bool {
        let is_script_on_partition = self.base.reach.is_some() && !matches!(self.work, Work::Steps(_));
        self.base.may_cross_groups(&self.host) && (self.base.tracked.is_none() || is_script_on_partition)
    }

    /// Whether the leader would spend long on a command's reply, only to decline it. No trial includes that time.
    fn has_large_reply(&self, request: Args<'_>) -> bool {
        let is_large = |args: Args<'_>| {
            let command = find(args.name()).filter(|command| matches!(command.run, CommandRun::Data(_)));
            command.is_some_and(|command| {
                may_return_more(&self.host, (command, args), self.base.number, STORED_REPLY_BYTES)
            })
        };
        match self.work {
            Work::Script(_) => false,
            Work::Sequence => sequence::commands(request).any(is_large),
            Work::Steps(_) => is_large(request),
        }
    }

    fn encode(&self, command: Args<'_>) -> Option<Vec<u8>> {
        let base = &self.base;
        let request = Request {
            table: base.database.id(),
            partition: base.reach.as_deref(),
            database: base.number,
            is_resp3: base.version == Version::Resp3,
            grants: Grants::of(&base.user),
            tracked: base.tracked.map(|call| (call.id, call.table)),
            command,
        };
        postcard::to_vec(&request).ok()
    }

    /// Publishes the messages of a call that has been applied, and returns its reply.
    fn accept(&self, request: Args<'_>, reply: &[u8]) -> Answer {
        let (summary, mut reply) = postcard::take_from_bytes::<Summary>(reply).unwrap_or_default();
        self.record(
            request,
            if summary.has_written { Observation::SuitsLeader } else { Observation::NoWrite },
        );
        summary.messages.publish(&self.host);
        wire::take_reply(&mut reply).unwrap_or(Answer::NULL)
    }
}

#[cfg(test)]
mod tests {
    use mnemon_testkit::formats::pin_postcard;

    use super::*;

    #[test]
    fn the_encoding_is_pinned() {
        pin_postcard::<(Request<'_, Vec<serde_bytes::ByteBuf>>, Summary)>("leader_call");
    }

    #[test]
    fn a_script_that_has_stopped_writing_runs_on_its_own_node_again() {
        let habit = Habit::default();
        assert!(!habit.is_call());
        habit.record(Observation::SuitsLeader);
        (1..RUNS_WITHOUT_WRITES).for_each(|_| habit.record(Observation::NoWrite));
        assert!(habit.is_call());
        habit.record(Observation::NoWrite);
        assert!(!habit.is_call());
    }
}
