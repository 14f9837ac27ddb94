//! Invalidation through redirects. A redirect is often not cacheable although its target is, so the targets of
//! a URL are listed in a separate record, which expires with the last of them.

use std::collections::HashSet;
use std::time::Duration;

use bytes::Bytes;

use crate::answer::is_redirect;
use crate::answer_index::AnswerIndex;
use crate::error::FetchError;
use crate::freshness::to_ms;
use crate::policies::StoredFields;
use crate::request::{parse, store_key};
use crate::store::Kept;

/// The maximum number of recorded targets per URL. The most recent ones are kept.
const TARGETS_MAX: usize = 64;

/// The redirects that one request has followed.
pub(crate) struct Chain {
    /// The store keys of the requested URL and of each target, in order.
    pub(crate) keys: Vec<String>,
    /// The number of responses that were fresh in the cache.
    pub(crate) hits: usize,
    /// The cache's invalidation count when the request began.
    pub(crate) invalidations_at_start: u64,
}

/// The key of a URL's record of targets. It cannot collide with a variant, whose second line has a colon.
fn record_key(key: &str) -> String {
    format!("{key}\nredirects")
}

fn listed_targets(record: &Kept) -> Vec<String> {
    String::from_utf8_lossy(&record.body).lines().map(str::to_owned).collect()
}

/// The store key of the target of a cached redirect.
fn stored_target(kept: &Kept) -> Option<String> {
    let fields = is_redirect(kept.status).then(|| StoredFields::of(&kept.policy))?;
    let target = parse(&kept.url).ok()?.join(fields.location.as_str()?).ok()?;
    Some(store_key(&parse(target.as_str()).ok()?))
}

impl AnswerIndex {
    /// Records the redirects that lead to a stored response.
    pub(crate) async fn record_chain(&self, chain: Chain, now_ms: u64) -> Result<(), FetchError> {
        let mut until_ms = now_ms;
        for at in (1..chain.keys.len()).rev() {
            let (key, target) = (chain.keys[at - 1].as_str(), chain.keys[at].as_str());
            if let Some(kept) = self.store.read(target).await? {
                until_ms = until_ms.max(kept.fresh_until_ms.saturating_add(to_ms(self.stale_retention)));
            }
            if until_ms > now_ms {
                self.record_target(key, target, until_ms, now_ms).await?;
            }
            // An invalidation during the request could not find this target yet.
            if self.drops.invalidated_since(chain.invalidations_at_start, std::iter::once(key)) {
                self.remove_with_targets(target).await?;
            }
        }
        Ok(())
    }

    async fn record_target(
        &self,
        key: &str,
        target: &str,
        until_ms: u64,
        now_ms: u64,
    ) -> Result<(), FetchError> {
        let url = record_key(key);
        let record = self.store.read(&url).await?;
        let (mut targets, recorded_until_ms) =
            record.map(|record| (listed_targets(&record), record.fresh_until_ms)).unwrap_or_default();
        if recorded_until_ms >= until_ms && targets.iter().any(|listed| listed == target) {
            return Ok(());
        }
        targets.retain(|listed| listed != target);
        targets.insert(0, target.to_owned());
        targets.truncate(TARGETS_MAX);
        let (fresh_until_ms, body) = (until_ms.max(recorded_until_ms), Bytes::from(targets.join("\n")));
        let record = Kept { url, policy: Bytes::new(), status: 0, fresh_until_ms, body };
        self.store.write(&record, Duration::from_millis(fresh_until_ms - now_ms)).await
    }

    /// Invalidates a URL and every URL that it redirects to, directly or indirectly.
    pub(crate) async fn remove_with_targets(&self, key: &str) -> Result<(), FetchError> {
        let (mut pending, mut seen) = (vec![key.to_owned()], HashSet::new());
        while let Some(key) = pending.pop() {
            if !seen.insert(key.clone()) {
                continue;
            }
            // A cached redirect has no record if it was stored by an earlier release or a cancelled request.
            // Remove the entry even if this read fails.
            let entry = self.store.read(&key).await;
            self.remove(&key).await?;
            pending.extend(entry?.as_ref().and_then(stored_target));
            if let Some(record) = self.store.read(&record_key(&key)).await? {
                pending.extend(listed_targets(&record));
            }
        }
        Ok(())
    }
}
