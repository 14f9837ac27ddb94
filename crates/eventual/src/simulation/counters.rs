//! Counters converge to the sum of all increments, across restarts and alongside values of other types.

use super::*;

fn increment(by: i64) -> Op<'static> {
    Op::Increment { key: b"k"[..].into(), by }
}

fn assert_all_show(cluster: &Cluster, sum: i64) {
    let row = BTreeMap::from([((STRINGS, b"k".to_vec()), format!("{sum} until None"))]);
    for node in &cluster.nodes {
        assert_eq!(node.rows(), row, "after\n{}", cluster.history.join("\n"));
    }
}

#[test]
fn no_increment_is_lost_when_a_restarted_node_increments_before_repair() {
    let seed = Seed::of("no_count_is_lost_when_a_node_counts_again");
    for round in 0..100 {
        let (mut cluster, mut sum) = (Cluster::new(3, seed.random(round)), 1);
        cluster.nodes[0].run(STRINGS, &increment(1)).unwrap();
        for _ in 0..30 {
            let place = cluster.random.below(3) as usize;
            let other = (place + 1 + cluster.random.below(2) as usize) % 3;
            let step = cluster.random.below(10);
            cluster.history.push(format!("step {step} on {place} with {other}"));
            match step {
                0..5 => {
                    cluster.nodes[place].run(STRINGS, &increment(1)).unwrap();
                    sum += 1;
                }
                5..7 => drop(cluster.send_batch(place, other, true)),
                7..9 => cluster.repair(place, other),
                _ => {
                    // Before the restart, only one other replica receives this node's latest increments.
                    cluster.repair(other, place);
                    cluster.restart(place);
                }
            }
        }
        cluster.settle();
        assert_all_show(&cluster, sum);
    }
}

#[test]
fn a_node_that_has_all_rows_continues_its_share_after_a_restart() {
    let seed = Seed::of("a_node_that_has_all_rows_continues_its_share");
    let mut cluster = Cluster::new(2, seed.random(0));
    for _ in 0..5 {
        cluster.nodes[0].run(STRINGS, &increment(1)).unwrap();
        cluster.settle();
        cluster.restart(0);
        cluster.settle();
    }
    assert_all_show(&cluster, 5);
    let known = cluster.nodes[1].known(STRINGS, b"k").unwrap().into_parts();
    assert_eq!(known.shares.values().flatten().count(), 1);
}

#[test]
fn a_counter_outlives_a_set_that_another_node_had_emptied_before() {
    let seed = Seed::of("a_counter_outlives_a_set");
    let cluster = Cluster::new(3, seed.random(0));
    cluster.settle();
    let member = || vec![b"m"[..].into()];
    for step in [SetStep::Add(member()), SetStep::Remove(member())] {
        cluster.nodes[0].run(STRINGS, &Op::ChangeSet { key: b"k"[..].into(), step }).unwrap();
    }
    cluster.nodes.iter().for_each(|node| node.clock.advance(1));
    cluster.nodes[2].run(STRINGS, &increment(6)).unwrap();
    cluster.settle();
    assert_all_show(&cluster, 6);
}

#[test]
fn a_node_that_has_started_again_lags_until_it_has_the_rows() {
    let seed = Seed::of("a_node_that_has_started_again_lags");
    let mut cluster = Cluster::new(2, seed.random(0));
    for _ in 0..20 {
        cluster.nodes[0].run(STRINGS, &increment(1)).unwrap();
    }
    cluster.settle();
    assert!(cluster.nodes[0].engine.lagging().is_empty());
    cluster.restart(1);
    cluster.send_batch(1, 0, true);
    cluster.send_batch(0, 1, true);
    assert_eq!(cluster.nodes[0].engine.lagging(), [number(1)]);
    cluster.settle();
    assert!(cluster.nodes[0].engine.lagging().is_empty());
}

#[test]
fn a_derived_deletion_is_not_attributed_to_another_node() {
    let seed = Seed::of("a_deletion_that_settles_a_conflict_of_types");
    let cluster = Cluster::new(3, seed.random(0));
    let add = Op::ChangeSet { key: b"k"[..].into(), step: SetStep::Add(vec![b"m"[..].into()]) };
    cluster.nodes[1].run(STRINGS, &add).unwrap();
    cluster.nodes[2].run(STRINGS, &put_until("k", "1", Expiry::Never)).unwrap();
    cluster.nodes.iter().for_each(|node| node.clock.advance(1));
    cluster.nodes[0].run(STRINGS, &increment(2)).unwrap();
    cluster.send_batch(1, 0, true);
    cluster.settle();
    assert_all_show(&cluster, 3);
}

#[test]
fn concurrent_increments_of_different_attributes_create_one_record() {
    let cluster = Cluster::new(3, Random::from_state(1));
    let blank = Record::new(&[Term::from("k"), Term::nil(), Term::nil()]).unwrap();
    for attribute in [1, 2] {
        let initial = Some(blank.as_ref().with(usize::from(attribute), 0).unwrap().into_bytes().into());
        let count = Op::Counter { key: b"k"[..].into(), attribute, by: 5, initial, expires_at: None };
        cluster.nodes[usize::from(attribute)].run(RECORDS, &count).unwrap();
    }
    cluster.settle();
    assert_eq!(cluster.difference(), None);
    let row =
        cluster.nodes[0].engine.table_numbered(RECORDS).unwrap().copy.get_including_expired(b"k").unwrap();
    assert_eq!(row.body(), Record::new(&[Term::from("k"), Term::from(5), Term::from(5)]).unwrap().as_bytes());
}

#[test]
fn increments_with_and_without_an_initial_record_converge_around_a_deletion() {
    let seed = Seed::of("increments_with_and_without_an_initial_record");
    // A node has no initial record if its Rust type has other required fields.
    let without = Op::Counter { key: b"k"[..].into(), attribute: 1, by: 1, initial: None, expires_at: None };
    let body = Record::new(&[Term::from("k"), Term::from(5)]).unwrap().into_bytes().into();
    let put = Op::Put {
        key: b"k"[..].into(),
        body,
        expiry: Expiry::Never,
        when: When::Always,
        over_bytes_only: false,
    };
    let ops = [count_in_record("k", 1, None), delete("k"), without];
    for round in 0..mnemon_testkit::scaled(300, 2_000) {
        let mut cluster = Cluster::new(3, seed.random(round));
        cluster.nodes[0].run(RECORDS, if round % 4 == 0 { &ops[0] } else { &put }).unwrap();
        cluster.settle();
        for step in 0..9 {
            cluster.nodes.iter().for_each(|node| node.clock.advance(1));
            let place = cluster.random.index(3);
            if step < 4 || cluster.random.chance(20) {
                let outcome = cluster.nodes[place].run(RECORDS, &ops[place]);
                cluster.history.push(format!("{place}: {outcome:?}"));
            } else {
                let to = (place + 1 + cluster.random.index(2)) % 3;
                cluster.send_batch(place, to, true);
                cluster.history.push(format!("{place} sends to {to}"));
            }
        }
        cluster.settle();
        assert_eq!(cluster.difference(), None, "round {round}");
    }
}
