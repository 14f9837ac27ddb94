//! `mnemon-bench`: compares Mnemon with its peers on this machine and prints the results.
//!
//! It installs nothing and leaves nothing behind. A missing peer is reported as absent. A failed measurement
//! is reported and reflected in the exit status, and the remaining measurements still run. Each benchmark is
//! one module; this file selects and runs them.

mod backup;
mod calls;
mod client;
mod clock;
mod cluster;
mod command;
mod connections;
mod disc;
mod embedded;
mod error;
mod eviction;
mod fetch;
mod hash;
mod join;
mod machine;
mod memory;
mod mnemon_server;
mod options;
mod otp;
mod passive_clients;
mod peer;
mod process;
mod queries;
mod raw_clients;
mod report;
mod resp;
mod scan;
mod scratch;
mod server;
mod servers;
mod statistics;

use std::io::{self, Write};
use std::process::ExitCode;

use clap::Parser;

use crate::error::Error;
use crate::machine::Machine;
use crate::options::{Bench, Options};
use crate::peer::Presence;
use crate::peer::erlang::Erlang;
use crate::peer::redis::{LoadGenerator, Redis};
use crate::report::{Format, Record, Report};
use crate::resp::Peer;
use crate::server::Launch;

/// The systems to compare with, and the load generator, as found on this machine.
struct Peers {
    redis: Presence<Redis>,
    valkey: Presence<Redis>,
    generator: Presence<LoadGenerator>,
    erlang: Presence<Erlang>,
}

fn main() -> ExitCode {
    mnemon_allocator::keep_freed_memory();
    let options = Options::parse();
    if options.replica {
        let report = |error: &_| drop(writeln!(io::stderr(), "mnemon-bench: {error}"));
        return servers::replica::main()
            .inspect_err(report)
            .map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS);
    }
    let format = if options.json { Format::Json } else { Format::Table };
    match measure(&options, Report::new(io::stdout().lock(), format)) {
        Ok(0) => ExitCode::SUCCESS,
        Ok(_) => ExitCode::FAILURE,
        Err(error) => {
            // The results cannot be written, so use stderr. If that fails too, nothing more can be done.
            drop(writeln!(io::stderr(), "mnemon-bench: {error}"));
            ExitCode::FAILURE
        }
    }
}

/// Runs the selected benchmarks and returns the number of failures.
fn measure(options: &Options, mut report: Report<impl Write>) -> Result<usize, Error> {
    let peers = Peers {
        redis: Redis::find("redis"),
        valkey: Redis::find("valkey"),
        generator: LoadGenerator::find(),
        erlang: Erlang::find(),
    };
    let over_resp = Bench::OVER_RESP.iter().any(|(bench, _)| options.wants(*bench));
    let needs_server = over_resp
        || [
            Bench::Programs,
            Bench::Sweep,
            Bench::Backup,
            Bench::Cluster,
            Bench::ClusterRam,
            Bench::Transfers,
            Bench::Partitioned,
            Bench::Changes,
            Bench::History,
            Bench::Shared,
        ]
        .into_iter()
        .any(|bench| options.wants(bench));
    let mnemon = needs_server.then(|| mnemon_server::launch(options.server.as_deref()));
    report.header(&header(options, &peers, mnemon.as_ref().and_then(|launch| launch.as_ref().ok())))?;
    match mnemon {
        Some(Ok(mnemon)) => {
            if options.wants(Bench::Programs)
                && let Err(error) = cluster::programs::run(options, &mut report, &mnemon, &peers.valkey)
            {
                report.failed("programs", "all", &error)?;
            }
            if options.wants(Bench::Sweep)
                && let Err(error) = cluster::sweep::run(options, &mut report, &mnemon, &peers.valkey)
            {
                report.failed("sweep", "all", &error)?;
            }
            measure_server(options, &mut report, &peers, &mnemon)?;
            if options.wants(Bench::Backup)
                && let Err(error) = backup::run(options, &mut report, &mnemon, &peers.redis, &peers.erlang)
            {
                report.failed("backup", "all", &error)?;
            }
            measure_clusters(options, &mut report, &peers, &mnemon)?;
        }
        Some(Err(error)) => report.failed("server", "start", &error)?,
        None => {}
    }
    measure_in_process(options, &mut report, &peers)?;
    report.finish()
}

fn measure_clusters(
    options: &Options,
    report: &mut Report<impl Write>,
    peers: &Peers,
    mnemon: &Launch,
) -> Result<(), Error> {
    if options.wants(Bench::Cluster)
        && let Err(error) = cluster::run(options, report, mnemon, &peers.redis, &peers.erlang)
    {
        report.failed("cluster", "all", &error)?;
    }
    if options.wants(Bench::ClusterRam)
        && let Err(error) = cluster::commits_in_ram(options, report, mnemon, &peers.erlang)
    {
        report.failed("cluster-ram", "all", &error)?;
    }
    if options.wants(Bench::Transfers)
        && let Err(error) = cluster::transfers(options, report, mnemon, &peers.erlang)
    {
        report.failed("transfers", "all", &error)?;
    }
    if options.wants(Bench::Partitioned)
        && let Err(error) = cluster::partitioned::run(options, report, mnemon, &peers.redis)
    {
        report.failed("partitioned", "all", &error)?;
    }
    if options.wants(Bench::Changes)
        && let Err(error) = cluster::changes::run(options, report, mnemon)
    {
        report.failed("changes", "all", &error)?;
    }
    if options.wants(Bench::History)
        && let Err(error) = cluster::history::run(options, report, mnemon)
    {
        report.failed("history", "all", &error)?;
    }
    if options.wants(Bench::Shared)
        && let Err(error) = cluster::shared::run(options, report, mnemon)
    {
        report.failed("shared", "all", &error)?;
    }
    Ok(())
}

fn measure_in_process(
    options: &Options,
    report: &mut Report<impl Write>,
    peers: &Peers,
) -> Result<(), Error> {
    // This benchmark measures memory, so it runs before the other in-process benchmarks.
    if options.wants(Bench::Otp)
        && let Err(error) = otp::run(options, report, &peers.erlang)
    {
        report.failed("otp", "all", &error)?;
    }
    if options.wants(Bench::Embedded) {
        embedded::run(options, report, &peers.erlang)?;
    }
    if options.wants(Bench::Hash)
        && let Err(error) = hash::run(options, report)
    {
        report.failed("hash", "all", &error)?;
    }
    if options.wants(Bench::Disc)
        && let Err(error) = disc::run(options, report, &peers.erlang)
    {
        report.failed("disc", "embedded", &error)?;
    }
    if options.wants(Bench::DiscOnly)
        && let Err(error) = disc::disc_only::run(options, report)
    {
        report.failed("disc-only", "all", &error)?;
    }
    if options.wants(Bench::Fetch)
        && let Err(error) = fetch::run(options, report)
    {
        report.failed("fetch", "all", &error)?;
    }
    if options.wants(Bench::Join)
        && let Err(error) = join::run(options, report, &peers.erlang)
    {
        report.failed("join", "all", &error)?;
    }
    if options.wants(Bench::Queries)
        && let Err(error) = queries::run(options, report)
    {
        report.failed("queries", "all", &error)?;
    }
    if options.wants(Bench::Calls)
        && let Err(error) = calls::run(options, report)
    {
        report.failed("calls", "all", &error)?;
    }
    if options.wants(Bench::Servers)
        && let Err(error) = servers::run(options, report, &peers.valkey)
    {
        report.failed("servers", "all", &error)?;
    }
    if options.wants(Bench::Scan)
        && let Err(error) = scan::run(options, report)
    {
        report.failed("scan", "all", &error)?;
    }
    Ok(())
}

fn header(options: &Options, peers: &Peers, mnemon: Option<&Launch>) -> Record {
    let machine = Machine::describe();
    let mut record = Record::new("header")
        .with("cpu", machine.cpu)
        .with("cores", machine.cores)
        .with("kernel", machine.kernel)
        .with("mnemon", env!("CARGO_PKG_VERSION"))
        .with("quick", options.quick);
    if let Some(launch) = mnemon {
        record = record.with("mnemon_command", launch.command("PORT").to_string());
        record = match &peers.redis {
            Presence::Present(redis) => record
                .with("redis", redis.name.as_str())
                .with("redis_command", redis.launch.command("PORT").to_string()),
            Presence::Absent(reason) => record.with("redis", format!("absent: {reason}")),
        };
        record = match &peers.valkey {
            Presence::Present(valkey) => record
                .with("valkey", valkey.name.as_str())
                .with("valkey_command", valkey.launch.command("PORT").to_string()),
            Presence::Absent(reason) => record.with("valkey", format!("absent: {reason}")),
        };
        if let Some(generator) = peers.generator.present().filter(|_| options.wants(Bench::Resp)) {
            let load = options.plan().load("set", &[], 1);
            record = record.with("load_command", generator.command("PORT", load).to_string());
            let load = options.plan().load("set", &[], 16);
            record = record.with("load_command_pipelined", generator.command("PORT", load).to_string());
        }
    }
    match &peers.erlang {
        Presence::Absent(reason) if options.wants(Bench::Embedded) || options.wants(Bench::Otp) => {
            record.with("erlang", format!("absent: {reason}"))
        }
        Presence::Absent(_) => record,
        Presence::Present(erlang) => {
            if options.wants(Bench::Embedded) {
                record = record
                    .with("ets_command", erlang.ets_command(options.phase(), options.records()).to_string())
                    .with("mnesia_command", erlang.mnesia_command(options.phase()).to_string());
            }
            if options.wants(Bench::Otp) {
                let command = erlang.otp_command(options.phase(), options.processes());
                record = record.with("otp_command", command.to_string());
            }
            record
        }
    }
}

fn measure_server(
    options: &Options,
    report: &mut Report<impl Write>,
    peers: &Peers,
    mnemon: &Launch,
) -> Result<(), Error> {
    let [peer, valkey] = [&peers.redis, &peers.valkey]
        .map(|server| server.present().map(|found| Peer { name: &found.name, launch: &found.launch }));
    for (bench, name) in Bench::OVER_RESP {
        if !options.wants(bench) {
            continue;
        }
        if let Presence::Absent(reason) = &peers.redis {
            report.absent(name, "redis", reason)?;
        }
        let outcome = match (bench, &peers.generator) {
            (Bench::Resp | Bench::Types | Bench::Hash | Bench::Disc, Presence::Absent(reason)) => {
                report.absent(name, "redis-benchmark", reason)
            }
            (Bench::Resp, Presence::Present(generator)) => {
                resp::run(report, generator, mnemon, peer, valkey, options.plan())
            }
            (Bench::Types, Presence::Present(generator)) => {
                resp::types::run(report, generator, mnemon, peer, options.plan())
            }
            (Bench::Hash, Presence::Present(generator)) => {
                hash::over_resp::run(report, generator, mnemon, peer, options.plan())
            }
            (Bench::Answers, _) => resp::answers::run(report, mnemon, peer, options.plan()),
            (Bench::Walk, _) => resp::walk::run(report, mnemon, peer, options.plan()),
            (Bench::Publish, _) => resp::publish::run(report, mnemon, peer, options.plan()),
            (Bench::Idle, _) => resp::idle::run(report, mnemon, peer, options.plan()),
            (Bench::Eviction, _) => eviction::run(report, mnemon, peer, valkey, options.plan()),
            (Bench::Fields, _) => resp::fields::run(report, mnemon, valkey.or(peer), options.plan()),
            (Bench::Disc, Presence::Present(generator)) => {
                disc::over_resp::run(report, generator, mnemon, peer, options.plan())
            }
            _ => memory::run(report, mnemon, peer, valkey, options.plan()),
        };
        if let Err(error) = outcome {
            report.failed(name, "all", &error)?;
        }
    }
    Ok(())
}
