//! Invalidation by tag. Each tag has a mark: a random token in the store. A response records the marks of its
//! tags, and is valid only while the store still holds those marks.
//!
//! Replacing a mark invalidates the responses that refer to it, so only one caller at a time may create a
//! mark. A lock ensures this within a cache. Between caches a claim does, if the store supports claims.

use std::hash::{BuildHasher, RandomState};
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::Mutex;
use tokio::time::{sleep, timeout};

use crate::error::FetchError;
use crate::store::{AnswerStore, CLAIM_TIME, Claim, Kept};
use crate::terms::unique;

/// The number of lock stripes shared by all tags.
const LOCKS: usize = 32;
/// The retry interval while another cache is creating the mark (invalidation token) of the same tag.
const RETRY_AFTER: Duration = Duration::from_millis(5);

/// How often each tag gets a new mark, the token that its responses are validated against. The old mark is
/// retained for one more period, so a response's mark stays valid for at least this long after the response
/// is stored.
const MARK_PERIOD_MS: u64 = 4 * 24 * 3_600 * 1_000;

/// The two store keys of a tag's marks (invalidation tokens). They alternate: responses of the current
/// `MARK_PERIOD_MS` period use one, and responses of the previous period use the other. A mark is never
/// rewritten to extend its life, because that could undo a concurrent invalidation and bring back all its
/// responses.
pub(crate) fn mark_keys(tag: &str) -> [String; 2] {
    [format!("tag:0:{tag}"), format!("tag:1:{tag}")]
}

/// Creates the marks (per-tag invalidation tokens) for one cache.
#[derive(Default)]
pub(crate) struct Marks {
    locks: [Mutex<()>; LOCKS],
    hasher: RandomState,
}

impl Marks {
    /// Returns the key and the value of the tag's current mark. The first call in a period creates the mark.
    pub(crate) async fn of(
        &self,
        store: &dyn AnswerStore,
        tag: &str,
        now_ms: u64,
    ) -> Result<(String, String), FetchError> {
        let [even, odd] = mark_keys(tag);
        let key = if (now_ms / MARK_PERIOD_MS).is_multiple_of(2) { even } else { odd };
        if let Some(mark) = read(store, &key, now_ms).await? {
            return Ok((key, mark));
        }
        // Waiting for the local lock and for the store's claim both time out. Continuing without either
        // causes a few cache misses at worst.
        let lock = &self.locks[(self.hasher.hash_one(tag) % LOCKS as u64) as usize];
        let _locked = timeout(CLAIM_TIME, lock.lock()).await;
        if let Some(mark) = read(store, &key, now_ms).await? {
            return Ok((key, mark));
        }
        let is_claimed = timeout(CLAIM_TIME, claim(store, &key)).await.unwrap_or(false);
        let mark = read_or_create(store, &key, now_ms).await;
        if is_claimed {
            // Ignore a failed release, because the claim expires anyway.
            drop(timeout(CLAIM_TIME, store.release(&key, true)).await);
        }
        Ok((key, mark?))
    }
}

/// Waits until no other cache is creating this mark. Returns whether the caller must release a claim.
async fn claim(store: &dyn AnswerStore, key: &str) -> bool {
    let name = unique();
    loop {
        match store.claim(key, &name).await {
            Ok(Claim::Other) => sleep(RETRY_AFTER).await,
            claim => return claim == Ok(Claim::Own),
        }
    }
}

async fn read(store: &dyn AnswerStore, key: &str, now_ms: u64) -> Result<Option<String>, FetchError> {
    let kept = store.read(key).await?.filter(|kept| kept.fresh_until_ms > now_ms);
    Ok(kept.map(|kept| String::from_utf8_lossy(&kept.body).into_owned()))
}

async fn read_or_create(store: &dyn AnswerStore, key: &str, now_ms: u64) -> Result<String, FetchError> {
    if let Some(mark) = read(store, key, now_ms).await? {
        return Ok(mark);
    }
    let mark = unique();
    let fresh_until_ms = (now_ms / MARK_PERIOD_MS + 1).saturating_mul(MARK_PERIOD_MS);
    let lives_for = Duration::from_millis(fresh_until_ms - now_ms + MARK_PERIOD_MS);
    let body = Bytes::from(mark.clone());
    let kept = Kept { url: key.to_owned(), policy: Bytes::new(), status: 0, fresh_until_ms, body };
    store.write(&kept, lives_for).await?;
    Ok(mark)
}
