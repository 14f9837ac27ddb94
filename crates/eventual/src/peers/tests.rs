//! Gaps in the received writes are detected and closed.

use super::*;

fn at(time_ms: u64) -> HybridTimestamp {
    HybridTimestamp::at(time_ms)
}

fn news(timestamp: HybridTimestamp) -> LocalWrite {
    LocalWrite { table: 1, key: Some(b"k"[..].into()), timestamp, names: None, is_invalidation: false }
}

#[test]
fn a_missed_batch_is_resent() {
    let peers = Peers::new(1);
    peers.set(vec![(2, "n2".to_owned())]);
    peers.add(vec![news(at(1)), news(at(2))], at(3));
    let stretch = peers.stretch(2, 1).unwrap();
    assert_eq!(peers.sending(2, 1, &stretch), HybridTimestamp::ZERO, "there are more");
    assert!(peers.stretch(2, 1).is_none(), "one at a time");
    peers.answered(2, HybridTimestamp::ZERO, false);
    let stretch = peers.stretch(2, 9).unwrap();
    assert_eq!((stretch.news.len(), peers.sending(2, 1, &stretch)), (1, at(3)));
    peers.answered(2, at(3), false);
    peers.add(vec![news(at(4))], at(5));
    let stretch = peers.stretch(2, 9).unwrap();
    assert_eq!((stretch.from, stretch.news.len()), (at(3), 1));
    peers.sending(2, 1, &stretch);
    peers.answered(2, HybridTimestamp::ZERO, false);
    assert_eq!(peers.stretch(2, 9).unwrap().news.len(), 3);
}

#[test]
fn a_node_that_was_away_for_too_long_notices_the_gap() {
    let peers = Peers::new(1);
    peers.set(vec![(2, "n2".to_owned())]);
    let stretch = peers.stretch(2, 9).unwrap();
    peers.sending(2, 0, &stretch);
    peers.answered(2, stretch.until, false);
    for time in 1..=200 {
        peers.add(vec![news(at(time))], at(time + 1));
    }
    let stretch = peers.stretch(2, 9).unwrap();
    assert!(stretch.from > at(100) && stretch.news[0].timestamp <= stretch.from, "{:?}", stretch.from);
}

#[test]
fn a_gap_is_noticed_and_closed() {
    let peers = Peers::new(1);
    peers.set(vec![(2, "n2".to_owned()), (3, "n3".to_owned())]);
    peers.caught_up(2, at(10), &[(3, at(8))], peers.repairs_scheduled(2));
    assert_eq!(peers.with_gaps(), [3]);
    assert_eq!(peers.receive_batch(2, (at(10), at(20)), at(1), false), at(20));
    assert_eq!(peers.receive_batch(2, (at(30), at(40)), at(1), false), at(20));
    assert_eq!(peers.receive_batch(2, (at(40), at(50)), at(1), false), at(20));
    assert_eq!(peers.with_gaps(), [2, 3]);
    peers.caught_up(2, at(35), &[], peers.repairs_scheduled(2));
    assert_eq!(peers.heard(), [(2, at(50)), (3, at(8))]);
    assert_eq!(peers.knows(), HybridTimestamp::ZERO, "no peer has been asked for the third node's rows");
    let before = peers.repairs_scheduled(3);
    peers.schedule_repair_with_all();
    peers.caught_up(3, at(9), &[], before);
    assert_eq!(peers.with_gaps(), [2, 3], "something came up while the third node was asked");
    [2, 3]
        .into_iter()
        .for_each(|number| peers.caught_up(number, at(9), &[], peers.repairs_scheduled(number)));
    assert_eq!(peers.knows(), HybridTimestamp::ZERO, "the peers have not reported their views");
    for number in [2, 3] {
        peers.record_view(number, peers.stretch(number, 0).unwrap().view);
    }
    assert_eq!((peers.knows(), peers.global_watermark()), (at(9), HybridTimestamp::ZERO));
}

#[test]
fn writes_with_long_keys_leave_the_queue_early_and_the_peer_notices_the_gap() {
    let peers = Peers::new(1);
    peers.set(vec![(2, "n2".to_owned())]);
    for time in 1..=5 {
        let key = Some(vec![0; MAX_QUEUED_BYTES + 1][..].into());
        peers.add(vec![LocalWrite { key, ..news(at(time)) }], at(time));
    }
    let stretch = peers.stretch(2, 9).unwrap();
    assert_eq!((stretch.news.len(), stretch.from), (1, at(5)));
}
