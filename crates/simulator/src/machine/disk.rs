//! A machine's disk: a tree of [`FaultyDisc`] directories that can lose power, fill up or become slow.

pub(crate) mod damage;

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Cursor, Read};
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI32, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use mnemon_disc::rows::RowTrees;
use mnemon_disc::testing::{Fate, FaultyDisc, MemoryTrees};
use mnemon_disc::volume::Volume;
use mnemon_disc::{CheckpointRef, DataDirectory, Disc, DiscError, DiscFile, SyncWatch};
use mnemon_store::GroupId;
use parking_lot::Mutex;

use super::fiber;
use crate::cluster::POLL;
use crate::node::{CLUSTER_DIRECTORY, GROUPS_DIRECTORY};
use crate::report::Milestone;

/// The prefixes of the names of log segments. A segment is opened as a spare, and stays open when it is renamed.
const LOG_PREFIXES: [&str; 2] = ["log-", "spare-"];

/// The disk of one machine.
#[derive(Default)]
pub(crate) struct Disk {
    pub(crate) state: Arc<State>,
}

/// The state that the files share with their disk.
#[derive(Debug, Default)]
pub(crate) struct State {
    directories: Mutex<BTreeMap<PathBuf, Directory>>,
    /// The limit on the total size of the files, if there is one. Row trees do not count.
    capacity: Mutex<Option<u64>>,
    /// How long a sync of a log takes, and how long blocking work waits before it starts.
    pub(crate) latency_ms: AtomicU64,
    /// The number of faults that keep the disk full.
    pub(crate) full: Arc<AtomicU64>,
    /// The number of faults that keep the syncs of logs from returning.
    pub(crate) hangs: AtomicI32,
    /// The number of faults that keep the replicas of data groups from being opened.
    pub(crate) slow_loads: AtomicI32,
    /// Whether a write of the current process has failed for lack of space.
    has_refused_write: AtomicBool,
    pending_syncs: SyncWatch,
    /// The number of completed syncs.
    pub(crate) syncs: AtomicU64,
    /// The number of writes to logs.
    pub(crate) log_writes: AtomicU64,
}

impl State {
    fn allocate(&self, bytes: u64) -> io::Result<()> {
        if self.full.load(Relaxed) == 0 && self.free_bytes().is_none_or(|free| free >= bytes) {
            return Ok(());
        }
        self.has_refused_write.store(true, Relaxed);
        Err(io::ErrorKind::StorageFull.into())
    }

    fn free_bytes(&self) -> Option<u64> {
        self.capacity.lock().map(|capacity| capacity.saturating_sub(self.used_bytes()))
    }

    fn used_bytes(&self) -> u64 {
        let size = |files: &FaultyDisc, name: &str| files.open(name).and_then(|file| file.len()).unwrap_or(0);
        let total = |of: &Directory| of.files.names().iter().map(|name| size(&of.files, name)).sum::<u64>();
        self.directories.lock().values().map(total).sum()
    }

    /// Shrinks the disk until it has this much free space. `None` removes the limit.
    pub(crate) fn set_free_bytes(&self, free: Option<u64>) {
        *self.capacity.lock() = free.map(|free| self.used_bytes() + free);
    }

    /// Whether the process that has just ended lacked space. The fault may end between a failed write and the exit.
    pub(crate) fn take_lack_of_space(&self) -> bool {
        self.has_refused_write.swap(false, Relaxed)
            || self.full.load(Relaxed) > 0
            || self.capacity.lock().is_some()
    }

    fn latency(&self) -> Duration {
        Duration::from_millis(self.latency_ms.load(Relaxed))
    }
}

/// Blocks the calling thread while any of these faults is active.
fn block_during(faults: &AtomicI32) {
    while faults.load(Relaxed) > 0 && fiber::is_running() {
        fiber::block_on(pin!(tokio::time::sleep(POLL)));
    }
}

/// A copy of some directories.
pub(crate) struct Image(Vec<(PathBuf, Directory)>);

#[derive(Clone, Debug, Default)]
struct Directory {
    files: FaultyDisc,
    rows: MemoryTrees,
    is_locked: Arc<AtomicBool>,
}

impl Directory {
    /// An independent, unlocked copy.
    fn copy(&self) -> Self {
        Self { files: self.files.restart(Fate::Kept), rows: self.rows.restart(), is_locked: Arc::default() }
    }
}

impl Disk {
    pub(super) fn latency(&self) -> Duration {
        self.state.latency()
    }

    /// Releases the locks of a process that has ended, and forgets its syncs.
    pub(super) fn unlock_all(&self) {
        self.state.pending_syncs.reset();
        self.state.directories.lock().values_mut().for_each(|directory| directory.is_locked = Arc::default());
    }

    /// Applies `fate` to all unsynced writes. No process may be running.
    pub(crate) fn lose_power(&self, fate: Fate) {
        for directory in self.state.directories.lock().values_mut() {
            directory.files = directory.files.restart(fate);
        }
    }

    /// Erases everything. No process may be running.
    pub(crate) fn wipe(&self) {
        self.state.directories.lock().clear();
    }

    /// Copies the directories at and below `path`. No process may be running.
    pub(crate) fn copy(&self, path: &Path) -> Image {
        let directories = self.state.directories.lock();
        let below = directories.iter().filter(|(known, _)| known.starts_with(path));
        Image(below.map(|(known, directory)| (known.clone(), directory.copy())).collect())
    }

    /// Puts copied directories back. No process may be running.
    pub(crate) fn restore(&self, Image(copies): Image) {
        self.state.directories.lock().extend(copies);
    }

    /// The number of files in all directories.
    pub(crate) fn file_count(&self) -> usize {
        self.state.directories.lock().values().map(|of| of.files.list().map_or(0, |names| names.len())).sum()
    }

    /// The data groups that have a directory.
    pub(crate) fn groups(&self) -> BTreeSet<GroupId> {
        let number = |path: &PathBuf| path.strip_prefix(GROUPS_DIRECTORY).ok()?.to_str()?.parse().ok();
        self.state.directories.lock().keys().filter_map(number).map(GroupId).collect()
    }

    /// The size of the main group's latest snapshot, without its rows.
    pub(crate) fn main_snapshot_bytes(&self) -> usize {
        let files = self.directory(Path::new(CLUSTER_DIRECTORY)).copy().files;
        DataDirectory::on(Arc::new(files), || [0; 16]).expect("the directory is intact").manifest().meta.len()
    }

    fn directory(&self, path: &Path) -> Directory {
        self.state.directories.lock().entry(path.to_owned()).or_default().clone()
    }
}

impl Volume for Disk {
    fn open(&self, path: &Path) -> Result<Arc<dyn Disc>, DiscError> {
        if path.starts_with(GROUPS_DIRECTORY) {
            block_during(&self.state.slow_loads);
        }
        let Directory { files, is_locked, .. } = self.directory(path);
        if is_locked.swap(true, Relaxed) {
            return Err(DiscError::Locked(path.to_owned()));
        }
        Ok(Arc::new(OpenDirectory { files, state: self.state.clone(), lock: Some(is_locked).into() }))
    }

    fn open_shared(&self, path: &Path) -> Result<Arc<dyn Disc>, DiscError> {
        let files = self.directory(path).files;
        Ok(Arc::new(OpenDirectory { files, state: self.state.clone(), lock: None.into() }))
    }

    fn row_trees(&self, path: &Path, _: u64) -> Arc<dyn RowTrees> {
        let mut directories = self.state.directories.lock();
        let directory = directories.entry(path.to_owned()).or_default();
        directory.rows = directory.rows.restart();
        directory.rows.set_full_while(self.state.full.clone());
        Arc::new(directory.rows.clone())
    }

    fn read(&self, file: &Path) -> io::Result<Box<dyn Read + Send>> {
        let bytes =
            || self.state.directories.lock().get(file.parent()?)?.files.bytes(file.file_name()?.to_str()?);
        Ok(Box::new(Cursor::new(bytes().ok_or(io::ErrorKind::NotFound)?)))
    }

    fn exists(&self, path: &Path) -> bool {
        self.state.directories.lock().keys().any(|known| known.starts_with(path))
    }

    fn list(&self, path: &Path) -> io::Result<Vec<String>> {
        let name = |known: &PathBuf| Some(known.strip_prefix(path).ok()?.iter().next()?.to_str()?.to_owned());
        Ok(Vec::from_iter(BTreeSet::from_iter(self.state.directories.lock().keys().filter_map(name))))
    }

    fn stalled_for(&self) -> Duration {
        self.state.pending_syncs.stalled_for()
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        if !self.exists(path) {
            return Err(io::ErrorKind::NotFound.into());
        }
        self.state.directories.lock().retain(|known, _| !known.starts_with(path));
        Ok(())
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        if !self.exists(from) {
            return Err(io::ErrorKind::NotFound.into());
        }
        let renamed = |(path, directory): (PathBuf, Directory)| {
            let new = path.strip_prefix(from).map(|rest| to.join(rest));
            (new.unwrap_or(path), directory)
        };
        let mut directories = self.state.directories.lock();
        *directories = std::mem::take(&mut *directories).into_iter().map(renamed).collect();
        Ok(())
    }
}

#[derive(Debug)]
struct OpenDirectory {
    files: FaultyDisc,
    state: Arc<State>,
    lock: Mutex<Option<Arc<AtomicBool>>>,
}

impl OpenDirectory {
    fn wrap(&self, name: &str, file: Arc<dyn DiscFile>) -> Arc<dyn DiscFile> {
        let is_log = LOG_PREFIXES.iter().any(|prefix| name.starts_with(prefix));
        Arc::new(OpenFile { file, state: self.state.clone(), is_log })
    }
}

impl Disc for OpenDirectory {
    fn create(&self, name: &str, len: u64) -> io::Result<Arc<dyn DiscFile>> {
        if len > 0 {
            self.state.allocate(len)?;
        }
        self.files.create(name, len).map(|file| self.wrap(name, file))
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn DiscFile>> {
        self.files.open(name).map(|file| self.wrap(name, file))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        if to.starts_with(&format!("table-{:08x}", CheckpointRef::PATCH >> 32)) {
            Milestone::Patch.reach();
        }
        self.files.rename(from, to)
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.files.remove(name)
    }

    fn list(&self) -> io::Result<Vec<String>> {
        self.files.list()
    }

    fn free_bytes(&self) -> Option<u64> {
        self.state.free_bytes()
    }

    fn release(&self) {
        if let Some(is_locked) = self.lock.lock().take() {
            is_locked.store(false, Relaxed);
        }
    }
}

impl Drop for OpenDirectory {
    fn drop(&mut self) {
        self.release();
    }
}

#[derive(Debug)]
struct OpenFile {
    file: Arc<dyn DiscFile>,
    state: Arc<State>,
    is_log: bool,
}

impl OpenFile {
    fn grow_to(&self, len: u64) -> io::Result<()> {
        match len.saturating_sub(self.file.len()?) {
            0 => Ok(()),
            growth => self.state.allocate(growth),
        }
    }
}

impl DiscFile for OpenFile {
    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }

    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<usize> {
        self.file.read_at(offset, buffer)
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.grow_to(offset + bytes.len() as u64)?;
        self.state.log_writes.fetch_add(self.is_log.into(), Relaxed);
        self.file.write_at(offset, bytes)
    }

    fn clear(&self, len: u64) -> io::Result<()> {
        self.grow_to(len)?;
        self.file.clear(len)
    }

    fn cut(&self, len: u64) -> io::Result<()> {
        self.file.cut(len)
    }

    fn sync(&self) -> io::Result<()> {
        // Other files are synced under locks, where a simulated thread must not wait.
        if self.is_log && fiber::is_running() {
            self.state.pending_syncs.watch(|| {
                let latency = self.state.latency();
                if !latency.is_zero() {
                    fiber::block_on(pin!(tokio::time::sleep(latency)));
                }
                block_during(&self.state.hangs);
            });
        }
        self.state.syncs.fetch_add(1, Relaxed);
        self.file.sync()
    }
}
