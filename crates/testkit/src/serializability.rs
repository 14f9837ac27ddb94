//! Strict serializability and opacity of a [`History`](crate::History).
//!
//! The engine's commit versions define the serial order, so no search is needed. The checker replays the
//! committed writers in version order and verifies that:
//! - each writer read exactly the state at its position;
//! - no writer is ordered before another writer that ended before it began;
//! - every other run, read-only or aborted, read *one* state that was current at some time between its start
//!   and its end, and later runs did not read earlier states.
//!
//! O(runs × states that were current during a run).

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};
use std::fmt;

use crate::history::{Attempt, Cell, Place, Read};

/// All rows.
pub type State = BTreeMap<Place, Cell>;

/// The numbers of runs checked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Summary {
    /// Runs that were committed with writes.
    pub writers: usize,
    /// Read-only and aborted runs.
    pub others: usize,
}

/// The reason that a history is not equivalent to a serial execution.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation(String);

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for Violation {}

/// Checks a history that started with the rows `first` and ended with the rows `last`.
///
/// # Errors
/// The first violation found.
pub fn check(first: &State, last: &State, attempts: &[Attempt]) -> Result<Summary, Violation> {
    let mut writers: Vec<&Attempt> = attempts.iter().filter(|run| run.version.is_some()).collect();
    writers.sort_by_key(|run| run.version);
    check_versions(&writers)?;
    check_real_time(&writers)?;
    let mut others: Vec<Candidate<'_>> = attempts
        .iter()
        .filter(|run| run.version.is_none())
        .map(|run| Candidate::new(run, &writers))
        .collect();
    let mut state = first.clone();
    for place in 0..=writers.len() {
        for other in &mut others {
            if other.window.0 <= place && place <= other.window.1 && mismatch(other.run, &state).is_none() {
                other.places.push(place);
            }
        }
        let Some(writer) = writers.get(place) else { break };
        if let Some(mismatch) = mismatch(writer, &state) {
            return Err(Violation(format!(
                "the reads of commit {:?} do not match the state just before it: {mismatch}\n  {writer:?}",
                writer.version
            )));
        }
        write(&mut state, &writer.writes);
    }
    if state != *last {
        return Err(Violation(format!(
            "replaying the commits gives {state:?}, but the tables hold {last:?}"
        )));
    }
    order_non_writers(&mut others, &|run| read_positions(run, first, &writers))?;
    Ok(Summary { writers: writers.len(), others: others.len() })
}

fn check_versions(writers: &[&Attempt]) -> Result<(), Violation> {
    for pair in writers.windows(2) {
        if pair[0].version == pair[1].version {
            return Err(Violation(format!(
                "two commits have the same version:\n  {:?}\n  {:?}",
                pair[0], pair[1]
            )));
        }
    }
    Ok(())
}

/// Checks real-time order: a writer must not be ordered before a writer that ended before it began.
fn check_real_time(writers: &[&Attempt]) -> Result<(), Violation> {
    let mut latest_begin: Option<&Attempt> = None;
    for writer in writers {
        if let Some(before) = latest_begin
            && writer.ended < before.began
        {
            return Err(Violation(format!(
                "real-time order violated: the first commit began after the second ended, but has a lower version:\n  {before:?}\n  {writer:?}"
            )));
        }
        if latest_begin.is_none_or(|before| before.began < writer.began) {
            latest_begin = Some(writer);
        }
    }
    Ok(())
}

/// A run without committed writes, and its possible positions in the order of writers.
struct Candidate<'h> {
    run: &'h Attempt,
    /// The first and last positions that real time allows. A position is the number of preceding writers.
    window: (usize, usize),
    places: Vec<usize>,
}

impl<'h> Candidate<'h> {
    fn new(run: &'h Attempt, writers: &[&Attempt]) -> Self {
        let ended_before = |writer: &&Attempt| writer.ended < run.began;
        let began_after = |writer: &&Attempt| writer.began > run.ended;
        let least = writers.iter().rposition(ended_before).map_or(0, |at| at + 1);
        let most = writers.iter().position(began_after).unwrap_or(writers.len());
        Self { run, window: (least, most), places: Vec::new() }
    }
}

/// Assigns each run the earliest position consistent with its reads and with the runs that ended before it
/// began.
fn order_non_writers(
    others: &mut [Candidate<'_>],
    read_positions: &dyn Fn(&Attempt) -> Vec<String>,
) -> Result<(), Violation> {
    others.sort_by_key(|other| other.run.began);
    let mut running: BinaryHeap<Reverse<(u64, usize)>> = BinaryHeap::new();
    let mut least = 0;
    for other in others.iter() {
        while let Some(Reverse((ended, place))) = running.peek()
            && *ended < other.run.began
        {
            least = least.max(*place);
            running.pop();
        }
        let Some(place) = other.places.iter().find(|place| **place >= least) else {
            return Err(Violation(format!(
                "a run ({}) read no consistent state: real time allows positions {} to {} in the commit order, earlier \
                 runs require at least {least}, and its reads match at {:?}\n  {:?}\nmatches of each read:\n  {}",
                other.run.label,
                other.window.0,
                other.window.1,
                other.places,
                other.run,
                read_positions(other.run).join("\n  ")
            )));
        };
        running.push(Reverse((other.run.ended, *place)));
    }
    Ok(())
}

/// Lists the positions at which each read of a run is valid, for failure messages.
fn read_positions(run: &Attempt, first: &State, writers: &[&Attempt]) -> Vec<String> {
    let mut places: Vec<Vec<usize>> = vec![Vec::new(); run.reads.len()];
    let mut state = first.clone();
    for place in 0..=writers.len() {
        for (read, places) in run.reads.iter().zip(&mut places) {
            let alone = Attempt { reads: vec![read.clone()], ..run.clone() };
            if mismatch(&alone, &state).is_none() {
                places.push(place);
            }
        }
        writers.get(place).iter().for_each(|writer| write(&mut state, &writer.writes));
    }
    run.reads.iter().zip(places).map(|(read, places)| format!("{read:?} holds at {places:?}")).collect()
}

fn write(state: &mut State, writes: &[(Place, Option<Cell>)]) {
    for (place, cell) in writes {
        match cell {
            Some(cell) => drop(state.insert(*place, *cell)),
            None => drop(state.remove(place)),
        }
    }
}

/// Describes the first read of `run` that disagrees with `state` plus the run's own earlier writes.
fn mismatch(run: &Attempt, state: &State) -> Option<String> {
    let mut seen = std::borrow::Cow::Borrowed(state);
    let mut written = 0;
    for (writes, read) in &run.reads {
        if *writes > written {
            write(seen.to_mut(), &run.writes[written..*writes]);
            written = *writes;
        }
        let expected = answer(&seen, read);
        if expected != *read {
            return Some(format!("{read:?}, should be {expected:?}"));
        }
    }
    None
}

fn answer(state: &State, read: &Read) -> Read {
    match read {
        Read::Key(place, _) => Read::Key(*place, state.get(place).copied()),
        Read::Range(table, from, to, _) => {
            let rows = state.range((*table, *from)..(*table, *to));
            Read::Range(*table, *from, *to, rows.map(|((_, key), cell)| (*key, *cell)).collect())
        }
        Read::Group(table, group, _) => {
            let rows = state.range((*table, 0)..=(*table, u64::MAX));
            let rows = rows.filter(|(_, cell)| cell.group == *group);
            Read::Group(*table, *group, rows.map(|((_, key), cell)| (*key, *cell)).collect())
        }
    }
}

#[cfg(test)]
mod tests;
