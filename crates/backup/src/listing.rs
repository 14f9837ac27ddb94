//! Describes the backups on this node, on other nodes and in the object store.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::backup_directory::BackupDirectory;
use crate::coverage::Scope;
use crate::encryption::is_encrypted;
use crate::error::BackupError;
use crate::names;
use crate::peers::{Request, ask_all};
use crate::service::{Backups, offload};

/// A backup, as described by its header.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "Backup"))]
#[non_exhaustive]
pub struct BackupInfo {
    /// Its name.
    pub name: String,
    /// The size of its file.
    pub bytes: u64,
    /// When it was taken, in milliseconds since the epoch.
    pub created_ms: u64,
    /// The value of the store's commit clock when the backup's snapshot was taken.
    pub clock: u64,
    /// The node that took it.
    pub node: String,
    /// The tables in it.
    pub tables: Vec<String>,
    /// The error, if the backup's header cannot be read.
    pub failure: Option<String>,
    /// Its scope, if the header was read. Headers in the object store are not read.
    pub scope: Option<Scope>,
    /// Whether it lacks tables that it was meant to contain.
    #[serde(default)]
    pub partial: bool,
    /// The tables that it lacks, as far as its header names them.
    #[serde(default)]
    pub missing: Vec<String>,
    /// Whether its file is encrypted, if its header was read.
    #[serde(default)]
    pub encrypted: bool,
    /// The node or URL that has the file, unless it is in this node's directory.
    pub location: Option<String>,
}

impl BackupInfo {
    /// A backup whose header has not been read.
    pub(crate) fn named(name: String, bytes: u64) -> Self {
        Self { partial: names::is_partial(&name), name, bytes, ..Self::default() }
    }

    fn read(directory: &BackupDirectory, name: String) -> Self {
        let (bytes, reader) =
            (directory.read_raw(&name, 0).map_or(0, |(_, bytes)| bytes), directory.read(&name));
        let encrypted = directory.read_raw(&name, 0).is_ok_and(|(file, _)| is_encrypted(file));
        let named = Self { encrypted, ..Self::named(name, bytes) };
        let (header, coverage) = match reader {
            Ok(reader) => (reader.header().clone(), reader.coverage().clone()),
            Err(cause) => return Self { failure: Some(cause.to_string()), ..named },
        };
        Self {
            created_ms: header.created_ms,
            clock: header.clock,
            node: header.meta.node,
            tables: header.meta.tables,
            scope: Some(coverage.scope),
            partial: named.partial || !coverage.missing.is_empty(),
            missing: coverage.missing,
            ..named
        }
    }
}

impl Backups {
    /// Describes the backups in this node's directory, sorted by name.
    ///
    /// # Errors
    /// `NoDirectory`, `Io`.
    pub async fn describe(self: &Arc<Self>) -> Result<Vec<BackupInfo>, BackupError> {
        let own = self.clone();
        offload(self.runtime(), async move || {
            let directory = own.backup_directory()?;
            let mut names = directory.names()?;
            names.sort_unstable();
            Ok(names.into_iter().map(|name| BackupInfo::read(&directory, name)).collect())
        })
        .await
    }

    /// Describes the cluster backups in the directories of the other reachable nodes.
    pub async fn describe_on_other_nodes(&self) -> Vec<BackupInfo> {
        let mut found = Vec::new();
        for (node, backups) in ask_all::<Vec<BackupInfo>>(self.catalog(), &Request::List).await {
            let backups = backups.into_iter().filter(|backup| backup.scope == Some(Scope::Cluster));
            found.extend(backups.map(|backup| BackupInfo { location: Some(node.clone()), ..backup }));
        }
        found
    }

    /// Describes the backups in the object store, if there is one.
    ///
    /// # Errors
    /// `Remote`.
    pub async fn describe_offsite(&self) -> Result<Vec<BackupInfo>, BackupError> {
        match &self.options.offsite {
            Some(offsite) => offsite.list().await,
            None => Ok(Vec::new()),
        }
    }
}
