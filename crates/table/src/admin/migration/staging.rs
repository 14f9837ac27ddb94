//! Stages new rows for an unpartitioned table in the table's own group, on behalf of any node.
//!
//! One replica holds the reservation and the fence in a session. If the session ends before the switch, both are
//! released and the table is unchanged. A prepared joint switch (`restoring.rs`) keeps both until it is resolved.

use std::sync::Arc;
use std::time::Duration;

use mnemon_store::{Check, Commit, Group, GuardedChange, NewTable, StoreError, encoding};
use tokio::sync::Mutex;

use super::fencing::MoveFence;
use crate::admin::Admin;
use crate::admin::lifecycle::reservation::{Claim, Replaces, ReservedName};
use crate::directory::{APPLY_TIMEOUT, StoredDefinition, definition, new_rows, tables_named};
use crate::error::TableError;
use crate::local::LocalTable;
use crate::router::Destination;
use crate::router::remote::{RemoteSession, Reply, Request, StagingStep, undecodable};
use crate::schema::{Schema, Storage};
use crate::table_version::TableVersion;

/// How long a session outlives its caller. This is short because the session may hold a fence.
const IDLE_LIMIT: Duration = Duration::from_secs(6);

/// The caller's handle of a staging session.
pub(in crate::admin) struct Staging(RemoteSession);

/// The state of a session on its replica.
struct StagedRows {
    /// Declared first, so that dropping lifts the fence before it releases the rows.
    fence: Option<MoveFence>,
    rows: ReservedName,
    schema: Schema,
    group: Arc<dyn Group>,
}

impl Staging {
    /// Reserves empty rows with this schema. The caller must be running the table's job.
    pub(super) async fn open(table: &TableVersion, schema: &Schema) -> Result<Self, TableError> {
        let request = Request::OpenStaging(definition(schema)?);
        let (session, _) = RemoteSession::open(table, Destination::whole(table.name()), request).await?;
        Ok(Self(session.kept_alive(IDLE_LIMIT)))
    }

    pub(super) async fn run(&self, step: StagingStep) -> Result<(), TableError> {
        self.ask(step).await?.flag().map(drop)
    }

    /// The check with which a joint switch replaces the fenced table.
    pub(super) async fn successor(&self) -> Result<Check<'static>, TableError> {
        let Reply::Commit(commit) = self.ask(StagingStep::Describe).await? else { return Err(undecodable()) };
        let (table, replaces) = Commit::decode(&commit)?.successors().next().ok_or_else(undecodable)?;
        Ok(Check::Successor { table, replaces })
    }

    async fn ask(&self, step: StagingStep) -> Result<Reply, TableError> {
        match self
            .0
            .ask(Request::Stage { session: self.0.id, step })
            .await
            .map_err(TableError::after_routing)?
        {
            Reply::NoSession => Err(aborted()),
            reply => Ok(reply),
        }
    }
}

pub(super) fn aborted() -> TableError {
    let cause =
        "the change was aborted and had no effect, because a replica was unavailable or has moved; retry";
    StoreError::NoQuorum(cause.to_owned()).into()
}

impl StagedRows {
    async fn write(&self, table: &TableVersion, mut commit: Commit<'_>) -> Result<(), TableError> {
        commit.ops.iter_mut().for_each(|op| op.table = self.rows.id);
        commit.checks = vec![Check::Schema { table: self.rows.id, version: self.schema.version() }];
        let outcomes = match self.group.commit(&commit).await {
            Err(StoreError::Conflict { .. } | StoreError::NoTable(_)) => return Err(aborted()),
            Err(StoreError::Duplicate { index, .. }) => return Err(self.schema.duplicate_error(&index)),
            applied => applied?.outcomes,
        };
        let refusal = outcomes.into_iter().find_map(Result::err);
        refusal.map_or(Ok(()), |cause| Err(TableError::Refused { table: table.name(), cause }))
    }

    async fn switch(&mut self, admin: &Admin, table: &TableVersion) -> Result<(), TableError> {
        let fence = self.fence.as_mut().ok_or_else(aborted)?;
        if table.is_numbered() {
            return fence.replace_rows(self.rows.id).await;
        }
        self.rows.open(Some(fence)).await?;
        let remembered = admin.remember_schema(&table.owner()).await;
        self.group.copied(None, Some(APPLY_TIMEOUT)).await;
        remembered.map_err(|cause| cause.after_partial("the records were replaced"))
    }
}

impl Admin {
    /// Opens a staging session on a replica.
    pub(crate) async fn open_staging(
        &self,
        replica: &LocalTable,
        definition: &[u8],
    ) -> Result<Reply, TableError> {
        replica.read_barrier().await.or_else(TableError::unless_damaged)?;
        if replica.is_write_locked() {
            return Err(TableError::Transforming(replica.name()));
        }
        let stored = StoredDefinition::parse(replica.id(), Arc::new(definition.to_vec()))?;
        let group = self.groups().of_store(replica.store()).ok_or(StoreError::Closed)?;
        // The session of an earlier job may be on a node that is down.
        for earlier in tables_named(replica.store(), &replica.name()).filter(|table| *table != replica.id()) {
            group.change_guarded(GuardedChange::Revoke(earlier)).await?;
        }
        let placeholder = StoredDefinition::parse(replica.id(), replica.copy().definition())?.placeholder();
        let new = NewTable { number: None, ..new_rows(stored.schema(), placeholder)? };
        let (schema, claim) =
            (stored.schema().clone(), Claim { replaces: Replaces::ReplicatedTable, attempt: None });
        let rows = self.reserve_name(group.clone(), new, claim).await?;
        {
            // The watcher does not report this node's own reservations, but it reports their end.
            let mut directory = self.directory.write();
            if rows.check_held().is_ok() {
                directory.begin_staging(&replica.name(), replica.store());
            }
        }
        replica
            .open_session(Mutex::new(StagedRows { fence: None, rows, schema, group }), IDLE_LIMIT)
            .map(Reply::opened)
    }

    /// Confirms that the table has no fence, and completes the steps that follow a switch.
    pub(crate) async fn settle_staging(&self, replica: &LocalTable) -> Result<Reply, TableError> {
        replica.read_barrier().await.or_else(TableError::unless_damaged)?;
        if replica.is_write_locked() {
            return Err(TableError::Transforming(replica.name()));
        }
        if replica.schema().storage() == Storage::Ram {
            self.repair_placeholder(replica).await?;
        }
        let group = self.groups().of_store(replica.store()).ok_or(StoreError::Closed)?;
        group.copied(None, Some(APPLY_TIMEOUT)).await;
        Ok(Reply::Flag(true))
    }

    /// Runs a step in a session of a replica.
    pub(crate) async fn stage(
        &self,
        replica: &LocalTable,
        session: u64,
        step: &StagingStep,
    ) -> Result<Reply, TableError> {
        let Some(staged) = replica.session::<Mutex<StagedRows>>(session) else { return Ok(Reply::NoSession) };
        let mut staged = staged.lock().await;
        match step {
            StagingStep::Write(commit) => staged.write(replica, Commit::decode(commit)?).await?,
            StagingStep::History(step) => {
                let step = encoding::decode(step).map_err(StoreError::Encoding)?;
                staged.group.change_history(staged.rows.id, step).await?;
            }
            StagingStep::Fence => staged.fence = Some(MoveFence::in_own_group(self, replica).await?),
            StagingStep::Switch => {
                self.router.sessions.close(session);
                staged.switch(self, replica).await?;
            }
            StagingStep::Describe => {
                let replaces = Some(staged.fence.as_ref().ok_or_else(aborted)?.predecessor());
                let checks = vec![Check::Successor { table: staged.rows.id, replaces }];
                return Ok(Reply::Commit(Commit { checks, ..Commit::default() }.encode()?));
            }
        }
        Ok(Reply::Flag(true))
    }
}
