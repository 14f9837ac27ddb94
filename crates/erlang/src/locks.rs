//! Explicit locks on tables, records and global names. They exclude Erlang transactions, and no other operation.
//!
//! The locks are rows of a replicated table, so any node can serve their owner. An owner is a term that the client
//! chooses; an older transaction has a smaller one. A waiter removes the locks of an owner whose lease has expired.
//!
//! Invariant: a transaction commits only while the lock table lists all its locks, and none that excludes its reads and
//! writes (`checks.rs`). The clocks therefore affect only how soon the locks of a dead owner are freed.

mod checks;
mod lock;
mod queue;
mod table;
#[cfg(test)]
mod tests;

use std::collections::HashSet;
use std::time::Duration;

use mnemon_table::{TableError, Transaction};
use mnemon_term::Term;
use tokio::time::Instant;

use crate::answer::{Answer, ErrorReply};
use crate::reason::Reason;
use crate::tables::Tables;
use lock::Resource;
use queue::{Queue, Verdict};
use table::LockTable;

pub(crate) use checks::LockCheck;
pub(crate) use lock::Lock;

/// How long a request waits for a lock. Clients probe a node that takes a second to reply.
const WAIT: Duration = Duration::from_millis(500);

/// Handles `{lock, Owner, Lock, HasLocks}`. After `locked`, the owner keeps its place in the queue and asks again.
pub(crate) async fn acquire(
    tables: &Tables,
    owner: &Term,
    lock: &Term,
    has_locks: &Term,
) -> Result<Answer, ErrorReply> {
    let (lock, has_locks) = (Lock::parse(lock)?, *has_locks == true.into());
    check_permission(tables, &lock)?;
    let locks = LockTable::open(&tables.catalog).await?;
    let (mut watch, until) = (locks.watch(&lock.resource)?, Instant::now() + WAIT);
    let epoch = loop {
        let new_epoch = tables.catalog.now_ms();
        let request = |within| request(&locks, within, (owner, &lock, has_locks), new_epoch);
        match tables.catalog.transaction(request).await? {
            (Verdict::Granted, epoch) => break epoch,
            (Verdict::YieldTo(_), _) => {
                let text =
                    "an older transaction has this lock; release all locks and run the transaction again";
                return Err(ErrorReply::new(Reason::Deadlock, text));
            }
            (Verdict::WaitFor(_), _) if Instant::now() < until => watch.changed().await,
            (Verdict::WaitFor(_), _) => return Err(ErrorReply::with_detail(Reason::Locked, lock.to_term())),
        }
    };
    if let Resource::Table(name) = &lock.resource {
        Box::pin(checks::set_epoch(&tables.catalog, name, epoch)).await?;
    }
    Ok(Answer::ok())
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

/// Handles `{renew_locks, Owner}`.
pub(crate) async fn renew(tables: &Tables, owner: &Term) -> Result<Answer, ErrorReply> {
    tables.check_may_call()?;
    let locks = &LockTable::open(&tables.catalog).await?;
    tables.catalog.transaction(async |within| locks.renew(&within, owner).await).await?;
    Ok(Answer::ok())
}

/// Handles `{unlock, Owner, Locks}`, which ends the owner's lease. `Locks` includes one that it is waiting for.
pub(crate) async fn release(tables: &Tables, owner: &Term, held: &Term) -> Result<Answer, ErrorReply> {
    tables.check_may_call()?;
    let resources = &HashSet::<_>::from_iter(Lock::parse_all(held)?.into_iter().map(|lock| lock.resource));
    let locks = &LockTable::open(&tables.catalog).await?;
    let release = async |within| {
        for resource in resources {
            if let Some(mut queue) = locks.queue(Some(&within), resource).await? {
                queue.remove(owner);
                locks.store(&within, resource, &queue).await?;
            }
        }
        locks.end_lease(&within, owner).await
    };
    tables.catalog.transaction(release).await?;
    Ok(Answer::ok())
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

fn check_permission(tables: &Tables, lock: &Lock) -> Result<(), ErrorReply> {
    match &lock.resource {
        Resource::Table(name) if lock.is_write => drop(tables.writable(&name.as_str().into(), "write")?),
        Resource::Table(name) => drop(tables.readable(&name.as_str().into())?),
        Resource::Global(_) => {}
    }
    tables.check_may_call()
}
