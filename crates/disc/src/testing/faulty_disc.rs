//! The faulty disk: in-memory files, a step counter, and faults injected at chosen steps.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use parking_lot::Mutex;

use super::faulty_file::{Bytes, Change, Content};
use crate::disc::{Disc, DiscFile};

/// The effect of a power failure on unsynced changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    /// All of them are lost.
    Lost,
    /// All of them survive.
    Kept,
    /// Some sectors of some changes survive, chosen by this seed.
    Torn(u64),
}

/// A fault to inject at a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// A power failure. This call and all later calls fail until [`FaultyDisc::restart`].
    Stop,
    /// This call fails with the given error kind, and later calls succeed. A failed write is partly applied,
    /// and a failed sync discards the data that it should have written.
    Error(io::ErrorKind),
}

/// An in-memory disk with fault injection. Clones refer to the same disk.
///
/// ```
/// use mnemon_disc::testing::{Fate, Fault, FaultyDisc};
/// use mnemon_disc::Disc;
///
/// let disc = FaultyDisc::new();
/// let file = disc.create("a", 0)?;
/// file.write_at(0, b"synced")?;
/// file.sync()?;
/// file.write_at(6, b", not synced")?;
/// disc.fail_at(disc.steps(), Fault::Stop);
/// assert!(file.sync().is_err());
/// assert_eq!(disc.restart(Fate::Lost).bytes("a").as_deref(), Some(&b"synced"[..]));
/// assert_eq!(disc.restart(Fate::Kept).bytes("a").as_deref(), Some(&b"synced, not synced"[..]));
/// # Ok::<(), std::io::Error>(())
/// ```
#[derive(Clone, Debug, Default)]
pub struct FaultyDisc(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    files: BTreeMap<String, Arc<Mutex<Content>>>,
    steps: u64,
    grown_bytes: u64,
    faults: BTreeMap<u64, Fault>,
    stopped: bool,
    /// The directory change that was in progress when the power failed.
    interrupted_change: Option<DirectoryChange>,
    capacity: Option<u64>,
}

/// A change to the directory. A new file is zero-filled and durable before the call returns.
#[derive(Clone, Debug)]
enum DirectoryChange {
    Create(String, usize),
    Rename(String, String),
    Remove(String),
}

/// Whether a call proceeds or fails.
enum StepOutcome {
    Go,
    Fail(io::Error),
}

impl FaultyDisc {
    /// Creates an empty disk without faults.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Returns the number of steps so far. A step is a mutating call.
    #[must_use]
    pub fn steps(&self) -> u64 {
        self.0.lock().steps
    }

    /// Returns the bytes by which files have grown so far, including files that were removed since.
    #[must_use]
    pub fn grown_bytes(&self) -> u64 {
        self.0.lock().grown_bytes
    }

    /// Injects `fault` at step number `step`, counted from 0.
    pub fn fail_at(&self, step: u64, fault: Fault) {
        self.0.lock().faults.insert(step, fault);
    }

    /// Whether the power has failed.
    #[must_use]
    pub fn is_stopped(&self) -> bool {
        self.0.lock().stopped
    }

    /// Limits the total size of all files. A call that would exceed it fails with `StorageFull`. `None`
    /// removes the limit.
    pub fn set_capacity(&self, bytes: Option<u64>) {
        self.0.lock().capacity = bytes;
    }

    /// Returns a new disk, without faults, in the state that a power failure now would leave. `self` is
    /// unchanged.
    #[must_use]
    pub fn restart(&self, fate: Fate) -> Self {
        let state = self.0.lock();
        let mut keep = CrashOutcome::new(fate);
        let mut files: BTreeMap<String, Bytes> = state
            .files
            .iter()
            .map(|(name, content)| (name.clone(), content.lock().after_crash(&mut keep)))
            .collect();
        let done = match fate {
            Fate::Lost => false,
            Fate::Kept => true,
            Fate::Torn(_) => keep.coin(),
        };
        if let (Some(naming), true) = (&state.interrupted_change, done) {
            match naming {
                DirectoryChange::Create(name, len) => drop(files.insert(name.clone(), Bytes::zeros(*len))),
                DirectoryChange::Remove(name) => drop(files.remove(name)),
                DirectoryChange::Rename(from, to) => {
                    if let Some(bytes) = files.remove(from) {
                        files.insert(to.clone(), bytes);
                    }
                }
            }
        }
        let disc = Self::new();
        for (name, bytes) in files {
            disc.store(&name, bytes);
        }
        disc
    }

    /// Stores a durable file, bypassing fault injection.
    pub fn put(&self, name: &str, bytes: Vec<u8>) {
        self.store(name, bytes.into());
    }

    fn store(&self, name: &str, bytes: Bytes) {
        let content = Arc::new(Mutex::new(Content::durable(bytes)));
        self.0.lock().files.insert(name.to_owned(), content);
    }

    /// Returns the contents of a file as readers see them.
    #[must_use]
    pub fn bytes(&self, name: &str) -> Option<Vec<u8>> {
        let content = self.0.lock().files.get(name)?.clone();
        let seen = content.lock().seen.to_vec();
        Some(seen)
    }

    /// Returns the sorted names of all files.
    #[must_use]
    pub fn names(&self) -> Vec<String> {
        self.0.lock().files.keys().cloned().collect()
    }

    /// Returns a new disk, without faults, with the same files as readers see them.
    #[must_use]
    pub fn copy(&self) -> Self {
        let disc = Self::new();
        for name in self.names() {
            disc.put(&name, self.bytes(&name).unwrap_or_default());
        }
        disc
    }

    /// Counts a step. `grows` is the number of bytes that it adds to the files.
    fn step(&self, naming: Option<DirectoryChange>, grows: u64) -> StepOutcome {
        let mut state = self.0.lock();
        if state.stopped {
            return StepOutcome::Fail(stopped());
        }
        let step = state.steps;
        state.steps += 1;
        match state.faults.remove(&step) {
            Some(Fault::Stop) => {
                state.stopped = true;
                state.interrupted_change = naming;
                StepOutcome::Fail(stopped())
            }
            Some(Fault::Error(kind)) => StepOutcome::Fail(io::Error::new(kind, "injected")),
            None if grows > 0 && state.capacity.is_some_and(|capacity| state.used() + grows > capacity) => {
                StepOutcome::Fail(io::Error::new(io::ErrorKind::StorageFull, "the simulated disk is full"))
            }
            None => {
                state.grown_bytes += grows;
                StepOutcome::Go
            }
        }
    }
}

fn stopped() -> io::Error {
    io::Error::other("simulated power failure")
}

fn missing() -> io::Error {
    io::ErrorKind::NotFound.into()
}

impl State {
    fn used(&self) -> u64 {
        self.files.values().map(|content| content.lock().seen.len() as u64).sum()
    }
}

impl Disc for FaultyDisc {
    fn free_bytes(&self) -> Option<u64> {
        let state = self.0.lock();
        state.capacity.map(|capacity| capacity.saturating_sub(state.used()))
    }

    fn create(&self, name: &str, len: u64) -> io::Result<Arc<dyn DiscFile>> {
        let size = usize::try_from(len).map_err(|_| io::Error::from(io::ErrorKind::StorageFull))?;
        if let StepOutcome::Fail(cause) = self.step(Some(DirectoryChange::Create(name.to_owned(), size)), len)
        {
            return Err(cause);
        }
        self.store(name, Bytes::zeros(size));
        self.open(name)
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn DiscFile>> {
        let state = self.0.lock();
        if state.stopped {
            return Err(stopped());
        }
        let content = state.files.get(name).cloned().ok_or_else(missing)?;
        Ok(Arc::new(FaultyFile { disc: self.clone(), content }))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        if let StepOutcome::Fail(cause) =
            self.step(Some(DirectoryChange::Rename(from.to_owned(), to.to_owned())), 0)
        {
            return Err(cause);
        }
        let mut state = self.0.lock();
        let content = state.files.remove(from).ok_or_else(missing)?;
        state.files.insert(to.to_owned(), content);
        Ok(())
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        if let StepOutcome::Fail(cause) = self.step(Some(DirectoryChange::Remove(name.to_owned())), 0) {
            return Err(cause);
        }
        self.0.lock().files.remove(name).map(drop).ok_or_else(missing)
    }

    fn list(&self) -> io::Result<Vec<String>> {
        if self.is_stopped() { Err(stopped()) } else { Ok(self.names()) }
    }
}

#[derive(Debug)]
struct FaultyFile {
    disc: FaultyDisc,
    content: Arc<Mutex<Content>>,
}

impl FaultyFile {
    fn change(&self, change: Change, len_after: usize) -> io::Result<()> {
        let grows = len_after.saturating_sub(self.content.lock().seen.len()) as u64;
        match self.disc.step(None, grows) {
            StepOutcome::Go => {
                self.content.lock().change(change);
                Ok(())
            }
            StepOutcome::Fail(cause) => {
                // On a power failure the change is in flight, and the `Fate` decides whether it survives.
                if self.disc.is_stopped() {
                    self.content.lock().change(change);
                } else if cause.kind() != io::ErrorKind::StorageFull {
                    self.content.lock().apply_partially(&change);
                }
                Err(cause)
            }
        }
    }
}

impl DiscFile for FaultyFile {
    fn len(&self) -> io::Result<u64> {
        Ok(self.content.lock().seen.len() as u64)
    }

    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<usize> {
        if self.disc.is_stopped() {
            return Err(stopped());
        }
        Ok(self.content.lock().seen.read(usize::try_from(offset).unwrap_or(usize::MAX), buffer))
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        if self.disc.is_stopped() {
            return Err(stopped());
        }
        let offset = usize::try_from(offset).map_err(|_| io::Error::from(io::ErrorKind::StorageFull))?;
        self.change(Change::Write { offset, bytes: bytes.to_vec() }, offset + bytes.len())
    }

    fn clear(&self, len: u64) -> io::Result<()> {
        if self.disc.is_stopped() {
            return Err(stopped());
        }
        let len = usize::try_from(len).map_err(|_| io::Error::from(io::ErrorKind::StorageFull))?;
        self.change(Change::Clear { len }, len)
    }

    fn cut(&self, len: u64) -> io::Result<()> {
        if self.disc.is_stopped() {
            return Err(stopped());
        }
        let len = usize::try_from(len).map_err(|_| io::Error::from(io::ErrorKind::StorageFull))?;
        self.change(Change::Cut { len }, len)
    }

    fn sync(&self) -> io::Result<()> {
        match self.disc.step(None, 0) {
            StepOutcome::Go => {
                self.content.lock().sync();
                Ok(())
            }
            StepOutcome::Fail(cause) => {
                if !self.disc.is_stopped() {
                    self.content.lock().forget();
                }
                Err(cause)
            }
        }
    }
}

/// Decides which changes survive a power failure.
#[derive(Debug)]
pub(super) struct CrashOutcome {
    fate: Fate,
    random: u64,
}

impl CrashOutcome {
    fn new(fate: Fate) -> Self {
        let seed = if let Fate::Torn(seed) = fate { seed } else { 0 };
        Self { fate, random: seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) ^ 0x2545_f491_4f6c_dd1d }
    }

    fn coin(&mut self) -> bool {
        // xorshift64*: good enough for picking sectors, and reproducible from a seed.
        self.random ^= self.random >> 12;
        self.random ^= self.random << 25;
        self.random ^= self.random >> 27;
        self.random.wrapping_mul(0x2545_f491_4f6c_dd1d) >> 63 == 1
    }

    /// Decides the fate of one unsynced change. `keep` is not called if the change is lost. It receives
    /// `None` if the whole change survives, or a coin-flip function that picks the surviving parts.
    pub(super) fn decide(&mut self, keep: impl FnOnce(Option<&mut dyn FnMut() -> bool>)) {
        match self.fate {
            Fate::Lost => {}
            Fate::Kept => keep(None),
            Fate::Torn(_) => keep(Some(&mut || self.coin())),
        }
    }
}
