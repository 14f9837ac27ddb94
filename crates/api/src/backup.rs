//! The types of the JSON API about backups, exports and imports.

use mnemon_backup::{BackupReport, RestorePlan};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The backup status of a node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BackupStatus {
    /// The last backup taken since the node started.
    pub last: Option<BackupReport>,
    /// The age of the newest known backup, which may have been taken before the node started.
    pub age_s: Option<u64>,
    /// The number of backups taken since the node started.
    pub taken: u64,
    /// The number of backups that failed since the node started.
    pub failed: u64,
    /// The error of the last backup, if none has succeeded since.
    pub failure: Option<String>,
    /// The number of restores since the node started.
    pub restored: u64,
    /// The operation in progress.
    pub running: Option<String>,
}

/// `GET /api/v1/backups`
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BackupList {
    /// The backups in the directory, by name.
    pub backups: Vec<Backup>,
    /// The operation in progress.
    pub running: Option<String>,
}

/// A backup in the directory, as described by its header.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Backup {
    /// Its name.
    pub name: String,
    /// The size of its file.
    pub bytes: u64,
    /// When it was taken, in milliseconds since the epoch.
    pub created_ms: u64,
    /// The value of the store's commit clock when the backup's snapshot was taken.
    pub clock: u64,
    /// The node that the tables came from.
    pub node: String,
    /// The tables in it.
    pub tables: Vec<String>,
    /// The error, if the backup's header cannot be read.
    pub failure: Option<String>,
}

/// `POST /api/v1/backups`. The response is a job.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct NewBackup {
    /// The name. By default it is derived from the node name and the time.
    pub name: Option<String>,
    /// The tables to include. The default is all tables.
    pub tables: Option<Vec<String>>,
}

/// `POST /api/v1/backups/NAME/restore`. The response is a job.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Restore {
    /// The restore action for each table.
    pub plan: RestorePlan,
    /// Defers the restore until the node's next start.
    pub at_next_start: bool,
}

/// `POST /api/v1/tables/NAME/import`
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Imported {
    /// Records that were written.
    pub records: u64,
    /// The number of written records that replaced an existing record.
    #[serde(default)]
    pub replaced: u64,
}
