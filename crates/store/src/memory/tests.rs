//! The budget on a store, with supplied memory figures.

use std::sync::atomic::AtomicUsize;

use super::*;
use crate::bits::{BitAction, BitField, BitStep, Overflow};
use crate::collection::{Collection, End, List};
use crate::group_id::GroupId;
use crate::op::ListStep;
use crate::{
    Cause, Commit, ExpireWhen, Expiry, Kind, LocalReplica, ManualClock, Replica, Store, StoreConfig, TableId,
    TableOp, TableOptions, TableReplica, When,
};

const MIB: u64 = 1 << 20;
const LIMIT: u64 = 1_000 * MIB;
const RESERVE: u64 = 8 * MIB;
const TABLE: TableId = TableId::of_group(GroupId(1), 1);

/// A process whose figures the test sets.
#[derive(Default)]
struct Process {
    free: AtomicU64,
    /// Memory that becomes free when it is released.
    freed: AtomicU64,
    rows: AtomicU64,
    reads: AtomicUsize,
}

impl MemoryGauge for Process {
    fn read(&self) -> Option<ProcessMemory> {
        self.reads.fetch_add(1, Relaxed);
        let free = self.free.load(Relaxed);
        Some(ProcessMemory { limit: LIMIT, free, held: LIMIT - free })
    }

    fn release(&self) {
        self.free.fetch_add(self.freed.swap(0, Relaxed), Relaxed);
    }
}

impl RowSource for Process {
    fn usage(&self) -> RowUsage {
        let total = self.rows.load(Relaxed);
        RowUsage { total, unevictable: total }
    }

    fn evicts(&self) -> bool {
        false
    }

    fn evict(&self, _: u64) -> bool {
        false
    }
}

struct Node {
    replica: LocalReplica,
    copy: Arc<TableReplica>,
    process: Arc<Process>,
}

impl Node {
    fn with_room(mib: u64) -> Self {
        let store = Store::new(StoreConfig::new(Box::new(ManualClock::at(10))));
        let (copy, process) =
            (store.create(TABLE, TableOptions::new(Kind::Set)).unwrap(), Arc::<Process>::default());
        store.memory.set_rows(Arc::<Process>::downgrade(&process));
        process.free.store(RESERVE + mib * MIB, Relaxed);
        store.memory.set_limits(0, RESERVE);
        store.memory.set_gauge(process.clone());
        Self { replica: LocalReplica::new(store), copy, process }
    }

    fn budget(&self) -> &Arc<MemoryBudget> {
        &self.replica.store().memory
    }

    fn set_free(&self, bytes: u64) {
        self.process.free.store(bytes, Relaxed);
        self.budget().measure();
    }

    fn writes(&self, op: &Op<'_>) -> bool {
        is_admitted(self.replica.commit_one(&self.copy, 10, op).ready().unwrap())
    }

    fn commits(&self, ops: Vec<Op<'_>>) -> bool {
        let ops = ops.into_iter().map(|op| TableOp { table: TABLE, op }).collect();
        is_admitted(self.replica.commit(&Commit { ops, time_ms: 10, ..Commit::default() }).ready().unwrap())
    }

    fn propose(&self, op: &Op<'_>, others: &[&str]) -> Result<Reservation, StoreError> {
        let others = || others.iter().map(|name| (*name).to_owned()).collect();
        admit_op(self.replica.store(), &self.copy, op, Replication::Raft(&others))
    }
}

fn is_admitted<T>(result: Result<T, StoreError>) -> bool {
    assert!(matches!(result, Ok(_) | Err(StoreError::OutOfMemory(_))));
    result.is_ok()
}

fn put(key: &str, bytes: u64) -> Op<'_> {
    let (key, body) = (key.as_bytes().into(), vec![7; bytes as usize].into());
    Op::Put { key, body, expiry: Expiry::Never, when: When::Always, over_bytes_only: false }
}

fn set_bit(key: &str, mib: u64) -> Op<'_> {
    let field = BitField { signed: false, bits: 1, offset: 8 * mib * MIB - 1 };
    let steps = vec![BitStep { field, action: BitAction::Set(1), overflow: Overflow::Wrap }];
    Op::Bits { key: key.as_bytes().into(), steps }
}

fn append(key: &str) -> Op<'_> {
    Op::Append { key: key.as_bytes().into(), tail: b"x"[..].into() }
}

fn delete(key: &str) -> Op<'_> {
    Op::Delete { key: key.as_bytes().into(), cause: Cause::Delete, version: 0 }
}

fn list(key: &str, step: ListStep<'static>) -> Op<'static> {
    Op::ChangeList { key: key.as_bytes().to_vec().into(), step }
}

fn push(key: &str) -> Op<'static> {
    list(key, ListStep::Push { end: End::Last, elements: vec![b"x"[..].into()], when: When::Always })
}

fn expire(key: &str, at_ms: u64) -> Op<'_> {
    Op::ExpireAt { key: key.as_bytes().into(), at_ms: Some(at_ms), when: ExpireWhen::Always }
}

#[test]
fn a_short_write_is_refused_if_the_string_that_it_builds_does_not_fit() {
    let node = Node::with_room(5);
    let range = Op::SetRange { key: b"k"[..].into(), offset: 3 * MIB, part: b"x"[..].into() };
    assert!(!node.writes(&set_bit("k", 3)) && !node.writes(&range) && node.copy.is_empty());
    assert!(node.writes(&set_bit("k", 2)));
    node.set_free(RESERVE + MIB);
    assert!(!node.writes(&append("k")), "it copies the string");
    assert!(node.writes(&set_bit("k", 1)), "it changes the string in place");
    let _snapshot = node.replica.store().snapshot(1_000);
    assert!(!node.writes(&set_bit("k", 1)));
    node.set_free(RESERVE / 2);
    assert!(node.writes(&expire("k", 99)), "it shares the string");
    assert_eq!(node.budget().take_refusals(), 4);
}

#[test]
fn the_operations_of_a_commit_add_up() {
    let node = Node::with_room(7);
    assert!(!node.commits(vec![set_bit("a", 2), set_bit("b", 2), set_bit("c", 2)]));
    assert!(!node.commits(vec![set_bit("a", 3), append("a")]));
    assert!(node.commits(vec![set_bit("a", 2); 3]), "the string grows only once");
}

#[test]
fn a_change_of_a_large_collection_reserves_only_its_elements() {
    let (node, mut elements) = (Node::with_room(9), List::default());
    (0..4).for_each(|_| elements.push(End::Last, &vec![0; MIB as usize]));
    let collection = Arc::new(Collection::List(elements));
    let whole = |key: &'static [u8]| Op::PutCollection {
        key: key.into(),
        collection: collection.clone(),
        expiry: Expiry::Never,
    };
    assert!(node.writes(&whole(b"k")));
    node.set_free(RESERVE + MIB);
    assert!(node.propose(&push("k"), &["n2", "n3"]).is_ok() && !node.writes(&whole(b"copy")));
}

#[test]
fn proposals_add_up_until_they_are_applied() {
    let node = Node::with_room(100);
    let first =
        [node.propose(&set_bit("a", 30), &[]).unwrap(), node.propose(&set_bit("b", 30), &[]).unwrap()];
    assert!(node.propose(&set_bit("c", 30), &[]).is_err());
    assert!((0..1_000).all(|_| node.writes(&put("small", 100))));
    drop(first);
    assert!(node.propose(&set_bit("c", 30), &[]).is_ok());
    assert!(node.propose(&set_bit("c", 30), &["n2", "n3"]).is_err(), "all three may admit such a write");
}

#[test]
fn proposals_on_one_string_reserve_it_once() {
    let node = Node::with_room(100);
    let held = Vec::from_iter((0..100).map(|_| node.propose(&set_bit("a", 30), &[]).unwrap()));
    assert!(node.propose(&set_bit("b", 30), &[]).is_err());
    drop(held);
    assert!(node.propose(&set_bit("b", 45), &[]).is_ok());
}

#[tokio::test(start_paused = true)]
async fn small_proposals_first_delay_writers_and_are_then_refused() {
    let (node, write) = (Node::with_room(30), put("k", 1_000));
    let held = Vec::from_iter((0..20_000).map_while(|_| node.propose(&write, &[]).ok()));
    assert!((9_000..11_000).contains(&held.len()), "{}", held.len());
    assert!(node.propose(&write, &[]).is_err());
    node.budget().congestion().unwrap().await;
    assert!(node.budget().congestion().is_none(), "a stalled group delays the others only once");
    drop(held);
    assert!(node.propose(&write, &[]).is_ok());
}

#[test]
fn small_writes_rarely_measure() {
    let node = Node::with_room(500);
    let before = node.process.reads.load(Relaxed);
    assert!((0..10_000).all(|_| node.writes(&put("k", 100))));
    assert_eq!(node.process.reads.load(Relaxed), before);
    node.set_free(RESERVE);
    let before = node.process.reads.load(Relaxed);
    assert!((0..1_000).all(|_| !node.writes(&put("new", 100))));
    assert_eq!(node.process.reads.load(Relaxed), before + 1);
}

#[test]
fn a_full_node_still_removes_moves_and_replaces_data() {
    let node = Node::with_room(5);
    assert!(node.commits(vec![put("a", 100), put("b", 100), push("jobs"), push("jobs")]));
    node.set_free(RESERVE);
    let pop = || list("jobs", ListStep::Pop { end: End::First, count: 1 });
    assert!(!node.writes(&put("c", 1)) && !node.writes(&put("a", 1_000)) && !node.writes(&push("jobs")));
    assert!(!node.commits(vec![delete("absent"), put("c", 1)]));
    assert!(node.writes(&put("a", 100)));
    assert!(node.commits(vec![pop(), push("active")]) && node.commits(vec![delete("a"), put("c", 100)]));
    node.set_free(0);
    assert!(node.writes(&pop()) && node.writes(&delete("b")) && node.writes(&Op::Clear));
}

#[test]
fn freed_memory_is_released_before_a_write_is_refused() {
    let node = Node::with_room(1);
    node.process.freed.store(10 * MIB, Relaxed);
    assert!(node.writes(&set_bit("k", 2)));
    node.process.freed.store(10 * MIB, Relaxed);
    node.set_free(MIB);
    assert!(!node.budget().is_short());
}

#[test]
fn a_full_node_releases_memory_on_all_its_threads() {
    let node = Node::with_room(0);
    let mut requests = node.budget().release_requests();
    node.budget().maintain(false);
    node.process.freed.store(10 * MIB, Relaxed);
    requests.serve_pending();
    node.budget().maintain(false);
    assert!(node.writes(&put("k", 1)));
}

#[test]
fn a_loading_thread_releases_its_memory_when_little_is_free() {
    let node = Node::with_room(1);
    node.process.freed.store(MIB, Relaxed);
    node.budget().release_if_low();
    assert_eq!(node.process.freed.load(Relaxed), 0);
}

#[test]
fn small_values_reuse_the_memory_of_deleted_rows() {
    let node = Node::with_room(1);
    node.process.rows.store(800 * MIB, Relaxed);
    node.set_free(RESERVE);
    assert!(!node.writes(&put("k", 1)));
    node.process.rows.store(400 * MIB, Relaxed);
    assert!(node.writes(&delete("old")));
    assert!(node.writes(&put("k", 1)) && !node.writes(&set_bit("large", 1)));
    node.set_free(RESERVE / 4);
    assert!(node.budget().is_short(), "there was less than it seemed");
}

#[test]
fn a_small_process_on_a_full_machine_refuses_only_large_writes() {
    let node = Node::with_room(0);
    node.budget().set_gauge(Arc::new(|| Some(ProcessMemory { limit: LIMIT, free: 4 * MIB, held: MIB })));
    assert!(node.writes(&put("k", 1)) && !node.writes(&set_bit("large", 2)));
}

#[test]
fn a_write_must_fit_on_the_other_replicas_but_not_on_other_nodes() {
    let (node, small) = (Node::with_room(500), Node::with_room(20));
    node.budget().record_peer("n2", small.budget().room());
    let shortage =
        |is_row_limit| Some(StoreError::OutOfMemory(Shortage { is_row_limit, node: Some("n2".into()) }));
    assert_eq!(node.propose(&set_bit("k", 10), &["n2"]).err(), shortage(false));
    assert!(node.propose(&set_bit("k", 10), &["n3"]).is_ok());
    node.set_free(RESERVE + 485 * MIB);
    assert!(node.propose(&set_bit("k", 3), &["n2"]).is_err(), "its report is older than these writes");
    small.process.rows.store(2, Relaxed);
    small.budget().set_limits(1, RESERVE);
    node.budget().record_peer("n2", small.budget().room());
    assert_eq!(node.propose(&put("k", 1), &["n2"]).err(), shortage(true));
    assert!(node.propose(&delete("k"), &["n2"]).is_ok() && node.writes(&put("local", 1)));
}

#[test]
fn small_machines_keep_a_quarter_at_most() {
    let reserves = [100, 512, 8 << 10, 1 << 20].map(|mib| default_reserve(mib * MIB) / MIB);
    assert_eq!(reserves, [25, 64, 409, 1024]);
}
