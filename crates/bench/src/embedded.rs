//! Embedded operations, compared with ETS, Mnesia and `moka`. Each run measures both sides in turn.

mod cache;
mod contention;
pub(crate) mod load;

use std::io::Write;

use crate::embedded::load::{EmbeddedNode, RecordsPhase, TransactionsPhase};
use crate::error::Error;
use crate::options::Options;
use crate::peer::Presence;
use crate::peer::erlang::{Erlang, EtsResults, MnesiaResults};
use crate::report::{Record, Report};
use crate::statistics::{median, ratios};

/// Runs all embedded benchmarks. A failure is reported, and the remaining benchmarks still run.
///
/// # Errors
/// Fails if the results cannot be written.
pub(crate) fn run(
    options: &Options,
    report: &mut Report<impl Write>,
    erlang: &Presence<Erlang>,
) -> Result<(), Error> {
    if let Err(error) = records(options, report, erlang) {
        report.failed("embedded", "records", &error)?;
    }
    if let Err(error) = transactions(options, report, erlang) {
        report.failed("embedded", "transactions", &error)?;
    }
    if let Err(error) = cache::run(options, report) {
        report.failed("embedded", "cache", &error)?;
    }
    if let Err(error) = contention::run(report) {
        report.failed("embedded", "contention", &error)?;
    }
    Ok(())
}

/// Random reads and writes on a large table with two threads, compared with ETS.
fn records(
    options: &Options,
    report: &mut Report<impl Write>,
    erlang: &Presence<Erlang>,
) -> Result<(), Error> {
    let ours = EmbeddedNode::start()?;
    let phase = RecordsPhase::fill(&ours, i64::from(options.records()))?;
    if let Presence::Absent(reason) = erlang {
        report.absent("embedded", "ets", reason)?;
    }
    compare_with_ets(&phase, ["read", "write"], options, report, erlang)?;
    let commands = ["read:unknown-field", "write:unknown-field"];
    compare_with_ets(&phase.with_unknown_field(&ours)?, commands, options, report, erlang)
}

fn compare_with_ets(
    phase: &RecordsPhase,
    [read, write]: [&'static str; 2],
    options: &Options,
    report: &mut Report<impl Write>,
    erlang: &Presence<Erlang>,
) -> Result<(), Error> {
    let (mut reads, mut writes) = (Vec::new(), Vec::new());
    let mut peer: Vec<EtsResults> = Vec::new();
    for _ in 0..options.runs {
        reads.push(phase.reads(options.phase())?);
        writes.push(phase.writes(options.phase())?);
        if let Presence::Present(erlang) = erlang {
            peer.push(erlang.ets(options.phase(), options.records())?);
        }
    }
    let name = peer.first().map(|figures| figures.name.clone());
    let lookups: Vec<f64> = peer.iter().map(|figures| figures.lookups).collect();
    let inserts: Vec<f64> = peer.iter().map(|figures| figures.inserts).collect();
    report.add(comparison(read, &reads, name.as_deref(), &lookups))?;
    report.add(comparison(write, &writes, name.as_deref(), &inserts))
}

/// Uncontended read-modify-write operations, transactional and dirty, compared with Mnesia.
fn transactions(
    options: &Options,
    report: &mut Report<impl Write>,
    erlang: &Presence<Erlang>,
) -> Result<(), Error> {
    let ours = EmbeddedNode::start()?;
    let phase = TransactionsPhase::fill(&ours)?;
    let (mut transactions, mut dirty) = (Vec::new(), Vec::new());
    let mut peer: Vec<MnesiaResults> = Vec::new();
    for _ in 0..options.runs {
        transactions.push(phase.transactions(options.phase())?);
        dirty.push(phase.dirty(options.phase())?);
        match erlang {
            Presence::Absent(reason) => report.absent("embedded", "mnesia", reason)?,
            Presence::Present(erlang) => match erlang.mnesia(options.phase())? {
                Presence::Present(figures) => peer.push(figures),
                Presence::Absent(reason) => report.absent("embedded", "mnesia", &reason)?,
            },
        }
    }
    let name = peer.first().map(|figures| figures.name.clone());
    let theirs: Vec<f64> = peer.iter().map(|figures| figures.transactions).collect();
    let their_dirty: Vec<f64> = peer.iter().map(|figures| figures.dirty).collect();
    report.add(comparison("transaction", &transactions, name.as_deref(), &theirs))?;
    report.add(comparison("dirty", &dirty, name.as_deref(), &their_dirty))?;
    // The cost of a transaction, measured in dirty operations.
    let costs = ratios(&dirty, &transactions);
    let their_costs = ratios(&their_dirty, &theirs);
    report.add(
        Record::new("embedded")
            .with("command", "dirty:transaction")
            .with("runs", costs.len())
            .figure("mnemon_cost", median(&costs))
            .with("peer", name)
            .figure("peer_cost", median(&their_costs))
            .figures("mnemon_costs", &costs),
    )
}

fn comparison(command: &'static str, ours: &[f64], peer: Option<&str>, theirs: &[f64]) -> Record {
    let pairs = ratios(ours, theirs);
    Record::new("embedded")
        .with("command", command)
        .with("runs", ours.len())
        .figure("mnemon_ops", median(ours))
        .with("peer", peer)
        .figure("peer_ops", median(theirs))
        .figure("ratio", median(&pairs))
        .figures("ratios", &pairs)
}
