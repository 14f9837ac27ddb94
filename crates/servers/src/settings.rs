//! The settings of a type of server. The methods of [`Builder`](crate::Builder) describe them.

use std::time::Duration;

use crate::entry::EntryId;
use crate::replies::CALL_LIFETIME;

#[derive(Clone, Copy, Debug)]
pub(crate) struct Settings {
    pub(crate) mailbox_limit: usize,
    /// For messages and timers.
    pub(crate) retries: Retries,
    pub(crate) effect_retries: Retries,
    pub(crate) effect_concurrency: usize,
    pub(crate) effect_timeout: Option<Duration>,
    pub(crate) retention: Duration,
    pub(crate) call_timeout: Duration,
    pub(crate) handler_timeout: Duration,
    pub(crate) idle_timeout: Duration,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Retries {
    pub(crate) attempts: u32,
    pub(crate) first: Duration,
    pub(crate) longest: Duration,
}

impl Retries {
    /// The pause after this attempt, counting from 1.
    pub(crate) fn delay_after(&self, attempt: u32) -> Duration {
        self.first.saturating_mul(2_u32.saturating_pow(attempt - 1)).min(self.longest)
    }
}

impl Default for Settings {
    fn default() -> Self {
        let first = Duration::from_millis(100);
        Self {
            mailbox_limit: 1_000,
            retries: Retries { attempts: 10, first, longest: Duration::from_mins(1) },
            effect_retries: Retries { attempts: 50, first, longest: Duration::from_hours(1) },
            effect_concurrency: 512,
            effect_timeout: None,
            retention: Duration::from_hours(24),
            call_timeout: Duration::from_secs(10),
            handler_timeout: Duration::from_secs(30),
            idle_timeout: Duration::from_secs(5),
        }
    }
}

impl Settings {
    pub(crate) fn retries_of(&self, id: &EntryId) -> Retries {
        if id.is_effect() { self.effect_retries } else { self.retries }
    }

    pub(crate) fn effect_timeout(&self) -> Duration {
        self.effect_timeout.unwrap_or(self.handler_timeout)
    }

    /// Why the settings cannot be used.
    pub(crate) fn fault(&self) -> Option<&'static str> {
        if self.mailbox_limit == 0 || self.retries.attempts == 0 || self.effect_retries.attempts == 0 {
            Some("`mailbox_limit` and the numbers of attempts must be at least 1")
        } else if !(1..=1_000_000).contains(&self.effect_concurrency) {
            Some("`effect_concurrency` must be from 1 to a million")
        } else if self.call_timeout > CALL_LIFETIME / 2 {
            Some("`call_timeout` must be at most five minutes")
        } else if !self.retention.is_zero() && self.retention < 2 * self.call_timeout {
            Some("`retention` must be at least twice `call_timeout`")
        } else {
            None
        }
    }
}
