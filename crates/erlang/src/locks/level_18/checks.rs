//! Makes transactions respect explicit locks.
//!
//! Only a table with a [lock epoch](mnemon_table::schema::Schema::lock_epoch) is checked, because the check adds the lock
//! table to each commit. Setting the epoch changes the table's schema, which fails the commits that have not seen it.
//! The first check that finds the table's queue expired clears it again.

use std::collections::HashMap;
use std::sync::Arc;

use mnemon_table::{Catalog, Mark, Table, TableError, Transaction};
use mnemon_term::Term;

use super::queue::Queue;
use super::table::LockTable;
use crate::answer::ErrorReply;
use crate::locks::lock::{Lock, Resource};
use crate::reason::Reason;
use crate::tables::Tables;

/// Whether a commit on these tables, by the owner of these locks, needs a [`LockCheck`].
pub(crate) fn needs_check(used: &[&Table], held: &[Lock]) -> bool {
    !held.is_empty() || used.iter().any(|table| table.schema().lock_epoch().is_some())
}

/// Checks the accesses of one request, and reads each queue once.
pub(crate) struct LockCheck<'c> {
    tables: &'c Tables,
    /// The transaction whose commit makes the check atomic.
    within: Option<&'c Transaction>,
    owner: Option<&'c Term>,
    queues: HashMap<Resource, Option<Queue>>,
}

impl<'c> LockCheck<'c> {
    pub(crate) fn new(tables: &'c Tables, within: Option<&'c Transaction>, owner: Option<&'c Term>) -> Self {
        Self { tables, within, owner, queues: HashMap::new() }
    }

    /// Checks that the owner still has its locks, and that no others exclude its accesses.
    pub(crate) async fn run(
        mut self,
        held: &[Lock],
        accesses: Vec<(&Table, Lock)>,
    ) -> Result<(), ErrorReply> {
        for lock in held {
            self.check_held(lock).await?;
        }
        for (table, access) in accesses {
            if table.schema().lock_epoch().is_some() {
                self.check_free(table, access).await?;
            }
        }
        Ok(())
    }

    /// Fails with `locked` if another owner's lock excludes an access to a table.
    async fn check_free(&mut self, table: &Table, access: Lock) -> Result<(), ErrorReply> {
        let (tables, owner, epoch) = (self.tables, self.owner, table.schema().lock_epoch());
        match self.queue(&access.resource).await? {
            Some(queue) if queue.holder_against(owner, &access).is_some() => {
                return Err(ErrorReply::with_detail(Reason::Locked, access.to_term()));
            }
            Some(_) => {}
            None => {
                if let Ok(permit) = tables.clearing_lock_epoch.clone().try_lock_owned() {
                    let clearing = clear_epoch(tables.catalog.clone(), table.name(), epoch);
                    tokio::spawn(async move { drop((clearing.await, permit)) });
                }
            }
        }
        Ok(())
    }

    /// Fails with `lock_lost` unless the owner still has a lock.
    async fn check_held(&mut self, lock: &Lock) -> Result<(), ErrorReply> {
        let owner = self.owner;
        if self
            .queue(&lock.resource)
            .await?
            .zip(owner)
            .is_some_and(|(queue, owner)| queue.is_held(owner, lock))
        {
            return Ok(());
        }
        Err(crate::locks::lost())
    }

    async fn queue(&mut self, resource: &Resource) -> Result<Option<&Queue>, TableError> {
        if !self.queues.contains_key(resource) {
            let queue = LockTable::open(&self.tables.catalog).await?.queue(self.within, resource).await?;
            self.queues.insert(resource.clone(), queue);
        }
        Ok(self.queues[resource].as_ref())
    }
}

/// A queue that is created after the read has another epoch, so this cannot undo the change for its holders.
async fn clear_epoch(catalog: Arc<Catalog>, table: String, epoch: Option<u64>) -> Result<(), TableError> {
    if LockTable::open(&catalog).await?.queue(None, &Resource::Table(table.clone())).await?.is_none() {
        catalog.admin().change_mark(&table, Mark::LockEpoch { old: epoch, new: None }).await?;
    }
    Ok(())
}

/// Makes all transactions on a table check the queue that has this epoch.
pub(super) async fn set_epoch(catalog: &Catalog, name: &str, epoch: u64) -> Result<(), TableError> {
    let table = catalog.open(name).await?;
    table.caught_up().await?;
    if table.is_remote() {
        catalog.router().catch_up_on_tables().await?;
        catalog.admin().refresh_schema(name).await;
    }
    let current = table.schema().lock_epoch();
    if current == Some(epoch) {
        return Ok(());
    }
    catalog.admin().change_mark(name, Mark::LockEpoch { old: current, new: Some(epoch) }).await
}
