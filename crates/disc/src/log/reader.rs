//! Reads the durable records from a given sequence number while the log is being written.

use std::sync::Arc;

use super::entry_reader::Location;
use super::opening::load;
use super::record::{Assembler, Record};
use super::scan::Scan;
use super::segment::segment_name;
use super::shared::Shared;
use crate::error::DiscError;

/// Returns durable records in order. After reaching the end, it can be called again later for new records.
///
/// Each segment is read in full, and the last segment is reread whenever it has grown. The reader is designed
/// for catching up, not for tailing the log.
#[derive(Debug)]
pub struct Reader {
    shared: Arc<Shared>,
    /// Records below this sequence number are skipped.
    from: u64,
    /// The frame to be read next.
    expected: u64,
    image: Option<LoadedSegment>,
    assembler: Assembler,
}

/// A segment in memory.
#[derive(Debug)]
struct LoadedSegment {
    first: u64,
    bytes: Vec<u8>,
    salt: u32,
    offset: usize,
    /// The log's durable position at the time the segment was read.
    until: u64,
}

impl Reader {
    pub(crate) fn new(shared: Arc<Shared>, from: u64) -> Self {
        Self { shared, from: from.max(1), expected: 0, image: None, assembler: Assembler::default() }
    }

    /// Returns the next durable record, or `None` if there is none yet.
    ///
    /// # Errors
    /// `Purged` when the entries are gone, `Corrupt`, `Io`.
    pub fn next_record(&mut self) -> Result<Option<Record<'static>>, DiscError> {
        loop {
            let durable = self.shared.durable.until();
            if self.expected.max(self.from) >= durable && self.expected >= self.from {
                return Ok(None);
            }
            if self.image.as_ref().is_none_or(|image| self.expected >= image.until) {
                self.load(durable)?;
            }
            match self.step()? {
                Step::Record(record) if record.sequence >= self.from => return Ok(Some(record)),
                Step::Record(_) | Step::Part => {}
                Step::End => self.load(durable)?,
            }
            if self.expected >= durable {
                return Ok(None);
            }
        }
    }

    /// Reads the segment that holds the next frame.
    fn load(&mut self, durable: u64) -> Result<(), DiscError> {
        let wanted = if self.expected == 0 { self.from } else { self.expected };
        let segments = self.shared.state.lock().segments();
        let purged = DiscError::Purged { sequence: wanted };
        let first = segments.into_iter().rev().find(|first| *first <= wanted).ok_or(purged)?;
        if self.expected == 0 {
            self.expected = first;
        }
        // When rereading a segment, resume at the previous offset.
        let again = self.image.as_ref().filter(|image| image.first == first).map(|image| image.offset);
        let (bytes, salt) =
            load(&*self.shared.disc, first, self.shared.node).map_err(|cause| self.purged_or(cause))?;
        let offset = again.unwrap_or(super::segment::HEADER);
        self.image = Some(LoadedSegment { first, bytes, salt, offset, until: durable });
        Ok(())
    }

    fn step(&mut self) -> Result<Step, DiscError> {
        let Some(image) = &mut self.image else {
            return Ok(Step::End);
        };
        let mut scan = Scan::resume(&image.bytes, image.salt, image.offset, self.expected);
        let Some(frame) = scan.next_frame() else {
            let first = image.first;
            let (offset, sequence) = (image.offset as u64, self.expected);
            // A durable entry that is not in this segment must be the first in the next one.
            return if self.shared.state.lock().segments().contains(&sequence) && sequence != first {
                Ok(Step::End)
            } else {
                let what = format!("entry {sequence} is corrupt");
                Err(self.purged_or(DiscError::corrupt(&segment_name(first), offset, what)))
            };
        };
        let fed = self.assembler.feed(frame, Location::new(image.first, image.offset, &frame));
        image.offset = scan.offset();
        self.expected = scan.expected();
        match fed {
            Ok(Some(record)) => Ok(Step::Record(record.into_owned())),
            Ok(None) => Ok(Step::Part),
            Err(what) => Err(DiscError::corrupt(&segment_name(image.first), image.offset as u64, what)),
        }
    }

    /// Reports `Purged` instead of damage if the segment was freed concurrently.
    fn purged_or(&self, cause: DiscError) -> DiscError {
        let sequence = self.expected.max(self.from);
        let oldest = self.shared.state.lock().segments().first().copied();
        if oldest.is_none_or(|oldest| oldest > sequence) { DiscError::Purged { sequence } } else { cause }
    }
}

enum Step {
    Record(Record<'static>),
    /// A part of an entry.
    Part,
    /// The log continues in the next segment.
    End,
}
