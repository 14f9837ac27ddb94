//! Applies operations to the streams of `db0`…`db15`.

use std::sync::Arc;

use crate::apply::condition_holds;
use crate::apply::elements::{change as change_elements, number, present};
use crate::collection::{Claim, Group, Pending, Stream, StreamId};
use crate::op::{Claimed, Entries, Entry, GroupStep, NewId, OpError, Outcome, StreamStep};
use crate::row_slot::RowSlot;

/// Returns the ID for a new entry.
fn resolve_id(id: NewId, last: StreamId, now_ms: u64) -> Result<StreamId, OpError> {
    let first_at =
        |ms: u64| if ms == 0 { StreamId { ms, sequence: 1 } } else { StreamId { ms, sequence: 0 } };
    let id = match id {
        NewId::Now if now_ms > last.ms => first_at(now_ms),
        NewId::Now => last.next().ok_or(OpError::NoMoreIds)?,
        NewId::At(ms) if ms == last.ms => {
            StreamId { ms, sequence: last.sequence.checked_add(1).ok_or(OpError::IdTooLow)? }
        }
        NewId::At(ms) => first_at(ms),
        NewId::Given(id) => id,
    };
    if id > last { Ok(id) } else { Err(OpError::IdTooLow) }
}

pub(crate) fn change(slot: &mut impl RowSlot, step: &StreamStep<'_>) -> Result<Outcome, OpError> {
    let now_ms = slot.now_ms();
    let stream = present::<Stream>(slot)?;
    let stream = stream.as_deref();
    Ok(match step {
        StreamStep::Add { id, fields, trim, when } => {
            if !condition_holds(*when, stream.is_some()) {
                return Ok(Outcome::Id(None));
            }
            let id = resolve_id(*id, stream.map_or(StreamId::MIN, |stream| stream.facts().last), now_ms)?;
            let fields: Vec<&[u8]> = fields.iter().map(|field| &**field).collect();
            change_elements(slot, |stream: &mut Stream| {
                stream.push(id, &fields);
                if let Some(trim) = trim {
                    stream.trim(*trim);
                }
            });
            slot.wake();
            Outcome::Id(Some(id))
        }
        StreamStep::Delete(ids) => {
            if !stream.is_some_and(|stream| ids.iter().any(|id| stream.get(*id).is_some())) {
                return Ok(Outcome::Int(0));
            }
            number(change_elements(slot, |stream: &mut Stream| {
                ids.iter().filter(|id| stream.remove(**id)).count()
            }))
        }
        StreamStep::Trim(trim) => {
            if stream.is_none_or(|stream| stream.trimmed(*trim) == 0) {
                return Ok(Outcome::Int(0));
            }
            number(change_elements(slot, |stream: &mut Stream| stream.trim(*trim)))
        }
        StreamStep::SetMetadata(facts) => {
            let stream = stream.ok_or(OpError::Missing)?;
            if stream.nth(stream.len().wrapping_sub(1)).is_some_and(|entry| entry.id() > facts.last) {
                return Err(OpError::IdTooLow);
            }
            change_elements(slot, |stream: &mut Stream| stream.set_metadata(*facts));
            Outcome::Changed(true)
        }
        StreamStep::Group { name, step } => return change_group(slot, name, step, now_ms),
    })
}

fn change_group(
    slot: &mut impl RowSlot,
    name: &[u8],
    step: &GroupStep<'_>,
    now_ms: u64,
) -> Result<Outcome, OpError> {
    let stream = present::<Stream>(slot)?;
    let stream = stream.as_deref();
    let group = stream.and_then(|stream| stream.group(name));
    if let GroupStep::Create { last, with_stream } = step {
        if group.is_some() {
            return Err(OpError::GroupExists);
        }
        if stream.is_none() && !with_stream {
            return Err(OpError::Missing);
        }
        change_elements(slot, |stream: &mut Stream| {
            let last = last.unwrap_or(stream.facts().last);
            stream.put_group(name, Group::after(last));
        });
        return Ok(Outcome::Changed(true));
    }
    if matches!(step, GroupStep::Destroy) {
        let is_there = group.is_some();
        if is_there {
            change_elements(slot, |stream: &mut Stream| stream.remove_group(name));
            // Wake blocked readers so that they see that the group is gone.
            slot.wake();
        }
        return if slot.row().is_none() { Err(OpError::Missing) } else { Ok(Outcome::Changed(is_there)) };
    }
    let group = group.ok_or(if stream.is_none() { OpError::Missing } else { OpError::NoGroup })?;
    // A step that would change nothing is not a write.
    let unchanged = match step {
        GroupStep::Acknowledge(ids) if ids.iter().all(|id| !group.pending().contains_key(id)) => {
            Some(Outcome::Int(0))
        }
        GroupStep::RemoveConsumer(consumer) if !group.consumers().contains_key(&**consumer) => {
            Some(Outcome::Int(0))
        }
        GroupStep::AddConsumer(consumer) if group.consumers().contains_key(&**consumer) => {
            Some(Outcome::Changed(false))
        }
        GroupStep::Read { behind: None, .. } if !stream.is_some_and(|stream| has_news(group, stream)) => {
            Some(Outcome::Entries(Vec::new()))
        }
        _ => None,
    };
    if let Some(outcome) = unchanged {
        return Ok(outcome);
    }
    let outcome = change_elements(slot, |stream: &mut Stream| {
        stream.change_group(name, |group, entries| run(group, entries, step, now_ms))
    });
    if matches!(step, GroupStep::SetLast(_)) {
        // Entries that were already delivered may be new to the group again.
        slot.wake();
    }
    outcome.ok_or(OpError::NoGroup)
}

fn has_news(group: &Group, entries: &Stream) -> bool {
    entries.nth(entries.len().wrapping_sub(1)).is_some_and(|newest| newest.id() > group.last)
}

/// Runs a step on an existing group.
fn run(group: &mut Group, entries: &Stream, step: &GroupStep<'_>, now_ms: u64) -> Outcome {
    match step {
        GroupStep::Create { .. } | GroupStep::Destroy => Outcome::Changed(false),
        GroupStep::SetLast(last) => {
            group.last = last.unwrap_or(entries.facts().last);
            Outcome::Changed(true)
        }
        GroupStep::AddConsumer(consumer) => {
            group.touch_consumer(consumer, now_ms);
            Outcome::Changed(true)
        }
        GroupStep::RemoveConsumer(consumer) => number(group.remove_consumer(consumer)),
        GroupStep::Acknowledge(ids) => number(ids.iter().filter(|id| group.remove_pending(**id)).count()),
        GroupStep::Poll { consumer, .. } if !has_news(group, entries) => {
            group.record_poll(consumer, now_ms);
            Outcome::Entries(Vec::new())
        }
        GroupStep::Poll { consumer, count, acknowledged }
        | GroupStep::Read { consumer, behind: None, count, acknowledged } => {
            let consumer = group.touch_consumer(consumer, now_ms);
            Outcome::Entries(deliver_new(group, entries, &consumer, *count, *acknowledged, now_ms))
        }
        GroupStep::Read { consumer, behind: Some(behind), count, .. } => {
            group.touch_consumer(consumer, now_ms);
            Outcome::Entries(redeliver(group, entries, consumer, *behind, *count, now_ms))
        }
        GroupStep::Claim { consumer, ids, claim, last } => {
            group.last = last.map_or(group.last, |last| last.max(group.last));
            Outcome::Entries(
                ids.iter().filter_map(|id| claimed(group, entries, *id, consumer, claim, now_ms)).collect(),
            )
        }
        GroupStep::ClaimAny { consumer, from, count, claim }
        | GroupStep::AutoClaim { consumer, from, count, claim } => {
            let counts_deleted = matches!(step, GroupStep::AutoClaim { .. });
            claim_any(group, entries, (consumer, *from, *count), counts_deleted, claim, now_ms)
        }
    }
}

/// Copies an entry for an outcome. A deleted entry has no fields.
fn copied(entries: &Stream, id: StreamId) -> Entry {
    (id, entries.get(id).map(|entry| entry.fields().map(Box::from).collect()))
}

fn deliver_new(
    group: &mut Group,
    entries: &Stream,
    consumer: &Arc<[u8]>,
    count: u64,
    acknowledged: bool,
    now_ms: u64,
) -> Entries {
    let Some(first) = group.last.next() else { return Vec::new() };
    let mut delivered = Vec::new();
    for entry in entries.range(first..=StreamId::MAX).take(usize::try_from(count).unwrap_or(usize::MAX)) {
        group.last = entry.id();
        if !acknowledged {
            group.put_pending(entry.id(), Pending { consumer: consumer.clone(), given_ms: now_ms, count: 1 });
        }
        delivered.push((entry.id(), Some(entry.fields().map(Box::from).collect())));
    }
    delivered
}

/// Redelivers the entries that a consumer has not acknowledged.
fn redeliver(
    group: &mut Group,
    entries: &Stream,
    consumer: &[u8],
    behind: StreamId,
    count: u64,
    now_ms: u64,
) -> Entries {
    let Some(first) = behind.next() else { return Vec::new() };
    let own = group.pending_of(consumer, first..).take(usize::try_from(count).unwrap_or(usize::MAX));
    let own = Vec::from_iter(own.map(|(id, pending)| (*id, pending.clone())));
    let deliver = |(id, pending): (StreamId, Pending)| {
        group.put_pending(id, Pending { given_ms: now_ms, count: pending.count + 1, ..pending });
        copied(entries, id)
    };
    own.into_iter().map(deliver).collect()
}

/// Claims an entry. A deleted entry is removed from the pending list instead.
fn claimed(
    group: &mut Group,
    entries: &Stream,
    id: StreamId,
    consumer: &[u8],
    claim: &Claim,
    now_ms: u64,
) -> Option<Entry> {
    if entries.get(id).is_none() {
        group.remove_pending(id);
        return None;
    }
    group.claim(id, consumer, claim, now_ms).then(|| copied(entries, id))
}

fn claim_any(
    group: &mut Group,
    entries: &Stream,
    (consumer, from, count): (&[u8], StreamId, u64),
    counts_deleted: bool,
    claim: &Claim,
    now_ms: u64,
) -> Outcome {
    let count = usize::try_from(count).unwrap_or(usize::MAX);
    // Examine as many entries as Redis does, which bounds how long one call can block others.
    let looked_at: Vec<StreamId> =
        group.pending().range(from..).take(count.saturating_mul(10)).map(|(id, _)| *id).collect();
    let (mut taken, mut deleted, mut next) = (Vec::new(), Vec::new(), None);
    for id in &looked_at {
        if taken.len() + usize::from(counts_deleted) * deleted.len() == count {
            next = Some(*id);
            break;
        }
        if entries.get(*id).is_none() {
            group.remove_pending(*id);
            deleted.push(*id);
        } else if group.claim(*id, consumer, claim, now_ms) {
            taken.push(copied(entries, *id));
        }
    }
    let behind = looked_at.last().and_then(|last| last.next());
    let next = next.or_else(|| group.pending().range(behind?..).next().map(|(id, _)| *id));
    Outcome::Claimed(Box::new(Claimed { next: next.unwrap_or_default(), entries: taken, deleted }))
}
