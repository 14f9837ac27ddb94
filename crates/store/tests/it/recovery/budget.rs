//! How much checkpoints write, and when they are due.

use mnemon_disc::{CheckpointRef, Disc};
use mnemon_store::{Backlog, CheckpointSchedule, ManualClock};
use mnemon_testkit::{Random, Seed};

use super::exchanging::{TABLES, all, commit, filled, start};
use super::full::{used, wait_for_preparer};
use super::*;

const ROW_BYTES: u64 = 1_000;
const MIN_LOG_BYTES: u64 = 4 * ROW_BYTES;

/// Random bytes do not compress.
fn put(random: &mut Random, table: TableId, number: u64) -> TableOp<'static> {
    let (key, expiry, when) = (number.to_be_bytes().to_vec().into(), Expiry::Never, When::Always);
    let body = Vec::from_iter((0..ROW_BYTES).map(|_| random.next() as u8)).into();
    TableOp { table, op: Op::Put { key, body, expiry, when, over_bytes_only: false } }
}

/// A node whose first table has `rows` rows in its checkpoint.
fn with_saved_rows(disc: &FaultyDisc, random: &mut Random, rows: u64) -> Node {
    let mut node = filled(disc);
    (0..rows).for_each(|number| commit(&node, vec![put(random, TABLES[0], number)]));
    node.perform(&Step::Maintain).unwrap();
    node
}

/// Limits the disk to `bytes` more than it holds now.
fn leave_free(node: &Node, disc: &FaultyDisc, bytes: u64) {
    node.sync();
    wait_for_preparer(node, disc);
    disc.set_capacity(Some(used(disc) + bytes));
}

#[test]
fn checkpoints_write_at_most_half_more_than_the_log_at_any_table_size() {
    let seed = Seed::of("checkpoints_write_at_most_half_more_than_the_log_at_any_table_size");
    for rows in [10, 200, u64::MAX] {
        let (mut node, mut random) = (filled(&FaultyDisc::new()), seed.random(0));
        let (mut schedule, mut log_bytes, mut written) = (CheckpointSchedule::new(MIN_LOG_BYTES), 0, 0);
        for number in 0..600 {
            commit(&node, vec![put(&mut random, TABLES[0], number % rows)]);
            log_bytes += ROW_BYTES + 64;
            let memory = node.store().copy(TABLES[0]).unwrap().memory() as u64;
            assert!(log_bytes <= memory.max(MIN_LOG_BYTES + 64 * 4), "{log_bytes} bytes are to be replayed");
            let backlog = Backlog { log_bytes, ..Backlog::default() };
            if schedule.is_due(node.local.store(), &node.directory, backlog, number) {
                written += node.local.store().checkpoint(&mut node.directory).unwrap().bytes;
                schedule.record_success(&node.directory, number);
                log_bytes = 0;
            }
        }
        assert!(2 * written <= 3 * 600 * (ROW_BYTES + 64), "{written} bytes for {rows} rows");
    }
}

#[test]
fn a_checkpoint_is_due_early_if_space_is_short() {
    let (disc, seed) = (FaultyDisc::new(), Seed::of("a_checkpoint_is_due_early_if_space_is_short"));
    let node = with_saved_rows(&disc, &mut seed.random(0), 200);
    commit(&node, vec![put(&mut seed.random(1), TABLES[0], 0)]);
    let mut schedule = CheckpointSchedule::new(MIN_LOG_BYTES);
    let mut is_due = |log_bytes, now_ms| {
        schedule.is_due(node.store(), &node.directory, Backlog { log_bytes, ..Backlog::default() }, now_ms)
    };
    assert!(!is_due(20 * ROW_BYTES, 0));
    leave_free(&node, &disc, 260 * ROW_BYTES);
    assert!(is_due(20 * ROW_BYTES, 1) && !is_due(MIN_LOG_BYTES - 1, 2));
}

#[test]
fn a_table_that_does_not_fit_gets_a_patch_without_trying_a_complete_file() {
    let seed = Seed::of("a_table_that_does_not_fit_gets_a_patch_without_trying_a_complete_file");
    let (disc, mut random) = (FaultyDisc::new(), seed.random(0));
    let mut node = with_saved_rows(&disc, &mut random, 400);
    commit(&node, vec![put(&mut random, TABLES[0], 7)]);
    leave_free(&node, &disc, 300 * ROW_BYTES);
    let before = disc.grown_bytes();
    node.perform(&Step::Maintain).unwrap();
    // The log may have prepared a segment meanwhile.
    assert!(disc.grown_bytes() - before < 50 * ROW_BYTES, "{} bytes", disc.grown_bytes() - before);
    assert!(node.directory.manifest().has_patch());
    assert_eq!(all(&start(&disc.restart(Fate::Lost)).unwrap()), all(&node));
}

#[test]
fn a_checkpoint_that_cannot_fit_waits_for_space_or_deletions() {
    let seed = Seed::of("a_checkpoint_that_cannot_fit_waits_for_space_or_deletions");
    let (disc, mut random) = (FaultyDisc::new(), seed.random(0));
    let mut node = with_saved_rows(&disc, &mut random, 10);
    (10..400).for_each(|number| commit(&node, vec![put(&mut random, TABLES[0], number)]));
    leave_free(&node, &disc, 200 * ROW_BYTES);
    let (mut schedule, before) = (CheckpointSchedule::new(MIN_LOG_BYTES), disc.grown_bytes());
    let mut attempts = |node: &mut Node, seconds: std::ops::Range<u64>| {
        let backlog = Backlog { log_bytes: 400 * ROW_BYTES, is_log_full: true, is_wanted: false };
        let mut outcomes = Vec::new();
        for now_ms in seconds.map(|second| second * 1_000) {
            if schedule.is_due(node.local.store(), &node.directory, backlog, now_ms) {
                let is_done = node.perform(&Step::Maintain).is_ok();
                let record = if is_done {
                    CheckpointSchedule::record_success
                } else {
                    CheckpointSchedule::record_failure
                };
                record(&mut schedule, &node.directory, now_ms);
                outcomes.push(is_done);
            }
        }
        outcomes
    };
    assert_eq!(attempts(&mut node, 0..300), [false; 8]);
    assert!(disc.grown_bytes() - before < 50 * ROW_BYTES, "{} bytes", disc.grown_bytes() - before);
    disc.set_capacity(Some(used(&disc) + 250 * ROW_BYTES));
    assert_eq!(attempts(&mut node, 300..310), [false]);
    let delete = |number: u64| {
        let (key, cause) = (number.to_be_bytes().to_vec().into(), mnemon_store::Cause::Delete);
        TableOp { table: TABLES[0], op: Op::Delete { key, cause, version: 0 } }
    };
    commit(&node, (0..200).map(delete).collect());
    assert_eq!(attempts(&mut node, 310..311), [true]);
    assert_eq!(all(&start(&disc.restart(Fate::Lost)).unwrap()), all(&node));
}

#[test]
fn a_snapshot_fits_all_its_tables_or_writes_nothing() {
    let mut random = Seed::of("a_snapshot_fits_all_its_tables_or_writes_nothing").random(0);
    let (disc, store) = (FaultyDisc::new(), Store::new(StoreConfig::new(Box::new(ManualClock::at(1)))));
    let mut write = |table, rows: u64| {
        let ops = (0..rows).map(|number| put(&mut random, table, number)).collect();
        store.commit_agreed(&Commit { ops, ..Commit::default() }).unwrap();
    };
    let save = |known: &[CheckpointRef], free: u64| {
        disc.set_capacity(Some(used(&disc) + free));
        let files: Arc<dyn Disc> = Arc::new(disc.clone());
        store.write_snapshot(&store.group_snapshot().unwrap(), known, &files, mnemon_disc::NodeId([7; 16]))
    };
    for table in &TABLES[..2] {
        store.create(*table, TableOptions::new(Kind::Set)).unwrap();
        write(*table, 100);
    }
    let known = save(&[], 1 << 20).unwrap();
    write(TABLES[0], 10);
    write(TABLES[1], 30);
    let steps = disc.steps();
    assert!(matches!(save(&known, 35 * ROW_BYTES), Err(StoreError::DiscFull(_))));
    assert_eq!(disc.steps(), steps);
    // Either complete file would fit, but not beside the other table's patch.
    assert_eq!(save(&known, 115 * ROW_BYTES).unwrap().len(), 4);
}

#[test]
fn entries_stay_on_disk_until_their_table_is_loaded() {
    let (disc, seed) = (FaultyDisc::new(), Seed::of("entries_stay_on_disk_until_their_table_is_loaded"));
    let node = filled(&disc);
    commit(&node, vec![put(&mut seed.random(0), TABLES[0], 0)]);
    node.sync();
    let (disc, store) = (disc.copy(), Store::new(StoreConfig::new(Box::new(ManualClock::at(1)))));
    let directory = DataDirectory::on(Arc::new(disc.clone()), || [7; 16]).unwrap();
    let clock = Box::new(SystemMonotonicClock::new());
    let (_, _log, loading) = store.begin_recovery(&directory, LogConfig::default(), clock).unwrap();
    let segment = disc.names().into_iter().find(|name| name.starts_with("log-")).unwrap();
    disc.open(&segment).unwrap().write_at(ROW_BYTES, &[0; 16]).unwrap();
    let failure = loading.run(&store, |_| 0, |_| ()).unwrap_err();
    assert!(failure.to_string().contains(&segment), "{failure}");
}
