//! The disk operations that reads and heartbeats cause.

use std::task::{Context, Poll, Waker};

use mnemon_store::Replica as _;
use mnemon_testkit::Seed;

use super::Storm;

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
