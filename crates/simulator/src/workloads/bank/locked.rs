//! Transfers that read their accounts outside the transaction, so that only explicit locks keep the balances right.

use std::sync::Arc;
use std::time::Duration;

use mnemon_store::explicit_locks::{Owner, Standing};
use mnemon_table::{
    Catalog, ExplicitLock, FormatLevel, HeldLocks, Table, TableError, Transaction, lock_owner,
};
use mnemon_term::{Term, TermRef};

use super::{Bank, Postings};
use crate::client::Failure;
use crate::timeline;
use crate::workloads::TableClient;

const ATTEMPTS: i64 = 100;
const PAUSE: Duration = Duration::from_millis(50);

/// An account's table and key, and the amount to add.
type Posting = (Arc<Table>, Term, i64);

impl TableClient {
    /// Makes a transfer as the Erlang module would, with locks on its accounts or on their tables. At format
    /// level 18, it takes none.
    pub(super) async fn locked_transfer(&mut self, bank: Bank, transfer: Postings) -> Result<(), Failure> {
        let (other, locks_tables) = (self.tables_of(bank)[1].name.clone(), self.random.chance(20));
        let (age, plain) = (self.cluster.history.new_value().cast_signed(), transfer.clone());
        let transferred = self.with_handle(move |catalog, first| async move {
            if !catalog.router().has_level(FormatLevel::SAFE_DEFAULTS) {
                return Ok(false);
            }
            let tables = [first, catalog.open(&other).await?];
            let posting = |(account, amount): &(usize, i64)| {
                (tables[account % 2].clone(), bank.key(*account).into(), *amount)
            };
            let postings: Vec<Posting> = transfer.iter().map(posting).collect();
            for attempt in 0..ATTEMPTS {
                let owner = lock_owner(&Term::tuple([Term::Int(age), Term::Int(attempt)]));
                let locks = place_locks(&postings, locks_tables);
                let Err(cause) = run(&catalog, &owner, &locks, (&postings, locks_tables)).await else {
                    return Ok(true);
                };
                drop(catalog.unlock(&owner, &locks).await);
                if !matches!(cause, TableError::Locked | TableError::Conflict | TableError::Transforming(_)) {
                    return Err(cause);
                }
                tokio::time::sleep(PAUSE).await;
            }
            Err(TableError::Conflict)
        });
        if !transferred.await? {
            return self.bank_closure(bank, plain).await;
        }
        timeline::reach("transfer under locks".to_owned());
        Ok(())
    }
}

/// The locks in the tables' current layouts.
fn place_locks(postings: &[Posting], locks_tables: bool) -> Vec<ExplicitLock> {
    postings
        .iter()
        .map(|(table, key, _)| ExplicitLock::new(table, (!locks_tables).then_some(key), true))
        .collect()
}

async fn run(
    catalog: &Catalog,
    owner: &Owner,
    locks: &[ExplicitLock],
    (postings, locks_tables): (&[Posting], bool),
) -> Result<(), TableError> {
    for (taken, lock) in locks.iter().enumerate() {
        loop {
            match catalog.lock(owner, lock, taken > 0).await {
                Ok(Standing::Held) => break,
                Ok(Standing::Waiting) => catalog.renew_locks(owner).await,
                Ok(Standing::Absent) | Err(TableError::OutcomeUnknown(_)) => return Err(TableError::Locked),
                Err(cause) => return Err(cause),
            }
        }
    }
    let mut balances = Vec::new();
    for (table, key, _) in postings {
        let found = table.read(key).await?;
        balances.push(found.and_then(|found| found.record().get(1).and_then(TermRef::as_int)).unwrap_or(0));
    }
    let balances = &balances;
    let write = move |transaction: Transaction| async move {
        for (table, key, _) in postings {
            transaction.delete(table, key).await?;
        }
        for ((table, key, amount), balance) in postings.iter().zip(balances) {
            let is_opened = transaction.read(table, key).await?.is_some();
            transaction.update_counter(table, key, 1, amount + if is_opened { 0 } else { *balance }).await?;
        }
        transaction.report_locks(Some(HeldLocks {
            owner: owner.clone(),
            // Like the Erlang module, each attempt finds their places again.
            locks: place_locks(postings, locks_tables),
            releases: true,
        }));
        Ok(())
    };
    catalog.transaction(write).await
}
