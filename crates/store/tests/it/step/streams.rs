//! Generates stream operations, most of which refer to existing entries, groups and consumers.

use mnemon_store::collection::{Claim, StreamId, StreamMetadata, StreamTrim};
use mnemon_store::op::{Bytes, GroupStep, NewId, StreamStep};
use mnemon_store::{Op, When};
use proptest::collection::vec;
use proptest::option;
use proptest::prelude::*;
use proptest::sample::select;

use super::START_MS;

/// Generates an ID, usually one that an entry created during the test may have.
fn id() -> impl Strategy<Value = StreamId> {
    prop_oneof![
        30 => (START_MS..START_MS + 30, 0..4_u64).prop_map(|(ms, sequence)| StreamId { ms, sequence }),
        6 => (0..3_u64, 0..3_u64).prop_map(|(ms, sequence)| StreamId { ms, sequence }),
        1 => Just(StreamId { ms: START_MS + 9, sequence: u64::MAX }),
        1 => Just(StreamId::MAX),
    ]
}

fn count() -> impl Strategy<Value = u64> {
    select(vec![0, 1, 2, 3, 10, u64::MAX])
}

fn consumer() -> impl Strategy<Value = Bytes<'static>> {
    select(vec!["ada", "bob", "eve"]).prop_map(|name| name.as_bytes().into())
}

fn trim() -> impl Strategy<Value = StreamTrim> {
    prop_oneof![select(vec![0, 2, 20]).prop_map(StreamTrim::Length), id().prop_map(StreamTrim::Before)]
}

fn add() -> impl Strategy<Value = StreamStep<'static>> {
    let new = prop_oneof![
        6 => Just(NewId::Now),
        2 => (START_MS..START_MS + 30).prop_map(NewId::At),
        1 => id().prop_map(NewId::Given),
    ];
    let when = select(vec![When::Always, When::Always, When::Always, When::Present, When::Absent]);
    let text = || select(vec!["", "f", "a longer value"]).prop_map(|text| text.as_bytes().into());
    (new, vec(text(), 0..5), option::weighted(0.1, trim()), when)
        .prop_map(|(id, fields, trim, when)| StreamStep::Add { id, fields, trim, when })
}

fn claim() -> impl Strategy<Value = Claim> {
    let given_ms = option::weighted(0.3, START_MS..START_MS + 40);
    (select(vec![0, 0, 1, 10]), given_ms, option::weighted(0.2, 0..5_u64), any::<bool>(), any::<bool>())
        .prop_map(|(idle_ms, given_ms, count, force, only_ids)| Claim {
            idle_ms,
            given_ms,
            count,
            force,
            only_ids,
        })
}

fn group_step() -> impl Strategy<Value = GroupStep<'static>> {
    let ids = || vec(id(), 1..6);
    prop_oneof![
        6 => (option::of(id()), any::<bool>())
            .prop_map(|(last, with_stream)| GroupStep::Create { last, with_stream }),
        1 => option::of(id()).prop_map(GroupStep::SetLast),
        1 => Just(GroupStep::Destroy),
        1 => consumer().prop_map(GroupStep::AddConsumer),
        1 => consumer().prop_map(GroupStep::RemoveConsumer),
        8 => (consumer(), option::weighted(0.3, id()), count(), prop::bool::weighted(0.1))
            .prop_map(|(consumer, behind, count, acknowledged)| GroupStep::Read {
                consumer, behind, count, acknowledged,
            }),
        3 => ids().prop_map(GroupStep::Acknowledge),
        3 => (consumer(), ids(), claim(), option::weighted(0.2, id()))
            .prop_map(|(consumer, ids, claim, last)| GroupStep::Claim { consumer, ids, claim, last }),
        3 => (consumer(), prop_oneof![Just(StreamId::MIN), id()], count(), claim())
            .prop_map(|(consumer, from, count, claim)| GroupStep::ClaimAny { consumer, from, count, claim }),
    ]
}

/// Generates an operation on a stream under one of these keys.
pub(super) fn change(key: impl Strategy<Value = Vec<u8>>) -> impl Strategy<Value = Op<'static>> {
    let facts = (id(), id(), 0..50_u64).prop_map(|(last, last_deleted, added)| StreamMetadata {
        last,
        last_deleted,
        added,
    });
    let name = select(vec!["all", "all", "few"]).prop_map(|name| name.as_bytes().into());
    let step = prop_oneof![
        9 => add(),
        2 => vec(id(), 1..6).prop_map(StreamStep::Delete),
        1 => trim().prop_map(StreamStep::Trim),
        1 => facts.prop_map(StreamStep::SetMetadata),
        14 => (name, group_step()).prop_map(|(name, step)| StreamStep::Group { name, step }),
    ];
    (key, step).prop_map(|(key, step)| Op::ChangeStream { key: key.into(), step: Box::new(step) })
}
