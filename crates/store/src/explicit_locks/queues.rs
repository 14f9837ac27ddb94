//! The holders and waiters of each row and table, and the rule that grants locks.
//!
//! Deadlocks are prevented by age, as in Mnesia. An owner that has a lock waits only for younger holders, and never for a
//! waiter. An owner without locks waits for all holders and for older waiters. No cycle can form from these waits.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

use super::{Owner, Standing};
use crate::error::StoreError;
use crate::event::TableId;
use crate::two_phase::Claim;

/// How long an owner keeps its locks without renewing them.
pub const LEASE_MS: u64 = 5_000;
const SWEEP_EVERY_MS: u64 = 100;
/// Snapshots hold the queues in their metadata.
const MAX_BYTES: usize = 8 << 20;
const ENTRY_BYTES: usize = 32;

/// A row or, without a key, a whole table.
type Subject = (TableId, Option<ByteBuf>);

/// The state of a store's explicit locks.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LockQueues {
    /// Each queue is sorted by age.
    queues: BTreeMap<Subject, Vec<Entry>>,
    leases: BTreeMap<Owner, Lease>,
    swept_at_ms: u64,
    bytes: usize,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Entry {
    owner: Owner,
    is_exclusive: bool,
    is_held: bool,
    /// Whether the owner had other locks when it asked.
    has_locks: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Lease {
    until_ms: u64,
    /// The queues in which the owner has had an entry.
    subjects: BTreeSet<Subject>,
}

impl Entry {
    fn is(&self, owner: &Owner, is_exclusive: bool) -> bool {
        self.is_exclusive == is_exclusive && self.owner == *owner
    }
}

fn subject_of(claim: &Claim) -> Subject {
    (claim.table, claim.key.clone())
}

/// The charge for an owner's entries in one queue.
fn bytes_of(owner: &Owner, (_, key): &Subject) -> usize {
    ENTRY_BYTES + 2 * (owner.0.len() + key.as_ref().map_or(0, |key| key.len()))
}

impl LockQueues {
    /// Whether no owner has a lease.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.leases.is_empty()
    }

    pub(super) fn knows(&self, owner: &Owner) -> bool {
        self.leases.contains_key(owner)
    }

    pub(super) fn standing(&self, owner: &Owner, claim: &Claim) -> Standing {
        let mut entries = self.queues.get(&subject_of(claim)).into_iter().flatten();
        match entries.find(|entry| entry.is(owner, claim.is_exclusive)) {
            Some(entry) if entry.is_held => Standing::Held,
            Some(_) => Standing::Waiting,
            None => Standing::Absent,
        }
    }

    /// Whether another owner has a lock that excludes a claim.
    pub(super) fn excludes(&self, owner: Option<&Owner>, claim: &Claim) -> bool {
        self.rivals(&subject_of(claim), owner, claim.is_exclusive).any(|rival| rival.is_held)
    }

    /// The entries for a row and its table, or for a table and all its rows.
    fn overlapping(&self, subject: &Subject) -> impl Iterator<Item = (&Subject, &Entry)> {
        let whole = self.queues.get_key_value(&(subject.0, None)).filter(|_| subject.1.is_some());
        let is_part = move |(of, _): &(&Subject, _)| {
            if subject.1.is_some() { *of == subject } else { of.0 == subject.0 }
        };
        let queues = whole.into_iter().chain(self.queues.range(subject..).take_while(is_part));
        queues.flat_map(|(subject, queue)| queue.iter().map(move |entry| (subject, entry)))
    }

    fn rivals(
        &self,
        subject: &Subject,
        owner: Option<&Owner>,
        is_exclusive: bool,
    ) -> impl Iterator<Item = &Entry> {
        let entries = self.overlapping(subject).map(|(_, entry)| entry);
        entries.filter(move |entry| (is_exclusive || entry.is_exclusive) && Some(&entry.owner) != owner)
    }

    /// Decides the next state of a waiting entry.
    fn judge(&self, subject: &Subject, Entry { owner, is_exclusive, has_locks, .. }: &Entry) -> Standing {
        let is_ahead = |rival: &&Entry| rival.is_held || !has_locks && rival.owner < *owner;
        let mut ahead = self.rivals(subject, Some(owner), *is_exclusive).filter(is_ahead).peekable();
        if ahead.peek().is_none() {
            Standing::Held
        } else if *has_locks && ahead.any(|rival| rival.owner < *owner) {
            Standing::Absent
        } else {
            Standing::Waiting
        }
    }

    pub(super) fn acquire(
        &mut self,
        (owner, claim, has_locks): (&Owner, &Claim, bool),
        now_ms: u64,
        woken: &mut Vec<Owner>,
    ) -> Result<(), StoreError> {
        self.renew(owner, now_ms);
        self.sweep(now_ms, woken);
        if self.standing(owner, claim) != Standing::Absent {
            return Ok(());
        }
        if self.bytes >= MAX_BYTES {
            let cause = "transactions hold too many locks; retry, or run fewer of them at once";
            return Err(StoreError::NoQuorum(cause.to_owned()));
        }
        let (subject, lease) = (subject_of(claim), self.leases.entry(owner.clone()).or_default());
        lease.until_ms = now_ms + LEASE_MS;
        if lease.subjects.insert(subject.clone()) {
            self.bytes += bytes_of(owner, &subject);
        }
        let entry =
            Entry { owner: owner.clone(), is_exclusive: claim.is_exclusive, is_held: false, has_locks };
        let queue = self.queues.entry(subject.clone()).or_default();
        queue.insert(queue.partition_point(|other| other.owner <= *owner), entry);
        self.advance(vec![subject], woken);
        Ok(())
    }

    pub(super) fn renew(&mut self, owner: &Owner, now_ms: u64) {
        self.leases.get_mut(owner).into_iter().for_each(|lease| lease.until_ms = now_ms + LEASE_MS);
    }

    pub(super) fn release(&mut self, owner: &Owner, woken: &mut Vec<Owner>) {
        let Some(Lease { subjects, .. }) = self.leases.remove(owner) else { return };
        for subject in &subjects {
            self.bytes -= bytes_of(owner, subject);
            self.remove(subject, |entry| entry.owner == *owner);
        }
        woken.push(owner.clone());
        self.advance(Vec::from_iter(subjects), woken);
    }

    /// Removes the owners whose lease has expired.
    fn sweep(&mut self, now_ms: u64, woken: &mut Vec<Owner>) {
        if now_ms.abs_diff(self.swept_at_ms) < SWEEP_EVERY_MS {
            return;
        }
        self.swept_at_ms = now_ms;
        // After a clock has been set back, a dead owner's lease must not last until it has caught up.
        self.leases.values_mut().for_each(|lease| lease.until_ms = lease.until_ms.min(now_ms + LEASE_MS));
        let expired = self.leases.iter().filter(|(_, lease)| lease.until_ms <= now_ms);
        for owner in Vec::from_iter(expired.map(|(owner, _)| owner.clone())) {
            self.release(&owner, woken);
        }
    }

    fn remove(&mut self, subject: &Subject, is_removed: impl Fn(&Entry) -> bool) {
        let Some(queue) = self.queues.get_mut(subject) else { return };
        queue.retain(|entry| !is_removed(entry));
        if queue.is_empty() {
            self.queues.remove(subject);
        }
    }

    /// Judges the waiters that a change of these queues concerns, oldest first.
    fn advance(&mut self, mut changed: Vec<Subject>, woken: &mut Vec<Owner>) {
        while let Some(subject) = changed.pop() {
            let waiters = self.overlapping(&subject).filter(|(_, entry)| !entry.is_held);
            let mut waiters = Vec::from_iter(waiters.map(|(queue, entry)| (queue.clone(), entry.clone())));
            waiters.sort_by(|(_, one), (_, other)| one.owner.cmp(&other.owner));
            for (queue, waiter) in waiters {
                let is_waiter = |entry: &Entry| entry.is(&waiter.owner, waiter.is_exclusive);
                match self.judge(&queue, &waiter) {
                    Standing::Waiting => continue,
                    Standing::Absent => self.remove(&queue, is_waiter),
                    Standing::Held => {
                        let mut entries = self.queues.get_mut(&queue).into_iter().flatten();
                        entries
                            .find(|entry| is_waiter(entry))
                            .into_iter()
                            .for_each(|entry| entry.is_held = true);
                    }
                }
                woken.push(waiter.owner);
                // A decision on a whole table concerns its other rows too.
                changed.extend(Some(queue).filter(|queue| queue.1.is_none() && subject.1.is_some()));
            }
        }
    }
}
