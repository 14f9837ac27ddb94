//! The calls that change where and how a table is stored. Each validates the change, submits it as a job and waits.

use std::sync::Arc;

use mnemon_control::FormatLevel;
use mnemon_store::SchemaJob;

use super::copy_change::{CopyChange, common_storage};
use super::plan::LayoutChange;
use crate::admin::Admin;
use crate::admin::jobs::{IfBusy, JobGoal};
use crate::admin::lifecycle::placing::check_enough_nodes;
use crate::boxed::Boxed;
use crate::error::TableError;
use crate::schema::{Placement, Storage};

/// Computes a change from the table's current state.
type ChangeFn<'f> = &'f (dyn Fn() -> Result<LayoutChange, TableError> + Sync);

impl Admin {
    /// Changes the placement, partition count or storage of a table or database while it is read and written.
    /// Handles and subscriptions stay valid. Once its job is submitted, the change continues if the future is
    /// dropped. Unless the table is local, it also continues without this node. Must be called inside a tokio runtime.
    /// The placement `Local` [declares](crate::schema::Schema::is_declared_local) a table that is already local.
    ///
    /// # Errors
    /// `OutcomeUnknown` if the job is stalled, or this node cannot follow it. Nothing was changed after any other
    /// error: `BadSchema` for an invalid layout; `Occupied` if another node has local data under the name;
    /// `Unsupported` outside a cluster, for an eventual table, for a partition, and for making a table
    /// local; `Transforming` if another job of the table is stalled; `NoTable`, `NoQuorum`, `Loading`, `Cancelled`.
    pub async fn change_layout(&self, name: &str, change: LayoutChange) -> Result<(), TableError> {
        self.directory().check_placeable(name)?;
        if let Some(placement) = &change.placement {
            check_enough_nodes(self, name, placement).await?;
        }
        self.run_layout_job(name, &|| Ok(change.clone())).await?;
        if change.placement == Some(Placement::Local) { self.declare_local(name).await } else { Ok(()) }
    }

    fn declare_local<'f>(&'f self, name: &'f str) -> Boxed<'f, ()> {
        Box::pin(async move {
            let _changing = self.changing.lock().await;
            let table = self.directory().replica(name)?;
            if *table.schema().placement() != Placement::Local {
                return Err(TableError::Transforming(name.to_owned()));
            }
            let schema =
                table.schema().alter().version(table.next_schema_version()).declared_local().build()?;
            self.install(&table, schema).await
        })
    }

    /// Replicates a local table, moves a replicated one, or merges the partitions of a table.
    ///
    /// # Errors
    /// Same as [`change_layout`](Self::change_layout).
    pub async fn place_table(&self, name: &str, placement: Placement) -> Result<(), TableError> {
        self.change_layout(name, LayoutChange { placement: Some(placement), ..LayoutChange::default() }).await
    }

    /// Gives a table or database `count` partitions with `copies` replicas each.
    ///
    /// # Errors
    /// Same as [`change_layout`](Self::change_layout).
    pub async fn partition_table(
        &self,
        name: &str,
        count: u32,
        copies: u16,
        storage: Option<Storage>,
    ) -> Result<(), TableError> {
        let (placement, partitions) = (Some(Placement::Count(copies)), Some(count));
        self.change_layout(name, LayoutChange { placement, partitions, storage, ..LayoutChange::default() })
            .await
    }

    /// Like `place_table`, but also moves a partition. For the balancer: the job of a partition is not resumed,
    /// because the balancer plans again after a failure.
    ///
    /// # Errors
    /// Same as [`change_layout`](Self::change_layout).
    pub async fn place_any(&self, name: &str, placement: Placement) -> Result<(), TableError> {
        let change = LayoutChange { placement: Some(placement), ..LayoutChange::default() };
        self.run_layout_job(name, &|| Ok(change.clone())).await
    }

    /// Changes one replica of a table, like Mnesia's `add_table_copy`, `del_table_copy`, `move_table_copy` and
    /// `change_table_copy_type`.
    ///
    /// # Errors
    /// `BadSchema` for an invalid change, and the errors of [`change_layout`](Self::change_layout).
    pub fn change_copies<'f>(&'f self, name: &'f str, change: CopyChange) -> Boxed<'f, ()> {
        Box::pin(async move {
            self.directory().check_placeable(name)?;
            let with_change = || {
                let replicas = change.clone().apply(self.directory().replicas_of_table(name)?);
                let replicas =
                    replicas.map_err(|cause| TableError::BadSchema(format!("table {name:?}: {cause}")))?;
                let storage = common_storage(&replicas);
                let placement = match storage {
                    Some(_) => Placement::Nodes(replicas.into_iter().map(|(node, _)| node).collect()),
                    None => Placement::Mixed(replicas),
                };
                Ok(LayoutChange { placement: Some(placement), storage, ..LayoutChange::default() })
            };
            self.run_layout_job(name, &with_change).await
        })
    }

    /// Submits a change and waits for it. Accepts more copies than the cluster has nodes.
    pub(in crate::admin) fn run_layout_job<'f>(
        &'f self,
        name: &'f str,
        change: ChangeFn<'f>,
    ) -> Boxed<'f, ()> {
        Box::pin(async move {
            loop {
                self.await_earlier_job(name).await?;
                let change = change()?;
                let Some(plan) = self.plan(name, &change).await? else { return Ok(()) };
                if change.is_eventual && !plan.is_local() {
                    self.router.require_level(FormatLevel::SAFE_DEFAULTS).await?;
                }
                let submitted = if plan.is_local() {
                    let (table, description) = (name.to_owned(), change.to_string());
                    let run = |admin: Arc<Self>, attempt, progress: Arc<SchemaJob>| async move {
                        admin.attempt_layout_change((&table, &change), attempt, &progress).await
                    };
                    self.start_own_job(name, description, IfBusy::GiveUp, run).await?
                } else {
                    let node = self.first_runner(name, change.placement.as_ref())?;
                    self.submit_goal(name, &JobGoal::Layout(change), node).await?
                };
                // Otherwise another job was submitted first, and the change must be derived from its result.
                if let Some(job) = submitted {
                    return self.await_job(name, job).await;
                }
            }
        })
    }

    /// The node for the first attempt. Prefers a node in both placements, which can copy the rows locally.
    pub(super) fn first_runner(&self, name: &str, new: Option<&Placement>) -> Result<String, TableError> {
        let allocator = self.allocator(name)?;
        let (own, up) = (allocator.own_name(), allocator.nodes_up());
        let new = new.and_then(Placement::named_nodes).unwrap_or_default();
        let holders =
            self.directory().replicas_of_table(name).unwrap_or_default().into_iter().map(|(node, _)| node);
        let holders = holders.filter(|node| up.contains(node));
        Ok(holders.min_by_key(|node| (!new.contains(node), *node != own)).unwrap_or(own))
    }
}
