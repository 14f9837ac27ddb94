//! The bank workload: transfers between the accounts of two tables, whose balances add up to zero.

use std::sync::{Arc, OnceLock};

use mnemon_table::query::Query;
use mnemon_table::{Table, TableError, Transaction, TransactionOptions};
use mnemon_term::{Term, TermRef};

use super::TableClient;
use super::rows::balance_in;
use crate::client::Failure;
use crate::invariants::balances::Audit;
use crate::{machine, timeline};

/// Even accounts are in the first table, and odd ones in the second.
const ACCOUNTS: usize = 6;

/// The positions and eras of two tables, which may be the same.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Bank(pub(crate) [(usize, usize); 2]);

impl Bank {
    fn key(self, account: usize) -> String {
        let [(first, first_era), (second, second_era)] = self.0;
        format!("bank.{first}.{first_era}.{second}.{second_era}.{account}")
    }

    /// The bank of an account's key.
    pub(crate) fn of_key(key: &str) -> Option<Self> {
        let mut numbers = key.strip_prefix("bank.")?.split('.').flat_map(str::parse);
        let mut table = || numbers.next().zip(numbers.next());
        Some(Self([table()?, table()?]))
    }
}

/// Accounts, each with the amount to add. An audit has none.
type Transfer = Vec<(usize, i64)>;

impl TableClient {
    /// Makes a transfer or an audit in the bank of this table and the next that suits.
    pub(super) async fn use_bank(&mut self, is_transfer: bool) -> Result<(), Failure> {
        let (tables, node) = (&self.cluster.tables, self.client.node);
        let is_replicated = |index: &usize| {
            let table = &tables[*index];
            table.home().is_none() && !table.is_eventual() && table.is_served_by(node)
        };
        let other = (self.table + 1..tables.len()).chain(0..=self.table).find(is_replicated);
        let Some(other) = other.filter(|_| is_replicated(&self.table)) else { return Ok(()) };
        let bank = Bank([self.table, other].map(|index| (index, tables[index].era())));
        let has_records = bank.0.iter().all(|(index, _)| tables[*index].database().is_none());
        let amount = self.cluster.history.new_value().cast_signed();
        let mut transfer =
            vec![(self.random.index(ACCOUNTS), amount), (self.random.index(ACCOUNTS), -amount)];
        transfer.retain(|_| is_transfer);
        let result = if has_records && self.random.chance(60) {
            self.bank_closure(bank, transfer).await
        } else {
            self.bank_commands(bank, transfer).await
        };
        // The error may concern the other table.
        result.map_err(|cause| Failure::new("ERR", cause))
    }

    /// Audits this table's bank, after the transfers have stopped.
    pub(super) async fn audit_bank(&mut self) {
        if self.cluster.scenario.workloads.contains(&super::Workload::Bank) {
            drop(self.use_bank(false).await);
        }
    }

    async fn bank_commands(&mut self, bank: Bank, transfer: Transfer) -> Result<(), Failure> {
        let table = |account: usize| &self.cluster.tables[bank.0[account % 2].0];
        let add = |&(account, amount): &(usize, i64)| match table(account).database() {
            Some(number) => {
                vec![format!("SELECT {number}"), format!("INCRBY {} {amount}", bank.key(account))]
            }
            None => vec![format!("T.COUNTER {} {} n {amount}", table(account).name, bank.key(account))],
        };
        let read = |account| match table(account).database() {
            Some(number) => vec![format!("SELECT {number}"), format!("GET {}", bank.key(account))],
            None => vec![format!("T.READ {} {}", table(account).name, bank.key(account))],
        };
        let reads = (0..ACCOUNTS).filter(|_| transfer.is_empty()).flat_map(read);
        let reselect = self.table().database().map(|number| format!("SELECT {number}"));
        let commands: Vec<_> = transfer.iter().flat_map(add).chain(reads).chain(reselect).collect();
        let replies = self.client.transaction(&commands).await?;
        if transfer.is_empty() {
            self.record_audit(bank, "MULTI", replies.iter().filter_map(balance_in).sum());
        }
        Ok(())
    }

    /// Runs a closure. An audit counts even in an attempt that is repeated.
    async fn bank_closure(&mut self, bank: Bank, transfer: Transfer) -> Result<(), Failure> {
        let options = TransactionOptions {
            read_only: transfer.is_empty() && self.random.chance(50),
            ..TransactionOptions::default()
        };
        let (other, searches) = (self.cluster.tables[bank.0[1].0].name.clone(), self.random.chance(20));
        let wrong_total = Arc::new(OnceLock::new());
        let seen = wrong_total.clone();
        let result = self.with_handle(move |catalog, first| async move {
            let (tables, transfer, seen) = (&[first, catalog.open_anywhere(&other).await?], &transfer, &seen);
            let body = move |transaction: Transaction| async move {
                for (account, amount) in transfer {
                    transaction
                        .update_counter(&tables[account % 2], &Term::from(bank.key(*account)), 1, *amount)
                        .await?;
                }
                let total =
                    if transfer.is_empty() { total(&transaction, tables, bank, searches).await? } else { 0 };
                if total != 0 {
                    seen.get_or_init(|| total);
                }
                Ok(())
            };
            catalog.transaction_with(options, body).await
        });
        let result = result.await;
        let kind = format!("a closure (read-only: {}, searches: {searches})", options.read_only);
        self.record_audit(bank, &kind, wrong_total.get().copied().unwrap_or(0));
        result
    }

    fn record_audit(&self, bank: Bank, kind: &str, total: i64) {
        let auditor = format!("{kind} on {}", machine::name(self.client.node));
        self.cluster.history.audits.borrow_mut().push(Audit { bank, auditor, total, end: timeline::now() });
    }
}

async fn total(
    transaction: &Transaction,
    tables: &[Arc<Table>; 2],
    bank: Bank,
    searches: bool,
) -> Result<i64, TableError> {
    let mut found = Vec::new();
    for (side, table) in tables.iter().enumerate() {
        let keys = Vec::from_iter((side..ACCOUNTS).step_by(2).map(|account| bank.key(account)));
        if searches {
            let is_account = |key| {
                keys.iter().any(|own| matches!(key, Some(TermRef::Binary(key)) if key == own.as_bytes()))
            };
            let all = transaction.select(table, &Query::all()).await?;
            found.extend(all.iter().filter(|object| is_account(object.record().get(0))).cloned());
        } else {
            for key in keys {
                found.extend(transaction.read(table, &Term::from(key)).await?);
            }
        }
    }
    Ok(found.iter().filter_map(|object| object.record().get(1)?.as_int()).sum())
}
