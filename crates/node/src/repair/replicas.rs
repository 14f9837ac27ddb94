//! Checks the replicas in a data directory, and salvages those that have no other copy.
//!
//! Invariant: a replica that may have peers is changed only on the operator's word. The node replaces it with their
//! data, which loses nothing.

use std::collections::BTreeSet;
use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use mnemon_cluster::{inspect_replica, replica_directories, salvage_replica};
use mnemon_disc::rows::{LsmTrees, ROWS_DIRECTORY};
use mnemon_disc::{DirectoryReport, Disc, FsDisc, Salvage, volume};
use mnemon_store::{GroupId, Salvaged};

use super::exchange::{Exchange, Layout};
use super::{ROWS_CACHE_BYTES, RepairReport, data, report};
use crate::disc::losses::record_repair;
use crate::error::NodeError;

/// A replica in a [`RepairReport`].
#[derive(Debug)]
#[non_exhaustive]
pub struct ReplicaReport {
    /// The group's number. The main group is 0.
    pub group: GroupId,
    /// The replica's directory.
    pub directory: PathBuf,
    /// Its files, the tables of its snapshot, and its log.
    pub contents: RepairReport,
    /// How it can be repaired, if it is damaged.
    pub remedy: Remedy,
    /// The tables that may have lost data in the repair.
    pub affected: BTreeSet<String>,
    /// Where the data groups are that a repaired main group no longer knows.
    pub unknown_groups: Vec<PathBuf>,
}

/// How a damaged replica can be repaired.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Remedy {
    /// The node copies it from these other nodes.
    Peers(Vec<String>),
    /// It is the last replica, so a repair keeps its intact data.
    Salvage,
    /// It knows no other replica, but the damaged part of its log may have added some.
    UnknownPeers,
    /// Without a manifest, its files cannot be interpreted.
    NoManifest,
}

/// Checks each replica in the directory `path` and, unless `dry_run` is set, salvages the last ones.
pub(super) fn repair_all(
    path: &Path,
    dry_run: bool,
    last: &[GroupId],
) -> Result<Vec<ReplicaReport>, NodeError> {
    let (mut reports, mut is_only_node) = (Vec::new(), false);
    for (group, directory) in replica_directories(path) {
        // The repair of the main group may have moved it aside.
        let Some(replica) = StoredReplica::open(group, directory, dry_run)? else { continue };
        let (found, remedy) = replica.inspect()?;
        is_only_node |= group == GroupId::MAIN && remedy == Remedy::Salvage;
        let remedy = match remedy {
            Remedy::Peers(_) | Remedy::UnknownPeers if last.contains(&group) => Remedy::Salvage,
            Remedy::UnknownPeers if is_only_node => Remedy::Salvage,
            remedy => remedy,
        };
        let mut report = ReplicaReport {
            group,
            directory: replica.directory.clone(),
            contents: report(DirectoryReport::of(&*replica.disc).map_err(data)?, &found),
            remedy,
            affected: BTreeSet::new(),
            unknown_groups: Vec::new(),
        };
        if !dry_run && !report.contents.is_intact() && report.remedy == Remedy::Salvage {
            replica.salvage(path, &found, &mut report)?;
        }
        reports.push(report);
    }
    Ok(reports)
}

/// The locked directory of a replica.
struct StoredReplica {
    directory: PathBuf,
    disc: Arc<dyn Disc>,
    files: Salvage,
    trees: LsmTrees,
    exchange: Exchange,
}

impl StoredReplica {
    /// Returns `None` if the directory holds no data.
    fn open(group: GroupId, directory: PathBuf, dry_run: bool) -> Result<Option<Self>, NodeError> {
        if !directory.is_dir() {
            return Ok(None);
        }
        let disc: Arc<dyn Disc> = Arc::new(FsDisc::open(&directory).map_err(data)?);
        let exchange = Exchange::new(
            &directory,
            if group == GroupId::MAIN { Layout::MainGroup } else { Layout::DataGroup(group) },
        );
        if !dry_run {
            exchange.resume_interrupted()?;
        }
        let files = match Salvage::of(disc.clone()) {
            Err(cause) if cause.is_damage() => return Ok(None),
            files => files.map_err(data)?,
        };
        let trees = LsmTrees::new(&directory.join(ROWS_DIRECTORY), ROWS_CACHE_BYTES).without_cleanup();
        Ok(Some(Self { directory, disc, files, trees, exchange }))
    }

    fn inspect(&self) -> Result<(Salvaged, Remedy), NodeError> {
        if self.files.manifest().is_none() {
            let mut found = Salvaged::default();
            found.nameless.extend(self.files.check_manifest_precedes_log().err());
            return Ok((found, Remedy::NoManifest));
        }
        let (found, peers) = inspect_replica(&self.files, &self.trees)?;
        let remedy = match (peers.is_empty(), &found.log_damage) {
            (false, _) => Remedy::Peers(peers),
            (true, Some(_)) => Remedy::UnknownPeers,
            (true, None) => Remedy::Salvage,
        };
        Ok((found, remedy))
    }

    /// Replaces the replica, which belongs to the data directory `path`, with its intact data.
    fn salvage(&self, path: &Path, found: &Salvaged, report: &mut ReplicaReport) -> Result<(), NodeError> {
        let groups;
        (report.affected, groups) =
            salvage_replica(&self.files, &self.trees, found, self.exchange.empty_draft()?)?;
        record_repair(path, report.affected.iter().cloned()).map_err(data)?;
        if report.group == GroupId::MAIN && found.log_damage.is_some() {
            // The node would take them for retired groups, and delete them.
            for (group, directory) in replica_directories(path) {
                if group != GroupId::MAIN && !groups.contains(&group) {
                    report.unknown_groups.push(volume::move_aside(&directory).map_err(data)?);
                }
            }
        }
        report.contents.aside = Some(self.exchange.begin()?);
        Ok(())
    }
}

impl fmt::Display for ReplicaReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { group, directory, contents, remedy, affected, unknown_groups } = self;
        let role = if *group == GroupId::MAIN { " (the main group)" } else { "" };
        writeln!(f, "\nreplica of group {group}{role}, in {}", directory.display())?;
        contents.write_details(f)?;
        if !affected.is_empty() {
            let tables = Vec::from_iter(affected.iter().map(String::as_str)).join(", ");
            writeln!(f, "tables that have lost data, or may have: {tables}")?;
        }
        for kept in unknown_groups {
            writeln!(
                f,
                "a group that was created after the damage is LOST; its files are in {}",
                kept.display()
            )?;
        }
        let force = format!("If no other node has an intact replica, run with --last-replica {group}");
        match remedy {
            _ if contents.is_intact() => Ok(()),
            Remedy::Salvage => contents.write_outcome(f),
            Remedy::Peers(peers) => writeln!(
                f,
                "DAMAGED: start the node, and it copies this replica from {}. {force}",
                peers.join(", ")
            ),
            Remedy::UnknownPeers => writeln!(
                f,
                "DAMAGED: the lost part of the log may have added replicas, from which the node copies this one when \
                 it starts. {force}"
            ),
            Remedy::NoManifest => writeln!(
                f,
                "DAMAGED: a replica cannot be salvaged without its manifest. If other nodes have a replica, the node \
                 copies it from them when it starts. Otherwise put the manifest back, or restore a backup"
            ),
        }
    }
}
