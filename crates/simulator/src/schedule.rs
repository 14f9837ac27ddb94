//! Starts the operations and faults of a scenario at their times, and records which of them overlap.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use tokio::sync::Mutex;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::cluster::{Cluster, POLL};
use crate::commit_phases;
use crate::invariants::termination;
use crate::machine;
use crate::operations::{NodeOperation, Operation, SKIPPED};
use crate::scenario::{PlannedFault, PlannedOperation, Target, Trigger};
use crate::timeline::{self, note};

/// How long an operation still counts as in progress after its reply, because nodes clean up afterwards.
const TAIL: Duration = Duration::from_millis(500);
/// How long a fault waits for a two-phase commit.
const COMMIT_WITHIN: Duration = Duration::from_secs(1);
/// How many times an operation that needs a calm cluster checks for one.
const CALM_CHECKS: usize = 150;

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Progress {
    #[default]
    Waiting,
    /// The operation began at this step.
    Running(u64),
    Ended,
}

struct Schedule {
    cluster: Rc<Cluster>,
    operations: Vec<Cell<Progress>>,
    /// The kinds of the faults in progress.
    faults: RefCell<Vec<&'static str>>,
    /// The number of faults that have ended.
    ended_faults: Cell<usize>,
    /// The number of unfinished faults. A fault that is waiting for a [`Trigger::Recovery`] is not counted.
    pending_faults: Cell<usize>,
    /// Held during an operation on nodes.
    nodes_turn: Mutex<()>,
}

/// Returns when all operations and faults have ended.
pub(crate) async fn run(cluster: &Rc<Cluster>) {
    let scenario = &cluster.scenario;
    let operations = vec![Cell::default(); scenario.operations.len()];
    let (faults, ended_faults, nodes_turn) = Default::default();
    let pending_faults = Cell::new(scenario.faults.len());
    let schedule = Rc::new(Schedule {
        cluster: cluster.clone(),
        operations,
        faults,
        ended_faults,
        pending_faults,
        nodes_turn,
    });
    let mut tasks = JoinSet::new();
    for (index, planned) in scenario.operations.iter().enumerate() {
        tasks.spawn_local(schedule.clone().operate(index, planned.clone()));
    }
    for planned in &scenario.faults {
        let (schedule, planned) = (schedule.clone(), planned.clone());
        tasks.spawn_local(async move {
            schedule.disturb(planned).await;
            schedule.pending_faults.update(|count| count - 1);
        });
    }
    tasks.join_all().await;
}

impl Schedule {
    async fn operate(
        self: Rc<Self>,
        index: usize,
        PlannedOperation { at_ms, via, operation }: PlannedOperation,
    ) {
        let cluster = &self.cluster;
        sleep(Duration::from_millis(at_ms)).await;
        let table = cluster
            .tables
            .iter()
            .find(|table| matches!(&operation, Operation::Table(name, _) if *name == table.name));
        let turn = match operation {
            // A backup changes nothing, so it may overlap with any operation.
            Operation::Nodes(NodeOperation::Backup) => None,
            _ => Some(table.map_or(&self.nodes_turn, |table| &table.turn).lock().await),
        };
        for _ in (0..CALM_CHECKS).take_while(|_| operation.needs_calm() && !cluster.is_at_rest()) {
            sleep(POLL).await;
        }
        let (via, what) = (cluster.running_member(via), format!("operation {index}"));
        note("operator", format_args!("{what} begins: {operation:?}"));
        cluster.coordinator.set(via);
        self.operations[index].set(Progress::Running(cluster.steps.get()));
        self.record_overlaps();
        let is_disturbed = || !self.faults.borrow().is_empty();
        let done = termination::check(cluster, &what, is_disturbed, operation.run(cluster, via)).await;
        timeline::with_report(|report| report.count(operation.kind(), done.is_ok()));
        if done.as_ref().is_err_and(|failure| failure.code != SKIPPED) {
            timeline::reach(format!("{} fails", operation.kind()));
        }
        note(
            "operator",
            format_args!(
                "{what} ends: {}",
                done.map_or_else(|cause| cause.to_string(), |()| "OK".to_owned())
            ),
        );
        drop(turn);
        sleep(TAIL).await;
        self.operations[index].set(Progress::Ended);
    }

    async fn disturb(&self, PlannedFault { trigger, target, fault, for_ms }: PlannedFault) {
        let cluster = &self.cluster;
        let Some(coordinator) = self.wait_for(trigger).await else { return };
        let mut nodes = match target {
            Target::Coordinator => vec![coordinator],
            Target::Leader => vec![cluster.leader.get()],
            Target::Nodes(positions) => {
                positions.into_iter().map(|position| cluster.member(position)).collect()
            }
        };
        nodes.sort_unstable();
        nodes.dedup();
        nodes.retain(|node| cluster.is_member(*node));
        if nodes.is_empty() {
            return;
        }
        let fault = fault.limited(cluster);
        let what = format!(
            "{fault:?} of {}",
            nodes.iter().copied().map(machine::name).collect::<Vec<_>>().join(", ")
        );
        note("FAULT", format_args!("{what} begins"));
        timeline::with_report(|report| report.faults.push(fault.kind().to_owned()));
        timeline::reach(fault.kind().to_owned());
        self.faults.borrow_mut().push(fault.kind());
        self.record_overlaps();
        let work = fault.inject(cluster, &nodes, Duration::from_millis(for_ms));
        termination::check(cluster, &what, || self.faults.borrow().len() > 1, work).await;
        let position = self.faults.borrow().iter().position(|kind| *kind == fault.kind());
        self.faults.borrow_mut().swap_remove(position.expect("it was added above"));
        note("FAULT", format_args!("{what} ends"));
        self.ended_faults.update(|count| count + 1);
        cluster.stir();
    }

    /// Waits for a trigger, and returns the coordinator at that moment, or `None` if the trigger will never occur.
    async fn wait_for(&self, trigger: Trigger) -> Option<usize> {
        let cluster = &self.cluster;
        let is_reached = match trigger {
            Trigger::Commit { at_ms, is_decided, ticks } => {
                sleep(Duration::from_millis(at_ms)).await;
                cluster.stir();
                let coordinator = timeout(COMMIT_WITHIN, commit_phases::next(is_decided)).await;
                sleep(Duration::from_millis(ticks.saturating_mul(cluster.scenario.settings.tick_ms))).await;
                return Some(coordinator.unwrap_or(cluster.coordinator.get()));
            }
            Trigger::At(at_ms) => {
                let lead_ms = at_ms.min(cluster.scenario.settings.burst_ms / 2);
                sleep(Duration::from_millis(at_ms - lead_ms)).await;
                cluster.stir();
                sleep(Duration::from_millis(lead_ms)).await;
                true
            }
            Trigger::Recovery { ends, after_ms } => {
                self.pending_faults.update(|count| count - 1);
                while self.ended_faults.get() < ends && self.pending_faults.get() > 0 {
                    sleep(Duration::from_millis(cluster.scenario.settings.tick_ms)).await;
                }
                self.pending_faults.update(|count| count + 1);
                let is_reached = self.ended_faults.get() >= ends;
                if is_reached {
                    sleep(Duration::from_millis(after_ms)).await;
                }
                is_reached
            }
            Trigger::Step { operation, step } => {
                self.during(operation, |first| cluster.steps.get() >= first + step).await
            }
            Trigger::Fenced { operation, step } => {
                self.during(operation, |_| cluster.nodes.iter().any(|node| node.machine.has_fenced_table()))
                    .await;
                let fenced = cluster.steps.get();
                self.during(operation, |_| cluster.steps.get() >= fenced + step).await
            }
        };
        is_reached.then(|| cluster.coordinator.get())
    }

    /// Waits until an operation is running and `condition` holds for the step at which it began. Returns `false` if
    /// the operation ends first.
    async fn during(&self, operation: usize, condition: impl Fn(u64) -> bool) -> bool {
        loop {
            match self.operations.get(operation).map(Cell::get) {
                Some(Progress::Running(first)) if condition(first) => return true,
                Some(Progress::Ended) | None => return false,
                Some(_) => sleep(Duration::from_millis(self.cluster.scenario.settings.tick_ms)).await,
            }
        }
    }

    fn record_overlaps(&self) {
        let all = self.cluster.scenario.operations.iter().zip(&self.operations);
        let running = all.filter(|(_, progress)| matches!(progress.get(), Progress::Running(_)));
        let mut operations = Vec::from_iter(running.map(|(planned, _)| planned.operation.kind()));
        let mut faults = self.faults.borrow().clone();
        for operation in &operations {
            let overlaps = faults.iter().map(|fault| ((*operation).to_owned(), (*fault).to_owned()));
            timeline::with_report(|report| report.overlaps.extend(overlaps));
        }
        // Each pair has one name, whichever began first.
        operations.sort_unstable();
        faults.sort_unstable();
        let kinds = [operations, faults].concat();
        for (index, first) in kinds.iter().enumerate() {
            kinds[index + 1..].iter().for_each(|second| timeline::reach(format!("{first} during {second}")));
        }
    }
}
