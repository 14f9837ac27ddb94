//! A server that does what its messages say, and records their numbers.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};
use std::time::Duration;

use mnemon::otp::{ExitReason, Pid};
use mnemon::{ManualClock, Node, Record, Table};
use mnemon_servers::{BoxError, Builder, Context, Error, Permanent, Schedule, Server, Servers};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::{Semaphore, SemaphorePermit};

use crate::until;

pub(crate) const START_MS: u64 = 1_000_000;
/// The effect that waits until the world's gate is open.
pub(crate) const SLOW_EFFECT: u32 = 99;
/// The effect that acts as [`Step::Fatal`].
pub(crate) const FATAL_EFFECT: u32 = 98;
/// The effects whose success and whose permanent failure append their number.
pub(crate) const REPORTED_EFFECT: u32 = 97;
pub(crate) const DECLINED_EFFECT: u32 = 96;

#[derive(Debug, Record, Serialize, Deserialize)]
pub(crate) struct Journal {
    pub(crate) name: String,
    pub(crate) numbers: Vec<u32>,
}

#[derive(Debug, Record, Serialize, Deserialize)]
pub(crate) struct Seat {
    pub(crate) holder: u32,
    #[unique]
    pub(crate) seat: u32,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Step {
    Append(u32),
    /// Appends the minutes from the start until the message was due.
    AppendDue,
    Book {
        holder: u32,
        seat: u32,
    },
    Send(String, Vec<Step>),
    Call(String),
    Timer(String, Duration, Vec<Step>),
    Repeat(String, Duration, Vec<Step>),
    Cancel(String),
    Emit(u32),
    Delete,
    Rename(String),
    /// Fails until the world is repaired.
    Fail,
    Panic,
    /// Ends all processes of the servers, as if the program had died.
    Fatal,
    /// Unless the journal has this number, kills the process. It ends when it next waits, which is for the commit.
    KillUnless(u32),
    /// Waits until the world's gate is open.
    Wait,
    /// Reads a seat, and then waits for one permit from the gate and consumes it.
    Contend,
    /// Waits two seconds, and then fails because a table is unavailable.
    Unavailable,
}

pub(crate) struct World {
    pub(crate) is_repaired: AtomicBool,
    pub(crate) gate: Semaphore,
    pub(crate) waiting: AtomicUsize,
    pub(crate) crashes: AtomicUsize,
    /// Each run of an effect, with its ID.
    pub(crate) effects: Mutex<Vec<(u32, String)>>,
    /// The node and key of each run of a handler.
    pub(crate) places: Mutex<BTreeSet<(String, String)>>,
}

impl World {
    pub(crate) fn new() -> Arc<Self> {
        let (is_repaired, waiting, crashes, effects, places) = Default::default();
        Arc::new(Self { is_repaired, gate: Semaphore::new(0), waiting, crashes, effects, places })
    }

    fn check(&self) -> Result<(), BoxError> {
        if self.is_repaired.load(SeqCst) { Ok(()) } else { Err("it is broken".into()) }
    }
}

#[derive(Clone)]
pub(crate) struct Program {
    pub(crate) node: Node,
    pub(crate) journals: Servers<Journal>,
    pub(crate) seats: Table<Seat>,
    pub(crate) world: Arc<World>,
}

impl Server for Journal {
    type Message = Vec<Step>;
    type Reply = Vec<u32>;
    type Effect = u32;
    type Shared = Program;

    fn new(name: String) -> Self {
        Self { name, numbers: Vec::new() }
    }

    async fn handle(&mut self, steps: Vec<Step>, context: &Context<Self>) -> Result<Vec<u32>, BoxError> {
        let Program { node, journals, seats, world } = context.shared();
        world.places.lock().insert((node.name().to_owned(), self.name.clone()));
        for step in steps {
            match step {
                Step::Append(number) => self.numbers.push(number),
                Step::AppendDue => {
                    let start = std::time::UNIX_EPOCH + Duration::from_millis(START_MS);
                    self.numbers.push((context.due().duration_since(start)?.as_secs() / 60) as u32);
                }
                Step::Book { holder, seat } => {
                    context.transaction().write(seats, &Seat { holder, seat }).await?
                }
                Step::Send(to, steps) => context.send(journals, &to, steps).await?,
                Step::Call(to) => drop(journals.call(&to, Vec::new()).await?),
                Step::Timer(name, delay, steps) => context.set_timer(&name, delay, steps).await?,
                Step::Repeat(name, period, steps) => {
                    context.schedule(&name, &Schedule::every(period), steps).await?
                }
                Step::Cancel(name) => context.cancel_timer(&name).await?,
                Step::Emit(number) => context.emit(number).await?,
                Step::Delete => context.delete_state(),
                Step::Rename(name) => self.name = name,
                Step::Fail => world.check()?,
                Step::Panic => panic!("as requested"),
                Step::Fatal => context.shared().crash().await,
                Step::KillUnless(number) if self.numbers.contains(&number) => {}
                Step::KillUnless(_) => context.shared().kill("servers::Server"),
                Step::Wait => {
                    world.waiting.fetch_add(1, SeqCst);
                    drop(world.gate.acquire().await);
                }
                Step::Contend => {
                    context.transaction().get(seats, &0).await?;
                    world.waiting.fetch_add(1, SeqCst);
                    world.gate.acquire().await?.forget();
                }
                Step::Unavailable => {
                    world.waiting.fetch_add(1, SeqCst);
                    drop(tokio::time::timeout(Duration::from_secs(2), world.gate.acquire()).await);
                    return Err(mnemon::Error::Transforming(name("seats")).into());
                }
            }
        }
        Ok(self.numbers.clone())
    }

    async fn perform_and_report(
        number: u32,
        id: &str,
        program: &Program,
    ) -> Result<Option<Vec<Step>>, BoxError> {
        program.world.effects.lock().push((number, id.to_owned()));
        match number {
            SLOW_EFFECT => drop(program.world.gate.acquire().await.map(SemaphorePermit::forget)),
            FATAL_EFFECT => program.crash().await,
            DECLINED_EFFECT => return Err(Permanent::new("declined").into()),
            _ => {}
        }
        program.world.check().map(|()| (number == REPORTED_EFFECT).then(|| vec![Step::Append(number)]))
    }

    fn report_failure(number: u32, error: &str) -> Option<Vec<Step>> {
        (error == "declined").then(|| vec![Step::Append(number)])
    }
}

impl Program {
    /// Starts a node of its own, whose clock moves only when the test says so.
    pub(crate) async fn alone(
        configure: impl FnOnce(Builder<Journal>) -> Builder<Journal>,
    ) -> (Self, Arc<ManualClock>) {
        let clock = Arc::new(ManualClock::at(START_MS));
        let node = Node::builder().clock(clock.clone()).start().await.expect("the node starts");
        (Self::start(&node, &World::new(), configure).await, clock)
    }

    pub(crate) async fn start(
        node: &Node,
        world: &Arc<World>,
        configure: impl FnOnce(Builder<Journal>) -> Builder<Journal>,
    ) -> Self {
        let journals = configure(Servers::builder(node, "journals")).open().await.expect("the tables open");
        let placement =
            if node.cluster().is_standalone() { mnemon::Placement::Local } else { mnemon::Placement::All };
        let seats = node.define("seats").copies(placement).await.expect("the table opens");
        let program = Self { node: node.clone(), journals, seats, world: world.clone() };
        program.journals.serve(program.clone()).await.expect("the servers start");
        program
    }

    /// Starts the servers again, with the default settings and a new session.
    pub(crate) async fn restart(&self) -> Self {
        self.journals.stop().await;
        until("they have ended", async || self.node.system().whereis("journals.processes").is_none()).await;
        Self::start(&self.node, &self.world, |builder| builder).await
    }

    async fn crash(&self) {
        let system = self.node.system();
        system.exit(system.whereis("journals.servers").expect("they run"), ExitReason::Kill);
        for module in ["servers::Scheduler", "servers::Server", "servers::Effect"] {
            self.kill(module);
        }
        self.world.crashes.fetch_add(1, SeqCst);
        std::future::pending().await
    }

    pub(crate) async fn call(&self, key: &str, steps: impl Into<Vec<Step>>) -> Result<Vec<u32>, Error> {
        self.journals.call(key, steps.into()).await
    }

    pub(crate) async fn send(&self, key: &str, steps: impl Into<Vec<Step>>) {
        self.journals.send(key, steps.into()).await.expect("the message is stored");
    }

    /// Waits until the stored journal has these numbers.
    pub(crate) async fn until_stored(&self, key: &str, numbers: &[u32]) {
        let is_stored =
            async || matches!(self.journals.table().get(key).await, Ok(Some(of)) if of.numbers == numbers);
        until(&format!("{key} has {numbers:?}"), is_stored).await;
    }

    pub(crate) async fn rows(&self, table: &str) -> u64 {
        self.node.table::<Vec<mnemon::Term>>(table).expect("it exists").count().await.expect("it can be read")
    }

    fn processes(&self, module: &str) -> Vec<Pid> {
        let system = self.node.system();
        let runs_module = |pid: &_| system.info(*pid).is_some_and(|info| info.module == module);
        system.processes().into_iter().filter(runs_module).collect()
    }

    pub(crate) fn running_servers(&self) -> usize {
        self.processes("servers::Server").len()
    }

    pub(crate) fn kill(&self, module: &str) {
        for pid in self.processes(module) {
            self.node.system().exit(pid, ExitReason::Kill);
        }
    }

    pub(crate) fn has_alarm(&self, name: &str) -> bool {
        self.node.raised_alarms().iter().any(|alarm| alarm.name == name && alarm.subject == "journals")
    }
}

pub(crate) fn name(text: &str) -> String {
    text.to_owned()
}
