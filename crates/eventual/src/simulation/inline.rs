//! Small batches of plain values are processed inline. All other work is deferred to a blocking thread.

use super::*;
use crate::WouldBlock;
use crate::change::PartFilter;
use crate::items::append_key;
use crate::mode::MAX_INLINE_BYTES;

fn settled_pair() -> Cluster {
    let cluster = Cluster::new(2, Seed::of("inline").random(0));
    cluster.settle();
    cluster
}

#[test]
fn plain_values_are_replicated_inline_in_the_general_encoding() {
    let cluster = settled_pair();
    let [one, other] = &cluster.nodes[..] else { unreachable!("there are two") };
    let table = one.engine.table_numbered(STRINGS).unwrap();
    for expiry in [Expiry::Never, Expiry::At(START_MS + 5), Expiry::Never] {
        one.run(STRINGS, &put_until("k", "value", expiry)).unwrap();
        let message = one.engine.try_next_message_for(2, false).unwrap().unwrap();
        assert!(message.ends_with(&append_key(&table, b"k", PartFilter::All, Vec::new())));
        let Ok(answer) = other.engine.try_answer(1, message) else { panic!("the batch was deferred") };
        assert_eq!(one.engine.process_reply(2, &answer), BatchOutcome::Taken);
        assert_eq!(cluster.difference(), None);
    }
}

#[test]
fn clears_elements_and_large_values_are_deferred() {
    let large = put_until("k", &"x".repeat(MAX_INLINE_BYTES), Expiry::Never);
    let member = Op::ChangeSet { key: b"k"[..].into(), step: SetStep::Add(vec![b"m"[..].into()]) };
    for (op, is_sent_inline) in [(Op::Clear, true), (member, false), (large, false)] {
        let cluster = settled_pair();
        let [one, other] = &cluster.nodes[..] else { unreachable!("there are two") };
        one.run(STRINGS, &put_until("first", "1", Expiry::Never)).unwrap();
        one.run(STRINGS, &op).unwrap();
        let inline = one.engine.try_next_message_for(2, false);
        assert_eq!(inline.is_ok(), is_sent_inline);
        let message = inline.unwrap_or_else(|WouldBlock| one.engine.next_message_for(2, false)).unwrap();
        let deferred = other.engine.try_answer(1, message).unwrap_err();
        assert_eq!(one.engine.process_reply(2, &deferred(&other.engine)), BatchOutcome::Taken);
        cluster.settle();
        assert_eq!(cluster.difference(), None);
    }
}

#[test]
fn a_locked_shard_defers_a_batch_without_losing_writes() {
    let cluster = settled_pair();
    let [one, other] = &cluster.nodes[..] else { unreachable!("there are two") };
    let [sending, receiving] = [one, other].map(|node| node.engine.table_numbered(STRINGS).unwrap());
    for key in ["a", "b"] {
        one.run(STRINGS, &put_until(key, "1", Expiry::Never)).unwrap();
    }
    let held = sending.lock(sending.shard_count() - 1);
    assert_eq!(one.engine.try_next_message_for(2, false), Err(WouldBlock));
    drop(held);
    let message = one.engine.next_message_for(2, false).unwrap();
    let held = receiving.lock(receiving.shard_of(b"b"));
    let deferred = other.engine.try_answer(1, message).unwrap_err();
    drop(held);
    assert_eq!(one.engine.process_reply(2, &deferred(&other.engine)), BatchOutcome::Taken);
    assert_eq!(other.rows().len(), 2);
}
