//! Three replicas and the links between them, which tests can cut.

use std::collections::HashSet;
use std::pin::Pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::thread::ThreadId;
use std::time::Duration;

use mnemon_disc::testing::FaultyDisc;
use mnemon_replica::{GroupDirectory, Links, Member, MemberId, RaftReplica, Setup, Timing, TransferError};
use mnemon_store::{Clock, GroupId, Replica, Store, StoreConfig, SystemClock};
use mnemon_table::Catalog;
use mnemon_testkit::TableState;
use parking_lot::{Mutex, MutexGuard};

pub(crate) const MEMBERS: [u64; 3] = [1, 2, 3];
/// How long anything may take on a busy machine.
const PATIENCE_MS: u64 = 60_000;

#[derive(Default)]
struct Network {
    members: [OnceLock<Weak<RaftReplica>>; MEMBERS.len()],
    /// The member whose frames are lost; 0: none.
    cut_off: AtomicU64,
    /// Snapshot transfers block while a test holds this lock.
    snapshot_gate: Mutex<()>,
    /// The threads that have sent parts: one for each snapshot.
    snapshot_senders: Mutex<HashSet<ThreadId>>,
}

/// One member's outgoing links.
struct TestLinks {
    from: MemberId,
    network: Arc<Network>,
}

impl TestLinks {
    fn reach(&self, to: MemberId) -> Option<Arc<RaftReplica>> {
        let cut_off = self.network.cut_off.load(Ordering::SeqCst);
        let member = self.network.members[to.0 as usize - 1].get().and_then(Weak::upgrade);
        member.filter(|_| cut_off != self.from.0 && cut_off != to.0)
    }
}

impl Links for TestLinks {
    fn group(&self) -> GroupId {
        GroupId::MAIN
    }

    fn send(&self, to: MemberId, frame: Vec<u8>) {
        if let Some(member) = self.reach(to) {
            member.receive(self.from, &frame);
        }
    }

    fn send_part(&self, to: MemberId, part: Vec<u8>) -> Result<(), TransferError> {
        let member = self.reach(to).ok_or_else(|| TransferError::Link("it is cut off".to_owned()))?;
        self.network.snapshot_senders.lock().insert(std::thread::current().id());
        drop(self.network.snapshot_gate.lock());
        member.receive_part(self.from, &part).map_err(|cause| TransferError::Rejected(cause.to_string()))
    }

    fn has_caught_up(
        &self,
        _member: MemberId,
        _within: Duration,
    ) -> Pin<Box<dyn Future<Output = bool> + Send>> {
        Box::pin(std::future::ready(true))
    }

    fn unreachable_ms(&self, member: MemberId) -> Option<u64> {
        self.reach(member).is_none().then_some(0)
    }

    fn members_changed(&self, _members: &[Member]) {}
}

fn member(number: u64) -> Member {
    Member {
        number: MemberId(number),
        node: u128::from(number),
        name: format!("n{number}"),
        address: String::new(),
    }
}

/// Starts replica `number` of a group that is founded by `MEMBERS`.
fn start(network: &Arc<Network>, in_ram: bool, config: StoreConfig, number: u64) -> Arc<RaftReplica> {
    let store = Store::new(config);
    let mut directory = GroupDirectory::on(Arc::new(FaultyDisc::new()), || [number as u8; 16]).unwrap();
    directory.found((1, GroupId::MAIN), MemberId(number), &MEMBERS.map(member), &store).unwrap();
    let links = Arc::new(TestLinks { from: MemberId(number), network: network.clone() });
    let timing = Timing { tick: Duration::from_millis(5), snapshot_bytes: 64 << 10, ..Timing::default() };
    let opening =
        RaftReplica::open(directory, Setup { store, links, watcher: None, clock: None, timing, in_ram })
            .unwrap();
    let copy = opening.member().clone();
    network.members[number as usize - 1].set(Arc::downgrade(&copy)).unwrap();
    opening.start().unwrap();
    copy
}

/// A replica group, with a catalog on its first replica.
pub(crate) struct Group {
    pub(crate) catalog: Arc<Catalog>,
    pub(crate) copies: Vec<Arc<RaftReplica>>,
    network: Arc<Network>,
    /// Runs the tasks of a group in RAM.
    _runtime: tokio::runtime::Runtime,
}

impl Group {
    pub(crate) fn start(in_ram: bool) -> Self {
        let runtime = tokio::runtime::Builder::new_multi_thread().enable_time().build().unwrap();
        let _entered = runtime.enter();
        let network = Arc::new(Network::default());
        let mut copies = Vec::new();
        let mut start = |config, number| {
            let copy = start(&network, in_ram, config, number);
            copies.push(copy.clone());
            copy
        };
        let config = || StoreConfig::new(Box::new(SystemClock));
        let catalog = Catalog::with_replica(config(), |config| start(config, 1));
        // Replicas may use different hash seeds and shard counts.
        start(StoreConfig { shards: 3, ..config() }, 2);
        start(StoreConfig { shards: 64, ..config() }, 3);
        Self { catalog: Arc::new(catalog), copies, network, _runtime: runtime }
    }

    /// Cuts a member off from the others. 0 reconnects all.
    pub(crate) fn cut_off(&self, member: MemberId) {
        self.network.cut_off.store(member.0, Ordering::SeqCst);
    }

    /// Blocks snapshot transfers until the returned guard is dropped.
    pub(crate) fn hold_snapshots(&self) -> MutexGuard<'_, ()> {
        self.network.snapshot_gate.lock()
    }

    /// The number of snapshot transfers started.
    pub(crate) fn snapshots_sent(&self) -> usize {
        self.network.snapshot_senders.lock().len()
    }

    /// Waits until all copies have applied the same entries, and compares them.
    pub(crate) fn assert_equal(&self) {
        let applied = || self.copies.iter().map(|copy| copy.applied()).collect::<Vec<_>>();
        wait_until(|| applied().windows(2).all(|pair| pair[0] == pair[1]), || format!("{:?}", applied()));
        let store = self.copies[0].store();
        assert!(!store.copies().is_empty(), "there are tables to compare");
        for other in &self.copies[1..] {
            assert_eq!(store.clock(), other.store().clock());
            for copy in store.copies() {
                let state = TableState::of(store, &copy);
                state.check_indexes().unwrap();
                let theirs = other.store().copy(copy.id()).unwrap();
                assert_eq!(state.difference(&TableState::of(other.store(), &theirs)), None);
            }
        }
    }
}

/// # Panics
/// If the condition is not met in time.
pub(crate) fn wait_until(condition: impl Fn() -> bool, state: impl Fn() -> String) {
    let began_ms = SystemClock.now_ms();
    while !condition() {
        assert!(SystemClock.now_ms() < began_ms + PATIENCE_MS, "this does not change: {}", state());
        std::thread::yield_now();
    }
}
