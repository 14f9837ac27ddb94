//! Lets clients of the catalog request backups without depending on this crate.

use std::sync::{Arc, Weak};

use mnemon_table::{BackupHandler, BackupRefused, BackupTaken, BackupWanted, ServingPeer, TakingBackup};

use crate::coverage::{NewBackup, Scope};
use crate::error::BackupError;
use crate::peers;
use crate::service::Backups;

/// The catalog's backup handler. The reference is weak, because the catalog must not keep the node's services alive.
struct CatalogBackups(Weak<Backups>);

impl Backups {
    /// Lets the clients of the node's catalog request backups.
    pub fn serve_clients(self: &Arc<Self>) {
        self.catalog().set_backup_handler(Arc::new(CatalogBackups(Arc::downgrade(self))));
    }
}

impl BackupHandler for CatalogBackups {
    fn serve(&self, request: &[u8]) -> ServingPeer {
        let (backups, request) = (self.0.upgrade(), request.to_vec());
        Box::pin(async move { peers::serve(backups?, request).await })
    }

    fn take(&self, BackupWanted { name, tables, is_of_node, allows_partial }: BackupWanted) -> TakingBackup {
        let scope = if is_of_node { Scope::Node } else { Scope::Cluster };
        let wanted = NewBackup { name, tables, scope, allow_partial: allows_partial };
        let backups = self.0.upgrade();
        Box::pin(async move {
            let backups = backups.ok_or_else(|| BackupRefused {
                word: "ERR",
                message: "the node is stopping; connect to another node".to_owned(),
            })?;
            let refused =
                |cause: BackupError| BackupRefused { word: cause.word(), message: cause.to_string() };
            let report = backups.create_with(wanted).await.map_err(refused)?;
            let (tables, rows, bytes) = (report.tables, report.rows, report.bytes);
            Ok(BackupTaken { name: report.name, tables, rows, bytes, left_out: report.left_out })
        })
    }
}
