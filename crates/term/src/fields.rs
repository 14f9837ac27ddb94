//! Tests whether a write may lose fields of nested structs that its writer does not know.
//!
//! Structs and maps have the same encoding, so only the Rust type can distinguish an unknown field from a map entry
//! that the writer has removed. These tests need no type, and are conservative.

use crate::RecordRef;
use crate::wire::{Body, MAX_DEPTH, body, split};

fn attributes(record: RecordRef<'_>) -> &[u8] {
    record.as_bytes().get(1..).unwrap_or_default()
}

/// Whether a record contains a struct or map at any depth.
#[must_use]
#[inline]
pub fn has_maps(record: RecordRef<'_>) -> bool {
    split(attributes(record)).any(|term| body(term).is_some() && drops(term, &[], 0))
}

/// Whether `old` has a map or map key that `new` lacks at the same position. O(size).
///
/// Replicas and log replay must agree on the result, so it must never change.
#[must_use]
pub fn may_drop_fields(old: RecordRef<'_>, new: RecordRef<'_>) -> bool {
    attributes_at_risk(old, new).next().is_some()
}

/// The positions of the attributes for which [`may_drop_fields`] holds.
pub fn attributes_at_risk(old: RecordRef<'_>, new: RecordRef<'_>) -> impl Iterator<Item = usize> {
    let pairs = split(attributes(old)).zip(split(attributes(new))).enumerate();
    pairs.filter(|(_, (old, new))| drops(old, new, 0)).map(|(place, _)| place)
}

/// Compares two encoded terms. `new` is empty if there is none.
fn drops(old: &[u8], new: &[u8], depth: usize) -> bool {
    let Some(old) = body(old).filter(|_| depth < MAX_DEPTH) else { return false };
    match (old, body(new)) {
        (Body::Map(old), Some(Body::Map(new))) => {
            // The keys of both maps are sorted, so one pass finds them all.
            let mut new = pairs(new);
            pairs(old).any(|(key, old)| {
                new.find(|(other, _)| *other == key).is_none_or(|(_, new)| drops(old, new, depth + 1))
            })
        }
        (Body::Map(_), _) => true,
        (Body::Sequence(old), new) => {
            let mut new = split(if let Some(Body::Sequence(new)) = new { new } else { &[] });
            split(old).any(|old| drops(old, new.next().unwrap_or_default(), depth + 1))
        }
    }
}

fn pairs(map: &[u8]) -> impl Iterator<Item = (&[u8], &[u8])> {
    let mut terms = split(map);
    std::iter::from_fn(move || terms.next().zip(terms.next()))
}
