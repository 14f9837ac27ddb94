//! Writes RDB files one value at a time, in the encodings of `DUMP`.

use std::borrow::Cow;
use std::io::{self, Write};

use mnemon_store::{Collection, Value};

use crate::checksum;
use crate::packing::{put_number, put_string};
use crate::snapshot::opcode;
use crate::writing::{dump_collection, dump_string, dump_valkey_hash};

/// The size of the version and checksum at the end of a `DUMP` payload.
const TRAILER_BYTES: usize = 10;

/// The servers that can load a file. Redis and Valkey encode expiring hash fields differently.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Dialect {
    /// Redis 7.0 or later, and Valkey. Cannot hold expiring hash fields.
    Common,
    /// Redis 7.4 or later.
    Redis,
    /// Valkey 9 or later.
    Valkey,
}

impl Dialect {
    /// Whether a file in this dialect can hold the expiry times of the value's fields, if it has any.
    #[must_use]
    pub fn supports(self, value: &Value<'_>) -> bool {
        match value {
            Value::Collection(Cow::Borrowed(Collection::Hash(hash))) if self == Self::Common => {
                hash.next_expiry_ms().is_none()
            }
            _ => true,
        }
    }

    fn header(self) -> &'static [u8] {
        match self {
            Self::Common => b"REDIS0010",
            Self::Redis => b"REDIS0012",
            Self::Valkey => b"VALKEY080",
        }
    }
}

/// A streaming writer for an RDB file. The file is complete only after [`SnapshotWriter::finish`].
pub struct SnapshotWriter<W> {
    out: W,
    dialect: Dialect,
    sum: crc::Digest<'static, u64, crc::Table<16>>,
    database: Option<u64>,
}

impl<W: Write> SnapshotWriter<W> {
    /// Writes the file header.
    ///
    /// # Errors
    /// If `out` fails.
    pub fn new(out: W, dialect: Dialect) -> io::Result<Self> {
        let mut writer = Self { out, dialect, sum: checksum::incremental(), database: None };
        writer.put(dialect.header())?;
        Ok(writer)
    }

    /// Appends a key. The caller must not repeat a key within a database, because Redis rejects such a file.
    ///
    /// # Errors
    /// If the output fails, or the dialect has no type for the value.
    pub fn push(
        &mut self,
        database: u64,
        key: &[u8],
        value: Value<'_>,
        expires_at_ms: Option<u64>,
    ) -> io::Result<()> {
        if !self.dialect.supports(&value) {
            return Err(io::Error::other(format!("the hash {} has expiring fields", key.escape_ascii())));
        }
        let payload = match &value {
            Value::Bytes(string) => dump_string(string),
            Value::Collection(Cow::Borrowed(Collection::Hash(hash)))
                if self.dialect == Dialect::Valkey && hash.next_expiry_ms().is_some() =>
            {
                dump_valkey_hash(hash)
            }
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
