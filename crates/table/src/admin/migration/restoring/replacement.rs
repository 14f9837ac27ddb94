//! One table of a restore, with the successor that receives its rows.

use std::collections::BTreeSet;
use std::sync::Arc;

use mnemon_control::AttemptId;
use mnemon_store::{Check, GroupId, Kind, Row, SchemaJob};

use super::RestoreInto;
use super::job::HeldJob;
use crate::admin::Admin;
use crate::admin::backup::bulk_load::BulkLoad;
use crate::admin::jobs::IfBusy;
use crate::admin::migration::fence::{Fenced, LIFTED_MAX};
use crate::admin::migration::rewriting::with_layout_of;
use crate::admin::migration::staging::aborted;
use crate::admin::migration::target::Target;
use crate::admin::migration::{Copying, Migration};
use crate::directory::Moving;
use crate::error::TableError;
use crate::router::local_move::{LocalMove, MoveInProgress};
use crate::router::remote::FencePurpose;
use crate::router::row_stream::RowChange;
use crate::schema::Schema;
use crate::table::Table;

/// The fields are dropped in this order, so that waiting writers find the table unlocked.
pub(super) struct Replacement<'a> {
    /// The schema of the new rows.
    pub(super) schema: Schema,
    source: Source,
    copying: Copying<'a>,
    moving: Option<Moving<'a>>,
    local_move: Option<MoveInProgress>,
    job: HeldJob,
}

/// The table that is replaced.
struct Source {
    /// If the table is new, this is its successor.
    table: Arc<Table>,
    is_new: bool,
    schema: Schema,
    progress: Arc<SchemaJob>,
    attempt: AttemptId,
}

impl Source {
    fn migration<'a>(&self, admin: &'a Admin) -> Migration<'a, '_> {
        let Self { table, schema, progress, attempt, .. } = self;
        Migration { admin, source: table, before: schema, progress, attempt: *attempt }
    }

    /// The groups that store the new rows. Staged rows are in the table's own group.
    fn groups(&self, admin: &Admin, target: &Target<'_>) -> BTreeSet<GroupId> {
        match target {
            Target::Staged(_) => admin.directory().group_of(self.schema.name()).into_iter().collect(),
            _ => target.groups(admin),
        }
    }
}

impl<'a> Replacement<'a> {
    /// Starts to replace a strong replicated table.
    pub(super) async fn with_job(
        admin: &'a Admin,
        schema: &Schema,
        into: RestoreInto,
        if_busy: IfBusy,
    ) -> Result<Self, TableError> {
        let name = schema.name();
        let (mut job, attempt, progress) = HeldJob::start(admin, name, if_busy).await?;
        let open = async {
            let table = admin.directory.get(name)?.newest_handle();
            let (before, version) = admin.current_schema(&table).await?;
            let is_recreated = into == RestoreInto::NewTable;
            let is_as_seen = is_recreated || before.kind() == schema.kind() && before.has_records_of(schema);
            if !is_as_seen || before.is_eventual() {
                return Err(TableError::Transforming(table.name()));
            }
            let next = if is_recreated { schema.with_layout_history_of(&before) } else { before.clone() };
            let after = with_layout_of(&before, &next, version)?;
            let (target, moving) = admin.target_in_place(&table, &after, attempt).await?;
            let source = Source { table, is_new: false, schema: before, progress, attempt };
            let (migration, mut copying) = (source.migration(admin), Copying::new(target, None));
            // The previous job may have switched the table since its schema was read.
            migration.check_schema().await?;
            if into == RestoreInto::PresentRows {
                copying = migration.fill(copying).await?.0;
            }
            // Fail before the rows are loaded, if possible.
            let groups = source.groups(admin, &copying.target);
            migration.await_quorum(groups).await?;
            Ok((source, copying, moving))
        };
        let (source, copying, moving) = job.run(admin, open).await?;
        source.progress.enter("loading records", 0);
        Ok(Self { schema: schema.clone(), source, copying, moving, local_move: None, job })
    }

    /// Starts to replace a local table, or to create a table. The caller holds the schema lock.
    pub(super) async fn without_job(
        admin: &'a Admin,
        schema: &Schema,
        into: RestoreInto,
    ) -> Result<Self, TableError> {
        let (name, progress) = (schema.name(), Arc::<SchemaJob>::default());
        admin.directory().check_arrived(name)?;
        let old = match into {
            RestoreInto::NewTable => admin.directory().user_replica(name).map(Table::newest_handle),
            _ => Some(admin.directory.get(name)?.newest_handle()),
        };
        // The table may have been replicated while the caller waited for the lock.
        if old.as_ref().is_some_and(|old| old.is_shared() || old.is_given_up()) {
            return Err(TableError::Transforming(name.to_owned()));
        }
        let load = match old.as_ref().filter(|_| into != RestoreInto::NewTable) {
            Some(old) => begin_successor(admin, old, schema).await?,
            None => {
                let load = admin.begin_new(schema).await?;
                // A reserved table has its indexes already.
                load.build_indexes(&progress).await.map(|()| load)?
            }
        };
        let (is_new, table) = (old.is_none(), old.unwrap_or_else(|| load.table().clone()));
        let before = Schema::clone(&table.schema());
        let source = Source { table, is_new, schema: before, progress, attempt: AttemptId(0) };
        // The fence is never lifted, because it waits for no other node.
        let mut copying =
            Copying { lifted_fences: LIFTED_MAX, ..Copying::new(Target::Table(Box::new(load)), None) };
        let (mut moving, mut local_move) = (None, None);
        if into == RestoreInto::PresentRows {
            (moving, local_move) = mark_moving(admin, name);
            copying = source.migration(admin).fill(copying).await?.0;
        }
        Ok(Self { schema: schema.clone(), source, copying, moving, local_move, job: HeldJob::default() })
    }

    pub(super) fn table(&self) -> &Arc<Table> {
        &self.source.table
    }

    pub(super) fn is_local(&self) -> bool {
        matches!(&self.copying.target, Target::Table(load) if !load.table().is_shared())
    }

    /// Whether the successor is in the table's own replication group.
    pub(super) fn is_staged(&self) -> bool {
        matches!(self.copying.target, Target::Staged(_))
    }

    /// The successor of a local or new table.
    pub(super) fn load(&mut self) -> Option<&mut BulkLoad<'a>> {
        if let Target::Table(load) = &mut self.copying.target { Some(load) } else { None }
    }

    pub(super) async fn put(&mut self, admin: &Admin, mut rows: Vec<Row>) -> Result<(), TableError> {
        let (table, copying) = (&self.source.table, &mut self.copying);
        self.source.progress.advance(rows.len() as u64);
        let now_ms = table.now_ms();
        rows.retain(|row| !row.is_expired(now_ms));
        if self.schema.kind() == Kind::Bag {
            return self.job.run(admin, copying.target.add_to_bags(table, &rows)).await;
        }
        let changes = rows.into_iter().map(RowChange::Put).collect();
        self.job.run(admin, copying.write(table, changes)).await
    }

    pub(super) async fn delete(&mut self, admin: &Admin, key: Vec<u8>) -> Result<(), TableError> {
        self.job.run(admin, self.copying.write(&self.source.table, vec![RowChange::Delete(key.into())])).await
    }

    /// Fails if the rows have duplicates.
    pub(super) async fn end_rows(&mut self, admin: &Admin) -> Result<(), TableError> {
        self.job.run(admin, self.copying.write_deferred(&self.source.table)).await
    }

    /// Waits until a quorum of the successor's nodes has its rows.
    pub(super) async fn await_quorum(&mut self, admin: &Admin) -> Result<(), TableError> {
        let (migration, groups) =
            (self.source.migration(admin), self.source.groups(admin, &self.copying.target));
        self.job.run(admin, migration.await_quorum(groups)).await
    }

    /// Blocks writes to the table. The job of a staged table ends, because its group cannot check for a cancellation.
    pub(super) async fn fence(&mut self, admin: &'a Admin) -> Result<(), TableError> {
        if self.source.is_new {
            return Ok(());
        }
        let is_local = self.is_local();
        if is_local && self.moving.is_none() {
            (self.moving, self.local_move) = mark_moving(admin, self.schema.name());
        }
        self.source.progress.enter("switching", 0);
        let (migration, copying) = (self.source.migration(admin), &mut self.copying);
        let fence = async {
            migration.fence(copying, FencePurpose::Discard).await?;
            // The schema lock protects a local table, which may be damaged.
            if is_local { Ok(()) } else { migration.check_schema().await }
        };
        self.job.run(admin, fence).await?;
        if self.is_staged() {
            self.job.end(admin, Ok(())).await.map_err(TableError::before_switch)?;
        }
        Ok(())
    }

    /// The check with which a joint switch opens the successor of a replicated table.
    pub(super) async fn successor(&mut self) -> Result<Check<'static>, TableError> {
        match (&mut self.copying.target, &mut self.copying.fenced) {
            (Target::Staged(staging), _) => staging.successor().await.map_err(TableError::before_switch),
            (Target::Table(load), _) => {
                Ok(Check::Successor { table: load.prepare_opening().await?, replaces: None })
            }
            (Target::Partitions(new), Some(Fenced::Replicated(fence))) => {
                Ok(Check::Successor { table: new.reserved.id, replaces: Some(fence.predecessor()) })
            }
            (Target::Partitions(_), _) => Err(aborted()),
        }
    }

    /// Switches only this replicated table.
    pub(super) async fn switch(&mut self, admin: &Admin) -> Result<(), TableError> {
        let fence =
            if let Some(Fenced::Replicated(fence)) = self.copying.fenced.take() { Some(fence) } else { None };
        let switched = self.copying.target.switch(fence).await;
        self.job.end(admin, switched).await
    }

    /// Publishes the successor of a local table after the store has switched to it. A database is unlocked instead.
    pub(super) fn take_effect(&mut self) {
        let lock = self.copying.fenced.take();
        let Some(load) = self.load().filter(|load| !load.table().is_database()) else { return };
        load.take_effect();
        if let Some(Fenced::Local(lock)) = lock {
            lock.keep();
        }
        if let Some(rows) = load.table().here() {
            rows.store().notify_rows_replaced(rows.copy(), rows.clock());
        }
    }

    /// Releases the successor and the fence.
    pub(super) fn into_job(self) -> HeldJob {
        self.job
    }
}

/// Starts loading the next rows of a local table, whose handles and subscriptions stay valid.
async fn begin_successor<'a>(
    admin: &'a Admin,
    old: &Table,
    schema: &Schema,
) -> Result<BulkLoad<'a>, TableError> {
    old.check_schema_is(schema)?;
    if old.is_database() {
        return admin.begin_spare(old).await;
    }
    let mut load = admin.begin_move(schema.clone()).await?;
    load.build_indexes(&Arc::default()).await?;
    load.begin_transformation().await.map(|()| load)
}

/// Makes the writers of a local table wait instead of failing.
fn mark_moving<'a>(admin: &'a Admin, name: &str) -> (Option<Moving<'a>>, Option<MoveInProgress>) {
    let (local_move, in_progress) = LocalMove::until_dropped();
    (Some(admin.directory.moving_locally(name, local_move)), Some(in_progress))
}
