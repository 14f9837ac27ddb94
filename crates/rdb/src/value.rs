//! Decodes values.

use mnemon_store::Collection;
use mnemon_store::collection::{CollectionType, End, Hash, List, Set, SortedSet};

use crate::compact::{Elements, intset, listpack, ziplist, zipmap};
use crate::error::{RdbError, Result};
use crate::extent::skip_value;
use crate::input::Input;
use crate::kind::Kind;
use crate::{Value, checksum, is_known, stream};

/// Valkey's marker for a field that does not expire.
pub(crate) const NO_EXPIRY: i64 = -1;
const DUPLICATE_ELEMENT: RdbError = RdbError::Damaged("a set, sorted set or hash has a duplicate element");
const INVALID_SCORE: RdbError = RdbError::Damaged("a sorted set score is not a number");
const INVALID_EXPIRY: RdbError = RdbError::Damaged("a hash field has a negative expiry time");

/// Decodes a `DUMP` payload: a type, the value, the version and a checksum.
///
/// # Errors
/// `Checksum`, `Damaged`, or `Unsupported` for arrays and module values.
pub fn restore(payload: &[u8]) -> Result<Value> {
    let (checked, sum) = payload.split_last_chunk().ok_or(RdbError::Checksum)?;
    let (value, version) = checked.split_last_chunk().ok_or(RdbError::Checksum)?;
    let version = u16::from_le_bytes(*version);
    if !is_known(version) || checksum::of(checked) != u64::from_le_bytes(*sum) {
        return Err(RdbError::Checksum);
    }
    let (kind, mut value) = value.split_first().ok_or(RdbError::Damaged("the payload contains no value"))?;
    let restored = decode(Kind::of(*kind, version)?, &mut value)?;
    if !value.is_empty() {
        return Err(RdbError::Damaged("extra bytes follow the value"));
    }
    Ok(restored)
}

/// Replaces the expiry time of each field in a `DUMP` payload. Returns `None` unless it is a valid hash with such fields.
pub fn change_field_expiry(payload: &[u8], mut change: impl FnMut(&[u8], u64) -> u64) -> Option<Vec<u8>> {
    let (&[kind, .., low, high], _) = payload.split_last_chunk::<8>()? else { return None };
    let kind = Kind::of(kind, u16::from_le_bytes([low, high])).ok()?;
    matches!(kind, Kind::HashExpiring(_) | Kind::HashExpiringValkey | Kind::HashListpackExpiring(_))
        .then_some(())?;
    let Value::Collection(Collection::Hash(before)) = restore(payload).ok()? else { return None };
    let mut after = before.clone();
    for field in before.iter().map(|element| element.field()) {
        before.expires_at(field).into_iter().for_each(|at_ms| after.expire_at(field, change(field, at_ms)));
    }
    Some(crate::dump_collection(&Collection::Hash(after)))
}

/// The total length of a `DUMP` payload's compressed strings once they are decompressed. Allocates nothing. For an
/// invalid payload, it covers the part that [`restore`] can decode.
#[must_use]
pub fn decompressed_bytes(payload: &[u8]) -> u64 {
    struct Counter<'p>(&'p [u8], u64);
    impl Input for Counter<'_> {
        fn take_bytes(&mut self, count: u64) -> Result<&[u8]> {
            self.0.take_bytes(count)
        }

        fn skipped_compressed(&mut self, length: u64) {
            self.1 = self.1.saturating_add(length);
        }
    }
    let Some((&[kind, ref value @ .., low, high], _)) = payload.split_last_chunk::<8>() else { return 0 };
    let mut counter = Counter(value, 0);
    drop(Kind::of(kind, u16::from_le_bytes([low, high])).and_then(|kind| skip_value(&mut counter, kind)));
    counter.1
}

fn decode(kind: Kind, input: &mut &[u8]) -> Result<Value> {
    let collection = match kind {
        Kind::String => return Ok(Value::String(input.string()?.into_owned())),
        Kind::List | Kind::ListZiplist | Kind::ListZiplists | Kind::ListPacks => list(kind, input),
        Kind::Set => {
            let mut set = Set::default();
            for _ in 0..input.number()? {
                reject_duplicate(set.insert(&input.string()?))?;
            }
            non_empty(set)
        }
        Kind::SetIntset => {
            let mut set = Set::default();
            for member in intset(&input.string()?)? {
                reject_duplicate(set.insert(member.to_string().as_bytes()))?;
            }
            non_empty(set)
        }
        Kind::SetListpack => {
            let mut set = Set::default();
            for member in listpack(&input.string()?) {
                reject_duplicate(set.insert(&member?.bytes()))?;
            }
            non_empty(set)
        }
        Kind::SortedSetText | Kind::SortedSet => {
            let mut set = SortedSet::default();
            for _ in 0..input.number()? {
                let member = input.string()?.into_owned();
                let score = if kind == Kind::SortedSet {
                    f64::from_le_bytes(input.array()?)
                } else {
                    score_text(input)?
                };
                insert_scored(&mut set, &member, score)?;
            }
            non_empty(set)
        }
        Kind::SortedSetZiplist => sorted_set_of(ziplist(&input.string()?)),
        Kind::SortedSetListpack => sorted_set_of(listpack(&input.string()?)),
        Kind::Hash | Kind::HashExpiring(_) | Kind::HashExpiringValkey => hash_by_fields(input, kind),
        Kind::HashZiplist => hash_of(ziplist(&input.string()?)),
        Kind::HashListpack => hash_of(listpack(&input.string()?)),
        Kind::HashListpackExpiring(has_first) => {
            if has_first {
                input.take_bytes(8)?;
            }
            hash_of_expiring(listpack(&input.string()?))
        }
        Kind::HashZipmap => {
            let mut hash = Hash::default();
            for (field, value) in zipmap(&input.string()?)? {
                reject_duplicate(hash.insert(field, value))?;
            }
            non_empty(hash)
        }
        Kind::Stream(version) => stream::read(input, version).map(CollectionType::into_collection),
        Kind::Array => Err(RdbError::Unsupported("arrays")),
        Kind::Module => Err(RdbError::Unsupported("module values")),
    };
    collection.map(Value::Collection)
}

fn list(kind: Kind, input: &mut &[u8]) -> Result<Collection> {
    let mut list = List::default();
    // A plain ziplist is a single node. The other encodings start with the number of nodes.
    let pieces = if kind == Kind::ListZiplist { 1 } else { input.number()? };
    for _ in 0..pieces {
        match kind {
            Kind::ListZiplist | Kind::ListZiplists => append(&mut list, ziplist(&input.string()?))?,
            Kind::ListPacks => match input.number()? {
                // An element that is too long for a listpack.
                1 => list.push(End::Last, &input.string()?),
                2 => append(&mut list, listpack(&input.string()?))?,
                _ => return Err(RdbError::Damaged("a list node has an unknown container type")),
            },
            _ => list.push(End::Last, &input.string()?),
        }
    }
    non_empty(list)
}

fn non_empty(collection: impl CollectionType) -> Result<Collection> {
    let collection = collection.into_collection();
    if collection.is_empty() { Err(RdbError::Damaged("a collection is empty")) } else { Ok(collection) }
}

fn reject_duplicate(is_new: bool) -> Result<()> {
    if is_new { Ok(()) } else { Err(DUPLICATE_ELEMENT) }
}

fn append(list: &mut List, elements: Elements<'_>) -> Result<()> {
    for element in elements {
        list.push(End::Last, &element?.bytes());
    }
    Ok(())
}

fn insert_scored(set: &mut SortedSet, member: &[u8], score: f64) -> Result<()> {
    if score.is_nan() {
        return Err(INVALID_SCORE);
    }
    reject_duplicate(set.insert(member, score).is_none())
}

fn parse_score(text: &[u8]) -> Result<f64> {
    std::str::from_utf8(text).ok().and_then(|text| text.trim().parse().ok()).ok_or(INVALID_SCORE)
}

fn score_text(input: &mut &[u8]) -> Result<f64> {
    match input.byte()? {
        253 => Err(INVALID_SCORE),
        254 => Ok(f64::INFINITY),
        255 => Ok(f64::NEG_INFINITY),
        length => parse_score(input.take_bytes(length.into())?),
    }
}

/// Calls `each` for every pair of elements.
fn each_pair<'a>(mut elements: Elements<'a>, mut each: impl FnMut(&[u8], &[u8]) -> Result<()>) -> Result<()> {
    while let Some(first) = elements.next() {
        let second =
            elements.next().ok_or(RdbError::Damaged("a hash or sorted set has an odd number of elements"))?;
        each(&first?.bytes(), &second?.bytes())?;
    }
    Ok(())
}

fn sorted_set_of(elements: Elements<'_>) -> Result<Collection> {
    let mut set = SortedSet::default();
    each_pair(elements, |member, score| insert_scored(&mut set, member, parse_score(score)?))?;
    non_empty(set)
}

fn hash_of(elements: Elements<'_>) -> Result<Collection> {
    let mut hash = Hash::default();
    each_pair(elements, |field, value| reject_duplicate(hash.insert(field, value)))?;
    non_empty(hash)
}

fn hash_of_expiring(mut elements: Elements<'_>) -> Result<Collection> {
    const TRUNCATED_ENTRY: RdbError = RdbError::Damaged("a hash field has no value or no expiry time");
    let mut hash = Hash::default();
    while let Some(field) = elements.next() {
        let (value, expiry) =
            (elements.next().ok_or(TRUNCATED_ENTRY)??, elements.next().ok_or(TRUNCATED_ENTRY)??);
        let field = field?;
        reject_duplicate(hash.insert(&field.bytes(), &value.bytes()))?;
        match expiry.number()? {
            0 => {}
            at_ms => hash.expire_at(&field.bytes(), u64::try_from(at_ms).map_err(|_| INVALID_EXPIRY)?),
        }
    }
    non_empty(hash)
}

fn hash_by_fields(input: &mut &[u8], kind: Kind) -> Result<Collection> {
    let mut hash = Hash::default();
    // A stored time of 0 means no expiry, and 1 stands for `first_ms`.
    let first_ms = if kind == Kind::HashExpiring(true) { u64::from_le_bytes(input.array()?) } else { 1 };
    for _ in 0..input.number()? {
        let time = if matches!(kind, Kind::HashExpiring(_)) { input.number()? } else { 0 };
        let field = input.string()?.into_owned();
        reject_duplicate(hash.insert(&field, &input.string()?))?;
        if time != 0 {
            hash.expire_at(&field, first_ms.saturating_add(time - 1));
        }
        if kind == Kind::HashExpiringValkey {
            match i64::from_le_bytes(input.array()?) {
                NO_EXPIRY => {}
                at_ms => hash.expire_at(&field, u64::try_from(at_ms).map_err(|_| INVALID_EXPIRY)?),
            }
        }
    }
    non_empty(hash)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::dump;
    use crate::writing::finish;

    #[test]
    fn field_expiry_is_read_from_both_encodings_of_redis() {
        // From Redis 8, after `HPEXPIREAT key 4000000000001 FIELDS 1 a`.
        let table = b"\x18\x01@\x94R\xa3\x03\x00\x00\x02\x00\x01b\xc0\x02\x01\x01a\xc0\x01";
        let packed =
            b"\x19\x01@\x94R\xa3\x03\x00\x00$$\x00\x00\x00\t\x00\x81a\x02\x01\x01\xf4\x01@\x94R\xa3\x03\
                       \x00\x00\t\x81b\x02\x02\x01\x00\x01\x81c\x02\x03\x01\x00\x01\xff";
        for bytes in [table.to_vec(), packed.to_vec()] {
            let value = restore(&finish(bytes, 12)).unwrap();
            let Value::Collection(Collection::Hash(hash)) = &value else { panic!("{value:?}") };
            assert_eq!((hash.expires_at(b"a"), hash.expires_at(b"b")), (Some(4_000_000_000_001), None));
            assert_eq!(restore(&dump(&value)).unwrap(), value);
        }
    }
}
