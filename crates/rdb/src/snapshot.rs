//! Reads RDB files one value at a time.

use std::io::Read;

use crate::error::{RdbError, Result};
use crate::extent::{skip_key_metadata, skip_module, skip_value};
use crate::input::{Input as _, RecordingReader};
use crate::kind::Kind;
use crate::{VALKEY, checksum, is_known, writing};

/// An item in an RDB file.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Item {
    /// The keys that follow belong to this database.
    Database(u64),
    /// A key with its value.
    Key {
        /// The key.
        key: Vec<u8>,
        /// When the key expires, in milliseconds since the epoch.
        expires_at_ms: Option<u64>,
        /// The value as a `RESTORE` payload.
        payload: Vec<u8>,
    },
    /// The database of the first replicated command after the snapshot, if the server is itself a replica.
    StreamDatabase(u64),
    /// A function library, which is Lua code with a header.
    Functions,
    /// Auxiliary module data, or the metadata that modules have attached to the next key.
    Module,
}

pub(crate) mod opcode {
    /// Valkey uses this opcode for a slot migration in progress.
    pub(crate) const KEY_METADATA: u8 = 243;
    pub(crate) const SLOT_INFO: u8 = 244;
    pub(crate) const FUNCTIONS: u8 = 245;
    pub(crate) const MODULE: u8 = 247;
    pub(crate) const IDLE: u8 = 248;
    pub(crate) const FREQUENCY: u8 = 249;
    pub(crate) const AUX: u8 = 250;
    pub(crate) const RESIZE_DB: u8 = 251;
    pub(crate) const EXPIRY_MS: u8 = 252;
    pub(crate) const EXPIRY_SECONDS: u8 = 253;
    pub(crate) const DATABASE: u8 = 254;
    pub(crate) const END: u8 = 255;
}

/// The size of the file header: REDIS and four digits, or VALKEY and three.
const HEAD: u64 = 9;

/// A streaming reader for an RDB file, which holds one value in memory at a time.
pub struct Snapshot<R> {
    input: RecordingReader<ChecksumReader<R>>,
    version: u16,
    /// The expiry time of the next key.
    expires_at_ms: Option<u64>,
    has_ended: bool,
}

/// A reader that counts and checksums the bytes read.
struct ChecksumReader<R> {
    from: R,
    sum: crc::Digest<'static, u64, crc::Table<16>>,
    bytes: u64,
}

impl<R: Read> Read for ChecksumReader<R> {
    fn read(&mut self, into: &mut [u8]) -> std::io::Result<usize> {
        let count = self.from.read(into)?;
        self.sum.update(into.get(..count).unwrap_or_default());
        self.bytes += count as u64;
        Ok(count)
    }
}

impl<R: Read> Snapshot<R> {
    /// Reads the file header.
    ///
    /// # Errors
    /// `NotRdb`, `Version` if the format is too new, `Io`.
    pub fn open(from: R) -> Result<Self> {
        let mut input = RecordingReader {
            from: ChecksumReader { from, sum: checksum::incremental(), bytes: 0 },
            bytes: Vec::new(),
        };
        let head = match input.take_bytes(HEAD) {
            Ok(head) => head,
            Err(RdbError::Io(cause)) => return Err(cause.into()),
            Err(_) => return Err(RdbError::NotRdb),
        };
        let digits = head.strip_prefix(b"REDIS").or_else(|| head.strip_prefix(b"VALKEY"));
        let digits = digits.and_then(|digits| std::str::from_utf8(digits).ok());
        let version: u16 = digits.and_then(|digits| digits.parse().ok()).ok_or(RdbError::NotRdb)?;
        if !is_known(version) {
            return Err(RdbError::Version(version));
        }
        Ok(Self { input, version, expires_at_ms: None, has_ended: false })
    }

    /// Returns the number of bytes read.
    #[must_use]
    pub fn position(&self) -> u64 {
        self.input.from.bytes
    }

    /// Returns the underlying reader, which is positioned after the file once all items have been read.
    #[must_use]
    pub fn into_inner(self) -> R {
        self.input.from.from
    }

    /// Returns the next item, or `None` at the end, after verifying the checksum.
    ///
    /// # Errors
    /// `Damaged`, `Checksum`, `Unsupported`, `Io`. Reading cannot continue after an error.
    pub fn next_item(&mut self) -> Result<Option<Item>> {
        while !self.has_ended {
            self.input.bytes.clear();
            let input = &mut self.input;
            match input.byte()? {
                opcode::DATABASE => return Ok(Some(Item::Database(input.number()?))),
                opcode::RESIZE_DB => {
                    input.number()?;
                    input.number()?;
                }
                opcode::EXPIRY_MS => self.expires_at_ms = Some(u64::from_le_bytes(input.array()?)),
                opcode::EXPIRY_SECONDS => {
                    self.expires_at_ms = Some(u64::from(u32::from_le_bytes(input.array()?)) * 1_000);
                }
                opcode::IDLE => input.number().map(drop)?,
                opcode::FREQUENCY => input.byte().map(drop)?,
                opcode::AUX => {
                    let is_database = &*input.string()? == b"repl-stream-db";
                    let value = input.string()?;
                    let value = std::str::from_utf8(&value).ok().and_then(|text| text.parse().ok());
                    if let Some(number) = value.filter(|_| is_database) {
                        return Ok(Some(Item::StreamDatabase(number)));
                    }
                }
                opcode::SLOT_INFO => {
                    for _ in 0..3 {
                        input.number()?;
                    }
                }
                opcode::FUNCTIONS => {
                    input.skip_string()?;
                    return Ok(Some(Item::Functions));
                }
                opcode::MODULE => {
                    for _ in 0..3 {
                        input.number()?;
                    }
                    skip_module(input)?;
                    return Ok(Some(Item::Module));
                }
                // Such a file has incomplete copies of another shard's slots.
                opcode::KEY_METADATA if self.version >= VALKEY => {
                    return Err(RdbError::Unsupported("snapshots taken during a slot migration"));
                }
                opcode::KEY_METADATA => {
                    skip_key_metadata(input)?;
                    return Ok(Some(Item::Module));
                }
                opcode::END => self.end()?,
                kind => return self.key(kind).map(Some),
            }
        }
        Ok(None)
    }

    fn key(&mut self, kind: u8) -> Result<Item> {
        let wanted = Kind::of(kind, self.version)?;
        let key = self.input.string()?.into_owned();
        self.input.bytes.clear();
        self.input.bytes.push(kind);
        skip_value(&mut self.input, wanted)?;
        let payload = writing::finish(std::mem::take(&mut self.input.bytes), self.version);
        Ok(Item::Key { key, expires_at_ms: self.expires_at_ms.take(), payload })
    }

    fn end(&mut self) -> Result<()> {
        self.has_ended = true;
        let found = self.input.from.sum.clone().finalize();
        // Versions before 5 have no checksum, and 0 means that none was computed.
        if self.version >= 5 {
            let stored = u64::from_le_bytes(self.input.array()?);
            if stored != 0 && stored != found {
                return Err(RdbError::Checksum);
            }
        }
        Ok(())
    }
}
