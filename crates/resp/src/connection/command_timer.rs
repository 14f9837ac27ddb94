//! Counts and times the commands of a connection.
//!
//! Reading the clock costs a tenth of a simple GET, so constant-cost commands are sampled: one in
//! [`SAMPLE_EVERY`] is timed and weighted accordingly. Large commands and those that may be slow are always
//! timed. If the slow log threshold is below one millisecond, every command is timed.

use std::time::Duration;

use tokio::time::Instant;

use crate::answer::Answer;
use crate::bounds::Bounds;
use crate::command::{COMMANDS, Found, flag};
use crate::protocol::{Args, ArgsBuf};
use crate::session::{Execution, Session};
use crate::slowlog;
use crate::stats::ThreadStats;

/// Sampling interval for constant-cost commands.
const SAMPLE_EVERY: u8 = 64;
/// Requests of at least this many bytes are always timed.
const LARGE: usize = 64 * 1024;
/// Every command is timed if the slow log threshold is below this.
const TIME_ALL_BELOW_US: i64 = 1_000;

/// The start time of a timed command, and the number of commands that the sample represents.
#[derive(Debug, Clone, Copy)]
pub(super) struct Timing {
    started: Instant,
    weight: u64,
}

impl Timing {
    /// The timing of a command whose reply is pending. All such commands are timed, so a sample among them
    /// represents only itself.
    fn pending(sample: Option<Self>) -> Self {
        Self { started: sample.map_or_else(Instant::now, |sample| sample.started), weight: 1 }
    }
}

/// The timing state of a command whose reply is pending.
#[derive(Debug)]
pub(super) struct PendingTiming {
    timing: Timing,
    /// The command's index in the command table, saved because other commands may run before this one
    /// completes.
    place: usize,
    args: ArgsBuf,
}

/// The command timer of one connection.
#[derive(Debug, Default)]
pub(super) struct CommandTimer {
    /// Constant-cost commands left until the next sample.
    left: u8,
}

impl CommandTimer {
    /// Starts timing a command. Returns `None` if it is not sampled.
    #[inline]
    pub(super) fn begin(&mut self, found: Found, consumed: usize, bounds: &Bounds) -> Option<Timing> {
        let us = bounds.slowlog_slower_than_us;
        let brisk = || found.is_none_or(|(_, command)| command.has(flag::FAST | flag::CONSTANT_COST));
        if consumed >= LARGE || (0..TIME_ALL_BELOW_US).contains(&us) || !brisk() {
            return Some(Timing { started: Instant::now(), weight: 1 });
        }
        if self.left > 0 {
            self.left -= 1;
            return None;
        }
        self.left = SAMPLE_EVERY - 1;
        Some(Timing { started: Instant::now(), weight: u64::from(SAMPLE_EVERY) })
    }

    /// Records a command that has run. If its reply is pending, returns the state for `end_later`.
    #[inline]
    pub(super) fn end(
        &self,
        timing: Option<Timing>,
        session: &Session,
        args: Args<'_>,
        execution: &Execution,
        stats: &ThreadStats,
        bounds: &Bounds,
    ) -> Option<PendingTiming> {
        let (place, _) = session.last_command();
        match execution {
            Execution::Done(answer) => {
                stats.per_command.count(place, answer.is_error(), session.was_refused());
                session.host().stats.errors.note(answer);
                if let Some(timing) = timing {
                    let took = timing.started.elapsed();
                    note(timing, took, (session, place), stats, bounds, || slowlog::shorten(args));
                }
                None
            }
            Execution::Later(_) => {
                let timing = Timing::pending(timing);
                Some(PendingTiming { timing, place, args: slowlog::shorten(args) })
            }
            // Time spent blocked is not server latency.
            Execution::Waiting(_) => {
                stats.per_command.count(place, false, false);
                None
            }
            // The command has not run yet.
            Execution::Behind(_) => None,
        }
    }

    /// Records a command whose pending reply has arrived.
    pub(super) fn end_later(
        &self,
        slow: Option<PendingTiming>,
        session: &Session,
        answer: &Answer,
        stats: &ThreadStats,
        bounds: &Bounds,
    ) {
        let Some(PendingTiming { timing, place, args }) = slow else { return };
        stats.per_command.count(place, answer.is_error(), false);
        session.host().stats.errors.note(answer);
        note(timing, timing.started.elapsed(), (session, place), stats, bounds, || args);
    }
}

/// Records a command's duration, and adds it to the slow log if it was slow.
fn note(
    timing: Timing,
    took: Duration,
    (session, place): (&Session, usize),
    stats: &ThreadStats,
    bounds: &Bounds,
    args: impl FnOnce() -> ArgsBuf,
) {
    if let Some(command) = COMMANDS.get(place) {
        stats.latencies.record(command.family, took, timing.weight);
    }
    let took_ns = u64::try_from(took.as_nanos()).unwrap_or(u64::MAX);
    stats.per_command.add_time(place, took_ns, timing.weight);
    let took_us = took_ns / 1_000;
    let Ok(limit_us) = u64::try_from(bounds.slowlog_slower_than_us) else { return };
    let skipped = COMMANDS.get(place).is_some_and(|command| command.has(flag::SKIP_SLOWLOG));
    if took_us >= limit_us && bounds.slowlog_max_len > 0 && !skipped {
        let client_handle = session.client_handle();
        let (host, name) = (session.host(), client_handle.name());
        host.slowlog.add(
            args().as_args().iter().map(<[u8]>::to_vec).collect(),
            took_us,
            host.now_ms(),
            (&client_handle.peer, &name),
            bounds.slowlog_max_len,
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_pending_command_is_weighted_once() {
        let (mut timer, bounds) = (CommandTimer::default(), Bounds::default());
        let weights = (0..SAMPLE_EVERY).map(|_| Timing::pending(timer.begin(None, 0, &bounds)).weight);
        assert_eq!(weights.sum::<u64>(), u64::from(SAMPLE_EVERY));
    }
}
