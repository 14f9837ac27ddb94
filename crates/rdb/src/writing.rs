//! Encodes values as `DUMP` payloads.

use mnemon_store::Collection;
use mnemon_store::collection::Hash;

use crate::packing::{put_number, put_string};
use crate::value::NO_EXPIRY;
use crate::{VALKEY, Value, checksum, stream};

/// The format version to write, which is the oldest that supports the type.
const BASE_VERSION: u16 = 6;
const SORTED_SET_VERSION: u16 = 8;
const STREAM_VERSION: u16 = 10;
const FIELD_EXPIRY_VERSION: u16 = 12;

/// Writes a value as `DUMP` does.
#[must_use]
pub fn dump(value: &Value) -> Vec<u8> {
    match value {
        Value::String(string) => dump_string(string),
        Value::Collection(collection) => dump_collection(collection),
    }
}

/// Writes a string as `DUMP` does.
#[must_use]
pub fn dump_string(string: &[u8]) -> Vec<u8> {
    let mut out = Vec::with_capacity(string.len() + 20);
    out.push(0);
    put_string(&mut out, string);
    finish(out, BASE_VERSION)
}

/// Writes a collection as `DUMP` does. Redis has no bags, so a bag is written as a list.
#[must_use]
pub fn dump_collection(collection: &Collection) -> Vec<u8> {
    let mut out = Vec::new();
    let mut head = |kind: u8| {
        out.push(kind);
        put_number(&mut out, collection.len() as u64);
    };
    let version = match collection {
        Collection::List(list) => {
            head(1);
            list.iter().for_each(|element| put_string(&mut out, element));
            BASE_VERSION
        }
        Collection::Set(set) => {
            head(2);
            set.iter().for_each(|member| put_string(&mut out, &member));
            BASE_VERSION
        }
        Collection::Hash(hash) if hash.next_expiry_ms().is_some() => {
            let first_ms = hash.next_expiry_ms().unwrap_or(0);
            out.push(24);
            out.extend(first_ms.to_le_bytes());
            put_number(&mut out, hash.len() as u64);
            for element in hash.iter() {
                put_number(
                    &mut out,
                    hash.expires_at(element.field()).map_or(0, |at_ms| at_ms - first_ms + 1),
                );
                put_string(&mut out, element.field());
                put_string(&mut out, element.value());
            }
            FIELD_EXPIRY_VERSION
        }
        Collection::Hash(hash) => {
            head(4);
            for element in hash.iter() {
                put_string(&mut out, element.field());
                put_string(&mut out, element.value());
            }
            BASE_VERSION
        }
        Collection::SortedSet(set) => {
            head(5);
            for (member, score) in set.iter() {
                put_string(&mut out, member);
                out.extend(score.to_le_bytes());
            }
            SORTED_SET_VERSION
        }
        Collection::Stream(entries) => {
            out.push(19);
            stream::write(entries, &mut out);
            STREAM_VERSION
        }
        Collection::Bag(bag) => {
            head(1);
            bag.iter().for_each(|object| put_string(&mut out, object));
            BASE_VERSION
        }
        _ => return Vec::new(),
    };
    finish(out, version)
}

/// Writes a hash with expiring fields as Valkey's `DUMP` does.
pub(crate) fn dump_valkey_hash(hash: &Hash) -> Vec<u8> {
    let mut out = vec![22];
    put_number(&mut out, hash.len() as u64);
    for element in hash.iter() {
        put_string(&mut out, element.field());
        put_string(&mut out, element.value());
        let at_ms = hash
            .expires_at(element.field())
            .map_or(NO_EXPIRY, |at_ms| i64::try_from(at_ms).unwrap_or(i64::MAX));
        out.extend(at_ms.to_le_bytes());
    }
    finish(out, VALKEY)
}

pub(crate) fn finish(mut out: Vec<u8>, version: u16) -> Vec<u8> {
    out.extend(version.to_le_bytes());
    let sum = checksum::of(&out);
    out.extend(sum.to_le_bytes());
    out
}
