//! A key that one writer sets to 1, 2, 3, …, and the values that a linearizable read of it may return.
//!
//! A write whose outcome is unknown takes effect once or never, and maybe after later writes were acknowledged.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};

/// The writer's history of its key.
#[derive(Default)]
pub(super) struct History {
    sent: AtomicU64,
    /// The last value that was acknowledged, or read.
    acknowledged: AtomicU64,
    /// Values whose writes were rejected.
    refused: Mutex<BTreeSet<u64>>,
    /// Values whose outcome is unknown.
    unknown: Mutex<BTreeSet<u64>>,
    /// Values returned by reads, each with the last value that had been sent by then.
    seen: Mutex<BTreeMap<u64, u64>>,
}

impl History {
    pub(super) fn next_value(&self) -> u64 {
        self.sent.fetch_add(1, SeqCst) + 1
    }

    pub(super) fn sent(&self) -> u64 {
        self.sent.load(SeqCst)
    }

    pub(super) fn acknowledged(&self) -> u64 {
        self.acknowledged.load(SeqCst)
    }

    pub(super) fn acknowledge(&self, value: u64) {
        self.acknowledged.fetch_max(value, SeqCst);
    }

    /// Records that this write was rejected, and checks that no read has returned it in the meantime.
    pub(super) fn refuse(&self, value: u64) -> Result<(), String> {
        self.refused.lock().expect("no client panics with it").insert(value);
        if self.seen.lock().expect("no client panics with it").contains_key(&value) {
            return Err(format!("{value} was refused after it had been read"));
        }
        Ok(())
    }

    /// Records that the outcome of this write is unknown.
    pub(super) fn give_up(&self, value: u64) {
        self.unknown.lock().expect("no client panics with it").insert(value);
    }

    /// Checks that `value` was sent and not refused. This is all that a stale read promises.
    pub(super) fn check_written(&self, value: u64) -> Result<(), String> {
        let sent = self.sent();
        if value > sent {
            return Err(format!("{value} was read, and {sent} is the last that was sent"));
        }
        self.seen.lock().expect("no client panics with it").entry(value).or_insert(sent);
        if self.refused.lock().expect("no client panics with it").contains(&value) {
            return Err(format!("{value} was read, which was refused"));
        }
        Ok(())
    }

    /// Checks that a read may return `value`, if `acknowledged` was the last acknowledged write when it began.
    pub(super) fn check(&self, value: u64, acknowledged: u64) -> Result<(), String> {
        self.check_written(value)?;
        let seen_at = self.seen.lock().expect("no client panics with it")[&value];
        // Once a write with an unknown outcome has been read, every write sent later replaces it.
        let is_unknown = self.unknown.lock().expect("no client panics with it").contains(&value);
        let replaced_after = if is_unknown { seen_at } else { value };
        if acknowledged > replaced_after {
            return Err(format!("{value} was read, and {acknowledged} was acknowledged before"));
        }
        self.acknowledge(value);
        Ok(())
    }
}

#[test]
fn a_write_of_unknown_outcome_may_take_effect_after_later_ones_but_once_only() {
    let history = History::default();
    history.acknowledge(history.next_value());
    history.give_up(history.next_value());
    history.refuse(history.next_value()).unwrap();
    history.acknowledge(history.next_value());
    assert!(history.check(1, 4).is_err(), "a stale read");
    assert!(history.check(3, 1).is_err(), "it was refused");
    assert!(history.check(5, 4).is_err(), "it was not sent");
    assert_eq!(history.check(4, 4), Ok(()));
    assert_eq!(history.check(2, 4), Ok(()));
    history.acknowledge(history.next_value());
    assert_eq!(history.check(2, 4), Ok(()), "this read began before");
    assert!(history.check(2, 5).is_err(), "5 has replaced it");
}

#[test]
fn a_write_that_was_read_before_it_was_given_up_does_not_come_back() {
    let history = History::default();
    history.acknowledge(history.next_value());
    let value = history.next_value();
    assert_eq!(history.check(value, 1), Ok(()));
    assert!(history.check(1, history.acknowledged()).is_err(), "another client has read 2");
    history.give_up(value);
    history.acknowledge(history.next_value());
    assert!(history.check(value, 3).is_err());
}

#[test]
fn a_write_that_was_read_must_not_be_refused() {
    let history = History::default();
    let value = history.next_value();
    assert_eq!(history.check_written(value), Ok(()));
    assert!(history.refuse(value).is_err());
}
