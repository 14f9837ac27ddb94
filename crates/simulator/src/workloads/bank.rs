//! The bank workload: transfers between the accounts of two tables, whose balances add up to zero.

use std::sync::Arc;

use mnemon_table::query::Query;
use mnemon_table::{Object, Table, TableError, Transaction, TransactionOptions};
use mnemon_term::{Term, TermRef};
use parking_lot::Mutex;

use super::TableClient;
use super::rows::balance_in;
use crate::client::Failure;
use crate::history::Outcome;
use crate::invariants::balances::{Audit, Transfer};
use crate::machine;
use crate::timeline::{self, Moment};

/// Even accounts are in the first table, and odd ones in the second.
const ACCOUNTS: usize = 6;

/// An amount for each account.
pub(crate) type Balances = [i64; ACCOUNTS];

/// The positions and eras of two tables, which may be the same.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Bank(pub(crate) [(usize, usize); 2]);

impl Bank {
    fn key(self, account: usize) -> String {
        let [(first, first_era), (second, second_era)] = self.0;
        format!("bank.{first}.{first_era}.{second}.{second_era}.{account}")
    }

    /// The bank and the number of the account that has this key.
    pub(crate) fn account(key: &[u8]) -> Option<(Self, usize)> {
        let mut numbers = str::from_utf8(key).ok()?.strip_prefix("bank.")?.split('.').flat_map(str::parse);
        let mut table = || numbers.next().zip(numbers.next());
        Some((Self([table()?, table()?]), numbers.next()?))
    }
}

/// Accounts, each with the amount to add. An audit has none.
type Postings = Vec<(usize, i64)>;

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
        let (start, mut amounts) = (timeline::now(), Balances::default());
        transfer.iter().for_each(|(account, amount)| amounts[*account] += amount);
        let result = if has_records && self.random.chance(60) {
            self.bank_closure(bank, transfer).await
        } else {
            self.bank_commands(bank, transfer).await
        };
        if is_transfer {
            let outcome = result.as_ref().map_or_else(Failure::outcome, |()| Outcome::Done);
            let transfer = Transfer { bank, amounts, start, end: timeline::now(), outcome };
            self.cluster.history.transfers.borrow_mut().push(transfer);
        }
        // The error may concern the other table.
        result.map_err(|cause| if cause.code == "NOTABLE" { Failure::new("ERR", cause) } else { cause })
    }

    /// Audits this table's bank, after the transfers have stopped.
    pub(super) async fn audit_bank(&mut self) {
        if self.cluster.scenario.workloads.contains(&super::Workload::Bank) {
            drop(self.use_bank(false).await);
        }
    }

    async fn bank_commands(&mut self, bank: Bank, transfer: Postings) -> Result<(), Failure> {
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
        let (start, replies) = (timeline::now(), self.client.transaction(&commands).await?);
        if transfer.is_empty() {
            let mut rows =
                commands.iter().zip(&replies).filter(|(command, _)| !command.starts_with("SELECT"));
            let balance = |_| rows.next().and_then(|(_, reply)| balance_in(reply)).unwrap_or(0);
            self.record_audit(bank, "MULTI", start, std::array::from_fn(balance));
        }
        Ok(())
    }

    /// Runs a closure. An audit must be consistent even in an attempt that is discarded, but may be outdated.
    async fn bank_closure(&mut self, bank: Bank, transfer: Postings) -> Result<(), Failure> {
        let options = TransactionOptions {
            read_only: transfer.is_empty() && self.random.chance(50),
            ..TransactionOptions::default()
        };
        let (other, searches) = (self.cluster.tables[bank.0[1].0].name.clone(), self.random.chance(20));
        let (start, attempts) = (timeline::now(), Arc::new(Mutex::new(Vec::new())));
        let seen = attempts.clone();
        let result = self.with_handle(move |catalog, first| async move {
            let (tables, transfer, seen) = (&[first, catalog.open(&other).await?], &transfer, &seen);
            let body = move |transaction: Transaction| async move {
                for (account, amount) in transfer {
                    transaction
                        .update_counter(&tables[account % 2], &Term::from(bank.key(*account)), 1, *amount)
                        .await?;
                    if searches && *amount > 0 {
                        // The buffered write has to move to a session.
                        transaction.first(&tables[0]).await?;
                    }
                }
                if transfer.is_empty() {
                    let balances = balances(&transaction, tables, bank, searches).await?;
                    seen.lock().push(balances);
                }
                Ok(())
            };
            catalog.transaction_with(options, body).await
        });
        let result = result.await;
        let kind = format!("a closure (read-only: {}, searches: {searches})", options.read_only);
        for (discarded, balances) in attempts.lock().iter().rev().enumerate() {
            let is_committed = result.is_ok() && discarded == 0;
            self.record_audit(bank, &kind, if is_committed { start } else { Moment::default() }, *balances);
        }
        result
    }

    fn record_audit(&self, bank: Bank, kind: &str, start: Moment, balances: Balances) {
        let auditor = format!("{kind} on {}", machine::name(self.client.node));
        self.cluster.history.audits.borrow_mut().push(Audit {
            bank,
            auditor,
            balances,
            start,
            end: timeline::now(),
        });
    }
}

async fn balances(
    transaction: &Transaction,
    tables: &[Arc<Table>; 2],
    bank: Bank,
    searches: bool,
) -> Result<Balances, TableError> {
    let mut balances = Balances::default();
    for (side, table) in tables.iter().enumerate() {
        let mut found = Vec::new();
        if searches {
            found.extend(transaction.select(table, &Query::all()).await?);
        } else {
            for account in (side..ACCOUNTS).step_by(2) {
                found.extend(transaction.read(table, &Term::from(bank.key(account))).await?);
            }
        }
        for record in found.iter().map(Object::record) {
            if let Some(TermRef::Binary(key)) = record.get(0)
                && let Some((_, account)) = Bank::account(key).filter(|of| of.0 == bank && of.1 % 2 == side)
            {
                balances[account] += record.get(1).and_then(TermRef::as_int).unwrap_or(0);
            }
        }
    }
    Ok(balances)
}
