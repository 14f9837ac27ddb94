//! The operator, which runs administrative operations during the faults, each through a random node.

mod membership;
mod resets;
mod tables;

use std::collections::BTreeMap;

use super::nodes::{Nodes, PERMANENT, name};
use super::requests::Failure;
use super::schedule::{Deck, Phase};
use crate::crash::RandomSource;

/// The longest pause between two operations.
const PAUSE_MS: u64 = 600;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Operation {
    Place,
    AddCopy,
    DropCopy,
    MoveCopy,
    Repartition,
    ChangeStorage,
    Transform,
    Clear,
    Recreate,
    Restore,
    Join,
    Leave,
    Forget,
    Replace,
    RollingRestart,
}

impl Operation {
    const ON_TABLES: &[Self] = &[
        Self::Place,
        Self::AddCopy,
        Self::DropCopy,
        Self::MoveCopy,
        Self::Repartition,
        Self::ChangeStorage,
        Self::Transform,
        Self::Clear,
        Self::Recreate,
        Self::Restore,
    ];
    /// These take too long for a short run.
    const ON_NODES: &[Self] = &[Self::Join, Self::Leave, Self::Forget, Self::Replace, Self::RollingRestart];
}

/// One run of an operation.
struct Attempt<'a> {
    nodes: &'a Nodes<'a>,
    /// The node that receives the requests.
    via: usize,
    /// Unique within the run, for names.
    number: u64,
    /// A random number, for the operation's arguments.
    choice: usize,
}

impl Attempt<'_> {
    fn run(&self, operation: Operation) -> Result<(), Failure> {
        match operation {
            Operation::Place => return tables::place(self),
            Operation::AddCopy => return tables::set_third_copy(self, true),
            Operation::DropCopy => return tables::set_third_copy(self, false),
            Operation::MoveCopy => return tables::move_copy(self),
            Operation::Repartition => return tables::repartition(self),
            Operation::ChangeStorage => return tables::change_storage(self),
            Operation::Transform => return tables::transform(self),
            Operation::Clear => return resets::clear(self),
            Operation::Recreate => return resets::recreate(self),
            Operation::Restore => return resets::back_up_and_restore(self),
            // These repeat their requests until they succeed.
            Operation::Join => membership::join(self.nodes),
            Operation::Leave => membership::leave(self.nodes),
            Operation::Forget => membership::forget(self.nodes, self.via),
            Operation::Replace => membership::replace(self.nodes),
            Operation::RollingRestart => membership::restart_all(self.nodes),
        }
        Ok(())
    }

    fn choose<T: Copy>(&self, options: &[T]) -> T {
        options[self.choice % options.len()]
    }

    fn command(&self, command: &str) -> Result<(), Failure> {
        self.nodes.schedule.log(format_args!("  {}> {command}", name(self.via)));
        self.nodes.endpoint(self.via)?.command(command)
    }
}

/// Runs each operation on tables until it succeeds. In three consecutive rounds, every node receives each of them.
pub(super) fn complete_each_on_tables(nodes: &Nodes<'_>, round: usize) {
    for (choice, operation) in (round..).zip(Operation::ON_TABLES) {
        let mut attempt = Attempt { nodes, via: choice % PERMANENT, number: 10_000 * round as u64, choice };
        nodes.schedule.retry(&format!("run {operation:?} through {}", name(attempt.via)), || {
            attempt.number += 1;
            attempt.run(*operation).inspect_err(|cause| nodes.schedule.log(format_args!("  {cause}")))
        });
    }
}

#[derive(Default)]
struct Counts {
    succeeded: u64,
    failed: u64,
    /// The attempts that overlapped a fault, whatever their result.
    during_faults: u64,
}

pub(super) struct Operator<'a> {
    nodes: &'a Nodes<'a>,
    rng: RandomSource,
    attempts: u64,
    counts: BTreeMap<Operation, Counts>,
}

impl<'a> Operator<'a> {
    pub(super) fn new(nodes: &'a Nodes<'a>, rng: RandomSource) -> Self {
        Self { nodes, rng, attempts: 0, counts: BTreeMap::new() }
    }

    /// Runs operations until the faults have ended. In a long run, each kind must then have succeeded, or
    /// succeed now.
    pub(super) fn run(mut self) {
        let schedule = self.nodes.schedule;
        let on_nodes = if schedule.is_long() { Operation::ON_NODES } else { &[] };
        let operations = [Operation::ON_TABLES, on_nodes].concat();
        let mut deck = Deck::new(&operations);
        while !schedule.has_reached(Phase::Recovery) {
            let operation = deck.deal(&mut self.rng);
            drop(self.attempt(operation));
            schedule.pause(self.rng.below(PAUSE_MS));
        }
        for operation in operations.into_iter().filter(|_| schedule.is_long()) {
            if self.counts.get(&operation).is_none_or(|counts| counts.succeeded == 0) {
                schedule.retry(&format!("run {operation:?} after the faults"), || self.attempt(operation));
            }
        }
        println!("operation       succeeded  failed  overlapped a fault");
        for (operation, Counts { succeeded, failed, during_faults }) in &self.counts {
            println!("{:15} {succeeded:9} {failed:7} {during_faults:19}", format!("{operation:?}"));
        }
    }

    fn attempt(&mut self, operation: Operation) -> Result<(), Failure> {
        let (nodes, schedule) = (self.nodes, self.nodes.schedule);
        let [position, choice] = [(); 2].map(|()| self.rng.below(1 << 20) as usize);
        let running = nodes.running();
        schedule.stop_if_failed();
        self.attempts += 1;
        let attempt =
            Attempt { nodes, via: running[position % running.len()], number: self.attempts, choice };
        schedule.log(format_args!("{operation:?} begins"));
        let (result, overlaps) = schedule.overlaps_fault(|| attempt.run(operation));
        let outcome = result.as_ref().map_or_else(ToString::to_string, |()| "OK".to_owned());
        schedule.log(format_args!("{operation:?} ends: {outcome}"));
        let counts = self.counts.entry(operation).or_default();
        counts.succeeded += u64::from(result.is_ok());
        counts.failed += u64::from(result.is_err());
        counts.during_faults += u64::from(overlaps);
        result
    }
}
