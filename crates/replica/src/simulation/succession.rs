//! The order in which a voter of the main group is removed and its successor is promoted.

use mnemon_disc::testing::Fate;
use mnemon_testkit::Seed;

use super::node::member;
use super::{ELECTION_TICKS, Storm};

const ALL: [usize; 4] = [0, 1, 2, 3];

/// Three voters and a learner that has caught up.
fn with_learner(name: &'static str) -> Storm {
    let mut storm = Storm::new(3, Seed::of(name).random(0));
    let [leader, ..] = storm.cast();
    storm.nodes[leader].running.as_ref().unwrap().raft_replica.add_member(member(4), None);
    storm.calm();
    storm.calm();
    assert!(storm.nodes[3].running.is_some(), "the learner has joined");
    storm
}

fn pairs(nodes: &[usize]) -> Vec<(usize, usize)> {
    nodes.iter().flat_map(|one| nodes.iter().map(|other| (*one, *other))).collect()
}

/// Requests the removal until it is applied, and returns each number of voters that the leader has had since.
fn voters_during_removal(storm: &mut Storm, leader: usize, leaver: usize, running: &[usize]) -> Vec<usize> {
    let (number, mut counts) = (storm.nodes[leaver].number, Vec::new());
    for _ in 0..ELECTION_TICKS {
        storm.nodes[leader].running.as_ref().unwrap().raft_replica.remove_member(number);
        storm.settle(&pairs(running));
        // The entry may have been held back from the follower that is running.
        storm.clock.advance(2);
        storm.settle(&pairs(running));
        let engine = &storm.nodes[leader].running.as_ref().unwrap().engine;
        counts.push(engine.member.voters().voters.len());
        if !engine.machine.members.contains_key(&number) {
            return counts;
        }
    }
    panic!("the member was not removed: {counts:?}");
}

#[test]
fn a_learner_is_promoted_before_a_running_voter_is_removed() {
    // Includes the tick of the leader's quorum check.
    for ticks in 1..=ELECTION_TICKS {
        let mut storm = with_learner("promoted_before_removal");
        let [leader, leaver, _] = storm.cast();
        storm.pass(ELECTION_TICKS, &ALL, &pairs(&ALL));
        storm.pass(ticks - 1, &ALL, &pairs(&ALL));
        storm.pass(1, &ALL, &[]);
        assert_eq!(voters_during_removal(&mut storm, leader, leaver, &ALL), [4, 3]);
    }
}

#[test]
fn a_voter_that_is_down_is_removed_before_a_learner_is_promoted() {
    let mut storm = with_learner("removed_before_promotion");
    let [leader, lost, third] = storm.cast();
    let running = [leader, third, 3];
    storm.nodes[lost].crash(Fate::Kept, &storm.present.clone());
    storm.pass(ELECTION_TICKS + 1, &running, &pairs(&running));
    assert_eq!(voters_during_removal(&mut storm, leader, lost, &running), [2]);
}
