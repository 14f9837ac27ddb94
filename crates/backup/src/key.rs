//! The keys with which backups are encrypted.

use std::io::Read;
use std::path::Path;
use std::str::FromStr;
use std::sync::Arc;

use encoding_rs_io::DecodeReaderBytes;
use mnemon_disc::volume;

use crate::error::BackupError;

pub(crate) type KeyBytes = [u8; 32];

const FILE_BYTES_MAX: u64 = 64 << 10;

/// The contents of a key file: one key of 64 hexadecimal digits per line, and comments that begin with `#`. The
/// first key encrypts, and all of them decrypt.
#[derive(Clone, PartialEq, Eq)]
pub struct BackupKey(Arc<[KeyBytes]>);

impl BackupKey {
    /// Reads a key file.
    ///
    /// # Errors
    /// `Io`; `Unsupported` if the file has no key, or an invalid one.
    pub fn read(path: &Path) -> Result<Self, BackupError> {
        let (name, mut bytes) = (path.display().to_string(), Vec::new());
        let file = volume::current().read(path).map_err(BackupError::io("open", &name))?;
        DecodeReaderBytes::new(file.take(FILE_BYTES_MAX))
            .read_to_end(&mut bytes)
            .map_err(BackupError::io("read", &name))?;
        String::from_utf8_lossy(&bytes)
            .parse()
            .map_err(|cause| BackupError::Unsupported(format!("{name}: {cause}")))
    }

    /// All keys. There is at least one.
    pub(crate) fn all(&self) -> &[KeyBytes] {
        &self.0
    }
}

impl FromStr for BackupKey {
    type Err = BackupError;

    fn from_str(text: &str) -> Result<Self, BackupError> {
        let lines = text.split(['\r', '\n']).filter_map(|line| line.split('#').next()).map(str::trim);
        let keys: Option<Arc<[_]>> = lines.filter(|line| !line.is_empty()).map(parse_key).collect();
        let cause = "expected one key of 64 hexadecimal digits per line; create one with `mnemon secret`";
        keys.filter(|keys| !keys.is_empty())
            .map(Self)
            .ok_or_else(|| BackupError::Unsupported(cause.to_owned()))
    }
}

fn parse_key(line: &str) -> Option<KeyBytes> {
    let digits: Vec<u32> = line.chars().map(|digit| digit.to_digit(16)).collect::<Option<_>>()?;
    let (pairs, []) = digits.as_chunks() else { return None };
    Vec::from_iter(pairs.iter().map(|[high, low]| (high * 16 + low) as u8)).try_into().ok()
}

impl std::fmt::Debug for BackupKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("BackupKey").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_file_has_whole_keys_and_comments() {
        let (one, two) = ("1f".repeat(32), "A0".repeat(32));
        let key: BackupKey = format!("# new\r\n {one} # this year\r\n\r{two}").parse().unwrap();
        assert_eq!(key.all(), [[0x1f; 32], [0xa0; 32]]);
        for text in ["", "# none", &one[2..], &format!("{one}0"), &"ä".repeat(32), &format!("{one}\nx")] {
            assert!(text.parse::<BackupKey>().is_err(), "{text}");
        }
    }
}
