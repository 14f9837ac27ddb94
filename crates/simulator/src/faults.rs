//! The faults that a scenario can inject. Each has a fixed duration.

use std::cell::Cell;
use std::rc::Rc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use mnemon_disc::testing::Fate;
use mnemon_testkit::Random;
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use crate::cluster::{Cluster, POLL};
use crate::invariants::catch_up;
use crate::kinds::define_kinds;
use crate::machine;
use crate::machine::network::Throttle;
use crate::operations::membership::can_lose_a_node;
use crate::timeline::{Moment, note};

/// A fault of one or more machines.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Fault {
    /// SIGKILL. Unsynced writes survive, and peers see their connections close.
    Kill,
    /// The machine goes silent, and loses its unsynced writes.
    PowerLoss {
        /// Whether some sectors of those writes survive.
        is_torn: bool,
    },
    /// SIGTERM.
    Terminate,
    /// SIGSTOP. The kernel and all clocks keep running.
    Pause,
    /// The machine sleeps. Its monotonic clock stops.
    Suspend,
    /// No data flows between these machines and the others.
    Cut,
    /// No data flows in one direction between these machines and the others.
    OneWayCut {
        /// Whether the machines cannot receive, as opposed to send.
        is_inbound: bool,
    },
    /// These machines reach only each other and the one at this position among the others, which reaches all.
    BridgeCut(usize),
    /// Connections to other machines are reset repeatedly.
    DropConnections,
    /// The machines refuse connections, although their nodes run and can connect to others.
    RefuseConnections,
    /// Links to other machines are slow.
    SlowLinks {
        /// The added delay.
        delay_ms: u64,
        /// The bandwidth of each connection.
        bytes_per_s: u32,
    },
    /// No file can grow.
    FullDisk,
    /// The disk shrinks. Deleting files frees space.
    SmallDisk {
        /// The free space when the fault begins.
        free_bytes: u64,
    },
    /// Syncs and blocking work are slow.
    SlowDisk {
        /// The added delay.
        latency_ms: u64,
    },
    /// No sync of a log returns.
    HungDisk,
    /// SIGKILL, and a restart at once. The replicas of data groups do not finish loading.
    SlowStart,
    /// The system clock is stepped, and stepped back when the fault ends.
    ClockJump {
        /// The size of the step.
        by_ms: i64,
    },
    /// One machine restarts with an empty disk. It is only killed unless the cluster is calm and can lose it.
    WipedDisk,
    /// A bit flips in a file of one running node, which restarts when the fault ends. The bit is restored if the process
    /// ends while the cluster is not calm, or cannot lose it.
    FlippedBit {
        /// Selects the file, the bit, and whether the restart is graceful.
        seed: u64,
    },
}

/// How often [`Fault::DropConnections`] strikes.
const DROP_EVERY: Duration = Duration::from_millis(700);

impl Fault {
    define_kinds! {
        Self::Kill => "kill",
        Self::PowerLoss { .. } => "power",
        Self::Terminate => "sigterm",
        Self::Pause => "pause",
        Self::Suspend => "suspend",
        Self::Cut => "cut",
        Self::OneWayCut { .. } => "one-way",
        Self::BridgeCut(_) => "bridge",
        Self::DropConnections => "reset",
        Self::RefuseConnections => "refuse",
        Self::SlowLinks { .. } => "slow-net",
        Self::FullDisk => "full",
        Self::SmallDisk { .. } => "small-disk",
        Self::SlowDisk { .. } => "slow-disk",
        Self::ClockJump { .. } => "clock",
        Self::WipedDisk => "wipe",
        Self::FlippedBit { .. } => "flip",
        Self::HungDisk => "hung",
        Self::SlowStart => "slow-start",
    }

    /// The fault that the guarantees cover in the cluster's current state.
    pub(crate) fn limited(&self, cluster: &Cluster) -> Self {
        let is_too_much = match self {
            Self::WipedDisk => !(cluster.is_at_rest() && can_lose_a_node(cluster)),
            // Below level 19, a node gives up a damaged replica before it has been replaced.
            Self::FlippedBit { .. } => cluster.scenario.settings.start_on_old_version,
            _ => false,
        };
        if is_too_much { Self::Kill } else { self.clone() }
    }

    /// Injects the fault into some machines, and returns when it has ended.
    pub(crate) async fn inject(&self, cluster: &Rc<Cluster>, nodes: &[usize], duration: Duration) {
        let class = match self {
            // `Calm::note_exit` accounts for these when the process ends.
            Self::Kill
            | Self::PowerLoss { .. }
            | Self::Terminate
            | Self::WipedDisk
            | Self::FlippedBit { .. } => None,
            Self::SlowLinks { .. } | Self::SlowDisk { .. } | Self::ClockJump { .. } => {
                Some(&cluster.calm.slowdowns)
            }
            Self::Pause
            | Self::Suspend
            | Self::Cut
            | Self::OneWayCut { .. }
            | Self::BridgeCut(_)
            | Self::DropConnections
            | Self::RefuseConnections
            | Self::FullDisk
            | Self::SmallDisk { .. }
            | Self::HungDisk
            | Self::SlowStart => Some(&cluster.calm.outages),
        };
        // A peer notices an absence a few seconds late, and absences add up.
        if cluster.scenario.settings.replace_after_s < 60 {
            let members = cluster.members().len();
            cluster.tables.iter().for_each(|table| table.note_long_absence(members));
        }
        if matches!(self, Self::FullDisk | Self::SmallDisk { .. } | Self::FlippedBit { .. }) {
            // A snapshot may lack a history's file, and may reach another node at any later time.
            cluster.tables.iter().for_each(|table| table.history_ends.borrow_mut().push(Moment::NEVER));
        }
        class.inspect(|class| class.begin());
        match self {
            Self::Kill | Self::PowerLoss { .. } | Self::Terminate | Self::WipedDisk => {
                self.stop(cluster, nodes, duration).await;
            }
            Self::FlippedBit { seed } => flip_bit(cluster, nodes[0], *seed, duration).await,
            Self::DropConnections => {
                for _ in 0..=duration.as_millis() / DROP_EVERY.as_millis() {
                    nodes.iter().for_each(|node| cluster.network.reset_connections(*node));
                    sleep(DROP_EVERY.min(duration)).await;
                }
            }
            Self::Pause
            | Self::Suspend
            | Self::Cut
            | Self::OneWayCut { .. }
            | Self::BridgeCut(_)
            | Self::RefuseConnections
            | Self::SlowLinks { .. }
            | Self::FullDisk
            | Self::SmallDisk { .. }
            | Self::SlowDisk { .. }
            | Self::HungDisk
            | Self::SlowStart
            | Self::ClockJump { .. } => {
                self.set(cluster, nodes, true);
                if *self == Self::SlowStart {
                    nodes.iter().for_each(|node| cluster.kill(*node));
                }
                let blocked = self.blocked_directions(cluster, nodes);
                blocked.iter().for_each(|(from, to)| cluster.network.cut(*from, *to));
                sleep(duration).await;
                if matches!(self, Self::SmallDisk { .. }) {
                    catch_up::check_on_small_disks(cluster, nodes).await;
                }
                blocked.iter().for_each(|(from, to)| cluster.network.heal(*from, *to));
                self.set(cluster, nodes, false);
            }
        }
        class.inspect(|class| class.end());
    }

    /// Stops the nodes, and keeps them down.
    async fn stop(&self, cluster: &Cluster, nodes: &[usize], duration: Duration) {
        let nodes = if *self == Self::WipedDisk { &nodes[..1] } else { nodes };
        let _holds: Vec<_> = nodes.iter().map(|node| cluster.hold(*node)).collect();
        let blocked = self.blocked_directions(cluster, nodes);
        blocked.iter().for_each(|(from, to)| cluster.network.cut(*from, *to));
        for &node in nodes {
            match self {
                Self::Terminate => cluster.nodes[node].machine.terminate(),
                Self::WipedDisk => cluster.replace(node),
                Self::Kill | Self::PowerLoss { .. } => cluster.kill(node),
                _ => unreachable!("{self:?} does not stop a process"),
            }
            if let Self::PowerLoss { is_torn } = self {
                let fate = if *is_torn { Fate::Torn(cluster.history.new_value()) } else { Fate::Lost };
                cluster.nodes[node].machine.disk.lose_power(fate);
            }
        }
        while nodes.iter().any(|node| cluster.is_running(*node)) {
            sleep(POLL).await;
        }
        sleep(duration).await;
        if matches!(self, Self::PowerLoss { .. }) {
            nodes.iter().for_each(|node| cluster.network.reset_connections(*node));
        }
        blocked.iter().for_each(|(from, to)| cluster.network.heal(*from, *to));
    }

    /// Turns a lasting condition of the machines on or off.
    fn set(&self, cluster: &Cluster, nodes: &[usize], is_on: bool) {
        let sign: i32 = if is_on { 1 } else { -1 };
        let count = |faults: &Cell<u32>| faults.update(|count| count.strict_add_signed(sign));
        for machine in nodes.iter().map(|node| &cluster.nodes[*node].machine) {
            let (disk, mut throttles) = (&machine.disk.state, cluster.network.throttles.borrow_mut());
            match *self {
                Self::RefuseConnections => cluster.network.refuse_connections(machine.index, is_on),
                Self::Pause => count(&machine.pauses),
                Self::Suspend => count(&machine.suspends),
                Self::FullDisk if is_on => _ = disk.full.fetch_add(1, Relaxed),
                Self::FullDisk => _ = disk.full.fetch_sub(1, Relaxed),
                Self::SmallDisk { free_bytes } => disk.set_free_bytes(is_on.then_some(free_bytes)),
                Self::HungDisk => _ = disk.hangs.fetch_add(sign, Relaxed),
                Self::SlowStart => _ = disk.slow_loads.fetch_add(sign, Relaxed),
                Self::SlowDisk { latency_ms } if is_on => _ = disk.latency_ms.fetch_add(latency_ms, Relaxed),
                Self::SlowDisk { latency_ms } => _ = disk.latency_ms.fetch_sub(latency_ms, Relaxed),
                Self::SlowLinks { delay_ms, bytes_per_s } if is_on => {
                    throttles.insert(
                        machine.index,
                        Throttle { delay: Duration::from_millis(delay_ms), bytes_per_s },
                    );
                }
                Self::SlowLinks { .. } => _ = throttles.remove(&machine.index),
                Self::ClockJump { by_ms } => {
                    cluster.calm.has_clock_jumped.set(true);
                    machine.clocks.jump(by_ms * i64::from(sign));
                }
                // `blocked_directions` gives these their effect.
                Self::Cut | Self::OneWayCut { .. } | Self::BridgeCut(_) => {}
                // `inject` does not call this function for these.
                Self::Kill
                | Self::PowerLoss { .. }
                | Self::Terminate
                | Self::WipedDisk
                | Self::FlippedBit { .. }
                | Self::DropConnections => {}
            }
        }
    }

    /// The pairs of sender and receiver between which no data flows.
    fn blocked_directions(&self, cluster: &Cluster, nodes: &[usize]) -> Vec<(usize, usize)> {
        let mut others: Vec<usize> = (0..cluster.nodes.len()).filter(|node| !nodes.contains(node)).collect();
        let (is_outbound, is_inbound) = match *self {
            Self::Cut | Self::Suspend | Self::PowerLoss { .. } => (true, true),
            Self::OneWayCut { is_inbound } => (!is_inbound, is_inbound),
            Self::BridgeCut(position) => {
                let members: Vec<usize> =
                    others.iter().copied().filter(|node| cluster.is_member(*node)).collect();
                others.retain(|node| members.is_empty() || *node != members[position % members.len()]);
                (true, true)
            }
            Self::Kill
            | Self::Terminate
            | Self::Pause
            | Self::DropConnections
            | Self::RefuseConnections
            | Self::SlowLinks { .. }
            | Self::FullDisk
            | Self::SmallDisk { .. }
            | Self::SlowDisk { .. }
            | Self::ClockJump { .. }
            | Self::HungDisk
            | Self::SlowStart
            | Self::FlippedBit { .. }
            | Self::WipedDisk => (false, false),
        };
        let pairs = nodes.iter().flat_map(|node| others.iter().map(move |other| (*node, *other)));
        let directions = pairs.flat_map(|(node, other)| {
            [is_outbound.then_some((node, other)), is_inbound.then_some((other, node))]
        });
        directions.flatten().collect()
    }
}

/// Injects a [`Fault::FlippedBit`], unless the node has one already.
async fn flip_bit(cluster: &Rc<Cluster>, node: usize, seed: u64, duration: Duration) {
    let (state, random) = (&cluster.nodes[node], &mut Random::from_state(seed));
    if !cluster.is_ready(node) || state.flipped_bit.borrow().is_some() {
        return;
    }
    let Some(bit) = state.machine.disk.flip_bit(random) else { return };
    note(&machine::name(node), format_args!("a bit has flipped in {bit}"));
    state.flipped_bit.replace(Some(bit));
    sleep(duration).await;
    if random.chance(50) {
        cluster.terminate(node).await;
    } else {
        cluster.kill(node);
    }
    let found = state.flipped_bit.borrow().clone();
    if let Some(bit) = found {
        catch_up::check_after_damage(cluster, node, &bit).await;
    }
    state.flipped_bit.take();
}
