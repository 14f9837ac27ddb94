//! The machines of a run, and the service manager that keeps their nodes running.

use std::cell::{Cell, RefCell};
use std::path::Path;
use std::rc::Rc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use mnemon_control::FormatLevel;
use mnemon_disc::volume::Volume as _;
use mnemon_http::api::Nodes;
use tokio::sync::Notify;
use tokio::time::sleep;

use crate::calm::Calm;
use crate::client::http;
use crate::history::History;
use crate::holdings;
use crate::invariants::{Invariant, readiness};
use crate::machine::disk::damage::FlippedBit;
use crate::machine::disk::{Disk, Image};
use crate::machine::network::{CLUSTER_PORT, Network};
use crate::machine::{self, Machine};
use crate::node::{CLUSTER_DIRECTORY, Exit, Launch};
use crate::operations::membership::can_lose_a_node;
use crate::report::Milestone;
use crate::scenario::Scenario;
use crate::tables::Table;
use crate::timeline::{self, Moment, note};
use crate::workloads::Workload;

/// How often the state of the nodes is polled.
pub(crate) const POLL: Duration = Duration::from_millis(100);
/// The longest pause of a client during a burst.
const BURST_PAUSE: Duration = Duration::from_millis(30);
/// How long the service manager waits before it restarts a node that has failed.
const RESTART_AFTER_MS: u64 = 1_000;

/// Everything that the clients, the operator, the faults and the invariants share.
pub(crate) struct Cluster {
    pub(crate) scenario: Scenario,
    pub(crate) network: Rc<Network>,
    pub(crate) nodes: Vec<NodeState>,
    pub(crate) tables: Vec<Table>,
    pub(crate) history: History,
    pub(crate) calm: Calm,
    /// The machine that last reported itself as the leader of the main group.
    pub(crate) leader: Cell<usize>,
    /// The machine that received the most recent operation.
    pub(crate) coordinator: Cell<usize>,
    /// The highest format level of the version that is installed on the machines. Nodes get it when they start.
    pub(crate) installed_level: Cell<FormatLevel>,
    /// Whether the new release of the embedding program is installed.
    pub(crate) has_new_program: Cell<bool>,
    /// When the operator last let a waiting node replace its predecessor.
    pub(crate) confirmed_ms: Cell<u64>,
    /// How many disks were erased, unmounted or damaged.
    pub(crate) lost_disks: Cell<u32>,
    /// Whether a node has started with damage to a file that does not belong to one table.
    pub(crate) has_damaged_group: Cell<bool>,
    /// The number of ticks in which some node has synced a file.
    pub(crate) steps: Cell<u64>,
    syncs: Cell<u64>,
    /// Until when the clients hardly pause.
    burst_until_ms: Cell<u64>,
    burst: Notify,
}

/// A machine, and what the operator knows about its node.
pub(crate) struct NodeState {
    pub(crate) machine: Machine,
    /// Whether the node should run.
    is_member: Cell<bool>,
    /// Whether the node has reported ready since it started.
    is_ready: Cell<bool>,
    /// Whether the node has ever been ready with its current disk.
    has_joined: Cell<bool>,
    /// Whether the node was asked to leave, so that it may have given up replicas.
    pub(crate) may_leave: Cell<bool>,
    /// Whether the node may find itself removed, and exit with an error. A refused leave must not cause that.
    pub(crate) may_be_removed: Cell<bool>,
    /// Whether the node may refuse to start from its directory. The operator then erases it.
    pub(crate) may_refuse: Cell<bool>,
    /// The damage that a fault has done to a file, until the node has been checked after its restart.
    pub(crate) flipped_bit: RefCell<Option<FlippedBit>>,
    /// Whether the node runs without its volume, so that the operator must not give up its predecessor.
    pub(crate) is_unmounted: Cell<bool>,
    /// When the latest request to leave ended, or `u64::MAX` while one is in flight.
    pub(crate) leave_ended_ms: Cell<u64>,
    /// The number of faults and operations that keep the node from being restarted.
    holds: Cell<u32>,
    restart_at_ms: Cell<u64>,
    /// When the process started.
    pub(crate) started_ms: Cell<u64>,
    /// The machines that the node joins through, and the `expect` setting.
    seeds: RefCell<(Vec<usize>, Option<usize>)>,
}

impl NodeState {
    /// Whether the process has completed a leave. Its last step deletes the cluster directory, so a node that is killed
    /// after that would join as a new member if it were restarted.
    fn has_left(&self, exit: &Exit) -> bool {
        let is_killed_while_leaving =
            *exit == Exit::Killed && self.is_ready.get() && self.may_be_removed.get();
        *exit == Exit::Left
            || is_killed_while_leaving && !self.machine.disk.exists(Path::new(CLUSTER_DIRECTORY))
    }

    /// Whether the node has failed to start, and names a damaged file that has no replica elsewhere. The operator then
    /// erases the disk.
    fn is_refusing_damage(&self, exit: &Exit) -> bool {
        let (Exit::NotStarted(cause) | Exit::Failed(cause)) = exit else { return false };
        self.flipped_bit
            .borrow()
            .as_ref()
            .is_some_and(|bit| !bit.is_in_replica() && cause.contains(&bit.name))
    }
}

/// Keeps a stopped node from being restarted until it is dropped.
pub(crate) struct Hold<'a>(&'a NodeState);

impl Drop for Hold<'_> {
    fn drop(&mut self) {
        self.0.holds.update(|holds| holds - 1);
    }
}

impl Cluster {
    /// Creates the machines. The initial nodes start with the first tick.
    pub(crate) fn new(scenario: Scenario, network: Rc<Network>, machines: usize) -> Self {
        let node = |index| {
            let disk = Disk::default();
            disk.state.latency_ms.store(scenario.settings.disk_latency_ms, Relaxed);
            let seeds = match index {
                _ if scenario.settings.start_together && scenario.nodes > 1 => {
                    ((0..scenario.nodes).collect(), Some(scenario.nodes))
                }
                0 => (Vec::new(), None),
                _ => (vec![0], None),
            };
            let (is_ready, has_joined, may_leave, holds, restart_at_ms, started_ms) = Default::default();
            NodeState {
                machine: Machine::new(index, network.clone(), disk),
                is_member: Cell::new(index < scenario.nodes),
                seeds: RefCell::new(seeds),
                is_ready,
                has_joined,
                may_leave,
                may_be_removed: Cell::new(false),
                may_refuse: Cell::new(false),
                flipped_bit: RefCell::default(),
                is_unmounted: Cell::new(false),
                leave_ended_ms: Cell::new(0),
                holds,
                restart_at_ms,
                started_ms,
            }
        };
        let nodes = (0..machines).map(node).collect();
        let founders: Vec<usize> = (0..scenario.nodes).collect();
        let tables = scenario.tables.iter().map(|spec| Table::new(spec, &founders)).collect();
        let (history, calm, leader, coordinator, steps, syncs, burst_until_ms, burst) = Default::default();
        let level =
            if scenario.settings.start_on_old_version { FormatLevel::OLDEST } else { FormatLevel::NEWEST };
        Self {
            installed_level: Cell::new(level),
            has_new_program: Cell::new(false),
            scenario,
            network,
            nodes,
            tables,
            history,
            calm,
            leader,
            coordinator,
            confirmed_ms: Cell::new(0),
            lost_disks: Cell::new(0),
            has_damaged_group: Cell::new(false),
            steps,
            syncs,
            burst_until_ms,
            burst,
        }
    }

    /// The machines whose nodes belong to the cluster or are joining it, whether or not they are running.
    pub(crate) fn members(&self) -> Vec<usize> {
        (0..self.nodes.len()).filter(|node| self.is_member(*node)).collect()
    }

    /// The member at a position.
    pub(crate) fn member(&self, position: usize) -> usize {
        let members = self.members();
        members[position % members.len()]
    }

    /// The first running member from a position on, which an operator would turn to.
    pub(crate) fn running_member(&self, position: usize) -> usize {
        let mut members = (position..position + self.nodes.len()).map(|position| self.member(position));
        members.find(|node| self.is_running(*node)).unwrap_or_else(|| self.member(position))
    }

    /// Whether none of these tables, each given by its position and an era, may have been reset before `end`.
    pub(crate) fn eras_last_until(&self, eras: &[(usize, usize)], end: Moment) -> bool {
        eras.iter().all(|(table, era)| end <= self.tables[*table].eras.borrow()[*era].until)
    }

    pub(crate) fn is_member(&self, node: usize) -> bool {
        self.nodes[node].is_member.get()
    }

    pub(crate) fn is_ready(&self, node: usize) -> bool {
        self.nodes[node].is_ready.get()
    }

    pub(crate) fn is_running(&self, node: usize) -> bool {
        self.nodes[node].machine.is_running()
    }

    /// When a node's process started, if it is ready and has been asked neither to stop nor to leave.
    pub(crate) fn serving_since(&self, node: usize) -> Option<u64> {
        let state = &self.nodes[node];
        (state.is_ready.get() && state.holds.get() == 0 && !state.may_leave.get())
            .then(|| state.started_ms.get())
    }

    pub(crate) fn are_all_ready(&self) -> bool {
        self.members().into_iter().all(|node| self.is_ready(node))
    }

    /// Whether the cluster is calm, and no node is stopping. Such a node is still ready, but may have given up its votes.
    pub(crate) fn is_at_rest(&self) -> bool {
        self.calm.is_calm() && self.members().into_iter().all(|node| self.nodes[node].holds.get() == 0)
    }

    /// Starts a burst of client calls.
    pub(crate) fn stir(&self) {
        if self.scenario.settings.burst_ms > 0 {
            self.burst_until_ms.set(timeline::now().ms + self.scenario.settings.burst_ms);
            self.burst.notify_waiters();
        }
    }

    /// Pauses a client for about this long, or much less during a burst.
    pub(crate) async fn think(&self, mut time: Duration) {
        if timeline::now().ms < self.burst_until_ms.get() {
            time = time.min(BURST_PAUSE);
        }
        let _ = tokio::time::timeout(time, self.burst.notified()).await;
    }

    /// Runs all processes for one tick.
    pub(crate) fn run(&self, tick: Duration) {
        let now_ms = timeline::now().ms;
        for (index, node) in self.nodes.iter().enumerate() {
            let is_wanted = node.is_member.get() && node.holds.get() == 0;
            if is_wanted && !node.machine.is_running() && now_ms >= node.restart_at_ms.get() {
                self.start(index);
            }
            if let Some(exit) = node.machine.run(tick) {
                self.end_process(index, &exit);
            }
        }
        let syncs = self.nodes.iter().map(|node| node.machine.disk.state.syncs.load(Relaxed)).sum();
        if self.syncs.replace(syncs) != syncs {
            self.steps.update(|steps| steps + 1);
        }
        self.calm.observe(self.are_all_ready());
    }

    fn start(&self, index: usize) {
        let (node, name) = (&self.nodes[index], machine::name(index));
        note(&name, "process started");
        let (seeds, expect) = node.seeds.borrow().clone();
        let join = seeds.into_iter().map(|seed| format!("{}:{CLUSTER_PORT}", machine::name(seed))).collect();
        let is_founding = self.history.is_empty();
        let creates = is_founding && self.scenario.settings.create_at_start;
        let create = self.tables.iter().filter(|_| creates).filter_map(Table::created_at_start).collect();
        let (address, settings) = (self.network.cluster_address(index), self.scenario.settings);
        node.started_ms.set(timeline::now().ms);
        node.machine.start(Launch {
            name,
            address,
            join,
            expect,
            settings,
            create,
            has_shop: self.scenario.workloads.contains(&Workload::Servers),
            has_new_program: self.has_new_program.get(),
            level: self.installed_level.get(),
        });
    }

    /// Keeps a node from being restarted.
    pub(crate) fn hold(&self, node: usize) -> Hold<'_> {
        self.nodes[node].holds.update(|holds| holds + 1);
        Hold(&self.nodes[node])
    }

    pub(crate) fn kill(&self, node: usize) {
        if self.is_running(node) {
            self.end_process(node, &Exit::Killed);
        }
    }

    /// Stops a node gracefully, and waits until its process has ended.
    pub(crate) async fn terminate(&self, node: usize) {
        let _hold = self.hold(node);
        self.nodes[node].machine.terminate();
        while self.is_running(node) {
            sleep(POLL).await;
        }
    }

    /// Kills a node for good and erases its disk. The cluster still lists it as a member.
    pub(crate) fn destroy(&self, node: usize) {
        note(&machine::name(node), "machine lost");
        self.kill(node);
        self.nodes[node].machine.disk.wipe();
        self.nodes[node].is_member.set(false);
        self.nodes[node].has_joined.set(false);
        self.note_lost_disk(node, Table::note_lost_disk);
    }

    /// Restarts a node with an empty disk, and returns the contents of its real one.
    pub(crate) fn unmount(&self, node: usize) -> Image {
        let state = &self.nodes[node];
        note(&machine::name(node), "volume unmounted");
        self.kill(node);
        let volume = state.machine.disk.copy(Path::new("/"));
        state.machine.disk.wipe();
        state.is_member.set(false);
        state.has_joined.set(false);
        state.is_unmounted.set(true);
        self.note_lost_disk(node, Table::note_unmounted_disk);
        self.join(node);
        self.calm.outages.begin();
        self.calm.outages.end();
        volume
    }

    /// Calls `note` for each table, with the machine, the number of the other members, and those that may leave.
    fn note_lost_disk(&self, node: usize, note: fn(&Table, usize, usize, &[usize])) {
        let others = Vec::from_iter(self.members().into_iter().filter(|other| *other != node));
        let leaving =
            Vec::from_iter(others.iter().copied().filter(|other| self.nodes[*other].may_leave.get()));
        self.tables.iter().for_each(|table| note(table, node, others.len(), &leaving));
        self.lost_disks.update(|count| count + 1);
    }

    /// Starts a node that joins through all members.
    pub(crate) fn join(&self, node: usize) {
        *self.nodes[node].seeds.borrow_mut() = (self.members(), None);
        self.nodes[node].may_leave.set(false);
        self.nodes[node].may_be_removed.set(false);
        self.nodes[node].is_member.set(true);
    }

    /// Replaces a machine with a new one of the same name.
    pub(crate) fn replace(&self, node: usize) {
        self.destroy(node);
        self.join(node);
        self.calm.outages.begin();
        self.calm.outages.end();
    }

    /// Makes a node start without `--join`.
    pub(crate) fn clear_seeds(&self, node: usize) {
        self.nodes[node].seeds.take();
    }

    /// A machine that has never had a node.
    pub(crate) fn spare(&self) -> Option<usize> {
        (self.scenario.nodes..self.nodes.len()).find(|node| self.nodes[*node].started_ms.get() == 0)
    }

    /// Treats a flipped bit as the loss of the disk when its process ends, or restores it if that is not allowed.
    fn settle_damage(&self, index: usize) {
        let (node, name) = (&self.nodes[index], machine::name(index));
        let Some(bit) = node.flipped_bit.take().filter(|bit| node.machine.disk.has(bit)) else { return };
        let is_alone =
            self.members().into_iter().all(|other| other == index || self.nodes[other].holds.get() == 0);
        let is_needed = node.may_leave.get() || self.tables.iter().any(|table| table.has_lone_disk_on(index));
        if !(self.calm.is_calm() && is_alone && can_lose_a_node(self)) || is_needed {
            note(&name, format_args!("{bit} is restored"));
            return node.machine.disk.restore_bit(&bit);
        }
        self.has_damaged_group.update(|known| known || !bit.name.starts_with("table-"));
        node.flipped_bit.replace(Some(bit));
        Milestone::DamagedStart.reach();
        self.note_lost_disk(index, Table::note_damaged_disk);
        self.calm.outages.begin();
        self.calm.outages.end();
    }

    fn end_process(&self, index: usize, exit: &Exit) {
        let (node, name) = (&self.nodes[index], machine::name(index));
        note(&name, format_args!("process ended: {exit:?}"));
        node.machine.kill();
        if node.is_ready.get() {
            self.settle_damage(index);
        }
        let has_failed = matches!(exit, Exit::NotStarted(_) | Exit::Failed(_));
        // A node needs space to create its data directory. Once started, it must wait for space.
        let is_disk_full =
            node.machine.disk.state.take_lack_of_space() && matches!(exit, Exit::NotStarted(_));
        if node.has_left(exit) || (has_failed && node.may_be_removed.get() && !is_disk_full) {
            node.is_member.set(false);
            self.tables.iter().for_each(|table| table.note_departure(index, self.members().len()));
        } else if has_failed && !is_disk_full && node.may_refuse.take() {
            node.machine.disk.wipe();
        } else if node.is_refusing_damage(exit) {
            node.machine.disk.wipe();
            node.has_joined.set(false);
            self.lost_disks.update(|count| count + 1);
            self.join(index);
        } else if has_failed && !is_disk_full {
            Invariant::NoCrashes.violated(None, format!("{name} exited: {exit:?}"));
        } else {
            let is_leaving = |other: &usize| *other != index && self.nodes[*other].may_be_removed.get();
            let (leaving, staying): (Vec<_>, Vec<_>) = self.members().into_iter().partition(is_leaving);
            // A node accepts writes to eventual tables before the monitor has seen that it joined.
            let affected = self.tables.iter().filter(|table| node.has_joined.get() || table.is_eventual());
            for table in affected {
                if let Some(since) = table.exposed_since(index, exit, &self.calm, staying.len(), &leaving) {
                    table.note_lost_memory(since, holdings::rows_in_memory(self, table));
                }
            }
        }
        if has_failed {
            node.restart_at_ms.set(timeline::now().ms + RESTART_AFTER_MS);
        }
        node.is_ready.set(false);
        self.calm.note_exit();
        self.stir();
    }

    /// Tracks a node's readiness and leadership, as a monitoring system would.
    pub(crate) async fn monitor(self: Rc<Self>, index: usize) {
        let node = &self.nodes[index];
        loop {
            if node.is_ready.get() {
                let found = http::get::<Nodes>(&self, index, "/api/v1/nodes").await;
                if found
                    .is_ok_and(|found| found.nodes.iter().any(|node| node.is_this && node.role == "leader"))
                {
                    self.leader.set(index);
                }
                sleep(10 * POLL).await;
                continue;
            }
            let started_ms = node.started_ms.get();
            if http::is_ready(&self, index).await
                && self.is_running(index)
                && node.started_ms.get() == started_ms
            {
                note(&machine::name(index), "ready");
                node.is_ready.set(true);
                if node.has_joined.replace(true) {
                    readiness::check(&self, index).await;
                }
            }
            sleep(POLL).await;
        }
    }
}
