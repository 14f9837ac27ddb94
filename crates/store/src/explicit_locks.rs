//! The locks that a transaction takes before it reads, and keeps while its client runs arbitrary code.
//!
//! They exclude only the commits that have a [`Check::Locks`], so plain writes never wait for them. In a Raft group they are
//! replicated state: every change is a [`LockStep`] in the log, or a commit.
//!
//! Invariant: only the recorded locks can reject a commit. Clocks affect only how soon a dead owner's locks are removed.

mod queues;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;
use tokio::sync::oneshot;

use crate::commit::{Check, Commit};
use crate::error::StoreError;
use crate::two_phase::{Claim, Claims};

pub use queues::{LEASE_MS, LockQueues};

/// Identifies a transaction through all its attempts. An older one has a smaller value.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Owner(pub ByteBuf);

/// A change of the locks. Each is safe to repeat. The log stores variants by position, so only append new ones.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LockStep {
    /// Takes a lock or queues for it, unless that could deadlock. Also renews the lease.
    Acquire {
        /// The transaction.
        owner: Owner,
        /// The lock.
        claim: Claim,
        /// Whether the owner has a lock in any store.
        has_locks: bool,
    },
    /// Extends the lease of an owner by [`LEASE_MS`].
    Renew(Owner),
    /// Removes an owner's locks, and its places in the queues.
    Release(Owner),
}

/// An owner's relation to a lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Standing {
    /// It has the lock.
    Held,
    /// It is in the lock's queue.
    Waiting,
    /// It has neither. After a request, it must release its other locks, because an older owner may be waiting for one.
    Absent,
}

/// The transaction that makes a commit, if it has explicit locks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Holder {
    /// Its own locks do not exclude the commit.
    pub owner: Owner,
    /// The locks in this store that it must still have.
    pub claims: Vec<Claim>,
    /// Whether the commit releases all its locks in this store.
    pub releases: bool,
}

/// The explicit locks on the tables of a store.
#[derive(Default)]
pub struct ExplicitLocks {
    /// Saves commits the mutex.
    is_in_use: AtomicBool,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    queues: LockQueues,
    /// The requests that wait on this node. Dropping a sender wakes its request.
    waiters: BTreeMap<Owner, oneshot::Sender<()>>,
}

impl ExplicitLocks {
    /// Whether any lock is held or awaited.
    #[inline]
    #[must_use]
    pub fn is_in_use(&self) -> bool {
        self.is_in_use.load(Ordering::Acquire)
    }

    /// Applies a step, and wakes the owners whose wait it has ended.
    ///
    /// # Errors
    /// `NoQuorum` if the queues are full.
    pub fn apply(&self, step: &LockStep, now_ms: u64) -> Result<(), StoreError> {
        self.change(|queues, woken| match step {
            LockStep::Acquire { owner, claim, has_locks } => {
                queues.acquire((owner, claim, *has_locks), now_ms, woken)
            }
            LockStep::Renew(owner) => {
                queues.renew(owner, now_ms);
                Ok(())
            }
            LockStep::Release(owner) => {
                queues.release(owner, woken);
                Ok(())
            }
        })
    }

    fn change<T>(&self, change: impl FnOnce(&mut LockQueues, &mut Vec<Owner>) -> T) -> T {
        let (mut state, mut woken) = (self.state.lock(), Vec::new());
        let result = change(&mut state.queues, &mut woken);
        self.is_in_use.store(!state.queues.is_empty(), Ordering::Release);
        woken.iter().for_each(|owner| drop(state.waiters.remove(owner)));
        result
    }

    /// Whether an owner has a lock, or waits for it.
    #[must_use]
    pub fn standing(&self, owner: &Owner, claim: &Claim) -> Standing {
        self.state.lock().queues.standing(owner, claim)
    }

    /// Returns when the owner is not waiting for the lock, or has asked for it again.
    pub async fn await_turn(&self, owner: &Owner, claim: &Claim) {
        let (waiter, woken) = oneshot::channel();
        {
            let mut state = self.state.lock();
            if state.queues.standing(owner, claim) != Standing::Waiting {
                return;
            }
            state.waiters.insert(owner.clone(), waiter);
        }
        _ = woken.await;
    }

    /// Whether an owner has a lease.
    #[must_use]
    pub fn knows(&self, owner: &Owner) -> bool {
        self.state.lock().queues.knows(owner)
    }

    /// The position of the first claim that another owner's lock excludes.
    #[must_use]
    pub fn find_excluded(&self, owner: Option<&Owner>, claims: &[Claim]) -> Option<usize> {
        let state = self.is_in_use().then(|| self.state.lock())?;
        claims.iter().position(|claim| state.queues.excludes(owner, claim))
    }

    /// Evaluates the [`Check::Locks`] of a commit.
    ///
    /// # Errors
    /// `Locked` if the commit's owner has lost a lock, or if another owner has locked a row that the commit uses.
    #[inline]
    pub fn check(&self, commit: &Commit<'_>) -> Result<(), StoreError> {
        match commit.lock_check() {
            Some(holder) if holder.is_some() || self.is_in_use() => self.check_claims(commit, holder),
            _ => Ok(()),
        }
    }

    #[cold]
    fn check_claims(&self, commit: &Commit<'_>, holder: Option<&Holder>) -> Result<(), StoreError> {
        let (needed, owner) = (Claims::of(commit), holder.map(|holder| &holder.owner));
        let queues = &self.state.lock().queues;
        let lost = holder.and_then(|Holder { owner, claims, .. }| {
            claims.iter().find(|claim| queues.standing(owner, claim) != Standing::Held)
        });
        let excluded = || needed.iter().find(|claim| !claim.is_value && queues.excludes(owner, claim));
        lost.or_else(excluded).map_or(Ok(()), |claim| Err(StoreError::Locked(claim.table)))
    }

    /// Releases the locks that end with a commit, which has been applied.
    #[inline]
    pub fn release_after(&self, commit: &Commit<'_>) {
        if self.is_in_use()
            && let Some(Some(Holder { owner, releases: true, .. })) = commit.lock_check()
        {
            self.change(|queues, woken| queues.release(owner, woken));
        }
    }

    /// Copies the locks for a snapshot.
    #[must_use]
    pub fn save(&self) -> LockQueues {
        self.state.lock().queues.clone()
    }

    /// Loads the locks from a snapshot.
    pub fn install(&self, saved: LockQueues) {
        self.change(|queues, _| *queues = saved);
        self.state.lock().waiters.clear();
    }
}

impl Commit<'_> {
    /// The contents of the [`Check::Locks`], if there is one.
    #[inline]
    #[must_use]
    pub fn lock_check(&self) -> Option<Option<&Holder>> {
        self.checks.iter().rev().find_map(|check| match check {
            Check::Locks { holder, .. } => Some(holder.as_deref()),
            _ => None,
        })
    }
}
