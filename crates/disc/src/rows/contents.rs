//! Parses the table of contents at the end of each `lsm-tree` file, which locates the file's sections.
//!
//! The library allocates memory for the declared number of sections before it verifies the checksum, so one
//! damaged byte could abort the process. Callers must validate a file here before the library opens it.
//!
//! Layout (little-endian): `TOC!`, the number of sections (u32), and for each section its offset and length
//! (u64) and its name with a u16 length prefix. The trailer follows: `SFA!`, 1, 0, the XXH3-128 of the table,
//! and the table's offset and length (u64).

#![expect(clippy::disallowed_methods, reason = "the simulator replaces the LSM trees")]

use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};
use std::path::Path;

use crate::error::DiscError;
use crate::fields::Fields;

const TABLE_MAGIC: [u8; 4] = *b"TOC!";
const TRAILER_MAGIC: [u8; 6] = *b"SFA!\x01\x00";
const TRAILER: u64 = 6 + 16 + 8 + 8;
/// Maximum size of a valid table of contents.
const TABLE_MAX: u64 = 1 << 20;

/// A section of a file.
pub(super) struct Section {
    pub(super) name: Vec<u8>,
    pub(super) offset: u64,
    pub(super) len: u64,
}

impl Section {
    /// Returns the end offset.
    pub(super) fn end(&self) -> Option<u64> {
        self.offset.checked_add(self.len)
    }
}

/// Finds a section by name.
pub(super) fn section<'s>(sections: &'s [Section], name: &[u8]) -> Option<&'s Section> {
    sections.iter().find(|section| section.name == name)
}

/// Reads the sections of a file. `shown` is the file name to use in errors.
///
/// # Errors
/// `Corrupt`, `Missing`, `Io`.
pub(super) fn sections(path: &Path, shown: &str) -> Result<Vec<Section>, DiscError> {
    let failed = |cause: io::Error| match cause.kind() {
        io::ErrorKind::NotFound => {
            DiscError::Missing { file: shown.to_owned(), what: "it holds a table's rows".to_owned() }
        }
        io::ErrorKind::UnexpectedEof => DiscError::corrupt(shown, 0, "the file is truncated"),
        _ => DiscError::io("read", shown)(cause),
    };
    let mut file = File::open(path).map_err(failed)?;
    let file_len = file.metadata().map_err(failed)?.len();
    let mut read = |offset: u64, len: u64| {
        let mut bytes = vec![0; usize::try_from(len).unwrap_or(usize::MAX)];
        let found = file.seek(SeekFrom::Start(offset)).and_then(|_| file.read_exact(&mut bytes));
        found.map(|()| bytes).map_err(failed)
    };
    let bad = |offset: u64, what: &str| DiscError::corrupt(shown, offset, what);
    let end = file_len.checked_sub(TRAILER).ok_or_else(|| bad(0, "the file is truncated"))?;
    let trailer = read(end, TRAILER)?;
    let (checksum, offset, len) =
        parse_trailer(&trailer).ok_or_else(|| bad(end, "it does not end with a row file footer"))?;
    if len > TABLE_MAX || offset.checked_add(len) != Some(end) {
        return Err(bad(end, "its table of contents has an invalid position"));
    }
    let table = read(offset, len)?;
    if xxhash_rust::xxh3::xxh3_128(&table) != checksum {
        return Err(bad(offset, "its table of contents fails its checksum"));
    }
    parse_table(&table).ok_or_else(|| bad(offset, "its table of contents is inconsistent"))
}

fn parse_trailer(trailer: &[u8]) -> Option<(u128, u64, u64)> {
    let mut fields = Fields(trailer);
    let magic: [u8; 6] = fields.array()?;
    let checksum = u128::from_le_bytes(fields.array()?);
    let (offset, len) = (fields.u64()?, fields.u64()?);
    (magic == TRAILER_MAGIC).then_some((checksum, offset, len))
}

fn parse_table(table: &[u8]) -> Option<Vec<Section>> {
    let mut fields = Fields(table);
    let magic: [u8; 4] = fields.array()?;
    let mut sections = Vec::new();
    for _ in 0..fields.u32()? {
        let (offset, len, name_len) = (fields.u64()?, fields.u64()?, fields.u16()?);
        sections.push(Section { name: fields.bytes(usize::from(name_len))?.to_vec(), offset, len });
    }
    (magic == TABLE_MAGIC).then_some(sections)
}
