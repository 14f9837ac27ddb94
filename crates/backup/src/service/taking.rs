//! Takes a backup into the backup directory, and records its outcome.

use std::collections::BTreeMap;
use std::sync::Arc;

use mnemon_table::{Cut, TableError};

use super::{Backups, OperationPermit, offload};
use crate::archive::{Marks, Span, spans_in};
use crate::backup_directory::{Draft, file_name};
use crate::coverage::{ALL_TABLES, Coverage, NewBackup, Scope};
use crate::create::{Source, missing_from, open_snapshot, random_id, write_cut, write_snapshot};
use crate::encryption::Encrypting;
use crate::error::BackupError;
use crate::names;
use crate::past::{Moment, PastBackup};
use crate::statistics::BackupReport;
use crate::writer::Written;

/// The contents of a backup that was written.
struct Contents {
    written: Written,
    missing: Vec<String>,
    clock: u64,
    created_ms: u64,
}

impl Backups {
    /// Backs up the given tables, or all tables, on a blocking thread. In a cluster, all strong replicated tables show
    /// one instant, and the local tables of all nodes are included. The default name is made of the cluster's ID or the
    /// node's name, and the time.
    ///
    /// # Errors
    /// `Partial` if a table is unavailable; `NoKey`, `Busy`, `BadName`, `Exists`, `NoDirectory`, `Io`, `Table`. No backup is
    /// created in these cases.
    pub async fn create(
        self: &Arc<Self>,
        name: Option<String>,
        tables: Option<Vec<String>>,
    ) -> Result<BackupReport, BackupError> {
        self.create_with(NewBackup { name, tables, ..NewBackup::default() }).await
    }

    /// Like [`create`](Self::create), but can also take a node backup or a partial one.
    ///
    /// # Errors
    /// Same as `create`.
    pub async fn create_with(self: &Arc<Self>, mut wanted: NewBackup) -> Result<BackupReport, BackupError> {
        let began_ms = self.catalog.monotonic_ms();
        let name = wanted.name.take();
        let name =
            name.unwrap_or_else(|| names::default_name(&self.series(wanted.scope), self.catalog.now_ms()));
        let name = name.strip_suffix(crate::SUFFIX).map(str::to_owned).unwrap_or(name);
        let turn = self.begin("backup", &name)?;
        let covers_all_tables = wanted.tables.is_none();
        let taken = offload(&self.runtime, async move || turn.take(&name, &wanted, began_ms).await).await;
        match &taken {
            Ok(report) if let Some(cause) = report.failure() => {
                self.record_failure(&cause);
                tracing::warn!(cause, "a partial backup was kept");
            }
            Ok(report) => {
                self.recorder.taken(report, began_ms, covers_all_tables);
                tracing::info!(
                    name = report.name,
                    tables = report.tables,
                    rows = report.rows,
                    bytes = report.bytes,
                    duration_ms = report.duration_ms,
                    "backup taken"
                );
            }
            // These are the caller's errors and do not count as failed backups.
            Err(
                BackupError::BadName(_) | BackupError::Exists(_) | BackupError::Table(TableError::NoTable(_)),
            ) => {}
            Err(cause) => {
                self.record_failure(&cause.to_string());
                tracing::error!(%cause, "a backup failed");
            }
        }
        taken
    }

    /// Writes a backup of tables as they were at an earlier moment, with whole transactions only. It reads their history
    /// or the archive. [`restore`](Self::restore) then brings them back.
    ///
    /// # Errors
    /// `Unsupported` with the available periods if the moment is not available; `Busy`, `NoDirectory`, `Io`, `Table`.
    pub async fn create_at(self: &Arc<Self>, moment: Moment) -> Result<PastBackup, BackupError> {
        let turn = self.begin("backup as of", &moment.at)?;
        offload(&self.runtime, async move || turn.owner.write_past(&moment, &turn.progress).await).await
    }

    /// Backs up some tables into the archive, and returns the stamps between which it shows them.
    pub(crate) async fn create_base(
        self: &Arc<Self>,
        name: &str,
        scope: Scope,
        tables: Vec<String>,
    ) -> Result<BTreeMap<String, Span>, BackupError> {
        let (turn, name) = (self.begin("backup", name)?, name.to_owned());
        let wanted = NewBackup { name: None, tables: Some(tables), scope, allow_partial: true };
        offload(&self.runtime, async move || {
            turn.take(&name, &wanted, 0).await?;
            Ok(spans_in(&turn.owner.directory_for(&name)?.read(&name)?))
        })
        .await
    }

    /// The name of the node or cluster in the names of its backups.
    pub(crate) fn series(&self, scope: Scope) -> String {
        let cluster = self.catalog.router().cluster_id().filter(|_| scope == Scope::Cluster);
        cluster.map_or_else(|| self.node.clone(), names::of_cluster)
    }

    /// Whether this node is a member of a cluster, or is starting as one.
    #[must_use]
    pub fn is_in_cluster(&self) -> bool {
        self.catalog.has_groups() || self.catalog.directory().awaits_groups()
    }

    pub(crate) fn record_failure(&self, cause: &str) {
        self.recorder.failed(cause, self.catalog.monotonic_ms());
    }
}

impl OperationPermit {
    async fn take(&self, name: &str, wanted: &NewBackup, began_ms: u64) -> Result<BackupReport, BackupError> {
        let (owner, file, scope) = (&self.owner, file_name(name)?, wanted.scope);
        // Any node can restore a cluster backup by name, so the name must not be ambiguous.
        if scope == Scope::Cluster
            && owner.describe_on_other_nodes().await.iter().any(|backup| backup.name == name)
        {
            return Err(BackupError::Exists(name.to_owned()));
        }
        let mut out = owner.create_file(name).await?;
        let Contents { written, missing, clock, created_ms } = match scope {
            Scope::Cluster if owner.is_in_cluster() => self.write_cluster(wanted, &file, &mut out).await?,
            _ => self.write_node(wanted, &file, &mut out).await?,
        };
        let mut draft = out.finish().map_err(BackupError::io("write", &file))?;
        let has_suffix = !missing.is_empty() && names::is_scheduled(&owner.series(scope), name);
        let name = format!("{name}{}", if has_suffix { names::PARTIAL } else { "" });
        draft.rename(&name);
        draft.keep()?;
        let Written { tables, rows, raw_bytes, bytes } = written;
        let duration_ms = owner.catalog.monotonic_ms().saturating_sub(began_ms);
        Ok(BackupReport {
            name,
            tables,
            rows,
            raw_bytes,
            bytes,
            clock,
            created_ms,
            duration_ms,
            left_out: missing,
        })
    }

    /// Only a node that keeps the archive makes its backups usable as bases.
    async fn marks(&self, wanted: &NewBackup) -> Marks {
        let series = self.owner.archive_series(wanted.scope);
        match self.owner.options.has_archive {
            true => Marks::before(&self.owner.catalog, &series, wanted.tables.as_deref()).await,
            false => Marks::default(),
        }
    }

    async fn write_node(
        &self,
        wanted: &NewBackup,
        file: &str,
        out: &mut Encrypting<Draft>,
    ) -> Result<Contents, BackupError> {
        let (catalog, tables) = (&*self.owner.catalog, wanted.tables.as_deref());
        let unknown =
            (tables.is_none() && catalog.directory().awaits_groups()).then(|| ALL_TABLES.to_owned());
        let marks = self.marks(wanted).await;
        let moment = open_snapshot(catalog, tables).await;
        let source = Source { catalog, moment: &moment, node: &self.owner.node, id: random_id() };
        let missing: Vec<String> = moment.unreachable().keys().cloned().chain(unknown).collect();
        check_complete(wanted, &missing)?;
        let reachable = moment.tables().iter().map(|table| table.schema.name().to_owned());
        let reachable: Vec<String> = reachable.filter(|name| !missing.contains(name)).collect();
        let tables = (tables.or(Some(&reachable)), coverage(Scope::Node, &missing, marks).await);
        let (_, written) = write_snapshot(&source, tables, file, out, &self.progress)?;
        Ok(Contents { written, missing, clock: moment.clock(), created_ms: moment.time_ms() })
    }

    async fn write_cluster(
        &self,
        wanted: &NewBackup,
        file: &str,
        out: &mut Encrypting<Draft>,
    ) -> Result<Contents, BackupError> {
        let marks = self.marks(wanted).await;
        let mut cut = tokio::select! {
            cut = Cut::partial(self.owner.catalog.admin(), &self.owner.node, wanted.tables.as_deref()) => cut?,
            cause = self.progress.stopped() => return Err(cause),
        };
        if let Some(names) = &wanted.tables {
            let is_replicated = |name: &String| {
                cut.unavailable.contains(name)
                    || cut.tables.iter().any(|table| table.node.is_none() && table.schema.name() == name)
            };
            let is_local = |name: &String| {
                cut.missing.iter().any(|(_, table)| table.as_ref() == Some(name))
                    || cut.tables.iter().any(|table| table.node.is_some() && table.schema.name() == name)
            };
            if let Some(absent) = names.iter().find(|name| !is_replicated(name) && !is_local(name)) {
                return Err(TableError::NoTable(absent.clone()).into());
            }
            // An unreachable node matters only if local tables were selected.
            if !names.iter().any(is_local) {
                cut.missing.clear();
            }
        }
        let (missing, created_ms) = (missing_from(&cut), cut.time_ms);
        check_complete(wanted, &missing)?;
        let coverage = coverage(Scope::Cluster, &missing, marks).await;
        let (_, written) = write_cut(
            (cut, coverage),
            (&self.owner.node, self.owner.catalog.limits()),
            file,
            out,
            &self.progress,
        )
        .await?;
        Ok(Contents { written, missing, clock: 0, created_ms })
    }
}

async fn coverage(scope: Scope, missing: &[String], marks: Marks) -> Coverage {
    Coverage { scope, missing: missing.to_vec(), spans: marks.after().await, ..Coverage::default() }
}

fn check_complete(wanted: &NewBackup, missing: &[String]) -> Result<(), BackupError> {
    if missing.is_empty() || wanted.allow_partial {
        Ok(())
    } else {
        Err(BackupError::Partial(missing.to_vec()))
    }
}
