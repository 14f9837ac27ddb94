//! The faults: kills, freezes, network partitions, a wrong system clock, and a slow or full disk.

use std::fs::File;
use std::io::{ErrorKind, Write as _};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::json;

use super::nodes::{NODES, Nodes, PERMANENT, name};
use super::schedule::Deck;
use crate::crash::RandomSource;
use crate::full::Mounted;

const LIBRARY: &str = "faults.so";
/// The node whose disk is small enough to fill.
pub(super) const SMALL_DISC: usize = 1;

/// Enough for the preallocated logs of all groups. Groups are never deleted, and the operations add a disk group
/// of up to 48 MB to the node about every fourth round. The file system is in RAM, so it is not much larger.
fn small_disc_mb(rounds: u64) -> u32 {
    u32::try_from(rounds.saturating_mul(15).max(1_000)).expect("the number of rounds is realistic")
}

/// The faults of one node's machine. The node reads them from memory shared with the test.
pub(crate) struct Machine(File);

/// Builds the preload library in `place`, using the C compiler that links Rust programs.
pub(crate) fn build(place: &Path) {
    let source = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/it/nemesis/faults.c");
    let mut compiler = Command::new("cc");
    compiler.args(["-shared", "-fPIC", "-O2", "-o"]).arg(place.join(LIBRARY)).arg(source);
    assert!(compiler.status().expect("there is a C compiler").success());
}

/// The environment that enables fault injection for the node with this data directory.
pub(crate) fn environment(data: &Path) -> Vec<(&'static str, PathBuf)> {
    vec![("LD_PRELOAD", data.with_file_name(LIBRARY)), ("NEMESIS_FAULTS", numbers(data))]
}

fn numbers(data: &Path) -> PathBuf {
    data.with_extension("faults")
}

impl Machine {
    /// Creates the machine for the node with this data directory, before the node starts.
    pub(crate) fn new(data: &Path) -> Self {
        let numbers = File::create(numbers(data)).expect("the tests' directory can be written");
        numbers.set_len(32).expect("the tests' directory can be written");
        Self(numbers)
    }

    pub(crate) fn set_clock_ahead(&self, seconds: i64) {
        self.0.write_all_at(&seconds.to_ne_bytes(), 0).expect("the tests' directory can be written");
    }

    /// Adds this delay to every file sync.
    pub(crate) fn set_slow_disc(&self, sync_lasts_ms: i64) {
        self.0.write_all_at(&sync_lasts_ms.to_ne_bytes(), 8).expect("the tests' directory can be written");
    }

    /// Removes this time from `CLOCK_MONOTONIC`, as a suspend does. The node must have been stopped for at least as long.
    pub(crate) fn set_suspended(&self, suspended_ms: i64) {
        self.0.write_all_at(&suspended_ms.to_ne_bytes(), 16).expect("the tests' directory can be written");
    }

    /// Reports a full disk for every checkpoint file that would exceed this size.
    pub(crate) fn limit_checkpoints(&self, max_bytes: i64) {
        self.0.write_all_at(&max_bytes.to_ne_bytes(), 24).expect("the tests' directory can be written");
    }
}

/// Fills the file system that contains `ballast`.
fn fill_disc(ballast: &Path, size_mb: u32) {
    let mut file = File::create(ballast).expect("a full disc takes an empty file");
    let refused = (0..=size_mb * 16).find_map(|_| file.write_all(&[1; 64 << 10]).err());
    assert_eq!(refused.map(|cause| cause.kind()), Some(ErrorKind::StorageFull));
}

#[derive(Debug, Clone, Copy)]
enum Fault {
    Kill,
    Freeze,
    /// Cut the node off from all others.
    CutOff,
    /// Cut the node off from one other, so that every node still has a peer.
    CutOne,
    /// The node receives nothing, but its own messages arrive.
    CutInbound,
    /// Set the clock an hour ahead or behind. It stays wrong until its next jump.
    ClockJump,
    SlowDisc,
    FullDisc,
}

/// One deck for a default run.
const FAULTS: [Fault; 10] = [
    Fault::Kill,
    Fault::Kill,
    Fault::Freeze,
    Fault::Freeze,
    Fault::CutOff,
    Fault::CutOne,
    Fault::CutInbound,
    Fault::ClockJump,
    Fault::SlowDisc,
    Fault::FullDisc,
];

/// The upper bounds for the duration of a fault. They are dealt too, which limits the duration of a run.
const DURATIONS_MS: [u64; 5] = [10, 100, 1_000, 10_000, 100_000];

/// The machines of the nemesis test. Faults affect only the permanent nodes.
pub(super) struct Machines {
    machines: [Machine; PERMANENT],
    small_disc: Option<Mounted>,
}

impl Machines {
    pub(super) fn new(place: &Path, rounds: u64) -> Self {
        std::fs::create_dir_all(place).expect("the tests' directory can be written");
        build(place);
        let small_disc = Mounted::at(place.join(name(SMALL_DISC)), small_disc_mb(rounds)).ok();
        if small_disc.is_none() {
            println!("no disk will be full, because no file system can be mounted here");
        }
        Self { machines: std::array::from_fn(|node| Machine::new(&place.join(name(node)))), small_disc }
    }

    /// Injects all faults of a run, one at a time.
    pub(super) fn inject_faults(&self, nodes: &Nodes<'_>, mut rng: RandomSource) {
        let schedule = nodes.schedule;
        let (mut faults, mut durations) = (Deck::new(&FAULTS), Deck::new(&DURATIONS_MS));
        let longest_ms = if schedule.is_long() { 90_000 } else { 3_000 };
        for _ in 0..schedule.rounds {
            let (fault, bound_ms) = (faults.deal(&mut rng), durations.deal(&mut rng));
            let (any, lasts_ms) = (rng.below(PERMANENT as u64), longest_ms.min(1 + rng.below(bound_ms)));
            let node = if matches!(fault, Fault::FullDisc) { SMALL_DISC } else { any as usize };
            let is_kill = matches!(fault, Fault::Kill);
            let only_fault = if is_kill { nodes.exclude_faults() } else { nodes.fault_lock.lock() };
            schedule.log(format_args!("FAULT {fault:?} of {} for {lasts_ms} ms", name(node)));
            schedule.as_fault(|| self.inject(nodes, fault, node, lasts_ms, &mut rng));
            if is_kill {
                nodes.wait_until_ready(node);
            }
            schedule.log("FAULT ends");
            drop(only_fault);
            schedule.pause(rng.below(1_500));
        }
    }

    fn inject(&self, nodes: &Nodes<'_>, fault: Fault, node: usize, lasts_ms: u64, rng: &mut RandomSource) {
        let (machine, pause) = (&self.machines[node], || nodes.schedule.pause(lasts_ms));
        let others: Vec<usize> = (0..NODES).filter(|other| *other != node).collect();
        match fault {
            Fault::Kill => {
                nodes.kill(node);
                pause();
                nodes.start(node);
            }
            Fault::Freeze => {
                nodes.signal(node, "STOP");
                pause();
                nodes.signal(node, "CONT");
            }
            Fault::CutOff => partition(nodes, node, &others, false, pause),
            Fault::CutOne => partition(nodes, node, &[(node + 1) % PERMANENT], false, pause),
            Fault::CutInbound => partition(nodes, node, &others, true, pause),
            Fault::ClockJump => {
                let seconds = if rng.below(2) == 0 { 3_600 } else { -3_600 };
                nodes.schedule.log(format_args!("  the clock is off by {seconds} s"));
                machine.set_clock_ahead(seconds);
            }
            Fault::SlowDisc => {
                let sync_lasts_ms = 20 + rng.below(1_000) as i64;
                nodes.schedule.log(format_args!("  a sync takes {sync_lasts_ms} ms"));
                machine.set_slow_disc(sync_lasts_ms);
                pause();
                machine.set_slow_disc(0);
            }
            Fault::FullDisc if self.small_disc.is_some() => {
                let ballast = nodes.data(node).join("ballast");
                fill_disc(&ballast, small_disc_mb(nodes.schedule.rounds));
                pause();
                std::fs::remove_file(ballast).expect("it is there");
            }
            Fault::FullDisc => {}
        }
    }
}

/// Cuts a node off from `others` during `pause`. With `is_one_way`, they still receive its messages.
fn partition(nodes: &Nodes<'_>, node: usize, others: &[usize], is_one_way: bool, pause: impl FnOnce()) {
    let cut = |node: usize, from: &[usize]| {
        let body =
            json!({ "nodes": from.iter().copied().map(name).collect::<Vec<_>>(), "one_way": is_one_way });
        let done = nodes.endpoint(node).and_then(|endpoint| endpoint.post("cut-off", &body));
        nodes.schedule.stop_if_failed();
        done.unwrap_or_else(|cause| panic!("cannot change the links of {}: {cause}", name(node)));
    };
    // The fourth node may exit at any time, so its links are cut only at their other end.
    let peers = others.iter().copied().filter(|other| *other < PERMANENT && !is_one_way);
    peers.clone().for_each(|peer| cut(peer, &[node]));
    cut(node, others);
    pause();
    peers.chain([node]).for_each(|node| cut(node, &[]));
}
