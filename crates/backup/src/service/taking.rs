//! Takes a backup into the backup directory, and records its outcome.

use std::sync::Arc;

use mnemon_table::TableError;

use super::{Backups, OperationPermit, offload};
use crate::backup_directory::{Draft, file_name};
use crate::coverage::{ALL_TABLES, Scope};
use crate::create::{Source, missing_from, open_snapshot, random_id, write_cut, write_snapshot};
use crate::encryption::Encrypting;
use crate::error::BackupError;
use crate::names;
use crate::statistics::{BackupReport, partial_cause};
use crate::writer::Written;

/// The contents of a backup that was written.
struct Contents {
    written: Written,
    missing: Vec<String>,
    clock: u64,
    created_ms: u64,
}

impl Backups {
    /// Takes a consistent online backup of the given tables, or of all tables, on a blocking thread. The default name is made of
    /// the node name and the time.
    ///
    /// # Errors
    /// `Busy`, `BadName`, `Exists`, `NoDirectory`, `Io`, `Table`. No backup is created in these cases.
    pub async fn create(
        self: &Arc<Self>,
        name: Option<String>,
        tables: Option<Vec<String>>,
    ) -> Result<BackupReport, BackupError> {
        self.create_in(Scope::Node, name, tables).await
    }

    /// Like [`create`](Self::create), with a choice of scope. Outside a cluster, both scopes are the same.
    ///
    /// # Errors
    /// Same as `create`. A cluster backup fails with `Table` unless it can include every replicated table.
    pub async fn create_in(
        self: &Arc<Self>,
        scope: Scope,
        name: Option<String>,
        tables: Option<Vec<String>>,
    ) -> Result<BackupReport, BackupError> {
        let began_ms = self.catalog.monotonic_ms();
        let name = name.unwrap_or_else(|| names::default_name(&self.series(scope), self.catalog.now_ms()));
        let name = name.strip_suffix(crate::SUFFIX).map(str::to_owned).unwrap_or(name);
        let turn = self.begin("backup", &name)?;
        let covers_all_tables = tables.is_none() && !self.catalog.directory().awaits_groups();
        let taken =
            offload(&self.runtime, async move || turn.take(scope, &name, tables.as_deref(), began_ms).await)
                .await;
        match &taken {
            Ok(report)
                if names::is_partial(&report.name)
                    || scope == Scope::Cluster && !report.left_out.is_empty() =>
            {
                self.record_failure(&partial_cause(report))
            }
            Ok(report) => {
                self.recorder.taken(report, began_ms, covers_all_tables && report.left_out.is_empty());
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

    /// The name of the node or cluster in the names of its backups.
    pub(crate) fn series(&self, scope: Scope) -> String {
        let cluster = self.catalog.router().cluster_id().filter(|_| scope == Scope::Cluster);
        cluster.map_or_else(|| self.node.clone(), names::of_cluster)
    }

    pub(crate) fn record_failure(&self, cause: &str) {
        self.recorder.failed(cause, self.catalog.monotonic_ms());
    }
}

impl OperationPermit {
    async fn take(
        &self,
        scope: Scope,
        name: &str,
        tables: Option<&[String]>,
        began_ms: u64,
    ) -> Result<BackupReport, BackupError> {
        let (owner, file) = (&self.owner, file_name(name)?);
        // Any node can restore a cluster backup by name, so the name must not be ambiguous.
        if scope == Scope::Cluster
            && owner.describe_on_other_nodes().await.iter().any(|backup| backup.name == name)
        {
            return Err(BackupError::Exists(name.to_owned()));
        }
        let out = Encrypting::new(owner.backup_directory()?.create(name)?, owner.options.key.as_ref());
        let mut out = out.map_err(BackupError::io("write", &file))?;
        let is_in_cluster = owner.catalog.has_groups() || owner.catalog.directory().awaits_groups();
        let Contents { written, mut missing, clock, created_ms } = match scope {
            Scope::Cluster if is_in_cluster => self.write_cluster(tables, &file, &mut out).await?,
            _ => self.write_node(tables, &file, &mut out).await?,
        };
        let mut draft = out.finish().map_err(BackupError::io("write", &file))?;
        let has_suffix = !missing.is_empty() && names::is_scheduled(&owner.series(scope), name);
        let name = format!("{name}{}", if has_suffix { names::PARTIAL } else { "" });
        draft.rename(&name);
        draft.keep()?;
        missing.retain(|label| label != ALL_TABLES);
        if !missing.is_empty() {
            tracing::warn!(
                name,
                tables = missing.join(", "),
                "the backup lacks tables that are unreachable; take another backup when their nodes are up"
            );
        }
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

    async fn write_node(
        &self,
        tables: Option<&[String]>,
        file: &str,
        out: &mut Encrypting<Draft>,
    ) -> Result<Contents, BackupError> {
        let catalog = &*self.owner.catalog;
        let unknown =
            (tables.is_none() && catalog.directory().awaits_groups()).then(|| ALL_TABLES.to_owned());
        let moment = open_snapshot(catalog, tables).await;
        let source = Source { catalog, moment: &moment, node: &self.owner.node, id: random_id() };
        let missing: Vec<String> = moment.unreachable().keys().cloned().chain(unknown).collect();
        let reachable = moment.tables().iter().map(|table| table.schema.name().to_owned());
        let reachable: Vec<String> = reachable.filter(|name| !missing.contains(name)).collect();
        let tables = (tables.or(Some(&reachable)), missing.clone());
        let (_, written) = write_snapshot(&source, tables, file, out, &self.progress)?;
        Ok(Contents { written, missing, clock: moment.clock(), created_ms: moment.time_ms() })
    }

    async fn write_cluster(
        &self,
        tables: Option<&[String]>,
        file: &str,
        out: &mut Encrypting<Draft>,
    ) -> Result<Contents, BackupError> {
        let mut cut = tokio::select! {
            cut = self.owner.catalog.admin().cut(&self.owner.node, tables) => cut?,
            cause = self.progress.stopped() => return Err(cause),
        };
        if let Some(wanted) = tables {
            if let Some(absent) =
                wanted.iter().find(|name| cut.tables.iter().all(|table| table.schema.name() != *name))
            {
                return Err(TableError::NoTable(absent.clone()).into());
            }
            if cut.tables.iter().all(|table| table.node.is_none()) {
                cut.missing.clear();
            }
        }
        let (missing, created_ms) = (missing_from(&cut), cut.time_ms);
        let (_, written) = write_cut(cut, &self.owner.node, file, out, &self.progress).await?;
        Ok(Contents { written, missing, clock: 0, created_ms })
    }
}
