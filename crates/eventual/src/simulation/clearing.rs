//! Writes that follow a clear, a restore or a deletion survive on every copy, for all value types.
//!
//! Replicas could converge and still all have lost the same write, so they are compared with a single node
//! that runs the same operations.

use super::*;

/// A write that does not depend on the previous value. Each value type has keys of its own.
fn random_write(random: &mut Random) -> (u32, Op<'static>) {
    let number = random.below(2);
    let key = |kind: &str| format!("{kind}{number}").into_bytes().into();
    let name = random.below(3).to_string();
    let bytes = name.clone().into_bytes().into();
    match random.below(9) {
        0 => (STRINGS, put_until(&format!("string{number}"), &name, Expiry::Never)),
        1 => (STRINGS, Op::Increment { key: key("counter"), by: 1 }),
        2 => (STRINGS, Op::FieldIncrement { key: key("counts"), field: bytes, by: 1 }),
        3 => {
            let fields = vec![(bytes, random.below(100).to_string().into_bytes().into())];
            (STRINGS, Op::FieldPut { key: key("hash"), fields, when: When::Always })
        }
        4 => (STRINGS, Op::ChangeSet { key: key("set"), step: SetStep::Add(vec![bytes]) }),
        5 => (BAG, put_until(&format!("bag{number}"), &name, Expiry::Keep)),
        _ => (RECORDS, count_in_record(&format!("record{number}"), 1, None)),
    }
}

fn put_record(key: &str, count: i64) -> Op<'static> {
    let body = Record::new(&[Term::from(key), Term::from(count)]).unwrap().into_bytes().into();
    let key = key.as_bytes().to_vec().into();
    Op::Put { key, body, expiry: Expiry::Never, when: When::Always, over_bytes_only: false }
}

struct History {
    cluster: Cluster,
    model: Node,
    /// Whether each node has written since the last clear.
    has_written: [bool; 3],
}

impl History {
    fn run(&mut self, place: usize, table: u32, op: &Op<'_>) {
        self.cluster.nodes.iter().for_each(|node| node.clock.advance(1));
        let outcome = self.cluster.nodes[place].run(table, op).unwrap();
        self.cluster.history.push(format!("{place}: {op:?} in {table}"));
        // Deleting a key that has not arrived yet does nothing.
        if !matches!(outcome, Outcome::Removed(None)) {
            self.model.run(table, op).unwrap();
        }
    }

    /// Sends a deletion immediately to the nodes that may have a counter share. A deletion discards a node's
    /// whole share, including increments made before the deletion arrives there, which the model would keep.
    /// The other nodes continue without the deletion.
    fn notify_writers(&self, place: usize) {
        let writers = (0..3).filter(|other| *other != place && self.has_written[*other]);
        writers.for_each(|other| self.cluster.repair(other, place));
    }

    fn step(&mut self) {
        let place = self.cluster.random.below(3) as usize;
        let other = (place + 1 + self.cluster.random.below(2) as usize) % 3;
        let (table, write) = random_write(&mut self.cluster.random);
        match self.cluster.random.below(40) {
            0..12 => {
                self.run(place, table, &write);
                self.has_written[place] = true;
            }
            12..14 => {
                self.run(place, table, &delete(std::str::from_utf8(write.key().unwrap()).unwrap()));
                self.notify_writers(place);
            }
            step @ 14..16 => {
                [STRINGS, RECORDS, BAG].into_iter().for_each(|table| self.run(place, table, &Op::Clear));
                if step == 15 {
                    // A restore is a clear followed by the rows of the backup.
                    self.run(place, RECORDS, &put_record("record0", 100));
                    self.run(place, STRINGS, &put_until("counter0", "100", Expiry::Never));
                }
                self.notify_writers(place);
                self.has_written = [false; 3];
            }
            16..34 => {
                self.cluster.send_batch(place, other, true);
                self.cluster.history.push(format!("{place} sends to {other}"));
            }
            _ => {
                self.cluster.nodes[place].engine.forget();
                self.cluster.history.push(format!("{place} collects tombstones"));
            }
        }
    }
}

#[test]
fn writes_of_all_types_survive_an_earlier_clear_restore_or_deletion() {
    let seed = Seed::of("writes_of_all_types_survive_an_earlier_clear");
    let rounds = std::env::var("MNEMON_ROUNDS")
        .ok()
        .and_then(|text| text.parse().ok())
        .unwrap_or(mnemon_testkit::scaled(100, 200));
    for round in 0..rounds {
        let cluster = Cluster::new(3, seed.random(round));
        cluster.settle();
        let mut history = History { cluster, model: Node::start(0, 1, START_MS), has_written: [false; 3] };
        (0..5 + round % 150).for_each(|_| history.step());
        history.cluster.settle();
        for node in &history.cluster.nodes {
            assert_eq!(node.rows(), history.model.rows(), "after\n{}", history.cluster.history.join("\n"));
        }
    }
}

/// Checks that every copy has only the record `k`, with this count and expiry.
fn assert_all_have_record(cluster: &Cluster, count: i64, expires_at: Option<u64>) {
    let model = Node::start(0, 1, START_MS);
    model.run(RECORDS, &count_in_record("k", count, expires_at)).unwrap();
    cluster.nodes.iter().for_each(|node| assert_eq!(node.rows(), model.rows()));
}

#[test]
fn a_record_counter_survives_a_tombstone_that_only_its_own_node_has_collected() {
    let seed = Seed::of("a_record_counter_survives_a_tombstone");
    let cluster = Cluster::new(2, seed.random(0));
    cluster.settle();
    let first = &cluster.nodes[0];
    first.run(RECORDS, &put_record("k", 7)).unwrap();
    first.run(RECORDS, &delete("k")).unwrap();
    for (from, to) in [(0, 1), (1, 0)].repeat(3) {
        cluster.send_batch(from, to, true);
    }
    first.engine.forget();
    assert_eq!([0, 1].map(|place| cluster.nodes[place].engine.tombstone_count()), [0, 1]);
    first.run(RECORDS, &count_in_record("k", 5, None)).unwrap();
    cluster.settle();
    assert_all_have_record(&cluster, 5, None);
}

#[test]
fn a_record_that_a_counter_creates_expires_on_every_copy() {
    let seed = Seed::of("a_record_that_a_counter_creates_expires");
    let (cluster, expires_at) = (Cluster::new(2, seed.random(0)), Some(START_MS + 1_000));
    cluster.nodes[0].run(RECORDS, &Op::Clear).unwrap();
    cluster.nodes[0].run(RECORDS, &count_in_record("k", 5, expires_at)).unwrap();
    cluster.settle();
    assert_all_have_record(&cluster, 5, expires_at);

    // The second node increments the old record, after a deletion that it has not received.
    cluster.nodes[0].run(RECORDS, &delete("k")).unwrap();
    cluster.nodes.iter().for_each(|node| node.clock.advance(1));
    let expires_at = Some(START_MS + 1_001);
    cluster.nodes[1].run(RECORDS, &count_in_record("k", 2, expires_at)).unwrap();
    cluster.settle();
    assert_all_have_record(&cluster, 2, expires_at);
}
