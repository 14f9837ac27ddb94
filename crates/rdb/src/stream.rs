//! Stream encoding: listpacks of entries, each preceded by the base ID that its entries are relative to,
//! followed by the consumer groups.

use std::collections::HashMap;

use mnemon_store::collection::{Group, Pending, Stream, StreamEntry, StreamId, StreamMetadata};

use crate::compact::{Elements, listpack};
use crate::error::{RdbError, Result};
use crate::extent::skip_producers;
use crate::input::Input;
use crate::packing::{Listpack, put_number, put_string};

/// Flag for a deleted entry that is still in its listpack.
const DELETED: i64 = 1;
/// Flag for an entry with the same fields as the first entry of its listpack.
const SAME_FIELDS: i64 = 2;
/// Redis's limit on the number of stream entries in one listpack.
const PACK_ENTRIES: usize = 100;
/// Redis's limit on the size of one listpack of stream entries, in bytes.
const PACK_BYTES: usize = 4_096;

/// The maximum size of a decoded stream. A limit is needed because field names are stored once per listpack
/// but copied into each entry, so a small listpack can expand greatly.
const STREAM_BYTES_MAX: usize = 1 << 30;

const TRUNCATED_ENTRY: RdbError = RdbError::Damaged("a stream entry is truncated");
const OUT_OF_ORDER: RdbError = RdbError::Damaged("the entries of a stream are not in order");

fn id(input: &mut &[u8]) -> Result<StreamId> {
    Ok(StreamId { ms: input.number()?, sequence: input.number()? })
}

/// Decodes a 16-byte ID.
fn raw_id(bytes: &[u8]) -> Result<StreamId> {
    let both = u128::from_be_bytes(bytes.try_into().map_err(|_| TRUNCATED_ENTRY)?);
    Ok(StreamId { ms: (both >> 64) as u64, sequence: both as u64 })
}

fn raw_bytes(id: StreamId) -> [u8; 16] {
    (u128::from(id.ms) << 64 | u128::from(id.sequence)).to_be_bytes()
}

/// Reads a stream.
pub(crate) fn read(input: &mut &[u8], version: u8) -> Result<Stream> {
    let (mut stream, mut bytes) = (Stream::default(), 0);
    for _ in 0..input.number()? {
        let first = raw_id(&input.string()?)?;
        read_pack(first, listpack(&input.string()?), &mut stream, &mut bytes)?;
    }
    if input.number()? != stream.len() as u64 {
        return Err(RdbError::Damaged("a stream has the wrong length"));
    }
    let mut facts = StreamMetadata { last: id(input)?, ..stream.facts() };
    if version >= 2 {
        id(input)?;
        facts.last_deleted = id(input)?;
        facts.added = input.number()?;
    }
    if facts.last < stream.facts().last {
        return Err(OUT_OF_ORDER);
    }
    stream.set_metadata(facts);
    for _ in 0..input.number()? {
        let name = input.string()?.into_owned();
        let group = read_group(input, version)?;
        stream.put_group(&name, group);
    }
    if version >= 4 {
        // Skip the producers' deduplication state, which is short-lived and not used by Mnemon.
        skip_producers(input)?;
    }
    Ok(stream)
}

fn read_pack(first: StreamId, mut pack: Elements<'_>, stream: &mut Stream, bytes: &mut usize) -> Result<()> {
    let mut next = || pack.next().ok_or(TRUNCATED_ENTRY)?;
    let entries = next()?.number()?.saturating_add(next()?.number()?);
    let mut fields = Vec::new();
    for _ in 0..next()?.number()? {
        fields.push(next()?.bytes());
    }
    next()?;
    for _ in 0..entries {
        let flags = next()?.number()?;
        // IDs are stored as differences from the first ID. The addition wraps, as it does in Redis.
        let id = StreamId {
            ms: first.ms.wrapping_add_signed(next()?.number()?),
            sequence: first.sequence.wrapping_add_signed(next()?.number()?),
        };
        let mut parts = Vec::new();
        if flags & SAME_FIELDS != 0 {
            for field in &fields {
                parts.extend([field.clone(), next()?.bytes()]);
            }
        } else {
            for _ in 0..next()?.number()?.saturating_mul(2) {
                parts.push(next()?.bytes());
            }
        }
        next()?;
        if flags & DELETED == 0 {
            let parts: Vec<&[u8]> = parts.iter().map(|part| &**part).collect();
            *bytes += parts.iter().map(|part| part.len()).sum::<usize>();
            if *bytes > STREAM_BYTES_MAX {
                return Err(RdbError::Unsupported("streams of more than 1 GiB"));
            }
            if !stream.push(id, &parts) {
                return Err(OUT_OF_ORDER);
            }
        }
    }
    Ok(())
}

fn read_group(input: &mut &[u8], version: u8) -> Result<Group> {
    let mut group = Group::after(id(input)?);
    if version >= 2 {
        input.number()?;
    }
    let mut given = HashMap::new();
    for _ in 0..input.number()? {
        let id = raw_id(input.take_bytes(16)?)?;
        let given_ms = u64::from_le_bytes(input.array()?);
        given.insert(id, (given_ms, input.number()?));
    }
    for _ in 0..input.number()? {
        let name = input.string()?.to_vec();
        let name = group.touch_consumer(&name, u64::from_le_bytes(input.array()?));
        if version >= 3 {
            input.take_bytes(8)?;
        }
        for _ in 0..input.number()? {
            let id = raw_id(input.take_bytes(16)?)?;
            let (given_ms, count) = given.remove(&id).ok_or(RdbError::Damaged(
                "a stream consumer has a pending entry that its group does not list",
            ))?;
            group.put_pending(id, Pending { consumer: name.clone(), given_ms, count });
        }
    }
    if version >= 5 {
        // Entries that `XNACK` has released have no owner. Mnemon needs one, and uses the empty name.
        for _ in 0..input.number()? {
            let id = raw_id(input.take_bytes(16)?)?;
            let (given_ms, count) =
                given.remove(&id).ok_or(RdbError::Damaged("a released stream entry is not pending"))?;
            let seen_ms = group.consumers().get(&b""[..]).map_or(given_ms, |consumer| consumer.seen_ms);
            let consumer = group.touch_consumer(b"", seen_ms);
            group.put_pending(id, Pending { consumer, given_ms, count });
        }
    }
    if given.is_empty() {
        Ok(group)
    } else {
        Err(RdbError::Damaged("a pending entry of a stream group has no consumer"))
    }
}

/// Appends a stream.
pub(crate) fn write(stream: &Stream, out: &mut Vec<u8>) {
    let mut packs = Vec::new();
    let mut entries = stream.range(StreamId::MIN..=StreamId::MAX).peekable();
    while let Some(first) = entries.peek().copied() {
        let mut taken = Vec::new();
        let mut bytes = 0;
        while let Some(entry) = entries.next_if(|_| taken.len() < PACK_ENTRIES && bytes < PACK_BYTES) {
            bytes += entry.fields().map(<[u8]>::len).sum::<usize>();
            taken.push(entry);
        }
        packs.push((first.id(), pack(first, &taken)));
    }
    put_number(out, packs.len() as u64);
    for (first, pack) in packs {
        put_string(out, &raw_bytes(first));
        put_string(out, &pack);
    }
    let facts = stream.facts();
    let first = stream.nth(0).map_or(StreamId::MIN, |entry| entry.id());
    put_number(out, stream.len() as u64);
    for id in [facts.last, first, facts.last_deleted] {
        put_id(out, id);
    }
    put_number(out, facts.added);
    put_number(out, stream.groups().count() as u64);
    for (name, group) in stream.groups() {
        put_string(out, name);
        write_group(group, out);
    }
}

fn put_id(out: &mut Vec<u8>, id: StreamId) {
    put_number(out, id.ms);
    put_number(out, id.sequence);
}

fn pack(first: StreamEntry<'_>, entries: &[StreamEntry<'_>]) -> Vec<u8> {
    let fields: Vec<&[u8]> = first.fields().step_by(2).collect();
    let mut pack = Listpack::new();
    pack.number(entries.len().cast_signed() as i64);
    pack.number(0);
    pack.number(fields.len().cast_signed() as i64);
    fields.iter().for_each(|field| pack.string(field));
    pack.number(0);
    for entry in entries {
        let is_same = entry.fields().step_by(2).eq(fields.iter().copied());
        pack.number(if is_same { SAME_FIELDS } else { 0 });
        pack.number(entry.id().ms.wrapping_sub(first.id().ms).cast_signed());
        pack.number(entry.id().sequence.wrapping_sub(first.id().sequence).cast_signed());
        let mut elements = 3;
        if is_same {
            entry.fields().skip(1).step_by(2).for_each(|value| pack.string(value));
            elements += fields.len();
        } else {
            let count = entry.fields().count();
            pack.number((count / 2).cast_signed() as i64);
            entry.fields().for_each(|part| pack.string(part));
            elements += count + 1;
        }
        // The element count, for backward traversal.
        pack.number(elements.cast_signed() as i64);
    }
    pack.finish()
}

fn write_group(group: &Group, out: &mut Vec<u8>) {
    put_id(out, group.last);
    // The number of entries that the group has read is unknown.
    put_number(out, u64::MAX);
    put_number(out, group.pending().len() as u64);
    for (id, pending) in group.pending() {
        out.extend(raw_bytes(*id));
        out.extend(pending.given_ms.to_le_bytes());
        put_number(out, pending.count);
    }
    put_number(out, group.consumers().len() as u64);
    for (name, consumer) in group.consumers() {
        put_string(out, name);
        out.extend(consumer.seen_ms.to_le_bytes());
        put_number(out, consumer.count_pending() as u64);
        group.pending_of(name, ..).for_each(|(id, _)| out.extend(raw_bytes(*id)));
    }
}
