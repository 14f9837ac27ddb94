//! Attributes the time that a request waits to its causes, like the wait events of PostgreSQL.
//!
//! A future that returns `Pending` leaves its cause in a thread-local variable. The [`WaitMeter`] that has polled it
//! charges that cause with the time until its next poll. The layers in between need not take part.

use std::cell::Cell;
use std::future::poll_fn;
use std::pin::Pin;
use std::task::Poll;
use std::time::Duration;

use tokio::time::Instant;

thread_local! {
    static CAUSE: Cell<Option<Wait>> = const { Cell::new(None) };
    static SYNCED_US: Cell<u64> = const { Cell::new(0) };
}

/// What a request waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Wait {
    /// Rows that another commit or transaction holds.
    Lock,
    /// The election of a leader, or its agreement with a quorum.
    Leader,
    /// The reply of a node to which the request was forwarded.
    Network,
    /// A sync or space in a log on this node.
    Disk,
}

impl Wait {
    /// Makes this the cause of all waits of `future`.
    pub fn during<F: Future + Unpin>(self, mut future: F) -> impl Future<Output = F::Output> + Unpin {
        poll_fn(move |context| {
            let polled = Pin::new(&mut future).poll(context);
            if polled.is_pending() {
                CAUSE.set(Some(self));
            }
            polled
        })
    }
}

/// Reports that the local log was syncing for this part of a wait for the leader, which has just ended.
pub fn report_sync_time(us: u64) {
    SYNCED_US.set(us);
}

/// Microseconds by cause. They wrap after 71 minutes, so only differences of a long-lived total are meaningful.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WaitTimes([u32; 4]);

impl WaitTimes {
    /// The microseconds of one cause.
    #[must_use]
    pub fn of(self, cause: Wait) -> u64 {
        self.0[cause as usize].into()
    }

    /// Adds time to a cause.
    pub fn charge(&mut self, cause: Wait, time: Duration) {
        self.0[cause as usize] = self.0[cause as usize].wrapping_add(time.as_micros() as u32);
    }

    /// The increase since an earlier total.
    #[must_use]
    pub fn since(self, earlier: Self) -> Self {
        Self(std::array::from_fn(|cause| self.0[cause].wrapping_sub(earlier.0[cause])))
    }
}

/// Measures the waits of one future.
#[derive(Debug, Default)]
pub struct WaitMeter(Option<(Wait, Instant)>);

impl WaitMeter {
    /// Calls `poll`, and adds the wait since the previous call to `total`.
    pub fn poll<T>(&mut self, total: &mut WaitTimes, poll: impl FnOnce() -> Poll<T>) -> Poll<T> {
        CAUSE.set(None);
        SYNCED_US.set(0);
        let polled = poll();
        let (cause, synced_us) = (CAUSE.get().filter(|_| polled.is_pending()), SYNCED_US.get());
        if cause != self.0.map(|(cause, _)| cause) || synced_us > 0 {
            let now = Instant::now();
            if let Some((ended, since)) = std::mem::replace(&mut self.0, cause.map(|cause| (cause, now))) {
                let on_disk = Duration::from_micros(synced_us).min(now - since);
                total.charge(Wait::Disk, on_disk);
                total.charge(ended, (now - since).saturating_sub(on_disk));
            }
        }
        polled
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::task::{Context, Waker};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn each_wait_is_charged_to_its_cause() {
        let pass = || Box::pin(tokio::task::yield_now());
        let mut request = pin!(async {
            Wait::Lock.during(Wait::Network.during(pass())).await;
            pass().await;
            Wait::Leader.during(pass()).await;
            report_sync_time(8_000);
            Wait::Network.during(pass()).await;
        });
        let (mut meter, mut total) = (WaitMeter::default(), WaitTimes::default());
        for ms in [1, 2, 12, 16, 0] {
            let polled =
                meter.poll(&mut total, || request.as_mut().poll(&mut Context::from_waker(Waker::noop())));
            assert_eq!(polled.is_ready(), ms == 0);
            tokio::time::advance(Duration::from_millis(ms)).await;
        }
        assert_eq!(total, WaitTimes([1_000, 4_000, 16_000, 8_000]));
    }
}
