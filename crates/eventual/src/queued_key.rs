//! The key of a write that is waiting to be replicated.

use std::ops::Deref;
use std::sync::Arc;

/// Chosen so that a queued write has the size of a cache line.
const MAX_SHORT_BYTES: usize = 30;

/// A key that is cheap to clone. A short key needs no allocation, which another thread would have to free.
#[derive(Clone, Debug)]
pub(crate) enum QueuedKey {
    Short { length: u8, bytes: [u8; MAX_SHORT_BYTES] },
    Long(Arc<[u8]>),
}

impl From<&[u8]> for QueuedKey {
    fn from(key: &[u8]) -> Self {
        if key.len() > MAX_SHORT_BYTES {
            return Self::Long(key.into());
        }
        let mut bytes = [0; MAX_SHORT_BYTES];
        bytes[..key.len()].copy_from_slice(key);
        Self::Short { length: key.len() as u8, bytes }
    }
}

impl Deref for QueuedKey {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        match self {
            Self::Short { length, bytes } => &bytes[..usize::from(*length)],
            Self::Long(key) => key,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn short_and_long_keys_keep_their_bytes() {
        let bytes: Vec<u8> = (1..=40).collect();
        for length in 0..=bytes.len() {
            assert_eq!(QueuedKey::from(&bytes[..length]).to_vec(), &bytes[..length]);
        }
    }
}
