//! A member that restarts from an older copy of its directory.

use mnemon_disc::testing::Fate;
use mnemon_testkit::Seed;

use super::{ELECTION_TICKS, Storm};
use crate::entry::Body;
use crate::error::GroupError;

#[test]
fn a_heartbeat_beyond_the_log_closes_the_member_without_a_panic() {
    let mut storm = Storm::new(3, Seed::of("a_heartbeat_beyond_the_log").random(0));
    let [leader, other, third] = storm.cast();
    let (members, all) = ([leader, other, third], [(leader, other), (leader, third), (other, third)]);
    let older = storm.nodes[other].disc.restart(Fate::Kept);
    drop(storm.propose(leader, &Body::Nothing));
    storm.pass(5, &members, &all);

    storm.nodes[other].crash(Fate::Kept, &storm.present.clone());
    storm.nodes[other].disc = older;
    storm.start(other);
    storm.pass(ELECTION_TICKS / 2, &[leader, third], &[(leader, third)]);
    let (number, frames) = (storm.nodes[other].number, std::mem::take(&mut *storm.frames.lock()));
    let running = storm.nodes[other].running.as_mut().unwrap();
    for (from, _, frame) in frames.iter().filter(|(_, to, _)| *to == number) {
        running.raft_replica.receive(*from, frame);
    }
    let taken = running.inbox.try_iter().try_for_each(|input| running.engine.take(input));
    assert!(matches!(taken, Err(GroupError::Outdated)), "{taken:?}");
    assert!(running.raft_replica.is_outdated());
}
