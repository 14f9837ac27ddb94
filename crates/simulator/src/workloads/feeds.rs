//! Readers of a table's history. They change their node with every request.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use mnemon_table::history::{
    self, Batch, Consumer, Cursor, HistoryLimits, Keeping, PastRows, Period, Row, Stamp,
};
use mnemon_table::{Catalog, SystemTable, Table, TableError};
use mnemon_term::{RecordRef, Term, TermRef};
use mnemon_testkit::Random;

use super::bank::{Balances, Bank};
use crate::client::embedded;
use crate::cluster::Cluster;
use crate::invariants::Invariant;
use crate::invariants::balances::Audit;
use crate::invariants::feeds::Replica;
use crate::timeline::{self, Moment};

/// No run reaches these limits, even if its clocks jump.
const LIMITS: HistoryLimits = HistoryLimits { age_ms: 1 << 40, bytes: 1 << 40 };
const CONSUMER: &str = "counter";
/// How often a reader asks for the closed stamp of a moving table, and its pause in between.
const MOVE_POLLS: (usize, Duration) = (50, Duration::from_millis(5));
/// How far a reader advances another table's stamps beyond the time.
const AHEAD_MS: u64 = 1_000;
/// How often a snapshot may begin in a cluster without faults: at first, and after a move that was still running.
const SNAPSHOTS_AT_REST: usize = 3;

pub(crate) struct Reader {
    cluster: Rc<Cluster>,
    table: usize,
    random: Random,
    replica: Replica,
    /// When the last request began whose cursor was valid.
    valid_at: Moment,
    /// The cursor at which the consumer was created.
    consumer_start: Option<Cursor>,
    /// How many snapshots have begun.
    snapshots: usize,
}

/// The key under which the consumer of a table counts its changes.
fn count_key(table: &Table) -> Term {
    format!("count.{}", table.name()).into()
}

impl Reader {
    pub(crate) fn new(cluster: &Rc<Cluster>, table: usize) -> Self {
        let random = Random::from_state(cluster.scenario.seed ^ (cluster.history.new_value() << 32));
        let (replica, valid_at, consumer_start, snapshots) = Default::default();
        Self { cluster: cluster.clone(), table, random, replica, valid_at, consumer_start, snapshots }
    }

    /// Reads until `is_over` is set.
    pub(crate) async fn run(mut self, is_over: Rc<Cell<bool>>) -> Self {
        while !is_over.get() {
            let think_ms = self.random.within(1..=2 * self.cluster.scenario.settings.think_ms);
            self.cluster.think(Duration::from_millis(think_ms)).await;
            let is_done = match self.random.below(20) {
                _ if self.replica.is_in_snapshot => self.follow().await.is_some(),
                0..15 if self.is_moving() => self.note_closed().await.is_some(),
                0..3 => self.read_again().await.is_some(),
                3..6 => self.note_closed().await.is_some(),
                6 => self.audit().await.is_some(),
                7..9 => self.consume().await.is_some(),
                _ => self.follow().await.is_some(),
            };
            timeline::with_report(|report| report.count("History", is_done));
        }
        self
    }

    /// Runs `work` on a node that serves the table. Returns `None` if the node is unavailable.
    async fn call<T, A>(
        &mut self,
        work: impl FnOnce(Arc<Catalog>, Arc<Table>) -> A + Send + 'static,
    ) -> Option<Result<T, TableError>>
    where
        T: Send + 'static,
        A: Future<Output = Result<T, TableError>> + Send + 'static,
    {
        let (cluster, position) = (&self.cluster, self.random.index(self.cluster.nodes.len()));
        let table = &cluster.tables[self.table];
        let node = table.home().unwrap_or(position);
        let is_usable =
            table.is_served_by(node) && cluster.is_member(node) && !cluster.nodes[node].may_leave.get();
        let work = async move |catalog, table| match work(catalog, table).await {
            Err(missing @ TableError::NoTable(_)) => Err(missing),
            result => Ok(result),
        };
        is_usable.then_some(())?;
        embedded::call(&cluster.nodes[node].machine, &table.name, work).await.ok()
    }

    async fn read(&mut self, from: Cursor) -> Option<Result<Batch, TableError>> {
        let wanted = self.random.pick(&[1, 5, 50, 1_000, 1_000]);
        self.call(async move |_, table| history::read(&table, &from, wanted).await).await
    }

    fn require(&self, checked: Result<(), String>) {
        if let Err(message) = checked {
            Invariant::Feeds.violated(Some(&self.cluster.tables[self.table]), message);
        }
    }

    /// Reads the next batch, and returns whether it was empty.
    async fn follow(&mut self) -> Option<bool> {
        let start = timeline::now();
        match self.read(self.replica.cursor.clone()).await? {
            Ok(batch) => {
                self.valid_at = start;
                self.snapshots += usize::from(batch.is_reset);
                let (is_empty, applied) = (batch.is_empty(), self.replica.apply(batch));
                self.require(applied);
                return Some(is_empty);
            }
            Err(TableError::NoHistory(_)) => {
                let turn_on = async |catalog: Arc<Catalog>, table: Arc<Table>| {
                    catalog.admin().set_history(&table.name(), Some(LIMITS)).await
                };
                self.call(turn_on).await;
            }
            Err(lost @ TableError::HistoryLost { .. }) => {
                self.require(
                    self.may_lose_history(self.valid_at)
                        .then_some(())
                        .ok_or_else(|| format!("without a cause: {lost}")),
                );
                timeline::reach("a feed has lost its history".to_owned());
                self.replica = Replica::default();
            }
            Err(_) => {}
        }
        None
    }

    fn may_lose_history(&self, since: Moment) -> bool {
        self.cluster.tables[self.table].may_lose_history_since(since)
    }

    async fn read_again(&mut self) -> Option<()> {
        let cursor = self.replica.earlier_cursor(self.random.index(usize::from(u16::MAX)))?;
        let batch = self.read(cursor).await?.ok()?;
        self.require(self.replica.compare(&batch));
        Some(())
    }

    fn is_moving(&self) -> bool {
        self.cluster.nodes.iter().any(|node| node.machine.is_moving(&self.cluster.tables[self.table].name))
    }

    /// Notes the closed stamp, and keeps doing so during a move. Another table, which may share the source's group,
    /// meanwhile gets stamps ahead of the time, as it would from a node with a fast clock.
    async fn note_closed(&mut self) -> Option<()> {
        let count = self.cluster.tables.len();
        let other = (count > 1).then(|| (self.table + 1 + self.random.index(count - 1)) % count);
        let other = other.map(|other| self.cluster.tables[other].name.clone());
        let watch = async move |catalog: Arc<Catalog>, table: Arc<Table>| {
            let mut periods = vec![Period::current(&table).await?];
            let mut other = other.and_then(|name| catalog.get(&name).ok());
            while catalog.is_moving(&table.name()) && periods.len() < MOVE_POLLS.0 {
                if let Some(ahead) = other.take().filter(|other| !catalog.is_moving(&other.name())) {
                    let stamp = Stamp::end_of(table.now_ms() + AHEAD_MS);
                    other = Period::close(&ahead, stamp).await.is_ok().then_some(ahead);
                }
                let Ok(period) = Period::current(&table).await else { break };
                periods.push(period);
                tokio::time::sleep(MOVE_POLLS.1).await;
            }
            Ok(periods)
        };
        let periods = self.call(watch).await?.ok()?;
        if periods.len() > 1 {
            timeline::reach("closed stamps during a move".to_owned());
        }
        // The periods have the reader's epoch if the cursor is still valid afterwards.
        self.follow().await.map(|_| periods.into_iter().for_each(|period| self.replica.note(period)))
    }

    /// Reads the banks of all replicated tables at one recent stamp.
    async fn audit(&mut self) -> Option<()> {
        let is_shared = |table: &&crate::tables::Table| table.home().is_none() && !table.is_eventual();
        let names = Vec::from_iter(
            self.cluster.tables.iter().map(|table| is_shared(&table).then(|| table.name.clone())),
        );
        names[self.table].as_ref()?;
        let ago_ms = self.random.below(500);
        let read = async move |catalog: Arc<Catalog>, own: Arc<Table>| {
            let (newest, mut all) = (Period::current(&own).await?.newest, BTreeMap::new());
            let stamp = if ago_ms.is_multiple_of(2) {
                newest
            } else {
                Stamp::end_of(newest.time_ms().saturating_sub(ago_ms))
            };
            for (index, name) in
                names.iter().enumerate().filter_map(|(index, name)| Some((index, name.as_ref()?)))
            {
                let table = catalog.open(name).await?;
                let (mut past, mut balances) = (PastRows::open(&table, stamp).await?, Vec::new());
                while let Some(rows) = past.next_rows().await? {
                    balances.extend(rows.iter().filter_map(|row| balance(table.is_database(), index, row)));
                }
                all.insert(index, balances);
            }
            Ok(all)
        };
        let (all, mut banks) = (self.call(read).await?.ok()?, BTreeMap::<Bank, Balances>::new());
        for &(bank, account, balance) in all.values().flatten() {
            banks.entry(bank).or_default()[account] = balance;
        }
        banks.retain(|bank, _| bank.tables.iter().all(|(table, _)| all.contains_key(table)));
        for (bank, balances) in banks {
            timeline::reach("audit of an earlier stamp".to_owned());
            let (auditor, start, end) =
                ("a read of the history".to_owned(), Moment::default(), timeline::now());
            self.cluster.history.audits.borrow_mut().push(Audit { bank, auditor, balances, start, end });
        }
        Some(())
    }

    /// Counts the consumer's next changes in the transaction that acknowledges them, twice at once.
    async fn consume(&mut self) -> Option<bool> {
        let start = self.consumer_start.get_or_insert(self.replica.cursor.clone()).clone();
        let consume = async move |catalog: Arc<Catalog>, table: Arc<Table>| {
            let consumer = Consumer::named(&catalog, &table.name(), CONSUMER, Keeping::Shared).await?;
            let batch = history::read(&table, &consumer.position(&table, &start).await?, 1_000).await?;
            let (counts, key) = (catalog.system_table(SystemTable::CONSUMERS).await?, count_key(&table));
            let count = async |transaction: mnemon_table::Transaction| {
                transaction.update_counter(&counts, &key, 1, batch.changes.len() as i64).await?;
                consumer.acknowledge(&transaction, &batch.from, &batch.cursor).await
            };
            let (first, second) = tokio::join!(catalog.transaction(count), catalog.transaction(count));
            first.or(second).map(|()| batch.is_empty())
        };
        self.call(consume).await?.ok()
    }

    /// Checks the reader's rows and the consumer's count, after the writers have stopped.
    pub(crate) async fn check(mut self) {
        let mut fresh = Self::new(&self.cluster, self.table);
        if self.drain().await.and(fresh.drain().await).is_some() && self.follow().await == Some(true) {
            self.require(self.replica.compare_rows(&fresh.replica));
        }
        let Some(start) = self.consumer_start.clone().filter(|_| !self.may_lose_history(Moment::default()))
        else {
            return;
        };
        let counts = async move |catalog: Arc<Catalog>, table: Arc<Table>| {
            let consumer = Consumer::named(&catalog, &table.name(), CONSUMER, Keeping::Shared).await?;
            let counted =
                catalog.system_table(SystemTable::CONSUMERS).await?.read(&count_key(&table)).await?;
            let counted = counted.and_then(|object| object.record().get(1)?.as_int()).unwrap_or(0);
            let (position, end) =
                (consumer.position(&table, &start).await?, Period::current(&table).await?.newest);
            Ok((counted, count_after(&table, start, end).await? - count_after(&table, position, end).await?))
        };
        if let Some(Ok((counted, read))) = self.call(counts).await {
            self.require(
                (counted == read)
                    .then_some(())
                    .ok_or(format!("a consumer has counted {counted} of {read} changes")),
            );
        }
    }

    /// Reads to the end of the feed, unless that keeps failing.
    async fn drain(&mut self) -> Option<()> {
        let (mut failures, most_snapshots) = (0, self.snapshots + SNAPSHOTS_AT_REST);
        while failures < 20 {
            let is_stuck = self.snapshots > most_snapshots;
            self.require(if is_stuck { Err("a snapshot keeps starting again".to_owned()) } else { Ok(()) });
            match self.follow().await {
                Some(true) => return Some(()),
                Some(false) => {}
                None => failures += 1,
            }
        }
        None
    }
}

async fn count_after(table: &Table, mut cursor: Cursor, end: Stamp) -> Result<i64, TableError> {
    let mut count = 0;
    loop {
        let batch = history::read(table, &cursor, 1_000).await?;
        if batch.is_empty() {
            return Ok(count);
        }
        (count, cursor) =
            (count + batch.changes.iter().filter(|change| change.stamp <= end).count() as i64, batch.cursor);
    }
}

/// The bank, number and balance of an account's row.
pub(crate) fn balance(is_database: bool, index: usize, row: &Row) -> Option<(Bank, usize, i64)> {
    let body = row.as_bytes()?;
    let (key, balance) = if is_database {
        (row.key(), str::from_utf8(body).ok()?.parse().ok()?)
    } else {
        let TermRef::Binary(key) = RecordRef::trusted(body).get(0)? else { return None };
        (key, RecordRef::trusted(body).get(1)?.as_int()?)
    };
    Bank::account(index, key).map(|(bank, account)| (bank, account, balance))
}
