//! The holders and waiters of one table or global name, and the rule that grants locks.
//!
//! Deadlocks are prevented by age, as in Mnesia. An owner that has a lock waits only for younger holders, and never
//! for a waiter. An owner without locks waits for all holders and for older waiters. No cycle can form from these waits.

use mnemon_term::Term;

use crate::locks::Lock;

/// A lock that an owner has, or waits for.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Entry {
    owner: Term,
    lock: Lock,
    is_granted: bool,
}

/// The answer to a request for a lock.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Granted,
    WaitFor(Term),
    /// The requester must release its locks, because this older owner may be waiting for one of them.
    YieldTo(Term),
}

/// The value of a resource's row in the lock table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Queue {
    /// Differs from that of the resource's earlier rows.
    pub(super) epoch: u64,
    entries: Vec<Entry>,
}

impl Queue {
    pub(super) fn new(epoch: u64) -> Self {
        Self { epoch, entries: Vec::new() }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    pub(super) fn is_held(&self, owner: &Term, lock: &Lock) -> bool {
        self.entries.iter().any(|entry| entry.is_granted && entry.owner == *owner && entry.lock == *lock)
    }

    /// Another owner whose lock excludes `lock`.
    pub(super) fn holder_against(&self, owner: Option<&Term>, lock: &Lock) -> Option<&Term> {
        self.rivals(owner, lock).find(|entry| entry.is_granted).map(|entry| &entry.owner)
    }

    fn rivals<'q>(&'q self, owner: Option<&Term>, lock: &Lock) -> impl Iterator<Item = &'q Entry> {
        self.entries.iter().filter(move |entry| Some(&entry.owner) != owner && entry.lock.excludes(lock))
    }

    /// Decides a request. `has_locks` is whether the owner has a lock on any resource.
    pub(super) fn judge(&self, owner: &Term, lock: &Lock, has_locks: bool) -> Verdict {
        if self.is_held(owner, lock) {
            return Verdict::Granted;
        }
        let is_older = |entry: &Entry| Term::compare(&entry.owner, owner).is_lt();
        let is_ahead = |entry: &&Entry| entry.is_granted || !has_locks && is_older(entry);
        match self.rivals(Some(owner), lock).filter(is_ahead).min_by(|a, b| Term::compare(&a.owner, &b.owner))
        {
            Some(oldest) if has_locks && is_older(oldest) => Verdict::YieldTo(oldest.owner.clone()),
            Some(oldest) => Verdict::WaitFor(oldest.owner.clone()),
            None => Verdict::Granted,
        }
    }

    pub(super) fn insert(&mut self, owner: &Term, lock: &Lock, is_granted: bool) {
        match self.entries.iter_mut().find(|entry| entry.owner == *owner && entry.lock == *lock) {
            Some(entry) => entry.is_granted = is_granted,
            None => self.entries.push(Entry { owner: owner.clone(), lock: lock.clone(), is_granted }),
        }
    }

    pub(super) fn remove(&mut self, owner: &Term) {
        self.entries.retain(|entry| entry.owner != *owner);
    }

    /// `{Epoch, [{Owner, Lock, IsGranted}]}`
    pub(super) fn to_term(&self) -> Term {
        let entry = |of: &Entry| Term::tuple([of.owner.clone(), of.lock.to_term(), of.is_granted.into()]);
        Term::tuple([Term::Int(self.epoch.cast_signed()), Term::list(self.entries.iter().map(entry))])
    }

    pub(super) fn from_term(term: &Term) -> Option<Self> {
        let entry = |term: &Term| {
            let Term::Tuple(parts) = term else { return None };
            let [owner, lock, is_granted] = &**parts else { return None };
            Some(Entry {
                owner: owner.clone(),
                lock: Lock::parse(lock).ok()?,
                is_granted: *is_granted == true.into(),
            })
        };
        let Term::Tuple(parts) = term else { return None };
        let [Term::Int(epoch), Term::List(entries)] = &**parts else { return None };
        Some(Self {
            epoch: epoch.cast_unsigned(),
            entries: entries.iter().map(entry).collect::<Option<_>>()?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OLD: Term = Term::Int(1);
    const MIDDLE: Term = Term::Int(2);
    const YOUNG: Term = Term::Int(3);

    fn on(key: Option<i64>, is_write: bool) -> Lock {
        Lock::on_table("t", key.map(Term::Int), is_write)
    }

    fn queue(entries: &[(&Term, Lock, bool)]) -> Queue {
        let mut queue = Queue::new(7);
        entries.iter().for_each(|(owner, lock, is_granted)| queue.insert(owner, lock, *is_granted));
        Queue::from_term(&queue.to_term()).unwrap()
    }

    #[test]
    fn readers_share_and_other_records_are_free() {
        let queue = queue(&[(&OLD, on(None, false), true), (&OLD, on(Some(1), true), true)]);
        assert_eq!(queue.judge(&YOUNG, &on(Some(2), false), false), Verdict::Granted);
        assert_eq!(queue.judge(&OLD, &on(None, true), true), Verdict::Granted);
        for excluded in [on(Some(1), false), on(Some(2), true), on(None, false)] {
            assert_eq!(queue.judge(&YOUNG, &excluded, false), Verdict::WaitFor(OLD));
        }
    }

    #[test]
    fn only_a_younger_owner_with_locks_yields() {
        let queue = queue(&[(&MIDDLE, on(None, true), true)]);
        assert_eq!(queue.judge(&OLD, &on(None, true), true), Verdict::WaitFor(MIDDLE));
        assert_eq!(queue.judge(&YOUNG, &on(None, true), false), Verdict::WaitFor(MIDDLE));
        assert_eq!(queue.judge(&YOUNG, &on(None, true), true), Verdict::YieldTo(MIDDLE));
    }

    #[test]
    fn a_waiting_writer_delays_new_readers_but_no_holder() {
        let queue = queue(&[(&MIDDLE, on(None, false), true), (&OLD, on(None, true), false)]);
        assert_eq!(queue.judge(&YOUNG, &on(None, false), false), Verdict::WaitFor(OLD));
        assert_eq!(queue.judge(&MIDDLE, &on(None, true), true), Verdict::Granted);
    }
}
