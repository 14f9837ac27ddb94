//! The Mnemon side of the embedded benchmarks. It uses the same records and random keys as the Erlang programs.

use std::future::Future;
use std::thread;
use std::time::Duration;

use mnemon::{Error as TableError, Node, Table, Transaction};
use serde::{Deserialize, Serialize};
use tokio::runtime::Runtime;

use crate::clock;
use crate::error::Error;

/// The number of worker threads, equal to the number of Erlang schedulers.
const THREADS: u64 = 2;
/// The number of tasks that run transactions, equal to the number of processes in the Mnesia benchmark.
const TASKS: i64 = 8;
/// The number of rows per task.
const ROWS: i64 = 1_000;
/// The number of operations between clock reads.
pub(super) const BATCH: u64 = 1_000;

/// A node with the runtime its transactions run on.
pub(crate) struct EmbeddedNode {
    pub(crate) runtime: Runtime,
    pub(crate) node: Node,
}

impl EmbeddedNode {
    pub(crate) fn start() -> Result<Self, Error> {
        let threads = usize::try_from(THREADS).unwrap_or(2);
        let runtime =
            tokio::runtime::Builder::new_multi_thread().worker_threads(threads).enable_all().build();
        let runtime = runtime.map_err(|cause| Error::Embedded(cause.to_string()))?;
        let node =
            runtime.block_on(Node::builder().start()).map_err(|cause| Error::Embedded(cause.to_string()))?;
        Ok(Self { runtime, node })
    }

    pub(crate) fn counters(&self) -> Result<Table<Counter>, Error> {
        Ok(self.runtime.block_on(self.node.create_table("counters").into_future())?)
    }

    /// Runs a task for each number below `TASKS` and sums their results.
    pub(crate) fn tasks<F>(&self, task: impl Fn(i64) -> F) -> Result<u64, Error>
    where
        F: Future<Output = Result<u64, TableError>> + Send + 'static,
    {
        self.runtime.block_on(async {
            let tasks: Vec<_> = (0..TASKS).map(|number| tokio::spawn(task(number))).collect();
            let mut sum = 0;
            for task in tasks {
                sum += task.await.map_err(|stopped| Error::Embedded(stopped.to_string()))??;
            }
            Ok(sum)
        })
    }
}

/// A linear congruential generator, like the one in the Erlang programs. It is cheap, and just random enough to
/// cause CPU cache misses.
#[derive(Clone, Copy)]
pub(crate) struct KeyGenerator(u64);

impl KeyGenerator {
    pub(crate) fn new(seed: u64) -> Self {
        Self(seed * 7919)
    }

    pub(crate) fn next(&mut self, below: i64) -> i64 {
        self.0 = (self.0 * 69069 + 1) & 0xffff_ffff;
        (self.0 >> 8) as i64 % below
    }
}

/// The table for the read and write benchmark: a million records, each with an integer key, an integer and 40
/// bytes.
pub(crate) struct RecordsPhase {
    table: Table<Item>,
    records: i64,
}

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Item {
    key: i64,
    value: i64,
    bytes: String,
}

pub(crate) fn item(key: i64) -> Item {
    Item { key, value: key, bytes: "vvvvvvvvvvvvvvvvvvvvvvvvvvvvvvvvvvvvvvvv".to_owned() }
}

/// A later version of [`Item`].
#[derive(Serialize, Deserialize)]
struct NewerItem {
    key: i64,
    value: i64,
    bytes: String,
    #[serde(default)]
    added: i64,
}

impl RecordsPhase {
    pub(crate) fn fill(ours: &EmbeddedNode, records: i64) -> Result<Self, Error> {
        let table = ours.runtime.block_on(ours.node.create_table("items").into_future())?;
        for key in 0..records {
            table.dirty_write(&item(key))?;
        }
        Ok(Self { table, records })
    }

    /// Adds a field that the benchmark's type does not know, so that every write must preserve it.
    pub(crate) fn with_unknown_field(self, ours: &EmbeddedNode) -> Result<Self, Error> {
        ours.runtime.block_on(ours.node.open_or_create::<NewerItem>("items").into_future())?;
        Ok(Self { table: ours.node.table("items")?, ..self })
    }

    /// Random reads per second.
    pub(crate) fn reads(&self, phase: Duration) -> Result<f64, Error> {
        self.rate(phase, |table, key| {
            let found = table.dirty_read(&key)?;
            std::hint::black_box(found);
            Ok(())
        })
    }

    /// Overwrites of existing records per second.
    pub(crate) fn writes(&self, phase: Duration) -> Result<f64, Error> {
        self.rate(phase, |table, key| table.dirty_write(&item(key)))
    }

    fn rate(
        &self,
        phase: Duration,
        operation: impl Fn(&Table<Item>, i64) -> Result<(), TableError> + Sync,
    ) -> Result<f64, Error> {
        let started = clock::now();
        let work = |seed: u64| {
            let mut walk = KeyGenerator::new(seed);
            let mut count = 0u64;
            while started.elapsed() < phase {
                for _ in 0..BATCH {
                    operation(&self.table, walk.next(self.records))?;
                }
                count += BATCH;
            }
            Ok::<u64, TableError>(count)
        };
        let counts: Result<Vec<u64>, TableError> = thread::scope(|scope| {
            let threads: Vec<_> = (1..=THREADS).map(|seed| scope.spawn(move || work(seed))).collect();
            let panicked = || Err(TableError::Aborted("a worker panicked".to_owned()));
            threads.into_iter().map(|thread| thread.join().unwrap_or_else(|_| panicked())).collect()
        });
        Ok(counts?.iter().sum::<u64>() as f64 / started.elapsed().as_secs_f64())
    }
}

/// Counter rows. Each task uses a separate range of a thousand.
pub(crate) struct TransactionsPhase<'o> {
    ours: &'o EmbeddedNode,
    table: Table<Counter>,
}

/// A key and a count.
type Counter = (i64, i64);

fn missing() -> TableError {
    TableError::Aborted("a benchmark row is missing".to_owned())
}

impl<'o> TransactionsPhase<'o> {
    pub(crate) fn fill(ours: &'o EmbeddedNode) -> Result<Self, Error> {
        let table = ours.counters()?;
        for key in 0..TASKS * ROWS {
            table.dirty_write(&(key, 0))?;
        }
        Ok(Self { ours, table })
    }

    /// Read-modify-write transactions per second.
    pub(crate) fn transactions(&self, phase: Duration) -> Result<f64, Error> {
        self.rate(phase, true)
    }

    /// Read-modify-write operations per second without transactions.
    pub(crate) fn dirty(&self, phase: Duration) -> Result<f64, Error> {
        self.rate(phase, false)
    }

    fn rate(&self, phase: Duration, transactional: bool) -> Result<f64, Error> {
        let started = clock::now();
        let count = self.ours.tasks(|number| {
            let (node, table) = (self.ours.node.clone(), self.table.clone());
            async move {
                let mut walk = KeyGenerator::new(number.unsigned_abs() + 1);
                let mut count = 0u64;
                while started.elapsed() < phase {
                    for _ in 0..BATCH {
                        let key = number * ROWS + walk.next(ROWS);
                        if transactional {
                            transact(&node, &table, key).await?;
                        } else {
                            dirty(&table, key)?;
                        }
                    }
                    count += BATCH;
                    tokio::task::yield_now().await;
                }
                Ok(count)
            }
        })?;
        Ok(count as f64 / started.elapsed().as_secs_f64())
    }
}

/// Increments a counter in a transaction.
pub(super) async fn transact(node: &Node, table: &Table<Counter>, key: i64) -> Result<(), TableError> {
    node.transaction(|tx: Transaction| async move {
        let (_, count) = tx.read(table, &key).await?.ok_or_else(missing)?;
        tx.write(table, &(key, count + 1)).await
    })
    .await
}

fn dirty(table: &Table<Counter>, key: i64) -> Result<(), TableError> {
    let (_, count) = table.dirty_read(&key)?.ok_or_else(missing)?;
    table.dirty_write(&(key, count + 1))
}
