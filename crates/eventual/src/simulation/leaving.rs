//! A replica on a leaving node pauses writes, and checks that the remaining replicas have its rows.

use mnemon_store::{Commit, GroupId, StoreError, TableOp};

use super::*;
use crate::HandOver;

#[test]
fn a_paused_copy_refuses_every_kind_of_write_until_the_last_pause_ends() {
    let seed = Seed::of("a_paused_copy_refuses_every_kind_of_write");
    let cluster = Cluster::new(2, seed.random(0));
    let [leaving, other] = &cluster.nodes[..] else { unreachable!("there are two") };
    let put = |key| put_until(key, "1", Expiry::Never);
    let commit = |op| {
        let ops = vec![TableOp { table: TableId::of_group(GroupId::EVENTUAL, STRINGS), op }];
        leaving.engine.commit(&Commit { ops, time_ms: START_MS, ..Commit::default() }).ready().unwrap()
    };
    leaving.run(STRINGS, &put("before")).unwrap();
    let (first, second) = (leaving.engine.pause_writes(), leaving.engine.pause_writes());
    drop(first);
    for op in [put("refused"), delete("before"), Op::Clear] {
        assert!(leaving.run(STRINGS, &op).is_err());
        assert!(matches!(commit(op), Err(StoreError::NoQuorum(_))));
    }
    other.run(STRINGS, &put("replicated")).unwrap();
    cluster.settle();
    assert_eq!([leaving.rows().len(), other.rows().len()], [2, 2]);
    drop(second);
    leaving.run(STRINGS, &put("after")).unwrap();
}

#[test]
fn a_restarted_copy_reports_missing_rows_although_it_has_confirmed_all_writes() {
    let seed = Seed::of("a_restarted_copy_reports_missing_rows");
    let mut cluster = Cluster::new(2, seed.random(0));
    let has_rows = |cluster: &Cluster| {
        HandOver::has_rows(&cluster.nodes[1].engine.answer(number(0), &HandOver::has_rows_request()))
    };
    cluster.nodes[1].run(STRINGS, &put_until("k", "1", Expiry::Never)).unwrap();
    cluster.settle();
    cluster.restart(1);
    assert!(cluster.nodes[0].engine.lagging().is_empty() && !has_rows(&cluster));
    cluster.settle();
    assert!(has_rows(&cluster));
}

#[test]
fn a_hand_over_that_reaches_only_one_copy_spreads_to_the_others() {
    let seed = Seed::of("a_hand_over_that_reaches_only_one_copy");
    let mut cluster = Cluster::new(3, seed.random(0));
    cluster.settle();
    let removed = cluster.nodes.pop().unwrap();
    (0..2).for_each(|place| cluster.introduce(place));
    cluster.settle();
    removed.run(STRINGS, &put_until("k", "1", Expiry::Never)).unwrap();
    let (mut hand_over, reached) = (removed.engine.retire(&[]), &cluster.nodes[0].engine);
    while let Some(message) = hand_over.next_message(&removed.engine) {
        assert_eq!(hand_over.take_answer(&reached.answer(number(2), &message)), BatchOutcome::Taken);
    }
    assert_eq!(reached.lagging(), [number(1)]);
    cluster.settle();
    assert_eq!(cluster.nodes[1].rows().len(), 1);
    assert!(reached.lagging().is_empty());
}

#[test]
fn a_hand_over_from_a_clock_that_stays_ahead_is_accepted_once_its_writes_are_no_longer_ahead() {
    const AHEAD_MS: u64 = 100_000;
    let cluster = Cluster::new(2, Seed::of("a_hand_over_from_a_clock_that_stays_ahead").random(0));
    let [removed, other] = &cluster.nodes[..] else { unreachable!("there are two") };
    cluster.settle();
    removed.clock.advance(AHEAD_MS);
    removed.run(STRINGS, &put_until("k", "1", Expiry::Never)).unwrap();
    let mut hand_over = removed.engine.retire(&[number(1)]);
    let mut send = || {
        let message = hand_over.next_message(&removed.engine)?;
        Some(hand_over.take_answer(&other.engine.answer(number(0), &message)))
    };
    assert!(matches!(send(), Some(BatchOutcome::Ahead(_))));
    cluster.nodes.iter().for_each(|node| node.clock.advance(AHEAD_MS));
    while let Some(outcome) = send() {
        assert_eq!(outcome, BatchOutcome::Taken);
    }
    assert_eq!(other.rows().len(), 1);
}

#[test]
fn only_the_writer_has_a_write_to_hand_over_even_after_its_restart() {
    let mut cluster = Cluster::new(2, Seed::of("only_the_writer_has_a_write_to_hand_over").random(0));
    let have_writes =
        |cluster: &Cluster| [0, 1].map(|place| cluster.nodes[place].engine.has_writes_to_hand_over());
    cluster.nodes[0].run(STRINGS, &put_until("k", "1", Expiry::Never)).unwrap();
    cluster.settle();
    assert_eq!(have_writes(&cluster), [true, false]);
    cluster.restart(0);
    assert_eq!(have_writes(&cluster), [false, false]);
    cluster.settle();
    assert_eq!(have_writes(&cluster), [true, false]);
}

#[test]
fn a_counter_keeps_the_increments_of_a_replica_and_of_its_successor_on_the_same_node() {
    let mut cluster = Cluster::new(2, Seed::of("a_counter_keeps_the_increments_of_a_replica").random(0));
    let add = |node: &Node, by| node.run(STRINGS, &Op::Increment { key: b"k"[..].into(), by }).unwrap();
    add(&cluster.nodes[0], 10);
    cluster.settle();
    add(&cluster.nodes[0], 5);
    let removed = cluster.nodes[0].engine.clone();
    let writes = removed.retire(&[number(1)]);
    cluster.restart(0);
    cluster.settle();
    for (mut hand_over, to) in [(writes.clone(), 1), (writes.without_rows(), 0)] {
        while let Some(message) = hand_over.next_message(&removed) {
            // The successor has taken over the removed replica's ID in this test, so use one that no peer has.
            let answer = cluster.nodes[to].engine.answer(0, &message);
            assert_eq!(hand_over.take_answer(&answer), BatchOutcome::Taken);
        }
    }
    add(&cluster.nodes[0], 1);
    cluster.settle();
    for node in &cluster.nodes {
        assert_eq!(Vec::from_iter(node.rows().into_values()), ["16 until None"]);
    }
}
