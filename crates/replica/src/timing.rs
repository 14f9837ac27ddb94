//! How a group's patience is set.

use std::time::Duration;

/// How fast a group notices that its leader is gone, and how long it is waited for.
#[derive(Clone, Copy, Debug)]
pub struct Timing {
    /// The time between two ticks; a leader says that it is there every two.
    pub tick: Duration,
    /// Ticks without a leader, at least, before a member wants to lead; at most twice as many.
    pub election_ticks: usize,
    /// How long a request waits for a leader before it is refused.
    pub patience: Duration,
    /// Bytes of log after which the tables are written as a whole.
    pub snapshot_bytes: u64,
    /// How long a busy group in RAM polls for its next message before it sleeps.
    pub busy_poll: Duration,
}

impl Default for Timing {
    /// A new leader after one to two seconds.
    fn default() -> Self {
        Self {
            tick: Duration::from_millis(50),
            election_ticks: 20,
            patience: Duration::from_secs(5),
            snapshot_bytes: 64 << 20,
            busy_poll: Duration::from_micros(200),
        }
    }
}

impl Timing {
    pub(crate) fn tick_ms(&self) -> u64 {
        u64::try_from(self.tick.as_millis()).unwrap_or(u64::MAX).max(1)
    }

    /// How long a member that has heard a leader waits for more, at least.
    pub(crate) fn election_ms(&self) -> u64 {
        self.tick_ms().saturating_mul(self.election_ticks as u64)
    }

    pub(crate) fn patience_ms(&self) -> u64 {
        u64::try_from(self.patience.as_millis()).unwrap_or(u64::MAX)
    }
}
