//! How followers learn what was committed.

use mnemon_testkit::Seed;

use super::{Running, Storm};
use crate::entry::Body;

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
