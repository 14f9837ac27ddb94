//! The short path for the most common change: a string or record that replaces an older one.
//!
//! Invariant: it accepts only changes for which the general merge would apply a single `Put` and list no
//! conflict.

use mnemon_store::{Expiry, Kind, Op, Outcome, Row, When};

use super::Origin;
use crate::change::{Change, Whole};
use crate::eventual_replica::EventualReplica;
use crate::hybrid_clock::HybridTimestamp;
use crate::key_timestamps::KeyTimestamps;
use crate::mode::Mode;
use crate::table::Table;

/// Growing a shard's map of timestamps takes too long for the short path from this many keys.
const SLOW_REHASH_KEYS: usize = 1 << 14;

/// The timestamp and body of a change that consists only of an unexpired value, written with its expiry.
fn plain_value<'c>(change: &'c Change<'_>, now_ms: u64) -> Option<(HybridTimestamp, &'c [u8])> {
    let Whole { timestamp, body, is_lost } = change.whole.as_ref()?;
    let is_plain = !*is_lost
        && change.expiry == *timestamp
        && change.expires_at.is_none_or(|at_ms| at_ms > now_ms)
        && change.elements.is_empty()
        && change.shares.is_empty()
        && change.initial.is_none();
    body.as_deref().filter(|_| is_plain).map(|body| (*timestamp, body))
}

impl EventualReplica {
    /// Merges a change on the short path. Returns `false` and changes nothing if it needs the general merge.
    pub(crate) fn merge_plain(
        &self,
        table: &Table,
        change: &Change<'_>,
        from: Option<Origin<'_>>,
        now_ms: u64,
        mode: Mode,
    ) -> bool {
        let Some((timestamp, body)) = plain_value(change, now_ms) else { return false };
        let key: &[u8] = &change.key;
        let hash = table.hash(key);
        let Ok(mut shard) = table.try_lock_key(hash, mode) else { return false };
        let cleared = table.cleared();
        let is_full = shard.known.len() >= shard.known.capacity().max(SLOW_REHASH_KEYS);
        let known = shard.known.get_mut(&hash);
        let replaces = match known.as_deref() {
            None => cleared < timestamp && !is_full,
            Some(KeyTimestamps::Whole(own)) => {
                let is_conflict = own.is_of(self.node) && from.is_some_and(|from| *own > from.delivered);
                (cleared..timestamp).contains(own) && !is_conflict
            }
            Some(KeyTimestamps::Parts(_)) => false,
        };
        let is_live_and_plain = |row: Row| !row.is_collection() && !row.is_expired(now_ms);
        if !replaces
            || timestamp <= table.horizon.until()
            || !table.fits(body)
            || table.copy.spec().kind == Kind::Bag
            || !table.copy.get_including_expired(key).is_none_or(is_live_and_plain)
        {
            return false;
        }
        let (expiry, when) = (change.expires_at.map_or(Expiry::Never, Expiry::At), When::Always);
        let put = Op::Put { key: key.into(), body: body.into(), expiry, when, over_bytes_only: false };
        let result = self.store.commit_one(&table.copy, now_ms, &put);
        if !matches!(result, Ok((_, Ok(Outcome::Put { stored: true, .. })))) {
            return false;
        }
        if let Some(known) = known {
            *known = KeyTimestamps::Whole(timestamp);
        } else {
            shard.known.insert(hash, KeyTimestamps::Whole(timestamp));
        }
        shard.applied.push(timestamp);
        true
    }
}
