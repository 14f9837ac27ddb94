//! A single-row commit takes a fast path. It must match the general path in its results, rows, indexes,
//! snapshots and events.

use std::sync::Arc;

use mnemon_store::{
    Cause, Check, Commit, Expiry, IndexId, Kind, ManualClock, Op, Reporting, Sink, Snapshot, Store,
    StoreConfig, TableId, TableOp, TableOptions, TableReplica, When,
};
use mnemon_term::{Record, Term};
use mnemon_testkit::{Random, Seed, TableState};

use crate::watcher::Inbox;

const TABLE: TableId = TableId(1);
const OTHER: TableId = TableId(2);
const KEYS: u64 = 4;

struct Side {
    store: Store,
    copy: Arc<TableReplica>,
    inbox: Arc<Inbox>,
    time: Arc<ManualClock>,
    snapshots: Vec<Snapshot>,
}

impl Side {
    fn new(kind: Kind, indexed: bool) -> Self {
        let (time, inbox) = (Arc::new(ManualClock::at(1_000)), Arc::<Inbox>::default());
        let sink: Arc<dyn Sink> = inbox.clone();
        let config = StoreConfig { shards: 2, sink: Some(sink), ..StoreConfig::new(Box::new(time.clone())) };
        let store = Store::new(config);
        let [copy, _] = [TABLE, OTHER].map(|table| store.create(table, TableOptions::new(kind)).unwrap());
        if indexed {
            store.add_index(&copy, &IndexId::on(1)).unwrap();
        }
        Self { store, copy, inbox, time, snapshots: Vec::new() }
    }

    /// Commits and describes the result, the snapshot contents and the published events.
    fn commit(&self, checks: Vec<Check<'static>>, op: Op<'static>) -> String {
        let ops = vec![TableOp { table: TABLE, op }];
        let commit = Commit { time_ms: self.store.now_ms(), checks, ops, with_before: false };
        let answer = self.store.commit(&commit).map(|applied| (applied.clock, applied.outcomes));
        let seen =
            |snapshot| (0..KEYS).map(move |number| self.store.get_at(&self.copy, &key(number), snapshot));
        let seen: Vec<_> = self.snapshots.iter().flat_map(seen).collect();
        format!("{answer:?} {seen:?} {:?}", self.inbox.take())
    }

    /// Performs a background event between commits.
    fn background_event(&mut self, event: u64, step: u64) {
        match event {
            0..=9 => self.time.advance(event),
            10..=12 => self.store.set_schema_version(&self.copy, step, event == 10),
            13..=14 => drop(
                self.store
                    .set_reporting(&self.copy, if event == 13 { Reporting::Rows } else { Reporting::Off }),
            ),
            15..=17 => self.snapshots.push(self.store.snapshot(1_000_000)),
            18 => self.snapshots.clear(),
            19 => self.store.maintain_snapshots(),
            _ => {}
        }
    }
}

fn key(number: u64) -> [u8; 1] {
    [b'a' + u8::try_from(number).unwrap()]
}

fn op(random: &mut Random, number: u64, now_ms: u64) -> Op<'static> {
    let key = key(number).to_vec().into();
    let expiry = if random.chance(20) { Expiry::At(now_ms + random.below(30)) } else { Expiry::Never };
    let when = [When::Always, When::Absent, When::Present][random.below(3) as usize];
    let record = [Term::Int(number as i64), Term::Int(random.below(9) as i64)];
    let body = Record::new(&record).unwrap().into_bytes().into();
    match random.below(8) {
        0..=4 => Op::Put { key, body, expiry, when, over_bytes_only: false },
        5 => Op::Counter {
            key,
            attribute: 1,
            by: 7,
            initial: random.chance(50).then_some(body),
            expires_at: None,
        },
        6 => Op::Get { key },
        _ => Op::Delete { key, cause: Cause::Delete, version: 0 },
    }
}

/// Generates checks of the row and the table, most of which hold.
fn checks(random: &mut Random, side: &Side, number: u64) -> Vec<Check<'static>> {
    let off_by = |random: &mut Random| u64::from(random.chance(15));
    let mut checks = Vec::new();
    if random.chance(70) {
        let version = side.copy.schema_version() + off_by(random);
        checks.push(Check::Schema { table: TABLE, version });
    }
    if random.chance(20) {
        checks.push(Check::Swapped { table: TABLE, clock: side.copy.swapped() + off_by(random) });
    }
    if random.chance(80) {
        // Occasionally check another row, which the fast path does not handle.
        let number = if random.chance(10) { (number + 1) % KEYS } else { number };
        let seen = side.store.get(&side.copy, &key(number)).map_or(0, |row| row.version());
        let key = key(number).to_vec().into();
        checks.push(Check::Key { table: TABLE, key, version: seen + off_by(random) });
    }
    checks
}

fn compare(random: &mut Random, kind: Kind, indexed: bool) {
    let (mut short, mut long) = (Side::new(kind, indexed), Side::new(kind, indexed));
    let mut refused = 0;
    for step in 0..3_000 {
        let number = random.below(KEYS);
        let checks = checks(random, &short, number);
        let op = op(random, number, short.store.now_ms());
        // A check of another table's schema always holds, but forces the multi-table path.
        let mut more = checks.clone();
        let version = long.store.copy(OTHER).unwrap().schema_version();
        more.push(Check::Schema { table: OTHER, version });
        let shown = format!("{kind:?}, indexed: {indexed}, step {step}: {op:?} after {checks:?}");
        let (one, other) = (short.commit(checks, op.clone()), long.commit(more, op));
        assert_eq!(one, other, "{shown}");
        let [one_state, other_state] = [&short, &long].map(|side| TableState::of(&side.store, &side.copy));
        assert_eq!(one_state.difference(&other_state), None, "{shown}");
        assert_eq!(one_state.check_indexes(), Ok(()), "{shown}");
        refused += usize::from(one.starts_with("Err"));
        let event = random.below(200);
        short.background_event(event, step);
        long.background_event(event, step);
    }
    assert!((300..2_500).contains(&refused), "{refused}");
}

#[test]
fn a_commit_on_one_row_ends_as_it_does_on_the_long_way() {
    let seed = Seed::of("a_commit_on_one_row_ends_as_it_does_on_the_long_way");
    let mut random = seed.random(0);
    for kind in [Kind::Set, Kind::OrderedSet] {
        for indexed in [false, true] {
            compare(&mut random, kind, indexed);
        }
    }
}
