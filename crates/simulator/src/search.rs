//! Runs many scenarios, each in a separate process.

mod reduce;
mod summary;

use std::io::{self, Write as _};
use std::path::PathBuf;
use std::process::{Command, Stdio};

use clap::ValueEnum as _;
use parking_lot::Mutex;

pub use summary::Summary;

use crate::faults::Fault;
use crate::invariants::Invariant;
use crate::report::{Report, Violation};
use crate::run::Mode;
use crate::scenario::{Scenario, Sweep, Target};

/// Starts the simulator's binary for each run.
#[derive(Clone, Debug)]
pub struct Runner {
    /// The path of the binary.
    pub binary: PathBuf,
    /// The number of runs at the same time.
    pub jobs: usize,
    /// Whether timelines include the nodes' debug lines.
    pub is_verbose: bool,
}

impl Runner {
    /// Runs one scenario. A process that ends without a report counts as a crash.
    #[must_use]
    pub fn run(&self, scenario: &Scenario) -> Report {
        self.run_in(scenario, Mode::Workloads)
    }

    /// Runs the short form of the conformance suite.
    #[must_use]
    pub fn run_conformance(&self) -> Report {
        self.run_in(&Scenario::for_conformance(), Mode::Conformance)
    }

    /// Runs one scenario with the given work for its clients.
    #[must_use]
    pub fn run_in(&self, scenario: &Scenario, mode: Mode) -> Report {
        self.try_run(scenario, mode).unwrap_or_else(|cause| {
            let violation =
                Violation { invariant: Invariant::NoCrashes, table: None, message: cause.to_string() };
            Report { violation: Some(violation), ..Report::default() }
        })
    }

    fn try_run(&self, scenario: &Scenario, mode: Mode) -> io::Result<Report> {
        let mut command = Command::new(&self.binary);
        command.args(self.is_verbose.then_some("--verbose")).arg("worker");
        command.arg(mode.to_possible_value().expect("no mode is hidden").get_name());
        let mut worker = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
        worker.stdin.take().expect("it is piped").write_all(&serde_json::to_vec(scenario)?)?;
        let output = worker.wait_with_output()?;
        let unfinished = |_| io::Error::other(format!("the run ended without a report: {}", output.status));
        serde_json::from_slice(&output.stdout).map_err(unfinished)
    }

    /// Runs scenarios in parallel, and passes each with its report to `finished`.
    pub fn run_all(
        &self,
        scenarios: impl Iterator<Item = Scenario> + Send,
        finished: impl FnMut(Scenario, Report) + Send,
    ) {
        let (scenarios, finished) = (Mutex::new(scenarios.fuse()), Mutex::new(finished));
        let next = || scenarios.lock().next();
        std::thread::scope(|scope| {
            for _ in 0..self.jobs {
                scope.spawn(|| {
                    while let Some(scenario) = next() {
                        let report = self.run(&scenario);
                        finished.lock()(scenario, report);
                    }
                });
            }
        });
    }

    /// Injects the fault of a sweep at every step of its operation, on every node.
    pub fn sweep(&self, sweep: &Sweep, finished: impl FnMut(Scenario, Report) + Send) {
        self.sweep_rounds(sweep, |step, node| sweep.point(step, Target::Nodes(vec![node])), finished);
    }

    /// Injects one fault at every step of an operation. The node and the kind of fault change from step to step.
    pub fn sweep_in_rotation(
        &self,
        seed: u64,
        operation: &str,
        finished: impl FnMut(Scenario, Report) + Send,
    ) {
        let sweeps = Vec::from_iter(Fault::KINDS.iter().map(|fault| Sweep::draw(seed, operation, fault)));
        let (nodes, kinds) = (sweeps[0].base.nodes as u64, sweeps.len() as u64);
        let point = |round: u64, node: usize| {
            let step = round * nodes + node as u64;
            // The shift after each cycle lets every kind meet every node.
            let kind = (seed % kinds + step + step / kinds) % kinds;
            sweeps[kind as usize].point(step, Target::Nodes(vec![node]))
        };
        self.sweep_rounds(&sweeps[0], point, finished);
    }

    /// Runs rounds of one scenario per node, until the operation ends before the fault in a whole round.
    fn sweep_rounds(
        &self,
        sweep: &Sweep,
        point: impl Fn(u64, usize) -> Scenario + Sync,
        mut finished: impl FnMut(Scenario, Report) + Send,
    ) {
        for round in 0.. {
            let mut is_reached = false;
            let points = (0..sweep.base.nodes).map(|node| point(round, node));
            self.run_all(points, |scenario, report| {
                is_reached |= report.faults.len() == scenario.faults.len();
                finished(scenario, report);
            });
            if !is_reached {
                return;
            }
        }
    }
}
