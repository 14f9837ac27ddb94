//! Checkpoint files: all entries of one table as of one commit. A checkpoint is written once and read in
//! full, optionally in parallel.
//!
//! Invariants: a file that has its final name is complete and durable, and every byte is covered by a
//! checksum that is verified before the byte is used. The writer defines the meaning and order of entries,
//! and whether duplicates may occur. An entry that is written in pieces spans one block for each piece.
//!
//! ```
//! use mnemon_disc::checkpoint::{Checkpoint, CheckpointHeader, CheckpointOptions, CheckpointWriter};
//! use mnemon_disc::{testing::FaultyDisc, NodeId};
//! use std::sync::Arc;
//!
//! let disc = Arc::new(FaultyDisc::new());
//! let node = NodeId([7; 16]);
//! let header = CheckpointHeader { table: 3, clock: 12, node, meta: b"schema".to_vec() };
//! let mut writer = CheckpointWriter::create(disc.clone(), &header, CheckpointOptions::default())?;
//! for number in 0..1000_u32 {
//!     writer.push(&number.to_le_bytes())?;
//! }
//! let written = writer.finish()?;
//! assert_eq!(written.entries, 1000);
//!
//! let checkpoint = Checkpoint::open(&*disc, &written.file, node)?;
//! let mut count = 0;
//! for block in 0..checkpoint.blocks() {
//!     // Each block may be read by another thread.
//!     count += checkpoint.read_block(block)?.entries().count();
//! }
//! assert_eq!(count, 1000);
//! # Ok::<(), mnemon_disc::DiscError>(())
//! ```

mod entry;
mod format;
mod reader;
mod writer;

pub use entry::Entry;
pub use format::{CHECKPOINT_FORMAT, checkpoint_name, parse_checkpoint_name};
pub use reader::{Block, Checkpoint, Entries};
pub use writer::{CheckpointWriter, Written};

use crate::identity::NodeId;

/// Maximum length of `meta`.
pub const MAX_META_BYTES: usize = 1 << 20;

/// Maximum length of an entry that is not written in pieces, and of a piece.
pub const MAX_ENTRY_BYTES: usize = 1 << 30;

/// Identifies a checkpoint.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CheckpointHeader {
    /// The table ID.
    pub table: u64,
    /// The commit clock. The checkpoint contains all commits up to this clock. Later commits are absent or
    /// partly included, as defined by the writer.
    pub clock: u64,
    /// The node that wrote the checkpoint.
    pub node: NodeId,
    /// Caller-defined metadata, such as a schema. At most [`MAX_META_BYTES`].
    pub meta: Vec<u8>,
}

/// Options for writing a checkpoint.
#[derive(Clone, Debug)]
pub struct CheckpointOptions {
    /// Size of a block's entries before compression and checksumming. Larger blocks compress better; smaller
    /// blocks are distributed more evenly over threads. Default 128 KiB; 1 KiB to 64 MiB. A larger entry gets
    /// a separate block.
    pub block_bytes: usize,
    /// Whether to compress blocks with LZ4. A block that does not shrink is stored uncompressed. Default:
    /// true.
    pub compress: bool,
    /// Number of bytes written between syncs. Without periodic syncs, the operating system writes back a
    /// large amount at once, which stalls the log's syncs. Default 4 MiB.
    pub sync_every_bytes: u64,
}

impl Default for CheckpointOptions {
    fn default() -> Self {
        Self { block_bytes: 128 << 10, compress: true, sync_every_bytes: 4 << 20 }
    }
}
