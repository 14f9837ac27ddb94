//! A simulated machine: a disk, clocks, a kernel and at most one process.
//!
//! The kernel is a `turmoil` host, and carries the process's connections (`network.rs`). The process has a
//! separate tokio runtime (`process.rs`), because `turmoil` cannot pause a host, and because a real kernel
//! keeps accepting connections and buffering data for a paused process.

pub(crate) mod clock;
pub(crate) mod disk;
mod fiber;
pub(crate) mod network;
mod process;
pub(crate) mod socket;

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::{Arc, Weak};
use std::time::Duration;

use clock::Clocks;
use disk::Disk;
use network::Network;
use process::Process;
use tokio::sync::oneshot;

use crate::client::embedded::ProgramSlot;
use crate::node::{self, Exit, Launch};

/// One machine of the cluster.
pub(crate) struct Machine {
    pub(crate) index: usize,
    pub(crate) disk: Rc<Disk>,
    pub(crate) clocks: Arc<Clocks>,
    pub(crate) program: ProgramSlot,
    network: Rc<Network>,
    process: RefCell<Option<Process>>,
    /// Asks the process to shut down.
    terminate: Cell<Option<oneshot::Sender<()>>>,
    /// The number of faults that are pausing the process.
    pub(crate) pauses: Cell<u32>,
    /// The number of faults that are suspending the machine.
    pub(crate) suspends: Cell<u32>,
}

/// The host name of a machine, which is also the name of its node.
pub(crate) fn name(index: usize) -> String {
    format!("n{}", index + 1)
}

impl Machine {
    pub(crate) fn new(index: usize, network: Rc<Network>, disk: Disk) -> Self {
        Self {
            index,
            disk: Rc::new(disk),
            clocks: Arc::default(),
            program: Arc::default(),
            network,
            process: RefCell::default(),
            terminate: Cell::default(),
            pauses: Cell::default(),
            suspends: Cell::default(),
        }
    }

    pub(crate) fn is_running(&self) -> bool {
        self.process.borrow().is_some()
    }

    /// Whether the node has a replica that refuses writes because the table is being replaced.
    pub(crate) fn has_fenced_table(&self) -> bool {
        self.program.lock().upgrade().is_some_and(|program| program.has_fenced_table())
    }

    /// Whether the node knows that a table is moving.
    pub(crate) fn is_moving(&self, table: &str) -> bool {
        self.program.lock().upgrade().is_some_and(|program| program.is_moving(table))
    }

    /// Whether the process is running, and neither paused nor suspended.
    pub(crate) fn is_executing(&self) -> bool {
        self.is_running() && self.pauses.get() == 0 && self.suspends.get() == 0
    }

    /// Starts the node's process.
    pub(crate) fn start(&self, launch: Launch) {
        let (terminate, terminated) = oneshot::channel();
        self.terminate.set(Some(terminate));
        let main = node::main(launch, self.clocks.clone(), self.program.clone(), terminated);
        let process = Process::start(self.index, self.network.clone(), &self.disk, &self.clocks, main);
        *self.process.borrow_mut() = Some(process);
    }

    /// Runs `work` as a task of the process. Returns `None` if there is no process, or if it ends first.
    pub(crate) async fn execute<F>(&self, work: F) -> Option<F::Output>
    where
        F: Future + Send + 'static,
        F::Output: Send + 'static,
    {
        let (task, mut lifetime) = self.process.borrow().as_ref()?.spawn(work);
        tokio::select! {
            biased;
            output = task => output.ok(),
            _ = lifetime.changed() => None,
        }
    }

    /// Sends the equivalent of SIGTERM.
    pub(crate) fn terminate(&self) {
        if let Some(terminate) = self.terminate.take() {
            // The send fails if the node is already stopping.
            let _ = terminate.send(());
        }
    }

    /// Ends the process like SIGKILL. The kernel closes its sockets, and keeps its unsynced writes.
    pub(crate) fn kill(&self) {
        if let Some(process) = self.process.take() {
            process.abandon();
            *self.program.lock() = Weak::new();
            self.network.close_sockets(self.index);
            self.disk.unlock_all();
        }
    }

    /// Lets `tick` pass. Returns the reason if the process has exited; the caller must then [`kill`](Self::kill)
    /// what remains of it.
    pub(crate) fn run(&self, tick: Duration) -> Option<Exit> {
        let mut process = self.process.borrow_mut();
        let process = process.as_mut()?;
        if self.suspends.get() > 0 {
            self.clocks.skip(tick);
        } else if self.pauses.get() > 0 {
            process.fall_behind(tick);
        } else {
            return process.run(tick);
        }
        None
    }
}
