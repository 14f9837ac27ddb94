//! Tree scans that include tombstones. The library's iterator skips any number of them silently.

use std::ops::Bound;

use lsm_tree::merge::Merger;
use lsm_tree::mvcc_stream::MvccStream;
use lsm_tree::{AbstractTree, AnyTree, BoxedIterator, InternalValue, UserKey};

/// The newest entry of each key in these bounds.
pub(super) fn merged(
    tree: &AnyTree,
    bounds: (Bound<UserKey>, Bound<UserKey>),
) -> impl DoubleEndedIterator<Item = lsm_tree::Result<InternalValue>> {
    let version = tree.current_version();
    let mut runs: Vec<BoxedIterator<'static>> = Vec::new();
    for run in version.iter_levels().flat_map(|level| level.iter()) {
        let Some((first, last)) = run.range_overlap_indexes(&bounds) else { continue };
        let (run, bounds) = (run.clone(), bounds.clone());
        // A run is a list of files, which are opened lazily as the scan reaches them.
        let files =
            (first..=last).filter_map(move |place| run.get(place).map(|file| file.range(bounds.clone())));
        runs.push(Box::new(files.flatten()));
    }
    MvccStream::new(Merger::new(runs))
}
