//! Reads a backup sequentially. No data is used before its checksum is verified, and no memory is allocated
//! on the basis of an unverified length.

use std::io::{self, Read};

use mnemon_disc::fields::take_length;
use mnemon_store::{Row, row_image};
use mnemon_table::database_number;
use serde::{Deserialize, Serialize};

use crate::coverage::{Coverage, table_of_label};
use crate::encryption;
use crate::error::BackupError;
use crate::format::{
    BACKUP_FORMAT, BLOCK_HEADER, BackedTable, BackupHeader, BlockHeader, BlockKind, FixedHeader, HEADER,
    MAX_RATIO, META_MAX, StoredMeta, Totals,
};
use crate::key::BackupKey;

/// One part of a backup.
#[derive(Debug)]
pub enum Part {
    /// A table begins; its rows follow.
    Table(Box<BackedTable>),
    /// Rows of that table.
    Rows(RowBlock),
    /// The table is complete.
    TableEnd {
        /// The number of rows in the table.
        rows: u64,
    },
}

/// The contents of a backup.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Summary {
    /// Each table with its row count.
    pub tables: Vec<(String, u64)>,
    /// The total number of rows.
    pub rows: u64,
    /// Bytes of all rows before compression.
    pub raw_bytes: u64,
    /// Bytes of the file.
    pub bytes: u64,
    /// The tables that a partial backup lacks.
    #[serde(default)]
    pub missing: Vec<String>,
}

/// Reads a backup part by part. Every part is verified before it is returned. The backup is known to be
/// complete only once [`BackupReader::next_part`] has returned `None`.
#[derive(Debug)]
pub struct BackupReader<R> {
    name: String,
    input: R,
    header: BackupHeader,
    coverage: Coverage,
    salt: u32,
    offset: u64,
    number: u32,
    table: Option<(String, Totals)>,
    totals: Totals,
    done: bool,
    stored: Vec<u8>,
    /// The key with which the backup was opened, and with which a copy is encrypted.
    pub(crate) key: Option<BackupKey>,
}

impl<R: Read> BackupReader<R> {
    /// Reads and verifies the header. `name` identifies the file in errors.
    ///
    /// # Errors
    /// `Corrupt`, `UnknownFormat`, `Encrypted`, `Io`.
    pub fn open(name: &str, mut input: R) -> Result<Self, BackupError> {
        let bad = |what: &str| corrupt(name, None, 0, what);
        let mut fixed = [0; HEADER];
        read_exact(&mut input, name, 0, None, &mut fixed)?;
        if fixed.starts_with(encryption::MAGIC) {
            return Err(BackupError::Encrypted(name.to_owned()));
        }
        let known =
            FixedHeader::decode(&fixed).ok_or_else(|| bad("the file does not start with a backup header"))?;
        if known.format > BACKUP_FORMAT {
            return Err(BackupError::UnknownFormat {
                file: name.to_owned(),
                found: known.format,
                known: BACKUP_FORMAT,
            });
        }
        if known.meta_len > META_MAX {
            return Err(bad("the header declares an invalid length"));
        }
        let mut meta = Vec::new();
        read_up_to(&mut input, name, u64::from(known.meta_len), &mut meta)?;
        if meta.len() as u64 != u64::from(known.meta_len) {
            return Err(bad("the file is cut off in its header"));
        }
        let salt = crc32c::crc32c_append(crc32c::crc32c(&fixed[..HEADER - 4]), &meta);
        if salt != known.checksum {
            return Err(bad("the header's checksum does not match"));
        }
        let StoredMeta { meta: parsed, coverage } =
            serde_json::from_slice(&meta).map_err(|_| bad("the header cannot be decoded"))?;
        let header =
            BackupHeader { clock: known.clock, created_ms: known.created_ms, id: known.id, meta: parsed };
        Ok(Self {
            name: name.to_owned(),
            input,
            header,
            coverage,
            salt,
            offset: (HEADER + meta.len()) as u64,
            number: 0,
            table: None,
            totals: Totals::default(),
            done: false,
            stored: Vec::new(),
            key: None,
        })
    }

    /// The header of the backup.
    #[must_use]
    pub fn header(&self) -> &BackupHeader {
        &self.header
    }

    /// The scope of the backup, and the tables that it lacks.
    #[must_use]
    pub fn coverage(&self) -> &Coverage {
        &self.coverage
    }

    /// The current table's entry in the header, or the next table's once it has ended. Empty after the last table.
    #[must_use]
    pub fn label(&self) -> &str {
        let place = usize::try_from(self.totals.tables).unwrap_or(usize::MAX);
        self.header.meta.tables.get(place).map_or("", String::as_str)
    }

    /// How many bytes were read.
    #[must_use]
    pub fn offset(&self) -> u64 {
        self.offset
    }

    /// The name that identifies the file in errors.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The error for a table without an end block.
    pub(crate) fn incomplete_table_error(&self) -> BackupError {
        self.corrupt(self.offset, "the table is incomplete")
    }

    /// Returns the next part, or `None` at the end of a complete backup.
    ///
    /// # Errors
    /// `Corrupt`, `Io`. The reader is unusable afterwards.
    pub fn next_part(&mut self) -> Result<Option<Part>, BackupError> {
        if self.done {
            return Ok(None);
        }
        let begin = self.offset;
        let (header, raw) = self.next_block()?;
        let bad = |reader: &Self, what: &str| Err(reader.corrupt(begin, what));
        match (header.kind, self.table.take()) {
            (BlockKind::Table, None) => {
                let Ok(mut table) = serde_json::from_slice::<BackedTable>(&raw) else {
                    return bad(self, "the description of a table cannot be decoded");
                };
                if table_of_label(self.label()) != table.name() {
                    return bad(self, "the table does not match the list in the header");
                }
                // Earlier versions did not mark a database that had no replica on their node.
                table.database |= database_number(table.name()).is_some();
                self.table = Some((self.label().to_owned(), Totals { tables: 1, ..Totals::default() }));
                Ok(Some(Part::Table(Box::new(table))))
            }
            (BlockKind::Rows, Some((name, mut totals))) => {
                totals.rows += u64::from(header.entries);
                totals.bytes += raw.len() as u64;
                self.table = Some((name, totals));
                let block = self.row_block(begin, raw, None);
                if block.count() != Some(header.entries) {
                    return bad(self, "the block does not contain the declared number of rows");
                }
                Ok(Some(Part::Rows(block)))
            }
            (BlockKind::Piece, Some(table)) => {
                self.table = Some(table);
                let large = self.read_large_row(begin, (header, raw))?;
                if let Some((_, totals)) = &mut self.table {
                    totals.rows += 1;
                    totals.bytes += large.bytes;
                }
                Ok(Some(Part::Rows(self.row_block(begin, Vec::new(), Some(large)))))
            }
            (BlockKind::TableEnd, Some((name, totals))) => {
                if Totals::decode(&raw) != Some(totals) {
                    self.table = Some((name, totals));
                    return bad(self, "rows of the table are missing");
                }
                self.totals.tables += 1;
                self.totals.rows += totals.rows;
                self.totals.bytes += totals.bytes;
                Ok(Some(Part::TableEnd { rows: totals.rows }))
            }
            (BlockKind::End, None) => self.end(begin, &raw).map(|()| None),
            _ => bad(self, "a block has an unexpected type"),
        }
    }

    fn row_block(&self, offset: u64, raw: Vec<u8>, large: Option<LargeRow>) -> RowBlock {
        RowBlock { file: self.name.clone(), table: self.table_name(), offset, raw, large }
    }

    /// Decodes the row whose first piece is at `begin`, reading one block at a time.
    fn read_large_row(&mut self, begin: u64, first: (BlockHeader, Vec<u8>)) -> Result<LargeRow, BackupError> {
        let mut bytes = 0;
        let mut next = Ok(Some(first));
        let row = row_image::decode_pieces(std::iter::from_fn(|| {
            let (header, piece) = next.as_mut().ok()?.take()?;
            if header.kind != BlockKind::Piece {
                next = Err(self.corrupt(begin, "a row is cut off"));
            } else if header.entries == 0 {
                next = self.next_block().map(Some);
            }
            bytes += piece.len() as u64;
            Some(piece)
        }));
        next?;
        let row = row.map_err(|cause| self.corrupt(begin, &format!("a row cannot be decoded: {cause}")))?;
        Ok(LargeRow { row, bytes })
    }

    fn end(&mut self, begin: u64, raw: &[u8]) -> Result<(), BackupError> {
        let complete = self.totals.tables == self.header.meta.tables.len() as u64;
        if Totals::decode(raw) != Some(self.totals) || !complete {
            return Err(self.corrupt(begin, "tables are missing"));
        }
        let mut more = Vec::new();
        read_up_to(&mut self.input, &self.name, 1, &mut more)?;
        if !more.is_empty() {
            return Err(self.corrupt(self.offset, "there is data after the end of the backup"));
        }
        self.done = true;
        Ok(())
    }

    /// Reads and verifies the header and payload of the next block.
    fn next_block(&mut self) -> Result<(BlockHeader, Vec<u8>), BackupError> {
        let (begin, table) = (self.offset, self.table_name());
        let mut fixed = [0; BLOCK_HEADER];
        read_exact(&mut self.input, &self.name, begin, table.as_deref(), &mut fixed)?;
        let declared_length = u64::from(BlockHeader::declared_length(&fixed));
        self.stored.clear();
        read_up_to(&mut self.input, &self.name, declared_length, &mut self.stored)?;
        if self.stored.len() as u64 != declared_length {
            return Err(self.corrupt(begin, "the file is cut off, or the block's length is wrong"));
        }
        let header = BlockHeader::decode(&fixed, &self.stored, self.salt)
            .ok_or_else(|| self.corrupt(begin, "a block's checksum does not match"))?;
        if header.number != self.number {
            return Err(self.corrupt(begin, "a block is out of sequence"));
        }
        let raw_len = usize::try_from(header.raw).unwrap_or(usize::MAX);
        let raw = if raw_len == self.stored.len() {
            std::mem::take(&mut self.stored)
        } else if raw_len < self.stored.len().saturating_mul(MAX_RATIO) {
            let raw = lz4_flex::block::decompress(&self.stored, raw_len).ok();
            raw.filter(|raw| raw.len() == raw_len)
                .ok_or_else(|| self.corrupt(begin, "a block cannot be decompressed"))?
        } else {
            return Err(self.corrupt(begin, "a block declares an invalid length"));
        };
        self.offset += BLOCK_HEADER as u64 + declared_length;
        self.number = self.number.wrapping_add(1);
        Ok((header, raw))
    }

    /// Reads and verifies the rest of the backup, including every row. `visit` receives the running totals.
    ///
    /// # Errors
    /// As [`BackupReader::next_part`].
    pub fn verify(mut self, mut visit: impl FnMut(&Summary)) -> Result<Summary, BackupError> {
        let mut summary = Summary { missing: self.coverage.missing.clone(), ..Summary::default() };
        while let Some(part) = self.next_part()? {
            match part {
                Part::Table(_) => summary.tables.push((self.label().to_owned(), 0)),
                Part::Rows(block) => {
                    for row in block.rows() {
                        row?;
                        summary.rows += 1;
                    }
                    summary.raw_bytes += block.bytes();
                }
                Part::TableEnd { rows } => {
                    if let Some((_, count)) = summary.tables.last_mut() {
                        *count = rows;
                    }
                }
            }
            summary.bytes = self.offset;
            visit(&summary);
        }
        summary.bytes = self.offset;
        Ok(summary)
    }

    fn table_name(&self) -> Option<String> {
        self.table.as_ref().map(|(name, _)| name.clone())
    }

    fn corrupt(&self, offset: u64, what: &str) -> BackupError {
        corrupt(&self.name, self.table_name(), offset, what)
    }
}

/// The rows of one block, or one large row that spans several.
#[derive(Debug)]
pub struct RowBlock {
    file: String,
    table: Option<String>,
    offset: u64,
    raw: Vec<u8>,
    large: Option<LargeRow>,
}

/// A row that was stored in pieces.
#[derive(Debug)]
struct LargeRow {
    row: Row,
    bytes: u64,
}

impl RowBlock {
    /// Decodes the rows, with a separate result for each.
    pub fn rows(&self) -> impl Iterator<Item = Result<Row, BackupError>> {
        let bad = |what: &str| corrupt(&self.file, self.table.clone(), self.offset, what);
        let small = Entries(&self.raw).map(move |entry| {
            let entry = entry.ok_or_else(|| bad("a row is cut off"))?;
            row_image::decode(entry).map_err(|cause| bad(&format!("a row cannot be decoded: {cause}")))
        });
        small.chain(self.large.iter().map(|large| Ok(large.row.clone())))
    }

    /// An error that names the position of this block.
    pub(crate) fn corrupt(&self, what: &str) -> BackupError {
        corrupt(&self.file, self.table.clone(), self.offset, what)
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.large.as_ref().map_or(self.raw.len() as u64, |large| large.bytes)
    }

    pub(crate) fn is_in_pieces(&self) -> bool {
        self.large.is_some()
    }

    fn count(&self) -> Option<u32> {
        let mut count = 0_u32;
        for entry in Entries(&self.raw) {
            entry?;
            count = count.checked_add(1)?;
        }
        Some(count)
    }
}

/// Iterates over length-prefixed entries. A truncated entry yields `None` and ends the iteration.
struct Entries<'b>(&'b [u8]);

impl<'b> Iterator for Entries<'b> {
    type Item = Option<&'b [u8]>;

    fn next(&mut self) -> Option<Option<&'b [u8]>> {
        if self.0.is_empty() {
            return None;
        }
        let mut rest = self.0;
        let length = take_length(&mut rest).and_then(|length| usize::try_from(length).ok());
        match length.and_then(|length| rest.split_at_checked(length)) {
            Some((entry, rest)) => {
                self.0 = rest;
                Some(Some(entry))
            }
            None => {
                self.0 = &[];
                Some(None)
            }
        }
    }
}

pub(crate) fn corrupt(file: &str, table: Option<String>, offset: u64, what: &str) -> BackupError {
    BackupError::Corrupt { file: file.to_owned(), table, offset, what: what.to_owned() }
}

fn read_exact(
    input: &mut impl Read,
    name: &str,
    offset: u64,
    table: Option<&str>,
    buffer: &mut [u8],
) -> Result<(), BackupError> {
    input.read_exact(buffer).map_err(|cause| match cause.kind() {
        io::ErrorKind::UnexpectedEof => {
            corrupt(name, table.map(str::to_owned), offset, "the file is cut off")
        }
        _ => BackupError::io("read", name)(cause),
    })
}

/// Reads up to `limit` bytes, allocating only for data that is actually read.
fn read_up_to(input: &mut impl Read, name: &str, limit: u64, into: &mut Vec<u8>) -> Result<(), BackupError> {
    input.by_ref().take(limit).read_to_end(into).map(drop).map_err(BackupError::io("read", name))
}
