//! The checksum of files and values: Redis's CRC-64.

use crc::{CRC_64_REDIS, Crc, Digest, Table};

type Tables = Table<16>;

static CRC: Crc<u64, Tables> = Crc::<u64, Tables>::new(&CRC_64_REDIS);

/// The checksum of some bytes.
pub(crate) fn of(bytes: &[u8]) -> u64 {
    CRC.checksum(bytes)
}

/// Returns an incremental checksum.
pub(crate) fn incremental() -> Digest<'static, u64, Tables> {
    CRC.digest()
}
