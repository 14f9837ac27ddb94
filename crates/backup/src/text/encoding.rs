//! Input encodings: UTF-8, UTF-16 with a byte order mark as written by spreadsheets, or an explicitly named encoding.

use std::fmt;
use std::io::{BufReader, Read};
use std::str::FromStr;

use encoding_rs::Encoding;
use encoding_rs_io::{DecodeReaderBytes, DecodeReaderBytesBuilder};

use crate::error::BackupError;

const BUFFER_BYTES: usize = 64 << 10;

/// An encoding, named as in the WHATWG Encoding Standard: `windows-1252`, `iso-8859-2`, `shift_jis`, `utf-16le`, …
///
/// ```
/// use mnemon_backup::text::TextEncoding;
///
/// let encoding: TextEncoding = "latin1".parse()?;
/// assert_eq!(encoding.to_string(), "windows-1252");
/// # Ok::<(), mnemon_backup::BackupError>(())
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TextEncoding(&'static Encoding);

impl FromStr for TextEncoding {
    type Err = BackupError;

    /// # Errors
    /// `Unsupported` for a name that the standard does not define.
    fn from_str(name: &str) -> Result<Self, BackupError> {
        let unknown =
            || format!("unknown encoding {name:?}; examples are windows-1252, utf-16le and shift_jis");
        Encoding::for_label(name.as_bytes()).map(Self).ok_or_else(|| BackupError::Unsupported(unknown()))
    }
}

impl fmt::Display for TextEncoding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.0.name().to_ascii_lowercase())
    }
}

/// The input as UTF-8, without a byte order mark. If no encoding was named, invalid bytes pass through unchanged.
pub(super) type Decoded<R> = BufReader<DecodeReaderBytes<R, Vec<u8>>>;

pub(super) fn decode<R: Read>(input: R, encoding: Option<TextEncoding>) -> Decoded<R> {
    let decoder = DecodeReaderBytesBuilder::new()
        .encoding(encoding.map(|TextEncoding(encoding)| encoding))
        .utf8_passthru(true)
        .strip_bom(true)
        .build(input);
    BufReader::with_capacity(BUFFER_BYTES, decoder)
}

/// Validates UTF-8.
///
/// # Errors
/// A message that suggests naming the encoding.
pub(super) fn utf8(text: &[u8]) -> Result<&str, String> {
    std::str::from_utf8(text).map_err(|_| {
        let shown = String::from_utf8_lossy(text.get(..40).unwrap_or(text));
        format!("{shown:?} is not UTF-8; specify the file's encoding, for example --encoding windows-1252")
    })
}
