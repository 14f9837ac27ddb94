//! Commands that list or count the keys of a database on this node's replica. Their cost does not grow with the database,
//! because the attempt records only the commit clock, and no key may be added or removed after it.
//!
//! The replicas of a Raft group could disagree on that condition, because a snapshot does not say when keys were removed. It
//! therefore never enters their log. An attempt that only reads is validated on this replica. A writing attempt runs again
//! with a lock on the database, as it would [across groups](crate::cross_group::Groups::use_whole).

use std::collections::HashSet;
use std::sync::Arc;

use futures_util::TryFutureExt as _;
use mnemon_store::{Applied, Check, Commit, CommitResult, Overlay, StoreError};

use super::Attempt;
use super::committing::{Committing, explain};
use crate::catalog::Catalog;
use crate::error::TableError;
use crate::router::Destination;
use crate::table::Table;
use crate::transaction::cross_group::RowLock;
use crate::transaction::replica_reads::Listing;
use crate::transaction::retry::{Again, Stop};
use crate::transaction::turn::Turn;

impl Attempt<'_> {
    /// Runs `list`, and makes the commit depend on the set of keys in a database. `list` receives the table that stores the
    /// rows, which differs after a swap, and the attempt's writes. To its last argument, it must add the keys
    /// that it returns of stored rows with an expiry.
    ///
    /// # Errors
    /// Same as [`row`](Self::row).
    pub fn list<T>(
        &mut self,
        catalog: &Catalog,
        database: &Arc<Table>,
        list: impl FnOnce(&Table, &Overlay, &mut HashSet<Box<[u8]>>) -> T,
    ) -> Result<T, TableError> {
        debug_assert!(self.groups.is_none(), "an attempt across groups locks the table first");
        self.take_new_ops();
        let origin = self.origin(catalog, database);
        origin.check_open()?;
        let rows = origin.local()?;
        // An eventual database cannot validate reads.
        let is_eventual = rows.id().is_shared() && rows.answers_at_once();
        if is_eventual || self.overlay.is_cleared(rows.id()) {
            return Ok(list(origin, &self.overlay, &mut HashSet::new()));
        }
        Ok(list(origin, &self.overlay, &mut self.replica.add_listing(rows).expiring))
    }

    /// Ends an attempt that has listed keys, unless its commit can be submitted like any other.
    #[cold]
    pub(super) fn commit_listings(
        &self,
        catalog: &Catalog,
        turn: &mut Turn,
        commit: &Commit<'_>,
    ) -> Option<Committing> {
        let replicated = self.replica.listings.iter().filter_map(|listing| listing.lock.clone());
        let replicated: Vec<Destination> = replicated.collect();
        let expired = self.replica.listings.iter().find_map(|listing| self.expired_since(listing));
        if replicated.is_empty() && expired.is_none() {
            return None;
        }
        let (mut turn, mut used) = (std::mem::take(turn), self.used_rows(&commit.ops));
        let failure = |turn: &Turn, cause: StoreError| explain(turn, cause, |cause| catalog.explain(cause));
        let only_reads = commit.ops.is_empty() && commit.requests().next().is_none();
        let stop: Stop = match (expired, catalog.replica_for(commit)) {
            (Some(again), _) => again.into(),
            (None, Err(cause)) => failure(&turn, cause),
            (None, Ok(Some(group))) if only_reads => match group.store().validate(commit.checks.clone()) {
                Ok(()) => return Some(CommitResult::Ready(Ok(Applied::default()))),
                Err(cause) => failure(&turn, cause),
            },
            (None, Ok(_)) => {
                let held = turn.locked_whole();
                let is_locked = replicated.iter().all(|to| held.contains(to));
                used.fetched.extend(replicated.into_iter().map(RowLock::exclusive));
                let locks = turn.take_locks().filter(|_| is_locked);
                match locks.and_then(|locks| locks.commit_local(&under_locks(commit))) {
                    Some(committed) => {
                        let settled = committed.map_err(|cause| turn.reject(cause.into(), used));
                        return Some(CommitResult::Later(Box::pin(settled)));
                    }
                    None if is_locked => Again::Conflict(None).into(),
                    None => Again::Unlocked.into(),
                }
            }
        };
        Some(CommitResult::Ready(Err(turn.reject(stop, used))))
    }

    /// The conflict for a listed key that a later read found expired. The expiry of any other key does not matter, and
    /// could not be prevented by a lock.
    fn expired_since(&self, listing: &Listing) -> Option<Again> {
        let entries = self.overlay.entries().iter();
        let mut absent = entries.filter(|entry| entry.table == listing.table && entry.seen == Some(0));
        let expired = absent.find(|entry| listing.expiring.contains(entry.key()))?;
        Some(Again::Conflict(Some((listing.table, Some(expired.key().into())))))
    }
}

/// The same commit for a log, in which locks protect its listings.
fn under_locks<'c>(commit: &Commit<'c>) -> Commit<'c> {
    let mut commit = commit.clone();
    for check in &mut commit.checks {
        if let Check::Listing { table, .. } = *check {
            *check = Check::Locked { table };
        }
    }
    commit
}
