//! A node's process: a tokio runtime with paused time, which the simulator advances one tick at a time.

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use mnemon_disc::volume;
use mnemon_platform::simulation::{self, BoxFuture, Connection, Listener, Simulation};
use tokio::runtime::{Builder, Runtime};
use tokio::sync::{oneshot, watch};
use tokio::task::JoinHandle;

use super::clock::Clocks;
use super::disk::Disk;
use super::fiber;
use super::network::Network;
use crate::node::Exit;
use crate::timeline;

pub(super) struct Process {
    runtime: Runtime,
    system: Rc<System>,
    exit: oneshot::Receiver<Exit>,
    /// How long the process has been paused.
    behind: Duration,
    /// Closed when the process ends. The tasks of an abandoned runtime cannot report its end.
    lifetime: watch::Sender<()>,
}

/// The system calls of a process.
struct System {
    machine: usize,
    network: Rc<Network>,
    disk: Rc<Disk>,
    clocks: Arc<Clocks>,
}

impl Process {
    pub(super) fn start(
        machine: usize,
        network: Rc<Network>,
        disk: &Rc<Disk>,
        clocks: &Arc<Clocks>,
        main: impl Future<Output = Exit> + Send + 'static,
    ) -> Self {
        let runtime = Builder::new_current_thread().enable_time().start_paused(true).build();
        let runtime = runtime.expect("a runtime without I/O needs no resources");
        let entered = runtime.enter();
        clocks.start(Duration::from_millis(timeline::now().ms));
        drop(entered);
        let (exited, exit) = oneshot::channel();
        runtime.spawn(async move { exited.send(main.await) });
        let system = Rc::new(System { machine, network, disk: disk.clone(), clocks: clocks.clone() });
        Self { runtime, system, exit, behind: Duration::ZERO, lifetime: watch::Sender::new(()) }
    }

    /// Adds a task. Also returns a channel that is closed when the process ends.
    pub(super) fn spawn<F>(&self, work: F) -> (JoinHandle<F::Output>, watch::Receiver<()>)
    where
        F: Future + Send + 'static,
        F::Output: Send + 'static,
    {
        (self.runtime.spawn(work), self.lifetime.subscribe())
    }

    /// Runs the process for one tick, and returns the reason if it has exited.
    pub(super) fn run(&mut self, tick: Duration) -> Option<Exit> {
        simulation::set(Some(self.system.clone()));
        volume::set(Some(self.system.disk.clone()));
        timeline::set_node(Some(self.system.machine));
        let behind = std::mem::take(&mut self.behind);
        self.runtime.block_on(async {
            if !behind.is_zero() {
                // All timers that were due during the pause fire at once.
                tokio::time::advance(behind).await;
            }
            tokio::time::sleep(tick).await;
        });
        timeline::set_node(None);
        volume::set(None);
        simulation::set(None);
        self.exit.try_recv().ok()
    }

    /// Lets one tick pass without running the process.
    pub(super) fn fall_behind(&mut self, tick: Duration) {
        self.behind += tick;
    }

    /// Ends the process without running any destructor. Its memory is leaked, which is acceptable because
    /// each run is a short-lived program.
    pub(super) fn abandon(self) {
        std::mem::forget(self.runtime);
    }
}

impl Simulation for System {
    fn thread(&self, work: Box<dyn FnOnce() + Send>) -> BoxFuture<()> {
        // Blocking work is mostly file I/O, whose duration is charged before it starts.
        let (delay, fiber) = (self.disk.latency(), fiber::Fiber::new(work));
        Box::pin(async move {
            if !delay.is_zero() {
                tokio::time::sleep(delay).await;
            }
            fiber.await;
        })
    }

    fn block_on(&self, future: Pin<&mut dyn Future<Output = ()>>) {
        fiber::block_on(future);
    }

    fn listen(&self, address: SocketAddr) -> io::Result<Arc<dyn Listener>> {
        self.network.listen(self.machine, address.port())
    }

    fn connect(&self, address: SocketAddr) -> BoxFuture<io::Result<Connection>> {
        self.network.connect(self.machine, address)
    }

    fn lookup_host(&self, name: &str) -> io::Result<Vec<SocketAddr>> {
        self.network.lookup_host(name).map(|address| vec![address])
    }

    fn since_boot(&self) -> Duration {
        self.clocks.since_boot()
    }
}
