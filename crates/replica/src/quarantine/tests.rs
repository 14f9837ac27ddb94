//! Replays of one log with and without a damaged table.

use mnemon_disc::testing::FaultyDisc;
use mnemon_store::{GroupId, Kind, ManualClock, StoreConfig, TableOptions};

use super::*;

const DAMAGED: TableId = TableId::of_group(GroupId(1), 1);
const NOTES: TableId = TableId::of_group(GroupId(1), 2);
const OTHER: TableId = TableId::of_group(GroupId(1), 3);

/// Appends to the row `k` of each table, if the row `k` of the `read` table has this version.
fn commit(read: Option<(TableId, u64)>, tables: &[TableId]) -> Commit<'static> {
    let key = || b"k"[..].into();
    let append = |&table| TableOp { table, op: Op::Append { key: key(), tail: b"x"[..].into() } };
    let checks = Vec::from_iter(read.map(|(table, version)| Check::Key { table, key: key(), version }));
    Commit { checks, ops: tables.iter().map(append).collect(), ..Commit::default() }
}

/// Applies a log whose first `replayed` entries existed at the start.
fn run(disc: &FaultyDisc, is_damaged: bool, log: &[Commit<'_>], replayed: u64) -> (Store, Quarantine) {
    let store = Store::new(StoreConfig::new(Box::new(ManualClock::at(1))));
    for table in [DAMAGED, NOTES, OTHER] {
        store.create(table, TableOptions::new(Kind::Set)).unwrap();
    }
    if is_damaged {
        store.copy(DAMAGED).unwrap().mark_damaged("a.ckp");
    }
    let mut quarantine = Quarantine::new("a.ckp".to_owned(), replayed, Estimates::read(disc, 0).unwrap());
    for (commit, index) in log.iter().zip(1..) {
        drop(quarantine.commit(&store, commit));
        quarantine.finish_entry(&store, disc, index).unwrap();
    }
    (store, quarantine)
}

/// The version of a table's row, or `None` if the table is damaged.
fn version(store: &Store, table: TableId) -> Option<u64> {
    let copy = store.copy(table).unwrap();
    copy.is_open().then(|| store.get(&copy, b"k").map_or(0, |row| row.version()))
}

#[test]
fn writes_that_do_not_depend_on_a_damaged_table_keep_their_effect_and_their_versions() {
    let log = [commit(None, &[DAMAGED]), commit(None, &[DAMAGED, NOTES]), commit(Some((NOTES, 2)), &[NOTES])];
    for is_damaged in [false, true] {
        let (store, _) = run(&FaultyDisc::new(), is_damaged, &log, 3);
        assert_eq!((version(&store, NOTES), store.clock()), (Some(3), 3));
    }
}

#[test]
fn a_table_is_closed_if_a_logged_commit_on_it_is_undecidable() {
    let (store, _) = run(&FaultyDisc::new(), true, &[commit(Some((DAMAGED, 0)), &[NOTES])], 1);
    assert_eq!([NOTES, OTHER].map(|table| version(&store, table)), [None, Some(0)]);

    // The first commit has conflicted, which the replay cannot know.
    let log = [
        commit(Some((DAMAGED, 9)), &[DAMAGED]),
        commit(None, &[NOTES, OTHER]),
        commit(Some((NOTES, 1)), &[NOTES]),
    ];
    let (store, _) = run(&FaultyDisc::new(), true, &log, 3);
    assert_eq!([NOTES, OTHER].map(|table| version(&store, table)), [None, Some(2)]);
}

#[test]
fn commits_that_have_used_an_estimate_are_replayed_or_reported() {
    let disc = FaultyDisc::new();
    let log =
        [commit(Some((DAMAGED, 9)), &[DAMAGED]), commit(None, &[NOTES]), commit(Some((NOTES, 2)), &[NOTES])];
    assert_eq!(version(&run(&disc, true, &log, 2).0, NOTES), Some(3));
    assert_eq!(version(&run(&disc, true, &log, 3).0, NOTES), Some(3));
    // With the file repaired, the last commit would conflict although it was acknowledged.
    assert_eq!(version(&run(&disc, false, &log, 3).0, NOTES), None);
}

#[test]
fn only_a_clear_of_a_damaged_table_is_logged_and_it_ends_the_quarantine() {
    let (disc, write) = (FaultyDisc::new(), commit(None, &[NOTES]));
    let clear = Commit { ops: vec![TableOp { table: DAMAGED, op: Op::Clear }], ..Commit::default() };
    let (store, quarantine) = run(&disc, true, std::slice::from_ref(&write), 1);
    let filter = ProposalFilter::default();
    filter.follow(&quarantine);
    let check = |applied, commit: &Commit<'_>| filter.check(&store, applied, &Body::Commit(commit.clone()));
    assert_eq!(check(0, &write), Err(StoreError::Loading(NOTES)));
    assert_eq!((check(1, &write), check(1, &clear)), (Ok(()), Ok(())));
    assert!(matches!(check(1, &commit(None, &[NOTES, DAMAGED])), Err(StoreError::Damaged { .. })));

    let (store, quarantine) = run(&disc, true, &[write, clear], 1);
    assert_eq!((version(&store, DAMAGED), quarantine.is_active()), (Some(0), false));
}
