//! Checkpoints on a full disk.

use mnemon_testkit::Seed;

use super::exchanging::{TABLES, all, commit, count, filled, start, swap_rows};
use super::*;

const ROWS: u64 = 20;
const ROW_BYTES: usize = 5_000;

pub(super) fn used(disc: &FaultyDisc) -> u64 {
    disc.names().iter().filter_map(|name| disc.bytes(name)).map(|bytes| bytes.len() as u64).sum()
}

/// Waits until the log's background thread has finished preparing and removing segments. If it freed space
/// later, a checkpoint that should fail on the full disk could succeed.
pub(super) fn wait_for_preparer(node: &Node, disc: &FaultyDisc) {
    let is_done = || {
        let names = disc.names();
        let count = |start: &str| names.iter().filter(|name| name.starts_with(start)).count();
        let bytes = names.iter().find(|name| name.starts_with("log-")).and_then(|name| disc.bytes(name));
        let in_use = node.log.status().bytes / bytes.map_or(1, |bytes| bytes.len() as u64);
        // The log keeps two spare segments: one for writes and one for deletions.
        count("log-") as u64 == in_use && count("spare-") >= 2
    };
    let settled = (0..1_000_000).any(|_| {
        std::thread::yield_now();
        is_done()
    });
    assert!(settled, "the preparer has more to do: {:?}", disc.names());
}

#[test]
fn a_checkpoint_on_a_full_disc_frees_what_was_deleted_and_then_writes_the_rest() {
    let seed = Seed::of("a_checkpoint_on_a_full_disc_frees_what_was_deleted_and_then_writes_the_rest");
    let mut random = seed.random(0);
    // Random bytes do not compress.
    let mut put = |place: usize, number: u64| {
        let body: Vec<u8> = (0..ROW_BYTES).map(|_| random.next() as u8).collect();
        let (key, body) = (number.to_be_bytes().to_vec().into(), body.into());
        let (expiry, when) = (Expiry::Never, When::Always);
        TableOp { table: TABLES[place], op: Op::Put { key, body, expiry, when, over_bytes_only: false } }
    };
    let disc = FaultyDisc::new();
    let mut node = filled(&disc);
    node.directory.keep_reserve(4_096);
    for (place, number) in (0..TABLES.len()).flat_map(|place| (0..ROWS).map(move |number| (place, number))) {
        commit(&node, vec![put(place, number)]);
    }
    node.perform(&Step::Maintain).unwrap();
    // Neither the table nor its changes fit in the reserve.
    commit(&node, vec![put(0, ROWS)]);
    node.sync();
    wait_for_preparer(&node, &disc);
    let before = used(&disc);
    disc.set_capacity(Some(before));
    let refused = node.perform(&Step::Maintain);
    assert!(matches!(refused, Err(StoreError::DiscFull(_))), "no room for the table once more: {refused:?}");

    commit(&node, vec![TableOp { table: TABLES[1], op: Op::Clear }]);
    node.local.change_schema(&SchemaChange::Drop { table: TABLES[2] }).ready().unwrap().unwrap();
    node.perform(&Step::Maintain).unwrap();
    let freed = before - used(&disc);
    assert!(freed > ROWS * ROW_BYTES as u64, "{freed} bytes");
    assert!(disc.names().contains(&"reserve".to_owned()), "for the next time");
    let rows = |node: &Node| {
        TABLES[..2].iter().map(|table| node.store().copy(*table).unwrap().len()).collect::<Vec<_>>()
    };
    assert_eq!(rows(&node), [ROWS as usize + 1, 0]);
    let again = start(&disc.restart(Fate::Lost)).unwrap();
    assert_eq!(rows(&again), rows(&node));
    assert!(again.store().copy(TABLES[2]).is_err());
    assert_eq!(all(&again)[..1], all(&node)[..1]);
}

#[test]
fn dropping_a_table_frees_its_log_although_another_table_has_changes_and_does_not_fit() {
    let seed = Seed::of("dropping_a_table_frees_its_log_although_another_table_has_changes_and_does_not_fit");
    for round in 0..12 {
        let mut random = seed.random(round);
        let mut fill = |node: &Node, place: usize| {
            for number in 100..100 + 2 * ROWS {
                let body: Vec<u8> = (0..ROW_BYTES).map(|_| random.next() as u8).collect();
                let (key, expiry, when) = (number.to_be_bytes().to_vec().into(), Expiry::Never, When::Always);
                let op = Op::Put { key, body: body.into(), expiry, when, over_bytes_only: false };
                commit(node, vec![TableOp { table: TABLES[place], op }]);
            }
        };
        let disc = FaultyDisc::new();
        let mut node = filled(&disc);
        node.directory.keep_reserve(4_096);
        fill(&node, 0);
        node.perform(&Step::Maintain).unwrap();
        // Counters reveal a commit that is applied twice, or not at all.
        commit(&node, vec![count(0, 1), count(1, 1)]);
        commit(&node, vec![swap_rows(1, 2)]);
        fill(&node, 2);
        let key = 100_u64.to_be_bytes().to_vec().into();
        commit(
            &node,
            vec![
                count(0, 1),
                TableOp {
                    table: TABLES[0],
                    op: Op::Delete { key, cause: mnemon_store::Cause::Delete, version: 0 },
                },
            ],
        );
        node.local.change_schema(&SchemaChange::Drop { table: TABLES[2] }).ready().unwrap().unwrap();
        node.sync();
        wait_for_preparer(&node, &disc);
        let (expected, log_from) = (all(&node), node.directory.manifest().log_from);
        disc.set_capacity(Some(used(&disc)));
        if round > 0 {
            disc.fail_at(disc.steps() + random.below(60), Fault::Stop);
        }
        drop(node.perform(&Step::Maintain));
        assert!(round > 0 || node.directory.manifest().log_from > log_from + 2 * ROWS, "the log is kept");
        let after = disc.restart(if round % 2 == 0 { Fate::Kept } else { Fate::Torn(round) });
        after.set_capacity(None);
        if round == 0 {
            let repaired = Store::new(StoreConfig::new(Box::new(mnemon_store::ManualClock::at(1))));
            let report =
                repaired.salvage(&mnemon_disc::Salvage::of(Arc::new(after.copy())).unwrap()).unwrap();
            let rows = |table: &mnemon_store::SalvagedTable| (table.rows, table.lost_rows);
            assert_eq!(
                rows(&report.tables[0]),
                (node.store().copy(TABLES[0]).unwrap().len() as u64, Some(0))
            );
        }
        let again = start(&after).unwrap();
        assert_eq!(all(&again), expected, "round {round}");
        commit(&again, vec![count(0, 1)]);
        again.sync();
        assert_eq!(all(&start(&after.restart(Fate::Lost)).unwrap()), all(&again), "round {round}");
    }
}

/// A table whose patch is current. Its many removed keys make it seem much smaller than it is.
fn with_patch(disc: &FaultyDisc, seed: &Seed) -> Node {
    let (mut node, mut random, table) = (filled(disc), seed.random(0), TABLES[0]);
    // The larger rows are saved in pieces of 2 KiB.
    node.store().limits().set_message_bytes(256 << 10);
    let key = |number: u64| number.to_be_bytes().to_vec().into();
    let mut put = |numbers: std::ops::Range<u64>, bytes| {
        Vec::from_iter(numbers.map(|number| {
            let body = Vec::from_iter((0..bytes).map(|_| random.next() as u8)).into();
            let (expiry, when) = (Expiry::Never, When::Always);
            TableOp { table, op: Op::Put { key: key(number), body, expiry, when, over_bytes_only: false } }
        }))
    };
    let remove = |number| TableOp {
        table,
        op: Op::Delete { key: key(number), cause: mnemon_store::Cause::Delete, version: 0 },
    };
    node.directory.keep_reserve(4_096);
    put(100..200, ROW_BYTES).into_iter().chain(put(1_000..3_000, 1)).for_each(|op| commit(&node, vec![op]));
    node.perform(&Step::Maintain).unwrap();
    put(200..220, ROW_BYTES)
        .into_iter()
        .chain((1_000..3_000).map(remove))
        .for_each(|op| commit(&node, vec![op]));
    node.sync();
    wait_for_preparer(&node, disc);
    disc.set_capacity(Some(used(disc) + 40 * ROW_BYTES as u64));
    node.perform(&Step::Maintain).unwrap();
    assert!(node.directory.manifest().checkpoints.iter().any(is_patch));
    node
}

fn is_patch(file: &mnemon_disc::CheckpointRef) -> bool {
    file.table & mnemon_disc::CheckpointRef::PATCH != 0
}

#[test]
fn a_patch_that_cannot_be_merged_does_not_hold_the_log() {
    let disc = FaultyDisc::new();
    let mut node = with_patch(&disc, &Seed::of("a_patch_that_cannot_be_merged_does_not_hold_the_log"));
    commit(&node, vec![count(1, 1)]);
    node.sync();
    disc.set_capacity(None);
    wait_for_preparer(&node, &disc);
    let log_from = node.directory.manifest().log_from;
    disc.set_capacity(Some(used(&disc) + 12 * ROW_BYTES as u64));
    node.perform(&Step::Maintain).unwrap();
    assert!(node.directory.manifest().log_from > log_from);
    assert_eq!(all(&start(&disc.restart(Fate::Lost)).unwrap()), all(&node));
}

#[test]
fn the_repair_of_a_patch_reports_that_older_rows_may_have_returned() {
    let disc = FaultyDisc::new();
    let node =
        with_patch(&disc, &Seed::of("the_repair_of_a_patch_reports_that_older_rows_may_have_returned"));
    let (damaged, patch) =
        (disc.copy(), node.directory.manifest().checkpoints.iter().copied().find(is_patch));
    mnemon_disc::Disc::remove(&damaged, &patch.unwrap().file()).unwrap();
    let repaired = Store::new(StoreConfig::new(Box::new(mnemon_store::ManualClock::at(1))));
    let report = repaired.salvage(&mnemon_disc::Salvage::of(Arc::new(damaged)).unwrap()).unwrap();
    assert!(report.tables[0].damage.iter().any(|damage| damage.to_string().contains("outdated rows")));
}
