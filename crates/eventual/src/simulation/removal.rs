//! The remaining replicas agree on the last writes of a replica that they remove at different times.

use super::*;

const REMOVED: usize = 3;
/// The replica that learns of the removal last.
const LATE: usize = 2;

/// Returns the remaining replicas, of which all but [`LATE`] have applied the removal, and the removed one.
fn split() -> (Cluster, Node) {
    let mut cluster = Cluster::new(4, Seed::of("removal").random(0));
    for key in ["k", "gone"] {
        cluster.nodes[0].run(STRINGS, &put_until(key, "old", Expiry::Never)).unwrap();
    }
    cluster.settle();
    let removed = cluster.nodes.pop().unwrap();
    (0..LATE).for_each(|place| cluster.introduce(place));
    cluster.settle();
    (cluster, removed)
}

/// Runs a few rounds of replication. Unlike `settle`, it does not wait for tombstones to be purged.
fn exchange(cluster: &Cluster) {
    for place in [0, 1, 2].repeat(4) {
        cluster.nodes.iter().for_each(|node| node.clock.advance(10));
        for other in (0..3).filter(|other| *other != place) {
            cluster.send_batch(place, other, true);
            if cluster.nodes[place].engine.incomplete().contains(&number(other)) {
                cluster.repair(place, other);
            }
        }
        cluster.nodes[place].engine.forget();
    }
}

#[test]
fn late_writes_of_a_removed_replica_reach_all_replicas() {
    for (op, rows) in [(put_until("new", "1", Expiry::Never), 3), (delete("gone"), 1)] {
        let (cluster, removed) = split();
        removed.run(STRINGS, &op).unwrap();
        let batch = removed.engine.next_message_for(number(LATE), true).unwrap();
        drop(cluster.nodes[LATE].engine.answer(number(REMOVED), &batch));
        exchange(&cluster);
        cluster.introduce(LATE);
        // The late replica must keep its tombstone, although it has all rows and the others are far ahead.
        (0..LATE).for_each(|other| cluster.repair(LATE, other));
        cluster.nodes[LATE].engine.forget();
        cluster.settle();
        assert_eq!(cluster.difference(), None);
        assert_eq!(cluster.nodes[0].rows().len(), rows);
    }
}

#[test]
fn a_cut_off_waits_for_a_batch_that_is_being_merged_and_rejects_later_ones() {
    let (cluster, removed) = split();
    let late = &cluster.nodes[LATE].engine;
    let batch_with = |op: Op<'_>| {
        removed.run(STRINGS, &op).unwrap();
        removed.engine.mark_unanswered(number(LATE));
        removed.engine.next_message_for(number(LATE), true).unwrap()
    };
    let member = Op::ChangeSet { key: b"set"[..].into(), step: SetStep::Add(vec![b"m"[..].into()]) };
    let deferred = late.try_answer(number(REMOVED), batch_with(member)).unwrap_err();
    cluster.introduce(LATE);
    exchange(&cluster);
    drop(deferred(late));
    drop(late.answer(number(REMOVED), &batch_with(delete("gone"))));
    cluster.settle();
    assert_eq!(cluster.difference(), None);
    assert_eq!(cluster.nodes[0].rows().len(), 3);
}
