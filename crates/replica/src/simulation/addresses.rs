//! The members and addresses that a replica reports to its links.

use mnemon_disc::testing::Fate;
use mnemon_testkit::Seed;

use super::node::member;
use super::{ELECTION_TICKS, Storm};
use crate::entry::Body;
use crate::members::MemberId;

#[test]
fn replaying_an_admission_does_not_override_a_later_address() {
    let mut storm = Storm::new(3, Seed::of("replaying_an_admission").random(0));
    let [leader, other, third] = storm.cast();
    let (members, all) = ([leader, other, third], [(leader, other), (leader, third), (other, third)]);
    storm.nodes[leader].running.as_ref().unwrap().raft_replica.add_member(member(4), None);
    storm.pass(5, &members, &all);
    drop(storm.propose(leader, &Body::Address { member: MemberId(4), address: "new:7101".to_owned() }));
    storm.pass(5, &members, &all);

    storm.nodes[other].crash(Fate::Kept, &storm.present.clone());
    storm.start(other);
    storm.pass(ELECTION_TICKS, &members, &all);
    let reported = storm.nodes[other].running.as_ref().unwrap().exit.members.lock().clone();
    assert_eq!(
        reported.last().map(|member| (member.number, member.address.as_str())),
        Some((MemberId(4), "new:7101"))
    );
}
