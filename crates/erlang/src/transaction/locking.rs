//! Checks a transaction's reads and commit against explicit locks, and reports a missing lock to the client.

use std::sync::Arc;

use mnemon_table::{Catalog, ExplicitLock, HeldLocks, Table, TableError, Transaction, lock_owner};
use mnemon_term::Term;

use super::Step;
use crate::answer::ErrorReply;
use crate::locks::level_18::{self, LockCheck};
use crate::locks::{self, Lock, is_at_level_18};
use crate::reason::Reason;
use crate::tables::Tables;
use mnemon_table::SystemTable;

/// How a client handles other transactions' locks.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Mode {
    /// It sends no context, so its commit waits on the node.
    #[default]
    Unaware,
    /// It asks for a lock when a step is refused.
    Locking,
    /// Its transaction implements a dirty operation.
    Dirty,
}

/// The part of a context that is about locks.
#[derive(Default)]
pub(super) struct Locking {
    pub(super) mode: Mode,
    pub(super) owner: Option<Term>,
    pub(super) held: Vec<Lock>,
    /// Whether a successful commit releases the locks.
    pub(super) releases: bool,
}

/// The locks of a transaction, by whether its commit can check them.
#[derive(Default)]
struct Placed {
    in_commit: Vec<(Arc<Table>, ExplicitLock)>,
    apart: Vec<ExplicitLock>,
}

impl Locking {
    /// Fails with `locked` if another transaction's lock excludes a read. Call it after the read, which has a barrier.
    pub(super) async fn check_read(&self, tables: &Tables, read: &Step<'_>) -> Result<(), ErrorReply> {
        match self.mode {
            Mode::Dirty => Ok(()),
            _ if is_at_level_18(&tables.catalog) => {
                let check = LockCheck::new(tables, None, self.owner.as_ref());
                Box::pin(check.run(&[], accesses_of(&[read]))).await
            }
            Mode::Unaware => Ok(()),
            Mode::Locking => self.check_free(&tables.catalog, &[read]).await,
        }
    }

    async fn check_free(&self, catalog: &Catalog, steps: &[&Step<'_>]) -> Result<(), ErrorReply> {
        let has_system_table = SystemTable::LOCKS.get(catalog).is_some();
        let mut accesses = accesses_of(steps);
        accesses.retain(|(table, _)| has_system_table || !table.schema().is_eventual());
        let mut placed = Vec::with_capacity(accesses.len());
        for (_, access) in &accesses {
            placed.push(access.place(catalog).await?.1);
        }
        let excluded = catalog.find_excluded(self.owner.as_ref().map(lock_owner).as_ref(), &placed).await?;
        excluded
            .map_or(Ok(()), |found| Err(ErrorReply::with_detail(Reason::Locked, accesses[found].1.to_term())))
    }

    async fn check_held(&self, catalog: &Catalog, locks: &[ExplicitLock]) -> Result<(), ErrorReply> {
        match &self.owner {
            _ if locks.is_empty() => Ok(()),
            Some(owner) if catalog.holds(&lock_owner(owner), locks).await? => Ok(()),
            _ => Err(locks::lost()),
        }
    }

    /// In a cluster, a local table cannot share a commit with a replicated one, and an eventual table with neither.
    async fn place(&self, catalog: &Catalog, used: &[&Table]) -> Result<Placed, ErrorReply> {
        let is_replicated = |table: &Table| catalog.directory().is_transactional(&table.name());
        let first = used.first().filter(|table| !table.schema().is_eventual());
        let mut placed = Placed::default();
        for lock in &self.held {
            match lock.place(catalog).await {
                Ok((table, lock))
                    if first.is_some_and(|first| is_replicated(first) == is_replicated(&table)) =>
                {
                    placed.in_commit.push((table, lock));
                }
                Ok((_, lock)) => placed.apart.push(lock),
                Err(TableError::NoTable(_)) => return Err(locks::lost()),
                Err(cause) => return Err(cause.into()),
            }
        }
        Ok(placed)
    }

    /// The tables that the locks add to a commit on these.
    pub(super) async fn further_tables(
        &self,
        catalog: &Catalog,
        used: &[&Table],
    ) -> Result<Vec<Arc<Table>>, ErrorReply> {
        if !is_at_level_18(catalog) {
            return Ok(self
                .place(catalog, used)
                .await?
                .in_commit
                .into_iter()
                .map(|(table, _)| table)
                .collect());
        }
        let is_checked = self.mode != Mode::Dirty && level_18::needs_check(used, &self.held);
        Ok(if is_checked {
            vec![Box::pin(catalog.system_table(SystemTable::LOCKS)).await?]
        } else {
            Vec::new()
        })
    }

    /// Makes the commit of these steps depend on the locks. `used` are their tables.
    pub(super) async fn prepare_commit(
        &self,
        tables: &Tables,
        transaction: &Transaction,
        (steps, used): (&[&Step<'_>], &[&Table]),
    ) -> Result<(), ErrorReply> {
        let catalog = &tables.catalog;
        match self.mode {
            Mode::Dirty => transaction.ignore_locks(),
            _ if is_at_level_18(catalog) => {
                if level_18::needs_check(used, &self.held) {
                    let is_atomic =
                        used.iter().all(|table| catalog.directory().is_transactional(&table.name()));
                    let check = LockCheck::new(tables, is_atomic.then_some(transaction), self.owner.as_ref());
                    Box::pin(check.run(&self.held, accesses_of(steps))).await?;
                }
            }
            Mode::Unaware => {}
            Mode::Locking => {
                let Placed { in_commit, apart } = self.place(catalog, used).await?;
                self.check_held(catalog, &apart).await?;
                if used.iter().any(|table| table.schema().is_eventual()) {
                    self.check_free(catalog, steps).await?;
                }
                let mut locks = Vec::with_capacity(in_commit.len());
                for (table, lock) in in_commit {
                    transaction.join(&table).await?;
                    locks.push(lock);
                }
                let held = |owner| HeldLocks { owner: lock_owner(owner), locks, releases: self.releases };
                transaction.report_locks(self.owner.as_ref().map(held));
            }
        }
        Ok(())
    }

    /// Releases the locks that a successful commit on these tables should have released, but could not. If that fails, they expire.
    pub(super) async fn finish(&self, catalog: &Catalog, used: &[&Table]) {
        let Some(owner) = self.owner.as_ref().filter(|_| self.releases) else { return };
        if is_at_level_18(catalog) {
            drop(Box::pin(locks::release_all(catalog, owner, &self.held)).await);
        } else if let Ok(placed) = self.place(catalog, used).await {
            drop(catalog.unlock(&lock_owner(owner), &placed.apart).await);
        }
    }

    /// Finds out why locks have excluded the commit of these steps. Succeeds if they no longer do.
    pub(super) async fn explain(&self, catalog: &Catalog, steps: &[&Step<'_>]) -> Result<(), ErrorReply> {
        self.check_held(catalog, &self.place(catalog, &[]).await?.apart).await?;
        self.check_free(catalog, steps).await
    }
}

/// The locks that Mnesia would take for these steps.
fn accesses_of<'s>(steps: &[&'s Step<'_>]) -> Vec<(&'s Table, Lock)> {
    let mut accesses = Vec::new();
    for step in steps {
        let on = |key: Option<&Term>, is_write| {
            (&*step.table, Lock::on_table(step.table.name(), key.cloned(), is_write))
        };
        match (step.verb, step.args) {
            ("read", [key]) => accesses.push(on(Some(key), false)),
            ("read_many", [Term::List(keys)]) => accesses.extend(keys.iter().map(|key| on(Some(key), false))),
            ("delete" | "update_counter", [key, ..]) => accesses.push(on(Some(key), true)),
            ("write" | "insert_new" | "delete_object", [Term::Tuple(record), ..]) => {
                accesses.push(on(record.get(1), true));
            }
            _ => accesses.push(on(None, false)),
        }
    }
    accesses
}
