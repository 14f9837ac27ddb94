//! One file of the faulty disk: its visible contents, its durable contents, and the pending changes.

use std::collections::BTreeSet;

/// A sector is written as a whole or not at all.
const SECTOR: usize = 512;

/// The bytes of a file. Trailing zeros are not stored, so preallocated space costs no memory.
#[derive(Clone, Debug, Default)]
pub(super) struct Bytes {
    head: Vec<u8>,
    len: usize,
}

impl Bytes {
    pub(super) fn zeros(len: usize) -> Self {
        Self { head: Vec::new(), len }
    }

    pub(super) fn len(&self) -> usize {
        self.len
    }

    /// Fills as much of `buffer` as the file allows, and returns the number of bytes read.
    pub(super) fn read(&self, offset: usize, buffer: &mut [u8]) -> usize {
        let count = self.len.saturating_sub(offset).min(buffer.len());
        let stored = self.head.get(offset..).unwrap_or(&[]);
        let copied = stored.len().min(count);
        buffer[..copied].copy_from_slice(&stored[..copied]);
        buffer[copied..count].fill(0);
        count
    }

    pub(super) fn to_vec(&self) -> Vec<u8> {
        let mut bytes = self.head.clone();
        bytes.resize(self.len, 0);
        bytes
    }

    fn write(&mut self, offset: usize, bytes: &[u8]) {
        let end = offset + bytes.len();
        if self.head.len() < end {
            self.head.resize(end, 0);
        }
        self.head[offset..end].copy_from_slice(bytes);
        self.len = self.len.max(end);
    }
}

impl From<Vec<u8>> for Bytes {
    fn from(head: Vec<u8>) -> Self {
        Self { len: head.len(), head }
    }
}

/// A change that is not durable yet.
#[derive(Clone, Debug)]
pub(super) enum Change {
    Write { offset: usize, bytes: Vec<u8> },
    Clear { len: usize },
    Cut { len: usize },
}

impl Change {
    fn apply(&self, to: &mut Bytes) {
        match self {
            Self::Write { offset, bytes } => to.write(*offset, bytes),
            Self::Clear { len } => *to = Bytes::zeros(*len),
            Self::Cut { len } => {
                to.head.truncate(*len);
                to.len = *len;
            }
        }
    }

    /// Applies the change as a torn write, keeping the sectors that `coin` picks. Once a write to a sector is
    /// lost, all later writes to it are lost too, because the disk holds the sector as it was at one moment.
    fn apply_torn(&self, to: &mut Bytes, missed: &mut BTreeSet<usize>, coin: &mut dyn FnMut() -> bool) {
        match self {
            Self::Write { offset, bytes } => {
                let mut done = 0;
                while done < bytes.len() {
                    let at = offset + done;
                    let step = (SECTOR - at % SECTOR).min(bytes.len() - done);
                    if !missed.contains(&(at / SECTOR)) && coin() {
                        to.write(at, &bytes[done..done + step]);
                    } else {
                        missed.insert(at / SECTOR);
                    }
                    done += step;
                }
            }
            Self::Clear { .. } | Self::Cut { .. } => {
                if coin() {
                    self.apply(to);
                }
            }
        }
    }
}

/// A file's visible contents, durable contents and unsynced changes.
#[derive(Clone, Debug, Default)]
pub(super) struct Content {
    /// The contents that readers see.
    pub(super) seen: Bytes,
    durable: Bytes,
    pending: Vec<Change>,
}

impl Content {
    /// Creates a file whose contents are already durable.
    pub(super) fn durable(bytes: Bytes) -> Self {
        Self { seen: bytes.clone(), durable: bytes, pending: Vec::new() }
    }

    pub(super) fn change(&mut self, change: Change) {
        change.apply(&mut self.seen);
        self.pending.push(change);
    }

    /// Simulates a write that fails midway by applying only its first half.
    pub(super) fn apply_partially(&mut self, change: &Change) {
        if let Change::Write { offset, bytes } = change {
            let half = bytes[..bytes.len() / 2].to_vec();
            self.change(Change::Write { offset: *offset, bytes: half });
        }
    }

    pub(super) fn sync(&mut self) {
        for change in self.pending.drain(..) {
            change.apply(&mut self.durable);
        }
    }

    /// Simulates a failed sync as on Linux: readers still see the written data, but it never reaches the
    /// disk.
    pub(super) fn forget(&mut self) {
        self.pending.clear();
    }

    /// Returns the contents after a power failure. `keep` decides which unsynced changes survive.
    pub(super) fn after_crash(&self, keep: &mut super::faulty_disc::CrashOutcome) -> Bytes {
        let mut bytes = self.durable.clone();
        let mut missed = BTreeSet::new();
        for change in &self.pending {
            keep.decide(|coin| match coin {
                None => change.apply(&mut bytes),
                Some(coin) => change.apply_torn(&mut bytes, &mut missed, coin),
            });
        }
        bytes
    }
}
