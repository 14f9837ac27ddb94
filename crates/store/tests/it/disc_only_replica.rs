//! Tests that the store of a disk-only replica matches an in-memory one, also after crashes and disk errors.

use std::io::ErrorKind;
use std::ops::{Bound, Range};
use std::sync::Arc;
use std::time::Duration;

use mnemon_disc::DataDirectory;
use mnemon_disc::checkpoint::CheckpointOptions;
use mnemon_disc::testing::{Fate, Fault, FaultyDisc, MemoryTrees};
use mnemon_store::{
    Cause, Check, Commit, Expiry, GroupId, IndexId, Kind, ManualClock, Op, SchemaJob, Store, StoreConfig,
    TableId, TableOp, TableOptions, When,
};
use mnemon_term::{Record, Term};
use mnemon_testkit::{Seed, TableState};

use crate::step::record;

const TABLE: TableId = TableId::of_group(GroupId(1), 300);

struct Member {
    store: Store,
    directory: DataDirectory,
}

impl Member {
    /// Starts from the snapshot on `disc`. Without `trees`, the rows are in memory.
    fn start(disc: &FaultyDisc, trees: Option<&MemoryTrees>, kind: Kind) -> Self {
        let config = StoreConfig { shards: 2, ..StoreConfig::new(Box::new(ManualClock::at(1))) };
        let store = match trees {
            Some(trees) => Store::disc_only(config, Arc::new(trees.clone()), Arc::new(300)),
            None => Store::new(config),
        };
        let member =
            Self { store, directory: DataDirectory::on(Arc::new(disc.clone()), || [1; 16]).unwrap() };
        if member.directory.manifest().meta.is_empty() {
            member.store.create(TABLE, TableOptions::new(kind)).unwrap();
        } else {
            member.load();
        }
        member
    }

    fn load(&self) {
        let manifest = self.directory.manifest();
        let loading = self.store.install_snapshot(&manifest.meta, &manifest.checkpoints, &self.directory);
        loading.unwrap().run(&self.store, |_| 0, |_| ()).unwrap();
    }

    fn save(&mut self) -> Option<()> {
        let (image, directory) = (self.store.group_snapshot().ok()?, &mut self.directory);
        let files = self.store.write_snapshot(&image, &[], directory.disc(), directory.node()).ok()?;
        directory.publish(1, files, image.tables().to_vec()).ok()?;
        self.store.remove_unused_trees(image.tables()).ok()
    }

    /// Applies entries of a log that has increments and one clear. Each advances the clock by one.
    fn apply(&self, entries: Range<u64>) -> Option<()> {
        for index in entries {
            let key = vec![(index % 5) as u8].into();
            let op = if index == 17 { Op::Clear } else { Op::Increment { key, by: 1 } };
            self.store.commit_agreed_write(1, &TableOp { table: TABLE, op }).ok()?.1.unwrap();
        }
        Some(())
    }

    fn assert_same(&self, other: &Self) {
        let state = |store: &Store| TableState::of(store, &store.copy(TABLE).unwrap());
        assert_eq!(state(&self.store).difference(&state(&other.store)), None);
        assert_eq!(self.store.clock(), other.store.clock());
    }
}

fn in_memory(entries: u64) -> Member {
    let member = Member::start(&FaultyDisc::new(), None, Kind::Set);
    member.apply(0..entries).unwrap();
    member
}

#[test]
fn replay_repeats_no_increment_after_a_crash_at_any_step() {
    let expected = in_memory(40);
    for stops_trees in [true, false] {
        for step in 0..u64::MAX {
            let (disc, trees) = (FaultyDisc::new(), MemoryTrees::default());
            let mut member = Member::start(&disc, Some(&trees), Kind::Set);
            if stops_trees {
                trees.stop_at(step);
            } else {
                disc.fail_at(disc.steps() + step, Fault::Stop);
            }
            let finished = (0..4).try_for_each(|round| {
                member.apply(9 * round..9 * (round + 1))?;
                member.save()
            });
            let (disc, mut trees) = (disc.restart(Fate::Lost), trees);
            // The second start must not see what the first has replayed.
            for _ in 0..2 {
                trees = trees.restart();
                let member = Member::start(&disc, Some(&trees), Kind::Set);
                member.apply(member.store.clock()..40).unwrap();
                member.assert_same(&expected);
            }
            if finished.is_some() {
                break;
            }
        }
    }
}

#[test]
fn both_kinds_of_store_give_the_same_results() {
    let seed = Seed::of("both_kinds_of_store_give_the_same_results");
    let mut random = seed.random(0);
    for kind in [Kind::Set, Kind::OrderedSet, Kind::Bag] {
        let (disc, trees) = (FaultyDisc::new(), MemoryTrees::default());
        let memory = Member::start(&FaultyDisc::new(), None, kind);
        let mut member = Member::start(&disc, Some(&trees), kind);
        let index = IndexId::new(&[1], kind != Kind::Bag).unwrap();
        for time_ms in 1..600 {
            let key = vec![random.below(12) as u8];
            let row = memory.store.get(&memory.store.copy(TABLE).unwrap(), &key);
            let version = row.filter(|_| random.chance(80)).map_or(0, |row| row.version());
            let check = if random.chance(80) {
                Check::Key { table: TABLE, key: key.clone().into(), version }
            } else {
                let (from, to) = (Bound::Included(key.as_slice().into()), Bound::Unbounded);
                Check::Scan { table: TABLE, index: None, from, to, seen: Vec::new() }
            };
            let op = match random.below(40) {
                0 => Op::Clear,
                1..10 => Op::Delete { key: key.into(), cause: Cause::Delete, version: 0 },
                number => Op::Put {
                    body: record(&key, number as i64, 0).into(),
                    key: key.into(),
                    expiry: if random.chance(20) { Expiry::At(time_ms + 9) } else { Expiry::Never },
                    when: When::Always,
                    over_bytes_only: false,
                },
            };
            let ops = vec![TableOp { table: TABLE, op }];
            let commit = Commit { time_ms, checks: vec![check], ops, with_before: false };
            let apply = |store: &Store| {
                let copy = store.copy(TABLE).unwrap();
                let indexed = match time_ms % 100 {
                    20 => store.build_index(&copy, &index, &SchemaJob::default(), Some(time_ms)),
                    90 => store.del_index(&copy, &index),
                    _ => Ok(()),
                };
                (indexed, store.dry_run(&commit), store.commit_agreed(&commit).map(|applied| applied.clock))
            };
            assert_eq!(apply(&member.store), apply(&memory.store));
            if random.chance(5) {
                member.save().unwrap();
                member = Member::start(&disc, Some(&trees), kind);
            }
            member.assert_same(&memory);
        }
    }
}

#[test]
fn an_exported_snapshot_is_installed_by_both_kinds_of_store() {
    let mut sender = Member::start(&FaultyDisc::new(), Some(&MemoryTrees::default()), Kind::Set);
    sender.apply(0..12).unwrap();
    sender.save().unwrap();
    sender.apply(12..30).unwrap();
    for trees in [None, Some(MemoryTrees::default())] {
        let mut receiver = Member::start(&FaultyDisc::new(), trees.as_ref(), Kind::Set);
        receiver.apply(0..6).unwrap();
        let (tables, mut rows) = sender.store.export_snapshot(&sender.directory.manifest().meta).unwrap();
        let (table, clock, options) = (rows[0].table, rows[0].clock, CheckpointOptions::default());
        let mut writer = receiver.directory.write_checkpoint(table, clock, Vec::new(), options).unwrap();
        while let Some(page) = rows[0].next_page().unwrap() {
            page.iter().for_each(|row| writer.push(row).unwrap());
        }
        let written = writer.finish().unwrap();
        let file =
            mnemon_disc::CheckpointRef { table, clock, entries: written.entries, bytes: written.bytes };
        receiver.directory.publish(1, vec![file], tables).unwrap();
        receiver.load();
        receiver.assert_same(&in_memory(12));
        assert_eq!(receiver.store.pending_bytes(), 0);
    }
}

#[test]
fn a_full_disc_rejects_no_commit_and_a_read_error_is_permanent() {
    let trees = MemoryTrees::default();
    let member = Member::start(&FaultyDisc::new(), Some(&trees), Kind::Set);
    trees.fail_writes(Some(ErrorKind::StorageFull));
    member.apply(0..30).unwrap();
    assert!(member.store.trees_no_space_cause().is_some());
    trees.fail_writes(None);
    member.store.flush_trees().unwrap();
    member.assert_same(&in_memory(30));

    trees.fail_reads(Some(ErrorKind::Other));
    assert_eq!(member.apply(30..31), None);
    trees.fail_reads(None);
    assert_eq!(member.apply(31..32), None);
    assert!(member.store.check_trees().is_err());
}

/// Applies entries until the replica has written `batches` more batches.
#[cfg(test)]
fn write_batches(member: &Member, trees: &MemoryTrees, batches: u64) {
    let end = trees.ingested() + batches;
    while trees.ingested() < end {
        member.apply(0..5).unwrap();
    }
}

#[test]
fn commits_do_not_wait_for_the_end_of_a_compaction_that_keeps_up_with_them() {
    let trees = MemoryTrees::default();
    let member = Member::start(&FaultyDisc::new(), Some(&trees), Kind::Set);
    write_batches(&member, &trees, 1);
    assert!(member.store.claim_compaction());
    trees.fix_backlog(4);
    write_batches(&member, &trees, 200);
    assert_eq!(trees.compacted(), 0);
}

#[test]
fn commits_pause_while_a_compaction_is_behind() {
    let trees = MemoryTrees::default();
    let member = Member::start(&FaultyDisc::new(), Some(&trees), Kind::Set);
    write_batches(&member, &trees, 1);
    assert!(member.store.claim_compaction());
    trees.fix_backlog(10);
    let began = mnemon_platform::since_boot();
    write_batches(&member, &trees, 5);
    // The first batch may have been complete already, and each of the others pauses for 16 ms.
    assert!(mnemon_platform::since_boot().saturating_sub(began) >= Duration::from_millis(60));
    assert_eq!(trees.compacted(), 0);
}

#[test]
fn a_writer_compacts_if_no_other_thread_does() {
    let trees = MemoryTrees::default();
    write_batches(&Member::start(&FaultyDisc::new(), Some(&trees), Kind::Set), &trees, 150);
    assert_eq!(trees.compacted(), 2);
}

#[test]
fn an_index_build_counts_the_rows_that_its_entries_keep_in_memory() {
    const ROW_BYTES: usize = 10_000;
    let trees = MemoryTrees::default();
    let store = Member::start(&FaultyDisc::new(), Some(&trees), Kind::Set).store;
    let terms = vec![Term::from(vec![1_u8]), Term::Int(1), Term::from(vec![0_u8; ROW_BYTES])];
    let op = Op::Put {
        body: Record::new(&terms).unwrap().into_bytes().into(),
        key: vec![1_u8].into(),
        expiry: Expiry::Never,
        when: When::Always,
        over_bytes_only: false,
    };
    store.commit_agreed_write(1, &TableOp { table: TABLE, op }).unwrap().1.unwrap();
    store.flush_trees().unwrap();
    assert!(store.pending_bytes() < ROW_BYTES);

    // A full disk keeps the entry in the write buffer.
    trees.fail_writes(Some(ErrorKind::StorageFull));
    store.add_index(&store.copy(TABLE).unwrap(), &IndexId::on(1)).unwrap();
    assert!(store.pending_bytes() > ROW_BYTES);
}
