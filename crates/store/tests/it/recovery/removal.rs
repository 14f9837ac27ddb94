//! Deleted disk-only rows must neither slow down readers nor keep using disk space.

use std::collections::BTreeSet;
use std::ops::Bound;

use mnemon_store::{Cause, IndexId, Scan, Source, Value};
use mnemon_term::key::{self, Keying};
use mnemon_term::{Record, Term, TermRef};

use super::*;

const MANY: u32 = 5_000;
/// An upper bound on the entries visited when scans skip the tombstones.
const FEW: u64 = 200;

fn key_of(number: u32) -> Vec<u8> {
    number.to_be_bytes().to_vec()
}

/// Returns a write of a job-queue record with this number and state.
fn job(number: u32, state: u32) -> Op<'static> {
    let body = Record::new(&[number, state].map(Term::from)).unwrap().into_bytes();
    let (expiry, when) = (Expiry::Never, When::Always);
    Op::Put { key: key_of(number).into(), body: body.into(), expiry, when, over_bytes_only: false }
}

fn delete(number: u32) -> Op<'static> {
    Op::Delete { key: key_of(number).into(), cause: Cause::Delete, version: 0 }
}

/// Returns a node with a disk-only table that is flushed only on request.
fn jobs(count: u32) -> (MemoryTrees, Node) {
    let trees = MemoryTrees::default();
    let mut node = Node::start_with(&FaultyDisc::new(), &trees, 1, usize::MAX).unwrap();
    node.create_as(Kind::OrderedSet, true).unwrap();
    (0..count).for_each(|number| perform(&mut node, job(number, 1)));
    flush(&node);
    (trees, node)
}

fn perform(node: &mut Node, op: Op<'static>) {
    node.perform(&Step::One(op)).unwrap();
}

fn flush(node: &Node) {
    node.store().flush_rows(&node.copy()).unwrap();
}

fn keys(node: &Node, mut scan: Scan) -> Vec<Vec<u8>> {
    let mut keys = Vec::new();
    while let Some(page) = scan.next_page(node.store(), &node.copy(), None).unwrap() {
        assert!(page.rows.iter().all(|row| matches!(row.value(), Value::Bytes(_))));
        keys.extend(page.rows.iter().map(|row| row.key().to_vec()));
    }
    keys
}

/// Regression: every scan visited all entries that had ever been deleted from the queue.
#[test]
fn scans_of_an_emptied_queue_read_its_tombstones_once() {
    for is_written in [false, true] {
        let (trees, mut node) = jobs(MANY);
        (0..MANY).for_each(|number| perform(&mut node, delete(number)));
        if is_written {
            flush(&node);
        }
        assert!(keys(&node, Scan::all()).is_empty());
        let before = trees.walked();
        for number in MANY..MANY + 20 {
            assert!(keys(&node, Scan::all()).is_empty());
            perform(&mut node, job(number, 1));
            assert_eq!(keys(&node, Scan::all()), [key_of(number)]);
            perform(&mut node, delete(number));
        }
        let passed = trees.walked() - before;
        assert!(passed < FEW, "{passed} entries passed, written: {is_written}");
    }
}

/// Regression: a lookup of jobs by state visited all jobs that had ever been in that state.
#[test]
fn index_lookups_read_old_tombstones_once() {
    let (trees, mut node) = jobs(MANY);
    node.perform(&Step::AddIndex(1)).unwrap();
    flush(&node);
    (0..MANY).for_each(|number| perform(&mut node, job(number, 2)));
    flush(&node);
    let value = |state: u32| {
        let mut bytes = Vec::new();
        key::encode(TermRef::from(i64::from(state)), Keying::Numeric, &mut bytes);
        bytes
    };
    let (from, to) = (value(1), value(2));
    let look = |node: &Node| {
        keys(
            node,
            Scan::new(Source::Index(IndexId::on(1)), Bound::Included(&from), Bound::Excluded(&to), false),
        )
    };
    assert!(look(&node).is_empty());
    let before = trees.walked();
    (0..20).for_each(|_| assert!(look(&node).is_empty()));
    let passed = trees.walked() - before;
    assert!(passed < FEW, "{passed} entries passed");
    perform(&mut node, job(7, 1));
    assert_eq!(look(&node), [key_of(7)]);
}

#[test]
fn rows_that_come_and_go_between_two_flushes_leave_nothing_on_disc() {
    let (_, mut node) = jobs(1);
    let before = node.copy().disc_bytes();
    (1..1_000).for_each(|number| perform(&mut node, job(number, 1)));
    (1..1_000).for_each(|number| perform(&mut node, delete(number)));
    flush(&node);
    let more = node.copy().disc_bytes() - before;
    assert!(more < 100, "{more} bytes more");
}

/// Regression: the disk space of deleted rows was not freed until the next write, which could take hours.
#[test]
fn deleted_rows_free_disc_space_without_another_write() {
    let (_, mut node) = jobs(0);
    for number in 0..300 {
        let (expiry, when) = (Expiry::Never, When::Always);
        let (key, body) = (key_of(number).into(), vec![1; 10_000].into());
        perform(&mut node, Op::Put { key, body, expiry, when, over_bytes_only: false });
    }
    flush(&node);
    assert!(node.copy().disc_bytes() > 3_000_000);
    (0..300).for_each(|number| perform(&mut node, delete(number)));
    node.store().compact_rows().unwrap();
    assert!(node.copy().disc_bytes() < 1_000, "{} bytes are left", node.copy().disc_bytes());
}

#[derive(Clone, Debug)]
enum Change {
    Write(u32, u32),
    Delete(u32, u32),
    Flush,
    Compact,
    Look(Bound<u32>, Bound<u32>, bool),
}

fn change() -> impl Strategy<Value = Change> {
    let bound = || {
        prop_oneof![
            1 => Just(Bound::Unbounded),
            2 => (0..700u32).prop_map(Bound::Included),
            2 => (0..700u32).prop_map(Bound::Excluded),
        ]
    };
    prop_oneof![
        2 => (0..600u32, 1..20u32).prop_map(|(from, count)| Change::Write(from, count)),
        1 => (0..300u32, 1..300u32).prop_map(|(from, count)| Change::Write(from, count)),
        3 => (0..400u32, 1..300u32).prop_map(|(from, count)| Change::Delete(from, count)),
        1 => Just(Change::Flush),
        1 => Just(Change::Compact),
        6 => (bound(), bound(), any::<bool>()).prop_map(|(from, to, reverse)| Change::Look(from, to, reverse)),
    ]
}

proptest! {
    #![proptest_config(config(40))]

    /// Deletes many rows at once, so that scans record empty ranges.
    #[test]
    fn walks_show_all_rows_wherever_others_were_removed(changes in prop::collection::vec(change(), 1..40)) {
        let (_, mut node) = jobs(600);
        node.perform(&Step::AddIndex(0)).unwrap();
        let mut model: BTreeSet<u32> = (0..600).collect();
        for change in changes {
            match change {
                Change::Write(from, count) => for number in from..from + count {
                    perform(&mut node, job(number, 1));
                    model.insert(number);
                },
                Change::Delete(from, count) => for number in from..from + count {
                    perform(&mut node, delete(number));
                    model.remove(&number);
                },
                Change::Flush => flush(&node),
                Change::Compact => node.store().compact_rows().unwrap(),
                Change::Look(from, to, reverse) => {
                    let (low, high) = (from.map(key_of), to.map(key_of));
                    let scan = Scan::new(
                        Source::Rows,
                        low.as_ref().map(Vec::as_slice),
                        high.as_ref().map(Vec::as_slice),
                        reverse,
                    );
                    let is_in = |number: &&u32| std::ops::RangeBounds::contains(&(from, to), *number);
                    let mut expected: Vec<_> = model.iter().filter(is_in).map(|number| key_of(*number)).collect();
                    if reverse {
                        expected.reverse();
                    }
                    prop_assert_eq!(keys(&node, scan), expected);
                    let scan = Scan::new(Source::Index(IndexId::on(0)), Bound::Unbounded, Bound::Unbounded, reverse);
                    prop_assert_eq!(keys(&node, scan).len(), model.len());
                }
            }
        }
    }
}
