//! Migrates a local table to another local table, which has other storage, another key order or transformed records.
//!
//! No other node takes part, so there is no job, and a crash leaves either the old table or the new one.

use std::sync::Arc;

use mnemon_control::AttemptId;
use mnemon_store::SchemaJob;
use tokio::sync::MutexGuard;

use super::fence::{Fenced, LIFTED_MAX};
use super::target::Target;
use super::{Copying, Migration};
use crate::admin::Admin;
use crate::admin::alter::record_change::RowMapping;
use crate::admin::jobs::changes::ChangeGuard;
use crate::error::TableError;
use crate::rekeying::Rekeying;
use crate::router::local_move::LocalMove;
use crate::schema::Schema;

/// Replaces a local table with a copy that has `schema`, and returns the number of its records. Writes continue, and
/// wait only during the switch.
///
/// The schema lock is released last. Otherwise the end of this move could unlock or unmark the table during the next.
pub(in crate::admin) async fn migrate_locally(
    admin: &Admin,
    _changing: MutexGuard<'_, ()>,
    schema: Schema,
    mapping: Option<RowMapping>,
    listed: &ChangeGuard<'_>,
) -> Result<u64, TableError> {
    listed.begin()?;
    let name = schema.name().to_owned();
    let (local_move, migration) =
        LocalMove::new(Box::pin(migrate(admin.shared(), schema, mapping, listed.job().clone())));
    let _moving = admin.directory.moving_locally(&name, local_move);
    migration.await
}

async fn migrate(
    admin: Arc<Admin>,
    schema: Schema,
    mapping: Option<RowMapping>,
    progress: Arc<SchemaJob>,
) -> Result<u64, TableError> {
    let (admin, progress) = (&*admin, &progress);
    let source = &admin.directory().user_table(schema.name())?.newest_handle();
    let before = &Schema::clone(&source.schema());
    let rekeying = Rekeying::between(before, &schema);
    let mut load = admin.begin_move(schema).await?;
    // Otherwise writes would wait while the indexes are built.
    load.build_indexes(progress).await?;
    if mapping.is_some() {
        load.begin_transformation().await?;
    }
    // The fence is never lifted, because it waits for no other node.
    let copying = Copying {
        rekeying,
        lifted_fences: LIFTED_MAX,
        ..Copying::new(Target::Table(Box::new(load)), mapping)
    };
    let migration = Migration { admin, source, before, progress, attempt: AttemptId(0) };
    let (Copying { target: Target::Table(mut load), fenced: Some(Fenced::Local(lock)), .. }, records) =
        migration.fill(copying).await?
    else {
        return Err(TableError::Transforming(source.name()));
    };
    debug_assert!(source.first_version().is_write_locked(), "the switch happens behind the fence");
    load.complete(progress).await?;
    debug_assert!(source.id() == load.table().id(), "a move ends after the handles lead to the new rows");
    lock.keep();
    Ok(records)
}
