//! The marks of tags. An answer is valid while the store has the marks that it was kept with.
//!
//! A mark that replaces another one drops that one's answers. So one caller at a time makes a mark: within a cache by a lock, and
//! among caches by a claim, where the store has claims.

use std::hash::{BuildHasher, RandomState};
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::Mutex;
use tokio::time::{sleep, timeout};

use crate::error::FetchError;
use crate::store::{AnswerStore, CLAIM_TIME, Claim, Kept};
use crate::terms::unique;

/// Tags share so many locks.
const LOCKS: usize = 32;
/// How often a cache tries to get the claim that another one has.
const RETRY_AFTER: Duration = Duration::from_millis(5);

/// For how long new answers get the same mark of a tag. It lives as long again, so that each answer has it for that time at least.
const MARK_PERIOD_MS: u64 = 4 * 24 * 3_600 * 1_000;

/// Where the marks of a tag are. New answers get that of one period, while those of the period before have the other. A mark is never written
/// a second time, to live longer: that could bring one back that was dropped meanwhile, with all its answers.
pub(crate) fn mark_keys(tag: &str) -> [String; 2] {
    [format!("tag:0:{tag}"), format!("tag:1:{tag}")]
}

/// Makes the marks for one cache.
#[derive(Default)]
pub(crate) struct Marks {
    locks: [Mutex<()>; LOCKS],
    hasher: RandomState,
}

impl Marks {
    /// The key of a tag's mark, and the mark that new answers get. The first of them in a period makes it.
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
        // Waits are bounded: going on alone costs some misses at worst.
        let lock = &self.locks[(self.hasher.hash_one(tag) % LOCKS as u64) as usize];
        let _locked = timeout(CLAIM_TIME, lock.lock()).await;
        if let Some(mark) = read(store, &key, now_ms).await? {
            return Ok((key, mark));
        }
        let is_claimed = timeout(CLAIM_TIME, claim(store, &key)).await.unwrap_or(false);
        let mark = read_or_make(store, &key, now_ms).await;
        if is_claimed {
            // A claim that is not released expires.
            drop(timeout(CLAIM_TIME, store.release(&key, true)).await);
        }
        Ok((key, mark?))
    }
}

/// Waits until no other cache makes this mark; whether there is a claim to release.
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

async fn read_or_make(store: &dyn AnswerStore, key: &str, now_ms: u64) -> Result<String, FetchError> {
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
