//! Single-record commits and transfers by the tasks of a program that embeds one of the three nodes.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use mnemon_node::Node;
use mnemon_table::schema::{AttributeType, Placement, Schema, Storage};
use mnemon_table::{Catalog, Table, TableError, Transaction};
use mnemon_term::{Record, TermRef};
use tokio::runtime::Runtime;

use super::trio::{JOIN_TIMEOUT, with};
use super::writers::KEYS;
use crate::clock;
use crate::error::Error;
use crate::scratch::Scratch;
use crate::server::{Launch, Server};

/// A cluster whose first node, the leader, runs in this program.
pub(super) struct Embedded {
    runtime: Runtime,
    node: Option<Node>,
    catalog: Arc<Catalog>,
    /// A `disc` table and a RAM-only table.
    tables: [Arc<Table>; 2],
    /// The other two nodes, and the first node's data directory.
    _others: (Vec<Server>, Scratch),
}

fn failed(cause: impl std::fmt::Display) -> Error {
    Error::Embedded(cause.to_string())
}

impl Embedded {
    /// Starts the cluster with `threads` worker threads in this program's runtime. The other two nodes run as
    /// separate server processes with one thread each.
    pub(super) fn start(launch: &Launch, threads: usize) -> Result<Self, Error> {
        let scratch = Scratch::new("tasks")?;
        let runtime =
            tokio::runtime::Builder::new_multi_thread().worker_threads(threads).enable_all().build();
        let runtime = runtime.map_err(failed)?;
        let builder = Node::builder().name("n1").data(scratch.path().join("data"));
        let node = runtime.block_on(builder.cluster(([127, 0, 0, 1], 0).into()).start()).map_err(failed)?;
        let founder = node.cluster_addr().map(|address| address.to_string()).unwrap_or_default();
        let mut others = Vec::new();
        for name in ["n2", "n3"] {
            let own = ["--data", "data", "--http", "127.0.0.1:0", "--log", "warn", "--name", name];
            let flags = [&own[..], &["--cluster", "127.0.0.1:0", "--join"]].concat();
            others.push(Server::start(&with(launch, &[&flags[..], &[&founder]].concat()))?);
        }
        let make = |name: &str, storage| {
            let schema = Schema::builder(name)
                .attribute("key", AttributeType::Int)
                .attribute("value", AttributeType::Any)
                .placement(Placement::Count(3))
                .storage(storage)
                .build()?;
            runtime.block_on(async {
                // Retry until the other nodes have joined.
                let made = async {
                    loop {
                        match node.catalog().admin().create(schema.clone()).await {
                            Err(TableError::BadSchema(_)) => {
                                tokio::time::sleep(Duration::from_millis(50)).await;
                            }
                            made => return made,
                        }
                    }
                };
                tokio::time::timeout(JOIN_TIMEOUT, made).await.map_err(failed)?.map_err(Error::from)
            })
        };
        let tables = [make("commits", Storage::Disc)?, make("commits_in_ram", Storage::Ram)?];
        Ok(Self {
            runtime,
            catalog: node.catalog().clone(),
            node: Some(node),
            tables,
            _others: (others, scratch),
        })
    }

    /// Commits per second to the RAM-only table or to the `disc` table.
    pub(super) fn rate(&self, in_ram: bool, tasks: usize, phase: Duration) -> Result<f64, Error> {
        let table = self.tables[usize::from(in_ram)].clone();
        self.measure(tasks, phase, move |[key, _]| commit(table.clone(), key))
    }

    /// Creates a table of accounts in RAM.
    pub(super) fn accounts(&self, partitions: Option<u32>, copies: u16) -> Result<Arc<Table>, Error> {
        let name = format!("accounts_{}_{copies}", partitions.unwrap_or(0));
        let schema = Schema::builder(name.as_str()).attribute("key", AttributeType::Int);
        let mut schema = schema.attribute("balance", AttributeType::Int).storage(Storage::Ram);
        if let Some(partitions) = partitions {
            schema = schema.partitioned(partitions);
        }
        let schema = schema.placement(Placement::Count(copies)).build()?;
        self.runtime.block_on(self.catalog.admin().create_anywhere(schema))?;
        Ok(self.runtime.block_on(self.catalog.open(&name))?)
    }

    /// Transfers per second between random accounts.
    pub(super) fn transfer_rate(
        &self,
        accounts: &Arc<Table>,
        tasks: usize,
        phase: Duration,
    ) -> Result<f64, Error> {
        let (catalog, accounts) = (self.catalog.clone(), accounts.clone());
        self.measure(tasks, phase, move |keys| transfer(catalog.clone(), accounts.clone(), keys))
    }

    /// Calls of `work` per second. Each call gets two random keys.
    fn measure<F>(
        &self,
        tasks: usize,
        phase: Duration,
        work: impl Fn([i64; 2]) -> F + Clone + Send + 'static,
    ) -> Result<f64, Error>
    where
        F: Future<Output = Result<(), TableError>> + Send,
    {
        let (done, is_over) = (Arc::new(AtomicU64::new(0)), Arc::new(AtomicBool::new(false)));
        self.runtime.block_on(async {
            let start = |mut rng| {
                let (work, done, is_over) = (work.clone(), done.clone(), is_over.clone());
                tokio::spawn(async move {
                    while !is_over.load(Relaxed) {
                        work([next_key(&mut rng), next_key(&mut rng)]).await?;
                        done.fetch_add(1, Relaxed);
                    }
                    Ok::<_, TableError>(())
                })
            };
            let all: Vec<_> = (1..=tasks as u64).map(start).collect();
            tokio::time::sleep(phase / 10).await;
            let (began, before) = (clock::now(), done.load(Relaxed));
            tokio::time::sleep(phase).await;
            let (count, seconds) = (done.load(Relaxed) - before, began.elapsed().as_secs_f64());
            is_over.store(true, Relaxed);
            for task in all {
                task.await.map_err(failed)??;
            }
            Ok(count as f64 / seconds)
        })
    }
}

impl Drop for Embedded {
    fn drop(&mut self) {
        if let Some(node) = self.node.take() {
            self.runtime.block_on(node.shutdown());
        }
    }
}

fn next_key(rng: &mut u64) -> i64 {
    *rng ^= *rng << 13;
    *rng ^= *rng >> 7;
    *rng ^= *rng << 17;
    i64::try_from(*rng % KEYS).unwrap_or(0)
}

async fn commit(table: Arc<Table>, key: i64) -> Result<(), TableError> {
    let record = Record::new([TermRef::from(key), TermRef::from(&[b'v'; 40][..])])?;
    table.write(record.as_ref()).await
}

/// Reads and writes two accounts.
async fn transfer(catalog: Arc<Catalog>, accounts: Arc<Table>, keys: [i64; 2]) -> Result<(), TableError> {
    let accounts = &accounts;
    let body = |transaction: Transaction| async move {
        for (key, amount) in keys.into_iter().zip([-1, 1]) {
            let account = transaction.read(accounts, &key.into()).await?;
            let balance = account.and_then(|account| account.record().get(1)?.as_int()).unwrap_or(0);
            let record = Record::new([TermRef::from(key), TermRef::from(balance + amount)])?;
            transaction.write(accounts, record.as_ref()).await?;
        }
        Ok(())
    };
    catalog.transaction(body).await
}
