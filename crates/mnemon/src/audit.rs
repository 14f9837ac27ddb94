//! Records the program's drops, restores and schema changes in the node's audit log.

use mnemon_backup::BackupError;
use mnemon_table::diagnostics::{PROGRAM, PendingAudit};
use mnemon_table::{Catalog, TableError};

use crate::spans;

/// The error of an audited change. Its text is not logged, because it may contain values of records.
pub(crate) trait Failure {
    /// Whether the change may have been applied, in whole or in part.
    fn may_have_effect(&self) -> bool;
}

impl Failure for TableError {
    fn may_have_effect(&self) -> bool {
        matches!(self, Self::OutcomeUnknown(_))
    }
}

impl Failure for BackupError {
    fn may_have_effect(&self) -> bool {
        matches!(self, Self::Incomplete { .. } | Self::Table(TableError::OutcomeUnknown(_)))
    }
}

/// Runs a change of `subject`, which is a table or a backup.
pub(crate) async fn audited<T, E: Failure>(
    catalog: &Catalog,
    operation: &'static str,
    subject: &str,
    work: impl Future<Output = Result<T, E>>,
) -> Result<T, E> {
    let pending = PendingAudit::begin(catalog, PROGRAM, "", format!("{operation} {subject}"));
    let result = spans::slow(operation, Some(subject), work).await;
    pending.end(match &result {
        Ok(_) => "ok",
        Err(error) if error.may_have_effect() => "unknown",
        Err(_) => "failed",
    });
    result
}
