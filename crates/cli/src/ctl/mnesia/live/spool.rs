//! A FIFO queue of messages waiting to be applied. It spills from memory to a temporary file.
//!
//! The producer never waits for the consumer.

use std::collections::VecDeque;
use std::fs::{File, OpenOptions, remove_file};
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::path::PathBuf;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// Messages are written to the file in chunks of at least this size.
const SPILL_CHUNK_BYTES: usize = 4 << 20;
/// The size of a message's length prefix.
const LENGTH: usize = size_of::<u64>();

/// The result of waiting for a message.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Next {
    Message(Vec<u8>),
    /// No message is available yet.
    Nothing,
    /// The queue is empty and closed.
    End,
}

#[derive(Default)]
struct State {
    /// The newest messages.
    added: Vec<u8>,
    /// Older messages that were spilled to disk.
    file: Option<Overflow>,
    /// The oldest messages, some of which have been consumed.
    first: Vec<u8>,
    taken: usize,
    added_count: u64,
    taken_count: u64,
    is_closed: bool,
    failure: Option<io::Error>,
}

/// The consuming end of the queue.
#[derive(Default)]
pub(super) struct Spool(Arc<(Mutex<State>, Condvar)>);

/// The producing end of the queue. Dropping it closes the queue.
pub(super) struct Producer(Arc<(Mutex<State>, Condvar)>);

fn locked(state: &Mutex<State>) -> MutexGuard<'_, State> {
    state.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Spool {
    pub(super) fn producer(&self) -> Producer {
        Producer(self.0.clone())
    }

    /// The number of messages added so far.
    pub(super) fn added(&self) -> u64 {
        locked(&self.0.0).added_count
    }

    /// The number of messages consumed so far.
    pub(super) fn taken(&self) -> u64 {
        locked(&self.0.0).taken_count
    }

    /// Takes the next message, waiting up to `wait` for one.
    ///
    /// # Errors
    /// I/O errors of the temporary file.
    pub(super) fn next(&self, wait: Duration) -> io::Result<Next> {
        let (state, added) = &*self.0;
        let is_waiting = |state: &mut State| state.added_count == state.taken_count && !state.is_closed;
        let waited = added.wait_timeout_while(locked(state), wait, is_waiting);
        let (mut state, _) = waited.unwrap_or_else(PoisonError::into_inner);
        state.next()
    }
}

impl Producer {
    pub(super) fn add(&self, message: &[u8]) {
        let mut state = locked(&self.0.0);
        if let Err(cause) = state.add(message) {
            state.failure.get_or_insert(cause);
        }
        self.0.1.notify_one();
    }
}

impl Drop for Producer {
    fn drop(&mut self) {
        locked(&self.0.0).is_closed = true;
        self.0.1.notify_one();
    }
}

impl State {
    fn add(&mut self, message: &[u8]) -> io::Result<()> {
        self.added_count += 1;
        if self.failure.is_some() {
            return Ok(());
        }
        self.added.extend((message.len() as u64).to_le_bytes());
        self.added.extend(message);
        if self.added.len() >= SPILL_CHUNK_BYTES {
            let file = match &mut self.file {
                Some(file) => file,
                none => none.insert(Overflow::new()?),
            };
            file.write(&self.added)?;
            self.added.clear();
        }
        Ok(())
    }

    fn next(&mut self) -> io::Result<Next> {
        if let Some(cause) = self.failure.take() {
            return Err(cause);
        }
        if self.added_count == self.taken_count {
            return Ok(if self.is_closed { Next::End } else { Next::Nothing });
        }
        if self.taken == self.first.len() {
            self.taken = 0;
            self.first.clear();
            let is_read = self.file.as_mut().map_or(Ok(false), |file| file.read(&mut self.first))?;
            if !is_read {
                std::mem::swap(&mut self.first, &mut self.added);
            }
        }
        let rest = self.first.get(self.taken..).unwrap_or_default();
        let message = rest.split_first_chunk::<LENGTH>().and_then(|(length, rest)| {
            rest.get(..usize::try_from(u64::from_le_bytes(*length)).ok()?).map(<[u8]>::to_vec)
        });
        let message = message.ok_or_else(|| io::Error::from(io::ErrorKind::UnexpectedEof))?;
        self.taken += LENGTH + message.len();
        self.taken_count += 1;
        Ok(Next::Message(message))
    }
}

/// A temporary file of chunks.
struct Overflow {
    file: File,
    path: PathBuf,
    /// The lengths of the unread chunks.
    pieces: VecDeque<usize>,
    read_to: u64,
    written_to: u64,
}

impl Overflow {
    fn new() -> io::Result<Self> {
        let place = std::env::temp_dir();
        let mut options = OpenOptions::new();
        options.read(true).write(true).create_new(true);
        std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
        let mut number = 0;
        loop {
            let path = place.join(format!("mnemon-import-{}-{number}", std::process::id()));
            match options.open(&path) {
                Ok(file) => {
                    // Unlink the open file, so that nothing is left behind however the process exits.
                    remove_file(&path)?;
                    return Ok(Self { file, path, pieces: VecDeque::new(), read_to: 0, written_to: 0 });
                }
                Err(cause) if cause.kind() == io::ErrorKind::AlreadyExists => number += 1,
                Err(cause) => {
                    return Err(io::Error::new(cause.kind(), format!("{}: {cause}", path.display())));
                }
            }
        }
    }

    fn write(&mut self, piece: &[u8]) -> io::Result<()> {
        self.file.seek(SeekFrom::Start(self.written_to))?;
        self.file.write_all(piece)?;
        self.written_to += piece.len() as u64;
        self.pieces.push_back(piece.len());
        Ok(())
    }

    /// Reads the next chunk. Returns whether there was one.
    fn read(&mut self, into: &mut Vec<u8>) -> io::Result<bool> {
        let Some(length) = self.pieces.pop_front() else { return Ok(false) };
        self.file.seek(SeekFrom::Start(self.read_to))?;
        into.resize(length, 0);
        self.file.read_exact(into)?;
        self.read_to += length as u64;
        if self.pieces.is_empty() {
            self.file.set_len(0)?;
            (self.read_to, self.written_to) = (0, 0);
        }
        Ok(true)
    }
}

impl Drop for Overflow {
    fn drop(&mut self) {
        if !cfg!(unix) {
            drop(remove_file(&self.path));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn message_order_is_preserved_across_spills() {
        let spool = Spool::default();
        let producer = spool.producer();
        let message = |number: u64| vec![number as u8; 1 + (number as usize * 7_919) % 100_000];
        let (mut added, mut taken) = (0, 0);
        // The backlog grows, then shrinks.
        for (adds, takes) in [(500, 20), (300, 10), (5, 600), (200, 375)] {
            for _ in 0..adds {
                producer.add(&message(added));
                added += 1;
            }
            for _ in 0..takes {
                assert_eq!(spool.next(Duration::ZERO).unwrap(), Next::Message(message(taken)), "{taken}");
                taken += 1;
            }
        }
        assert_eq!((spool.added(), spool.taken()), (added, taken));
        assert_eq!(added, taken);
        assert_eq!(spool.next(Duration::ZERO).unwrap(), Next::Nothing);
        producer.add(b"last");
        drop(producer);
        assert_eq!(spool.next(Duration::ZERO).unwrap(), Next::Message(b"last".to_vec()));
        assert_eq!(spool.next(Duration::MAX).unwrap(), Next::End);
    }
}
