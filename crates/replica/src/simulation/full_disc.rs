//! Groups whose disks fill up.

use std::time::Duration;

use mnemon_disc::CheckpointRef;
use mnemon_disc::checkpoint::parse_checkpoint_name;
use mnemon_disc::testing::{Fate, FaultyDisc};
use mnemon_store::{Cause, Commit, Expiry, Op, Replica as _, SchemaChange, TableId, TableOp, When};
use mnemon_testkit::Seed;

use super::{Storm, TABLE};
use crate::entry::Body;
use crate::members::MemberId;
use crate::proposals::Answer;

const ROW_BYTES: u64 = 1_000;
const PATIENCE_ROUNDS: u32 = 200;
const KEPT_ROWS: u64 = 600;
/// Too little for a second copy of the kept table.
const FREE_BYTES: u64 = 250_000;

impl Storm {
    /// Returns whether the entry was applied.
    fn run(&mut self, body: &Body<'_>) -> bool {
        let is_full =
            |storm: &Self| storm.present.lock().values().any(|of| of.shared.refusal.lock().is_some());
        let adds_data = matches!(body, Body::Commit(commit) if matches!(commit.ops[0].op, Op::Put { .. }));
        for round in 0.. {
            if !adds_data || !is_full(self) {
                break;
            } else if round == PATIENCE_ROUNDS {
                return false;
            }
            self.round();
        }
        let mut answer = self.propose(0, body).unwrap();
        self.calm();
        matches!(answer.try_recv(), Ok(Answer::Commit(Ok(_)) | Answer::Schema(Ok(()))))
    }

    fn put(&mut self, table: TableId, number: u64) -> bool {
        // Random bytes do not compress.
        let body = Vec::from_iter((0..ROW_BYTES).map(|_| self.random.next() as u8)).into();
        let (key, expiry, when) = (number.to_be_bytes().to_vec().into(), Expiry::Never, When::Always);
        self.commit(table, Op::Put { key, body, expiry, when, over_bytes_only: false })
    }

    fn commit(&mut self, table: TableId, op: Op<'_>) -> bool {
        self.run(&Body::Commit(Commit { ops: vec![TableOp { table, op }], ..Commit::default() }))
    }
}

pub(super) fn used(disc: &FaultyDisc) -> u64 {
    disc.names().iter().filter_map(|name| disc.bytes(name)).map(|bytes| bytes.len() as u64).sum()
}

#[test]
fn dropping_a_table_frees_a_full_disc_although_a_larger_table_has_changed() {
    let seed = Seed::of("dropping_a_table_frees_a_full_disc_although_a_larger_table_has_changed");
    let mut storm = Storm::new(3, seed.random(0));
    let mut reserved = storm.reserve(0, "filler").unwrap();
    storm.calm();
    let Ok(Answer::Table(Ok(filler))) = reserved.try_recv() else { panic!("no table") };
    assert!(storm.run(&Body::Schema(SchemaChange::Version { table: filler, version: 2, sealed: false })));
    assert!((0..KEPT_ROWS).all(|number| storm.put(TABLE, number)));
    (0..100).for_each(|_| storm.round());
    // The second member is disk-only. It will receive a snapshot.
    storm.nodes[1].crash(Fate::Kept, &storm.present);
    storm.present.lock().values().for_each(|replica| replica.parted(MemberId(2), Duration::ZERO));
    storm.nodes[1].number = MemberId::NONE;
    let absent = std::mem::replace(&mut storm.nodes[1].identity, 99);
    for node in [&storm.nodes[0], &storm.nodes[2]] {
        node.disc.set_capacity(Some(used(&node.disc) + FREE_BYTES));
    }

    let filled = (0..KEPT_ROWS).take_while(|number| storm.put(filler, *number)).count() as u64;
    assert!((50..KEPT_ROWS).contains(&filled), "{filled} rows fit");
    assert!(storm.commit(
        TABLE,
        Op::Delete { key: 7_u64.to_be_bytes().to_vec().into(), cause: Cause::Delete, version: 0 }
    ));
    assert!(storm.run(&Body::Schema(SchemaChange::Drop { table: filler })));
    assert!((0..filled / 8).all(|number| storm.put(TABLE, 100 + number)), "writes are refused");
    let is_patch =
        |name: &String| parse_checkpoint_name(name).is_some_and(|(of, _)| of & CheckpointRef::PATCH != 0);
    assert!([0, 2].iter().all(|at| storm.nodes[*at].disc.names().iter().any(is_patch)));

    (storm.nodes[1].identity, storm.nodes[1].number) = (absent, MemberId(absent));
    storm.nodes[2].crash(Fate::Lost, &storm.present);
    storm.calm();
    storm.check();
    let store = storm.nodes[1].running.as_ref().unwrap().raft_replica.store();
    assert_eq!(store.copy(TABLE).unwrap().len() as u64, KEPT_ROWS - 1);
}
