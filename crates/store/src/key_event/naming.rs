//! Derives the events of a write from its operation, its outcome and the row before and after it.
//!
//! Invariant: a write that changes its row is reported, even if it has no event. Client-side caches depend on that.

use std::iter::once;

use super::{KeyEvent, KeyEvents};
use crate::bits::grown_len;
use crate::collection::{Collection, CollectionType, End, SortedSet, Span, Stream};
use crate::op::{
    Expiry, FieldExpiryStep, GroupStep, ListStep, Op, Outcome, SetStep, SortedSetStep, StreamStep, When,
};
use crate::row::Row;

/// The facts about a live row that the events of an operation depend on. It does not keep the row alive.
#[derive(Default)]
pub(crate) struct Outline {
    exists: bool,
    len: usize,
    /// The number of expired fields that are still stored.
    expired_fields: usize,
    /// The number of consumers in the group that the operation names.
    consumers: usize,
    /// The score of the member that the operation increments.
    score: Option<f64>,
    /// Whether the operation's bit steps change the string.
    changes_bits: bool,
}

impl Outline {
    pub(crate) fn of(row: Option<&Row>, op: &Op<'_>, now_ms: u64) -> Self {
        let collection = row.and_then(Row::as_collection);
        let collection = collection.as_deref();
        let mut outline = Self {
            exists: row.is_some(),
            len: collection.map_or(0, Collection::len),
            expired_fields: row.map_or(0, |row| row.count_expired_fields(now_ms)),
            ..Self::default()
        };
        match op.unnamed() {
            Op::Bits { steps, .. } => {
                let body = row.map(Row::body).unwrap_or_default();
                outline.changes_bits = grown_len(body.len(), steps) != Some(body.len())
                    || steps.iter().any(|step| step.changes(body));
            }
            Op::ChangeSortedSet { step: SortedSetStep::Increment { member, .. }, .. } => {
                outline.score = collection.and_then(SortedSet::of).and_then(|set| set.score(member));
            }
            Op::ChangeStream { step, .. } if let StreamStep::Group { name, .. } = &**step => {
                let group = collection.and_then(Stream::of).and_then(|stream| stream.group(name));
                outline.consumers = group.map_or(0, |group| group.consumers().len());
            }
            _ => {}
        }
        outline
    }
}

/// The events of a row that is removed because it, or its last field, has expired.
pub(crate) fn of_expired(row: &Row, now_ms: u64) -> KeyEvents {
    if row.expires_at().is_some_and(|at_ms| at_ms <= now_ms) {
        once(KeyEvent::Expired).collect()
    } else {
        [KeyEvent::Hexpired, KeyEvent::Del].into_iter().collect()
    }
}

/// The events of a failed operation, which may have removed the expired fields that it names.
pub(crate) fn of_failure(before: &Outline, after: &Outline) -> Option<KeyEvents> {
    (after.expired_fields < before.expired_fields).then(|| once(KeyEvent::Hexpired).collect())
}

/// An operation that has been applied without an error.
pub(crate) struct Write<'w> {
    pub(crate) op: &'w Op<'w>,
    pub(crate) outcome: &'w Outcome,
    pub(crate) before: Outline,
    pub(crate) after: Outline,
    /// The row after the operation.
    pub(crate) row: Option<&'w Row>,
}

/// The event of a change, if it has one, or `None` if nothing has changed.
type Effect = Option<Option<KeyEvent>>;

fn effect_if(has_changed: bool, event: KeyEvent) -> Effect {
    has_changed.then_some(Some(event))
}

fn at_end(end: End, first: KeyEvent, last: KeyEvent) -> KeyEvent {
    if end == End::First { first } else { last }
}

impl Write<'_> {
    /// Returns `None` if the write has had no effect.
    pub(crate) fn events(&self) -> Option<KeyEvents> {
        let is_on_fields = matches!(
            self.op.unnamed(),
            Op::FieldPut { .. }
                | Op::FieldDelete { .. }
                | Op::FieldIncrement { .. }
                | Op::FieldIncrementFloat { .. }
                | Op::ChangeFieldExpiry { .. }
        );
        let has_purged = is_on_fields && self.after.expired_fields < self.before.expired_fields;
        let effect = self.effect().or(has_purged.then_some(None))?;
        let (event, second) = match self.op {
            Op::Named { op, .. }
                if !self.after.exists && matches!(**op, Op::PutCollection { .. } | Op::Reinsert { .. }) =>
            {
                (None, None)
            }
            Op::Named { event, .. } => (*event, None),
            _ => (effect, self.second_event()),
        };
        // Redis deletes the destination of these commands before it writes.
        let is_replaced = matches!(event, Some(KeyEvent::RenameTo | KeyEvent::CopyTo | KeyEvent::Restore));
        let is_new = self.after.exists && (!self.before.exists || is_replaced);
        let is_emptied =
            self.before.exists && !self.after.exists && !matches!(self.op.unnamed(), Op::Delete { .. });
        let events = [
            has_purged.then_some(KeyEvent::Hexpired),
            is_new.then_some(KeyEvent::New),
            event,
            second,
            is_emptied.then_some(KeyEvent::Del),
        ];
        Some(events.into_iter().flatten().collect())
    }

    /// The event of an option that a command has applied after its write.
    fn second_event(&self) -> Option<KeyEvent> {
        match self.op {
            Op::Put { expiry: Expiry::At(_), .. } => Some(KeyEvent::Expire),
            Op::ChangeStream { step, .. } if matches!(**step, StreamStep::Add { .. }) => {
                (self.after.len <= self.before.len).then_some(KeyEvent::Xtrim)
            }
            _ => None,
        }
    }

    fn effect(&self) -> Effect {
        let is_counted = matches!(self.outcome, Outcome::Int(1..));
        match self.op.unnamed() {
            Op::Get { .. } | Op::Clear | Op::Count | Op::Swap { .. } | Op::Named { .. } => None,
            Op::Put { .. } => {
                effect_if(matches!(self.outcome, Outcome::Put { stored: true, .. }), KeyEvent::Set)
            }
            Op::PutCollection { .. } | Op::Assemble { .. } | Op::Reinsert { .. } => {
                (self.before.exists || self.after.exists).then(|| self.row.and_then(KeyEvent::of_value))
            }
            Op::Delete { cause, .. } => {
                effect_if(matches!(self.outcome, Outcome::Removed(Some(_))), KeyEvent::of_removal(*cause))
            }
            Op::DeleteObject { .. } => matches!(self.outcome, Outcome::Changed(true)).then_some(None),
            Op::ExpireAt { at_ms, .. } => {
                let event = if at_ms.is_some() { KeyEvent::Expire } else { KeyEvent::Persist };
                matches!(self.outcome, Outcome::Changed(true)).then_some(self.after.exists.then_some(event))
            }
            Op::Increment { .. } | Op::Counter { .. } | Op::BoundedCounter { .. } => {
                Some(Some(KeyEvent::Incrby))
            }
            Op::IncrementFloat { .. } => Some(Some(KeyEvent::Incrbyfloat)),
            Op::Append { .. } => Some(Some(KeyEvent::Append)),
            Op::SetRange { part, .. } => effect_if(!part.is_empty(), KeyEvent::Setrange),
            Op::Bits { .. } => effect_if(self.before.changes_bits, KeyEvent::Setbit),
            Op::FieldPut { when, .. } => effect_if(*when != When::Absent || is_counted, KeyEvent::Hset),
            Op::FieldDelete { .. } => effect_if(is_counted, KeyEvent::Hdel),
            Op::FieldIncrement { .. } => Some(Some(KeyEvent::Hincrby)),
            Op::FieldIncrementFloat { .. } => Some(Some(KeyEvent::Hincrbyfloat)),
            Op::ChangeFieldExpiry { step, .. } => self.of_field_expiry(step),
            Op::ChangeList { step, .. } => self.of_list(step),
            Op::ChangeSet { step, .. } => self.if_resized(match step {
                SetStep::Add(_) => KeyEvent::Sadd,
                SetStep::Remove(_) => KeyEvent::Srem,
                SetStep::Pop { .. } => KeyEvent::Spop,
            }),
            Op::ChangeSortedSet { step, .. } => self.of_sorted_set(step),
            Op::ChangeStream { step, .. } => self.of_stream(step),
        }
    }

    fn if_resized(&self, event: KeyEvent) -> Effect {
        effect_if(self.before.len != self.after.len, event)
    }

    /// Whether an outcome with several numbers has one that satisfies a condition.
    fn has_number(&self, condition: impl Fn(i64) -> bool) -> bool {
        matches!(self.outcome, Outcome::Integers(numbers) if numbers.iter().flatten().copied().any(condition))
    }

    fn of_field_expiry(&self, step: &FieldExpiryStep<'_>) -> Effect {
        match step {
            FieldExpiryStep::Set { .. } if self.has_number(|result| result == 2) => {
                Some(Some(KeyEvent::Hdel))
            }
            FieldExpiryStep::Set { .. } => {
                effect_if(self.has_number(|result| result == 1), KeyEvent::Hexpire)
            }
            FieldExpiryStep::Persist(_) => {
                effect_if(self.has_number(|result| result == 1), KeyEvent::Hpersist)
            }
            FieldExpiryStep::Purge { .. } => None,
        }
    }

    fn of_list(&self, step: &ListStep<'_>) -> Effect {
        match step {
            ListStep::Push { end, .. } => self.if_resized(at_end(*end, KeyEvent::Lpush, KeyEvent::Rpush)),
            ListStep::Pop { end, .. } => self.if_resized(at_end(*end, KeyEvent::Lpop, KeyEvent::Rpop)),
            ListStep::Insert { .. } => self.if_resized(KeyEvent::Linsert),
            ListStep::Remove { .. } => self.if_resized(KeyEvent::Lrem),
            // Redis reports these even if the list stays the same.
            ListStep::Set { .. } => Some(Some(KeyEvent::Lset)),
            ListStep::Trim { .. } => effect_if(self.before.exists, KeyEvent::Ltrim),
        }
    }

    fn of_sorted_set(&self, step: &SortedSetStep<'_>) -> Effect {
        match step {
            SortedSetStep::Add { .. } => effect_if(self.has_number(|count| count > 0), KeyEvent::Zadd),
            SortedSetStep::Increment { .. } => {
                effect_if(self.before.score != self.after.score, KeyEvent::Zincr)
            }
            SortedSetStep::Remove(_) => self.if_resized(KeyEvent::Zrem),
            SortedSetStep::RemoveSpan(Span::Ranks(..)) => self.if_resized(KeyEvent::Zremrangebyrank),
            SortedSetStep::RemoveSpan(Span::Scores(..)) => self.if_resized(KeyEvent::Zremrangebyscore),
            SortedSetStep::RemoveSpan(Span::Members(..)) => self.if_resized(KeyEvent::Zremrangebylex),
            SortedSetStep::Pop { end, .. } => {
                self.if_resized(at_end(*end, KeyEvent::Zpopmin, KeyEvent::Zpopmax))
            }
        }
    }

    fn of_stream(&self, step: &StreamStep<'_>) -> Effect {
        match step {
            StreamStep::Add { .. } => effect_if(matches!(self.outcome, Outcome::Id(Some(_))), KeyEvent::Xadd),
            StreamStep::Delete(_) => self.if_resized(KeyEvent::Xdel),
            StreamStep::Trim(_) => self.if_resized(KeyEvent::Xtrim),
            StreamStep::SetMetadata(_) => Some(Some(KeyEvent::Xsetid)),
            StreamStep::Group { step, .. } => self.of_group(step),
        }
    }

    fn of_group(&self, step: &GroupStep<'_>) -> Effect {
        let (before, after) = (self.before.consumers, self.after.consumers);
        match (step, self.outcome) {
            (GroupStep::Create { .. }, _) => Some(Some(KeyEvent::XgroupCreate)),
            (GroupStep::SetLast(_), _) => Some(Some(KeyEvent::XgroupSetid)),
            (GroupStep::Destroy, Outcome::Changed(true)) => Some(Some(KeyEvent::XgroupDestroy)),
            _ if after > before => Some(Some(KeyEvent::XgroupCreateconsumer)),
            _ if after < before => Some(Some(KeyEvent::XgroupDelconsumer)),
            (_, Outcome::Changed(false) | Outcome::Int(0)) => None,
            (GroupStep::Read { behind: None, .. } | GroupStep::Poll { .. }, Outcome::Entries(entries))
                if entries.is_empty() =>
            {
                None
            }
            _ => Some(None),
        }
    }
}
