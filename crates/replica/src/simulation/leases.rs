//! Event sequences in which a leader could serve reads after another leader has committed. The random
//! simulation rarely produces them.
//!
//! [`Storm::work`] is the checker: it fails if a member holds a lease while others have applied more entries.

use std::task::{Context, Poll, Waker};

use mnemon_store::{CommitResult, Replica};
use mnemon_testkit::Seed;

use super::{ELECTION_TICKS, Storm};
use crate::members::MemberId;

/// The node indexes of the leader and the two followers.
pub(super) type Roles = [usize; 3];

impl Storm {
    pub(super) fn cast(&self) -> Roles {
        let leads = |at: &usize| {
            self.nodes[*at].running.as_ref().is_some_and(|running| running.engine.member.is_leader())
        };
        let leader = (0..3).find(leads).unwrap();
        [leader, (leader + 1) % 3, (leader + 2) % 3]
    }

    /// Ticks the given members `ticks` times, delivering frames only between the pairs in `reach`. Other
    /// frames stay queued.
    pub(super) fn pass(&mut self, ticks: usize, ticking: &[usize], reach: &[(usize, usize)]) {
        for _ in 0..ticks {
            self.clock.advance(super::TICK_MS);
            for at in ticking {
                self.nodes[*at].running.as_mut().unwrap().tick();
            }
            self.settle(reach);
        }
    }

    /// Delivers frames between the pairs in `reach` until there are no more. No time passes.
    pub(super) fn settle(&mut self, reach: &[(usize, usize)]) {
        let numbers: Vec<MemberId> = self.nodes.iter().map(|node| node.number).collect();
        let reaches = |from: MemberId, to: MemberId| {
            let joins = |(one, other): &(usize, usize)| {
                [(numbers[*one], numbers[*other]), (numbers[*other], numbers[*one])].contains(&(from, to))
            };
            reach.iter().any(joins)
        };
        // An answer may wait for a sync, which comes with the next round.
        let mut quiet_rounds = 0;
        while quiet_rounds < 3 {
            self.nodes.iter_mut().filter_map(|node| node.running.as_mut()).for_each(super::Running::sync);
            self.work();
            let next = self.frames.lock().iter().position(|(from, to, _)| reaches(*from, *to));
            quiet_rounds = if next.is_some() { 0 } else { quiet_rounds + 1 };
            next.into_iter().for_each(|place| self.deliver(place));
        }
    }

    /// Reads from the leader, so that it requests a lease.
    fn read_from(&self, at: usize) {
        drop(self.nodes[at].running.as_ref().unwrap().raft_replica.read());
    }

    fn has_lease(&self, at: usize) -> bool {
        self.nodes[at].running.as_ref().unwrap().raft_replica.shared.has_lease()
    }

    /// Makes a member start an election.
    fn campaign(&mut self, at: usize) {
        self.nodes[at].running.as_mut().unwrap().engine.member.campaign();
    }

    pub(super) fn leads(&self, at: usize) -> bool {
        self.nodes[at].running.as_ref().unwrap().engine.member.is_leader()
    }

    /// The leader gets a lease from the second member while the third is cut off.
    fn with_lease(name: &'static str) -> (Self, Roles) {
        let mut storm = Self::new(3, Seed::of(name).random(0));
        let [leader, other, third] = storm.cast();
        for _ in 0..3 * ELECTION_TICKS {
            storm.read_from(leader);
            storm.pass(1, &[leader, other, third], &[(leader, other)]);
        }
        assert!(storm.has_lease(leader));
        (storm, [leader, other, third])
    }
}

#[test]
fn a_member_that_has_just_started_gives_no_vote_while_a_lease_may_hold() {
    let (mut storm, [leader, other, third]) =
        Storm::with_lease("a_member_that_has_just_started_gives_no_vote_while_a_lease_may_hold");
    let present = storm.present.clone();
    storm.nodes[other].crash(mnemon_disc::testing::Fate::Kept, &present);
    storm.start(other);
    storm.campaign(third);
    storm.pass(3, &[other, third], &[(other, third)]);
    assert!(storm.has_lease(leader) && !storm.leads(third));
    // The election succeeds once the lease expires. Simultaneous candidates split the vote and retry.
    let elected = (0..100 * ELECTION_TICKS).any(|_| {
        storm.pass(1, &[other, third], &[(other, third)]);
        storm.leads(third) || storm.leads(other)
    });
    assert!(elected && !storm.has_lease(leader));
}

#[test]
fn a_lease_begins_with_the_question_however_late_the_answer_is() {
    let (mut storm, [leader, other, third]) =
        Storm::with_lease("a_lease_begins_with_the_question_however_late_the_answer_is");
    // The lease renewal request arrives, but its reply is delayed while the leader is stalled.
    storm.frames.lock().clear();
    for _ in 0..ELECTION_TICKS - 2 {
        storm.read_from(leader);
        storm.pass(1, &[leader], &[]);
    }
    let (from, to) = (storm.nodes[leader].number, storm.nodes[other].number);
    let is_question =
        |(sender, receiver, _): &(MemberId, MemberId, Vec<u8>)| (*sender, *receiver) == (from, to);
    loop {
        let question = storm.frames.lock().iter().position(is_question);
        let Some(question) = question else { break };
        storm.deliver(question);
    }
    storm.work();
    storm.pass(ELECTION_TICKS + 1, &[other], &[]);
    for _ in 0..ELECTION_TICKS {
        storm.campaign(third);
        storm.pass(1, &[other, third], &[(other, third)]);
    }
    assert!(storm.leads(third) || storm.leads(other));
    storm.pass(1, &[], &[(other, leader)]);
    assert!(!storm.has_lease(leader));
}

#[test]
fn a_transfer_that_a_follower_requests_ends_the_lease() {
    let (mut storm, [leader, other, third]) =
        Storm::with_lease("a_transfer_that_a_follower_requests_ends_the_lease");
    storm.pass(2, &[leader, other, third], &[(leader, other), (leader, third)]);
    let to = storm.nodes[third].number;
    storm.nodes[third].running.as_ref().unwrap().raft_replica.hand_over(to);
    storm.work();
    assert!(storm.has_lease(leader));
    let mut frames = storm.frames.lock();
    let request = frames.iter().rposition(|(from, ..)| *from == to).unwrap();
    let request = frames.remove(request);
    drop(frames);
    storm.hand_over_frame(request);
    storm.work();
    assert!(storm.leads(leader) && !storm.has_lease(leader));
}

#[test]
fn there_is_no_lease_while_an_order_to_lead_may_still_arrive() {
    let (mut storm, [leader, other, third]) =
        Storm::with_lease("there_is_no_lease_while_an_order_to_lead_may_still_arrive");
    storm.pass(2, &[leader, other, third], &[(leader, other), (leader, third)]);
    let to = storm.nodes[third].number;
    storm.nodes[leader].running.as_ref().unwrap().raft_replica.hand_over(to);
    storm.work();
    // The transfer request is delayed. The leader abandons the transfer and remains leader.
    for _ in 0..3 * ELECTION_TICKS {
        storm.read_from(leader);
        storm.pass(1, &[leader, other], &[(leader, other)]);
    }
    assert!(storm.leads(leader) && !storm.has_lease(leader));
    storm.pass(1, &[], &[(leader, third), (other, third)]);
    storm.pass(1, &[third], &[(other, third)]);
    assert!(storm.leads(third), "the order counts");
}

#[test]
fn a_follower_gets_its_read_index_without_a_quorum_round_only_during_the_lease() {
    for has_expired in [false, true] {
        let (mut storm, [leader, other, _]) = Storm::with_lease("a_follower_gets_its_read_index");
        storm.frames.lock().clear();
        if has_expired {
            storm.clock.advance(super::TICK_MS * ELECTION_TICKS as u64);
        }
        let replica = storm.nodes[other].running.as_ref().unwrap().raft_replica.clone();
        let CommitResult::Later(mut read) = replica.read() else { panic!("a follower has no lease") };
        // Deliver only the request and the leader's first frame in reply.
        for to in [leader, other] {
            // A message may wait for a sync.
            for _ in 0..3 {
                storm
                    .nodes
                    .iter_mut()
                    .filter_map(|node| node.running.as_mut())
                    .for_each(super::Running::sync);
                storm.work();
            }
            let number = storm.nodes[to].number;
            let place = storm.frames.lock().iter().position(|frame| frame.1 == number).unwrap();
            storm.deliver(place);
        }
        storm.work();
        let polled = read.as_mut().poll(&mut Context::from_waker(Waker::noop()));
        assert_eq!(matches!(polled, Poll::Ready(Ok(()))), !has_expired);
    }
}
