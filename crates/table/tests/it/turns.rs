//! Slow transactions that compete with fast writers continuously updating the same rows.
//!
//! Tokio's clock is paused, because a turn would otherwise expire after `DEADLINE_MS` of real time on a busy machine.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use mnemon_store::{Check, Expiry, Kind, ManualClock, Op, TableOp, When};
use mnemon_table::schema::Schema;
use mnemon_table::{Catalog, Table, TableError, Transaction, TransactionOptions};
use mnemon_term::{Record, RecordRef, Term, TermRef};

/// How often a slow transaction yields to other writers between reading and writing a row.
const STEPS: usize = 200;
const SHORT: usize = 8;
/// Each attempt advances the clock by one millisecond, so a starved transaction is aborted after this many
/// attempts.
const DEADLINE_MS: u64 = 100;

fn record(key: i64, value: i64) -> Record {
    Record::new(&[Term::Int(key), Term::Int(value)]).unwrap()
}

async fn value(tx: &Transaction, table: &Table, key: i64) -> Result<i64, TableError> {
    let found = tx.read(table, &Term::Int(key)).await?;
    Ok(found.and_then(|object| object.record().get(1).and_then(TermRef::as_int)).unwrap_or(0))
}

struct Rows {
    catalog: Arc<Catalog>,
    table: Arc<Table>,
    clock: Arc<ManualClock>,
    done: AtomicBool,
    /// Attempts of the slow transactions.
    runs: AtomicU64,
    /// Writes of the fast writers.
    written: AtomicU64,
}

impl Rows {
    async fn new(kind: Kind) -> Arc<Self> {
        let clock = Arc::new(ManualClock::at(1));
        let catalog = mnemon_testkit::catalog(Box::new(clock.clone()));
        let table = catalog.admin().create(Schema::builder("t").kind(kind).build().unwrap()).await.unwrap();
        let (done, runs, written) = (AtomicBool::new(false), AtomicU64::new(0), AtomicU64::new(0));
        Arc::new(Self { catalog, table, clock, done, runs, written })
    }

    /// Increments each of these rows in one transaction that yields many times.
    async fn add_slowly(&self, keys: &[i64]) -> Result<(), TableError> {
        let options = TransactionOptions { deadline_ms: DEADLINE_MS, ..TransactionOptions::default() };
        let adding = self.catalog.transaction_with(options, |tx| async move {
            self.runs.fetch_add(1, Ordering::SeqCst);
            self.clock.advance(1);
            for key in keys {
                let present = value(&tx, &self.table, *key).await?;
                for _ in 0..STEPS {
                    tokio::task::yield_now().await;
                }
                tx.write(&self.table, record(*key, present + 1).as_ref()).await?;
            }
            Ok(())
        });
        adding.await
    }

    /// Increments a row in transactions until the test ends.
    async fn add_without_end(&self, key: i64) {
        while !self.done.load(Ordering::SeqCst) {
            let adding = self.catalog.transaction(|tx| async move {
                let present = value(&tx, &self.table, key).await?;
                tx.write(&self.table, record(key, present + 1).as_ref()).await
            });
            let added: Result<(), TableError> = adding.await;
            added.expect("it gets through as well");
            self.written.fetch_add(1, Ordering::SeqCst);
            tokio::task::yield_now().await;
        }
    }

    /// Like `add_without_end`, without transactions.
    async fn count_without_end(&self, key: i64) {
        while !self.done.load(Ordering::SeqCst) {
            self.table.update_counter(&Term::Int(key), 1, 1).await.unwrap();
            self.written.fetch_add(1, Ordering::SeqCst);
            tokio::task::yield_now().await;
        }
    }

    /// Like `add_without_end`, with commits that validate their reads as `WATCH` and `EXEC` do.
    async fn check_without_end(&self, key: i64) {
        let (table, bytes) = (self.table.id(), self.table.key_bytes(&Term::Int(key)));
        while !self.done.load(Ordering::SeqCst) {
            let row = self.table.local().unwrap().row(&bytes).unwrap().expect("it is there");
            let present = RecordRef::trusted(row.body()).get(1).and_then(TermRef::as_int).unwrap();
            let (key, body) = (bytes.as_slice().into(), record(key, present + 1).into_bytes().into());
            let put =
                Op::Put { key, body, expiry: Expiry::Never, when: When::Always, over_bytes_only: false };
            let check = Check::Key { table, key: bytes.as_slice().into(), version: row.version() };
            match self.catalog.submit(vec![check], vec![TableOp { table, op: put }]).await {
                Ok(_) => {
                    self.written.fetch_add(1, Ordering::SeqCst);
                }
                Err(error) => assert_eq!(error, TableError::Conflict),
            }
            tokio::task::yield_now().await;
        }
    }

    /// Stops the writers and checks that no increment was lost.
    async fn end(&self, writers: Vec<tokio::task::JoinHandle<()>>, slowly: u64) {
        self.done.store(true, Ordering::SeqCst);
        for writer in writers {
            writer.await.unwrap();
        }
        let sum = self.table.fold(0, |sum, record| sum + record.get(1).and_then(TermRef::as_int).unwrap());
        assert_eq!(sum.await.unwrap() as u64, self.written.load(Ordering::SeqCst) + slowly);
    }
}

#[tokio::test(start_paused = true)]
async fn a_long_transaction_gets_through_among_short_ones_that_write_its_rows() {
    for kind in [Kind::Set, Kind::OrderedSet] {
        let rows = Rows::new(kind).await;
        let writer = |key: usize| {
            let rows = rows.clone();
            tokio::spawn(async move { rows.add_without_end(key as i64 % 2).await })
        };
        let writers = (0..SHORT).map(writer).collect();
        assert_eq!(rows.add_slowly(&[0, 1]).await, Ok(()));
        assert!(rows.runs.load(Ordering::SeqCst) < 20, "{:?}", rows.runs);
        rows.end(writers, 2).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_long_transaction_gets_through_among_plain_writes_of_its_rows() {
    let rows = Rows::new(Kind::Set).await;
    let writer = |key: usize| {
        let rows = rows.clone();
        tokio::spawn(async move { rows.count_without_end(key as i64 % 2).await })
    };
    let writers = (0..SHORT).map(writer).collect();
    assert_eq!(rows.add_slowly(&[0, 1]).await, Ok(()));
    assert!(rows.runs.load(Ordering::SeqCst) < 20, "{:?}", rows.runs);
    rows.end(writers, 2).await;
}

#[tokio::test(start_paused = true)]
async fn a_long_transaction_gets_through_among_commits_that_check_its_rows() {
    let rows = Rows::new(Kind::Set).await;
    // Create the rows before the writers start.
    assert_eq!(rows.add_slowly(&[0, 1]).await, Ok(()));
    let writer = |key: usize| {
        let rows = rows.clone();
        tokio::spawn(async move { rows.check_without_end(key as i64 % 2).await })
    };
    let writers = (0..SHORT).map(writer).collect();
    assert_eq!(rows.add_slowly(&[0, 1]).await, Ok(()));
    assert!(rows.runs.load(Ordering::SeqCst) < 20, "{:?}", rows.runs);
    rows.end(writers, 4).await;
}

#[tokio::test(start_paused = true)]
async fn long_transactions_that_take_the_same_rows_in_any_order_all_get_through() {
    let rows = Rows::new(Kind::Set).await;
    let writer = |key: usize| {
        let rows = rows.clone();
        tokio::spawn(async move { rows.add_without_end(key as i64 % 3).await })
    };
    let writers = (0..SHORT).map(writer).collect();
    let long = [[0, 1, 2], [2, 1, 0], [1, 0, 2], [2, 0, 1]].map(|keys| {
        let rows = rows.clone();
        tokio::spawn(async move { rows.add_slowly(&keys).await })
    });
    for adding in long {
        assert_eq!(adding.await.unwrap(), Ok(()));
    }
    rows.end(writers, 12).await;
}
