//! The bank workload: transfers between the accounts of two tables, whose balances add up to zero.

mod listings;
mod locked;

use std::sync::Arc;

use mnemon_resp::protocol::Reply;
use mnemon_table::query::Query;
use mnemon_table::{Object, Table, TableError, Transaction, TransactionOptions};
use mnemon_term::{Term, TermRef};
use parking_lot::Mutex;

use super::rows::balance_in;
use super::{TableClient, Workload};
use crate::client::Failure;
use crate::history::Outcome;
use crate::invariants::balances::{Audit, Transfer};
use crate::machine;
use crate::timeline::{self, Moment};

/// Even accounts are in the first table, and odd ones in the second.
const ACCOUNTS: usize = 6;

/// An amount for each account.
pub(crate) type Balances = [i64; ACCOUNTS];

/// How long a short-lived bank gets transfers. Many of these open an account, which a listing of keys may miss.
const ROUND_MS: u64 = 500;

/// A set of accounts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Bank {
    /// The positions and eras of two tables, which may be the same.
    pub(crate) tables: [(usize, usize); 2],
    /// 0 for the bank that lasts as long as the eras.
    pub(crate) round: usize,
}

impl Bank {
    fn prefix(self) -> String {
        let [(first, first_era), (second, second_era)] = self.tables;
        format!("bank.{first}.{first_era}.{second}.{second_era}.{}.", self.round)
    }

    fn has_one_table(self) -> bool {
        self.tables[0] == self.tables[1]
    }

    /// Two tables use the same keys, so that they can be joined.
    fn key(self, account: usize) -> String {
        format!("{}{}", self.prefix(), if self.has_one_table() { account } else { account / 2 })
    }

    /// The bank and the number of the account that has this key in the table at this position.
    pub(crate) fn account(table: usize, key: &[u8]) -> Option<(Self, usize)> {
        let mut numbers = str::from_utf8(key).ok()?.strip_prefix("bank.")?.split('.').flat_map(str::parse);
        let mut pair = || numbers.next().zip(numbers.next());
        let (tables, (round, number)) = ([pair()?, pair()?], pair()?);
        let bank = Self { tables, round };
        let side = usize::from(table == tables[1].0);
        Some((bank, if bank.has_one_table() { number } else { 2 * number + side }))
    }

    /// The number of this bank's account that has this key in its first or second table.
    fn account_on(self, side: usize, key: &[u8]) -> Option<usize> {
        let (bank, account) = Self::account(self.tables[side].0, key)?;
        (bank == self && account % 2 == side).then_some(account)
    }
}

/// Accounts, each with the amount to add. An audit has none.
type Postings = Vec<(usize, i64)>;

impl TableClient {
    /// Makes a transfer or an audit in a bank of this table.
    pub(super) async fn use_bank(&mut self, is_transfer: bool, may_lock: bool) -> Result<(), Failure> {
        let is_alone = self.random.chance(20);
        let round = if self.random.chance(40) { 1 + timeline::now().ms / ROUND_MS } else { 0 };
        let Some(bank) = self.bank(is_alone, round as usize) else { return Ok(()) };
        let result = match self.listing(bank).filter(|_| !is_transfer) {
            Some(listing) => self.audit_listing(bank, listing).await,
            None => self.bank_transaction(bank, is_transfer, may_lock).await,
        };
        result.map_err(Failure::on_several_tables)
    }

    /// The bank of this table alone, or of this table and the next that suits.
    fn bank(&self, is_alone: bool, round: usize) -> Option<Bank> {
        let (tables, node) = (&self.cluster.tables, self.client.node);
        let is_replicated = |index: &usize| {
            let table = &tables[*index];
            table.home().is_none() && !table.is_eventual() && table.is_served_by(node)
        };
        let first = self.table + usize::from(!is_alone);
        let other = (first..tables.len()).chain(0..=self.table).find(is_replicated)?;
        let tables = [self.table, other].map(|index| (index, tables[index].era()));
        is_replicated(&self.table).then_some(Bank { tables, round })
    }

    fn tables_of(&self, bank: Bank) -> [&crate::tables::Table; 2] {
        bank.tables.map(|(index, _)| &self.cluster.tables[index])
    }

    async fn bank_transaction(
        &mut self,
        bank: Bank,
        is_transfer: bool,
        may_lock: bool,
    ) -> Result<(), Failure> {
        let has_records = self.tables_of(bank).iter().all(|table| table.database().is_none());
        let amount = self.cluster.history.new_value().cast_signed();
        let mut transfer =
            vec![(self.random.index(ACCOUNTS), amount), (self.random.index(ACCOUNTS), -amount)];
        transfer.retain(|_| is_transfer);
        let (start, mut amounts) = (timeline::now(), Balances::default());
        transfer.iter().for_each(|(account, amount)| amounts[*account] += amount);
        let result = if has_records && is_transfer && may_lock && self.random.chance(50) {
            self.locked_transfer(bank, transfer).await
        } else if has_records && self.random.chance(60) {
            self.bank_closure(bank, transfer).await
        } else {
            self.bank_commands(bank, transfer).await
        };
        if is_transfer {
            let outcome = result.as_ref().map_or_else(Failure::outcome, |()| Outcome::Done);
            let transfer = Transfer { bank, amounts, start, end: timeline::now(), outcome };
            self.cluster.history.transfers.borrow_mut().push(transfer);
        }
        result
    }

    /// Audits this table's lasting banks, after the transfers have stopped.
    pub(super) async fn audit_bank(&mut self) {
        if self.cluster.scenario.workloads.iter().any(|one| matches!(one, Workload::Bank | Workload::Locks)) {
            for bank in [false, true].map(|is_alone| self.bank(is_alone, 0)).into_iter().flatten() {
                drop(self.bank_transaction(bank, false, false).await);
            }
        }
    }

    async fn bank_commands(&mut self, bank: Bank, transfer: Postings) -> Result<(), Failure> {
        if transfer.is_empty() && bank.has_one_table() && self.tables_of(bank)[0].database().is_some() {
            let (start, keys) = (timeline::now(), Vec::from_iter((0..ACCOUNTS).map(|at| bank.key(at))));
            let Reply::Array(values) = self.client.call(&format!("MGET {}", keys.join(" "))).await? else {
                panic!("MGET returns an array")
            };
            timeline::reach("audit by MGET".to_owned());
            self.record_audit(
                bank,
                "MGET",
                start,
                std::array::from_fn(|at| balance_in(&values[at]).unwrap_or(0)),
            );
            return Ok(());
        }
        if transfer.is_empty() {
            let (start, balances) = (timeline::now(), self.read_balances(bank).await?);
            self.record_audit(bank, "MULTI", start, balances);
            return Ok(());
        }
        let add = |&(account, amount): &(usize, i64)| {
            let (table, key) = (self.tables_of(bank)[account % 2], bank.key(account));
            match table.database() {
                Some(number) => vec![format!("SELECT {number}"), format!("INCRBY {key} {amount}")],
                None => vec![format!("T.COUNTER {} {key} n {amount}", table.name)],
            }
        };
        let commands = Vec::from_iter(transfer.iter().flat_map(add).chain(self.reselect()));
        self.client.transaction(&commands).await.map(drop)
    }

    /// Reads all accounts between `MULTI` and `EXEC`.
    pub(crate) async fn read_balances(&mut self, bank: Bank) -> Result<Balances, Failure> {
        let rows = Vec::from_iter((0..ACCOUNTS).map(|at| (bank.tables[at % 2].0, bank.key(at))));
        let replies = self.read_together(&rows).await?;
        Ok(std::array::from_fn(|account| balance_in(&replies[account]).unwrap_or(0)))
    }

    /// Runs a closure. An audit must be consistent even in an attempt that is discarded, but may be outdated.
    async fn bank_closure(&mut self, bank: Bank, transfer: Postings) -> Result<(), Failure> {
        let options = TransactionOptions {
            read_only: transfer.is_empty() && self.random.chance(50),
            ..TransactionOptions::default()
        };
        let (other, searches) = (self.tables_of(bank)[1].name.clone(), self.random.chance(20));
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
                && let Some(account) = bank.account_on(side, key)
            {
                balances[account] += record.get(1).and_then(TermRef::as_int).unwrap_or(0);
            }
        }
    }
    Ok(balances)
}
