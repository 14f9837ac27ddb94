//! Serialization of streams. The text form is `{stream, [["1-0", [field, value, …]], …]}` and omits consumer
//! groups.

use std::collections::HashMap;
use std::sync::Arc;

use mnemon_term::Term;
use serde::{Deserialize, Serialize};

use super::{Group, Pending, Stream, StreamEntry, StreamId, StreamMetadata};
use crate::collection::formats::{Formats, binary, bytes_of_terms, tagged, untagged};

#[derive(Serialize, Deserialize)]
pub(crate) struct Image<'a> {
    facts: StreamMetadata,
    #[serde(borrow)]
    entries: Vec<(StreamId, Vec<&'a serde_bytes::Bytes>)>,
    groups: Vec<GroupImage>,
}

impl Formats for Stream {
    const NAME: &'static str = "stream";

    type Image<'a> = Image<'a>;

    fn to_image(&self) -> Image<'_> {
        Image {
            facts: self.facts(),
            entries: self
                .range(StreamId::MIN..=StreamId::MAX)
                .map(|entry| (entry.id(), entry.fields().map(serde_bytes::Bytes::new).collect()))
                .collect(),
            groups: self.groups().map(|(name, group)| GroupImage::of(name, group)).collect(),
        }
    }

    fn from_image(image: Image<'_>) -> Self {
        let mut stream = Self::default();
        for (id, fields) in image.entries {
            let fields: Vec<&[u8]> = fields.iter().map(|field| &***field).collect();
            stream.push(id, &fields);
        }
        stream.set_metadata(image.facts);
        image.groups.iter().for_each(|group| stream.put_group(&group.name, group.group()));
        stream
    }

    fn to_term(&self) -> Term {
        let entry = |entry: StreamEntry<'_>| {
            Term::list([entry.id().to_string().into(), Term::list(entry.fields().map(binary))])
        };
        tagged(Self::NAME, self.range(StreamId::MIN..=StreamId::MAX).map(entry))
    }

    fn from_term(term: &Term) -> Option<Self> {
        let mut stream = Self::default();
        for entry in untagged(Self::NAME, term)? {
            let Term::List(parts) = entry else { return None };
            let [Term::Binary(id), Term::List(fields)] = &**parts else { return None };
            let (ms, sequence) = std::str::from_utf8(id).ok()?.split_once('-')?;
            let id = StreamId { ms: ms.parse().ok()?, sequence: sequence.parse().ok()? };
            let fields = bytes_of_terms(fields)?;
            let fields: Vec<&[u8]> = fields.iter().map(|field| &**field).collect();
            if !stream.push(id, &fields) {
                return None;
            }
        }
        Some(stream)
    }
}

#[derive(Serialize, Deserialize)]
struct GroupImage {
    #[serde(with = "serde_bytes")]
    name: Vec<u8>,
    last: StreamId,
    consumers: Vec<(serde_bytes::ByteBuf, u64)>,
    /// Pending entries, each with its consumer's index, delivery time and delivery count.
    pending: Vec<(StreamId, u32, u64, u64)>,
}

impl GroupImage {
    fn of(name: &[u8], group: &Group) -> Self {
        let places: HashMap<&Arc<[u8]>, u32> = group.consumers.keys().zip(0..).collect();
        let pending = group.pending.iter().filter_map(|(id, pending)| {
            Some((*id, *places.get(&pending.consumer)?, pending.given_ms, pending.count))
        });
        Self {
            name: name.to_vec(),
            last: group.last,
            consumers: group.consumers.iter().map(|(name, ms)| (name.to_vec().into(), *ms)).collect(),
            pending: pending.collect(),
        }
    }

    fn group(&self) -> Group {
        let names: Vec<Arc<[u8]>> = self.consumers.iter().map(|(name, _)| (&***name).into()).collect();
        let pending = self.pending.iter().filter_map(|(id, place, given_ms, count)| {
            let consumer = names.get(*place as usize)?.clone();
            Some((*id, Pending { consumer, given_ms: *given_ms, count: *count }))
        });
        let consumers = names.iter().cloned().zip(self.consumers.iter().map(|(_, ms)| *ms)).collect();
        Group { last: self.last, pending: pending.collect(), consumers }
    }
}
