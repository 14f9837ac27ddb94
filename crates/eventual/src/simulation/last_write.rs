//! Replicas converge on the last write of each key, even when replicas are replaced: no deleted key reappears
//! and no live key is lost. Injected bugs verify that the simulation detects such failures.

use mnemon_store::GroupId;

use super::*;
use crate::messages::Message;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Bug {
    /// A batch claims to cover writes that it does not contain.
    CutBatch,
    /// Tombstones are purged before all replicas have them.
    EarlyForgetting,
    /// A removed replica does not hand over its last writes.
    NoHandOver,
}

struct History {
    cluster: Cluster,
    bug: Option<Bug>,
    /// The result of the last write to each key.
    model: BTreeMap<(u32, Vec<u8>), String>,
    /// Sent batches with sender and receiver. The network may deliver them again.
    sent: Vec<(usize, usize, Vec<u8>)>,
}

impl Cluster {
    /// Removes the replica at index `place` from the other replicas' peers, and returns their indexes.
    fn remove(&self, place: usize) -> [usize; 2] {
        let [one, other] = [(place + 1) % 3, (place + 2) % 3];
        self.nodes[one].engine.set_peers(vec![(number(other), String::new())]);
        self.nodes[other].engine.set_peers(vec![(number(one), String::new())]);
        [one, other]
    }

    fn hand_over(&self, place: usize, others: [usize; 2]) {
        let own = &self.nodes[place].engine;
        let hand_over = own.retire(&others.map(number));
        for other in others {
            let mut hand_over = hand_over.clone();
            while let Some(message) = hand_over.next_message(own) {
                let answer = self.nodes[other].engine.answer(number(place), &message);
                assert_eq!(hand_over.take_answer(&answer), BatchOutcome::Taken);
            }
        }
    }
}

impl History {
    fn write(&mut self, place: usize) {
        let Cluster { nodes, random, .. } = &mut self.cluster;
        nodes.iter().for_each(|node| node.clock.advance(1));
        let (key, value) = (format!("k{}", random.below(4)), random.below(1_000).to_string());
        if random.chance(60) {
            nodes[place].run(STRINGS, &put_until(&key, &value, Expiry::Never)).unwrap();
            self.model.insert((STRINGS, key.into_bytes()), format!("{value} until None"));
        } else if let Outcome::Removed(Some(_)) = nodes[place].run(STRINGS, &delete(&key)).unwrap() {
            self.model.remove(&(STRINGS, key.into_bytes()));
        }
    }

    fn send(&mut self, from: usize, to: usize) {
        let (one, other) = (&self.cluster.nodes[from].engine, &self.cluster.nodes[to].engine);
        let Some(mut message) = one.next_message_for(number(to), true) else { return };
        if self.bug == Some(Bug::CutBatch) {
            let items = postcard::take_from_bytes::<Message>(&message).unwrap().1.len();
            message.truncate(message.len() - items);
        }
        if self.cluster.random.chance(70) {
            one.process_reply(number(to), &other.answer(number(from), &message));
        } else {
            one.mark_unanswered(number(to));
        }
        self.sent.push((from, to, message));
    }

    /// An earlier batch arrives, late or for the second time.
    fn repeat(&mut self) {
        let place = self.cluster.random.below(self.sent.len() as u64 + 1) as usize;
        if let Some((from, to, message)) = self.sent.get(place) {
            drop(self.cluster.nodes[*to].engine.answer(number(*from), message));
        }
    }

    /// Replaces the replica at index `place` with a new one while writes to it continue.
    fn replace(&mut self, place: usize) {
        (1..3).for_each(|step| self.cluster.repair((place + step) % 3, place));
        self.write(place);
        let cluster = &mut self.cluster;
        let others = cluster.remove(place);
        if self.bug != Some(Bug::NoHandOver) {
            cluster.hand_over(place, others);
        }
        // Messages are addressed by replica ID, so old ones cannot reach the replacement.
        self.sent.retain(|(from, to, _)| *from != place && *to != place);
        cluster.starts += 1;
        cluster.nodes.iter().for_each(|node| node.clock.advance(1));
        cluster.nodes[place] = Node::start(place, cluster.starts, cluster.nodes[place].clock.now_ms());
        (0..3).for_each(|place| cluster.introduce(place));
        others.into_iter().for_each(|other| cluster.repair(place, other));
    }

    fn step(&mut self) {
        let place = self.cluster.random.below(3) as usize;
        let other = (place + 1 + self.cluster.random.below(2) as usize) % 3;
        let engine = self.cluster.nodes[place].engine.clone();
        match self.cluster.random.below(60) {
            0..14 => self.write(place),
            14..42 => self.send(place, other),
            42..49 => self.repeat(),
            49..52 => self.cluster.repair(place, other),
            52 => self.replace(place),
            _ if self.bug == Some(Bug::EarlyForgetting) => {
                engine.table_numbered(STRINGS).unwrap().purge_tombstones(HybridTimestamp::LAST, |_| true);
            }
            _ => engine.forget(),
        }
    }
}

/// Runs random histories and describes the first one after which a replica differs from the model.
fn first_failure(seed: &Seed, bug: Option<Bug>) -> Option<String> {
    // The search for a planted bug ends at the first failure, so a short run does not limit it.
    let default = if bug.is_some() { 300 } else { mnemon_testkit::scaled(120, 300) };
    let rounds = std::env::var("MNEMON_ROUNDS").ok().and_then(|text| text.parse().ok()).unwrap_or(default);
    (0..rounds).find_map(|round| {
        let cluster = Cluster::new(3, seed.random(round));
        cluster.settle();
        let mut history = History { cluster, bug, model: BTreeMap::new(), sent: Vec::new() };
        (0..10 + round % 120).for_each(|_| history.step());
        history.cluster.settle();
        let wrong = history.cluster.nodes.iter().map(Node::rows).find(|rows| *rows != history.model)?;
        Some(format!("round {round}: {wrong:?} instead of {:?}", history.model))
    })
}

#[test]
fn the_last_write_stays_though_batches_are_lost_or_repeated_and_copies_are_replaced() {
    assert_eq!(first_failure(&Seed::of("the_last_write_stays"), None), None);
}

#[test]
fn planted_bugs_are_found() {
    let seed = Seed::of("planted_bugs_are_found");
    for bug in [Bug::CutBatch, Bug::EarlyForgetting, Bug::NoHandOver] {
        assert!(first_failure(&seed, Some(bug)).is_some(), "{bug:?}");
    }
}

#[test]
fn a_replaced_replica_hands_over_its_writes_but_no_deleted_rows() {
    let seed = Seed::of("a_copy_that_was_replaced_while_cut_off");
    let cluster = Cluster::new(3, seed.random(0));
    let put = |key| cluster.nodes[0].run(STRINGS, &put_until(key, "1", Expiry::Never));
    put("old").unwrap();
    cluster.settle();
    put("new").unwrap();
    let others = cluster.remove(0);
    cluster.nodes[1].run(STRINGS, &delete("old")).unwrap();
    for (one, other) in [(1, 2), (2, 1)].repeat(4) {
        cluster.send_batch(one, other, true);
        cluster.repair(one, other);
        cluster.nodes[one].engine.forget();
    }
    assert_eq!(
        others.map(|other| cluster.nodes[other].engine.tombstone_count()),
        [0, 0],
        "no tombstone is left"
    );
    cluster.hand_over(0, others);
    for other in others {
        assert_eq!(Vec::from_iter(cluster.nodes[other].rows().into_keys()), [(STRINGS, b"new".to_vec())]);
    }
    assert!(put("later").is_err(), "no peer would receive it");
}

#[test]
fn a_write_confirmed_by_one_replica_reaches_the_other_after_a_removal() {
    let seed = Seed::of("a_write_that_only_one_copy_has_confirmed");
    let cluster = Cluster::new(3, seed.random(0));
    let [removed, slow, quick] = &cluster.nodes[..] else { unreachable!("there are three") };
    removed.run(STRINGS, &put_until("k", "1", Expiry::Never)).unwrap();
    cluster.settle();
    quick.engine.set_peers(vec![(number(1), String::new())]);
    cluster.repair(2, 1);
    removed.run(STRINGS, &delete("k")).unwrap();
    cluster.send_batch(0, 1, true);
    slow.engine.set_peers(vec![(number(2), String::new())]);
    cluster.hand_over(0, [1, 2]);
    if quick.engine.repair().is_some() {
        cluster.repair(2, 1);
    }
    assert_eq!(quick.rows(), BTreeMap::new());
}

#[test]
fn writes_that_are_over_a_minute_ahead_are_refused_until_their_time_has_come() {
    let seed = Seed::of("writes_that_are_over_a_minute_ahead");
    let cluster = Cluster::new(2, seed.random(0));
    let [ahead, other] = &cluster.nodes[..] else { unreachable!("there are two") };
    cluster.settle();
    ahead.clock.advance(100_000);
    ahead.run(STRINGS, &put_until("k", "1", Expiry::Never)).unwrap();
    let answer = other.engine.answer(number(0), &ahead.engine.next_message_for(number(1), true).unwrap());
    assert!(matches!(ahead.engine.process_reply(number(1), &answer), BatchOutcome::Ahead(60_001..)));
    assert!(!other.engine.rejects_rows_of(number(0)));
    let mut repair = other.engine.repair_from(number(0));
    while let Some(request) = repair.request() {
        repair.take(&other.engine, &ahead.engine.answer(number(1), &request));
    }
    assert!(other.engine.rejects_rows_of(number(0)), "a starting node must not wait for these rows");
    assert_eq!(other.rows(), BTreeMap::new());
    other.clock.advance(100_000);
    cluster.settle();
    assert_eq!(other.rows().len(), 1);
}

#[test]
fn a_node_that_learns_late_that_the_time_was_set_back_still_replicates() {
    const SET_BACK_MS: u64 = 3_600_000;
    let cluster = Cluster::new(2, Seed::of("a_node_that_learns_late").random(0));
    let [late, other] = &cluster.nodes[..] else { unreachable!("there are two") };
    let write_at_the_old_time = |node: &Node, key| {
        node.engine.clock.tick(node.clock.now_ms() + SET_BACK_MS);
        node.run(STRINGS, &put_until(key, "1", Expiry::Never)).unwrap();
    };
    write_at_the_old_time(other, "a");
    write_at_the_old_time(late, "b");
    cluster.settle();
    cluster.nodes.iter().for_each(|node| node.clock.advance(90_000));
    write_at_the_old_time(late, "c");
    cluster.settle();
    assert_eq!(other.rows().len(), 3);
}

#[test]
fn a_batch_that_arrives_again_after_its_key_was_deleted_and_forgotten_changes_nothing() {
    let seed = Seed::of("a_batch_that_arrives_again");
    let cluster = Cluster::new(2, seed.random(0));
    let [one, other] = &cluster.nodes[..] else { unreachable!("there are two") };
    one.run(STRINGS, &put_until("k", "1", Expiry::Never)).unwrap();
    let batch = one.engine.next_message_for(2, true).unwrap();
    one.engine.mark_unanswered(2);
    one.run(STRINGS, &delete("k")).unwrap();
    cluster.settle();
    drop(other.engine.answer(1, &batch));
    assert_eq!(other.rows(), BTreeMap::new());
}

#[test]
fn the_loser_of_a_conflict_is_listed_once_whichever_node_sends_first() {
    let seed = Seed::of("the_loser_of_a_conflict_is_listed_once");
    for first in 0..2 {
        let cluster = Cluster::new(2, seed.random(0));
        cluster.settle();
        for (node, value) in cluster.nodes.iter().zip(["earlier", "later"]) {
            cluster.nodes.iter().for_each(|node| node.clock.advance(1));
            node.run(STRINGS, &put_until("k", value, Expiry::Never)).unwrap();
        }
        cluster.send_batch(first, 1 - first, true);
        cluster.settle();
        cluster.nodes[0].run(STRINGS, &put_until("k", "no conflict", Expiry::Never)).unwrap();
        cluster.settle();
        assert_eq!(losers(&cluster), [("n0".to_owned(), Some(b"earlier"[..].into()))]);
    }
}

/// The node and the value of each conflict that any node lists.
fn losers(cluster: &Cluster) -> Vec<(String, Option<Box<[u8]>>)> {
    let listed =
        |node: &Node| node.engine.conflicts(TableId::of_group(GroupId::EVENTUAL, STRINGS)).unwrap().latest;
    cluster.nodes.iter().flat_map(listed).map(|lost| (lost.node, lost.value)).collect()
}

#[test]
fn lost_messages_neither_hide_nor_invent_a_conflict() {
    let seed = Seed::of("lost_messages_neither_hide_nor_invent_a_conflict");
    for is_delivered in [false, true] {
        let cluster = Cluster::new(2, seed.random(0));
        cluster.settle();
        let write = |at: usize, value| {
            cluster.nodes.iter().for_each(|node| node.clock.advance(1));
            cluster.nodes[at].run(STRINGS, &put_until("k", value, Expiry::Never)).unwrap();
        };
        write(0, "earlier");
        if is_delivered {
            cluster.send_batch(0, 1, false);
        } else {
            cluster.nodes[0].engine.next_message_for(number(1), true).unwrap();
        }
        write(1, "later");
        cluster.send_batch(1, 0, true);
        cluster.nodes[0].engine.mark_unanswered(number(1));
        cluster.settle();
        let expected = (!is_delivered).then(|| ("n0".to_owned(), Some(b"earlier"[..].into())));
        assert_eq!(losers(&cluster), Vec::from_iter(expected));
    }
}
