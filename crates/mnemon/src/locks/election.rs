//! Leader election.
//!
//! A lock expires by the table's time, which follows steps of the system clock. A leader therefore also keeps a
//! *heartbeat*: a record without an expiry, which each renewal rewrites. Invariant: a leader stops within one *term* of
//! starting its last renewal, and a candidate replaces a heartbeat only after it has seen it unchanged for a term. Both
//! measure this on their monotonic clocks.

use std::sync::Arc;
use std::time::Duration;

use mnemon_store::StoreError;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

use super::{Entry, Key, Lock, Locks, POLL_INTERVAL};
use crate::table::to_ms;
use crate::{Error, Transaction, codec};

/// Without a limit, a program that is restarted more often than its lease lasts would never lead again.
const TERM_MAX: Duration = Duration::from_secs(60);

/// The key of a heartbeat, whose value is the leader's token.
fn heartbeat_key(name: &str) -> Key {
    Key::Lock(format!("\0heartbeat:{name}"))
}

/// The key of the length of the leader's term, in milliseconds.
fn term_key(name: &str) -> Key {
    Key::Lock(format!("\0term:{name}"))
}

/// A heartbeat as a candidate has read it.
#[derive(Clone, Copy, PartialEq)]
struct Heartbeat {
    token: u64,
    version: u64,
    term: Duration,
}

impl Locks {
    /// Elects one leader among all callers, and runs its `work` with the lock's token. The lease is renewed in the
    /// meantime. If that fails, the future of `work` is dropped before the lease ends, and this caller becomes a
    /// candidate again. Once `work` completes, the lock is released and its result is returned. It is
    /// also released if this future is dropped, or if the node is shut down.
    ///
    /// A step of the system clock cannot cause two leaders: unless its predecessor has released the lock, a candidate waits
    /// until it has itself seen no renewal for a lease, or for a minute if that is shorter.
    ///
    /// # Errors
    /// The permanent errors of [`acquire`](Self::acquire). The loss of a quorum only delays the election.
    /// [`Error::Unsupported`] for a lease below 100 ms. [`Error::Store`] once the node has shut down.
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
        let mut stopping = self.node.stopping();
        let lead = async {
            loop {
                let (lock, since) = self.win(name, lease).await?;
                let mut leadership =
                    Leadership { lock: Arc::new(lock), stopping: Some(self.node.stopping()) };
                let done = tokio::select! {
                    biased;
                    () = leadership.lock.keep_renewing(since) => None,
                    done = async { work(leadership.lock.token).await } => Some(done),
                };
                leadership.lock.resign().await;
                leadership.stopping = None;
                if let Some(done) = done {
                    return Ok(done);
                }
            }
        };
        tokio::select! {
            biased;
            () = async { drop(stopping.wait_for(|is_stopping| *is_stopping).await) } => {}
            led = lead => return led,
        }
        // The program may exit on this error, so let the shutdown finish first.
        drop(stopping);
        self.node.shutdown().await;
        Err(StoreError::Closed.into())
    }

    /// Waits until this caller is the leader. Also returns a time before the start of its lease.
    async fn win(&self, name: &str, lease: Duration) -> Result<(Lock, Instant), Error> {
        let mut seen: Option<(Heartbeat, Instant)> = None;
        loop {
            let (began, stopped) =
                (Instant::now(), seen.filter(|(of, since)| since.elapsed() >= of.term).map(|(of, _)| of));
            let run =
                |transaction| async move { self.run_for_leader(&transaction, name, lease, stopped).await };
            match self.node.transaction(run).await {
                Ok((Some(lock), _)) => return Ok((lock, began)),
                Ok((None, heartbeat)) if heartbeat == seen.map(|(of, _)| of) => {}
                Ok((None, heartbeat)) => seen = heartbeat.map(|of| (of, Instant::now())),
                Err(error) if error.is_retryable() || error.is_outcome_unknown() => {}
                Err(error) => return Err(error),
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Takes the lock if it is free, and has no other heartbeat than `stopped`. Also returns the heartbeat that it has found.
    async fn run_for_leader(
        &self,
        transaction: &Transaction,
        name: &str,
        lease: Duration,
        stopped: Option<Heartbeat>,
    ) -> Result<(Option<Lock>, Option<Heartbeat>), Error> {
        let mut heartbeat = None;
        if let Some(found) =
            transaction.untyped().read(self.table.untyped(), &codec::term(&heartbeat_key(name))?).await?
        {
            let term = transaction.read(&self.table, &term_key(name)).await?;
            let term = term.map_or(TERM_MAX, |term| Duration::from_millis(term.token));
            heartbeat =
                Some(Heartbeat { token: self.table.decode(&found)?.token, version: found.version(), term });
        }
        let lock = if heartbeat.is_none() || heartbeat == stopped {
            self.take(transaction, name, lease).await?
        } else {
            None
        };
        if let Some(lock) = &lock {
            transaction.write(&self.table, &lock.heartbeat()).await?;
            transaction
                .write(&self.table, &Entry { name: term_key(name), token: to_ms(lock.term()) })
                .await?;
        }
        Ok((lock, heartbeat))
    }
}

/// Releases the lock in the background if `lead` is cancelled. Its work has been dropped by then.
struct Leadership {
    lock: Arc<Lock>,
    /// Makes a shutdown wait for the release. `None` once that is done.
    stopping: Option<watch::Receiver<bool>>,
}

impl Drop for Leadership {
    fn drop(&mut self) {
        if let (Some(stopping), Ok(runtime), lock) =
            (self.stopping.take(), Handle::try_current(), self.lock.clone())
        {
            runtime.spawn(async move {
                lock.resign().await;
                drop(stopping);
            });
        }
    }
}

impl Lock {
    fn term(&self) -> Duration {
        self.lease.min(TERM_MAX)
    }

    fn heartbeat(&self) -> Entry {
        Entry { name: heartbeat_key(&self.name), token: self.token }
    }

    /// Returns when the lease is lost or about to expire. `renewed` is a time before its start.
    async fn keep_renewing(&self, mut renewed: Instant) {
        let renew = |transaction: Transaction| async move {
            let is_held = self.renew_in(&transaction).await?;
            if is_held {
                transaction.write(&self.locks.table, &self.heartbeat()).await?;
            }
            Ok::<_, Error>(is_held)
        };
        loop {
            // The margin covers differences between the rates of the nodes' clocks.
            let until = renewed + self.term() * 9 / 10;
            if Instant::now() >= until {
                return;
            }
            let renewal = async {
                sleep_until(renewed + self.term() / 3).await;
                loop {
                    let began = Instant::now();
                    match self.locks.node.transaction(renew).await {
                        Ok(is_held) => return is_held.then_some(began),
                        Err(_) => sleep(POLL_INTERVAL).await,
                    }
                }
            };
            let Ok(Some(began)) = timeout_at(until, renewal).await else { return };
            renewed = began;
        }
    }

    /// Deletes the lock and the heartbeat, unless a successor has replaced them. If this fails, the lease expires.
    async fn resign(&self) {
        let Locks { node, table } = &self.locks;
        let resign = |transaction: Transaction| async move {
            if transaction
                .read(table, &heartbeat_key(&self.name))
                .await?
                .is_some_and(|of| of.token == self.token)
            {
                transaction.delete(table, &heartbeat_key(&self.name)).await?;
                transaction.delete(table, &term_key(&self.name)).await?;
            }
            transaction.delete_object(table, &self.entry()).await
        };
        drop(node.transaction(resign).await);
    }
}
