//! A simple reference model of streams and their consumer groups.

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Unbounded};

use mnemon_store::collection::{Claim, Stream, StreamId, StreamMetadata, StreamTrim};
use mnemon_store::op::{Entries, GroupStep, NewId, StreamStep};
use mnemon_store::{OpError, When};

use crate::elements::Changed;
use crate::model::{Answer, Value};

type Bytes = Vec<u8>;

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct ModelStream {
    entries: BTreeMap<StreamId, Vec<Bytes>>,
    facts: StreamMetadata,
    groups: BTreeMap<Bytes, ModelGroup>,
}

#[derive(Clone, Debug, Default, PartialEq)]
struct ModelGroup {
    last: StreamId,
    pending: BTreeMap<StreamId, Given>,
    /// The last-seen time of each consumer.
    consumers: BTreeMap<Bytes, u64>,
}

/// A delivered entry that has not been acknowledged.
#[derive(Clone, Debug, PartialEq)]
struct Given {
    to: Bytes,
    at_ms: u64,
    times: u64,
}

impl ModelStream {
    pub(crate) fn of(stream: &Stream) -> Self {
        let entries = stream.range(StreamId::MIN..=StreamId::MAX);
        let groups = stream.groups().map(|(name, group)| {
            let pending = group.pending().iter().map(|(id, pending)| {
                let to = pending.consumer.to_vec();
                (*id, Given { to, at_ms: pending.given_ms, times: pending.count })
            });
            let consumers = group.consumers().iter().map(|(name, of)| (name.to_vec(), of.seen_ms)).collect();
            (name.to_vec(), ModelGroup { last: group.last, pending: pending.collect(), consumers })
        });
        Self {
            entries: entries
                .map(|entry| (entry.id(), entry.fields().map(<[u8]>::to_vec).collect()))
                .collect(),
            facts: stream.facts(),
            groups: groups.collect(),
        }
    }

    /// Returns the ID for a new entry, which must be higher than all earlier IDs.
    fn name(&self, id: NewId, now_ms: u64) -> Result<StreamId, OpError> {
        let last = self.facts.last;
        let id = match id {
            NewId::Now => {
                let next = last.next().ok_or(OpError::NoMoreIds)?;
                next.max(StreamId { ms: now_ms, sequence: 0 })
            }
            NewId::At(ms) if ms == last.ms && last.sequence == u64::MAX => return Err(OpError::IdTooLow),
            NewId::At(ms) if ms == last.ms => StreamId { ms, sequence: last.sequence + 1 },
            NewId::At(ms) => StreamId { ms, sequence: 0 },
            NewId::Given(id) => id,
        };
        if id > last { Ok(id) } else { Err(OpError::IdTooLow) }
    }

    fn trim(&mut self, trim: StreamTrim) -> usize {
        let before = self.entries.len();
        match trim {
            StreamTrim::Length(length) => {
                while self.entries.len() as u64 > length {
                    self.entries.pop_first();
                }
            }
            StreamTrim::Before(first) => self.entries.retain(|id, _| *id >= first),
        }
        before - self.entries.len()
    }

    fn copied(&self, ids: &[StreamId]) -> Entries {
        let fields = |fields: &Vec<Bytes>| fields.iter().map(|field| field.clone().into()).collect();
        ids.iter().map(|id| (*id, self.entries.get(id).map(fields))).collect()
    }
}

/// Applies a step to a stream. If no value is returned, nothing is written.
pub(crate) fn changed(step: &StreamStep<'_>, present: Option<ModelStream>, now_ms: u64) -> Changed {
    let is_there = present.is_some();
    let mut stream = present.unwrap_or_default();
    let answer = match step {
        StreamStep::Add { when, .. } if *when != When::Always && (*when == When::Present) != is_there => {
            return Ok((None, Answer::Id(None)));
        }
        StreamStep::Add { id, fields, trim, .. } => {
            let id = stream.name(*id, now_ms)?;
            stream.entries.insert(id, fields.iter().map(|field| field.to_vec()).collect());
            (stream.facts.last, stream.facts.added) = (id, stream.facts.added + 1);
            if let Some(trim) = trim {
                stream.trim(*trim);
            }
            Answer::Id(Some(id))
        }
        StreamStep::Delete(ids) => {
            let gone: Vec<_> = ids.iter().filter(|id| stream.entries.remove(*id).is_some()).collect();
            let Some(last) = gone.iter().max() else { return Ok((None, Answer::Int(0))) };
            stream.facts.last_deleted = stream.facts.last_deleted.max(**last);
            Answer::Int(gone.len() as i64)
        }
        StreamStep::Trim(trim) => match stream.trim(*trim) {
            0 => return Ok((None, Answer::Int(0))),
            count => Answer::Int(count as i64),
        },
        StreamStep::SetMetadata(_) if !is_there => return Err(OpError::Missing),
        StreamStep::SetMetadata(facts) if stream.entries.keys().any(|id| *id > facts.last) => {
            return Err(OpError::IdTooLow);
        }
        StreamStep::SetMetadata(facts) => {
            stream.facts = *facts;
            Answer::Changed(true)
        }
        StreamStep::Group { name, step } => return in_group(stream, is_there, name, step, now_ms),
        other => panic!("no model of {other:?}"),
    };
    Ok((Some(Value::Stream(stream)), answer))
}

fn in_group(
    mut stream: ModelStream,
    is_there: bool,
    name: &[u8],
    step: &GroupStep<'_>,
    now_ms: u64,
) -> Changed {
    let last_of_all = stream.facts.last;
    let answer = match (step, stream.groups.remove(name)) {
        (GroupStep::Create { .. }, Some(_)) => return Err(OpError::GroupExists),
        (GroupStep::Create { last, with_stream }, None) if is_there || *with_stream => {
            let group = ModelGroup { last: last.unwrap_or(last_of_all), ..ModelGroup::default() };
            stream.groups.insert(name.to_vec(), group);
            Answer::Changed(true)
        }
        (_, None) if !is_there => return Err(OpError::Missing),
        (GroupStep::Destroy, None) => return Ok((None, Answer::Changed(false))),
        (GroupStep::Destroy, Some(_)) => Answer::Changed(true),
        (_, None) => return Err(OpError::NoGroup),
        (step, Some(mut group)) => {
            let (is_written, answer) = group.run(&stream, step, now_ms);
            if !is_written {
                return Ok((None, answer));
            }
            stream.groups.insert(name.to_vec(), group);
            answer
        }
    };
    Ok((Some(Value::Stream(stream)), answer))
}

impl ModelGroup {
    /// Returns whether the step is a write, and its result.
    fn run(&mut self, stream: &ModelStream, step: &GroupStep<'_>, now_ms: u64) -> (bool, Answer) {
        match step {
            GroupStep::SetLast(last) => {
                self.last = last.unwrap_or(stream.facts.last);
                (true, Answer::Changed(true))
            }
            GroupStep::AddConsumer(consumer) => {
                let is_new = !self.consumers.contains_key(&**consumer);
                self.consumers.entry(consumer.to_vec()).or_insert(now_ms);
                (is_new, Answer::Changed(is_new))
            }
            GroupStep::RemoveConsumer(consumer) => {
                let before = self.pending.len();
                self.pending.retain(|_, given| *given.to != **consumer);
                let was_there = self.consumers.remove(&**consumer).is_some();
                (was_there, Answer::Int((before - self.pending.len()) as i64))
            }
            GroupStep::Acknowledge(ids) => {
                let count = ids.iter().filter(|id| self.pending.remove(*id).is_some()).count();
                (count > 0, Answer::Int(count as i64))
            }
            GroupStep::Read { consumer, behind: None, count, acknowledged } => {
                let news = stream.entries.range((Excluded(self.last), Unbounded)).map(|(id, _)| *id);
                let news: Vec<StreamId> = news.collect();
                if news.is_empty() {
                    return (false, Answer::Entries(Vec::new()));
                }
                self.consumers.insert(consumer.to_vec(), now_ms);
                let given = &news[..news.len().min(usize::try_from(*count).unwrap_or(usize::MAX))];
                self.last = given.last().copied().unwrap_or(self.last);
                for id in given.iter().filter(|_| !acknowledged) {
                    self.pending.insert(*id, Given { to: consumer.to_vec(), at_ms: now_ms, times: 1 });
                }
                (true, Answer::Entries(stream.copied(given)))
            }
            GroupStep::Read { consumer, behind: Some(behind), count, .. } => {
                self.consumers.insert(consumer.to_vec(), now_ms);
                let own =
                    self.pending.iter_mut().filter(|(id, given)| *id > behind && *given.to == **consumer);
                let mut ids = Vec::new();
                for (id, given) in own.take(usize::try_from(*count).unwrap_or(usize::MAX)) {
                    (given.at_ms, given.times) = (now_ms, given.times + 1);
                    ids.push(*id);
                }
                (true, Answer::Entries(stream.copied(&ids)))
            }
            GroupStep::Claim { consumer, ids, claim, last } => {
                self.last = self.last.max(last.unwrap_or_default());
                let mut taken = ids.clone();
                taken.retain(|id| self.claim(stream, *id, consumer, claim, now_ms) == Some(true));
                (true, Answer::Entries(stream.copied(&taken)))
            }
            GroupStep::ClaimAny { consumer, from, count, claim } => {
                (true, self.claim_any(stream, (consumer, *from, *count), claim, now_ms))
            }
            other => panic!("no model of {other:?}"),
        }
    }

    /// Returns whether an entry was claimed, or `None` if it was deleted from the stream and so is no longer
    /// pending.
    fn claim(
        &mut self,
        stream: &ModelStream,
        id: StreamId,
        consumer: &[u8],
        claim: &Claim,
        now_ms: u64,
    ) -> Option<bool> {
        let before = self.pending.get(&id).cloned();
        if !stream.entries.contains_key(&id) {
            self.pending.remove(&id);
            return None;
        }
        let is_due = match &before {
            Some(given) => now_ms.saturating_sub(given.at_ms) >= claim.idle_ms,
            None => claim.force,
        };
        if is_due {
            let times = before.map_or(0, |given| given.times) + u64::from(!claim.only_ids);
            let given = Given {
                to: consumer.to_vec(),
                at_ms: claim.given_ms.unwrap_or(now_ms),
                times: claim.count.unwrap_or(times),
            };
            self.pending.insert(id, given);
            self.consumers.insert(consumer.to_vec(), now_ms);
        }
        Some(is_due)
    }

    fn claim_any(
        &mut self,
        stream: &ModelStream,
        (consumer, from, count): (&[u8], StreamId, u64),
        claim: &Claim,
        now_ms: u64,
    ) -> Answer {
        let (mut taken, mut deleted, mut looked_at) = (Vec::new(), Vec::new(), 0);
        let mut next = self.pending.range(from..).next().map(|(id, _)| *id).filter(|_| count > 0);
        while let Some(id) =
            next.filter(|_| taken.len() as u64 != count && looked_at < count.saturating_mul(10))
        {
            match self.claim(stream, id, consumer, claim, now_ms) {
                Some(true) => taken.push(id),
                Some(false) => {}
                None => deleted.push(id),
            }
            looked_at += 1;
            next = self.pending.range((Excluded(id), Unbounded)).next().map(|(id, _)| *id);
        }
        Answer::Claimed(next.unwrap_or_default(), stream.copied(&taken), deleted)
    }
}
