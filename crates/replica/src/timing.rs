//! A group's timing settings.

use std::time::Duration;

/// How quickly a group detects a failed leader, and how long requests wait for a new one.
#[derive(Clone, Copy, Debug)]
pub struct Timing {
    /// The tick interval. A leader sends a heartbeat every two ticks.
    pub tick: Duration,
    /// The minimum election timeout in ticks. The actual timeout is randomized up to twice this value.
    pub election_ticks: usize,
    /// How long a request waits for a leader before it is refused.
    pub request_timeout: Duration,
    /// The least log size in bytes that triggers a snapshot. The limits on the log in memory derive from it.
    pub snapshot_bytes: u64,
    /// How long a busy group in RAM polls for its next message before it sleeps.
    pub busy_poll: Duration,
}

impl Default for Timing {
    /// Elects a new leader within one to two seconds.
    fn default() -> Self {
        Self {
            tick: Duration::from_millis(50),
            election_ticks: 20,
            request_timeout: Duration::from_secs(5),
            snapshot_bytes: 64 << 20,
            busy_poll: Duration::from_micros(200),
        }
    }
}

impl Timing {
    pub(crate) fn tick_ms(&self) -> u64 {
        u64::try_from(self.tick.as_millis()).unwrap_or(u64::MAX).max(1)
    }

    /// The minimum election timeout in milliseconds.
    #[must_use]
    pub fn election_ms(&self) -> u64 {
        self.tick_ms().saturating_mul(self.election_ticks as u64)
    }

    pub(crate) fn ticks_in(&self, time: Duration) -> u64 {
        u64::try_from(time.as_millis()).unwrap_or(u64::MAX) / self.tick_ms()
    }

    /// The most log that a replica retains in memory although all members have it. The next leader may need it for a
    /// lagging member.
    pub(crate) fn retained_log_bytes(&self) -> u64 {
        self.snapshot_bytes / 16
    }

    /// The most bytes of entries that a leader sends to a follower before it waits for an acknowledgement.
    pub(crate) fn window_bytes(&self) -> u64 {
        self.snapshot_bytes / 4
    }

    pub(crate) fn request_timeout_ms(&self) -> u64 {
        u64::try_from(self.request_timeout.as_millis()).unwrap_or(u64::MAX)
    }
}
