//! Locks with leases and fencing tokens, stored in a table.
//!
//! A held lock is a record with a time to live. Tokens come from a fixed number of counters in the same table, so a
//! released lock leaves nothing behind. A counter never lags behind the table's time, so tokens also increase after the
//! table has lost rows.

mod election;

use std::pin::pin;
use std::time::Duration;

use mnemon_table::schema::Schema;
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use crate::{Durability, Error, Node, OnDifference, Storage, Table, Transaction};

/// Part of the stored format: a name must always use the same counter.
const COUNTERS: u8 = 64;
/// A counter that gives out fewer tokens per millisecond than this stays behind the next millisecond's.
const TOKENS_PER_MS: u64 = 1_000;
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
}

impl Node {
    /// Opens or creates a table of locks. It is stored on all nodes of a cluster, and on disk if the node has a data
    /// directory. A restore leaves it unchanged. If it is cleared or lost, its locks are released, and tokens still
    /// increase unless the clock has stepped back.
    ///
    /// # Errors
    /// Same as [`open_or_create`](Self::open_or_create).
    pub async fn locks(&self, table: &str) -> Result<Locks, Error> {
        let mut table = self.open_or_create(table).on_difference(OnDifference::Apply).keep_undeclared();
        if self.catalog().has_place_for(Storage::Disc) {
            table = table.disc(Durability::Commit);
        }
        #[cfg(feature = "replication")]
        if self.cluster_addr().is_some() {
            table = table.copies(crate::Placement::All);
        }
        let table: Table<Entry> = table.await?;
        if table.untyped().schema().annotation().is_none() {
            self.catalog()
                .admin()
                .change_table_annotation(&table.name(), "", Schema::LOCKS_ANNOTATION)
                .await?;
        }
        Ok(Locks { node: self.clone(), table })
    }
}

impl Locks {
    /// Takes a lock for the duration `lease`, or returns `None` if it is held.
    ///
    /// # Errors
    /// Same as [`Node::transaction`]. After [`Error::OutcomeUnknown`], the lock may be blocked for one lease.
    pub async fn try_acquire(&self, name: &str, lease: Duration) -> Result<Option<Lock>, Error> {
        self.node.transaction(|transaction| async move { self.take(&transaction, name, lease).await }).await
    }

    async fn take(
        &self,
        transaction: &Transaction,
        name: &str,
        lease: Duration,
    ) -> Result<Option<Lock>, Error> {
        let counter = Key::Counter(name.bytes().fold(0, u8::wrapping_add) % COUNTERS);
        if transaction.read(&self.table, name).await?.is_some() {
            return Ok(None);
        }
        let next = transaction.read(&self.table, &counter).await?.map_or(0, |last| last.token) + 1;
        let token = next.max(self.table.untyped().now_ms().saturating_mul(TOKENS_PER_MS));
        let lock = Lock { locks: self.clone(), name: name.to_owned(), token, lease };
        transaction.write(&self.table, &Entry { name: counter, token }).await?;
        transaction.write_with_ttl(&self.table, &lock.entry(), lease).await.map(|()| Some(lock))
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
        crate::spans::slow("acquire", Some(&self.table.name()), work).await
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
        let lock = &*self;
        lock.locks.node.transaction(|transaction| async move { lock.renew_in(&transaction).await }).await
    }

    async fn renew_in(&self, transaction: &Transaction) -> Result<bool, Error> {
        let table = &self.locks.table;
        if transaction.read(table, &self.name).await?.is_none_or(|held| held.token != self.token) {
            return Ok(false);
        }
        transaction.write_with_ttl(table, &self.entry(), self.lease).await.map(|()| true)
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
}
