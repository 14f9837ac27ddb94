//! A cache of recently decoded RFC 9111 policies. A fresh hit needs no policy; only stale entries and the
//! headers of cached responses do.

use std::collections::HashMap;
use std::fmt;
use std::sync::{Arc, Mutex, PoisonError};

use bytes::Bytes;
use http_cache_semantics::CachePolicy;
use serde::Deserialize;

/// The maximum number of cached policies.
const DECODED_MAX: usize = 2_000;

/// Decoded policies by store key, each with the text that it was decoded from.
#[derive(Default)]
pub(crate) struct Policies(Mutex<HashMap<String, (Bytes, Arc<CachePolicy>)>>);

impl Policies {
    /// Returns an entry's policy, or `None` for a cached failure or an entry of another format version.
    pub(crate) fn of(&self, key: &str, policy: &Bytes) -> Option<Arc<CachePolicy>> {
        let lock = || self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((text, decoded)) = lock().get(key)
            && text == policy
        {
            return Some(Arc::clone(decoded));
        }
        let (_, text) = lines(policy)?;
        let decoded: Arc<CachePolicy> = Arc::new(serde_json::from_slice(text).ok()?);
        let mut all = lock();
        if all.len() >= DECODED_MAX {
            all.clear();
        }
        // Copy the text, because it may be a slice of the buffer that also holds the body.
        all.insert(key.to_owned(), (Bytes::copy_from_slice(policy), Arc::clone(&decoded)));
        Some(decoded)
    }
}

impl fmt::Debug for Policies {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Policies").finish_non_exhaustive()
    }
}

/// Splits an entry's policy text into its two JSON lines: the metadata, and the RFC 9111 policy (empty for a
/// cached failure).
pub(crate) fn lines(text: &[u8]) -> Option<(&[u8], &[u8])> {
    let end = text.iter().position(|byte| *byte == b'\n')?;
    Some((&text[..end], &text[end + 1..]))
}

/// Response fields as they were stored, which [`CachePolicy`] does not expose. A field is a JSON string, unless
/// it was missing or not ASCII.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct StoredFields {
    pub(crate) date: serde_json::Value,
    pub(crate) location: serde_json::Value,
}

impl StoredFields {
    /// Reads the fields from an entry's policy text.
    pub(crate) fn of(text: &[u8]) -> Self {
        #[derive(Deserialize)]
        struct Policy {
            res: StoredFields,
        }
        let policy = lines(text).and_then(|(_, policy)| serde_json::from_slice::<Policy>(policy).ok());
        policy.map(|policy| policy.res).unwrap_or_default()
    }
}
