//! Writers that run until the node is killed and track which writes were acknowledged.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::thread::{JoinHandle, spawn};
use std::time::Duration;

use super::RandomSource;
use super::world::{World, commands};

const DEADLINE: Duration = Duration::from_secs(30);

/// A client without a timeout. A socket timeout would interrupt a read whenever the process is paused, which
/// this client treats as an error.
pub(crate) fn connect(address: SocketAddr) -> redis::RedisResult<redis::Connection> {
    redis::Client::open(format!("redis://127.0.0.1:{}/", address.port()))?.get_connection()
}

/// A writer's expected state after the node has stopped.
#[derive(Clone, Debug, Default)]
pub(crate) struct Known {
    /// Steps that were acknowledged.
    pub(crate) acknowledged: u64,
    /// Steps that were sent.
    pub(crate) sent: u64,
    /// The state after the acknowledged steps.
    pub(crate) world: World,
}

impl Known {
    /// The possible states: the acknowledged steps, plus any prefix of the steps in flight.
    pub(crate) fn possible(&self) -> Vec<(u64, World)> {
        let mut all = vec![(self.acknowledged, self.world.clone())];
        for n in self.acknowledged..self.sent {
            let mut next = self.world_after(&all);
            next.advance(n);
            all.push((n + 1, next));
        }
        all
    }

    fn world_after(&self, all: &[(u64, World)]) -> World {
        all.last().map_or_else(World::default, |(_, world)| world.clone())
    }
}

/// The running writers.
pub(crate) struct Load {
    writers: Vec<JoinHandle<Known>>,
    late: JoinHandle<(u64, u64)>,
    mover: JoinHandle<()>,
    acknowledged: Receiver<()>,
}

/// The possible storage of the table `rows`, which changes while it is being written.
#[derive(Default)]
pub(crate) struct Moves {
    /// The table may be in RAM only, so a crash loses either all its rows or none.
    pub(crate) may_be_in_ram: AtomicBool,
    /// Moves that were acknowledged.
    pub(crate) done: AtomicU64,
}

impl Load {
    /// Starts the writers: one for each expected state, one that writes sequential records to a table with
    /// delayed syncs, and one that moves a table between storage types.
    pub(crate) fn start(
        address: SocketAddr,
        known: Vec<Known>,
        moves: &Arc<Moves>,
        rng: RandomSource,
    ) -> Self {
        // Notifications may be dropped when the channel is full, because the caller needs no more.
        let (ack_sender, acknowledged) = sync_channel(1 << 16);
        let write = |(writer, known): (usize, Known)| {
            let ack_sender = ack_sender.clone();
            spawn(move || write(address, writer as u64, known, &ack_sender))
        };
        let writers = known.into_iter().enumerate().map(write).collect();
        let moves = moves.clone();
        let mover = spawn(move || move_rows(address, &moves, rng));
        Self { writers, late: spawn(move || write_late(address)), mover, acknowledged }
    }

    /// Waits until this many steps have been acknowledged.
    pub(crate) fn wait_for(&self, steps: usize) {
        for step in 0..steps {
            self.acknowledged.recv_timeout(DEADLINE).unwrap_or_else(|cause| panic!("step {step}: {cause}"));
        }
    }

    /// Returns the writers' expected states, and the acknowledged and sent counts of the table with delayed
    /// syncs. The node must have stopped.
    pub(crate) fn end(self) -> (Vec<Known>, (u64, u64)) {
        let known = self.writers.into_iter().map(|writer| writer.join().expect("a writer ends")).collect();
        self.mover.join().expect("the mover ends");
        (known, self.late.join().expect("the late writer ends"))
    }
}

fn write(address: SocketAddr, writer: u64, mut known: Known, ack_sender: &SyncSender<()>) -> Known {
    let Ok(mut client) = connect(address) else { return known };
    loop {
        let n = known.acknowledged;
        known.sent = n + 1;
        match commands(writer, n).run(&mut client) {
            Ok(()) => {}
            Err(error) if error.is_io_error() || error.is_connection_dropped() => return known,
            // The table is moving, so nothing was applied.
            Err(error) if is_moving(&error) => continue,
            Err(error) => panic!("writer {writer}, step {n}: {error}"),
        }
        known.acknowledged = n + 1;
        known.world.advance(n);
        // A full channel already holds enough notifications.
        let _ = ack_sender.try_send(());
    }
}

fn write_late(address: SocketAddr) -> (u64, u64) {
    const AT_ONCE: u64 = 20;
    let Ok(mut client) = connect(address) else { return (0, 0) };
    let mut acknowledged = 0;
    loop {
        let mut batch = redis::pipe();
        for n in acknowledged..acknowledged + AT_ONCE {
            batch.cmd("T.WRITE").arg("late").arg(format!("[{n},{n}]"));
        }
        if batch.query::<redis::Value>(&mut client).is_err() {
            return (acknowledged, acknowledged + AT_ONCE);
        }
        acknowledged += AT_ONCE;
    }
}

fn is_moving(error: &redis::RedisError) -> bool {
    matches!(error.code(), Some("NOTABLE" | "TRYAGAIN"))
}

/// Moves a table between `ram`, `disc` and `disc_only`.
fn move_rows(address: SocketAddr, moves: &Moves, mut rng: RandomSource) {
    /// Commands between two moves, so that the writers make progress.
    const BETWEEN: u64 = 60;
    let Ok(mut client) = connect(address) else { return };
    loop {
        for _ in 0..rng.below(BETWEEN) {
            if redis::cmd("DBSIZE").query::<u64>(&mut client).is_err() {
                return;
            }
        }
        let to = ["disc", "disc_only", "disc", "disc_only", "ram"][rng.below(5) as usize];
        if to == "ram" {
            moves.may_be_in_ram.store(true, Ordering::SeqCst);
        }
        let mut storage = redis::cmd("T.STORAGE");
        storage.arg("rows").arg(to);
        if to != "ram" {
            storage.arg("DURABILITY").arg("commit");
        }
        match storage.query::<()>(&mut client) {
            Ok(()) => {
                moves.may_be_in_ram.store(to == "ram", Ordering::SeqCst);
                moves.done.fetch_add(1, Ordering::SeqCst);
            }
            Err(error) if error.is_io_error() || error.is_connection_dropped() => return,
            Err(error) => panic!("the move to {to}: {error}"),
        }
    }
}
