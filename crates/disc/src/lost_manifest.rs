//! Detects that the current manifest is missing, or has been replaced by an older copy.
//!
//! The log is purged only up to the position of a durable manifest, and records each purge. A purge beyond the
//! position of the manifest at hand therefore proves that a newer one was written. The files that the manifest at hand
//! does not list may then hold the only copy of some rows.

use crate::disc::Disc;
use crate::error::DiscError;
use crate::identity::NodeId;
use crate::log::{Content, Record, log_segments, read_log_prefix, segment_name};
use crate::manifest::{Manifest, generations};

/// Stands for the name of the lost manifest, whose generation is unknown.
pub(crate) const LOST_MANIFEST: &str = "the current manifest";
/// The streams up to this one are purged when a manifest is published: those of the local tables and of a replica.
const LAST_PUBLISHED_STREAM: u32 = 2;

pub(crate) fn error() -> DiscError {
    DiscError::Missing {
        file: LOST_MANIFEST.to_owned(),
        what: "the other files were written after a file `manifest-*` that is not in the directory. Put it back, or \
               see what `mnemon repair --dry-run` can save"
            .to_owned(),
    }
}

/// Whether a record shows that a manifest with a later position than `log_from` was published.
pub(crate) fn is_proved_by(record: &Record<'_>, log_from: u64) -> bool {
    record.stream.number() <= LAST_PUBLISHED_STREAM
        && matches!(record.content, Content::Purge { below } if below > log_from)
}

/// Whether any readable record does so. Reads the whole log.
pub(crate) fn is_proved_by_log(disc: &dyn Disc, node: NodeId, names: &[String], log_from: u64) -> bool {
    log_segments(names).into_iter().any(|first| {
        let mut is_proved = false;
        // Each segment is read alone, so that damage in one hides nothing in the others.
        let _ = read_log_prefix(disc, node, None, &[segment_name(first)], |record| {
            is_proved |= is_proved_by(&record, log_from);
            Ok::<(), DiscError>(())
        });
        is_proved
    })
}

/// Returns the newest valid manifest, or `None` if none was ever written.
///
/// # Errors
/// `Missing` if the log shows that a newer one was written.
pub(crate) fn find_current(
    disc: &dyn Disc,
    node: NodeId,
    names: &[String],
) -> Result<Option<Manifest>, DiscError> {
    let read = |generation| Manifest::read(disc, generation, node).ok();
    let manifest = generations(names).into_iter().find_map(read);
    let log_from = manifest.as_ref().map_or(1, |manifest| manifest.log_from);
    if is_proved_by_log(disc, node, names, log_from) { Err(error()) } else { Ok(manifest) }
}
