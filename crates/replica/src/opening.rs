//! Opens a member from its directory and starts it.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::Waker;

use mnemon_disc::LogConfig;
use mnemon_disc::log::Opened;
use mnemon_disc::time::{MonotonicClock, SystemMonotonicClock};
use mnemon_platform::channel::Receiver;
use mnemon_store::{SchemaWatcher, Store};
use parking_lot::Mutex;
use tokio::runtime::Handle;

use crate::clock::GroupClock;
use crate::directory::{GroupDirectory, Membership, place};
use crate::engine::{
    Driver, Engine, EngineContext, Failure, Inbox, Input, Links, load_at_start, publish_at_start,
};
use crate::error::GroupError;
use crate::journal::Journal;
use crate::log::MemoryLog;
use crate::member::Member;
use crate::quarantine::KnownDamage;
use crate::raft_replica::{RaftReplica, Running};
use crate::shared::Shared;
use crate::timing::Timing;
use crate::transfer::SnapshotReceiver;

/// A member that is open but not yet started.
pub struct Opening {
    raft_replica: Arc<RaftReplica>,
    pub(crate) engine: Engine,
    /// The log, unless the group is in RAM.
    pub(crate) opened: Option<Opened>,
    pub(crate) inputs: Receiver<Input>,
    is_loaded: bool,
}

/// A member's dependencies and settings.
pub struct Setup {
    /// An empty store. The tables are loaded from the directory.
    pub store: Store,
    /// The transport to the other members.
    pub links: Arc<dyn Links>,
    /// Notified when tables are created, changed or dropped.
    pub watcher: Option<Arc<dyn SchemaWatcher>>,
    /// The store's clock, if it should follow the leader's time.
    pub clock: Option<Arc<GroupClock>>,
    /// Timeouts and intervals.
    pub timing: Timing,
    /// Whether the rows and the log are in RAM only. If so, the directory must be new, because a stopped RAM
    /// member never rejoins.
    pub in_ram: bool,
}

impl RaftReplica {
    /// Opens a member's directory and reads its log. Call [`Opening::start`] to run the member. Blocks.
    ///
    /// # Errors
    /// `NotMember`, `Damaged`, `Disc`.
    pub fn open(directory: GroupDirectory, setup: Setup) -> Result<Opening, GroupError> {
        let log: (LogConfig, Box<dyn MonotonicClock>) =
            (LogConfig::default(), Box::new(SystemMonotonicClock::new()));
        Self::open_with(directory, setup, log)
    }

    pub(crate) fn open_with(
        directory: GroupDirectory,
        setup: Setup,
        (config, monotonic_clock): (LogConfig, Box<dyn MonotonicClock>),
    ) -> Result<Opening, GroupError> {
        let Setup { store, links, watcher, clock, timing, in_ram } = setup;
        let (directory, base) = directory.into_parts()?;
        let membership = Membership { cluster: base.cluster, member: base.own };
        let arrivals = Arc::new(Mutex::new(SnapshotReceiver::new(place(&directory))));
        let (journal, opened, log) = if in_ram {
            (Journal::in_ram(directory), None, MemoryLog::new(base.mark(), base.hard))
        } else {
            let (journal, opened, log) = Journal::open(directory, &base, config, monotonic_clock, &timing)?;
            (journal, Some(opened), log)
        };
        let member = Member::new(base.own, log, timing.election_ticks)?;
        let shared = Arc::new(Shared::new(store, base.own));
        if let Some(opened) = &opened {
            shared.statistics.log.get_or_init(|| opened.log.counters());
        }
        let (inbox, inputs) = Inbox::new();
        let context = EngineContext {
            shared: shared.clone(),
            links: links.clone(),
            arrivals: arrivals.clone(),
            watcher,
            clock,
            waker: Waker::from(inbox.clone()),
            timing,
        };
        *shared.last.lock() = member.log().last_entry();
        let engine = Engine::new(member, journal, base, context);
        let raft_replica = Arc::new(Self {
            membership,
            shared,
            links,
            inbox,
            is_in_ram: in_ram,
            arrivals: Arc::downgrade(&arrivals),
            running: Mutex::default(),
        });
        Ok(Opening { raft_replica, engine, opened, inputs, is_loaded: false })
    }
}

impl Opening {
    /// The member, for callers that must register it before it starts.
    #[must_use]
    pub fn member(&self) -> &Arc<RaftReplica> {
        &self.raft_replica
    }

    /// Loads the tables, but does not report them to the watcher yet. Blocks.
    ///
    /// # Errors
    /// `Damaged` if a file is damaged. The only member of a group loads its other tables instead.
    pub fn load(mut self, known: &KnownDamage) -> Result<Self, GroupError> {
        if !std::mem::replace(&mut self.is_loaded, true) {
            load_at_start(&mut self.engine, known)?;
        }
        Ok(self)
    }

    /// Whether the log has ended with an incomplete record. A crash leaves one, but so does damage to the last record.
    #[must_use]
    pub fn has_torn_log(&self) -> bool {
        self.opened.as_ref().is_some_and(|opened| opened.found.torn.is_some())
    }

    /// [Loads](Self::load) the tables if necessary, and starts the member on its own thread, and on a task of
    /// the runtime of its links, if there is one. Blocks while the tables load.
    ///
    /// # Errors
    /// `Disc` or `Thread` if a thread cannot be spawned; `Damaged` if the tables cannot be loaded.
    pub fn start(self) -> Result<(), GroupError> {
        let Self { raft_replica, engine, opened, inputs, .. } = self.load(&KnownDamage::new())?;
        let group = raft_replica.links.group();
        publish_at_start(&engine);
        let mut workers = None;
        if let Some(opened) = opened {
            let (_, started, found) = opened.start()?;
            workers = Some(started);
            if let Some(torn) = &found.torn {
                let (file, offset) = (&torn.file, torn.offset);
                tracing::warn!(group = group.0, %file, offset, "truncated an incomplete write that a crash left at the end of the Raft log");
            }
        }
        let (driver, shared) = (Driver::new(engine, raft_replica.inbox.clone()), raft_replica.shared.clone());
        let runtime = raft_replica.links.runtime().or_else(|| Handle::try_current().ok());
        let runtime = runtime.filter(|_| !shared.store.is_disc_only());
        let engine = mnemon_platform::thread::spawn("group-main", move || {
            let failure = driver.run_thread(&inputs, runtime);
            if let Some(Failure { cause, is_damage }) = &failure {
                shared.is_damaged.store(*is_damage, Ordering::SeqCst);
                tracing::error!(
                    group = group.0,
                    cause,
                    "this node's copy of the cluster's tables failed and is closing"
                );
            }
            shared.close(failure.map(|failure| failure.cause));
            shared.store.stop_flushes_and_compactions();
        });
        let engine = engine.map_err(GroupError::Thread)?;
        *raft_replica.running.lock() = Some(Running { engine, workers });
        Ok(())
    }
}
