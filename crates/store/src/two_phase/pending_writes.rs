//! The writes that are prepared but not resolved, as readers see them.
//!
//! Another group may already show such a transaction, so a linearizable read of its rows must wait.
//! Invariant: a transaction is listed before its `Prepare` counts as applied, and until its writes are applied.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::{RwLock, RwLockReadGuard};
use tokio::sync::watch;

use super::{Claims, TableIds, TransactionId};
use crate::error::StoreError;
use crate::event::TableId;
use crate::stamp::Stamp;

/// The prepared transactions that write to a store.
#[derive(Default)]
pub struct PendingWrites {
    has_any: AtomicBool,
    set: RwLock<PendingSet>,
}

/// The contents of [`PendingWrites`].
#[derive(Default)]
pub struct PendingSet(BTreeMap<TransactionId, Pending>);

struct Pending {
    /// The log index of the `Prepare`.
    index: u64,
    claims: Claims,
    /// The store's last stamp at that time. The transaction's is higher.
    floor: Stamp,
    /// The time since boot at which this replica has learned of it.
    since: Duration,
    /// Dropped when the transaction is resolved.
    is_closed: watch::Sender<bool>,
}

/// The transactions that a reader waits for.
#[derive(Debug)]
pub struct Resolution(Vec<watch::Receiver<bool>>);

impl PendingWrites {
    /// Whether no transaction is pending. Costs one memory load.
    #[inline]
    pub fn is_empty(&self) -> bool {
        !self.has_any.load(Ordering::SeqCst)
    }

    /// Same as [`PendingSet::covers`].
    #[inline]
    pub fn covers(&self, table: TableId, key: Option<&[u8]>) -> bool {
        !self.is_empty() && self.read().covers(table, key)
    }

    /// No transaction is added or removed until the guard is dropped. Hold it only briefly.
    pub fn read(&self) -> RwLockReadGuard<'_, PendingSet> {
        self.set.read()
    }

    /// Adds a transaction that was prepared at log index `index`, unless it only reads.
    pub fn insert(&self, id: TransactionId, index: u64, claims: &Claims, floor: Stamp) {
        if claims.iter().any(|claim| claim.is_exclusive) {
            let since = mnemon_platform::since_boot();
            let pending = || Pending {
                index,
                claims: claims.clone(),
                floor,
                since,
                is_closed: watch::Sender::new(false),
            };
            self.change(|all| _ = all.entry(id).or_insert_with(pending));
        }
    }

    /// Removes a transaction, and wakes its readers.
    pub fn remove(&self, id: TransactionId) {
        self.change(|all| drop(all.remove(&id)));
    }

    /// Removes the transactions that a snapshot has resolved.
    pub fn retain(&self, is_pending: impl Fn(&TransactionId) -> bool) {
        self.change(|all| all.retain(|id, _| is_pending(id)));
    }

    /// Fails the readers that wait, because the replica has closed.
    pub fn close(&self) {
        self.read().0.values().for_each(|pending| _ = pending.is_closed.send_replace(true));
    }

    fn change(&self, change: impl FnOnce(&mut BTreeMap<TransactionId, Pending>)) {
        let mut set = self.set.write();
        change(&mut set.0);
        self.has_any.store(!set.0.is_empty(), Ordering::SeqCst);
    }
}

impl PendingSet {
    /// Whether a transaction writes this row or, without a key, any row of the table.
    #[must_use]
    pub fn covers(&self, table: TableId, key: Option<&[u8]>) -> bool {
        self.0.values().any(|pending| pending.claims.writes(table, key))
    }

    /// A stamp below those of all transactions that write to a table, if there are any.
    pub(crate) fn floor(&self, table: TableId) -> Option<Stamp> {
        self.0
            .values()
            .filter(|pending| pending.claims.writes(table, None))
            .map(|pending| pending.floor)
            .min()
    }

    /// The tables that are written.
    #[must_use]
    pub fn tables(&self) -> TableIds {
        let claims = self.0.values().flat_map(|pending| pending.claims.iter());
        let mut tables: TableIds =
            claims.filter(|claim| claim.is_exclusive).map(|claim| claim.table).collect();
        tables.dedup();
        tables
    }

    /// How long a transaction has been pending, and the tables that it has locked.
    #[must_use]
    pub fn age_and_tables(&self, id: TransactionId) -> Option<(Duration, TableIds)> {
        let pending = self.0.get(&id)?;
        Some((mnemon_platform::since_boot().saturating_sub(pending.since), pending.claims.tables()))
    }

    /// The log index of the latest `Prepare`.
    #[must_use]
    pub fn last_index(&self) -> u64 {
        self.0.values().map(|pending| pending.index).max().unwrap_or(0)
    }

    /// The transactions that were prepared up to log index `until` and that write any of the rows, if there are any.
    #[must_use]
    pub fn resolution(&self, rows: &[(TableId, Option<&[u8]>)], until: u64) -> Option<Resolution> {
        let is_awaited = |pending: &&Pending| {
            pending.index <= until && rows.iter().any(|(table, key)| pending.claims.writes(*table, *key))
        };
        let awaited = Vec::from_iter(self.0.values().filter(is_awaited).map(|of| of.is_closed.subscribe()));
        (!awaited.is_empty()).then_some(Resolution(awaited))
    }
}

impl Resolution {
    /// Waits until the transactions are resolved.
    ///
    /// # Errors
    /// `Closed`.
    pub async fn wait(self) -> Result<(), StoreError> {
        for mut pending in self.0 {
            if pending.wait_for(|is_closed| *is_closed).await.is_ok() {
                return Err(StoreError::Closed);
            }
        }
        Ok(())
    }
}
