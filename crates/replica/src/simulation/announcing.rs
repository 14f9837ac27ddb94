//! How followers learn what was committed.

use mnemon_testkit::Seed;

use super::{Running, Storm};
use crate::entry::Body;
use crate::proposals::Answer;

#[test]
fn a_follower_that_acknowledges_last_hears_of_its_commit_without_a_heartbeat() {
    let mut storm = Storm::new(3, Seed::of("a_follower_that_acknowledges_last").random(0));
    let all @ [leader, quick, slow] = storm.cast();
    storm.pass(4, &all, &[(leader, quick), (leader, slow)]);
    let mut answer = storm.propose(slow, &Body::Nothing).unwrap();
    // The slow member's first frame, its proposal, is delivered. Its acknowledgement is not.
    let (slow, mut has_proposed) = (storm.nodes[slow].number, false);
    for _ in 0..50 {
        storm.nodes.iter_mut().filter_map(|node| node.running.as_mut()).for_each(Running::sync);
        storm.work();
        let next = storm
            .frames
            .lock()
            .iter()
            .position(|(from, ..)| *from != slow || !std::mem::replace(&mut has_proposed, true));
        next.into_iter().for_each(|place| storm.deliver_in_order(place));
    }
    assert!(answer.try_recv().is_ok());
}

/// Delivers frames in order until there are no more, and returns their number.
fn deliver_all(storm: &mut Storm) -> usize {
    let (mut frames, mut quiet_rounds) = (0, 0);
    while quiet_rounds < 3 {
        storm.nodes.iter_mut().filter_map(|node| node.running.as_mut()).for_each(Running::sync);
        storm.work();
        quiet_rounds += 1;
        if !storm.frames.lock().is_empty() {
            storm.deliver_in_order(0);
            (frames, quiet_rounds) = (frames + 1, 0);
        }
    }
    frames
}

/// The frames that one proposal at a time causes while no time passes, and the members that store its entries.
fn costs_of_calls(through_leader: bool) -> (usize, usize) {
    const CALLS: usize = 20;
    let mut storm = Storm::new(3, Seed::of("costs_of_calls").random(0));
    let all @ [leader, one, other] = storm.cast();
    storm.pass(3, &all, &[(leader, one), (leader, other)]);
    let last_indexes =
        |storm: &Storm| all.map(|at| storm.nodes[at].running.as_ref().unwrap().engine.member.last_index());
    let (before, mut frames) = (last_indexes(&storm), 0_usize);
    for _ in 0..CALLS {
        storm.call(if through_leader { leader } else { one.min(other) });
        frames += deliver_all(&mut storm);
        assert!(matches!(storm.calls.pop().unwrap().try_recv(), Ok(Answer::Call(Ok(_)))));
    }
    let writers =
        before.into_iter().zip(last_indexes(&storm)).filter(|(before, after)| after > before).count();

    storm.clock.advance(2);
    deliver_all(&mut storm);
    assert!(storm.is_settled(), "the delayed entries and notices need no heartbeat");
    (frames.div_ceil(CALLS), writers)
}

#[test]
fn a_call_takes_only_the_messages_and_syncs_that_a_quorum_needs() {
    assert_eq!([costs_of_calls(true), costs_of_calls(false)], [(2, 2), (4, 2)]);
}
