//! The types of the JSON API about backups, exports and imports.

pub use mnemon_backup::{BackupInfo as Backup, NewBackup};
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
    /// The backups, by name.
    pub backups: Vec<Backup>,
    /// The error, if the object store could not be listed.
    pub offsite_failure: Option<String>,
    /// The operation in progress.
    pub running: Option<String>,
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

/// `POST /api/v1/backups/NAME/upload`
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Uploaded {
    /// The number of bytes received so far, which is the offset of the next chunk.
    pub bytes: u64,
}

/// `POST /api/v1/tables/NAME/import`
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Imported {
    /// Records that were written.
    pub records: u64,
    /// The number of written records that replaced an existing record.
    #[serde(default)]
    pub replaced: u64,
    /// Doubts about a CSV file, such as a column that mixes numbers and text.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}
