//! Replicas that add attributes at different times converge, with every record in the last shape.

use mnemon_store::{GroupId, RecordShape};

use super::*;

const TABLES: [(u32, Kind); 2] = [(400, Kind::Set), (401, Kind::Bag)];
const FIRST_ARITY: usize = 2;
const LAST_ARITY: usize = 4;

fn shape(arity: usize) -> RecordShape {
    RecordShape { arity, defaults: vec![Term::from(1); arity - FIRST_ARITY] }
}

fn create(node: &Node) {
    for (number, kind) in TABLES {
        let (name, spec, definition) = (number.to_string(), TableOptions::new(kind), b"{}".to_vec());
        let new = NewTable { name, number: Some(number), version: 1, spec, indexes: Vec::new(), definition };
        node.engine.reserve_records(new, shape(FIRST_ARITY)).ready().unwrap().unwrap();
    }
}

fn extend(node: &Node, arity: usize) {
    for (number, _) in TABLES {
        node.engine.extend_records(TableId::of_group(GroupId::EVENTUAL, number), shape(arity), &|| ());
    }
}

/// Sends a batch, which the receiver may refuse.
fn send_batch(cluster: &Cluster, from: usize, to: usize) {
    let (sender, receiver) = (&cluster.nodes[from].engine, &cluster.nodes[to].engine);
    if let Some(message) = sender.next_message_for(number(to), true) {
        let answer = receiver.try_answer(number(from), message).unwrap_or_else(|deferred| deferred(receiver));
        assert!(matches!(
            sender.process_reply(number(to), &answer),
            BatchOutcome::Taken | BatchOutcome::Unknown
        ));
    }
}

fn random_write(random: &mut Random, arity: usize) -> (u32, Op<'static>) {
    let (table, kind) = random.pick(&TABLES);
    let terms: Vec<Term> = (0..arity).map(|_| Term::from(random.below(2) as i64)).collect();
    let (name, body) = (format!("{:?}", terms[0]), Record::new(&terms).unwrap().into_bytes().into());
    let (key, attribute) = (name.clone().into_bytes().into(), 1 + random.index(arity - 1) as u16);
    let op = match (random.below(8), kind) {
        (0, _) => delete(&name),
        (1..4, Kind::Bag) => Op::DeleteObject { key, body },
        (1..4, _) => {
            let initial = shape(arity).extend(Record::new([&terms[0], &Term::from(0)]).unwrap().as_bytes());
            Op::Counter { key, attribute, by: 1, initial: initial.map(Into::into), expires_at: None }
        }
        _ => Op::Put { key, body, expiry: Expiry::Never, when: When::Always, over_bytes_only: false },
    };
    (table, op)
}

#[test]
fn replicas_converge_whenever_each_adds_the_attributes() {
    let seed = Seed::of("replicas_converge_whenever_each_adds_the_attributes");
    for round in 0..mnemon_testkit::scaled(100, 1_000) {
        let (mut cluster, mut arities) = (Cluster::new(3, seed.random(round)), [FIRST_ARITY; 3]);
        cluster.nodes.iter().for_each(create);
        cluster.settle();
        for _ in 0..60 {
            cluster.nodes.iter().for_each(|node| node.clock.advance(1));
            let (place, step) = (cluster.random.index(3), cluster.random.below(12));
            match step {
                0 => {
                    arities[place] = LAST_ARITY.min(arities[place] + 1);
                    extend(&cluster.nodes[place], arities[place]);
                }
                1..5 => send_batch(&cluster, place, (place + 1 + step as usize % 2) % 3),
                5 => cluster.nodes[place].engine.forget(),
                _ => {
                    let (table, op) = random_write(&mut cluster.random, arities[place]);
                    let outcome = cluster.nodes[place].run(table, &op);
                    cluster.history.push(format!("{place}: {op:?} in {table}: {outcome:?}"));
                }
            }
        }
        cluster.nodes.iter().for_each(|node| extend(node, LAST_ARITY));
        cluster.settle();
        assert_eq!(cluster.difference(), None, "round {round}");
    }
}

#[test]
fn a_write_in_an_outdated_shape_is_refused() {
    let node = Node::start(0, 1, START_MS);
    create(&node);
    assert!(node.run(TABLES[0].0, &count_in_record("k", 1, None)).is_ok());
    extend(&node, LAST_ARITY);
    assert!(node.run(TABLES[0].0, &count_in_record("other", 1, None)).is_err());
}

#[test]
fn increments_that_survive_a_deletion_count_in_a_record_that_a_later_increment_creates() {
    let record = |last| Record::new([Term::from(0), Term::from(0), last].iter()).unwrap().into_bytes();
    let (table, key) = (TABLES[0].0, || b"k".to_vec().into());
    for (last, expires_at) in
        [(Term::from(0), None), (Term::from(0), Some(START_MS + 60_000)), (Term::nil(), None)]
    {
        let cluster = Cluster::new(2, Random::from_state(1));
        cluster.nodes.iter().for_each(create);
        cluster.nodes.iter().for_each(|node| extend(node, 3));
        let run = |place: usize, op| {
            cluster.nodes.iter().for_each(|node| node.clock.advance(1));
            cluster.nodes[place].run(table, &op).unwrap();
        };
        let (body, expiry, when) = (record(Term::from(0)).into(), Expiry::Never, When::Always);
        run(0, Op::Put { key: key(), body, expiry, when, over_bytes_only: false });
        cluster.settle();
        run(1, delete("k"));
        run(0, Op::Counter { key: key(), attribute: 2, by: 1, initial: None, expires_at: None });
        send_batch(&cluster, 1, 0);
        for place in [0, 1] {
            let initial = Some(record(last.clone()).into());
            run(place, Op::Counter { key: key(), attribute: 1, by: 1, initial, expires_at });
        }
        cluster.settle();
        assert_eq!(cluster.difference(), None, "{last:?}, {expires_at:?}");
    }
}
