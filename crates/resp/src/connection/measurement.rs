//! Records a timed command in the histograms, the slow log and the traces.

use std::time::Duration;

use mnemon_platform::waits::WaitTimes;
use mnemon_table::diagnostics::TraceEvent;

use crate::bounds::Bounds;
use crate::client::Client;
use crate::command::{COMMANDS, Run, flag};
use crate::executor::tables_of;
use crate::protocol::{Args, ArgsBuf};
use crate::stats::ThreadStats;
use crate::{monitor, slowlog, subject};

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Measurement {
    /// The command's index in the command table.
    pub(super) place: usize,
    pub(super) database: usize,
    pub(super) is_error: bool,
    pub(super) took: Duration,
    pub(super) waits: WaitTimes,
    /// The number of commands that it represents in the histograms of commands.
    pub(super) weight: u8,
    /// The same for the statistics of tables and keys, which take a lock and therefore use only samples.
    pub(super) sample_weight: u8,
}

impl Measurement {
    /// `shortened` returns the arguments as [`slowlog::shorten`] does.
    pub(super) fn record(
        &self,
        client: &Client,
        stats: &ThreadStats,
        bounds: &Bounds,
        args: Args<'_>,
        shortened: impl Fn() -> ArgsBuf,
    ) {
        let Some(command) = COMMANDS.get(self.place) else { return };
        let (host, took_ns) = (client.host(), u64::try_from(self.took.as_nanos()).unwrap_or(u64::MAX));
        if self.weight > 0 {
            stats.latencies.record(command.family, took_ns, self.weight.into());
            stats.per_command.add_time(self.place, took_ns, self.weight.into());
        }
        if self.sample_weight > 0
            && let Some(table) = subject::table(command, args, self.database)
            && (!self.is_error || host.catalog.get(&table).is_ok())
        {
            let is_write = !command.has(flag::READONLY);
            host.catalog.diagnostics.latencies.record(table, is_write, self.took, self.sample_weight);
        }
        self.trace(client, if self.is_error { "error" } else { "ok" }, &shortened);
        let is_slow =
            u64::try_from(bounds.slowlog_slower_than_us).is_ok_and(|limit_us| took_ns / 1_000 >= limit_us);
        // Redis omits `EXEC`, but only `EXEC` can show the waits of its commands.
        let is_omitted = command.has(flag::SKIP_SLOWLOG) && self.waits == WaitTimes::default();
        if is_slow && bounds.slowlog_max_len > 0 && !is_omitted {
            let handle = &client.handle;
            let entry = slowlog::Entry {
                id: 0,
                at_ms: host.now_ms(),
                took_us: took_ns / 1_000,
                waits: self.waits,
                database: self.database,
                args: shortened().as_args().iter().map(<[u8]>::to_vec).collect(),
                peer: handle.peer.clone(),
                name: handle.name().to_vec(),
            };
            host.slowlog.add(entry, bounds.slowlog_max_len);
        }
    }

    pub(super) fn trace(&self, client: &Client, outcome: &'static str, shortened: impl Fn() -> ArgsBuf) {
        let tracer = &client.host().catalog.diagnostics.tracer;
        let Some(command) = COMMANDS.get(self.place).filter(|_| tracer.is_on()) else { return };
        let args = shortened();
        let tables = tables_of(command, args.as_args(), self.database);
        tracer.record(TraceEvent {
            time_ms: client.host().now_ms(),
            took_us: self.took.as_micros() as u64,
            client: client.handle.peer.clone(),
            tables: tables.iter().map(|table| String::from_utf8_lossy(table).into_owned()).collect(),
            text: monitor::command_line(args.as_args()),
            is_script: matches!(command.run, Run::Script(_)),
            outcome,
        });
    }
}
