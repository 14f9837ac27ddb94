//! The replicas in the data directory of a stopped node, for `mnemon repair`.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use mnemon_disc::rows::RowTrees;
use mnemon_disc::{Salvage, volume};
use mnemon_store::{GroupId, Salvaged};

use crate::error::Error;
use crate::settings::{DIRECTORY, GROUPS_DIRECTORY};

/// The directories of the replicas in a data directory, by group number. The main group is 0.
#[must_use]
pub fn replica_directories(data: &Path) -> BTreeMap<GroupId, PathBuf> {
    let (main, volume) = (data.join(DIRECTORY), volume::current());
    let groups = main.join(GROUPS_DIRECTORY);
    let names = volume.list(&groups).unwrap_or_default();
    let others = names.iter().filter_map(|name| Some((GroupId(name.parse().ok()?), groups.join(name))));
    others.chain(volume.exists(&main).then_some((GroupId::MAIN, main))).collect()
}

/// Returns the state of a replica's tables and log, and the names of the other members that it knows. Blocks.
///
/// # Errors
/// `Data`.
pub fn inspect_replica(files: &Salvage, trees: &dyn RowTrees) -> Result<(Salvaged, Vec<String>), Error> {
    #[cfg(feature = "replication")]
    return mnemon_replica::inspect_replica(files, trees).map_err(|cause| Error::Data(cause.to_string()));
    #[cfg(not(feature = "replication"))]
    return without_replication((files, trees));
}

/// Rebuilds a replica in the directory `draft`, as the only member of its group. Returns the tables that may have lost
/// data and, for the main group, the data groups. Blocks.
///
/// # Errors
/// `Data`.
pub fn salvage_replica(
    files: &Salvage,
    trees: &dyn RowTrees,
    found: &Salvaged,
    draft: &Path,
) -> Result<(BTreeSet<String>, BTreeSet<GroupId>), Error> {
    #[cfg(feature = "replication")]
    return mnemon_replica::salvage_replica(files, trees, found, draft)
        .map_err(|cause| Error::Data(format!("cannot salvage the replica: {cause}")));
    #[cfg(not(feature = "replication"))]
    return without_replication((files, trees, found, draft));
}

#[cfg(not(feature = "replication"))]
fn without_replication<T>(_: impl Sized) -> Result<T, Error> {
    Err(Error::Data("the directory has replicas, which a build without clusters cannot read".to_owned()))
}
