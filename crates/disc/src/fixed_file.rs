//! The framing of a small file of fixed size: a magic number, a format, two zero bytes, the contents and a
//! checksum.

use crate::error::DiscError;
use crate::fields::Fields;

/// A kind of file whose contents have `N` bytes.
pub(crate) struct FixedFile<const N: usize> {
    pub(crate) name: &'static str,
    /// The kind of file, for error messages.
    pub(crate) description: &'static str,
    pub(crate) magic: [u8; 8],
    /// The format that is written, and the newest that can be read.
    pub(crate) format: u16,
}

impl<const N: usize> FixedFile<N> {
    /// The length of the whole file.
    pub(crate) const fn length(&self) -> usize {
        self.magic.len() + 4 + N + 4
    }

    pub(crate) fn encode(&self, contents: &[u8; N]) -> Vec<u8> {
        let mut bytes = [&self.magic[..], &self.format.to_le_bytes(), &[0; 2], contents].concat();
        bytes.extend_from_slice(&crc32c::crc32c(&bytes).to_le_bytes());
        bytes
    }

    pub(crate) fn decode(&self, bytes: &[u8]) -> Result<[u8; N], DiscError> {
        let corrupt = |what: &str| DiscError::corrupt(self.name, 0, what);
        let mut fields = Fields(bytes);
        let (Some(magic), Some(format), Some(_), Some(contents), Some(checksum)) =
            (fields.array::<8>(), fields.u16(), fields.u16(), fields.array::<N>(), fields.u32())
        else {
            return Err(corrupt("it is too short"));
        };
        if crc32c::crc32c(&bytes[..self.length() - 4]) != checksum {
            return Err(corrupt("the checksum is wrong"));
        }
        if magic != self.magic {
            return Err(corrupt(&format!("it is not a {} file", self.description)));
        }
        if format > self.format {
            return Err(DiscError::UnknownFormat {
                file: self.name.to_owned(),
                found: format,
                known: self.format,
            });
        }
        Ok(contents)
    }
}
