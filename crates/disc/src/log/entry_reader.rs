//! Reads entries again by their location, so that recovery need not keep the log in memory.
//!
//! Checksums are verified again. The segments must not have been purged.

use std::borrow::Cow;
use std::sync::Arc;

use super::frame::{Frame, FrameKind, frame_len};
use super::opening::load;
use super::scan::Scan;
use super::segment::{self, SegmentHeader, segment_name};
use crate::disc::{Disc, DiscFile, read_exact};
use crate::error::DiscError;
use crate::identity::NodeId;

/// Entries are fetched with one call if at most this many bytes lie between them.
const MAX_GAP_BYTES: u32 = 4 << 10;
/// The most bytes that one call fetches, unless a single frame is larger.
const MAX_READ_BYTES: u32 = 1 << 20;

/// Where the first frame of a record is stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Location {
    /// The first sequence number of the segment.
    segment: u64,
    start: u32,
    end: u32,
}

impl Location {
    /// The segment, and the start and end within it, for storing many locations compactly.
    #[must_use]
    pub fn into_parts(self) -> (u64, u32, u32) {
        (self.segment, self.start, self.end)
    }

    /// The inverse of [`into_parts`](Self::into_parts).
    #[must_use]
    pub fn from_parts(segment: u64, start: u32, end: u32) -> Self {
        Self { segment, start, end }
    }

    pub(crate) fn new(segment: u64, offset: usize, frame: &Frame<'_>) -> Self {
        let narrow = |offset: usize| u32::try_from(offset).expect("a segment has at most 1 GiB");
        Self { segment, start: narrow(offset), end: narrow(offset + frame_len(frame.payload.len())) }
    }

    /// Whether the frame is the first of its segment.
    pub(crate) fn leads(self) -> bool {
        self.start as usize == segment::HEADER
    }
}

/// Reads the entries of a directory's log.
#[derive(Debug)]
pub struct EntryReader {
    disc: Arc<dyn Disc>,
    node: NodeId,
    window: Option<Window>,
}

/// An open segment, and the part of it that was read last.
#[derive(Debug)]
struct Window {
    segment: u64,
    file: Arc<dyn DiscFile>,
    salt: u32,
    start: u32,
    bytes: Vec<u8>,
}

impl EntryReader {
    /// A reader of the log that `node` has written to `disc`.
    #[must_use]
    pub fn new(disc: Arc<dyn Disc>, node: NodeId) -> Self {
        Self { disc, node, window: None }
    }

    /// Returns the entry at a location. `upcoming` lists the locations that are read next, of which the nearest are
    /// fetched with it.
    ///
    /// # Errors
    /// `Corrupt`, `Io`.
    pub fn read(
        &mut self,
        at: Location,
        upcoming: impl Iterator<Item = Location>,
    ) -> Result<Cow<'_, [u8]>, DiscError> {
        let window = match self.window.take().filter(|window| window.segment == at.segment) {
            Some(window) => window,
            None => Window::open(&*self.disc, self.node, at.segment)?,
        };
        let window = self.window.insert(window);
        if window.frame_bytes(at).is_none() {
            window.fetch(at, upcoming)?;
        }
        let frame = window.frame_bytes(at).and_then(|bytes| Frame::decode(bytes, window.salt));
        let Frame { mut header, payload } = frame.ok_or_else(|| changed(at.segment, at.start as usize))?;
        let mut entry = Cow::Borrowed(payload);
        // Each further part of a split entry begins a segment.
        while matches!(header.kind, FrameKind::First | FrameKind::Middle) {
            let first = header.sequence + 1;
            let (bytes, salt) = load(&*self.disc, first, self.node)?;
            let part = Scan::new(&bytes, salt, first).next_frame();
            let part = part.ok_or_else(|| changed(first, segment::HEADER))?;
            entry.to_mut().extend_from_slice(part.payload);
            header = part.header;
        }
        Ok(entry)
    }
}

impl Window {
    fn open(disc: &dyn Disc, node: NodeId, segment: u64) -> Result<Self, DiscError> {
        let name = segment_name(segment);
        let file = disc.open(&name).map_err(DiscError::io("open", &name))?;
        let mut header = [0; segment::HEADER];
        read_exact(&*file, 0, &mut header).map_err(DiscError::io("read", &name))?;
        let (_, salt) = SegmentHeader::decode(&header, &name, node)?;
        Ok(Self { segment, file, salt, start: 0, bytes: Vec::new() })
    }

    fn frame_bytes(&self, at: Location) -> Option<&[u8]> {
        self.bytes.get(at.start.checked_sub(self.start)? as usize..(at.end - self.start) as usize)
    }

    fn fetch(&mut self, at: Location, upcoming: impl Iterator<Item = Location>) -> Result<(), DiscError> {
        let mut end = at.end;
        for next in upcoming {
            let is_near = next.segment == at.segment && (end..=end + MAX_GAP_BYTES).contains(&next.start);
            if !is_near || next.end - at.start > MAX_READ_BYTES {
                break;
            }
            end = next.end;
        }
        self.start = at.start;
        self.bytes.resize((end - at.start) as usize, 0);
        read_exact(&*self.file, u64::from(at.start), &mut self.bytes).map_err(|cause| {
            self.bytes.clear();
            DiscError::io("read", &segment_name(self.segment))(cause)
        })
    }
}

fn changed(segment: u64, offset: usize) -> DiscError {
    DiscError::corrupt(&segment_name(segment), offset as u64, "an entry has changed since the log was opened")
}
