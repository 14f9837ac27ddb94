//! Serialization of streams. The text form is `{stream, [["1-0", [field, value, …]], …]}`. It has a third element,
//! `[last ID, last deleted ID, entries added, groups]`, unless the entries imply all of these.

use std::collections::HashMap;
use std::sync::Arc;

use mnemon_term::Term;
use serde::{Deserialize, Serialize};

use super::{Group, Pending, Stream, StreamEntry, StreamId, StreamMetadata};
use crate::collection::formats::{Formats, binary, bytes_of_term, bytes_of_terms, tagged};
use crate::encoding;
use crate::row_image::tokens::{Token, TokenReader, Tokens};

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

    fn tokens(&self) -> Tokens<'_> {
        let StreamMetadata { last, last_deleted, added } = self.facts();
        let head = [last.ms, last.sequence, last_deleted.ms, last_deleted.sequence, added, self.len() as u64];
        let entries = self.range(StreamId::MIN..=StreamId::MAX).flat_map(|entry| {
            let head = [entry.id().ms, entry.id().sequence, entry.fields().count() as u64];
            head.map(Token::Number).into_iter().chain(entry.fields().map(Token::bytes))
        });
        let groups = self.groups().map(|(name, group)| {
            let encoded = encoding::append(&GroupImage::of(name, group), Vec::new());
            Token::Encoded(encoded.expect("encoding numbers and bytes cannot fail"))
        });
        let groups = std::iter::once(Token::count(self.groups().count())).chain(groups);
        Box::new(head.map(Token::Number).into_iter().chain(entries).chain(groups))
    }

    fn read(from: &mut TokenReader<'_, '_>) -> Option<Self> {
        let read_id =
            |from: &mut TokenReader<'_, '_>| Some(StreamId { ms: from.number()?, sequence: from.number()? });
        let facts =
            StreamMetadata { last: read_id(from)?, last_deleted: read_id(from)?, added: from.number()? };
        let (mut stream, mut field) = (Self::default(), Vec::new());
        for _ in 0..from.number()? {
            let id = read_id(from)?;
            let fields = (0..from.number()?).map(|_| from.bytes(&mut field).map(<[u8]>::to_vec));
            let fields: Vec<Vec<u8>> = fields.collect::<Option<_>>()?;
            stream.push(id, &Vec::from_iter(fields.iter().map(Vec::as_slice)));
        }
        stream.set_metadata(facts);
        // The groups are the last field of a row's image.
        let groups: Vec<GroupImage> = postcard::from_bytes(&from.rest()).ok()?;
        groups.iter().for_each(|group| stream.put_group(&group.name, group.group()));
        Some(stream)
    }

    fn to_term(&self) -> Term {
        let entry = |entry: StreamEntry<'_>| {
            Term::list([entry.id().to_string().into(), Term::list(entry.fields().map(binary))])
        };
        let entries = self.range(StreamId::MIN..=StreamId::MAX).map(entry);
        let StreamMetadata { last, last_deleted, added } = self.facts();
        let newest = self.len().checked_sub(1).and_then(|place| self.nth(place)).map(|entry| entry.id());
        let implied = (newest.unwrap_or_default(), StreamId::MIN, self.len() as u64);
        if (last, last_deleted, added) == implied && self.groups().next().is_none() {
            return tagged(Self::NAME, entries);
        }
        let groups = Term::list(self.groups().map(|(name, group)| group_term(name, group)));
        let state = Term::list([id_term(last), id_term(last_deleted), number_term(added), groups]);
        Term::tuple([Term::atom(Self::NAME), Term::list(entries), state])
    }

    fn from_term(term: &Term) -> Option<Self> {
        let Term::Tuple(parts) = term else { return None };
        let (entries, state) = match &**parts {
            [Term::Atom(tag), entries, state @ ..] if tag.as_str() == Self::NAME && state.len() <= 1 => {
                (entries, state.first())
            }
            _ => return None,
        };
        let mut stream = Self::default();
        for entry in elements(entries)? {
            let [id, fields] = elements(entry)? else { return None };
            let fields = bytes_of_terms(elements(fields)?)?;
            let fields: Vec<&[u8]> = fields.iter().map(|field| &**field).collect();
            stream.push(parse_id(id)?, &fields).then_some(())?;
        }
        let Some(state) = state else { return Some(stream) };
        let [last, last_deleted, added, groups] = elements(state)? else { return None };
        let last = parse_id(last).filter(|last| *last >= stream.facts().last)?;
        let (last_deleted, added) = (parse_id(last_deleted)?, parse_number(added)?);
        stream.set_metadata(StreamMetadata { last, last_deleted, added });
        for group in elements(groups)? {
            let (name, group) = parse_group(group)?;
            stream.put_group(&name, group);
        }
        Some(stream)
    }
}

/// `[name, last delivered ID, [[consumer, last seen], …], [[ID, consumer, delivery time, deliveries], …]]`
fn group_term(name: &[u8], group: &Group) -> Term {
    let consumers =
        group.consumers().iter().map(|(name, of)| Term::list([binary(name), number_term(of.seen_ms)]));
    let pending = group.pending().iter().map(|(id, of)| {
        Term::list([id_term(*id), binary(&of.consumer), number_term(of.given_ms), number_term(of.count)])
    });
    Term::list([binary(name), id_term(group.last), Term::list(consumers), Term::list(pending)])
}

fn parse_group(term: &Term) -> Option<(Vec<u8>, Group)> {
    let [name, last, consumers, pending] = elements(term)? else { return None };
    let mut group = Group::after(parse_id(last)?);
    for consumer in elements(consumers)? {
        let [name, seen_ms] = elements(consumer)? else { return None };
        group.touch_consumer(&bytes_of_term(name)?, parse_number(seen_ms)?);
    }
    for entry in elements(pending)? {
        let [id, consumer, given_ms, count] = elements(entry)? else { return None };
        let consumer = group.consumers().get_key_value(&*bytes_of_term(consumer)?)?.0.clone();
        let pending = Pending { consumer, given_ms: parse_number(given_ms)?, count: parse_number(count)? };
        group.put_pending(parse_id(id)?, pending);
    }
    Some((bytes_of_term(name)?.into_owned(), group))
}

fn elements(term: &Term) -> Option<&[Term]> {
    if let Term::List(elements) = term { Some(elements) } else { None }
}

fn id_term(id: StreamId) -> Term {
    id.to_string().into()
}

fn parse_id(term: &Term) -> Option<StreamId> {
    let (ms, sequence) = term.as_str()?.split_once('-')?;
    Some(StreamId { ms: ms.parse().ok()?, sequence: sequence.parse().ok()? })
}

fn number_term(number: u64) -> Term {
    Term::Int(i64::try_from(number).unwrap_or(i64::MAX))
}

fn parse_number(term: &Term) -> Option<u64> {
    if let Term::Int(number) = term { u64::try_from(*number).ok() } else { None }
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
        let places: HashMap<&Arc<[u8]>, u32> = group.consumers().keys().zip(0..).collect();
        let pending = group.pending().iter().filter_map(|(id, pending)| {
            Some((*id, *places.get(&pending.consumer)?, pending.given_ms, pending.count))
        });
        Self {
            name: name.to_vec(),
            last: group.last,
            consumers: group
                .consumers()
                .iter()
                .map(|(name, of)| (name.to_vec().into(), of.seen_ms))
                .collect(),
            pending: pending.collect(),
        }
    }

    fn group(&self) -> Group {
        let mut group = Group::after(self.last);
        let names = Vec::from_iter(self.consumers.iter().map(|(name, ms)| group.touch_consumer(name, *ms)));
        for &(id, place, given_ms, count) in &self.pending {
            if let Some(consumer) = names.get(place as usize).cloned() {
                group.put_pending(id, Pending { consumer, given_ms, count });
            }
        }
        group
    }
}
