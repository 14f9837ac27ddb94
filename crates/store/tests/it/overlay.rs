//! An overlay must predict the result of committing the same operations, without changing any stored row.

use mnemon_store::{
    Commit, Kind, ManualClock, Op, Outcome, Overlay, Row, Store, StoreConfig, TableId, TableOp, TableOptions,
};
use proptest::collection::vec;
use proptest::prelude::*;

use crate::step::{Content, START_MS, Step, step};

const TABLE: TableId = TableId(1);

fn unversioned(row: Option<&Row>) -> Option<Vec<u8>> {
    row.map(|row| mnemon_store::row_image::encode(&row.restamped(0, row.expires_at()), Vec::new()).unwrap())
}

fn comparable(outcome: Outcome) -> String {
    match outcome {
        Outcome::Row(row) | Outcome::Removed(row) => format!("{:?}", unversioned(row.as_ref())),
        Outcome::Put { stored, old } => format!("{stored} {:?}", unversioned(old.as_ref())),
        other => format!("{other:?}"),
    }
}

/// Commits the first half of the operations, and applies the second half to an overlay before it is committed.
fn compare(kind: Kind, steps: Vec<Step>) {
    let ops = steps.into_iter().flat_map(|step| match step {
        Step::One(op) => vec![op],
        Step::Commit(_, ops) => ops,
        _ => Vec::new(),
    });
    let ops: Vec<_> = ops.filter(|op| !matches!(op, Op::Count | Op::Delete { version: 1.., .. })).collect();
    let store = Store::new(StoreConfig::new(Box::new(ManualClock::at(START_MS))));
    let copy = store.create(TABLE, TableOptions::new(kind)).unwrap();
    let commit = |op: &Op<'static>| {
        let ops = vec![TableOp { table: TABLE, op: op.clone() }];
        let commit = Commit { time_ms: START_MS, checks: Vec::new(), ops, with_before: false };
        store.commit(&commit).unwrap().outcomes.remove(0).map(comparable)
    };
    let (stored, pending) = ops.split_at(ops.len() / 2);
    stored.iter().for_each(|op| drop(commit(op)));
    let mut overlay = Overlay::default();
    let mut predicted = Vec::new();
    for op in pending {
        predicted.push(op.key().map(|key| {
            overlay.load(TABLE, key, store.get(&copy, key));
            let outcome = overlay.apply(TABLE, kind, op, START_MS).map(comparable);
            (outcome, unversioned(overlay.row(TABLE, key).unwrap()))
        }));
        if *op == Op::Clear {
            overlay.clear(TABLE);
        }
    }
    for (op, predicted) in pending.iter().zip(predicted) {
        let outcome = commit(op);
        assert_eq!(
            op.key().map(|key| (outcome, unversioned(store.get(&copy, key).as_ref()))),
            predicted,
            "{op:?}"
        );
    }
}

proptest! {
    #![proptest_config(crate::config(100))]

    #[test]
    fn an_overlay_predicts_the_commit(
        values in vec(step(Content::Strings), 1..80),
        streams in vec(step(Content::Streams), 1..80),
        records in vec(step(Content::Records), 1..40),
        objects in vec(step(Content::Objects), 1..40),
    ) {
        let _beside_others = crate::CORES.read();
        compare(Kind::Set, values);
        compare(Kind::Set, streams);
        compare(Kind::OrderedSet, records);
        compare(Kind::Bag, objects);
    }
}

fn row(version: u64) -> Option<Row> {
    Some(Row::bytes(version, None, b"a", b"v"))
}

#[test]
fn a_rollback_undoes_writes_and_keeps_reads() {
    let version = |overlay: &Overlay| overlay.row(TABLE, b"a").flatten().map(Row::version);
    let mut overlay = Overlay::default();
    overlay.write(TABLE, b"a", row(1));
    let outer = overlay.savepoint();
    overlay.write(TABLE, b"a", row(2));
    let inner = overlay.savepoint();
    overlay.write(TABLE, b"a", row(3));
    overlay.note_read(TABLE, b"b", 9);
    overlay.close_savepoint(inner, true);
    assert_eq!(version(&overlay), Some(2));
    assert_eq!(overlay.get(TABLE, b"b").unwrap().seen, Some(9));
    overlay.close_savepoint(outer, true);
    assert_eq!(version(&overlay), Some(1));
}

#[test]
fn keys_are_found_beyond_the_linear_search_limit() {
    let mut overlay = Overlay::default();
    for i in 0..100u32 {
        overlay.note_read(TABLE, &i.to_be_bytes(), u64::from(i));
        overlay.note_read(TableId(2), &i.to_be_bytes(), 1_000);
    }
    for i in 0..100u32 {
        assert_eq!(overlay.get(TABLE, &i.to_be_bytes()).unwrap().seen, Some(u64::from(i)));
    }
    assert_eq!(overlay.entries().len(), 200);
}

#[test]
fn clearing_hides_all_earlier_rows_and_keeps_the_checks() {
    let mut overlay = Overlay::default();
    overlay.load(TABLE, b"a", row(1));
    assert!(!overlay.hides(TABLE, b"a"));
    overlay.write(TABLE, b"a", row(2));
    overlay.clear(TABLE);
    assert!(matches!(overlay.row(TABLE, b"a"), Some(None)));
    assert!(overlay.hides(TABLE, b"other") && !overlay.hides(TableId(2), b"other"));
    assert_eq!((overlay.writes().count(), overlay.checks().count()), (0, 1));
}

#[test]
fn origins_follow_a_chain_of_swaps() {
    let [a, b, c] = [1, 2, 3].map(TableId);
    let mut overlay = Overlay::default();
    overlay.swap(a, b);
    overlay.swap(b, c);
    overlay.swap(c, c);
    assert_eq!([a, b, c].map(|table| overlay.origin(table)), [b, c, a]);
}
