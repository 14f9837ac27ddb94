//! ETS and Mnesia, measured by the Erlang programs next to this file. Each program times itself and prints
//! one line of JSON.
//!
//! Each call measures once, so that a comparison can alternate between the two sides.

use std::path::PathBuf;
use std::time::Duration;

use serde_json::Value;

use super::Presence;
use crate::command::{CommandLine, find_program};
use crate::error::{Error, tail};
use crate::otp::OtpResults;
use crate::scratch::Scratch;

/// The number of schedulers. It is fixed, so that results from different machines differ only by the
/// hardware.
const SCHEDULERS: u32 = 2;

/// The time allowed in addition to the measured phases, for startup, compilation and one million inserts on a
/// busy machine.
const OVERHEAD: Duration = Duration::from_secs(60);

/// Records in the ETS table.
pub(crate) const ETS_RECORDS: u32 = 1_000_000;

/// Processes that use the ETS table at once.
pub(crate) const ETS_PROCESSES: u32 = 2;

/// Processes that use the Mnesia table concurrently, each on separate rows.
pub(crate) const MNESIA_PROCESSES: u32 = 8;

/// One measurement of ETS.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct EtsResults {
    /// The name in results, such as `ets-otp25`.
    pub(crate) name: String,
    /// Random lookups per second, summed over all processes.
    pub(crate) lookups: f64,
    /// Overwrites of random existing keys per second, summed over all processes.
    pub(crate) inserts: f64,
}

/// One measurement of Mnesia.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct MnesiaResults {
    /// The Mnesia and OTP versions, such as `mnesia-4.21.3-otp25`.
    pub(crate) name: String,
    /// Read-modify-write transactions per second.
    pub(crate) transactions: f64,
    /// Pairs of a dirty read and a dirty write per second.
    pub(crate) dirty: f64,
}

/// The duration of a Mnesia backup and the latency of a concurrent writer.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct MnesiaBackup {
    /// The Mnesia and OTP versions.
    pub(crate) name: String,
    /// How long the backup took.
    pub(crate) backup_ms: f64,
    /// The number of writes during the backup.
    pub(crate) writes: u64,
    /// The median write latency.
    pub(crate) p50_us: f64,
    /// The 99.9th percentile write latency.
    pub(crate) p999_us: f64,
    /// The maximum write latency.
    pub(crate) max_us: f64,
}

/// One measurement of Mnesia with `disc_copies`.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct MnesiaDiscResults {
    /// The Mnesia and OTP versions.
    pub(crate) name: String,
    /// The startup time, including loading the table.
    pub(crate) load_ms: f64,
    /// Dirty writes per second.
    pub(crate) writes: f64,
}

/// An Erlang runtime.
#[derive(Clone, Debug)]
pub(crate) struct Erlang {
    program: PathBuf,
}

impl Erlang {
    /// The `erl` in `PATH`.
    pub(crate) fn find() -> Presence<Self> {
        match find_program("erl") {
            Some(program) => Presence::Present(Self { program }),
            None => Presence::Absent("erl is not in PATH".to_owned()),
        }
    }

    /// Measures ETS once: two phases of `phase` each, after filling the table with `records` records.
    ///
    /// # Errors
    /// Fails if the program fails, times out, or prints no results.
    pub(crate) fn ets(&self, phase: Duration, records: u32) -> Result<EtsResults, Error> {
        let command = self.ets_command(phase, records);
        let output = run(&command, "mnemon_bench_ets.erl", include_str!("ets.erl"), phase)?;
        parse_ets(&output).ok_or_else(|| unreadable(&command, &output))
    }

    /// Measures Mnesia once: two phases of `phase` each. Absent if the runtime lacks Mnesia.
    ///
    /// # Errors
    /// Fails if the program fails, times out, or prints no results.
    pub(crate) fn mnesia(&self, phase: Duration) -> Result<Presence<MnesiaResults>, Error> {
        let command = self.mnesia_command(phase);
        let output = run(&command, "mnemon_bench_mnesia.erl", include_str!("mnesia.erl"), phase)?;
        parse_mnesia(&output).ok_or_else(|| unreadable(&command, &output))
    }

    /// Takes one Mnesia backup of `records` rows with a concurrent writer. Absent if the runtime lacks
    /// Mnesia.
    ///
    /// # Errors
    /// Fails if the program fails, times out, or prints no results.
    pub(crate) fn mnesia_backup(&self, records: u32) -> Result<Presence<MnesiaBackup>, Error> {
        let command = self.command("mnemon_bench_mnesia_backup", &records.to_string());
        let source = include_str!("mnesia_backup.erl");
        let output = run(&command, "mnemon_bench_mnesia_backup.erl", source, OVERHEAD)?;
        parse_mnesia_backup(&output).ok_or_else(|| unreadable(&command, &output))
    }

    /// Measures Mnesia's `disc_copies` once: a phase of writes, and a startup that loads `records` records.
    ///
    /// # Errors
    /// Fails if the program fails, times out, or prints no results.
    pub(crate) fn mnesia_disc(
        &self,
        phase: Duration,
        records: u32,
    ) -> Result<Presence<MnesiaDiscResults>, Error> {
        let arguments = format!("{}, {records}, {MNESIA_PROCESSES}", phase.as_millis());
        let command = self.command("mnemon_bench_mnesia_disc", &arguments);
        let source = include_str!("mnesia_disc.erl");
        let output = run(&command, "mnemon_bench_mnesia_disc.erl", source, phase + OVERHEAD)?;
        parse_mnesia_disc(&output).ok_or_else(|| unreadable(&command, &output))
    }

    /// Measures transactions by `processes` processes once, on a table with the storage type `copies` on
    /// three nodes. Returns the version and runtime, and the commits per second. Absent if the runtime lacks
    /// Mnesia.
    ///
    /// # Errors
    /// Fails if the program fails, times out, or prints no results.
    pub(crate) fn mnesia_cluster(
        &self,
        phase: Duration,
        processes: usize,
        schedulers: usize,
        copies: &str,
    ) -> Result<Presence<(String, f64)>, Error> {
        let arguments = format!("{}, {processes}, {schedulers}, {copies}", phase.as_millis());
        let command = self.command("mnemon_bench_mnesia_cluster", &arguments);
        let source = include_str!("mnesia_cluster.erl");
        let output = run(&command, "mnemon_bench_mnesia_cluster.erl", source, phase)?;
        let parsed = figures(&output).and_then(|figures| match figures.get("absent") {
            Some(reason) => Some(Presence::Absent(reason.as_str()?.to_owned())),
            None => Some(Presence::Present((mnesia_name(&figures)?, rate(&figures, "commits")?))),
        });
        parsed.ok_or_else(|| unreadable(&command, &output))
    }

    /// Measures processes once: four phases of `phase` each, restarts, and `processes` concurrent servers.
    /// Also returns the runtime's name, such as `otp25`.
    ///
    /// # Errors
    /// Fails if the program fails, times out, or prints no results.
    pub(crate) fn otp(&self, phase: Duration, processes: u32) -> Result<(String, OtpResults), Error> {
        let command = self.otp_command(phase, processes);
        let output = run(&command, "mnemon_bench_otp.erl", include_str!("otp.erl"), phase * 2)?;
        parse_otp(&output).ok_or_else(|| unreadable(&command, &output))
    }

    /// The command that measures processes.
    pub(crate) fn otp_command(&self, phase: Duration, processes: u32) -> CommandLine {
        self.command("mnemon_bench_otp", &format!("{}, {processes}", phase.as_millis()))
    }

    /// Measures QLC once. Returns the version and runtime, and the seconds for each join. Absent if the runtime
    /// lacks Mnesia.
    ///
    /// # Errors
    /// Fails if the program fails, times out, or prints no results.
    pub(crate) fn qlc(&self, orders: u32, users: u32) -> Result<Presence<(String, [f64; 3])>, Error> {
        let command = self.command("mnemon_bench_qlc", &format!("{orders}, {users}"));
        let output = run(&command, "mnemon_bench_qlc.erl", include_str!("qlc.erl"), OVERHEAD)?;
        let parsed = figures(&output).and_then(|figures| {
            if let Some(reason) = figures.get("absent") {
                return Some(Presence::Absent(reason.as_str()?.to_owned()));
            }
            let [key, index, hash] = crate::join::CASES.map(|case| rate(&figures, case));
            Some(Presence::Present((mnesia_name(&figures)?, [key?, index?, hash?])))
        });
        parsed.ok_or_else(|| unreadable(&command, &output))
    }

    /// The command that measures ETS.
    pub(crate) fn ets_command(&self, phase: Duration, records: u32) -> CommandLine {
        let arguments = format!("{}, {records}, {ETS_PROCESSES}", phase.as_millis());
        self.command("mnemon_bench_ets", &arguments)
    }

    /// The command that measures Mnesia.
    pub(crate) fn mnesia_command(&self, phase: Duration) -> CommandLine {
        self.command("mnemon_bench_mnesia", &format!("{}, {MNESIA_PROCESSES}", phase.as_millis()))
    }

    /// Compiles `module` from the current directory and calls its `main`. Compilation runs inside the
    /// runtime, because some packages have `erl` without `erlc`.
    fn command(&self, module: &str, arguments: &str) -> CommandLine {
        let expression =
            format!("{{ok, M}} = compile:file({module}, [report]), M:main({arguments}), halt(0).");
        let schedulers = format!("{SCHEDULERS}:{SCHEDULERS}");
        CommandLine::new(&self.program, ["-noshell", "-noinput", "+S", &schedulers, "-eval", &expression])
    }
}

fn run(command: &CommandLine, file: &str, source: &str, phase: Duration) -> Result<String, Error> {
    let scratch = Scratch::new("erlang")?;
    scratch.write(file, source)?;
    command.run_in(&scratch, phase * 2 + OVERHEAD)
}

fn unreadable(command: &CommandLine, output: &str) -> Error {
    let output = tail(output.as_bytes());
    Error::Output { command: command.to_string(), expected: "a line of JSON with the results", output }
}

/// The first line that is a JSON object. The runtime may print warnings before it.
fn figures(output: &str) -> Option<Value> {
    output.lines().find_map(|line| serde_json::from_str(line).ok().filter(Value::is_object))
}

fn rate(figures: &Value, key: &str) -> Option<f64> {
    figures.get(key)?.as_f64().filter(|rate| *rate > 0.0)
}

fn mnesia_name(figures: &Value) -> Option<String> {
    let (version, otp) = (figures.get("mnesia")?.as_str()?, figures.get("otp")?.as_str()?);
    Some(format!("mnesia-{version}-otp{otp}"))
}

fn parse_ets(output: &str) -> Option<EtsResults> {
    let figures = figures(output)?;
    Some(EtsResults {
        name: format!("ets-otp{}", figures.get("otp")?.as_str()?),
        lookups: rate(&figures, "lookups")?,
        inserts: rate(&figures, "inserts")?,
    })
}

fn parse_mnesia(output: &str) -> Option<Presence<MnesiaResults>> {
    let figures = figures(output)?;
    if let Some(reason) = figures.get("absent") {
        return Some(Presence::Absent(reason.as_str()?.to_owned()));
    }
    Some(Presence::Present(MnesiaResults {
        name: mnesia_name(&figures)?,
        transactions: rate(&figures, "transactions")?,
        dirty: rate(&figures, "dirty")?,
    }))
}

fn parse_mnesia_backup(output: &str) -> Option<Presence<MnesiaBackup>> {
    let figures = figures(output)?;
    if let Some(reason) = figures.get("absent") {
        return Some(Presence::Absent(reason.as_str()?.to_owned()));
    }
    Some(Presence::Present(MnesiaBackup {
        name: mnesia_name(&figures)?,
        backup_ms: rate(&figures, "backup_ms")?,
        writes: figures.get("writes")?.as_u64()?,
        p50_us: rate(&figures, "p50_us")?,
        p999_us: rate(&figures, "p999_us")?,
        max_us: rate(&figures, "max_us")?,
    }))
}

fn parse_mnesia_disc(output: &str) -> Option<Presence<MnesiaDiscResults>> {
    let figures = figures(output)?;
    if let Some(reason) = figures.get("absent") {
        return Some(Presence::Absent(reason.as_str()?.to_owned()));
    }
    Some(Presence::Present(MnesiaDiscResults {
        name: mnesia_name(&figures)?,
        load_ms: rate(&figures, "load_ms")?,
        writes: rate(&figures, "writes")?,
    }))
}

fn parse_otp(output: &str) -> Option<(String, OtpResults)> {
    let figures = figures(output)?;
    let otp = OtpResults {
        calls_1: rate(&figures, "calls_1")?,
        calls_8: rate(&figures, "calls_8")?,
        casts: rate(&figures, "casts")?,
        spawns: rate(&figures, "spawns")?,
        restart_us: rate(&figures, "restart_us")?,
        live: rate(&figures, "live")?,
        process_bytes: rate(&figures, "process_bytes")?,
    };
    Some((format!("otp{}", figures.get("otp")?.as_str()?), otp))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn results_are_parsed_after_warnings() {
        let output = "=WARNING REPORT====\n12\n{\"otp\":\"25\",\"lookups\":10.5,\"inserts\":2.0}\n";
        let expected = EtsResults { name: "ets-otp25".to_owned(), lookups: 10.5, inserts: 2.0 };
        assert_eq!(parse_ets(output), Some(expected));
        assert_eq!(parse_ets("{\"otp\":\"25\",\"lookups\":0.0,\"inserts\":2.0}"), None);
        assert_eq!(parse_ets(""), None);
    }

    #[test]
    fn incomplete_otp_results_are_rejected() {
        let text = "{\"otp\":\"25\",\"calls_1\":1.0,\"calls_8\":2.0,\"casts\":3.0,\"spawns\":4.0,\
                    \"restart_us\":5.5,\"live\":200000,\"process_bytes\":2600.5}";
        let (name, figures) = parse_otp(text).unwrap();
        assert_eq!((name.as_str(), figures.restart_us, figures.live), ("otp25", 5.5, 200_000.0));
        assert_eq!(parse_otp(&text.replace("casts", "cast")), None);
    }

    #[test]
    fn incomplete_backup_results_are_rejected() {
        let text = "{\"otp\":\"25\",\"mnesia\":\"4.21\",\"backup_ms\":9.5,\"bytes\":7,\"writes\":3,\"p50_us\":1.0,\
                    \"p999_us\":2.0,\"max_us\":3.5}";
        let parsed = parse_mnesia_backup(text);
        assert!(
            matches!(parsed, Some(Presence::Present(figures)) if figures.writes == 3 && figures.max_us == 3.5)
        );
        assert!(parse_mnesia_backup(&text.replace("max_us", "max")).is_none());
    }

    #[test]
    fn a_runtime_without_mnesia_is_absent_not_broken() {
        let parsed = parse_mnesia("{\"absent\":\"this Erlang has no mnesia\"}\n");
        assert!(matches!(parsed, Some(Presence::Absent(reason)) if reason.contains("mnesia")));
        let text = "{\"otp\":\"25\",\"mnesia\":\"4.21\",\"transactions\":5.0,\"dirty\":50.0}";
        let parsed = parse_mnesia(text);
        assert!(matches!(parsed, Some(Presence::Present(figures)) if figures.name == "mnesia-4.21-otp25"));
    }
}
