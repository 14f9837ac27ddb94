//! The requests for explicit locks on tables, records and global names.
//!
//! The table crate keeps each lock with its rows, so any node can serve its owner. An owner is a term that the client
//! chooses; an older transaction has a smaller one. A global name or an eventual table has no such rows, so its lock is
//! on a key of a system table.

pub(crate) mod level_18;
mod lock;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use mnemon_store::explicit_locks::Standing;
use mnemon_table::{Catalog, ExplicitLock, FormatLevel, Table, TableError, lock_owner};
use mnemon_term::Term;

use crate::answer::{Answer, ErrorReply};
use crate::reason::Reason;
use crate::tables::Tables;
use mnemon_table::SystemTable;

pub(crate) use lock::Lock;
use lock::Resource;

/// Whether the cluster may have nodes that know only the locks of [`level_18`].
pub(crate) fn is_at_level_18(catalog: &Catalog) -> bool {
    !catalog.router().has_level(FormatLevel::SAFE_DEFAULTS)
}

/// Handles `{lock, Owner, Lock, HasLocks}`. After `locked`, the owner keeps its place in the queue and asks again.
pub(crate) async fn acquire(
    tables: &Tables,
    owner: &Term,
    lock: &Term,
    has_locks: &Term,
) -> Result<Answer, ErrorReply> {
    let (catalog, lock, has_locks) = (&tables.catalog, Lock::parse(lock)?, *has_locks == true.into());
    check_permission(tables, &lock)?;
    let standing = if is_at_level_18(catalog) {
        Box::pin(level_18::acquire(catalog, owner, &lock, has_locks)).await?
    } else {
        catalog.lock(&lock_owner(owner), &lock.place(catalog).await?.1, has_locks).await?
    };
    match standing {
        Standing::Held => Ok(Answer::ok()),
        Standing::Waiting => Err(ErrorReply::with_detail(Reason::Locked, lock.to_term())),
        Standing::Absent => {
            let text = "an older transaction has this lock; release all locks and run the transaction again";
            Err(ErrorReply::new(Reason::Deadlock, text))
        }
    }
}

/// Handles `{renew_locks, Owner}`.
pub(crate) async fn renew(tables: &Tables, owner: &Term) -> Result<Answer, ErrorReply> {
    tables.check_may_call()?;
    if is_at_level_18(&tables.catalog) {
        Box::pin(level_18::renew(&tables.catalog, owner)).await?;
    } else {
        tables.catalog.renew_locks(&lock_owner(owner)).await;
    }
    Ok(Answer::ok())
}

/// Handles `{unlock, Owner, Locks}`. `Locks` includes one that the owner is waiting for.
pub(crate) async fn release(tables: &Tables, owner: &Term, held: &Term) -> Result<Answer, ErrorReply> {
    tables.check_may_call()?;
    release_all(&tables.catalog, owner, &Lock::parse_all(held)?).await?;
    Ok(Answer::ok())
}

pub(crate) async fn release_all(catalog: &Catalog, owner: &Term, held: &[Lock]) -> Result<(), TableError> {
    if is_at_level_18(catalog) {
        return Box::pin(level_18::release(catalog, owner, held)).await;
    }
    let mut placed = Vec::new();
    for lock in held {
        placed.extend(lock.place(catalog).await.map(|(_, placed)| placed));
    }
    catalog.unlock(&lock_owner(owner), &placed).await
}

pub(crate) fn lost() -> ErrorReply {
    ErrorReply::new(Reason::LockLost, "a lock has expired, or its table has moved; run the transaction again")
}

impl Lock {
    /// The table that keeps the lock, and the lock on that table.
    pub(crate) async fn place(&self, catalog: &Catalog) -> Result<(Arc<Table>, ExplicitLock), TableError> {
        if let Resource::Table(name) = &self.resource
            && let table = catalog.get(name)?
            && !table.schema().is_eventual()
        {
            let key = self.key.clone().map(|key| table.schema().spell(0, key));
            return Ok((table.clone(), ExplicitLock::new(&table, key.as_ref(), self.is_write)));
        }
        let table = Box::pin(catalog.system_table(SystemTable::LOCKS)).await?;
        Ok((table.clone(), ExplicitLock::new(&table, Some(&self.resource.to_term()), self.is_write)))
    }
}

fn check_permission(tables: &Tables, lock: &Lock) -> Result<(), ErrorReply> {
    match &lock.resource {
        Resource::Table(name) if lock.is_write => drop(tables.writable(&name.as_str().into(), "write")?),
        Resource::Table(name) => drop(tables.readable(&name.as_str().into())?),
        Resource::Global(_) => {}
    }
    tables.check_may_call()
}
