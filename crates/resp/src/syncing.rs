//! Shares one wait for a disk sync among all clients of an I/O thread.
//!
//! Waking a task on another thread costs a system call, and many writers usually wait at once. One client,
//! the leader, therefore waits for the log and then wakes the others, which is cheap on the same thread.
//!
//! Invariant: there is a leader whenever a client is waiting. When the leader finishes for any reason, it
//! wakes all the others, and one of those still waiting becomes the next leader.

use std::future::Future;
use std::pin::pin;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::SeqCst;

use mnemon_store::Synced;
use tokio::sync::Notify;

/// The waiting clients of one I/O thread.
#[derive(Debug, Default)]
pub(crate) struct Syncing {
    led: AtomicBool,
    ended: Notify,
}

struct LeaderGuard<'s>(&'s Syncing);

impl Drop for LeaderGuard<'_> {
    fn drop(&mut self) {
        self.0.led.store(false, SeqCst);
        self.0.ended.notify_waiters();
    }
}

impl Syncing {
    /// Waits for `synced` and returns its result.
    pub(crate) async fn wait(&self, synced: Synced) -> <Synced as Future>::Output {
        loop {
            let mut ended = pin!(self.ended.notified());
            // Register before checking, so that no notification is missed.
            ended.as_mut().enable();
            if synced.is_durable() {
                return Ok(());
            }
            if !self.led.swap(true, SeqCst) {
                let _lead = LeaderGuard(self);
                // Let other clients run their received commands first, so that they share this sync.
                tokio::task::yield_now().await;
                return synced.await;
            }
            ended.await;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::Future;
    use std::pin::Pin;
    use std::sync::Arc;
    use std::task::{Context, Poll};
    use std::time::Duration;

    use mnemon_disc::log::{LogEnvironment, Opened, open};
    use mnemon_disc::testing::{Fault, FaultyDisc};
    use mnemon_disc::time::SystemMonotonicClock;
    use mnemon_disc::{DiscError, Durability, LogConfig, NodeId, StreamId};

    use super::*;
    use crate::wakeup_counter::WakeupCounter;

    /// A client that waits for its own log entry.
    struct Client<'s> {
        waiting: Pin<Box<dyn Future<Output = Result<(), DiscError>> + 's>>,
        wakeups: Arc<WakeupCounter>,
    }

    impl<'s> Client<'s> {
        fn new(syncing: &'s Syncing, opened: &Opened) -> Self {
            let reservation = opened.log.reserve(4, Duration::ZERO).unwrap();
            let appended = opened.log.append(reservation, StreamId::LOCAL, b"here", Durability::Commit);
            let synced = opened.log.synced(appended.unwrap());
            Self { waiting: Box::pin(syncing.wait(synced)), wakeups: Arc::default() }
        }

        fn poll(&mut self) -> Poll<Result<(), DiscError>> {
            self.waiting.as_mut().poll(&mut Context::from_waker(&self.wakeups.waker()))
        }

        /// Polls until the future stops waking itself. Returns whether it is still pending.
        fn waits(&mut self) -> bool {
            let mut waits = self.poll().is_pending();
            while waits && self.woken() > 0 {
                waits = self.poll().is_pending();
            }
            waits
        }

        fn woken(&self) -> usize {
            self.wakeups.take()
        }
    }

    /// A log without threads, which the test steps manually.
    fn log(disc: &FaultyDisc) -> Opened {
        let monotonic_clock = Box::new(SystemMonotonicClock::new());
        let place = LogEnvironment {
            disc: Arc::new(disc.clone()),
            node: NodeId([7; 16]),
            monotonic_clock,
            config: LogConfig { segment_bytes: 64 << 10, ..LogConfig::default() },
        };
        let mut opened = open(place, 1, |_| Ok::<(), DiscError>(())).unwrap();
        while opened.preparer.step().unwrap() {}
        opened
    }

    #[test]
    fn one_waits_for_the_log_and_wakes_the_others() {
        let (syncing, mut opened) = (Syncing::default(), log(&FaultyDisc::new()));
        let mut clients: Vec<Client<'_>> = (0..5).map(|_| Client::new(&syncing, &opened)).collect();
        assert!(clients.iter_mut().all(|client| client.waits()));
        assert_eq!(opened.log.status().waiters, 1);
        opened.committer.step().unwrap();
        assert_eq!(clients.iter().map(Client::woken).collect::<Vec<_>>(), [1, 0, 0, 0, 0]);
        assert!(matches!(clients[0].poll(), Poll::Ready(Ok(()))));
        assert_eq!(clients.iter().map(Client::woken).collect::<Vec<_>>(), [0, 1, 1, 1, 1]);
        assert!(clients[1..].iter_mut().all(|client| matches!(client.poll(), Poll::Ready(Ok(())))));
    }

    #[test]
    fn another_waiter_leads_when_the_leader_finishes_or_is_dropped() {
        let (syncing, mut opened) = (Syncing::default(), log(&FaultyDisc::new()));
        let mut clients: Vec<Client<'_>> = (0..3).map(|_| Client::new(&syncing, &opened)).collect();
        assert!(clients.iter_mut().all(|client| client.waits()));
        drop(clients.remove(0));
        assert_eq!(clients.iter().map(Client::woken).collect::<Vec<_>>(), [1, 1]);
        assert!(clients.iter_mut().all(|client| client.waits()));
        assert_eq!(opened.log.status().waiters, 1);
        opened.committer.step().unwrap();
        let mut late = Client::new(&syncing, &opened);
        assert!(late.waits());
        assert!(clients.iter_mut().all(|client| matches!(client.poll(), Poll::Ready(Ok(())))));
        assert_eq!(late.woken(), 1);
        assert!(late.waits());
        opened.committer.step().unwrap();
        assert_eq!(late.woken(), 1);
        assert!(matches!(late.poll(), Poll::Ready(Ok(()))));
    }

    #[test]
    fn a_failed_sync_is_reported_to_all_waiters() {
        let disc = FaultyDisc::new();
        let (syncing, mut opened) = (Syncing::default(), log(&disc));
        let mut clients: Vec<Client<'_>> = (0..3).map(|_| Client::new(&syncing, &opened)).collect();
        assert!(clients.iter_mut().all(|client| client.waits()));
        disc.fail_at(disc.steps(), Fault::Stop);
        opened.committer.step().unwrap_err();
        for client in &mut clients {
            assert_eq!(client.woken(), 1);
            // The client that becomes the leader yields once before it waits, so poll it again.
            let heard = match client.poll() {
                Poll::Pending if client.woken() > 0 => client.poll(),
                heard => heard,
            };
            assert!(matches!(heard, Poll::Ready(Err(DiscError::OutcomeUnknown { .. }))));
        }
    }
}
