//! Random faults on three nodes under load, while another thread runs administrative operations.
//!
//! There is a table of every placement. In a strong table, every read must see the writes acknowledged before
//! it began. Rejected writes must never be seen. An operation may fail during a fault, but afterwards all nodes
//! must converge, and every table must be readable and writable through each of them.
//!
//! `MNEMON_NEMESIS_ROUNDS` sets the number of faults (10 by default; `just nemesis N`). From 20 rounds on,
//! faults last longer, and nodes also join, leave and restart. `MNEMON_SEED` repeats a run's choices,
//! but not its timing. A failed run keeps the nodes' logs in `target/tmp/nemesis`.

#![expect(clippy::print_stdout, reason = "the output is the timeline of a failed run")]

mod checks;
mod clients;
pub(crate) mod faults;
mod nodes;
mod operations;
mod placements;
mod register;
mod requests;
mod schedule;
mod transfers;
mod upgrade;

use std::hash::{BuildHasher, RandomState};
use std::path::Path;
use std::thread::scope;

use crate::crash::{RandomSource, setting};
use crate::data::kept_place;
use crate::nemesis::clients::Clients;
use crate::nemesis::faults::Machines;
use crate::nemesis::nodes::Nodes;
use crate::nemesis::operations::Operator;
use crate::nemesis::schedule::{Phase, Schedule};
use crate::process::binary_on;

const READERS: usize = 3;

/// Ends the run if its thread panics. Killing the nodes unblocks the other threads.
struct AbortOnPanic<'a>(&'a Nodes<'a>);

impl Drop for AbortOnPanic<'_> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.0.schedule.advance(Phase::Failed);
            self.0.kill_all();
        }
    }
}

/// Runs the work of one thread.
fn guarded(nodes: &Nodes<'_>, work: impl FnOnce()) {
    let _guard = AbortOnPanic(nodes);
    work();
}

/// Starts the cluster, runs `disturb` while the clients work, and then checks every table.
fn run_under_load(nodes: &Nodes<'_>, disturb: impl FnOnce(&Clients<'_>)) {
    let clients = &Clients::new(nodes);
    guarded(nodes, || {
        nodes.start_cluster();
        placements::create_tables(nodes);
        checks::write_fixed_rows(nodes);
    });
    scope(|threads| {
        for register in &clients.registers {
            threads.spawn(move || guarded(nodes, || clients.write_until_over(register)));
        }
        for reader in 0..READERS {
            threads.spawn(move || guarded(nodes, || clients.read_until_over(reader)));
        }
        guarded(nodes, || {
            disturb(clients);
            checks::writers_continue(clients);
            nodes.schedule.advance(Phase::Over);
        });
    });
    guarded(nodes, || checks::after_faults(clients));
    nodes.kill_all();
    checks::no_node_has_panicked(nodes);
}

/// Runs two tasks at once, and waits for both.
fn concurrently(nodes: &Nodes<'_>, first: impl FnOnce() + Send, second: impl FnOnce()) {
    scope(|threads| {
        threads.spawn(|| guarded(nodes, first));
        guarded(nodes, second);
    });
}

#[test]
#[ignore = "overlaps with the simulator: `just all` runs it"]
fn reads_see_what_was_acknowledged_whatever_happens_to_the_nodes() {
    let seed = setting("MNEMON_SEED").unwrap_or_else(|| RandomState::new().hash_one(0) | 1);
    println!("repeat with MNEMON_SEED={seed}");
    let schedule = &Schedule::new(setting("MNEMON_NEMESIS_ROUNDS").unwrap_or(10));
    let place = kept_place("nemesis");
    let machines = Machines::new(&place, schedule.rounds);
    let launcher = |data: &Path| {
        let mut command = binary_on(data);
        command.envs(faults::environment(data));
        command
    };
    let nodes = &Nodes::new(&place, schedule, &launcher);
    // Each thread has its own generator, so that its choices do not depend on timing.
    let operator = Operator::new(nodes, RandomSource(seed.rotate_left(32)));
    let inject_faults = || {
        machines.inject_faults(nodes, RandomSource(seed));
        schedule.advance(Phase::Recovery);
    };
    run_under_load(nodes, |_| concurrently(nodes, || operator.run(), inject_faults));
    drop(machines);
    // The logs of the replicas are preallocated, and take a lot of space.
    drop(std::fs::remove_dir_all(place));
}
