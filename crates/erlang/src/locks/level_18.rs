//! The explicit locks of a cluster at format level 18, whose older nodes keep them as rows of a replicated table. They exclude
//! only Erlang transactions. A waiter removes the locks of an owner whose lease has expired.
//!
//! Invariant: a transaction commits only while the lock table lists all its locks, and none that excludes its reads and
//! writes (`checks.rs`). The clocks therefore affect only how soon the locks of a dead owner are freed.

mod checks;
mod queue;
mod table;
#[cfg(test)]
mod tests;

use std::collections::HashSet;
use std::time::Duration;

use mnemon_store::explicit_locks::Standing;
use mnemon_table::{Catalog, TableError, Transaction};
use mnemon_term::Term;
use tokio::time::Instant;

use super::lock::{Lock, Resource};
use crate::tables::Tables;
use queue::{Queue, Verdict};
use table::LockTable;

pub(crate) use checks::{LockCheck, needs_check};

/// How long a request waits for a lock. Clients probe a node that takes a second to reply.
const WAIT: Duration = Duration::from_millis(500);

pub(super) async fn acquire(
    catalog: &Catalog,
    owner: &Term,
    lock: &Lock,
    has_locks: bool,
) -> Result<Standing, TableError> {
    let locks = LockTable::open(catalog).await?;
    let (mut watch, until) = (locks.watch(&lock.resource)?, Instant::now() + WAIT);
    let epoch = loop {
        let new_epoch = catalog.now_ms();
        let request = |within| request(&locks, within, (owner, lock, has_locks), new_epoch);
        match catalog.transaction(request).await? {
            (Verdict::Granted, epoch) => break epoch,
            (Verdict::YieldTo(_), _) => return Ok(Standing::Absent),
            (Verdict::WaitFor(_), _) if Instant::now() < until => watch.changed().await,
            (Verdict::WaitFor(_), _) => return Ok(Standing::Waiting),
        }
    };
    if let Resource::Table(name) = &lock.resource {
        Box::pin(checks::set_epoch(catalog, name, epoch)).await?;
    }
    Ok(Standing::Held)
}

async fn request(
    locks: &LockTable,
    within: Transaction,
    (owner, lock, has_locks): (&Term, &Lock, bool),
    new_epoch: u64,
) -> Result<(Verdict, u64), TableError> {
    let before = locks.queue(Some(&within), &lock.resource).await?.unwrap_or(Queue::new(new_epoch));
    let mut queue = before.clone();
    let verdict = loop {
        match queue.judge(owner, lock, has_locks) {
            Verdict::WaitFor(rival) | Verdict::YieldTo(rival)
                if !locks.has_lease(&within, &rival).await? =>
            {
                queue.remove(&rival);
            }
            verdict => break verdict,
        }
    };
    if !matches!(verdict, Verdict::YieldTo(_)) {
        queue.insert(owner, lock, verdict == Verdict::Granted);
    }
    if queue != before {
        locks.store(&within, &lock.resource, &queue).await?;
        locks.renew(&within, owner).await?;
    }
    Ok((verdict, queue.epoch))
}

pub(super) async fn renew(catalog: &Catalog, owner: &Term) -> Result<(), TableError> {
    let locks = &LockTable::open(catalog).await?;
    catalog.transaction(async |within| locks.renew(&within, owner).await).await
}

pub(super) async fn release(catalog: &Catalog, owner: &Term, held: &[Lock]) -> Result<(), TableError> {
    let resources = &HashSet::<_>::from_iter(held.iter().map(|lock| lock.resource.clone()));
    let locks = &LockTable::open(catalog).await?;
    let release = async |within| {
        for resource in resources {
            if let Some(mut queue) = locks.queue(Some(&within), resource).await? {
                queue.remove(owner);
                locks.store(&within, resource, &queue).await?;
            }
        }
        locks.end_lease(&within, owner).await
    };
    catalog.transaction(release).await
}

/// Waits briefly until no lock excludes `access`, for a client that cannot queue for locks.
pub(crate) async fn await_release(tables: &Tables, access: &Lock) -> Result<(), TableError> {
    let locks = &LockTable::open(&tables.catalog).await?;
    let mut watch = locks.watch(&access.resource)?;
    let is_held = async |within| {
        let Some(mut queue) = locks.queue(Some(&within), &access.resource).await? else { return Ok(false) };
        while let Some(holder) = queue.holder_against(None, access).cloned() {
            if locks.has_lease(&within, &holder).await? {
                return Ok(true);
            }
            queue.remove(&holder);
            locks.store(&within, &access.resource, &queue).await?;
        }
        Ok::<_, TableError>(false)
    };
    if tables.catalog.transaction(is_held).await? {
        watch.changed().await;
    }
    Ok(())
}
