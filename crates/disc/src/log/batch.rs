//! The pending batch: encoded frames for the current segment and for any segments to be opened after it.

use std::sync::Arc;

use super::segment::{self, SegmentHeader, segment_name};
use crate::disc::DiscFile;
use crate::identity::NodeId;

/// A preallocated file that will become a segment.
#[derive(Clone, Debug)]
pub(crate) struct Spare {
    pub(crate) name: String,
    pub(crate) file: Arc<dyn DiscFile>,
    /// The file size.
    pub(crate) len: u64,
}

/// A segment that begins in this batch.
#[derive(Debug)]
pub(crate) struct Opening {
    pub(crate) spare: Spare,
    pub(crate) name: String,
    pub(crate) first: u64,
    pub(crate) header: [u8; segment::HEADER],
}

impl Opening {
    /// Turns a spare file into a segment. Also returns the salt for its frames.
    pub(crate) fn new(spare: Spare, first: u64, node: NodeId) -> (Self, u32) {
        let (header, salt) = SegmentHeader { first, node, len: spare.len }.encode();
        (Self { spare, name: segment_name(first), first, header }, salt)
    }
}

/// A contiguous range of bytes in one segment.
#[derive(Debug)]
pub(crate) struct Piece {
    /// The segment to open first, or `None` to write to the current segment.
    pub(crate) opens: Option<Opening>,
    pub(crate) offset: u64,
    pub(crate) bytes: Vec<u8>,
    /// The number of leading bytes that callers have written.
    pub(crate) written: usize,
}

/// The data that the committer writes in one step.
#[derive(Debug, Default)]
pub(crate) struct Batch {
    pub(crate) pieces: Vec<Piece>,
    pub(crate) bytes: u64,
    pub(crate) entries: u64,
    /// An empty buffer kept for reuse.
    pub(crate) spare_buffer: Vec<u8>,
}

impl Batch {
    /// Returns the buffer for appending to the current segment, which ends at `offset`.
    pub(crate) fn tail(&mut self, offset: u64) -> &mut Vec<u8> {
        if self.pieces.is_empty() {
            let bytes = std::mem::take(&mut self.spare_buffer);
            self.pieces.push(Piece { opens: None, offset, bytes, written: 0 });
        }
        let last = self.pieces.len() - 1;
        &mut self.pieces[last].bytes
    }

    /// Directs subsequent bytes to a new segment.
    pub(crate) fn open(&mut self, opening: Opening) {
        let bytes = if self.pieces.is_empty() { std::mem::take(&mut self.spare_buffer) } else { Vec::new() };
        self.pieces.push(Piece { opens: Some(opening), offset: segment::HEADER as u64, bytes, written: 0 });
    }

    /// Makes the committer repeat the writes of callers.
    pub(crate) fn forget_writes(&mut self) {
        self.pieces.iter_mut().for_each(|piece| piece.written = 0);
    }
}
