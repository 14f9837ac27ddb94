//! A table that reports only keys describes the same changes as one that reports rows, and changes its rows in place.

use std::sync::Arc;

use mnemon_store::{
    Change, KeyChange, Kind, ManualClock, Op, Reporting, Sink, Store, StoreConfig, TableId, TableOptions,
    TableReplica,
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

    /// Commits an operation, and returns the reported changes of keys.
    fn commit(&self, time_ms: u64, op: &Op<'_>) -> Vec<(Box<[u8]>, KeyChange)> {
        drop(self.store.commit_one(&self.copy, time_ms, op));
        let describe = |change| match change {
            Change::Key { key, change, .. } => Some((key, change)),
            Change::Fields { key, fields, .. } => Some((key, KeyChange::of_fields(&fields))),
            Change::Row { cause, old, new, .. } => KeyChange::of_rows(cause, old.as_ref(), new.as_ref())
                .map(|(key, change)| (key.into(), change)),
            _ => None,
        };
        self.inbox.take().into_iter().flat_map(|batch| batch.changes).filter_map(describe).collect()
    }
}

proptest! {
    #![proptest_config(crate::config(500))]

    #[test]
    fn keys_describe_the_same_changes_as_rows(
        steps in prop_oneof![vec(step(Content::Strings), 1..120), vec(step(Content::Streams), 1..120)],
    ) {
        let (keys, rows, mut time_ms) = (Side::new(Reporting::Keys), Side::new(Reporting::Rows), 1_000);
        for step in steps {
            let ops = match step {
                Step::One(op) => vec![op],
                Step::Commit(_, ops) => ops,
                _ => Vec::new(),
            };
            time_ms += 1;
            for op in ops {
                prop_assert_eq!(keys.commit(time_ms, &op), rows.commit(time_ms, &op), "{:?}", op);
            }
        }
    }
}

#[test]
fn a_write_to_part_of_a_string_copies_it_only_for_subscribers_of_rows() {
    for (reporting, is_copied) in [(Reporting::Keys, false), (Reporting::Rows, true)] {
        let side = Side::new(reporting);
        let write = |offset| {
            let op = Op::SetRange { key: b"k"[..].into(), offset, part: b"x"[..].into() };
            assert_eq!(side.commit(1, &op).len(), 1);
            side.copy.read_including_expired(b"k").unwrap().unwrap().body().as_ptr()
        };
        assert_eq!(write(1_000) != write(5), is_copied);
    }
}
