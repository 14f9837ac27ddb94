//! Offline repair of a data directory: reports what is intact and what is lost, and rebuilds the directory
//! from the intact data.
//!
//! Invariants: a dry run changes nothing, and damaged files are preserved. The new directory takes effect
//! only when it is complete, so an interrupted repair can be rerun.

#![expect(clippy::disallowed_methods, reason = "repairs run outside of a node")]

mod exchange;
pub(crate) mod replicas;

use std::fmt;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use mnemon_disc::rows::{LsmTrees, ROWS_DIRECTORY};
use mnemon_disc::time::SystemMonotonicClock;
use mnemon_disc::{
    DataDirectory, DirectoryReport, Disc, DiscError, FileReport, FsDisc, LogConfig, Salvage, volume,
};
use mnemon_store::{GroupId, Salvaged, Store, StoreConfig, SystemClock};
use mnemon_table::schema::Schema;

use crate::disc::losses::record_repair;
use crate::error::NodeError;
use exchange::{Exchange, Layout};
use replicas::ReplicaReport;

/// Cache size for disk-only tables.
const ROWS_CACHE_BYTES: u64 = 32 << 20;
const ROWS_PENDING_BYTES: usize = 32 << 20;
const SYNC_WITHIN: Duration = Duration::from_secs(60);

/// The contents of a data directory, and how much of it a repair preserves.
#[derive(Debug)]
pub struct RepairReport {
    /// The state of the directory's files.
    pub directory_report: DirectoryReport,
    /// The tables and the losses of each.
    pub tables: Vec<TableReport>,
    /// Number of log entries preserved.
    pub entries: u64,
    /// Number of readable log entries that are discarded because they follow the damage.
    pub entries_behind: u64,
    /// Where the log is damaged.
    pub log_damage: Option<String>,
    /// Where the broken files are now; `None` when nothing was changed.
    pub aside: Option<PathBuf>,
    /// The replicas of a cluster node. The other fields describe its local tables.
    pub replicas: Vec<ReplicaReport>,
}

/// A table in a [`RepairReport`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TableReport {
    /// The table's name, or its ID if the name is unknown.
    pub name: String,
    /// Number of rows preserved, including expired rows.
    pub rows: u64,
    /// Number of unreadable rows, or `None` if unknown.
    pub lost_rows: Option<u64>,
    /// A description of the damage.
    pub damage: Vec<String>,
}

impl RepairReport {
    /// Whether no damage was found.
    #[must_use]
    pub fn is_intact(&self) -> bool {
        self.are_own_files_intact() && self.replicas.iter().all(|replica| replica.contents.is_intact())
    }

    /// Whether damage was found that has not been repaired.
    #[must_use]
    pub fn is_still_damaged(&self) -> bool {
        !self.are_own_files_intact() && self.aside.is_none()
            || self.replicas.iter().any(|replica| replica.contents.is_still_damaged())
    }

    fn are_own_files_intact(&self) -> bool {
        self.directory_report.is_intact()
            && self.log_damage.is_none()
            && self.tables.iter().all(|table| table.damage.is_empty())
    }
}

/// Checks a data directory and, unless `dry_run` is set, rebuilds it from the intact data. The damaged files
/// are moved to a subdirectory `broken-N`. An intact directory is not changed. The node must be stopped. Like
/// a node, this reads all data into memory. A replica is rebuilt only if no other node can have a copy.
///
/// # Errors
/// `Data`: the directory is in use or is not a data directory, or an I/O error occurred. Without `dry_run`,
/// the files may then be partly replaced; the message says where they are.
pub fn repair(path: &Path, dry_run: bool) -> Result<RepairReport, NodeError> {
    repair_last_replicas(path, dry_run, &[])
}

/// Like [`repair`], for an operator who knows that no other node has an intact replica of these `groups`. A damaged
/// replica of one of them is rebuilt as the group's only member. The main group is 0; rebuilding it removes all other
/// nodes from the cluster.
///
/// # Errors
/// Same as [`repair`], and `Data` if the node has no replica of one of the groups.
pub fn repair_last_replicas(
    path: &Path,
    dry_run: bool,
    groups: &[GroupId],
) -> Result<RepairReport, NodeError> {
    if !path.is_dir() {
        return Err(NodeError::Data(format!("{} is not a directory", path.display())));
    }
    let disc: Arc<dyn Disc> = Arc::new(FsDisc::open(path).map_err(data)?);
    let stored = mnemon_cluster::replica_directories(path);
    if let Some(group) = groups.iter().find(|group| !stored.contains_key(group)) {
        return Err(NodeError::Data(format!("{} has no replica of group {group}", path.display())));
    }
    let local = repair_local_tables(path, &disc, dry_run)?;
    Ok(RepairReport { replicas: replicas::repair_all(path, dry_run, groups)?, ..local })
}

fn repair_local_tables(path: &Path, disc: &Arc<dyn Disc>, dry_run: bool) -> Result<RepairReport, NodeError> {
    let exchange = Exchange::new(path, Layout::LocalTables);
    if !dry_run {
        exchange.resume_interrupted()?;
    }
    let directory_report = DirectoryReport::of(&**disc).map_err(data)?;
    let salvage = Salvage::of(disc.clone()).map_err(data)?;
    let store = Store::new(StoreConfig::new(Box::new(SystemClock)));
    let rows = path.join(ROWS_DIRECTORY);
    // The node would delete the trees that the new manifest does not list.
    let unlisted_trees = (salvage.has_lost_manifest() && rows.exists())
        .then(|| if dry_run { Ok(rows.clone()) } else { volume::move_aside(&rows).map_err(data) })
        .transpose()?;
    let trees = Arc::new(LsmTrees::new(&rows, ROWS_CACHE_BYTES).without_cleanup());
    // A dry run must never flush.
    store.set_row_trees(trees, if dry_run { usize::MAX } else { ROWS_PENDING_BYTES });
    let salvaged = store.salvage(&salvage).map_err(NodeError::from_store_error)?;
    let mut report = report(directory_report, &salvaged);
    report.tables.extend(unlisted_trees.map(|kept| TableReport {
        name: "(disk-only)".to_owned(),
        rows: 0,
        lost_rows: None,
        damage: vec![format!("only the manifest identifies the trees in {}", kept.display())],
    }));
    if dry_run || report.is_intact() {
        return Ok(report);
    }
    write(exchange.empty_draft()?, &salvage, store)?;
    let has_lost_rows = |table: &&TableReport| report.log_damage.is_some() || !table.damage.is_empty();
    record_repair(path, report.tables.iter().filter(has_lost_rows).map(|table| table.name.clone()))
        .map_err(data)?;
    let aside = exchange.begin()?;
    for (table, generation) in &salvaged.broken_rows {
        let name = format!("{}.{generation}", table.0);
        let (from, to) = (rows.join(&name), aside.join(format!("{ROWS_DIRECTORY}-{name}")));
        match fs::rename(&from, &to) {
            Err(cause) if cause.kind() != io::ErrorKind::NotFound => {
                return Err(failed("move", &from)(cause));
            }
            _ => {}
        }
    }
    report.aside = Some(aside);
    Ok(report)
}

fn report(directory_report: DirectoryReport, salvaged: &Salvaged) -> RepairReport {
    let tables = salvaged.tables.iter().map(|table| TableReport {
        name: name_of(&table.table.definition).unwrap_or_else(|| format!("(number {})", table.table.table.0)),
        rows: table.rows,
        lost_rows: table.lost_rows,
        damage: table.damage.iter().map(ToString::to_string).collect(),
    });
    let nameless = salvaged.nameless.iter().map(|cause| TableReport {
        name: "(unknown)".to_owned(),
        rows: 0,
        lost_rows: None,
        damage: vec![cause.to_string()],
    });
    let tables = tables.chain(nameless).collect();
    let readable: u64 = directory_report
        .files
        .iter()
        .filter(|file| is_segment(file) && file.counts)
        .map(|file| file.entries)
        .sum();
    let log_damage = salvaged.log_damage.as_ref().map(ToString::to_string);
    // An estimate: `readable` also counts the few frames that are not entries, such as marks.
    let entries_behind = if log_damage.is_some() { readable.saturating_sub(salvaged.entries) } else { 0 };
    RepairReport {
        directory_report,
        tables,
        entries: salvaged.entries,
        entries_behind,
        log_damage,
        aside: None,
        replicas: Vec::new(),
    }
}

fn is_segment(file: &FileReport) -> bool {
    file.kind == mnemon_disc::FileKind::Segment
}

/// The name in a table's definition.
fn name_of(definition: &[u8]) -> Option<String> {
    serde_json::from_slice::<Schema>(definition).ok().map(|schema| schema.name().to_owned())
}

/// Writes the store as a new data directory of the same node.
fn write(draft: &Path, salvage: &Salvage, store: Store) -> Result<(), NodeError> {
    let node = salvage.node();
    let mut directory = DataDirectory::open(draft, || node.0).map_err(data)?;
    let monotonic_clock = Box::new(SystemMonotonicClock::new());
    let opened = directory
        .open_log(LogConfig::default(), monotonic_clock, |_| Ok::<(), DiscError>(()))
        .map_err(data)?;
    let (log, workers, _) = opened.start().map_err(data)?;
    store.set_log(log.clone());
    let written = store.checkpoint(&mut directory).map_err(NodeError::from_store_error);
    log.sync(SYNC_WITHIN).map_err(data)?;
    workers.close().map_err(data)?;
    written.map(drop)
}

fn failed(operation: &'static str, path: &Path) -> impl FnOnce(io::Error) -> NodeError {
    let path = path.to_owned();
    move |cause| NodeError::Data(format!("cannot {operation} {}: {cause}", path.display()))
}

fn data(cause: DiscError) -> NodeError {
    NodeError::Data(cause.to_string())
}

impl fmt::Display for RepairReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.write_details(f)?;
        if !self.are_own_files_intact() {
            self.write_outcome(f)?;
        }
        self.replicas.iter().try_for_each(|replica| write!(f, "{replica}"))?;
        match (self.is_intact(), self.replicas.is_empty(), self.is_still_damaged()) {
            (true, ..) => writeln!(f, "intact: there is nothing to repair"),
            (false, true, _) => Ok(()),
            (false, false, true) => writeln!(f, "\nDAMAGED: see above"),
            (false, false, false) => writeln!(f, "\nrepaired"),
        }
    }
}

impl RepairReport {
    /// Describes the files, the tables and the log.
    fn write_details(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.directory_report)?;
        let is_of_account = |table: &&TableReport| table.rows > 0 || !table.damage.is_empty();
        let empty = self.tables.iter().filter(|table| !is_of_account(table)).count();
        for TableReport { name, rows, lost_rows, damage } in self.tables.iter().filter(is_of_account) {
            let lost = match (damage.is_empty(), lost_rows) {
                (true, _) => "none lost from its checkpoint".to_owned(),
                (false, Some(lost)) => format!("{lost} LOST"),
                (false, None) => "an unknown number LOST".to_owned(),
            };
            writeln!(f, "table {name}: {rows} rows intact, {lost}")?;
            damage.iter().try_for_each(|damage| writeln!(f, "  {damage}"))?;
        }
        if empty > 0 {
            writeln!(f, "{empty} empty tables intact")?;
        }
        writeln!(f, "log: {} entries intact after the checkpoints", self.entries)?;
        if let Some(damage) = &self.log_damage {
            let behind = self.entries_behind;
            writeln!(
                f,
                "  {damage}\n  all later commits are LOST ({behind} readable entries follow the damage)"
            )?;
        }
        Ok(())
    }

    /// Says what has happened to damaged files, or what a repair would do.
    fn write_outcome(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.aside {
            Some(aside) => writeln!(f, "repaired; the broken files are in {}", aside.display()),
            None => writeln!(
                f,
                "DAMAGED: run without --dry-run to keep the intact data and discard what is marked LOST"
            ),
        }
    }
}
