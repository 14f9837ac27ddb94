//! The file `has-log`, which names the newest segment. Without it, a log that has lost its last segments would look like
//! a shorter one.
//!
//! Invariant: the mark never names a segment before that segment's name is durable. It may name an older one, because its
//! contents are not synced. A mark that is empty or unreadable stands for the first segment.

use super::opening::segments;
use super::segment::segment_name;
use crate::disc::{Disc, read_whole};
use crate::error::DiscError;
use crate::fixed_file::FixedFile;

pub(crate) const LOG_MARK: &str = "has-log";
const FILE: FixedFile<8> =
    FixedFile { name: LOG_MARK, description: "log mark", magic: *b"MNEMLAST", format: 1 };

/// Records that the segment that starts at entry `first` exists. Call this before writing its first entry.
pub(super) fn advance(disc: &dyn Disc, first: u64) -> Result<(), DiscError> {
    if first == 1 {
        // A crash before the mark exists leaves the first segment empty. The next run then opens it again.
        return disc.create(LOG_MARK, 0).map(drop).map_err(DiscError::io("create", LOG_MARK));
    }
    let file = disc.open(LOG_MARK).or_else(|_| disc.create(LOG_MARK, 0));
    // The log must continue on a full disk, and an older mark is valid.
    drop(file.and_then(|file| file.write_at(0, &FILE.encode(&first.to_le_bytes()))));
    Ok(())
}

/// Returns the name of the newest segment, and the error for it, if it is not among `names`.
pub(crate) fn lost_segment(disc: &dyn Disc, names: &[String]) -> Option<(String, DiscError)> {
    names.iter().find(|name| *name == LOG_MARK)?;
    let contents = read_whole(disc, LOG_MARK, FILE.length() as u64).and_then(|bytes| FILE.decode(&bytes));
    let newest = contents.map_or(1, u64::from_le_bytes);
    let (file, what) =
        (segment_name(newest), "it holds the end of the log, which recovery must replay".to_owned());
    let is_lost = segments(names).last().is_none_or(|last| *last < newest);
    is_lost.then(|| (file.clone(), DiscError::Missing { file, what }))
}
