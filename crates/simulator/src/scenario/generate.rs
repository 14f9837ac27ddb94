//! Draws scenarios from seeds.
//!
//! Each scenario uses only a random subset of the kinds of operation, fault and workload. Kinds then repeat
//! within a run, and combinations occur that a uniform choice would almost never produce.

use clap::ValueEnum as _;
use mnemon_testkit::Random;

use super::{
    Copies, Placement, PlannedFault, PlannedOperation, Scenario, Settings, Storage, Sweep, TableSpec, Target,
    Trigger,
};
use crate::faults::Fault;
use crate::invariants::continuity::GRACEFUL_KINDS;
use crate::operations::{NodeOperation, Operation, Setting, TableOperation};
use crate::workloads::Workload;

/// Positions are drawn below this number, which most cluster sizes divide.
const POSITIONS: usize = 420;
/// The free bytes of small disks. They lie on both sides of the sizes of a patch, a table and a log segment.
const SMALL_DISKS: [u64; 5] = [16 << 10, 150 << 10, 300 << 10, 1_500 << 10, 5 << 20];

impl Scenario {
    /// The scenario of a seed. Every third seed is one point of a [`Sweep`]; the others combine several
    /// operations, most of them with faults. Two seeds in five have workers, and up to three in seven have small messages.
    /// Odd seeds share their databases from the start, unless they need a local one.
    #[must_use]
    pub fn from_seed(seed: u64) -> Self {
        let mut scenario = Self::draw(seed);
        scenario.settings.has_workers = seed % 5 < 2;
        let is_local_database = |table: &TableSpec| {
            table.name.starts_with("db") && matches!(table.placement.copies, Copies::Local(_))
        };
        scenario.settings.shares_databases = seed % 2 == 1
            && !scenario.settings.start_on_old_version
            && !scenario.tables.iter().any(is_local_database);
        scenario.settings.has_archive = scenario.workloads.contains(&Workload::History)
            && seed % 13 < 4
            && !scenario.settings.start_on_old_version;
        // Each piece takes a round trip, so the initial rows get only two each, and a new node must get them in time.
        let Settings { initial_rows, row_bytes, max_latency_ms, .. } = scenario.settings;
        let pieces = if row_bytes > 100 { 2 * initial_rows * scenario.tables.len() } else { 0 };
        let is_quick = pieces as u64 * max_latency_ms <= 8_000;
        // Level 18 has no pieces.
        let has_small_messages = seed % 7 < 3 && is_quick && !scenario.settings.start_on_old_version;
        // A history has each row several times, and grows for as long as a transfer takes.
        let is_large = scenario.workloads.contains(&Workload::History);
        // The model expects eventual rows on the other nodes within a second.
        let is_urgent = initial_rows > 100 && scenario.tables.iter().any(|table| table.placement.is_eventual);
        let bytes = (16 << 10).max(80 * row_bytes) * if is_large || is_urgent { 8 } else { 1 };
        scenario.settings.max_message_bytes = has_small_messages.then_some(bytes);
        scenario
    }

    fn draw(seed: u64) -> Self {
        let random = &mut Random::from_state(seed);
        if seed.is_multiple_of(3) {
            let sweep = Sweep::draw(seed, random.pick(Operation::KINDS), random.pick(Fault::KINDS));
            return sweep.point(step(random), target_in_operation(random)).aim_at_fences(random);
        }
        let nodes = random.pick(&[1, 2, 2, 3, 3, 3, 3, 3, 3, 3, 3, 3, 3, 4, 4, 4, 5, 5, 5, 6, 7]);
        let nodes = if random.chance(2) { 12 } else { nodes };
        let mut scenario = Self::without_events(seed, nodes, random);
        let span_ms = random.pick(&[2_000, 8_000, 20_000]);
        let is_graceful = random.chance(10);
        let kinds = some_of(if is_graceful { GRACEFUL_KINDS } else { Operation::KINDS }, 5, random);
        for _ in 0..random.within(u64::from(is_graceful)..=7) {
            let (kind, at_ms) = (random.pick(&kinds), random.below(span_ms));
            scenario.plan(kind, at_ms, random);
        }
        scenario.operations.sort_by_key(|planned| planned.at_ms);
        if is_graceful {
            return scenario;
        }
        let kinds = some_of(Fault::KINDS, 4, random);
        for _ in 0..random.pick(&[1, 2, 2, 3, 3, 4, 6, 8]) {
            let fault = fault(random.pick(&kinds), random);
            let (for_ms, (trigger, target)) = (duration_ms(&fault, random), scenario.aim(span_ms, random));
            scenario.faults.push(PlannedFault { trigger, target, fault, for_ms });
        }
        scenario.add_background_fault(random);
        scenario.aim_at_fences(random).aim_at_commits(random)
    }

    /// Moves most timed faults into a two-phase commit, whose phases last only a few ticks.
    fn aim_at_commits(mut self, random: &mut Random) -> Self {
        let has_commits = [Workload::Bank, Workload::Locks, Workload::SpreadLists]
            .iter()
            .any(|one| self.workloads.contains(one));
        for planned in self.faults.iter_mut().filter(|_| has_commits) {
            if let Trigger::At(at_ms @ 1..) = planned.trigger
                && random.chance(80)
            {
                let most_ticks = random.pick(&[2, 4, 10]);
                planned.trigger =
                    Trigger::Commit { at_ms, is_decided: random.chance(60), ticks: random.below(most_ticks) };
                if random.chance(60) {
                    planned.target = Target::Coordinator;
                }
            }
        }
        self
    }

    /// Moves some faults to just after the fence of an operation that copies a table. The switch to the copy takes
    /// a few of up to 200 steps, so a random step would seldom meet it.
    fn aim_at_fences(mut self, random: &mut Random) -> Self {
        use TableOperation::{ChangeStorage, Partition, Place, Restore, Transform};
        for planned in &mut self.faults {
            if let Trigger::Step { operation, .. } = planned.trigger
                && let Operation::Table(
                    _,
                    Place(_) | Partition { .. } | Transform | ChangeStorage(_) | Restore { .. },
                ) = self.operations[operation].operation
                && random.chance(50)
            {
                planned.trigger = Trigger::Fenced { operation, step: random.below(12) };
            }
        }
        self
    }

    /// Sometimes adds a fault that precedes the operations and the other faults, and affects them all.
    pub(super) fn add_background_fault(&mut self, random: &mut Random) {
        let (target, fault, for_ms) = if self.nodes > 1 && random.chance(12) {
            // Every transfer of a table takes many seconds, as that of a large table does.
            (self.settings.initial_rows, self.settings.row_bytes) = (20, random.pick(&[5_000, 20_000]));
            (all_nodes(), Fault::SlowLinks { delay_ms: 0, bytes_per_s: 30_000 }, 25_000)
        } else if self.nodes > 2 && !self.operations.is_empty() && random.chance(15) {
            // One node misses the operations, and has to catch up with all their effects at once.
            let fault = random.pick(&[Fault::Cut, Fault::Cut, Fault::Kill]);
            (Target::Nodes(vec![self.operations[0].via + 1]), fault, 22_000)
        } else if random.chance(12) {
            // Checkpoints are frequent and hardly fit, and the node often needs a snapshot too.
            let target = Target::Nodes(vec![random.index(POSITIONS)]);
            let settings = &mut self.settings;
            (settings.initial_rows, settings.row_bytes) = (50, 4_000);
            (settings.insert_bytes, settings.checkpoint_bytes) = (2_000, 4 << 10);
            if random.chance(60) {
                let (trigger, target) = (Trigger::At(0), target.clone());
                self.faults.push(PlannedFault { trigger, target, fault: Fault::Cut, for_ms: 7_000 });
            }
            (target, Fault::SmallDisk { free_bytes: random.pick(&SMALL_DISKS) }, 22_000)
        } else if self.nodes > 2 && random.chance(12) {
            // Later, the cluster is seldom calm enough for a node to start with damage.
            (target(random), Fault::FlippedBit { seed: random.next() }, 0)
        } else {
            return;
        };
        self.faults.push(PlannedFault { trigger: Trigger::At(0), target, fault, for_ms });
    }

    /// Draws the start and the victims of another fault.
    pub(super) fn aim(&self, span_ms: u64, random: &mut Random) -> (Trigger, Target) {
        let operation = (!self.operations.is_empty()).then(|| random.index(self.operations.len()));
        let trigger = match (random.below(100), operation, self.faults.last()) {
            // Shortly after the previous fault, and often on the same nodes.
            (0..35, _, Some(previous)) => {
                let trigger = match previous.trigger {
                    _ if random.chance(40) => {
                        let most_ms = random.pick(&[100, 1_000, 4_000]);
                        Trigger::Recovery {
                            ends: 1 + random.index(self.faults.len()),
                            after_ms: random.below(most_ms),
                        }
                    }
                    Trigger::Recovery { ends, after_ms } => Trigger::Recovery { ends: ends + 1, after_ms },
                    Trigger::At(at_ms) | Trigger::Commit { at_ms, .. } => {
                        Trigger::At(at_ms + random.below(previous.for_ms + 1_000))
                    }
                    Trigger::Step { operation, step } | Trigger::Fenced { operation, step } => {
                        Trigger::Step { operation, step: step + random.below(20) }
                    }
                };
                return (trigger, if random.chance(50) { previous.target.clone() } else { target(random) });
            }
            // Just before an operation, which then runs in a degraded cluster.
            (35..52, Some(operation), _) => Trigger::At(self.operations[operation].at_ms.saturating_sub(300)),
            (0..88, Some(operation), _) => {
                return (Trigger::Step { operation, step: step(random) }, target_in_operation(random));
            }
            _ => Trigger::At(random.below(span_ms)),
        };
        (trigger, target(random))
    }

    /// Adds an operation of one of the [`Operation::KINDS`]. An operation on tables is applied to several at
    /// nearly the same time, so that one fault meets it in different placements and steps.
    pub(super) fn plan(&mut self, kind: &str, at_ms: u64, random: &mut Random) {
        let subsets = self.tables.chunks(1).filter(|_| random.chance(60)).map(<[_]>::to_vec);
        let (subsets, usual_via) = (subsets.collect::<Vec<_>>(), random.index(POSITIONS));
        for tables in subsets {
            let operation = operation(kind, &tables, random);
            let Some(operation) = operation.filter(|operation| operation.min_nodes() <= self.nodes) else {
                continue;
            };
            let restarts_all = operation == Operation::Nodes(NodeOperation::RollingRestart);
            self.settings.start_on_old_version |= restarts_all && self.seed.is_multiple_of(2);
            let is_on_nodes = matches!(operation, Operation::Nodes(_));
            let back = way_back(&operation, &tables[0]).filter(|_| random.chance(35));
            let at_ms = at_ms + random.below(100);
            for (at_ms, operation) in
                [(at_ms, operation)].into_iter().chain(back.map(|back| (at_ms + 1, back)))
            {
                let via = if random.chance(70) { usual_via } else { random.index(POSITIONS) };
                self.operations.push(PlannedOperation { at_ms, via, operation });
            }
            if is_on_nodes {
                break;
            }
        }
    }

    /// Draws the settings, tables and workloads.
    pub(super) fn without_events(seed: u64, nodes: usize, random: &mut Random) -> Self {
        let mut tables = Vec::new();
        for _ in 0..random.within(1..=5) {
            let table = table(tables.len() + 1, random);
            // A twin shares the table's group, so that a move of either has to copy the rows.
            let twin = TableSpec { name: format!("t{}", tables.len() + 2), ..table.clone() };
            tables.push(table);
            tables.extend(random.chance(30).then_some(twin));
        }
        let on_tables = Workload::value_variants()
            .iter()
            .filter(|one| !matches!(one, Workload::History | Workload::Servers));
        let mut workloads = some_of(&Vec::from_iter(on_tables.copied()), 6, random);
        if !workloads.contains(&Workload::Rows) {
            workloads.push(Workload::Rows);
        }
        workloads.extend((seed % 11 < 4).then_some(Workload::History));
        let (operations, faults) = Default::default();
        Self { seed, nodes, settings: settings(nodes, random), tables, workloads, operations, faults }
    }
}

/// Between one and `most` different elements.
fn some_of<T: Clone + PartialEq>(all: &[T], most: u64, random: &mut Random) -> Vec<T> {
    let drawn: Vec<T> = (0..random.within(1..=most)).map(|_| random.pick(all)).collect();
    all.iter().filter(|one| drawn.contains(one)).cloned().collect()
}

fn settings(nodes: usize, random: &mut Random) -> Settings {
    let sizes = [(10, 10), (10, 10), (10, 10), (10, 10), (10, 10), (200, 10), (50, 1_000), (20, 50_000)];
    let (initial_rows, row_bytes) = random.pick(&sizes);
    Settings {
        tick_ms: random.pick(&[2, 5, 5, 5, 5, 5, 5, 5]),
        max_latency_ms: random.pick(&[1, 1, 10, 40]),
        disk_latency_ms: random.pick(&[0, 1, 3, 10]),
        checkpoint_bytes: random.pick(&[4 << 10, 64 << 10, 64 << 20]),
        max_message_bytes: None,
        replace_after_s: random.pick(&[6, 600, 600]),
        start_together: random.chance(50),
        create_at_start: random.chance(30),
        start_on_old_version: false,
        group_slots: random.pick(&[None, Some(1), Some(1)]),
        has_workers: false,
        shares_databases: false,
        has_archive: false,
        skips_deduplication: false,
        separates_stock: false,
        billing: None,
        think_ms: random.pick(&[60, 150, 150, 300, 1_500]) * nodes as u64,
        burst_ms: random.pick(&[0, 200, 400, 400, 1_000]),
        initial_rows,
        row_bytes,
        insert_bytes: 0,
    }
}

fn table(number: usize, random: &mut Random) -> TableSpec {
    let mut placement = placement(random);
    if random.chance(60) {
        return TableSpec { name: format!("t{number}"), placement };
    }
    // A local database has no choice of storage, and no database is disk-only.
    if matches!(placement.copies, Copies::Local(_)) || placement.storage == Storage::DiscOnly {
        placement.storage = Storage::Disc;
    }
    if let Copies::Mixed(replicas) = &mut placement.copies {
        replicas.values_mut().filter(|of| of.is_on_disc()).for_each(|of| *of = Storage::Disc);
    }
    TableSpec { name: format!("db{number}"), placement }
}

fn placement(random: &mut Random) -> Placement {
    let storage = storage(random);
    let plain = Placement { copies: copies(random), storage, partitions: None, is_eventual: false };
    let partitioned = Placement {
        copies: Copies::Count(random.pick(&[1, 2, 2, 3, 3])),
        partitions: Some(random.pick(&[1, 2, 3, 6])),
        ..plain
    };
    match random.below(20) {
        0..2 => Placement {
            copies: Copies::Local(random.index(POSITIONS)),
            storage: random.pick(&[Storage::Ram, Storage::Disc, Storage::Disc, Storage::DiscOnly]),
            ..plain
        },
        2..11 => plain,
        11..16 => partitioned,
        16..19 => Placement { copies: Copies::All, storage: Storage::Ram, is_eventual: true, ..plain },
        _ => Placement { storage: Storage::Ram, is_eventual: true, ..partitioned },
    }
}

fn storage(random: &mut Random) -> Storage {
    random.pick(&[Storage::Ram, Storage::Ram, Storage::Disc, Storage::Disc, Storage::DiscOnly])
}

/// The first few positions are preferred, so that tables often share a group.
fn copies(random: &mut Random) -> Copies {
    match random.below(14) {
        0..4 => Copies::All,
        4..7 => Copies::Count(random.pick(&[1, 2, 2, 3, 3])),
        7..11 => {
            Copies::Mixed((0..random.pick(&[3, 4, 6])).map(|_| (random.index(4), storage(random))).collect())
        }
        _ => Copies::Named((0..random.pick(&[1, 2, 2, 3, 4])).map(|_| random.index(4)).collect()),
    }
}

/// Draws an operation of one of the [`Operation::KINDS`]. Returns `None` if it applies to none of the tables.
fn operation(kind: &str, tables: &[TableSpec], random: &mut Random) -> Option<Operation> {
    let (first, second) = (random.index(POSITIONS), random.index(POSITIONS));
    let same = tables.first().map(|table| table.placement.clone()).filter(|_| random.chance(50));
    let on_tables = [
        TableOperation::Recreate(same.unwrap_or_else(|| placement(random))),
        TableOperation::Place(copies(random)),
        TableOperation::Partition { partitions: random.pick(&[1, 2, 4, 6]), copies: random.pick(&[1, 2, 3]) },
        TableOperation::AddCopy(first),
        TableOperation::DropCopy(first),
        TableOperation::MoveCopy(first, second),
        TableOperation::Transform,
        TableOperation::ChangeStorage(random.pick(&[
            Storage::Ram,
            Storage::Disc,
            Storage::Disc,
            Storage::DiscOnly,
        ])),
        TableOperation::Clear,
        TableOperation::Restore { recreate: random.chance(30) },
        TableOperation::ChangeSetting(Setting::ALL[first % Setting::ALL.len()]),
    ];
    if let Some(operation) = on_tables.into_iter().find(|operation| operation.kind() == kind) {
        let suitable: Vec<_> = tables.iter().filter(|table| operation.suits(table)).collect();
        return (!suitable.is_empty())
            .then(|| Operation::Table(random.pick(&suitable).name.clone(), operation));
    }
    let on_nodes = [
        NodeOperation::Join,
        NodeOperation::Leave,
        NodeOperation::DetachedLeave { cancel_after_ms: first.is_multiple_of(3).then_some(first as u64) },
        NodeOperation::Forget(first),
        NodeOperation::Replace(first),
        NodeOperation::Recover,
        NodeOperation::RollingRestart,
        NodeOperation::StopIfAllowed(first),
        NodeOperation::Wipe(first),
        NodeOperation::Revert(first),
        NodeOperation::Unmount(first),
        NodeOperation::Backup,
        NodeOperation::RestoreAll,
    ];
    on_nodes.into_iter().find(|operation| operation.kind() == kind).map(Operation::Nodes)
}

/// The operation that returns a moved table to its first placement, where traces of it may remain.
fn way_back(operation: &Operation, table: &TableSpec) -> Option<Operation> {
    use TableOperation::{AddCopy, DropCopy, MoveCopy, Partition, Place};
    let Operation::Table(name, Place(_) | Partition { .. } | AddCopy(_) | DropCopy(_) | MoveCopy(..)) =
        operation
    else {
        return None;
    };
    let back = match (table.placement.partitions, table.placement.copies.clone()) {
        (_, Copies::Local(_)) => return None,
        (Some(partitions), Copies::Count(copies)) => Partition { partitions, copies },
        (_, copies) => Place(copies),
    };
    Some(Operation::Table(name.clone(), back))
}

/// Draws a fault of one of the [`Fault::KINDS`].
pub(super) fn fault(kind: &str, random: &mut Random) -> Fault {
    let all = [
        Fault::Kill,
        Fault::PowerLoss { is_torn: random.chance(50) },
        Fault::Terminate,
        Fault::Pause,
        Fault::Suspend,
        Fault::Cut,
        Fault::OneWayCut { is_inbound: random.chance(50) },
        Fault::BridgeCut(random.index(POSITIONS)),
        Fault::DropConnections,
        Fault::RefuseConnections,
        Fault::SlowLinks {
            delay_ms: random.pick(&[0, 30, 200]),
            bytes_per_s: random.pick(&[30_000, 100_000, 10_000_000]),
        },
        Fault::FullDisk,
        Fault::SmallDisk { free_bytes: random.pick(&SMALL_DISKS) },
        Fault::FlippedBit { seed: random.next() },
        Fault::SlowDisk { latency_ms: random.pick(&[50, 300, 2_000, 2_000]) },
        Fault::ClockJump { by_ms: random.pick(&[-3_600_000, -5_000, 5_000, 30_000, 3_600_000]) },
        Fault::WipedDisk,
        Fault::HungDisk,
        Fault::SlowStart,
    ];
    all.into_iter().find(|fault| fault.kind() == kind).expect("every kind of fault is listed here")
}

/// The durations lie on both sides of the election timeout, the failure detector's timeout and the quorum wait.
pub(super) fn duration_ms(fault: &Fault, random: &mut Random) -> u64 {
    match fault {
        Fault::SlowLinks { .. } | Fault::SlowDisk { .. } => random.pick(&[3_000, 15_000, 30_000]),
        // A checkpoint soon replaces most damaged files.
        Fault::FlippedBit { .. } => random.pick(&[0, 0, 400, 7_000]),
        _ => {
            random.pick(&[50, 400, 1_500, 2_500, 4_000, 4_000, 7_000, 7_000, 12_000, 22_000])
                + random.below(500)
        }
    }
}

/// Most operations have only a few steps, so early ones are more likely.
fn step(random: &mut Random) -> u64 {
    let limit = random.pick(&[10, 30, 30, 60]);
    random.below(limit)
}

fn target(random: &mut Random) -> Target {
    match random.below(20) {
        0..5 => Target::Coordinator,
        5..8 => Target::Leader,
        8..16 => Target::Nodes(vec![random.index(POSITIONS)]),
        16..19 => Target::Nodes(vec![random.index(POSITIONS), random.index(POSITIONS)]),
        _ => all_nodes(),
    }
}

/// The node that runs an operation has the most states to be interrupted in.
fn target_in_operation(random: &mut Random) -> Target {
    if random.chance(35) { Target::Coordinator } else { target(random) }
}

fn all_nodes() -> Target {
    Target::Nodes((0..12).collect())
}
