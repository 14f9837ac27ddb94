//! Model checking of races between processes.
//!
//! The kernel's files are compiled a second time here, against the locks and atomics of shuttle, whose
//! scheduler chooses the next thread at each operation. A failure prints the schedule that replays it.

#![expect(dead_code, reason = "the kernel's files are compiled whole, and only their races are tried")]
#![expect(unreachable_pub, reason = "their public items are public in the crate they belong to")]

mod sync;

/// The kernel holds the crash reports, but no file compiled here uses them.
mod crash {
    pub(crate) type Crashes = Vec<()>;
}

#[path = "../../src/error.rs"]
mod error;
#[path = "../../src/kernel.rs"]
mod kernel;
#[path = "../../src/kind.rs"]
mod kind;
#[path = "../../src/message.rs"]
mod message;
#[path = "../../src/panics.rs"]
mod panics;
#[path = "../../src/pid.rs"]
mod pid;
#[path = "../../src/process.rs"]
mod process;
#[path = "../../src/reason.rs"]
mod reason;
#[path = "../../src/registry.rs"]
mod registry;
#[path = "../../src/slot.rs"]
mod slot;
#[path = "../../src/small_map.rs"]
mod small_map;
#[path = "../../src/table.rs"]
mod table;
#[path = "../../src/timer.rs"]
mod timer;

mod groups;
mod links;
mod mailboxes;
mod monitors;
mod registries;
mod timers;

use std::collections::VecDeque;
use std::collections::hash_map::RandomState;
use std::hash::BuildHasher;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use shuttle::scheduler::{PctScheduler, RandomScheduler, Scheduler};
use shuttle::{Config, Runner};

use crate::kernel::Kernel;
use crate::kind::Role;
use crate::message::{Envelope, Message};
use crate::process::Process;
use crate::reason::ExitReason;

/// The default number of interleavings tried per race. `MNEMON_MODEL_TRIES` overrides it.
const TRIES: usize = 2_000;

/// The bug depths for probabilistic concurrency testing (PCT), tried in turn.
const DEPTHS: std::ops::RangeInclusive<usize> = 2..=3;

/// Runs a race under a random scheduler and then under PCT, which finds different bugs. `MNEMON_SEED`
/// replays a run; without it, a new seed is generated and printed.
#[expect(clippy::print_stdout, reason = "a test's output is shown when it fails")]
fn check(race: impl Fn() + Send + Sync + 'static) {
    let tries = number("MNEMON_MODEL_TRIES").map_or(TRIES, |tries| usize::try_from(tries).unwrap_or(TRIES));
    let seed = number("MNEMON_SEED").unwrap_or_else(|| RandomState::new().hash_one(0));
    println!("MNEMON_SEED={seed} MNEMON_MODEL_TRIES={tries}");
    let race = Arc::new(race);
    let run = |scheduler: Box<dyn Scheduler + Send>| {
        let race = race.clone();
        Runner::new(scheduler, Config::default()).run(move || race());
    };
    run(Box::new(RandomScheduler::new_from_seed(seed, tries)));
    for depth in DEPTHS {
        run(Box::new(PctScheduler::new_from_seed(seed, depth, tries / 2)));
    }
}

fn number(variable: &str) -> Option<u64> {
    let text = std::env::var(variable).ok()?;
    Some(text.parse().unwrap_or_else(|_| panic!("{variable}={text} is no number")))
}

/// The role of every process in a model.
const ROLE: Role = Role::new(kind::ProcessKind::Process, "model");

struct World {
    kernel: Kernel,
}

impl World {
    fn new() -> Arc<Self> {
        Arc::new(Self { kernel: Kernel::new(16) })
    }

    fn process(&self) -> Arc<Process> {
        let made = self.kernel.table.insert(|pid| Process::new(pid, None, ROLE, 2));
        made.expect("room in the table")
    }

    fn trapping(&self) -> Arc<Process> {
        let process = self.process();
        process.set_trap_exit(true);
        process
    }

    fn crash(&self, process: &Process) {
        drop(self.kernel.finish(process, &ExitReason::error("crash")));
    }
}

/// Removes and returns all messages in a mailbox.
fn drain(process: &Process) -> Vec<Message> {
    let mut local = VecDeque::new();
    let mut found = Vec::new();
    while let Poll::Ready(envelope) = process.poll_next(&mut local, &mut Context::from_waker(Waker::noop())) {
        if let Envelope::Message(message) = envelope {
            found.push(message);
        }
    }
    found
}
