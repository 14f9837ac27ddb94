//! A simulated node: its disk and its running member.

use std::collections::HashMap;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use mnemon_control::FormatLevel;
use mnemon_disc::LogConfig;
use mnemon_disc::log::{Committer, Preparer};
use mnemon_disc::testing::{Fate, FaultyDisc, MemoryTrees};
use mnemon_disc::time::ManualMonotonicClock;
use mnemon_platform::channel::Receiver;
use mnemon_store::call::{Leader, Ran};
use mnemon_store::{GroupId, ManualClock, Replica, Store, StoreConfig};
use parking_lot::Mutex;
use tokio::sync::oneshot::Receiver as Awaited;

use super::{ELECTION_TICKS, TICK_MS};
use crate::catch_up::SnapshotOffer;
use crate::directory::{GroupDirectory, Membership};
use crate::engine::{Engine, Input, Links};
use crate::error::TransferError;
use crate::members::{Member, MemberId};
use crate::opening::Setup;
use crate::proposals::Answer;
use crate::raft_replica::RaftReplica;
use crate::snapshots::Job;
use crate::timing::Timing;

pub(super) const SNAPSHOT_BYTES: u64 = 8 << 10;

pub(super) type Frames = Arc<Mutex<Vec<(MemberId, MemberId, Vec<u8>)>>>;
pub(super) type Present = Arc<Mutex<HashMap<MemberId, Arc<RaftReplica>>>>;

pub(super) struct TestLinks {
    pub(super) from: MemberId,
    pub(super) frames: Frames,
    pub(super) present: Present,
    /// Whether urgent frames are delivered immediately instead of being queued with the others.
    pub(super) has_urgent_link: AtomicBool,
    /// The members that the engine has last reported.
    pub(super) members: Mutex<Vec<Member>>,
    /// The number of snapshots offered.
    pub(super) offers: AtomicU64,
}

impl TestLinks {
    fn receiver(&self, member: MemberId) -> Result<Arc<RaftReplica>, TransferError> {
        self.present
            .lock()
            .get(&member)
            .cloned()
            .ok_or_else(|| TransferError::Link("it is not there".to_owned()))
    }
}

impl Links for TestLinks {
    fn group(&self) -> GroupId {
        GroupId::MAIN
    }

    fn send(&self, to: MemberId, frame: Vec<u8>) {
        self.frames.lock().push((self.from, to, frame));
    }

    fn send_urgent(&self, to: MemberId, frame: Vec<u8>) {
        if !self.has_urgent_link.load(Ordering::Relaxed) {
            self.send(to, frame);
        } else if let Some(receiver) = self.present.lock().get(&to) {
            receiver.receive(self.from, &frame);
        }
    }

    fn format_level(&self) -> Option<FormatLevel> {
        Some(FormatLevel::NEWEST)
    }

    fn offer_snapshot(&self, to: MemberId, offer: SnapshotOffer) -> Result<(), TransferError> {
        self.offers.fetch_add(1, Ordering::Relaxed);
        self.receiver(to)?.check_offer(offer).map_err(TransferError::Shortage)
    }

    fn send_part(&self, to: MemberId, part: Vec<u8>) -> Result<(), TransferError> {
        self.receiver(to)?
            .receive_part(self.from, &part)
            .map_err(|cause| TransferError::Rejected(cause.to_string()))
    }

    fn has_caught_up(
        &self,
        _member: MemberId,
        _within: Duration,
    ) -> Pin<Box<dyn Future<Output = bool> + Send>> {
        Box::pin(std::future::ready(true))
    }

    fn unreachable_ms(&self, member: MemberId) -> Option<u64> {
        self.receiver(member).is_err().then_some(0)
    }

    fn run_calls(&self, leader: &dyn Leader, calls: &[&[u8]]) -> Option<Ran> {
        Some(super::calls::run(self.receiver(self.from).ok()?.store(), leader, calls))
    }

    fn members_changed(&self, members: &[Member]) {
        *self.members.lock() = members.to_vec();
    }
}

/// A running member, with the workers that would normally be threads.
pub(super) struct Running {
    pub(super) raft_replica: Arc<RaftReplica>,
    pub(super) engine: Engine,
    pub(super) inbox: Receiver<Input>,
    pub(super) committer: Committer,
    pub(super) preparer: Preparer,
    pub(super) jobs: Vec<Job>,
    pub(super) exit: Arc<TestLinks>,
}

impl Running {
    /// Runs the pending disk work.
    pub(super) fn sync(&mut self) {
        if let Err(cause) = self.preparer.step() {
            assert!(cause.is_full(), "{cause}");
        }
        self.committer.step().unwrap();
    }

    pub(super) fn tick(&mut self) {
        if !self.engine.is_asleep() {
            self.engine.tick().unwrap();
        }
    }

    pub(super) fn work(&mut self) {
        for input in self.inbox.try_iter() {
            self.engine.take(input).unwrap();
        }
        self.engine.work().unwrap();
        self.jobs.append(&mut self.engine.jobs);
    }

    /// Completes one of the engine's background jobs.
    pub(super) fn finish_job(&mut self) {
        if let Some(job) = self.jobs.pop() {
            let done = job.run(self.raft_replica.store(), &*self.exit);
            self.engine.done(done);
        }
    }
}

pub(super) struct Node {
    /// Its directory's ID, which changes whenever the node is wiped.
    pub(super) identity: u64,
    /// How many members the group began with.
    founders: u64,
    /// Its member ID, or 0 if it is not a member yet.
    pub(super) number: MemberId,
    pub(super) disc: FaultyDisc,
    /// The rows of a disk-only replica. Every second node has one.
    trees: Option<MemoryTrees>,
    pub(super) running: Option<Running>,
    pub(super) part: (u64, bool),
    /// Completes when a quorum has confirmed this member's removal.
    pub(super) removal_confirmed: Option<Awaited<Answer>>,
}

pub(super) fn uuid(identity: u64) -> [u8; 16] {
    [u8::try_from(identity).unwrap(); 16]
}

pub(super) fn member(identity: u64) -> Member {
    let node = u128::from_be_bytes(mnemon_disc::NodeId::from_random(uuid(identity)).0);
    Member { number: MemberId(identity), node, name: format!("n{identity}"), address: String::new() }
}

impl Node {
    pub(super) fn new(identity: u64, founders: u64) -> Self {
        let number = if identity <= founders { identity } else { 0 };
        Self {
            identity,
            founders,
            number: MemberId(number),
            disc: FaultyDisc::new(),
            trees: identity.is_multiple_of(2).then(MemoryTrees::default),
            running: None,
            part: (0, false),
            removal_confirmed: None,
        }
    }

    pub(super) fn start(&mut self, frames: &Frames, present: &Present, clock: &Arc<ManualClock>) {
        let config = StoreConfig { shards: 4, ..StoreConfig::new(Box::new(clock.clone())) };
        let store = match &self.trees {
            Some(trees) => Store::disc_only(config, Arc::new(trees.clone()), Arc::new(1 << 10)),
            None => Store::new(config),
        };
        let mut directory = GroupDirectory::on(Arc::new(self.disc.clone()), || uuid(self.identity)).unwrap();
        if directory.membership().is_none() {
            if self.identity <= self.founders {
                let founders: Vec<_> = (1..=self.founders).map(member).collect();
                directory.found((1, GroupId::MAIN), self.number, &founders, &store).unwrap();
            } else {
                directory.join(Membership { cluster: 1, member: self.number }, &[], &store).unwrap();
            }
        }
        let exit = Arc::new(TestLinks {
            from: self.number,
            frames: frames.clone(),
            present: present.clone(),
            has_urgent_link: AtomicBool::new(false),
            members: Mutex::default(),
            offers: AtomicU64::new(0),
        });
        let timing = Timing {
            tick: Duration::from_millis(TICK_MS),
            election_ticks: ELECTION_TICKS,
            request_timeout: Duration::from_secs(1_000_000),
            snapshot_bytes: SNAPSHOT_BYTES,
            busy_poll: Duration::ZERO,
        };
        let setup = Setup { store, links: exit.clone(), watcher: None, clock: None, timing, in_ram: false };
        let config = LogConfig { segment_bytes: 16 << 10, ..LogConfig::default() };
        let log = (config, Box::new(ManualMonotonicClock::default()) as Box<_>);
        let mut opening = RaftReplica::open_with(directory, setup, log).unwrap();
        opening.engine.load().unwrap();
        opening.engine.replay().unwrap();
        let raft_replica = opening.member().clone();
        let opened = opening.opened.unwrap();
        present.lock().insert(self.number, raft_replica.clone());
        self.running = Some(Running {
            raft_replica,
            engine: opening.engine,
            inbox: opening.inputs,
            committer: opened.committer,
            preparer: opened.preparer,
            jobs: Vec::new(),
            exit,
        });
        self.part = (0, false);
    }

    pub(super) fn crash(&mut self, fate: Fate, present: &Present) {
        if self.running.take().is_some() {
            present.lock().remove(&self.number);
            self.disc = self.disc.restart(fate);
        }
    }
}
