//! Failover of a group with two voters during a membership change.

use mnemon_disc::testing::Fate;
use mnemon_testkit::Seed;

use super::node::member;
use super::{ELECTION_TICKS, Storm};

#[test]
fn one_of_two_voters_continues_alone_while_a_learner_is_being_added() {
    let mut storm = Storm::new(2, Seed::of("while_a_learner_is_being_added").random(0));
    storm.calm();
    let leader = storm.engines().position(|engine| engine.member.is_leader()).unwrap();
    storm.nodes[1 - leader].crash(Fate::Kept, &storm.present.clone());
    storm.nodes[leader].running.as_ref().unwrap().raft_replica.add_member(member(9), None);
    storm.pass(4 * ELECTION_TICKS, &[leader], &[]);
    storm.survive(leader, true);
    storm.pass(4 * ELECTION_TICKS, &[leader], &[]);
    let engine = &storm.nodes[leader].running.as_ref().unwrap().engine;
    assert!(engine.member.is_leader());
    assert_eq!(engine.machine.members.len(), 3);
}
