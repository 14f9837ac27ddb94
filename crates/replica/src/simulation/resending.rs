//! Proposals and appends are resent if they were lost, but not if they are only slow.

use mnemon_store::Replica as _;
use std::sync::atomic::Ordering;

use mnemon_testkit::Seed;

use super::{ELECTION_TICKS, Storm};
use crate::entry::Body;
use crate::proposals::Answer;

#[test]
fn a_follower_resends_a_lost_proposal_while_the_leader_keeps_committing() {
    let mut storm = Storm::new(3, Seed::of("a_follower_resends_a_lost_proposal").random(0));
    let all @ [leader, follower, third] = storm.cast();
    let links = [(leader, follower), (leader, third)];
    storm.pass(4, &all, &links);
    let lost = storm.propose(follower, &Body::Nothing).unwrap();
    storm.work();
    storm.frames.lock().clear();
    // The group applies a member's proposals in order, so the later ones wait for the lost one.
    let mut answers = vec![lost];
    for _ in 0..3 * ELECTION_TICKS {
        storm.ask(leader);
        answers.extend(storm.propose(follower, &Body::Nothing));
        storm.pass(1, &all, &links);
    }
    assert!(storm.leads(leader), "a new leader would have triggered the resend");
    storm.pass(2, &all, &links);
    assert!(answers.iter_mut().all(|answer| matches!(answer.try_recv(), Ok(Answer::Schema(Ok(()))))));
}

#[test]
fn slow_large_frames_are_sent_once_and_the_leader_keeps_its_lease() {
    const LARGE: usize = 5_000;
    let mut storm = Storm::new(3, Seed::of("slow_large_frames_are_sent_once").random(0));
    let all @ [leader, follower, third] = storm.cast();
    let links = [(leader, follower), (leader, third)];
    storm.pass(4, &all, &links);
    for running in storm.nodes.iter().filter_map(|node| node.running.as_ref()) {
        running.exit.has_urgent_link.store(true, Ordering::Relaxed);
    }
    let replica = storm.nodes[leader].running.as_ref().unwrap().raft_replica.clone();
    let large = Body::Zone("z".repeat(LARGE));
    let mut answers = [leader, follower].map(|at| storm.propose(at, &large).unwrap());
    // Only urgent frames arrive. The leader probes the third member, which repeats the append.
    storm.pass(1, &all, &[]);
    replica.lost(storm.nodes[third].number);
    storm.pass(5 * ELECTION_TICKS, &all, &[]);
    drop(replica.read());
    storm.pass(2, &all, &[]);
    assert!(storm.leads(leader) && replica.shared.has_lease());
    let copies = storm.frames.lock().iter().filter(|(_, _, frame)| frame.len() > LARGE).count();
    assert_eq!(copies, 3, "two appends and one forwarded proposal");

    // The frames were lost after all.
    storm.frames.lock().clear();
    storm.pass(3 * ELECTION_TICKS, &all, &links);
    assert!(answers.iter_mut().all(|answer| matches!(answer.try_recv(), Ok(Answer::Schema(Ok(()))))));
    assert_eq!(storm.nodes[third].running.as_ref().unwrap().raft_replica.applied(), replica.applied());
}
