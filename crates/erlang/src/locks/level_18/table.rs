//! The rows of the lock table: a [`Queue`] for each resource, and a lease for each owner.

use std::sync::Arc;
use std::time::Duration;

use mnemon_table::{Catalog, Detail, Event, Object, Subscription, Table, TableError, Transaction};
use mnemon_term::{Record, Term};
use tokio::time::timeout;

use super::queue::Queue;
use crate::locks::lock::Resource;
use mnemon_table::SystemTable;

/// How long an owner keeps its locks without renewing them.
pub(super) const LEASE_MS: u64 = 5_000;
/// How long the empty queue of a table is kept. Its transactions check for locks until it expires.
pub(super) const IDLE_MS: u64 = 300_000;
/// How often a waiter looks for an expired lease.
const RECHECK_EVERY: Duration = Duration::from_millis(400);

pub(super) struct LockTable(pub(super) Arc<Table>);

impl LockTable {
    pub(super) async fn open(catalog: &Catalog) -> Result<Self, TableError> {
        catalog.system_table(SystemTable::LOCKS).await.map(Self)
    }

    /// Reads a queue, in the transaction if there is one.
    pub(super) async fn queue(
        &self,
        within: Option<&Transaction>,
        resource: &Resource,
    ) -> Result<Option<Queue>, TableError> {
        let key = resource.to_term();
        let found = match within {
            Some(transaction) => transaction.read(&self.0, &key).await?,
            None => self.0.read(&key).await?,
        };
        let terms = found.map(|object| object.record().to_terms()).transpose()?;
        Ok(terms.and_then(|terms| Queue::from_term(terms.last()?)))
    }

    pub(super) async fn store(
        &self,
        within: &Transaction,
        resource: &Resource,
        queue: &Queue,
    ) -> Result<(), TableError> {
        if queue.is_empty() && matches!(resource, Resource::Global(_)) {
            return within.delete(&self.0, &resource.to_term()).await;
        }
        let record = Record::new(&[resource.to_term(), queue.to_term()])?;
        within.write_with_ttl(&self.0, record.as_ref().into(), queue.is_empty().then_some(IDLE_MS)).await
    }

    pub(super) async fn has_lease(&self, within: &Transaction, owner: &Term) -> Result<bool, TableError> {
        Ok(within.read(&self.0, &lease_key(owner)).await?.is_some())
    }

    pub(super) async fn renew(&self, within: &Transaction, owner: &Term) -> Result<(), TableError> {
        let record = Record::new(&[lease_key(owner), Term::nil()])?;
        within.write_with_ttl(&self.0, record.as_ref().into(), Some(LEASE_MS)).await
    }

    pub(super) async fn end_lease(&self, within: &Transaction, owner: &Term) -> Result<(), TableError> {
        within.delete(&self.0, &lease_key(owner)).await
    }

    /// Starts to watch a queue.
    pub(super) fn watch(&self, resource: &Resource) -> Result<Watch, TableError> {
        Ok(Watch { changes: self.0.subscribe(Detail::Simple, None)?, key: resource.to_term() })
    }
}

fn lease_key(owner: &Term) -> Term {
    Term::tuple([Term::atom("lease"), owner.clone()])
}

/// The changes of one queue.
pub(super) struct Watch {
    changes: Subscription,
    key: Term,
}

impl Watch {
    /// Waits until the queue has changed, or a lease may have expired.
    pub(super) async fn changed(&mut self) {
        let is_watched =
            |object: &Object| object.record().key().is_some_and(|key| key.exact_eq(self.key.view()));
        let next_change = async {
            while let Some(Event::Row { old, new, .. }) = self.changes.recv().await {
                if new.or(old).is_some_and(|row| Object::all_in(&row).iter().any(is_watched)) {
                    break;
                }
            }
            while self.changes.try_recv().is_some() {}
        };
        _ = timeout(RECHECK_EVERY, next_change).await;
    }
}
