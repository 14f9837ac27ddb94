//! IDs that follow from their cause, so that work which is repeated after a restore has the same ones.

use mnemon::{Record, Term};
use sha2::{Digest as _, Sha256};

/// Hashes the parts. The hash resists collisions, because a program's clients choose its idempotency keys.
///
/// Stored IDs and their receivers depend on the result, so it must never change.
pub(crate) fn derive<'t>(parts: impl IntoIterator<Item = &'t Term>) -> String {
    let mut hash = Sha256::new();
    for part in parts {
        // A term that is too large for a record fails the commit that would store it.
        Record::new([part]).iter().for_each(|record| hash.update(record.as_bytes()));
    }
    let bits = hash.finalize().iter().take(16).fold(0, |bits, byte| bits << 8 | u128::from(*byte));
    format!("{bits:032x}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_hash_is_pinned() {
        assert_eq!(derive([&Term::from("k"), &Term::atom("add")]), "659fb431c2acde646ea848370512e41b");
    }
}
