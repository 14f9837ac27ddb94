//! Locks with leases and fencing tokens, stored in a table.
//!
//! A held lock is a record with a time to live. Tokens come from a fixed number of counters in the same table, so a
//! released lock leaves nothing behind.

use std::pin::pin;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

use crate::{Durability, Error, Node, OnDifference, Storage, Table, Transaction};

/// Part of the stored format: a name must always use the same counter.
const COUNTERS: u8 = 64;
/// How often a waiter checks whether a lock is free.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

#[derive(Clone, Serialize, Deserialize)]
#[serde(untagged)]
enum Key {
    Counter(u8),
    Lock(String),
}

#[derive(Serialize, Deserialize)]
struct Entry {
    name: Key,
    token: u64,
}

/// Named locks that all nodes of a cluster share. Returned by [`Node::locks`], and cheap to clone.
///
/// A lock is a lease: it expires unless it is renewed, so the lock of a dead holder is released. A holder that was
/// paused may not know that its lease has expired. To protect a resource against it, send the [`token`](Lock::token)
/// with each request, and let the resource reject tokens that are lower than one it has seen.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")] async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let node = mnemon::Node::builder().start().await?;
/// let (locks, lease) = (node.locks("locks").await?, std::time::Duration::from_secs(10));
///
/// let lock = locks.acquire("invoices", lease).await?;
/// assert!(locks.try_acquire("invoices", lease).await?.is_none());
/// let earlier = lock.token();
/// lock.release().await?;
///
/// let token = locks.lead("invoices", lease, async |token| token).await?;
/// assert!(token > earlier);
/// # Ok(()) }
/// ```
#[derive(Clone, Debug)]
pub struct Locks {
    node: Node,
    table: Table<Entry>,
}

/// A held lock. If it is dropped without [`release`](Self::release), it stays held until its lease expires.
#[derive(Debug)]
#[must_use = "a lock stays held until it is released or expires"]
pub struct Lock {
    locks: Locks,
    name: String,
    token: u64,
    lease: Duration,
    /// A time before the start of the current lease.
    renewed: Instant,
}

impl Node {
    /// Opens or creates a table of locks. It is stored on all nodes of a cluster, and on disk if the node has a data
    /// directory. Tokens increase for as long as the table is not cleared, restored or lost.
    ///
    /// # Errors
    /// Same as [`open_or_create`](Self::open_or_create).
    pub async fn locks(&self, table: &str) -> Result<Locks, Error> {
        let mut table = self.open_or_create(table).on_difference(OnDifference::Apply);
        if self.catalog().has_place_for(Storage::Disc) {
            table = table.disc(Durability::Commit);
        }
        #[cfg(feature = "replication")]
        if self.cluster_addr().is_some() {
            table = table.copies(crate::Placement::All);
        }
        Ok(Locks { node: self.clone(), table: table.await? })
    }
}

impl Locks {
    /// Takes a lock for the duration `lease`, or returns `None` if it is held.
    ///
    /// # Errors
    /// Same as [`Node::transaction`]. After [`Error::OutcomeUnknown`], the lock may be blocked for one lease.
    pub async fn try_acquire(&self, name: &str, lease: Duration) -> Result<Option<Lock>, Error> {
        let (key, renewed) = (&Key::Lock(name.to_owned()), Instant::now());
        let counter = &Key::Counter(name.bytes().fold(0, u8::wrapping_add) % COUNTERS);
        let acquire = |transaction: Transaction| async move {
            if transaction.read(&self.table, key).await?.is_some() {
                return Ok::<_, Error>(None);
            }
            let token = transaction.read(&self.table, counter).await?.map_or(0, |last| last.token) + 1;
            transaction.write(&self.table, &Entry { name: counter.clone(), token }).await?;
            transaction.write_with_ttl(&self.table, &Entry { name: key.clone(), token }, lease).await?;
            Ok(Some(token))
        };
        let token = self.node.transaction(acquire).await?;
        Ok(token.map(|token| Lock { locks: self.clone(), name: name.to_owned(), token, lease, renewed }))
    }

    /// Waits until a lock is free, and takes it. Waiters check every 50 ms, and are served in no particular order.
    ///
    /// # Errors
    /// Same as [`try_acquire`](Self::try_acquire).
    pub async fn acquire(&self, name: &str, lease: Duration) -> Result<Lock, Error> {
        let work = pin!(async {
            loop {
                match self.try_acquire(name, lease).await? {
                    Some(lock) => return Ok(lock),
                    None => sleep(POLL_INTERVAL).await,
                }
            }
        });
        self.table.traced("acquire", work).await
    }

    /// Elects one leader among all callers, and runs its `work` with the lock's token. The lease is renewed in the
    /// meantime. If that fails, the future of `work` is dropped before the lease ends, and this caller becomes a
    /// candidate again. Once `work` completes, the lock is released and its result is returned.
    ///
    /// # Errors
    /// The permanent errors of [`acquire`](Self::acquire). The loss of a quorum only delays the election.
    /// [`Error::Unsupported`] for a lease below 100 ms.
    #[doc(alias = "elect")]
    #[doc(alias = "singleton")]
    pub async fn lead<W: Future>(
        &self,
        name: &str,
        lease: Duration,
        mut work: impl FnMut(u64) -> W,
    ) -> Result<W::Output, Error> {
        if lease < 2 * POLL_INTERVAL {
            let cause = "a leader's lease must last at least 100 ms, so that it can be renewed";
            return Err(Error::Unsupported { table: self.table.name(), cause });
        }
        loop {
            let mut lock = match self.acquire(name, lease).await {
                Err(error) if error.is_retryable() || matches!(error, Error::OutcomeUnknown(_)) => {
                    sleep(POLL_INTERVAL).await;
                    continue;
                }
                acquired => acquired?,
            };
            let token = lock.token;
            let done = tokio::select! {
                biased;
                () = lock.keep_renewing() => None,
                done = async { work(token).await } => Some(done),
            };
            // If this fails, the lease expires.
            drop(lock.release().await);
            if let Some(done) = done {
                return Ok(done);
            }
        }
    }
}

impl Lock {
    /// The fencing token, which is higher than that of every earlier holder of this lock.
    #[must_use]
    pub fn token(&self) -> u64 {
        self.token
    }

    /// Starts a new lease. Returns `false` if the previous one has already expired.
    ///
    /// # Errors
    /// Same as [`Node::transaction`].
    pub async fn renew(&mut self) -> Result<bool, Error> {
        let (Locks { node, table }, own, lease, began) =
            (&self.locks, &self.entry(), self.lease, Instant::now());
        let renew = |transaction: Transaction| async move {
            if transaction.read(table, &own.name).await?.is_none_or(|held| held.token != own.token) {
                return Ok(false);
            }
            transaction.write_with_ttl(table, own, lease).await.map(|()| true)
        };
        let is_held = node.transaction(renew).await?;
        if is_held {
            self.renewed = began;
        }
        Ok(is_held)
    }

    /// Releases the lock. Returns `false` if its lease has already expired.
    ///
    /// # Errors
    /// Same as [`Table::delete`].
    pub async fn release(self) -> Result<bool, Error> {
        self.locks.table.delete_object(&self.entry()).await
    }

    fn entry(&self) -> Entry {
        Entry { name: Key::Lock(self.name.clone()), token: self.token }
    }

    /// Returns when the lease is lost or about to expire.
    async fn keep_renewing(&mut self) {
        // The limit keeps the deadlines from overflowing.
        let lease = self.lease.min(Duration::from_hours(24));
        loop {
            // The margin covers differences between the nodes' clocks.
            let until = self.renewed + lease * 9 / 10;
            if Instant::now() >= until {
                return;
            }
            let renewal = async {
                sleep_until(self.renewed + lease / 3).await;
                loop {
                    match self.renew().await {
                        Ok(is_held) => return is_held,
                        Err(_) => sleep(POLL_INTERVAL).await,
                    }
                }
            };
            if timeout_at(until, renewal).await != Ok(true) {
                return;
            }
        }
    }
}
