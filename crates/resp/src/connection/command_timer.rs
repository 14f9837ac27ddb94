//! Counts and times the commands of a connection.
//!
//! Reading the clock costs a tenth of a simple GET, so constant-cost commands are sampled and weighted accordingly.
//! Commands that are large, may be slow or have to wait are always timed. All commands are timed during a trace, or
//! if the slow log threshold is below one millisecond.

use std::time::Duration;

use mnemon_platform::waits::{Wait, WaitTimes};
use tokio::time::Instant;

use super::measurement::Measurement;
use super::sampler::Sampler;
use crate::answer::Answer;
use crate::bounds::Bounds;
use crate::client::Client;
use crate::command::{COMMANDS, Found, flag};
use crate::executor::Execution;
use crate::host::Host;
use crate::protocol::{Args, ArgsBuf};
use crate::stats::ThreadStats;
use crate::{slowlog, subject};

/// Requests of at least this many bytes are always timed.
const LARGE: usize = 64 * 1024;
/// Every command is timed if the slow log threshold is below this.
const TIME_ALL_BELOW_US: i64 = 1_000;

/// The start of a timed command.
#[derive(Debug, Clone, Copy)]
pub(super) struct Timing {
    started: Instant,
    /// The connection's total waits at that time.
    waited: WaitTimes,
    /// See [`Measurement`].
    weight: u8,
    sample_weight: u8,
}

/// The timing state of a command whose reply is pending.
#[derive(Debug)]
pub(super) struct PendingTiming {
    timing: Timing,
    /// The command's index in the command table, saved because other commands may run before this one
    /// completes.
    place: usize,
    database: usize,
    args: ArgsBuf,
}

/// The command timer of one connection.
#[derive(Debug, Default)]
pub(super) struct CommandTimer {
    sampler: Sampler,
    times_all: bool,
    /// The total time that the connection has waited.
    pub(super) waited: WaitTimes,
    /// The start of a command that had to wait before it could run.
    postponed: Option<Timing>,
    /// The commands of this batch whose replies may still wait for a sync.
    unsynced: Vec<(Measurement, ArgsBuf)>,
}

impl CommandTimer {
    pub(super) fn begin_batch(&mut self, host: &Host, bounds: &Bounds) {
        self.times_all = (0..TIME_ALL_BELOW_US).contains(&bounds.slowlog_slower_than_us)
            || host.catalog.diagnostics.tracer.is_on()
            || host.monitors.is_any();
    }

    /// Starts timing a command. Returns `None` if it is not sampled.
    #[inline]
    pub(super) fn begin(&mut self, found: Found, consumed: usize) -> Option<Timing> {
        if self.postponed.is_some() {
            return self.postponed.take();
        }
        let sample_weight = self.sampler.next_weight();
        let is_constant = found.is_none_or(|(_, command)| command.has(flag::FAST | flag::CONSTANT_COST));
        let weight = if consumed >= LARGE || self.times_all || !is_constant { 1 } else { sample_weight };
        (weight > 0).then(|| Timing { started: Instant::now(), waited: self.waited, weight, sample_weight })
    }

    /// The timing of a command that has to wait. All such commands are timed, so each represents only itself.
    fn waiting(&self, timing: Option<Timing>) -> Timing {
        match timing {
            Some(timing) => Timing { weight: 1, ..timing },
            None => Timing { started: Instant::now(), waited: self.waited, weight: 1, sample_weight: 0 },
        }
    }

    /// Keeps the start time of a command that will be run again after a wait.
    pub(super) fn postpone(&mut self, timing: Option<Timing>) {
        self.postponed = Some(self.waiting(timing));
    }

    /// Records a command that has run. If its reply is pending, returns the state for `end_later`.
    #[inline]
    pub(super) fn end(
        &mut self,
        timing: Option<Timing>,
        client: &Client,
        args: Args<'_>,
        execution: &Execution,
        stats: &ThreadStats,
        bounds: &Bounds,
    ) -> Option<PendingTiming> {
        let (place, _) = client.last;
        if let Execution::Done(answer) = execution {
            stats.per_command.count(place, answer.is_error(), client.refused);
            client.host().stats.errors.note(answer);
            // The first write of a batch stands in the slow log for all that share its sync.
            let is_write = || COMMANDS.get(place).is_some_and(|command| command.has(flag::WRITE));
            if timing.is_none() && !(client.executor.touched && self.unsynced.is_empty() && is_write()) {
                return None;
            }
        }
        self.end_timed(timing, client, args, execution, stats, bounds)
    }

    fn end_timed(
        &mut self,
        timing: Option<Timing>,
        client: &Client,
        args: Args<'_>,
        execution: &Execution,
        stats: &ThreadStats,
        bounds: &Bounds,
    ) -> Option<PendingTiming> {
        let ((place, _), database) = (client.last, client.transaction.planned_database(&client.executor));
        let mut pending = None;
        match execution {
            Execution::Done(answer) => {
                let measurement = self.measure(timing, (place, database), answer.is_error());
                if client.executor.touched {
                    self.unsynced.push((measurement, slowlog::shorten(args)));
                } else {
                    measurement.record(client, stats, bounds, args, || slowlog::shorten(args));
                }
            }
            Execution::Later(_) => {
                let (timing, args) = (self.waiting(timing), slowlog::shorten(args));
                pending = Some(PendingTiming { timing, place, database, args });
            }
            // Time spent blocked is not server latency.
            Execution::Waiting(_) => {
                stats.per_command.count(place, false, false);
                self.measure(None, (place, database), false)
                    .trace(client, "blocked", || slowlog::shorten(args));
            }
            Execution::Behind(_) => {
                self.postpone(timing);
                return None;
            }
        }
        if let Some((timing, command)) = timing.zip(COMMANDS.get(place)).filter(|_| !client.refused) {
            client.host().monitors.publish(client, command, args);
            subject::record_access(&client.host().catalog, (command, args), database, timing.sample_weight);
        }
        pending
    }

    /// Records a command whose pending reply has arrived.
    pub(super) fn end_later(
        &self,
        slow: Option<PendingTiming>,
        client: &Client,
        answer: &Answer,
        stats: &ThreadStats,
        bounds: &Bounds,
    ) {
        let Some(PendingTiming { timing, place, database, args }) = slow else { return };
        stats.per_command.count(place, answer.is_error(), false);
        client.host().stats.errors.note(answer);
        let measurement = self.measure(Some(timing), (place, database), answer.is_error());
        measurement.record(client, stats, bounds, args.as_args(), || args.clone());
    }

    /// Records the commands whose replies have waited for a sync.
    pub(super) fn end_unsynced(
        &mut self,
        waited: Duration,
        client: &Client,
        stats: &ThreadStats,
        bounds: &Bounds,
    ) {
        for (mut measurement, args) in std::mem::take(&mut self.unsynced) {
            measurement.took += waited;
            measurement.waits.charge(Wait::Disk, waited);
            measurement.record(client, stats, bounds, args.as_args(), || args.clone());
        }
    }

    fn measure(
        &self,
        timing: Option<Timing>,
        (place, database): (usize, usize),
        is_error: bool,
    ) -> Measurement {
        let untimed = Measurement { place, database, is_error, ..Measurement::default() };
        let Some(Timing { started, waited, weight, sample_weight }) = timing else { return untimed };
        Measurement {
            took: started.elapsed(),
            waits: self.waited.since(waited),
            weight,
            sample_weight,
            ..untimed
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_pending_command_is_weighted_once() {
        let mut timer = CommandTimer::default();
        for _ in 0..1_000 {
            let timing = timer.begin(None, 0);
            assert_eq!(timer.waiting(timing).weight, 1);
        }
    }
}
