//! The global names of a partitioned holder are released only after it has given them up.

use mnemon_testkit::Seed;

use super::{Storm, TICK_MS};
use crate::engine::Input;
use crate::entry::Body;
use crate::names::{NAME_LEASE, NAME_RELEASE_TIMEOUT, NameChange};

fn ticks(time: std::time::Duration) -> usize {
    usize::try_from(time.as_millis()).unwrap() / usize::try_from(TICK_MS).unwrap()
}

impl Storm {
    fn has_name(&self, at: usize) -> bool {
        self.nodes[at].running.as_ref().unwrap().raft_replica.names().borrow().contains_key("counter")
    }
}

#[test]
fn a_name_is_free_when_its_holder_was_silent_for_longer_than_it_acts_as_one() {
    let mut storm = Storm::new(3, Seed::of("a_name_is_free").random(0));
    let [leader, other, third] = storm.cast();
    let all = [(leader, other), (leader, third), (other, third)];
    let taken = storm.propose(third, &Body::Name(NameChange::Take("counter".to_owned())));
    storm.pass(10, &[leader, other, third], &all);
    assert!(taken.is_some() && storm.has_name(other));

    storm.pass(ticks(NAME_LEASE), &[leader, other, third], &[(leader, other)]);
    assert!(storm.has_name(other), "its holder may still act as one");
    // A new leader has no message from the holder either, but cannot know when the previous leader last had
    // one.
    let number = storm.nodes[other].number;
    let running = storm.nodes[leader].running.as_mut().unwrap();
    running.engine.take(Input::HandOver(number)).unwrap();
    storm.pass(ticks(NAME_RELEASE_TIMEOUT) - 10, &[leader, other, third], &[(leader, other)]);
    assert!(storm.has_name(other) && storm.leads(other));
    storm.pass(20, &[leader, other, third], &[(leader, other)]);
    assert!(!storm.has_name(other) && !storm.has_name(leader));
    assert!(storm.has_name(third), "it has heard nothing");
    storm.pass(3 * super::ELECTION_TICKS, &[leader, other, third], &all);
    assert!(!storm.has_name(third));
}
