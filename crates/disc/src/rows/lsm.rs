//! Row trees implemented as log-structured merge (LSM) trees, each in a directory named
//! `<table>.<generation>`.
//!
//! Invariants: the library's memtable and key versioning are not used. Every change is an ingestion, which
//! writes and syncs one sorted run and then a new list of runs. Readers see the newest list. Files left by a
//! failed write are removed immediately, so that retries do not use up more space on a full disk.

#![expect(clippy::disallowed_methods, reason = "the simulator replaces the LSM trees")]

use std::collections::{HashMap, HashSet};
use std::fmt;
use std::fs;
use std::io::{self, Read};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};

use lsm_tree::compaction::Leveled;
use lsm_tree::config::{BlockSizePolicy, PartitioningPolicy, PinningPolicy};
use lsm_tree::{
    AbstractTree, AnyTree, Cache, Config, DescriptorTable, SeqNo, SequenceNumberCounter, UserKey,
};
use parking_lot::Mutex;

use super::linking::link_version;
use super::merging::{Interrupt, free_bytes};
use super::walk::merged;
use super::{Entries, MAX_ROW_KEY_BYTES, RowChange, RowSpan, RowTree, RowTrees, VisitKey, salvage};
use crate::error::DiscError;
use crate::headroom::{margin_of, nearly_full};

/// The number of cached file descriptors, shared by all trees.
const DESCRIPTORS: usize = 256;
/// The block size, which is the unit that a read loads into the cache.
const BLOCK_BYTES: u32 = 4 << 10;
/// Compactions write files of about this size.
const RUN_BYTES: u64 = 32 << 20;
/// The sequence number passed to all reads and compactions. Reads always use the newest state, so compaction
/// can drop older versions and their files immediately.
const NEWEST: SeqNo = SeqNo::MAX;
/// The file that identifies the newest list of runs by its number, checksum and checksum type.
pub(super) const CURRENT_NAME: &str = "current";
const CURRENT_LEN: usize = 8 + 16 + 1;
pub(super) const RUNS_NAME: &str = "tables";

/// Trees in one directory, with one cache.
pub struct LsmTrees {
    path: PathBuf,
    cache: Arc<Cache>,
    descriptors: Arc<DescriptorTable>,
    open: Mutex<HashMap<(u64, u64), Weak<LsmTree>>>,
    skip_cleanup: bool,
}

impl LsmTrees {
    /// Uses the trees in `path`, which is created along with the first tree. All trees share a block cache of
    /// `cache_bytes` bytes.
    #[must_use]
    pub fn new(path: &Path, cache_bytes: u64) -> Self {
        Self {
            path: path.to_owned(),
            cache: Arc::new(Cache::with_capacity_bytes(cache_bytes)),
            descriptors: Arc::new(DescriptorTable::new(DESCRIPTORS)),
            open: Mutex::default(),
            skip_cleanup: false,
        }
    }

    /// Disables the removal of obsolete trees, for use during repair.
    #[must_use]
    pub fn without_cleanup(self) -> Self {
        Self { skip_cleanup: true, ..self }
    }

    fn make_directory(&self) -> io::Result<()> {
        if self.path.is_dir() {
            return Ok(());
        }
        mnemon_platform::files::create_subdirectory(&self.path)?;
        self.path.canonicalize()?.parent().map_or(Ok(()), sync_directory)
    }

    fn load_existing(&self, table: u64, generation: u64) -> Result<Arc<LsmTree>, DiscError> {
        let name = tree_name(table, generation);
        let path = self.path.join(&name);
        let list = check_current(&path, &name)?;
        salvage::check_runs(&path, &name, &list)?;
        self.load(table, generation)
    }

    fn load(&self, table: u64, generation: u64) -> Result<Arc<LsmTree>, DiscError> {
        let name = tree_name(table, generation);
        let path = self.path.join(&name);
        let seqno = SequenceNumberCounter::default();
        let all = || PinningPolicy::all(false);
        let interrupt = Interrupt::default();
        let config = Config::new(&path, seqno.clone(), SequenceNumberCounter::default())
            .use_cache(self.cache.clone())
            .use_descriptor_table(Some(self.descriptors.clone()))
            .data_block_size_policy(BlockSizePolicy::all(BLOCK_BYTES))
            .index_block_pinning_policy(all())
            .filter_block_pinning_policy(all())
            .index_block_partitioning_policy(PartitioningPolicy::all(true))
            .filter_block_partitioning_policy(PartitioningPolicy::all(true))
            .with_compaction_filter_factory(Some(Arc::new(interrupt.clone())));
        let tree = call_lsm("open", &name, || {
            let tree = config.open()?;
            let newest = tree.get_highest_persisted_seqno();
            seqno.fetch_max(newest.map_or(1, |newest| newest + 1));
            Ok(tree)
        })?;
        sync_directory(&self.path).map_err(DiscError::io("sync", "rows"))?;
        let (changing, compacting) = (Mutex::default(), Mutex::default());
        let discarded = AtomicBool::new(false);
        let tree = Some(tree);
        Ok(Arc::new(LsmTree { tree, path, name, changing, compacting, interrupt, discarded }))
    }
}

impl RowTrees for LsmTrees {
    fn create(&self, table: u64, generation: u64) -> Result<Arc<dyn RowTree>, DiscError> {
        self.make_directory().map_err(DiscError::io("create the directory", "rows"))?;
        let name = tree_name(table, generation);
        // Hold the lock until the tree is registered as open, or `retain` could remove its directory as
        // unused.
        let mut open = self.open.lock();
        remove_tree(&self.path.join(&name)).map_err(DiscError::io("remove", &name))?;
        let tree = self.load(table, generation)?;
        open.insert((table, generation), Arc::downgrade(&tree));
        Ok(tree)
    }

    fn open(&self, table: u64, generation: u64) -> Result<Arc<dyn RowTree>, DiscError> {
        let tree = self.load_existing(table, generation)?;
        self.open.lock().insert((table, generation), Arc::downgrade(&tree));
        Ok(tree)
    }

    fn copy(&self, table: u64, from: u64, to: u64) -> Result<(), DiscError> {
        let open = self.open.lock().get(&(table, from)).and_then(Weak::upgrade);
        let source = open.map_or_else(|| self.load_existing(table, from), Ok)?;
        let name = tree_name(table, to);
        let path = self.path.join(&name);
        remove_tree(&path).map_err(DiscError::io("remove", &name))?;
        link_version(source.tree()?, &source.path, &path)
            .map_err(DiscError::io("create hard links in", &name))?;
        sync_directory(&self.path).map_err(DiscError::io("sync", "rows"))
    }

    fn beside(&self, directory: &Path) -> Option<Arc<dyn RowTrees>> {
        Some(Arc::new(Self {
            path: directory.to_owned(),
            cache: self.cache.clone(),
            descriptors: self.descriptors.clone(),
            open: Mutex::default(),
            skip_cleanup: self.skip_cleanup,
        }))
    }

    fn salvage(
        &self,
        table: u64,
        generation: u64,
        visit: &mut dyn FnMut(&[u8], &[u8]),
    ) -> Result<(), DiscError> {
        let name = tree_name(table, generation);
        salvage::salvage(&self.path.join(&name), &name, visit)
    }

    fn retain(&self, kept: &[(u64, u64)]) -> Result<(), DiscError> {
        if self.skip_cleanup {
            return Ok(());
        }
        let mut open = self.open.lock();
        open.retain(|_, tree| tree.strong_count() > 0);
        let listing = match fs::read_dir(&self.path) {
            Ok(listing) => listing.collect::<io::Result<Vec<_>>>(),
            Err(cause) if cause.kind() == io::ErrorKind::NotFound => return Ok(()),
            Err(cause) => Err(cause),
        };
        for entry in listing.map_err(DiscError::io("list", "rows"))? {
            let name = entry.file_name();
            let Some(of) = name.to_str().and_then(parse_tree_name) else { continue };
            let is_kept = kept.contains(&of);
            if let Some(tree) = open.get(&of).and_then(Weak::upgrade) {
                // Discard an open tree only if a newer generation is kept. Otherwise it may have been created
                // after the caller built `kept`.
                let is_outdated = kept.iter().any(|(table, newer)| *table == of.0 && *newer > of.1);
                tree.discarded.store(is_outdated && !is_kept, Ordering::SeqCst);
            } else if !is_kept {
                let shown = tree_name(of.0, of.1);
                remove_tree(&entry.path()).map_err(DiscError::io("remove", &shown))?;
            }
        }
        Ok(())
    }
}

impl fmt::Debug for LsmTrees {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LsmTrees").field("path", &self.path).finish_non_exhaustive()
    }
}

struct LsmTree {
    /// Always `Some`, except during drop.
    tree: Option<AnyTree>,
    path: PathBuf,
    name: String,
    /// Held while writing a batch.
    changing: Mutex<()>,
    /// Held while compacting.
    compacting: Mutex<()>,
    interrupt: Interrupt,
    /// If set, the files are removed when the last reader drops the tree.
    discarded: AtomicBool,
}

impl LsmTree {
    fn tree(&self) -> Result<&AnyTree, DiscError> {
        self.tree.as_ref().ok_or(DiscError::Closed)
    }

    /// Writes a batch, unless its keys and values exceed `room_bytes`.
    fn ingest_within(
        &self,
        changes: &mut dyn Iterator<Item = RowChange>,
        mut room_bytes: u64,
    ) -> Result<(), DiscError> {
        let tree = self.tree()?;
        let _changing = self.changing.lock();
        let first_new = tree.next_table_id();
        let mut too_large = None;
        let written = call_lsm("write", &self.name, || {
            let mut ingestion = tree.ingestion()?;
            for (key, value) in changes {
                if key.len() > MAX_ROW_KEY_BYTES {
                    too_large = Some(key.len());
                    return Ok(());
                }
                let bytes = key.len() + value.as_ref().map_or(0, Vec::len);
                room_bytes = room_bytes.checked_sub(bytes as u64).ok_or_else(nearly_full)?;
                match value {
                    Some(value) => ingestion.write(key, value)?,
                    None => ingestion.write_tombstone(key)?,
                }
            }
            ingestion.finish()
        });
        let written = match too_large {
            Some(bytes) => Err(DiscError::TooLarge { bytes: bytes as u64, limit: MAX_ROW_KEY_BYTES as u64 }),
            None => written,
        };
        if written.is_err() {
            let _compacting = self.compacting.lock();
            self.remove_leftovers(tree, first_new);
        }
        written
    }

    /// Whether enough entries were deleted to justify rewriting the whole tree.
    fn needs_major_compaction(&self) -> bool {
        let entries = self.entries();
        entries.is_compaction_due() && entries.has_space_for_rewrite(self.bytes(), &self.path)
    }

    /// Removes unlisted runs numbered `from` or higher, which a failed write left behind. There must be no
    /// concurrent writer.
    fn remove_leftovers(&self, tree: &AnyTree, from: u64) {
        let version = tree.current_version();
        let named: HashSet<u64> = version.iter_tables().map(lsm_tree::Table::id).collect();
        let Ok(files) = fs::read_dir(self.path.join(RUNS_NAME)) else { return };
        for file in files.flatten() {
            let number = file.file_name().to_str().and_then(|name| name.parse::<u64>().ok());
            if number.is_some_and(|number| number >= from && !named.contains(&number)) {
                // Files that cannot be removed now are removed at the next startup.
                let _ = fs::remove_file(file.path());
            }
        }
    }
}

impl RowTree for LsmTree {
    fn get(&self, key: &[u8]) -> Result<Option<Box<[u8]>>, DiscError> {
        let tree = self.tree()?;
        // The library panics on an overlong key.
        if key.len() > MAX_ROW_KEY_BYTES {
            return Ok(None);
        }
        call_lsm("read", &self.name, || Ok(tree.get(key, NEWEST)?.map(|value| Box::from(&*value))))
    }

    fn walk_all(&self, span: RowSpan<'_>, visit: &mut VisitKey<'_>) -> Result<(), DiscError> {
        let span = span.clamp_to_key_limit();
        if span.is_empty() {
            return Ok(());
        }
        let tree = self.tree()?;
        call_lsm("read", &self.name, || {
            let mut rows = merged(tree, (span.from.map(UserKey::from), span.to.map(UserKey::from)));
            loop {
                let row = if span.reverse { rows.next_back() } else { rows.next() };
                let Some(row) = row.transpose()? else { return Ok(()) };
                let value = (!row.key.is_tombstone()).then_some(&*row.value);
                if !visit(&row.key.user_key, value) {
                    return Ok(());
                }
            }
        })
    }

    fn ingest(&self, changes: &mut dyn Iterator<Item = RowChange>) -> Result<(), DiscError> {
        let free = free_bytes(&self.path);
        self.ingest_within(changes, free - margin_of(free))
    }

    fn compact(&self, ended: &Arc<AtomicBool>) -> Result<(), DiscError> {
        let tree = self.tree()?;
        let compacting = self.compacting.lock();
        self.interrupt.listen(ended);
        let first_new = tree.next_table_id();
        let strategy = Arc::new(Leveled::default().with_table_target_size(RUN_BYTES));
        let has_ended = || ended.load(Ordering::SeqCst) || self.discarded.load(Ordering::SeqCst);
        while !has_ended() {
            let before = tree.current_version().id();
            let done = call_lsm("compact", &self.name, || {
                tree.compact(strategy.clone(), NEWEST)?;
                let is_in_order = tree.current_version().id() == before;
                if is_in_order && self.needs_major_compaction() {
                    tree.major_compact(RUN_BYTES, NEWEST)?;
                }
                Ok(())
            });
            if done.is_err() {
                drop(compacting);
                let _changing = self.changing.lock();
                let _compacting = self.compacting.lock();
                self.remove_leftovers(tree, first_new);
                return if has_ended() { Ok(()) } else { done };
            }
            if tree.current_version().id() == before {
                break;
            }
        }
        Ok(())
    }

    fn backlog(&self) -> u32 {
        u32::try_from(self.tree.as_ref().map_or(0, AbstractTree::l0_run_count)).unwrap_or(u32::MAX)
    }

    fn bytes(&self) -> u64 {
        self.tree.as_ref().map_or(0, AbstractTree::disk_space)
    }

    fn entries(&self) -> Entries {
        let Some(tree) = &self.tree else { return Entries::default() };
        Entries { all: tree.approximate_len() as u64, tombstones: tree.tombstone_count() }
    }
}

impl Drop for LsmTree {
    fn drop(&mut self) {
        self.tree = None;
        if self.discarded.load(Ordering::SeqCst) {
            // Files that cannot be removed now are removed at the next startup.
            let _ = remove_tree(&self.path);
        }
    }
}

impl fmt::Debug for LsmTree {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LsmTree").field("name", &self.name).finish_non_exhaustive()
    }
}

fn tree_name(table: u64, generation: u64) -> String {
    format!("{table}.{generation}")
}

fn parse_tree_name(name: &str) -> Option<(u64, u64)> {
    let (table, generation) = name.split_once('.')?;
    Some((table.parse().ok()?, generation.parse().ok()?))
}

/// Removes a tree. The `current` file goes first, so that a partly removed tree is not taken for a valid one.
fn remove_tree(path: &Path) -> io::Result<()> {
    let absent = |cause: &io::Error| cause.kind() == io::ErrorKind::NotFound;
    match fs::remove_file(path.join(CURRENT_NAME)) {
        Err(cause) if !absent(&cause) => return Err(cause),
        _ => {}
    }
    match fs::remove_dir_all(path) {
        Err(cause) if !absent(&cause) => Err(cause),
        _ => Ok(()),
    }
}

pub(super) fn sync_directory(path: &Path) -> io::Result<()> {
    fs::File::open(path)?.sync_all()
}

/// Verifies the checksum of the list of runs, which the library does not check. Returns the list's file name.
pub(super) fn check_current(path: &Path, name: &str) -> Result<String, DiscError> {
    let read = |file: &str| {
        let mut bytes = Vec::new();
        let opened = fs::File::open(path.join(file)).and_then(|mut file| file.read_to_end(&mut bytes));
        opened.map(|_| bytes).map_err(|cause| {
            let (file, what) =
                (format!("rows/{name}/{file}"), "it lists the data files of a disk-only table".to_owned());
            match cause.kind() {
                io::ErrorKind::NotFound => DiscError::Missing { file, what },
                _ => DiscError::io("read", &file)(cause),
            }
        })
    };
    let current = read(CURRENT_NAME)?;
    let corrupt = |file: &str, what: &str| DiscError::corrupt(&format!("rows/{name}/{file}"), 0, what);
    let fields = current.first_chunk::<CURRENT_LEN>().filter(|_| current.len() == CURRENT_LEN);
    let fields = fields.ok_or_else(|| corrupt(CURRENT_NAME, "it has the wrong length"))?;
    let (mut number, mut checksum) = ([0; 8], [0; 16]);
    number.copy_from_slice(&fields[..8]);
    checksum.copy_from_slice(&fields[8..24]);
    let list = format!("v{}", u64::from_le_bytes(number));
    let found = xxhash_rust::xxh3::xxh3_128(&read(&list)?);
    if fields[24] == 0 && found == u128::from_le_bytes(checksum) {
        Ok(list)
    } else {
        Err(corrupt(&list, "its checksum is wrong"))
    }
}

/// Calls into the library and converts its errors and panics to `DiscError`.
pub(super) fn call_lsm<T>(
    operation: &'static str,
    name: &str,
    work: impl FnOnce() -> lsm_tree::Result<T>,
) -> Result<T, DiscError> {
    let file = format!("rows/{name}");
    match catch_unwind(AssertUnwindSafe(work)) {
        Ok(Ok(done)) => Ok(done),
        Ok(Err(lsm_tree::Error::Io(cause))) if cause.kind() == io::ErrorKind::UnexpectedEof => {
            Err(DiscError::corrupt(&file, 0, format!("a file is too short: {cause}")))
        }
        Ok(Err(lsm_tree::Error::Io(cause))) => Err(DiscError::io(operation, &file)(cause)),
        Ok(Err(cause)) => Err(DiscError::corrupt(&file, 0, cause.to_string())),
        // The library trusts data with valid checksums and panics if it is inconsistent.
        Err(_) => Err(DiscError::corrupt(&file, 0, "its files are inconsistent")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_batch_stops_before_it_fills_the_disk_and_leaves_no_file() {
        let directory = std::env::temp_dir().join(format!("mnemon-lsm-room-{}", std::process::id()));
        let tree = LsmTrees::new(&directory, 1 << 20).load(1, 1).unwrap();
        let batch = || (0..100_u8).map(|key| (vec![key], Some(vec![key; 999])));
        let refused = tree.ingest_within(&mut batch(), 99_999).unwrap_err();
        assert!(refused.is_full(), "{refused}");
        assert_eq!(fs::read_dir(tree.path.join(RUNS_NAME)).unwrap().count(), 0);
        tree.ingest_within(&mut batch(), 100_000).unwrap();
        assert_eq!(tree.entries().all, 100);
        fs::remove_dir_all(directory).unwrap();
    }
}
