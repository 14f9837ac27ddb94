//! A three-node Mnemon cluster, compared with three nodes of Redis (with replicas), etcd and Mnesia.

pub(crate) mod changes;
mod etcd;
mod failover;
pub(crate) mod history;
mod nodes;
pub(crate) mod partitioned;
pub(crate) mod programs;
mod redis_cluster;
pub(crate) mod shared;
mod slots;
pub(crate) mod sweep;
mod tasks;
mod trio;
mod writers;

use std::io::Write;

use crate::client::Client;
use crate::error::Error;
use crate::options::Options;
use crate::peer::Presence;
use crate::peer::erlang::Erlang;
use crate::peer::redis::Redis;
use crate::report::{Record, Report};
use crate::server::Launch;
use crate::statistics::{median, ratios};
use etcd::Etcd;
use tasks::Embedded;
use trio::Trio;
use writers::{KEYS, Work, rate};

const CLIENTS: usize = 50;
const PIPELINES: [usize; 2] = [1, 16];
/// The numbers of concurrently committing tasks.
const TASKS: [usize; 3] = [1, 16, 64];
/// The number of worker threads in the benchmark's runtime, and of schedulers on each Mnesia node.
const THREADS: usize = 2;

/// Runs the three-node benchmarks.
///
/// # Errors
/// Fails if a measurement fails or the results cannot be written.
pub(crate) fn run(
    options: &Options,
    report: &mut Report<impl Write>,
    mnemon: &Launch,
    redis: &Presence<Redis>,
    erlang: &Presence<Erlang>,
) -> Result<(), Error> {
    let ours = Trio::mnemon(mnemon)?;
    if let Presence::Present(redis) = redis {
        let theirs = Trio::redis(&redis.launch)?;
        for pipeline in PIPELINES {
            let set = Work { clients: CLIENTS, pipeline, command: "SET", database: 0, waits: false };
            let beside = Work { waits: true, ..set };
            let (mut own, mut other) = (Vec::new(), Vec::new());
            for _ in 0..options.runs {
                own.push(rate(ours.port(0), set, options.phase())?);
                other.push(rate(theirs.port(0), beside, options.phase())?);
            }
            let figure = format!("SET, {CLIENTS} clients, pipelines of {pipeline}");
            add(report, &figure, &own, &format!("{}, 2 replicas, WAIT 1", redis.name), &other)?;
        }
    }
    for database in ["0", "1"] {
        let mut client = Client::connect(ours.port(0))?;
        client.ask(&["SELECT", database], 1)?;
        client.fill(0..KEYS)?;
    }
    let get = Work { clients: CLIENTS, pipeline: 16, command: "GET", database: 0, waits: false };
    let (mut shared, mut local) = (Vec::new(), Vec::new());
    for _ in 0..options.runs {
        shared.push(rate(ours.port(0), get, options.phase())?);
        local.push(rate(ours.port(0), Work { database: 1, ..get }, options.phase())?);
    }
    add(report, "GET on the leader, pipelines of 16", &shared, "a database of this node alone", &local)?;
    drop(ours);
    commits(options, report, mnemon, erlang)?;
    failover::run(options, report, mnemon)
}

fn add(
    report: &mut Report<impl Write>,
    what: &str,
    ours: &[f64],
    peer: &str,
    theirs: &[f64],
) -> Result<(), Error> {
    let pairs = ratios(ours, theirs);
    report.add(
        Record::new("cluster")
            .with("figure", what)
            .with("runs", ours.len())
            .figure("mnemon", median(ours))
            .with("peer", peer)
            .figure("peer_figure", median(theirs))
            .figure("ratio", median(&pairs))
            .figures("ratios", &pairs),
    )
}

/// Single-record commits, each acknowledged by a quorum. Each of the concurrent tasks commits sequentially.
fn commits(
    options: &Options,
    report: &mut Report<impl Write>,
    mnemon: &Launch,
    erlang: &Presence<Erlang>,
) -> Result<(), Error> {
    let ours = Embedded::start(mnemon, THREADS)?;
    let etcd = Etcd::find();
    let members = match &etcd {
        Presence::Present(etcd) => Some(etcd.start()?),
        Presence::Absent(reason) => {
            report.absent("cluster", "etcd", reason)?;
            None
        }
    };
    for clients in TASKS {
        let (mut own, mut others, mut mnesia) = (Vec::new(), Vec::new(), Vec::new());
        let mut name = String::new();
        for _ in 0..options.runs {
            own.push(ours.rate(false, clients, options.phase())?);
            if let Some(members) = &members {
                others.push(members.rate(clients, options.phase())?);
            }
            mnesia.extend(mnesia_rate(options, erlang, (clients, THREADS, "disc_copies"), &mut name)?);
        }
        let figure = format!("commits, {clients} tasks");
        add(report, &figure, &own, "etcd, 3 members", &others)?;
        add(report, &figure, &own, &name, &mnesia)?;
    }
    Ok(())
}

/// Measures commits to a table in RAM, with one thread and with two.
///
/// # Errors
/// Fails if a measurement fails or the results cannot be written.
pub(crate) fn commits_in_ram(
    options: &Options,
    report: &mut Report<impl Write>,
    mnemon: &Launch,
    erlang: &Presence<Erlang>,
) -> Result<(), Error> {
    for threads in 1..=THREADS {
        let ours = Embedded::start(mnemon, threads)?;
        for clients in TASKS {
            let (mut own, mut mnesia, mut name) = (Vec::new(), Vec::new(), String::new());
            for _ in 0..options.runs {
                own.push(ours.rate(true, clients, options.phase())?);
                mnesia.extend(mnesia_rate(options, erlang, (clients, threads, "ram_copies"), &mut name)?);
            }
            let figure = format!("commits, {clients} tasks on {threads} threads, tables in RAM");
            add(report, &figure, &own, &name, &mnesia)?;
        }
    }
    Ok(())
}

/// Measures transfers between the accounts of a table in RAM. With partitions that have two copies, two thirds of them
/// span two groups. With three copies, all rows are in one group.
///
/// # Errors
/// Fails if a measurement fails or the results cannot be written.
pub(crate) fn transfers(
    options: &Options,
    report: &mut Report<impl Write>,
    mnemon: &Launch,
    erlang: &Presence<Erlang>,
) -> Result<(), Error> {
    const PARTITIONS: u32 = 12;
    let ours = Embedded::start(mnemon, THREADS)?;
    for (partitions, copies) in [(Some(PARTITIONS), 2), (Some(PARTITIONS), 3), (None, 3)] {
        let accounts = ours.accounts(partitions, copies)?;
        let fragments = format!("{{fragments, {}, {copies}}}", partitions.unwrap_or(1));
        let layout = if partitions.is_some() { "" } else { ", not partitioned" };
        for clients in TASKS {
            let (mut own, mut mnesia, mut name) = (Vec::new(), Vec::new(), String::new());
            for _ in 0..options.runs {
                own.push(ours.transfer_rate(&accounts, clients, options.phase())?);
                mnesia.extend(mnesia_rate(options, erlang, (clients, THREADS, &fragments), &mut name)?);
            }
            let figure = format!("transfers, {clients} tasks, {copies} copies{layout}");
            add(report, &figure, &own, &name, &mnesia)?;
        }
    }
    Ok(())
}

/// Mnesia's transactions per second for this configuration, if Erlang is installed. Sets `name` to the peer's
/// name.
fn mnesia_rate(
    options: &Options,
    erlang: &Presence<Erlang>,
    (clients, schedulers, copies): (usize, usize, &str),
    name: &mut String,
) -> Result<Option<f64>, Error> {
    let Presence::Present(erlang) = erlang else { return Ok(None) };
    let Presence::Present((runtime, rate)) =
        erlang.mnesia_cluster(options.phase(), clients, schedulers, copies)?
    else {
        return Ok(None);
    };
    *name = format!("{runtime}, {copies} on 3 nodes, transactions");
    Ok(Some(rate))
}
