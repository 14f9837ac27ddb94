//! The history file, which preserves the history across restarts. `docs/internals/formats.md` describes its format.
//!
//! Invariants: the file is either complete or absent, no matter when the node is killed. A file that is
//! damaged or has a newer version is ignored.

use std::fs;
use std::io;
use std::path::Path;

use crate::draft;

/// The file in the data directory.
pub(super) const NAME: &str = "metrics-history";
/// Identifies the file type.
const MAGIC: &[u8; 8] = b"MNEMHIST";
const FORMAT: u16 = 1;
/// The maximum file size. A larger file cannot be a valid history and is ignored.
const BYTES_MAX: u64 = 64 << 20;

/// The rows of one resolution, in order. Each row has a timestamp and one value per series name.
pub(super) type SavedRows = Vec<(u64, Vec<f32>)>;

/// The saved values, by series name.
#[derive(Debug, Default, PartialEq)]
pub(super) struct Saved {
    pub(super) names: Vec<String>,
    /// For each resolution, the sample interval in milliseconds and the rows.
    pub(super) tiers: Vec<(u64, SavedRows)>,
}

/// Atomically replaces the file.
///
/// # Errors
/// File system errors. The previous file is then unchanged.
pub(super) fn write(directory: &Path, saved: &Saved) -> io::Result<()> {
    draft::replace(&directory.join(NAME), &encode(saved), draft::COMMON)
}

/// Reads the file. Returns `None` if it is missing or invalid.
pub(super) fn read(directory: &Path) -> Option<Saved> {
    let path = directory.join(NAME);
    let is_sane = fs::metadata(&path).ok()?.len() <= BYTES_MAX;
    let bytes = is_sane.then(|| fs::read(&path).ok())??;
    let saved = decode(&bytes);
    if saved.is_none() {
        tracing::warn!(path = %path.display(), "the metrics history is damaged or was written by a newer version; starting a new one");
    }
    saved
}

fn encode(saved: &Saved) -> Vec<u8> {
    let mut bytes = MAGIC.to_vec();
    bytes.extend(FORMAT.to_le_bytes());
    bytes.extend(length(saved.names.len()));
    for name in &saved.names {
        bytes.extend(length(name.len()));
        bytes.extend(name.as_bytes());
    }
    bytes.extend(length(saved.tiers.len()));
    for (step_ms, rows) in &saved.tiers {
        bytes.extend(step_ms.to_le_bytes());
        bytes.extend(length(rows.len()));
        for (time_ms, values) in rows {
            bytes.extend(time_ms.to_le_bytes());
            bytes.extend(values.iter().flat_map(|value| value.to_le_bytes()));
        }
    }
    bytes.extend(crc32c::crc32c(&bytes).to_le_bytes());
    bytes
}

/// Encodes a length or count as 4 bytes. It always fits: names have at most 1,000 bytes, and the ring buffers
/// bound the other counts.
fn length(count: usize) -> [u8; 4] {
    u32::try_from(count).unwrap_or(u32::MAX).to_le_bytes()
}

fn decode(bytes: &[u8]) -> Option<Saved> {
    let (bytes, checksum) = bytes.split_last_chunk()?;
    if crc32c::crc32c(bytes) != u32::from_le_bytes(*checksum) {
        return None;
    }
    let mut reader = Reader(bytes.strip_prefix(MAGIC)?);
    if u16::from_le_bytes(reader.take()?) != FORMAT {
        return None;
    }
    let mut saved = Saved::default();
    for _ in 0..reader.length()? {
        let length = reader.length()?;
        let (name, rest) = reader.0.split_at_checked(length)?;
        reader.0 = rest;
        saved.names.push(str::from_utf8(name).ok()?.to_owned());
    }
    for _ in 0..reader.length()? {
        let step_ms = u64::from_le_bytes(reader.take()?);
        let mut rows = Vec::new();
        for _ in 0..reader.length()? {
            let time_ms = u64::from_le_bytes(reader.take()?);
            let values: Option<Vec<f32>> =
                saved.names.iter().map(|_| Some(f32::from_le_bytes(reader.take()?))).collect();
            rows.push((time_ms, values?));
        }
        saved.tiers.push((step_ms, rows));
    }
    Some(saved)
}

struct Reader<'b>(&'b [u8]);

impl Reader<'_> {
    fn take<const N: usize>(&mut self) -> Option<[u8; N]> {
        let (taken, rest) = self.0.split_first_chunk()?;
        self.0 = rest;
        Some(*taken)
    }

    fn length(&mut self) -> Option<usize> {
        usize::try_from(u32::from_le_bytes(self.take()?)).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_file_round_trips_and_damage_is_detected() {
        let rows = vec![(7, vec![1.5, -2.0]), (9, vec![0.0, f32::MAX])];
        let saved =
            Saved { names: vec!["a".into(), "é".into()], tiers: vec![(60_000, rows), (5, Vec::new())] };
        let bytes = encode(&saved);
        assert_eq!(decode(&bytes), Some(saved));
        for at in 0..bytes.len() {
            assert_eq!(decode(&bytes[..at]), None, "cut off at {at}");
            let mut damaged = bytes.clone();
            damaged[at] ^= 1;
            assert_eq!(decode(&damaged), None, "damaged at {at}");
        }
    }

    #[test]
    fn corrupt_lengths_cause_no_allocation() {
        let mut bytes = MAGIC.to_vec();
        bytes.extend(FORMAT.to_le_bytes());
        bytes.extend([0xff; 12]);
        bytes.extend(crc32c::crc32c(&bytes).to_le_bytes());
        assert_eq!(decode(&bytes), None);
    }
}
