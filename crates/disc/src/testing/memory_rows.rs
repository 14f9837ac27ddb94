//! In-memory row trees with fault injection.

use std::collections::{BTreeMap, HashMap};
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::{Condvar, Mutex};

use crate::error::DiscError;
use crate::rows::{Entries, RowChange, RowSpan, RowTree, RowTrees, VisitKey};

/// The rows of one tree. A value of `None` is a tombstone.
type Rows = Arc<Mutex<BTreeMap<Vec<u8>, Option<Vec<u8>>>>>;

/// In-memory trees that treat ingested data as durable. Clones refer to the same trees.
#[derive(Clone, Debug, Default)]
pub struct MemoryTrees(Arc<Mutex<State>>, Arc<ScanGate>);

/// A gate for pausing scans.
#[derive(Debug, Default)]
struct ScanGate {
    /// Whether scans are paused, and how many are waiting.
    held: Mutex<(bool, usize)>,
    changed: Condvar,
}

impl ScanGate {
    fn pass(&self) {
        let mut held = self.held.lock();
        held.1 += 1;
        self.changed.notify_all();
        self.changed.wait_while(&mut held, |held| held.0);
        held.1 -= 1;
    }
}

#[derive(Debug, Default)]
struct State {
    trees: HashMap<(u64, u64), Rows>,
    fail_reads: Option<io::ErrorKind>,
    fail_writes: Option<io::ErrorKind>,
    /// The disk is full while this is positive.
    full: Arc<AtomicU64>,
    damaged: bool,
    fixed_backlog: Option<u32>,
    ingested: u64,
    compacted: u64,
    walked: u64,
    /// The number of trees created, batches written and trees removed.
    steps: u64,
    /// All changes fail from this step onward.
    stop_at: Option<u64>,
}

impl MemoryTrees {
    /// Makes all later reads fail with `kind`. `None` clears the fault.
    pub fn fail_reads(&self, kind: Option<io::ErrorKind>) {
        self.0.lock().fail_reads = kind;
    }

    /// Makes all later writes fail with `kind`. `None` clears the fault.
    pub fn fail_writes(&self, kind: Option<io::ErrorKind>) {
        self.0.lock().fail_writes = kind;
    }

    /// Simulates a full disk whenever `faults` is positive. Trees can then be read and removed, but not written.
    pub fn set_full_while(&self, faults: Arc<AtomicU64>) {
        self.0.lock().full = faults;
    }

    /// Makes all later reads report corruption.
    pub fn damage(&self) {
        self.0.lock().damaged = true;
    }

    /// Makes every tree report this backlog, as if a compaction were running at the pace of the writes.
    pub fn fix_backlog(&self, batches: u32) {
        self.0.lock().fixed_backlog = Some(batches);
    }

    /// Pauses or resumes scans. A paused scan waits before it reads anything.
    pub fn hold_walks(&self, held: bool) {
        self.1.held.lock().0 = held;
        self.1.changed.notify_all();
    }

    /// Waits until a scan is paused. Returns `false` on timeout.
    #[must_use]
    pub fn wait_for_walk(&self, within: Duration) -> bool {
        let mut held = self.1.held.lock();
        !self.1.changed.wait_while_for(&mut held, |held| held.1 == 0, within).timed_out()
    }

    /// Simulates a power failure before this step, as counted by [`MemoryTrees::steps`]. From then on, every
    /// change fails and has no effect.
    pub fn stop_at(&self, step: u64) {
        self.0.lock().stop_at = Some(step);
    }

    /// Returns the number of changes so far: trees created, batches written and trees removed.
    #[must_use]
    pub fn steps(&self) -> u64 {
        self.0.lock().steps
    }

    /// Returns the number of batches written.
    #[must_use]
    pub fn ingested(&self) -> u64 {
        self.0.lock().ingested
    }

    /// Returns the number of compactions.
    #[must_use]
    pub fn compacted(&self) -> u64 {
        self.0.lock().compacted
    }

    /// Returns the number of entries that scans have visited, including tombstones.
    #[must_use]
    pub fn walked(&self) -> u64 {
        self.0.lock().walked
    }

    /// Returns the trees in the state that a power failure now would leave.
    #[must_use]
    pub fn restart(&self) -> Self {
        let copy = |rows: &Rows| Arc::new(Mutex::new(rows.lock().clone()));
        let trees = self.0.lock().trees.iter().map(|(of, rows)| (*of, copy(rows))).collect();
        Self(Arc::new(Mutex::new(State { trees, ..State::default() })), Arc::default())
    }

    /// Returns the table and generation of each existing tree.
    #[must_use]
    pub fn names(&self) -> Vec<(u64, u64)> {
        let mut names: Vec<_> = self.0.lock().trees.keys().copied().collect();
        names.sort_unstable();
        names
    }

    fn rows(&self, table: u64, generation: u64) -> Result<Rows, DiscError> {
        let Some(rows) = self.0.lock().trees.get(&(table, generation)).cloned() else {
            let what = "the simulated disk has no such tree".to_owned();
            return Err(DiscError::Missing { file: format!("rows/{table}.{generation}"), what });
        };
        Ok(rows)
    }
}

impl RowTrees for MemoryTrees {
    fn create(&self, table: u64, generation: u64) -> Result<Arc<dyn RowTree>, DiscError> {
        let mut state = self.0.lock();
        state.check_growth()?;
        let rows = Rows::default();
        state.trees.insert((table, generation), rows.clone());
        Ok(Arc::new(MemoryTree { rows, trees: self.clone(), backlog: AtomicU32::new(0) }))
    }

    fn open(&self, table: u64, generation: u64) -> Result<Arc<dyn RowTree>, DiscError> {
        Ok(Arc::new(MemoryTree {
            rows: self.rows(table, generation)?,
            trees: self.clone(),
            backlog: AtomicU32::new(0),
        }))
    }

    fn copy(&self, table: u64, from: u64, to: u64) -> Result<(), DiscError> {
        let rows = self.rows(table, from)?.lock().clone();
        let mut state = self.0.lock();
        state.check_growth()?;
        state.trees.insert((table, to), Arc::new(Mutex::new(rows)));
        Ok(())
    }

    fn retain(&self, kept: &[(u64, u64)]) -> Result<(), DiscError> {
        let mut state = self.0.lock();
        if state.trees.keys().any(|of| !kept.contains(of)) {
            state.check_write()?;
            state.trees.retain(|of, _| kept.contains(of));
        }
        Ok(())
    }
}

impl State {
    fn check_growth(&mut self) -> Result<(), DiscError> {
        if self.full.load(Ordering::Relaxed) > 0 {
            return Err(DiscError::io("write", "rows")(io::ErrorKind::StorageFull.into()));
        }
        self.check_write()
    }

    fn check_write(&mut self) -> Result<(), DiscError> {
        if self.stop_at.is_some_and(|stop| self.steps >= stop) {
            return Err(DiscError::io("write", "rows")(io::ErrorKind::Other.into()));
        }
        self.steps += 1;
        self.fail_writes.map_or(Ok(()), |kind| Err(DiscError::io("write", "rows")(kind.into())))
    }

    fn check_read(&self) -> Result<(), DiscError> {
        if self.damaged {
            return Err(DiscError::corrupt("rows", 0, "damage injected by a test"));
        }
        self.fail_reads.map_or(Ok(()), |kind| Err(DiscError::io("read", "rows")(kind.into())))
    }
}

#[derive(Debug)]
struct MemoryTree {
    rows: Rows,
    trees: MemoryTrees,
    backlog: AtomicU32,
}

impl RowTree for MemoryTree {
    fn get(&self, key: &[u8]) -> Result<Option<Box<[u8]>>, DiscError> {
        self.trees.0.lock().check_read()?;
        Ok(self.rows.lock().get(key).and_then(Option::as_deref).map(Box::from))
    }

    fn walk_all(&self, span: RowSpan<'_>, visit: &mut VisitKey<'_>) -> Result<(), DiscError> {
        self.trees.1.pass();
        self.trees.0.lock().check_read()?;
        if span.is_empty() {
            return Ok(());
        }
        let mut walked = 0;
        let rows = self.rows.lock();
        let mut range = rows.range::<[u8], _>((span.from, span.to));
        while let Some((key, value)) = if span.reverse { range.next_back() } else { range.next() } {
            walked += 1;
            if !visit(key, value.as_deref()) {
                break;
            }
        }
        // Release `rows` first to avoid a deadlock with `restart`, which takes the two locks in the opposite
        // order.
        drop(rows);
        self.trees.0.lock().walked += walked;
        Ok(())
    }

    fn ingest(&self, changes: &mut dyn Iterator<Item = RowChange>) -> Result<(), DiscError> {
        let changes: Vec<RowChange> = changes.collect();
        let ascending = changes.windows(2).all(|pair| pair[0].0 < pair[1].0);
        assert!(ascending, "a batch must be sorted by key");
        {
            let mut state = self.trees.0.lock();
            state.check_growth()?;
            state.ingested += 1;
        }
        self.rows.lock().extend(changes);
        self.backlog.fetch_add(1, Ordering::Relaxed);
        Ok(())
    }

    fn compact(&self, _: &Arc<AtomicBool>) -> Result<(), DiscError> {
        self.trees.0.lock().check_read()?;
        self.rows.lock().retain(|_, value| value.is_some());
        self.backlog.store(0, Ordering::Relaxed);
        self.trees.0.lock().compacted += 1;
        Ok(())
    }

    fn backlog(&self) -> u32 {
        self.trees.0.lock().fixed_backlog.unwrap_or_else(|| self.backlog.load(Ordering::Relaxed))
    }

    fn bytes(&self) -> u64 {
        let rows = self.rows.lock();
        rows.iter().map(|(key, value)| (key.len() + value.as_ref().map_or(0, Vec::len)) as u64).sum()
    }

    fn entries(&self) -> Entries {
        let rows = self.rows.lock();
        let tombstones = rows.values().filter(|value| value.is_none()).count();
        Entries { all: rows.len() as u64, tombstones: tombstones as u64 }
    }
}
