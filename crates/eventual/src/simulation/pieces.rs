//! Long batches, repair pages and hand-overs travel in pieces.

use std::cell::Cell;
use std::future::ready;
use std::pin::pin;
use std::task::{Context, Poll, Waker};

use super::*;
use crate::HandOver;

const MESSAGE_BYTES: usize = 8 << 10;

/// Two nodes, of which the first has just written a row that exceeds a message.
fn pair_with_large_row() -> Cluster {
    let cluster = Cluster::new(2, Seed::of("pieces").random(0));
    cluster.settle();
    cluster.nodes.iter().for_each(|node| node.engine.store().limits().set_message_bytes(MESSAGE_BYTES));
    let value: String = (0..MESSAGE_BYTES).map(|number| number.to_string()).collect();
    cluster.nodes[0].run(STRINGS, &put_until("k", &value, Expiry::Never)).unwrap();
    cluster
}

/// Sends a message to the other node over a link that fails after this many requests.
fn exchange(cluster: &Cluster, from: usize, message: Vec<u8>, requests: usize) -> Option<Vec<u8>> {
    let (left, is_hand_over) = (Cell::new(requests), HandOver::is_message(&message));
    let ask = |request: Vec<u8>| {
        assert!(request.len() < MESSAGE_BYTES && HandOver::is_message(&request) == is_hand_over);
        let is_up = left.replace(left.get().saturating_sub(1)) > 0;
        let reply = is_up.then(|| cluster.nodes[1 - from].engine.answer(number(from), &request));
        // Only the digests have a fixed size.
        let is_digests = request == EventualReplica::message_for_digests();
        assert!(is_digests || reply.as_ref().is_none_or(|reply| reply.len() < MESSAGE_BYTES));
        ready(reply)
    };
    let exchange = pin!(cluster.nodes[from].engine.exchange(message, ask));
    let Poll::Ready(reply) = exchange.poll(&mut Context::from_waker(Waker::noop())) else {
        panic!("it waits")
    };
    reply
}

#[test]
fn a_long_batch_takes_effect_with_its_last_piece() {
    let cluster = pair_with_large_row();
    let message = cluster.nodes[0].engine.next_message_for(2, false).unwrap();
    assert_eq!(exchange(&cluster, 0, message.clone(), 20), None);
    assert_eq!(cluster.nodes[1].rows().len(), 0);
    let reply = exchange(&cluster, 0, message, usize::MAX).unwrap();
    assert_eq!(cluster.nodes[0].engine.process_reply(2, &reply), BatchOutcome::Taken);
    assert_eq!(cluster.difference(), None);
}

#[test]
fn a_repair_fetches_a_large_row_after_an_interrupted_attempt() {
    let cluster = pair_with_large_row();
    let own = &cluster.nodes[1].engine;
    for (requests, rows) in [(20, 0), (usize::MAX, 1)] {
        let mut repair = own.repair_from(1);
        while let Some(reply) = repair.request().and_then(|request| exchange(&cluster, 1, request, requests))
        {
            assert!(repair.take(own, &reply));
        }
        assert_eq!(cluster.nodes[1].rows().len(), rows);
    }
    assert_eq!(cluster.nodes[1].rows(), cluster.nodes[0].rows());
}

#[test]
fn a_removed_replica_hands_over_a_large_row() {
    let cluster = pair_with_large_row();
    let own = &cluster.nodes[0].engine;
    let mut writes = own.retire(&[2]);
    while let Some(message) = writes.next_message(own) {
        assert_eq!(
            writes.take_answer(&exchange(&cluster, 0, message, usize::MAX).unwrap()),
            BatchOutcome::Taken
        );
    }
    assert_eq!(cluster.nodes[1].rows(), cluster.nodes[0].rows());
}
