//! One attempt of a job that changes a table's layout. It moves the table's whole group if possible, and otherwise
//! prepares a target and runs the migration.

use mnemon_control::{AttemptId, JobChange, Verdict};
use mnemon_store::{GroupId, SchemaJob, StoreError};

use super::plan::{LayoutChange, Plan};
use super::target::Target;
use super::{Copying, Migration};
use crate::admin::Admin;
use crate::admin::lifecycle::reservation::{Claim, Replaces};
use crate::boxed::Boxed;
use crate::directory::{PARTITIONS, database_number};
use crate::error::TableError;
use crate::router::remote::{Alteration, FencePurpose, Request};
use crate::schema::{Placement, Schema};
use crate::table_version::TableVersion;

impl Admin {
    /// Runs an attempt. It starts from the table's current state, whatever earlier attempts have done.
    pub(in crate::admin) fn attempt_layout_change<'f>(
        &'f self,
        (name, change): (&'f str, &'f LayoutChange),
        attempt: AttemptId,
        progress: &'f SchemaJob,
    ) -> Boxed<'f, Verdict> {
        Box::pin(async move {
            // The log protects a replicated table against concurrent changes, but a local one needs the lock.
            let _changing =
                if self.directory().is_replicated(name) { None } else { Some(self.changing.lock().await) };
            progress.enter("preparing", 0);
            let Some(plan) = self.plan(name, change).await? else { return Ok(Verdict::Done) };
            if plan.keeps_rows && self.move_whole_group(&plan, attempt, progress).await? {
                plan.source.ask(Request::Alter(Alteration::Placed(plan.after.placement().clone()))).await?;
                return Ok(Verdict::Done);
            }
            self.migrate(plan, attempt, progress).await
        })
    }

    /// Gives the table's group the new placement if it holds no other table. Raft then transfers the rows, and
    /// clients never wait. Returns whether the group has the new placement.
    async fn move_whole_group(
        &self,
        plan: &Plan,
        attempt: AttemptId,
        progress: &SchemaJob,
    ) -> Result<bool, TableError> {
        let Plan { before, after, .. } = plan;
        let (name, allocator) = (after.name(), self.allocator(after.name())?);
        let needs_copy = after.partitions().is_some()
            || after.is_eventual()
            || after.belongs_to_main_group()
            || after.storage() != before.storage();
        let Some(group) = self.directory().group_of(name).filter(|group| *group != PARTITIONS && !needs_copy)
        else {
            return Ok(false);
        };
        progress.enter("moving replicas", 0);
        // A mixed group never moves, so that none of its replicas has to change its storage.
        let may_move = [before, after].iter().all(|of| of.placement().storages().is_empty());
        let is_placed = allocator.has_placement(group, after.placement())
            || may_move && allocator.move_group(attempt, group, name, after.placement()).await?;
        // The job is not done while only the old nodes have the rows. The balancer must not wait for one partition.
        if is_placed && !self.directory().is_partition(name) {
            allocator.await_rows(group).await?;
        }
        Ok(is_placed)
    }

    /// The move of a group decides its job, which can then only succeed. Reverses that decision if the group has none of
    /// the named nodes any more, because they were removed from the cluster.
    pub(in crate::admin) async fn undecide_if_move_is_undone(
        &self,
        (name, change): (&str, &LayoutChange),
        attempt: AttemptId,
    ) -> Result<(), TableError> {
        let log = self.job_log(name)?;
        let is_decided = log.jobs().borrow().of_table(name).is_some_and(|job| job.is_decided);
        let (Some(Placement::Nodes(wanted)), Some(group)) =
            (&change.placement, self.directory().group_of(name))
        else {
            return Ok(());
        };
        let is_undone = !self.allocator(name)?.nodes(group).iter().any(|node| wanted.contains(node));
        if is_decided && is_undone {
            log.record(JobChange::Undecide(attempt)).await?;
        }
        Ok(())
    }

    async fn migrate(
        &self,
        plan: Plan,
        attempt: AttemptId,
        progress: &SchemaJob,
    ) -> Result<Verdict, TableError> {
        progress.enter("preparing", 0);
        let replaces = if plan.is_local() { Replaces::LocalTable } else { Replaces::ReplicatedTable };
        let (Plan { source, before, mut after, keeps_rows }, claim) =
            (plan, Claim { replaces, attempt: Some(attempt) });
        let name = before.name();
        if database_number(name).is_some() {
            // A database has the same ID in every attempt, so only its version can reject an earlier attempt's rows.
            after = after.alter().version(after.version() + attempt.0).build()?;
        }
        if after.is_eventual() {
            let migration = Migration { admin: self, source: &source, before: &before, progress, attempt };
            return Box::pin(migration.make_eventual(&after, claim)).await.map(|()| Verdict::Done);
        }
        let target = if after.partitions().is_some() {
            Target::Partitions(self.create_partitions(&after, claim).await?)
        } else {
            let place = self.group_for(&after).await?;
            if self.directory().group_of(name) == Some(place.number) {
                return Ok(Verdict::Done);
            }
            if place.here.is_none() && replaces == Replaces::ReplicatedTable {
                return self.hand_over(name, place.number);
            }
            Target::Table(Box::new(self.reserve_in(None, after, place, claim).await?))
        };
        // The other nodes have marked the table when they applied the reservation.
        let _moving = (!self.directory().is_partition(name)).then(|| self.directory.moving(name));
        let migration = Migration { admin: self, source: &source, before: &before, progress, attempt };
        let filled = if keeps_rows {
            migration.fill(Copying::new(target, None)).await?.0
        } else {
            let mut empty = Copying::new(target, None);
            migration.fence(&mut empty, FencePurpose::Discard).await.map(|()| empty)?
        };
        migration.switch(filled).await.map(|()| Verdict::Done)
    }

    /// Passes the job to a node of the target group, because only those can fill a reserved table.
    fn hand_over(&self, name: &str, group: GroupId) -> Result<Verdict, TableError> {
        let allocator = self.allocator(name)?;
        let (nodes, up) = (allocator.nodes(group), allocator.nodes_up());
        let node = nodes.iter().find(|node| up.contains(node)).ok_or_else(|| {
            let nodes = nodes.join(", ");
            StoreError::NoQuorum(format!("none of the new nodes of table {name:?} can be reached: {nodes}"))
        })?;
        Ok(Verdict::HandOver(node.clone()))
    }

    /// Records the placement of a table's group in the table's schema. Ignores an outdated request.
    pub(in crate::admin) async fn record_placement(
        &self,
        name: &str,
        placement: &Placement,
    ) -> Result<(), TableError> {
        self.groups().main(name)?.read().await?;
        let (table, allocator): (&TableVersion, _) =
            (&*self.directory().replica(name)?, self.allocator(name)?);
        table.local()?.read_barrier().await?;
        let is_current =
            self.directory().group_of(name).is_some_and(|group| allocator.has_placement(group, placement));
        if !is_current || table.schema().placement() == placement {
            return Ok(());
        }
        let place = |schema: &Schema| schema.alter().placement(placement.clone()).build();
        self.redefine(table, &SchemaJob::default(), &place).await
    }
}
