//! The expiry times of keys and hash fields survive a restart.

use mnemon_disc::testing::{Fate, FaultyDisc, MemoryTrees};
use mnemon_store::collection::{CollectionType, Hash};
use mnemon_store::op::FieldExpiryStep;
use mnemon_store::{ExpireWhen, Kind, Op, When};

use super::node::Node;
use crate::step::{START_MS, Step};

fn steps() -> Vec<Step> {
    let bytes = |text: &'static str| text.as_bytes().into();
    let change = |step| Step::One(Op::ChangeFieldExpiry { key: bytes("h"), step });
    let set = |fields, in_ms| {
        change(FieldExpiryStep::Set { fields, at_ms: START_MS + in_ms, when: ExpireWhen::Always })
    };
    let fields = ["a", "b", "c", "d", "e"].map(|field| (bytes(field), bytes("5"))).into();
    vec![
        Step::One(Op::FieldPut { key: bytes("h"), fields, when: When::Always }),
        set(["a", "b", "c", "d"].map(bytes).into(), 10),
        set(vec![bytes("e")], 50),
        change(FieldExpiryStep::Persist(vec![bytes("a")])),
        Step::Advance(10),
        Step::One(Op::FieldIncrement { key: bytes("h"), field: bytes("b"), by: 1 }),
        change(FieldExpiryStep::Purge { limit: 1 }),
    ]
}

#[test]
fn field_expiry_is_replayed_from_a_checkpoint_at_any_step() {
    for (disc_only, checkpoint) in (0..=steps().len()).flat_map(|at| [(false, at), (true, at)]) {
        let (disc, trees) = (FaultyDisc::new(), MemoryTrees::default());
        let mut node = Node::start_over(&disc, &trees, 1).unwrap();
        node.create_as(Kind::Set, disc_only).unwrap();
        let mut steps = steps();
        steps.insert(checkpoint, Step::Maintain);
        steps.iter().for_each(|step| node.perform(step).unwrap());
        node.sync();

        let again = Node::start_over(&disc.restart(Fate::Lost), &trees.restart(), 1).unwrap();
        again.time.advance(10);
        let row = again.store().get(&again.copy(), b"h").unwrap();
        assert_eq!(row.read_version(), node.store().get(&node.copy(), b"h").unwrap().read_version());
        let hash = Hash::of_row(&row).unwrap();
        let found: Vec<_> =
            hash.iter().map(|of| (of.field()[0], of.value()[0], hash.expires_at(of.field()))).collect();
        assert_eq!(found, [(b'a', b'5', None), (b'e', b'5', Some(START_MS + 50)), (b'b', b'1', None)]);
        assert_eq!(again.copy().due(0, START_MS + 10, 8).len(), 1, "the field d is still to be removed");
        again.workers.close().unwrap();
    }
}

/// A checkpoint reads its snapshot some time after opening it, so later commits in the log can have earlier times.
#[test]
fn a_key_whose_ttl_is_extended_during_a_checkpoint_survives() {
    let disc = FaultyDisc::new();
    let mut node = Node::start(&disc, 1).unwrap();
    node.create(Kind::Set);
    let expire =
        |in_ms| Op::ExpireAt { key: b"h".into(), at_ms: Some(START_MS + in_ms), when: ExpireWhen::Always };
    for step in [steps().remove(0), Step::One(expire(10)), Step::Advance(10), Step::Maintain] {
        node.perform(&step).unwrap();
    }
    assert!(node.store().commit_one(&node.copy(), START_MS + 9, &expire(1_000)).is_ok());
    node.sync();

    let again = Node::start(&disc.restart(Fate::Lost), 1).unwrap();
    assert_eq!(
        again.store().get(&again.copy(), b"h").and_then(|row| row.expires_at()),
        Some(START_MS + 1_000)
    );
}
