//! Members that lag, or that need a snapshot which cannot be sent or stored.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use mnemon_disc::checkpoint::parse_checkpoint_name;
use mnemon_disc::testing::Fate;
use mnemon_store::{Commit, Expiry, Op, TableOp, When};
use mnemon_testkit::Seed;

use super::full_disc::used;
use super::node::{Running, SNAPSHOT_BYTES};
use super::{Storm, TABLE};
use crate::catch_up::{Obstacle, Shortage};
use crate::entry::Body;
use crate::members::MemberId;
use crate::snapshots::Job;

const ROW_BYTES: u64 = 1_000;
/// Longer than the time after which a failure is reported.
const PATIENCE_TICKS: usize = 300;

impl Storm {
    /// A group whose table has `rows` rows, and the places of its leader and its followers.
    fn with_rows(name: &'static str, rows: u64) -> (Self, [usize; 3]) {
        let mut storm = Self::new(3, Seed::of(name).random(0));
        // The second member is disk-only, and has no snapshot files.
        while !storm.leads(0) {
            (0..3).for_each(|at| storm.running(at).raft_replica.hand_over(MemberId(1)));
            storm.round();
        }
        let roles = storm.cast();
        storm.write_rows(roles[0], 0..rows);
        (storm, roles)
    }

    fn running(&mut self, at: usize) -> &mut Running {
        self.nodes[at].running.as_mut().unwrap()
    }

    fn propose_row(&mut self, at: usize, number: u64) {
        // Random bytes do not compress.
        let body = Vec::from_iter((0..ROW_BYTES).map(|_| self.random.next() as u8)).into();
        let (key, expiry, when) = (number.to_be_bytes().to_vec().into(), Expiry::Never, When::Always);
        let op = Op::Put { key, body, expiry, when, over_bytes_only: false };
        self.propose(
            at,
            &Body::Commit(Commit { ops: vec![TableOp { table: TABLE, op }], ..Commit::default() }),
        );
    }

    fn write_rows(&mut self, at: usize, numbers: impl Iterator<Item = u64>) {
        for number in numbers {
            self.propose_row(at, number);
            self.round();
        }
        (0..4).for_each(|_| self.round());
    }

    /// Runs the leader's jobs, except for snapshot transfers. Returns how many of those are waiting.
    fn hold_transfers(&mut self, leader: usize) -> usize {
        let running = self.running(leader);
        for job in Vec::from_iter(running.jobs.extract_if(.., |job| !matches!(job, Job::Send(..)))) {
            running.engine.done(job.run(&running.raft_replica.shared.store, &*running.exit));
        }
        running.jobs.len()
    }

    /// Stops a member until the leader's log no longer has the entries that it needs.
    fn leave_behind(&mut self, leader: usize, absent: usize) {
        self.nodes[absent].crash(Fate::Kept, &self.present);
        let last = self.running(leader).engine.member.last_index();
        while self.running(leader).engine.member.log().start() <= last {
            self.write_rows(leader, [0; 10].into_iter());
        }
    }

    fn failing(&mut self, at: usize) -> BTreeMap<MemberId, Obstacle> {
        self.running(at).raft_replica.failing_catch_ups()
    }

    fn transfers(&mut self, from: usize) -> u64 {
        self.running(from).exit.offers.load(Ordering::Relaxed)
    }

    fn assert_caught_up(&mut self) {
        self.calm();
        self.check();
        (0..3 * super::ELECTION_TICKS).for_each(|_| self.round());
        assert!((0..3).all(|at| self.failing(at).is_empty()));
    }
}

#[test]
fn a_slow_follower_takes_bounded_memory_and_catches_up_from_the_journal() {
    let (mut storm, all @ [leader, fast, slow]) =
        Storm::with_rows("a_slow_follower_takes_bounded_memory", 100);
    (0..3).for_each(|at| storm.running(at).exit.has_urgent_link.store(true, Ordering::Relaxed));
    let receiver = storm.nodes[slow].number;
    for number in 0..150 {
        storm.propose_row(leader, number % 100);
        storm.pass(1, &all, &[(leader, fast)]);
        storm.hold_transfers(leader);
        assert!(storm.running(leader).engine.member.log().bytes() <= SNAPSHOT_BYTES + 2 * ROW_BYTES);
    }
    let frames = storm.frames.lock().clone();
    let is_entry =
        |frame: &&(MemberId, MemberId, Vec<u8>)| frame.1 == receiver && frame.2.len() as u64 > ROW_BYTES;
    assert!(frames.iter().filter(is_entry).count() <= 3, "the window holds two entries");
    // The entries in transit are lost, and the leader is not notified.
    storm.frames.lock().clear();
    storm.assert_caught_up();
    assert_eq!(storm.transfers(leader), 0);
}

#[test]
fn one_snapshot_suffices_although_the_leader_writes_others_during_its_transfer() {
    let (mut storm, all @ [leader, other, absent]) = Storm::with_rows("one_snapshot_suffices", 100);
    storm.leave_behind(leader, absent);
    storm.start(absent);
    let links = [(leader, other), (leader, absent)];
    while storm.hold_transfers(leader) == 0 {
        storm.pass(1, &all, &links);
    }
    let sent = storm.running(leader).engine.member.log().snapshot_mark().index;
    for number in 0..200 {
        storm.propose_row(leader, number % 100);
        storm.pass(1, &all, &links);
        storm.hold_transfers(leader);
        assert!(storm.running(leader).engine.member.log().bytes() <= SNAPSHOT_BYTES + 2 * ROW_BYTES);
    }
    assert!(storm.running(leader).engine.member.log().snapshot_mark().index > sent);
    storm.assert_caught_up();
    assert_eq!(storm.transfers(leader), 1);
}

#[test]
fn a_damaged_snapshot_file_is_rewritten_from_memory() {
    let (mut storm, [leader, _, absent]) = Storm::with_rows("a_damaged_snapshot_file_is_rewritten", 50);
    storm.leave_behind(leader, absent);
    let disc = storm.nodes[leader].disc.clone();
    let name = disc.names().into_iter().find(|name| parse_checkpoint_name(name).is_some()).unwrap();
    let mut bytes = disc.bytes(&name).unwrap();
    let middle = bytes.len() / 2;
    bytes[middle] ^= 4;
    disc.put(&name, bytes);
    storm.assert_caught_up();
    assert!(storm.leads(leader) && storm.transfers(leader) == 2);
}

#[test]
fn a_snapshot_that_does_not_fit_beside_the_old_one_is_not_sent_and_is_reported() {
    let (mut storm, [leader, _, absent]) = Storm::with_rows("a_snapshot_that_does_not_fit", 100);
    storm.leave_behind(leader, absent);
    storm.start(absent);
    storm.running(absent).sync();
    let (disc, number) = (storm.nodes[absent].disc.clone(), storm.nodes[absent].number);
    disc.set_capacity(Some(used(&disc) + 60 * ROW_BYTES));
    (0..PATIENCE_TICKS).for_each(|_| storm.round());
    let failing = storm.failing(leader);
    assert!(
        matches!(failing.get(&number), Some(Obstacle::Shortage(Shortage::Space(Some(_))))),
        "{failing:?}"
    );
    assert!(storm.transfers(leader) < 12, "the attempts back off");
    assert!(disc.names().iter().all(|name| !name.ends_with(".staged")));
    disc.set_capacity(None);
    storm.assert_caught_up();
}

#[test]
fn a_follower_that_stays_behind_on_a_full_disc_reports_itself() {
    let (mut storm, [leader, _, full]) = Storm::with_rows("a_follower_on_a_full_disc", 10);
    storm.nodes[full].disc.set_capacity(Some(0));
    storm.write_rows(leader, 0..100);
    let number = storm.nodes[full].number;
    assert_eq!(storm.failing(full), [(number, Obstacle::Shortage(Shortage::Space(None)))].into());
    storm.nodes[full].disc.set_capacity(None);
    storm.assert_caught_up();
}

#[test]
fn snapshots_grow_rarer_with_the_data_and_a_restart_does_not_load_the_long_log() {
    const ROWS: u64 = 400;
    let (mut storm, [leader, ..]) = Storm::with_rows("snapshots_grow_rarer_with_the_data", 0);
    let (mut files, mut longest_log) = (BTreeMap::new(), 0);
    for number in 0..ROWS {
        storm.propose_row(leader, number);
        storm.round();
        let disc = &storm.nodes[0].disc;
        for name in disc.names().into_iter().filter(|name| parse_checkpoint_name(name).is_some()) {
            files.entry(name).or_insert_with_key(|name| disc.bytes(name).unwrap().len() as u64);
        }
        let log = storm.running(0).engine.member.log();
        longest_log = longest_log.max(log.last_entry().index - log.snapshot_mark().index);
        assert!(log.bytes() <= SNAPSHOT_BYTES);
    }
    assert!(files.values().sum::<u64>() < 2 * ROWS * ROW_BYTES && longest_log > 100, "{files:?}");

    (0..3).for_each(|at| storm.nodes[at].crash(Fate::Kept, &storm.present));
    storm.start_all();
    let log = storm.running(0).engine.member.log();
    assert!(log.bytes() <= SNAPSHOT_BYTES && log.memory_start() > log.snapshot_mark().index + 10);
    storm.assert_caught_up();
    assert_eq!(storm.running(0).raft_replica.shared.store.copy(TABLE).unwrap().len() as u64, ROWS);
}
