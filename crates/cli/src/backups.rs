//! The backup settings of `mnemon serve`.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use mnemon_backup::Scope;
use mnemon_node::NodeBuilder;

use crate::values::{in_any_case, seconds};

#[derive(Clone, Debug, PartialEq, Eq, Args)]
pub(crate) struct BackupFlags {
    /// Backup directory [default: backups in the data directory].
    #[arg(long, env = "MNEMON_BACKUP_DIR", value_name = "DIR")]
    backup_dir: Option<PathBuf>,

    /// Interval between scheduled backups of all tables, in seconds; 0 disables them.
    #[arg(long, env = "MNEMON_BACKUP_EVERY", value_name = "SECONDS", default_value = "0", value_parser = seconds(..))]
    backup_every: u64,

    /// Number of scheduled backups to keep.
    #[arg(long, env = "MNEMON_BACKUP_KEEP", value_name = "N", default_value = "7")]
    backup_keep: usize,

    /// Minimum age at which a scheduled backup is removed, in seconds or with a unit, such as 30d.
    #[arg(long, env = "MNEMON_BACKUP_KEEP_FOR", value_name = "SECONDS", default_value = "0", value_parser = seconds(..))]
    backup_keep_for: u64,

    /// Keeps all changes beside the backups, so that `ctl restore --at` reaches any moment since the oldest one.
    #[arg(long, env = "MNEMON_ARCHIVE")]
    archive: bool,

    /// Scope of scheduled backups: cluster for one backup of all nodes, or node for one backup per node.
    #[arg(long, env = "MNEMON_BACKUP_SCOPE", value_name = "SCOPE", default_value = "cluster", value_parser = in_any_case::<Scope>)]
    backup_scope: Scope,

    /// File with the keys of encrypted backups, one per line; the first encrypts.
    #[arg(long, env = "MNEMON_BACKUP_KEY_FILE", value_name = "FILE")]
    backup_key_file: Option<PathBuf>,

    /// Location that receives a copy of each scheduled backup, as s3://BUCKET/PREFIX.
    #[arg(long, env = "MNEMON_BACKUP_URL", value_name = "URL")]
    backup_url: Option<String>,

    /// Lets the Unix group of the data and backup directories read them and their new files.
    #[arg(long, env = "MNEMON_GROUP_ACCESS")]
    group_access: bool,
}

impl BackupFlags {
    pub(crate) fn apply(&self, node: NodeBuilder) -> NodeBuilder {
        let node = self.backup_dir.iter().fold(node, NodeBuilder::backup_dir);
        let node = self.backup_key_file.iter().fold(node, NodeBuilder::backup_key_file);
        let node = self.backup_url.iter().fold(node, NodeBuilder::backup_url);
        node.backup_every(Duration::from_secs(self.backup_every))
            .backup_keep(self.backup_keep)
            .backup_keep_for(Duration::from_secs(self.backup_keep_for))
            .archive(self.archive)
            .group_access(self.group_access)
            .backup_scope(self.backup_scope)
    }
}
