//! Durability levels of tables.

use std::sync::atomic::{AtomicU64, Ordering};

use serde::{Deserialize, Serialize};

/// When a commit on a disk-backed table is synced.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Durability {
    /// Sync before the commit is acknowledged; concurrent commits share a sync. The commit survives any
    /// failure that the disk survives.
    #[default]
    Commit,
    /// Sync within this many milliseconds; 1,000 matches Redis's `everysec`. The commit is written to
    /// the operating system before it is acknowledged, so only a machine crash can lose it.
    Interval(u32),
    /// Like `Interval`, but without requesting a sync. The commit becomes durable with the sync of another
    /// commit, or when the operating system writes it to disk.
    None,
}

impl From<Durability> for mnemon_disc::Durability {
    fn from(durability: Durability) -> Self {
        match durability {
            Durability::Commit => Self::Commit,
            Durability::Interval(ms) => Self::Interval(ms),
            Durability::None => Self::None,
        }
    }
}

/// A table's current durability, packed into one atomic that commits can read under their locks.
pub(crate) struct AtomicDurability(AtomicU64);

impl AtomicDurability {
    const RAM: u64 = 0;
    const COMMIT: u64 = 1;
    const NONE: u64 = 2;
    /// A stored value of `INTERVAL + n` encodes a sync interval of `n` milliseconds.
    const INTERVAL: u64 = 3;

    pub(crate) fn new(disc: Option<Durability>) -> Self {
        Self(AtomicU64::new(Self::number(disc)))
    }

    pub(crate) fn get(&self) -> Option<Durability> {
        match self.0.load(Ordering::SeqCst) {
            Self::RAM => None,
            Self::COMMIT => Some(Durability::Commit),
            Self::NONE => Some(Durability::None),
            interval => {
                let ms = u32::try_from(interval - Self::INTERVAL);
                Some(Durability::Interval(ms.expect("the interval was stored from a u32")))
            }
        }
    }

    pub(crate) fn set(&self, disc: Option<Durability>) {
        self.0.store(Self::number(disc), Ordering::SeqCst);
    }

    fn number(disc: Option<Durability>) -> u64 {
        match disc {
            None => Self::RAM,
            Some(Durability::Commit) => Self::COMMIT,
            Some(Durability::None) => Self::NONE,
            Some(Durability::Interval(ms)) => Self::INTERVAL + u64::from(ms),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_durability_round_trips() {
        let kept = AtomicDurability::new(None);
        let intervals = [0, 1, 1_000, u32::MAX].map(|ms| Some(Durability::Interval(ms)));
        for disc in [None, Some(Durability::Commit), Some(Durability::None)].into_iter().chain(intervals) {
            kept.set(disc);
            assert_eq!(kept.get(), disc);
            assert_eq!(AtomicDurability::new(disc).get(), disc);
        }
    }
}
