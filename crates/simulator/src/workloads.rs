//! Client workloads. Each table has one client on each node, which picks a workload for every call.

pub(crate) mod bank;
mod counters;
pub(crate) mod feeds;
mod handles;
mod lists;
mod pipelines;
mod rows;
pub(crate) mod subscriptions;
mod tickets;

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use mnemon_testkit::Random;
use serde::{Deserialize, Serialize};

use crate::client::{Client, Failure, NOT_CONNECTED};
use crate::cluster::Cluster;
use crate::history::{Action, Call, Outcome};
use crate::invariants::Invariant;
use crate::invariants::continuity;
use crate::machine;
use crate::scenario::Copies;
use crate::tables::Table;
use crate::timeline::{self, Moment};

pub(crate) use rows::ATTRIBUTES;

/// A kind of client call.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, clap::ValueEnum)]
pub enum Workload {
    /// Writes rows under new keys.
    Rows,
    /// Reads and overwrites a few keys.
    Registers,
    /// Reads and increments a few counters, also in pipelines, with `MULTI` and with `WATCH`.
    Counters,
    /// Appends to and reads several lists between `MULTI` and `EXEC`.
    Transactions,
    /// Does the same in a script.
    Scripts,
    /// Pushes to a list, and pops from it with `BLPOP`.
    BlockingPops,
    /// Writes rows with a TTL, and checks whether they exist.
    Expiry,
    /// Subscribes to the changes of a table.
    Subscriptions,
    /// Reads and overwrites the registers through a table handle in the node's process.
    HandleRegisters,
    /// Appends to and reads several lists in a closure transaction on such a handle.
    ClosureTransactions,
    /// Fetches, overwrites and deletes a cached key through such a handle.
    Fetches,
    /// Appends to and reads lists in different partitions, with transactions, scripts and plain commands.
    SpreadLists,
    /// Transfers amounts between the accounts of two tables, and adds up the balances.
    Bank,
    /// Writes to several tables and partitions in one pipeline, while another client reads the rows.
    Pipelines,
    /// Gives the tables a unique index, and makes rows compete for a few of its values.
    Tickets,
    /// Like `Bank`, but some transfers read their accounts under explicit locks.
    Locks,
    /// Follows the feed of each strong table, reads it again, consumes it, and adds up the banks at earlier stamps.
    History,
    /// Calls durable servers. It excludes all other workloads, and has its own [scenarios](crate::Scenario::for_servers).
    Servers,
}

impl Workload {
    /// Whether a [`TableClient`] can run this on the table.
    fn suits(self, table: &Table) -> bool {
        match self {
            Self::Rows | Self::Registers | Self::Counters | Self::Expiry => true,
            Self::Transactions | Self::Scripts | Self::BlockingPops => {
                table.database().is_some() && !table.is_eventual()
            }
            Self::HandleRegisters | Self::Fetches => table.database().is_none(),
            Self::ClosureTransactions | Self::Tickets => table.database().is_none() && !table.is_eventual(),
            Self::SpreadLists | Self::Bank | Self::Locks | Self::Pipelines => !table.is_eventual(),
            Self::Subscriptions | Self::History | Self::Servers => false,
        }
    }
}

/// A client of one table through one node. It records its calls in the history.
pub(crate) struct TableClient {
    client: Client,
    cluster: Rc<Cluster>,
    table: usize,
    random: Random,
}

/// A call that has begun.
struct Pending {
    era: usize,
    key: String,
    start: Moment,
}

impl TableClient {
    pub(crate) fn new(cluster: &Rc<Cluster>, table: usize, node: usize) -> Self {
        let client = Client::new(cluster, node, cluster.tables[table].database());
        let random = Random::from_state(cluster.scenario.seed ^ (cluster.history.new_value() << 32));
        Self { client, cluster: cluster.clone(), table, random }
    }

    fn table(&self) -> &Table {
        &self.cluster.tables[self.table]
    }

    /// Makes calls until `is_over` is set.
    pub(crate) async fn run(mut self, is_over: Rc<Cell<bool>>) {
        let cluster = self.cluster.clone();
        while !is_over.get() {
            let think_ms = self.random.within(1..=2 * cluster.scenario.settings.think_ms);
            cluster.think(Duration::from_millis(think_ms)).await;
            let (table, node) = (self.table(), self.client.node);
            if !cluster.is_running(node) || self.may_reach_other_database() {
                continue;
            }
            let suitable: Vec<_> = cluster.scenario.workloads.iter().filter(|one| one.suits(table)).collect();
            if !suitable.is_empty() {
                let workload = *self.random.pick(&suitable);
                let (did_exist, serving_since) = (self.is_table_certain(), cluster.serving_since(node));
                let was_served = self.table().is_served_by(node);
                let began_ms = timeline::now().ms;
                let result = self.call(workload).await;
                if let Err(failure) = &result
                    && did_exist
                    && self.is_table_certain()
                {
                    self.check_refusal(workload, failure);
                }
                if let Err(failure) = &result
                    && was_served
                    && serving_since.is_some()
                    && serving_since == cluster.serving_since(node)
                {
                    continuity::check(&cluster, self.table(), node, (workload, began_ms), failure);
                }
                timeline::with_report(|report| report.count(&format!("{workload:?}"), result.is_ok()));
            }
        }
    }

    /// Whether the client's node may have a separate database of this number. Every node has one until the database is
    /// replicated, and a node that was removed before then keeps it.
    fn may_reach_other_database(&self) -> bool {
        let (table, node) = (self.table(), self.client.node);
        let was_local = matches!(self.cluster.scenario.tables[self.table].placement.copies, Copies::Local(_));
        let may_have_missed_placement =
            was_local && table.home().is_none() && self.cluster.nodes[node].may_leave.get();
        table.database().is_some() && (!table.is_served_by(node) || may_have_missed_placement)
    }

    /// Checks that a node which must know the table has not returned a permanent error for a valid call.
    fn check_refusal(&self, workload: Workload, failure: &Failure) {
        let spans_groups = matches!(workload, Workload::Bank | Workload::Locks | Workload::SpreadLists)
            && self.cluster.tables.iter().all(|table| table.drops.get() == 0);
        let what = match failure.code.as_str() {
            "NOTABLE" => "denied that the table exists",
            "CROSSGROUP" | "CROSSSLOT" if spans_groups => "refused a transaction on strong tables",
            _ => return,
        };
        let message = format!("{} {what}: {failure}", machine::name(self.client.node));
        Invariant::Availability.violated(Some(self.table()), message);
    }

    /// Whether the client's node must know the table: it has never been dropped, and the node is a member that is
    /// not leaving.
    fn is_table_certain(&self) -> bool {
        let (table, node) = (self.table(), self.client.node);
        table.drops.get() == 0
            && table.era() == 0
            && table.is_served_by(node)
            && self.cluster.is_member(node)
            && !self.cluster.nodes[node].may_leave.get()
    }

    async fn call(&mut self, workload: Workload) -> Result<(), Failure> {
        let (is_write, number) = (self.random.chance(50), self.random.below(rows::KEYS));
        match workload {
            Workload::Rows => self.insert(self.cluster.scenario.settings.insert_bytes.max(1)).await.map(drop),
            Workload::Registers if is_write => self.write_register(number).await,
            Workload::Registers => self.read_register(number).await.map(drop),
            Workload::Counters if is_write => self.increment(number).await,
            Workload::Counters => self.read_counter(number).await.map(drop),
            Workload::Transactions | Workload::ClosureTransactions => self.random_transaction(false).await,
            Workload::Scripts => self.random_transaction(true).await,
            Workload::SpreadLists => self.spread_transaction().await,
            Workload::Tickets => self.take_tickets().await,
            Workload::Bank | Workload::Locks => self.use_bank(is_write, workload == Workload::Locks).await,
            Workload::Pipelines => self.send_pipeline().await,
            Workload::BlockingPops if is_write => self.push().await,
            Workload::BlockingPops => self.pop().await,
            Workload::Expiry if is_write => self.write_expiring().await,
            Workload::Expiry => self.check_expiring().await,
            Workload::HandleRegisters => self.access_register(number, is_write).await,
            Workload::Fetches if is_write => self.invalidate().await,
            Workload::Fetches => self.fetch().await,
            Workload::Subscriptions | Workload::History | Workload::Servers => Ok(()),
        }
    }

    /// Reads everything that the workloads have written in the current era. Returns the values of the
    /// registers and counters.
    pub(crate) async fn read_all(&mut self) -> Result<Vec<Option<u64>>, Failure> {
        let mut values = Vec::new();
        for number in 0..rows::KEYS {
            values.push(self.read_register(number).await?);
            values.push(Some(self.read_counter(number).await?));
        }
        if Workload::BlockingPops.suits(self.table()) {
            self.read_queue().await?;
        }
        if !self.table().is_eventual() {
            self.read_all_lists().await?;
            self.audit_bank().await;
        }
        Ok(values)
    }

    /// Begins a call on the key with this name in the current era.
    fn begin(&self, name: &str) -> Pending {
        let era = self.table().era();
        Pending { era, key: format!("e{era}:{name}"), start: timeline::now() }
    }

    /// Records a call. `action` is given its result, or the default value if it has failed.
    fn record<T: Clone + Default>(
        &self,
        Pending { era, key, start }: Pending,
        result: Result<T, Failure>,
        action: impl FnOnce(T) -> Action,
    ) -> Result<T, Failure> {
        if !result.as_ref().is_err_and(|failure| failure.code == NOT_CONNECTED) {
            let outcome = result.as_ref().map_or_else(Failure::outcome, |_| Outcome::Done);
            let (table, node) = (self.table().name.clone(), self.client.node);
            let (action, end) = (action(result.clone().unwrap_or_default()), timeline::now());
            self.cluster.history.record(Call { table, era, node, key, start, end, action, outcome });
        }
        result
    }
}
