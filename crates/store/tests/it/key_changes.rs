//! A table that reports only keys reports every change, and changes its rows in place.

use std::sync::Arc;

use mnemon_store::op::{FieldExpiryStep, GroupStep, StreamStep};
use mnemon_store::{
    Change, Collection, ExpireWhen, KeyEvent, Kind, ManualClock, Op, Reporting, Sink, Store, StoreConfig,
    TableId, TableOptions, TableReplica, When,
};
use proptest::collection::vec;
use proptest::prelude::*;

use crate::step::{Content, Step, step};
use crate::watcher::Inbox;

struct Side {
    store: Store,
    copy: Arc<TableReplica>,
    inbox: Arc<Inbox>,
}

impl Side {
    fn new(reporting: Reporting) -> Self {
        let inbox = Arc::<Inbox>::default();
        let sink: Arc<dyn Sink> = inbox.clone();
        let store =
            Store::new(StoreConfig { sink: Some(sink), ..StoreConfig::new(Box::new(ManualClock::at(1))) });
        let copy = store.create(TableId(1), TableOptions::new(Kind::Set)).unwrap();
        store.set_reporting(&copy, reporting);
        Self { store, copy, inbox }
    }

    /// Commits an operation, and returns the events of each change that is reported by its key.
    fn commit(&self, time_ms: u64, op: &Op<'_>) -> Vec<Vec<KeyEvent>> {
        drop(self.store.commit_one(&self.copy, time_ms, op));
        let events =
            |change| if let Change::Key { events, .. } = change { Some(events.to_vec()) } else { None };
        self.inbox.take().into_iter().flat_map(|batch| batch.changes).filter_map(events).collect()
    }

    /// The value and the expiry time under a key.
    fn state(&self, key: &[u8]) -> Option<(Vec<u8>, Option<Collection>, Option<u64>)> {
        let row = self.copy.read_including_expired(key).unwrap()?;
        let collection = row.as_collection().as_deref().cloned();
        Some((
            if collection.is_some() { Vec::new() } else { row.body().to_vec() },
            collection,
            row.expires_at(),
        ))
    }
}

/// A read that finds no entry changes only the time at which its consumer was seen, which is not reported.
fn is_group_read(op: &Op<'_>) -> bool {
    let Op::ChangeStream { step, .. } = op else { return false };
    matches!(**step, StreamStep::Group { step: GroupStep::Read { .. }, .. })
}

proptest! {
    #![proptest_config(crate::config(500))]

    #[test]
    fn every_change_of_a_key_is_reported_whether_or_not_rows_are(
        steps in prop_oneof![vec(step(Content::Strings), 1..120), vec(step(Content::Streams), 1..120)],
    ) {
        let (keys, all, mut time_ms) = (Side::new(Reporting::Keys), Side::new(Reporting::All), 1_000);
        for step in steps {
            let ops = match step {
                Step::One(op) => vec![op],
                Step::Commit(_, ops) => ops,
                _ => Vec::new(),
            };
            time_ms += 1;
            for op in ops {
                let state = || op.key().map(|key| keys.state(key));
                let before = state();
                let reported = keys.commit(time_ms, &op);
                prop_assert!(!reported.is_empty() || state() == before || is_group_read(&op), "{:?}", op);
                prop_assert_eq!(reported, all.commit(time_ms, &op), "{:?}", op);
            }
        }
    }
}

#[test]
fn a_write_to_part_of_a_string_copies_it_only_for_subscribers_of_rows() {
    for (reporting, is_copied) in [(Reporting::Keys, false), (Reporting::All, true)] {
        let side = Side::new(reporting);
        let write = |offset| {
            let op = Op::SetRange { key: b"k"[..].into(), offset, part: b"x"[..].into() };
            assert_eq!(side.commit(1, &op).len(), 1);
            side.copy.read_including_expired(b"k").unwrap().unwrap().body().as_ptr()
        };
        assert_eq!(write(1_000) != write(5), is_copied);
    }
}

#[test]
fn expired_fields_are_reported_before_the_write_that_removes_them() {
    use KeyEvent::{Del, Hexpire, Hexpired, Hset, New};

    let side = Side::new(Reporting::Keys);
    let key = || b"h"[..].into();
    let put = |field: &'static [u8]| Op::FieldPut {
        key: key(),
        fields: vec![(field.into(), key())],
        when: When::Always,
    };
    let expire = |field: &'static [u8], at_ms| {
        let step = FieldExpiryStep::Set { fields: vec![field.into()], at_ms, when: ExpireWhen::Always };
        Op::ChangeFieldExpiry { key: key(), step }
    };
    for (field, at_ms) in [(b"a", 10), (b"b", 20), (b"c", 30)] {
        side.commit(1, &put(field));
        assert_eq!(side.commit(1, &expire(field, at_ms)), [[Hexpire]]);
    }
    let purge = Op::ChangeFieldExpiry { key: key(), step: FieldExpiryStep::Purge { limit: 9 } };
    assert_eq!(side.commit(10, &purge), [[Hexpired]]);
    assert_eq!(side.commit(20, &put(b"b")), [[Hexpired, Hset]]);
    side.commit(20, &expire(b"b", 30));
    assert_eq!(side.commit(30, &put(b"d")), [[Hexpired, Del], [New, Hset]]);
}
