//! Concurrent transactions on a few rows. The recorded history is checked for strict serializability of
//! commits, and for a consistent state within every attempt, committed or not.

use std::ops::Bound;
use std::sync::Arc;

use mnemon_store::{Kind, ManualClock, StoreConfig};
use mnemon_table::query::Query;
use mnemon_table::schema::{AttributeType, Schema};
use mnemon_table::{Catalog, KeyRange, Object, Table, TableError, Transaction, TransactionOptions};
use mnemon_term::{Record, RecordRef, Term};
use mnemon_testkit::history::{Attempt, Cell, Read};
use mnemon_testkit::serializability::{State, Summary, check};
use mnemon_testkit::{History, Random, Seed, Triple, scaled};
use parking_lot::Mutex;

use crate::CORES;

const THREADS: u64 = 3;
/// Tasks per thread.
const TASKS: u64 = 3;
const KEYS: u64 = 5;
const GROUPS: u64 = 3;

/// The kind of transaction that a client runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum TransactionKind {
    ReadWrite,
    /// A transaction that happens to write nothing.
    Reading,
    /// A transaction that was declared read-only.
    ReadOnly,
}

/// One workload: tables `0` (a set) and `1` (an ordered set) with one index each, and `receipts`, with one
/// row per client.
struct Workload {
    catalog: Arc<Catalog>,
    tables: [Arc<Table>; 2],
    receipts: Arc<Table>,
    history: History,
}

/// The error of a transaction that aborted.
#[derive(Debug)]
enum Failure {
    Deliberate,
    Table(TableError),
}

impl From<TableError> for Failure {
    fn from(error: TableError) -> Self {
        Self::Table(error)
    }
}

fn int(record: RecordRef<'_>, place: usize) -> u64 {
    record.get(place).and_then(|value| value.as_int()).expect("an integer") as u64
}

fn cell(record: RecordRef<'_>) -> Cell {
    Cell { write: int(record, 1), group: int(record, 2) }
}

fn row(record: RecordRef<'_>) -> (u64, Cell) {
    (int(record, 0), cell(record))
}

fn key(number: u64) -> Term {
    Term::Int(number as i64)
}

fn sorted(objects: Vec<Object>) -> Vec<(u64, Cell)> {
    let mut rows: Vec<(u64, Cell)> = objects.iter().map(|object| row(object.record())).collect();
    rows.sort_unstable();
    rows
}

fn range(from: u64, to: u64) -> KeyRange {
    KeyRange { from: Bound::Included(key(from)), to: Bound::Excluded(key(to)), ..KeyRange::default() }
}

impl Workload {
    async fn new(make: fn(StoreConfig) -> Triple) -> (Self, Arc<Triple>) {
        let (catalog, triple) = Triple::catalog(make, &Arc::new(ManualClock::at(1_000)));
        let schema = |name: &str, kind| {
            let mut schema = Schema::builder(name).kind(kind);
            for attribute in ["key", "write", "group"] {
                schema = schema.attribute(attribute, AttributeType::Int);
            }
            schema.index("group").build().unwrap()
        };
        let tables = [
            catalog.admin().create(schema("set", Kind::Set)).await.unwrap(),
            catalog.admin().create(schema("ordered", Kind::OrderedSet)).await.unwrap(),
        ];
        let receipts = Schema::builder("receipts").build().unwrap();
        let receipts = catalog.admin().create(receipts).await.unwrap();
        let arena = Self { catalog, tables, receipts, history: History::default() };
        (arena, triple)
    }

    /// One read inside a transaction, recorded when it returns.
    async fn read(
        &self,
        tx: &Transaction,
        attempt: &mut Attempt,
        random: &mut Random,
    ) -> Result<(), TableError> {
        let number = random.below(2);
        let table = &self.tables[number as usize];
        let at = number as u32;
        match random.below(6) {
            0..3 => {
                let place = random.below(KEYS);
                let found = tx.read(table, &key(place)).await?;
                attempt.saw(Read::Key((at, place), found.map(|object| cell(object.record()))));
            }
            3 => {
                let group = random.below(GROUPS);
                let found = tx.index_read(table, "group", &key(group)).await?;
                attempt.saw(Read::Group(at, group, sorted(found)));
            }
            4 if number == 1 => {
                let from = random.below(KEYS);
                let to = from + random.below(KEYS);
                let found = sorted(tx.range(table, &range(from, to)).await?);
                attempt.saw(Read::Range(at, from, to, found));
            }
            _ => {
                let found = sorted(tx.select(table, &Query::all()).await?);
                attempt.saw(Read::Range(at, 0, u64::MAX, found));
            }
        }
        Ok(())
    }

    async fn write(
        &self,
        tx: &Transaction,
        attempt: &mut Attempt,
        random: &mut Random,
        write: u64,
    ) -> Result<(), TableError> {
        let number = random.below(2);
        let table = &self.tables[number as usize];
        let place = (number as u32, random.below(KEYS));
        let new = Cell { write, group: random.below(GROUPS) };
        let record = Record::new(&[key(place.1), key(new.write), key(new.group)])?;
        match random.below(5) {
            0 => {
                tx.delete(table, &key(place.1)).await?;
                attempt.wrote(place, None);
            }
            1 => {
                // Record the existence check separately from the write, so that it also appears in a
                // conflicted attempt.
                let there = tx.read(table, &key(place.1)).await?.map(|object| cell(object.record()));
                attempt.saw(Read::Key(place, there));
                let stored = tx.insert_new(table, record.as_ref()).await?;
                assert_eq!(stored, there.is_none());
                if stored {
                    attempt.wrote(place, Some(new));
                }
            }
            _ => {
                tx.write(table, record.as_ref()).await?;
                attempt.wrote(place, Some(new));
            }
        }
        Ok(())
    }

    /// The body of a transaction: several steps, yielding between them so that other transactions run.
    async fn perform(
        &self,
        tx: &Transaction,
        attempt: &mut Attempt,
        random: &mut Random,
        (manner, write): (TransactionKind, u64),
    ) -> Result<(), Failure> {
        for step in 0..1 + random.below(6) {
            if random.chance(40) {
                tokio::task::yield_now().await;
            }
            if random.chance(20) {
                std::thread::yield_now();
            }
            if manner == TransactionKind::ReadWrite && random.chance(40) {
                self.write(tx, attempt, random, write * 16 + step).await?;
            } else if manner == TransactionKind::ReadWrite && random.chance(15) {
                self.undone(tx, attempt, random).await?;
            } else {
                self.read(tx, attempt, random).await?;
            }
        }
        if random.chance(5) { Err(Failure::Deliberate) } else { Ok(()) }
    }

    /// A nested transaction that writes and then fails. Its reads count, and its writes do not.
    async fn undone(
        &self,
        tx: &Transaction,
        attempt: &mut Attempt,
        random: &mut Random,
    ) -> Result<(), Failure> {
        let answer = tx
            .nested(|tx| async move {
                self.read(&tx, attempt, random).await?;
                let terms = [key(random.below(KEYS)), key(u64::MAX >> 1), key(0)];
                let record = Record::new(&terms).map_err(TableError::from)?;
                tx.write(&self.tables[random.below(2) as usize], record.as_ref()).await?;
                Err::<(), _>(Failure::Deliberate)
            })
            .await;
        match answer {
            Err(Failure::Deliberate) | Ok(()) => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// One transaction, with all its attempts.
    async fn transact(&self, client: u64, turn: u64, random: &Mutex<Random>, manner: TransactionKind) {
        let called = self.history.now();
        let last: Mutex<Option<Attempt>> = Mutex::default();
        let options = TransactionOptions {
            read_only: manner == TransactionKind::ReadOnly,
            ..TransactionOptions::default()
        };
        let write = client * 1_000_000 + turn;
        let answer = self
            .catalog
            .transaction_with(options, |tx| {
                let last = &last;
                async move {
                    let mut since = called;
                    if let Some(lost) = last.lock().take() {
                        since = lost.ended();
                        self.history.end(lost);
                    }
                    let mut attempt = self.history.begin(format!("{manner:?}"), since);
                    // Give each attempt its own random stream, so that a retry makes different choices.
                    let mut own = split(random);
                    let mut answer = self.perform(&tx, &mut attempt, &mut own, (manner, write)).await;
                    self.history.pause(&mut attempt);
                    if answer.is_ok() && !attempt.is_reading() {
                        let receipt = Record::new(&[key(client), key(turn)]).expect("flat");
                        answer = tx.write(&self.receipts, receipt.as_ref()).await.map_err(Failure::from);
                    }
                    *last.lock() = Some(attempt);
                    answer
                }
            })
            .await;
        let attempt = last.into_inner().expect("it has run");
        match answer {
            Ok(()) if attempt.is_reading() => self.history.end(attempt),
            Ok(()) => {
                let receipt = self
                    .receipts
                    .local()
                    .unwrap()
                    .dirty_read(&key(client))
                    .unwrap()
                    .expect("it was committed");
                assert_eq!(int(receipt.record(), 1), turn, "the receipt of another transaction");
                self.history.committed(attempt, receipt.version());
            }
            Err(Failure::Deliberate) => self.history.end(attempt),
            Err(Failure::Table(error)) => panic!("a transaction: {error}"),
        }
    }

    /// One non-transactional, consistent read of several rows.
    async fn read_plainly(&self, random: &mut Random) {
        let number = random.below(2);
        let table = &self.tables[number as usize];
        let at = number as u32;
        let mut attempt = self.history.begin("one plain read", self.history.now());
        if random.chance(50) {
            let group = random.below(GROUPS);
            let found = table.index_read("group", &key(group)).await.unwrap();
            attempt.saw(Read::Group(at, group, sorted(found)));
        } else {
            let fold = |mut rows: Vec<(u64, Cell)>, record: RecordRef<'_>| {
                rows.push(row(record));
                rows
            };
            let mut rows = table.fold(Vec::new(), fold).await.unwrap();
            rows.sort_unstable();
            attempt.saw(Read::Range(at, 0, u64::MAX, rows));
        }
        self.history.end(attempt);
    }

    async fn client(&self, client: u64, random: Random, transactions: u64) {
        let random = Mutex::new(random);
        for turn in 0..transactions {
            let choice = random.lock().below(20);
            match choice {
                0..12 => self.transact(client, turn, &random, TransactionKind::ReadWrite).await,
                12..15 => self.transact(client, turn, &random, TransactionKind::Reading).await,
                15..18 => self.transact(client, turn, &random, TransactionKind::ReadOnly).await,
                _ => {
                    let mut own = split(&random);
                    self.read_plainly(&mut own).await;
                }
            }
        }
    }

    fn state(&self) -> State {
        let mut state = State::new();
        for (at, table) in self.tables.iter().enumerate() {
            for (key, cell) in sorted(table.local().unwrap().dirty_select(&Query::all()).unwrap()) {
                state.insert((at as u32, key), cell);
            }
        }
        state
    }
}

/// Derives an independent random stream from a client's.
fn split(random: &Mutex<Random>) -> Random {
    Random::from_state(random.lock().next())
}

/// Runs several clients on each thread and checks their history.
fn run(make: fn(StoreConfig) -> Triple, seed: &Seed, round: u64, transactions: u64) -> Summary {
    let runtime = || tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
    let (arena, triple) = runtime().block_on(Workload::new(make));
    let arena = &arena;
    std::thread::scope(|threads| {
        for thread in 0..THREADS {
            threads.spawn(move || {
                let client = |task: u64| {
                    let number = thread * TASKS + task;
                    let random = seed.random(round * 1_000 + number);
                    arena.client(number, random, transactions)
                };
                runtime().block_on(async { tokio::join!(client(0), client(1), client(2)) });
            });
        }
    });
    triple.assert_equal();
    match check(&State::new(), &arena.state(), &arena.history.attempts()) {
        Ok(summary) => summary,
        Err(violation) => panic!("{violation}"),
    }
}

fn rounds(name: &'static str, make: fn(StoreConfig) -> Triple) {
    let seed = Seed::of(name);
    for round in 0..scaled(6, 24) {
        let summary = run(make, &seed, round, 60);
        let expected = (THREADS * TASKS * 60 / 5) as usize;
        assert!(summary.writers > expected && summary.others > expected, "{summary:?}");
    }
}

#[test]
fn concurrent_transactions_are_strictly_serializable() {
    let _alone = CORES.write();
    rounds("concurrent_transactions_are_strictly_serializable", Triple::concurrent);
}

#[test]
fn transactions_over_encoded_commits_are_strictly_serializable() {
    let _alone = CORES.write();
    rounds("transactions_over_encoded_commits_are_strictly_serializable", Triple::new);
}

#[test]
fn transactions_that_are_answered_later_are_strictly_serializable() {
    let _alone = CORES.write();
    rounds("transactions_that_are_answered_later_are_strictly_serializable", Triple::late);
}
