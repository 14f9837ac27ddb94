//! The records that a log reader returns: entries, and control records (marks) such as truncate and purge.

use std::borrow::Cow;

use super::entry_reader::Location;
use super::frame::{Frame, FrameKind, StreamId};

/// An entry or mark read from the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record<'a> {
    /// The sequence number of the record's first frame.
    pub sequence: u64,
    /// The sequence number of its last frame. Equal to `sequence` unless the entry was split.
    pub last: u64,
    /// The stream that the record belongs to.
    pub stream: StreamId,
    /// Where an [`EntryReader`](super::EntryReader) finds the record.
    pub location: Location,
    /// The record's content.
    pub content: Content<'a>,
}

impl Record<'_> {
    /// Converts the record into one that owns its data.
    #[must_use]
    pub fn into_owned(self) -> Record<'static> {
        let content = match self.content {
            Content::Entry(bytes) => Content::Entry(Cow::Owned(bytes.into_owned())),
            Content::Truncate { from } => Content::Truncate { from },
            Content::Purge { below } => Content::Purge { below },
            Content::Close => Content::Close,
        };
        Record {
            sequence: self.sequence,
            last: self.last,
            stream: self.stream,
            location: self.location,
            content,
        }
    }
}

/// The content of a record.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Content<'a> {
    /// The bytes that were appended.
    Entry(Cow<'a, [u8]>),
    /// Invalidates all entries of the stream from sequence number `from` up to this record.
    Truncate {
        /// The first invalidated sequence number.
        from: u64,
    },
    /// Entries of the stream below this sequence number are no longer needed.
    Purge {
        /// The first sequence number that is still needed.
        below: u64,
    },
    /// The log was closed cleanly here.
    Close,
}

/// Reassembles split entries. An entry without its last part is dropped, because it was never acknowledged.
#[derive(Debug, Default)]
pub(crate) struct Assembler {
    partial: Option<Partial>,
    /// Whether the first frame of any record has been seen. Until then, a continuation frame is skipped,
    /// because its entry may start before the reader's position.
    begun: bool,
}

#[derive(Debug)]
struct Partial {
    sequence: u64,
    stream: StreamId,
    location: Location,
    bytes: Vec<u8>,
}

impl Assembler {
    /// Consumes the next frame. Only the first frame of a segment may follow an unfinished entry, because after a
    /// crash the log continues in a new segment.
    pub(crate) fn feed<'a>(
        &mut self,
        frame: Frame<'a>,
        location: Location,
    ) -> Result<Option<Record<'a>>, &'static str> {
        let header = frame.header;
        let (sequence, stream) = (header.sequence, header.stream);
        if matches!(header.kind, FrameKind::Middle | FrameKind::Last) {
            return self.append_part(frame);
        }
        self.begun = true;
        if self.partial.take().is_some() && !location.leads() {
            return Err("a split log entry is incomplete");
        }
        let content = match header.kind {
            FrameKind::First => {
                self.partial = Some(Partial { sequence, stream, location, bytes: frame.payload.to_vec() });
                return Ok(None);
            }
            FrameKind::Truncate => Content::Truncate { from: argument(frame.payload)? },
            FrameKind::Purge => Content::Purge { below: argument(frame.payload)? },
            FrameKind::Close => Content::Close,
            FrameKind::Whole | FrameKind::Middle | FrameKind::Last => Content::Entry(frame.payload.into()),
        };
        Ok(Some(Record { sequence, last: sequence, stream, location, content }))
    }

    fn append_part<'a>(&mut self, frame: Frame<'a>) -> Result<Option<Record<'a>>, &'static str> {
        let stream = frame.header.stream;
        let Some(partial) = &mut self.partial else {
            return if self.begun { Err("the first part of a split log entry is missing") } else { Ok(None) };
        };
        if partial.stream != stream {
            return Err("the parts of a split log entry have different stream IDs");
        }
        partial.bytes.extend_from_slice(frame.payload);
        if frame.header.kind == FrameKind::Middle {
            return Ok(None);
        }
        let (sequence, last, location) = (partial.sequence, frame.header.sequence, partial.location);
        let bytes = self.partial.take().map(|partial| partial.bytes).unwrap_or_default();
        Ok(Some(Record { sequence, last, stream, location, content: Content::Entry(bytes.into()) }))
    }
}

fn argument(payload: &[u8]) -> Result<u64, &'static str> {
    payload.try_into().map(u64::from_le_bytes).map_err(|_| "a truncate or purge record has an invalid length")
}
