//! The items that follow a message's header: how they are encoded from rows, and merged into rows.

use mnemon_store::Row;
use serde::{Deserialize, Serialize};

use crate::change::{Bytes, Change, PartFilter};
use crate::eventual_replica::{EventualReplica, Tables, numbered};
use crate::hybrid_clock::HybridTimestamp;
use crate::key_timestamps::KeyTimestamps;
use crate::merging::{Merged, Origin};
use crate::messages::{MESSAGE_TARGET_BYTES, append};
use crate::mode::{MAX_INLINE_BYTES, MAX_INLINE_WRITES, Mode, WouldBlock};
use crate::table::{LocalWrite, Locked, Table};

/// Number of rows that are prefetched together.
const CHUNK: usize = 16;
/// The space reserved for each write of a batch.
const TYPICAL_ITEM_BYTES: usize = 96;

/// One of the changes that follow a header.
#[derive(Serialize, Deserialize)]
pub(crate) enum Item<'a> {
    Change(#[serde(borrow)] Change<'a>),
    /// The table was cleared.
    Cleared {
        table: u32,
        timestamp: HybridTimestamp,
    },
    SetChange(#[serde(borrow)] Change<'a>),
    /// A deletion of the key removed nothing on the sender.
    Invalidated {
        table: u32,
        #[serde(borrow, with = "serde_bytes")]
        key: Bytes<'a>,
    },
}

impl Item<'_> {
    /// The table and key of the row that the item changes.
    fn row(&self) -> Option<(u32, &[u8])> {
        match self {
            Self::Change(change) | Self::SetChange(change) => Some((change.table, &change.key[..])),
            Self::Cleared { .. } | Self::Invalidated { .. } => None,
        }
    }
}

/// Prefetches rows, given by table number and key. Only those in the first row's table are prefetched.
fn prefetch<'k>(tables: &Tables, rows: impl Iterator<Item = (u32, &'k [u8])>, mode: Mode) {
    let mut rows = rows.peekable();
    let Some(&(number, _)) = rows.peek() else { return };
    // Prefetching takes the store's locks, which a large commit may hold for a long time.
    if let Some(table) = numbered(tables, number)
        && (mode == Mode::Blocking || !table.has_locked_shard())
    {
        table.copy.prefetch(rows.filter(|(of, _)| *of == number).map(|(_, key)| key));
    }
}

/// Appends the selected parts of a locked key.
fn append_parts(locked: &Locked<'_>, filter: PartFilter<'_>, to: Vec<u8>) -> Vec<u8> {
    let Some(parts) = locked.known().map(KeyTimestamps::parts) else { return to };
    let row = locked.row();
    let change = Change::of(locked.table.number(), locked.key, &parts, row.as_ref(), filter);
    if !change.has_selected_parts(filter) {
        return to;
    }
    append(&if change.is_set { Item::SetChange(change) } else { Item::Change(change) }, to)
}

/// Appends the selected parts of a key.
pub(crate) fn append_key(table: &Table, key: &[u8], filter: PartFilter<'_>, to: Vec<u8>) -> Vec<u8> {
    let hash = table.hash(key);
    let mut shard = table.lock_key(hash);
    append_parts(&Locked::with_hash(table, key, hash, &mut shard), filter, to)
}

/// Appends the parts of a write that are still current. Later writes have their own queue entries.
fn append_write(table: &Table, write: &LocalWrite, mode: Mode, to: Vec<u8>) -> Result<Vec<u8>, WouldBlock> {
    let timestamp = write.timestamp;
    let Some(key) = write.key.as_deref() else {
        return Ok(append(&Item::Cleared { table: write.table, timestamp }, to));
    };
    let fits = |bytes: usize| mode == Mode::Blocking || to.len() + key.len() + bytes <= MAX_INLINE_BYTES;
    if !fits(0) {
        return Err(WouldBlock);
    }
    if write.is_invalidation {
        return Ok(append(&Item::Invalidated { table: write.table, key: Bytes::Borrowed(key) }, to));
    }
    let hash = table.hash(key);
    let mut shard = table.try_lock_key(hash, mode)?;
    let locked = Locked::with_hash(table, key, hash, &mut shard);
    match locked.known() {
        None => return Ok(to),
        Some(KeyTimestamps::Whole(whole)) if *whole != timestamp => return Ok(to),
        Some(KeyTimestamps::Whole(_)) => {
            let row = locked.row();
            if row.as_ref().is_none_or(|row| !row.is_collection() && fits(row.body().len())) {
                let (body, expires_at) =
                    (row.as_ref().map(Row::body), row.as_ref().and_then(Row::expires_at));
                let change = Change::of_whole(write.table, key, timestamp, body, expires_at);
                return Ok(append(&Item::Change(change), to));
            }
        }
        Some(KeyTimestamps::Parts(_)) => {}
    }
    if mode == Mode::Inline {
        return Err(WouldBlock);
    }
    let names = write.names.as_ref().map(|names| table.adapt_names(names));
    Ok(append_parts(&locked, PartFilter::At(timestamp, names.as_deref()), to))
}

impl EventualReplica {
    /// Encodes writes until the message is full. Returns the items and the number of writes that they cover.
    pub(crate) fn encode_writes(
        &self,
        writes: &[LocalWrite],
        mode: Mode,
    ) -> Result<(Vec<u8>, usize), WouldBlock> {
        if mode == Mode::Inline && writes.len() > MAX_INLINE_WRITES {
            return Err(WouldBlock);
        }
        let tables = self.tables.load_full();
        let (mut items, mut count) = (Vec::with_capacity(writes.len() * TYPICAL_ITEM_BYTES), 0);
        for chunk in writes.chunks(CHUNK) {
            let rows = chunk.iter().filter_map(|write| Some((write.table, write.key.as_deref()?)));
            prefetch(&tables, rows, mode);
            for write in chunk {
                if items.len() >= MESSAGE_TARGET_BYTES {
                    return Ok((items, count));
                }
                if let Some(table) = numbered(&tables, write.table) {
                    items = append_write(table, write, mode, items)?;
                }
                count += 1;
            }
        }
        Ok((items, count))
    }

    /// Merges encoded changes.
    pub(crate) fn merge_items(&self, items: &[u8], from: Option<Origin<'_>>) -> Merged {
        let mut merged = Merged::Completely;
        let visited = self.visit_items(items, Mode::Blocking, |tables, item, now_ms| {
            merged = merged.max(self.merge_item(tables, item, from, now_ms));
            true
        });
        if visited == items.len() { merged } else { merged.max(Merged::Partly) }
    }

    /// Merges encoded changes until one needs a blocking thread. Returns the number of bytes merged.
    pub(crate) fn merge_items_inline(&self, items: &[u8], from: Origin<'_>) -> usize {
        self.visit_items(items, Mode::Inline, |tables, item, now_ms| {
            let Item::Change(change) = item else { return false };
            numbered(tables, change.table)
                .is_some_and(|table| self.merge_plain(table, change, Some(from), now_ms, Mode::Inline))
        })
    }

    fn merge_item(&self, tables: &Tables, item: &Item<'_>, from: Option<Origin<'_>>, now_ms: u64) -> Merged {
        match item {
            Item::Change(change) | Item::SetChange(change) => {
                // A table that does not exist here yet gets its rows by anti-entropy once it is created.
                let Some(table) = numbered(tables, change.table) else { return Merged::Partly };
                if !self.merge_plain(table, change, from, now_ms, Mode::Blocking) {
                    return self.merge(table, change, from);
                }
            }
            Item::Cleared { table, timestamp } => {
                if let Some(table) = numbered(tables, *table) {
                    self.merge_clearing(table, *timestamp);
                }
            }
            Item::Invalidated { table, key } => {
                if let Some(table) = numbered(tables, *table) {
                    table.copy.end_lease(key);
                }
            }
        }
        Merged::Completely
    }

    /// Passes each item and the current time to `visit`, until it returns `false` or an item is invalid.
    /// Returns the number of bytes before that item.
    fn visit_items(
        &self,
        items: &[u8],
        mode: Mode,
        mut visit: impl FnMut(&Tables, &Item<'_>, u64) -> bool,
    ) -> usize {
        // Each item with the offset of its end.
        let mut chunk: Vec<(Item<'_>, usize)> = Vec::with_capacity(CHUNK);
        let (mut rest, mut visited) = (items, 0);
        loop {
            chunk.clear();
            while chunk.len() < CHUNK && !rest.is_empty() {
                let Ok((mut item, after)) = postcard::take_from_bytes::<Item<'_>>(rest) else { break };
                if let Item::SetChange(change) = &mut item {
                    change.is_set = true;
                }
                rest = after;
                chunk.push((item, items.len() - rest.len()));
            }
            if chunk.is_empty() {
                return visited;
            }
            let (tables, now_ms) = (self.tables.load_full(), self.store.now_ms());
            prefetch(&tables, chunk.iter().filter_map(|(item, _)| item.row()), mode);
            for (item, end) in &chunk {
                if !visit(&tables, item, now_ms) {
                    return visited;
                }
                visited = *end;
            }
        }
    }
}
