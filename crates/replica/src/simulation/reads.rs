//! The side effects of reads and heartbeats.

use std::task::{Context, Poll, Waker};

use mnemon_store::Replica as _;
use mnemon_testkit::Seed;

use super::Storm;
use crate::clock::GroupClock;

#[test]
fn reads_and_heartbeats_do_not_touch_the_disk() {
    let mut storm = Storm::new(3, Seed::of("reads_and_heartbeats_do_not_touch_the_disk").random(0));
    let [_, follower, _] = storm.cast();
    (0..20).for_each(|_| storm.round());
    let steps = |storm: &Storm| Vec::from_iter(storm.nodes.iter().map(|node| node.disc.steps()));
    let before = steps(&storm);
    for _ in 0..30 {
        let read = storm.nodes[follower].running.as_ref().unwrap().raft_replica.read();
        (0..5).for_each(|_| storm.round());
        let polled = std::pin::pin!(read).poll(&mut Context::from_waker(Waker::noop()));
        assert_eq!(polled, Poll::Ready(Ok(())));
    }
    assert_eq!(steps(&storm), before);
}

#[test]
fn a_starting_follower_has_the_leaders_time_after_its_first_read() {
    const NOW_MS: u64 = 900_000;
    let seed = Seed::of("a_starting_follower_has_the_leaders_time_after_its_first_read");
    let mut storm = Storm::new(3, seed.random(0));
    let [leader, follower, other] = storm.cast();
    for (at, time_ms) in [(follower, 0), (leader, NOW_MS)] {
        storm.nodes[at].running.as_mut().unwrap().engine.set_clock_for_test(GroupClock::new(move || time_ms));
    }
    let replica = storm.nodes[follower].running.as_ref().unwrap().raft_replica.clone();
    let read = replica.read();
    // Nobody ticks, so the follower receives no heartbeat.
    storm.pass(1, &[], &[(leader, follower), (leader, other)]);
    assert_eq!(std::pin::pin!(read).poll(&mut Context::from_waker(Waker::noop())), Poll::Ready(Ok(())));
    assert!(replica.store().now_ms() >= NOW_MS);
}
