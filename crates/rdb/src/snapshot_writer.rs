//! Writes RDB files one value at a time, in the encodings of `DUMP`.

use std::io::{self, Write};

use mnemon_store::Value;

use crate::checksum;
use crate::packing::{put_number, put_string};
use crate::snapshot::opcode;
use crate::writing::{dump_collection, dump_string};

/// The format of Redis 7.0, which later versions and Valkey also load.
const HEADER: &[u8] = b"REDIS0010";
/// The size of the version and checksum at the end of a `DUMP` payload.
const TRAILER_BYTES: usize = 10;

/// A streaming writer for an RDB file. The file is complete only after [`SnapshotWriter::finish`].
pub struct SnapshotWriter<W> {
    out: W,
    sum: crc::Digest<'static, u64, crc::Table<16>>,
    database: Option<u64>,
}

impl<W: Write> SnapshotWriter<W> {
    /// Writes the file header.
    ///
    /// # Errors
    /// If `out` fails.
    pub fn new(out: W) -> io::Result<Self> {
        let mut writer = Self { out, sum: checksum::incremental(), database: None };
        writer.put(HEADER)?;
        Ok(writer)
    }

    /// Appends a key. The caller must not repeat a key within a database, because Redis rejects such a file.
    ///
    /// # Errors
    /// If the output fails, or Redis has no type for the value.
    pub fn push(
        &mut self,
        database: u64,
        key: &[u8],
        value: Value<'_>,
        expires_at_ms: Option<u64>,
    ) -> io::Result<()> {
        let payload = match value {
            Value::Bytes(string) => dump_string(string),
            Value::Collection(collection) => dump_collection(collection),
        };
        let Some(([kind, encoded @ ..], _)) = payload.split_last_chunk::<TRAILER_BYTES>() else {
            return Err(io::Error::other(format!("Redis has no type for the key {}", key.escape_ascii())));
        };
        let mut head = Vec::new();
        if self.database.replace(database) != Some(database) {
            head.push(opcode::DATABASE);
            put_number(&mut head, database);
        }
        if let Some(at_ms) = expires_at_ms {
            head.push(opcode::EXPIRY_MS);
            head.extend(i64::try_from(at_ms).unwrap_or(i64::MAX).to_le_bytes());
        }
        head.push(*kind);
        put_string(&mut head, key);
        self.put(&head)?;
        self.put(encoded)
    }

    /// Writes the end marker and the checksum. Does not flush the output.
    ///
    /// # Errors
    /// If the output fails.
    pub fn finish(mut self) -> io::Result<()> {
        self.put(&[opcode::END])?;
        self.out.write_all(&self.sum.finalize().to_le_bytes())
    }

    fn put(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.sum.update(bytes);
        self.out.write_all(bytes)
    }
}
