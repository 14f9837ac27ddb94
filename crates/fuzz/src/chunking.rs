//! Ways to split a byte stream into chunks: all at once, byte by byte, unevenly, or as the reader requests.
//!
//! The uneven chunk sizes are derived from the input, so the same input is always split in the same way.

/// How a stream is split into chunks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Chunking {
    AtOnce,
    ByteByByte,
    /// Chunks of 1 to 16 bytes, occasionally up to 256.
    Uneven,
    /// Exactly as many bytes as the reader requested.
    AsRequested,
}

impl Chunking {
    /// All variants, simplest first.
    pub(crate) const ALL: [Self; 4] = [Self::AtOnce, Self::ByteByByte, Self::Uneven, Self::AsRequested];

    /// Returns the chunk sizes for `stream`.
    pub(crate) fn cuts(self, stream: &[u8]) -> ChunkSizes {
        // FNV-1a is enough: different inputs only need to give different chunk sizes.
        let fold = |hash: u64, byte: &u8| (hash ^ u64::from(*byte)).wrapping_mul(0x0000_0100_0000_01B3);
        ChunkSizes { arrival: self, state: stream.iter().fold(0xCBF2_9CE4_8422_2325, fold) }
    }
}

/// A generator of the chunk sizes for one stream.
#[derive(Debug)]
pub(crate) struct ChunkSizes {
    arrival: Chunking,
    state: u64,
}

impl ChunkSizes {
    /// Returns the next chunk size, at least 1. `asked` is the minimum number of bytes that the reader needs.
    pub(crate) fn next(&mut self, asked: usize) -> usize {
        match self.arrival {
            Chunking::AtOnce => usize::MAX,
            Chunking::ByteByByte => 1,
            Chunking::AsRequested => asked.max(1),
            Chunking::Uneven => {
                let step = self.state.wrapping_mul(0x5851_F42D_4C95_7F2D).wrapping_add(0x1405_7B7E_F767_814F);
                self.state = step;
                // Use the high bits, which are the most random in a linear congruential generator.
                let [high, low, ..] = step.to_be_bytes();
                1 + usize::from(if high < 16 { low } else { low % 16 })
            }
        }
    }
}
