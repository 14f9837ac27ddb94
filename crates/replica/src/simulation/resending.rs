//! A follower resends proposals that were lost on the way to the leader.

use mnemon_sim::Seed;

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
