//! Creates and drops the partitions of tables and databases.
//!
//! Invariant: a new layout's partitions are created by one attempt of a job, which has reserved the whole table's
//! placeholder. No other attempt adopts them. A partition outside the layout is therefore a *leftover*, unless the
//! attempt that created it is still running.

use std::sync::Arc;

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use mnemon_control::{AttemptId, Verdict};
use mnemon_store::{SchemaChange, StoreError, TableId};

use super::reservation::{Claim, ReservedName};
use crate::admin::Admin;
use crate::admin::jobs::JobGoal;
use crate::admin::migration::Duplicates;
use crate::boxed::Boxed;
use crate::directory::{Located, PARTITIONS, PartitionLayout, Partitioned, parent_of, spread, table_named};
use crate::error::TableError;
use crate::router::Destination;
use crate::schema::{Placement, Schema};

/// The number of partitions that are created concurrently.
const CONCURRENT_CREATIONS: usize = 16;

/// The partitions of a layout that is not in use yet.
pub(in crate::admin) struct NewPartitions {
    /// The placeholder of the whole table.
    pub(in crate::admin) reserved: ReservedName,
    pub(in crate::admin) schema: Arc<Schema>,
    pub(in crate::admin) of: Partitioned,
    pub(in crate::admin) destinations: Vec<Destination>,
    pub(in crate::admin) duplicates: Box<Duplicates>,
}

impl Admin {
    /// Creates a partitioned table.
    ///
    /// # Errors
    /// `TableExists`, `Occupied`, `NoQuorum`; `BadSchema` for no copies.
    pub(super) async fn create_partitioned(&self, schema: Schema) -> Result<(), TableError> {
        let name = schema.name().to_owned();
        self.placements_of_partitions(&schema)?;
        if self.directory().group_of(&name).is_some() || self.directory().user_replica(&name).is_some() {
            return Err(TableError::TableExists(name));
        }
        // Without a quorum, fail before the outcome becomes unknown.
        self.groups().main(&name)?.read().await?;
        let goal = JobGoal::Create(Box::new(schema));
        match self.submit_goal(&name, &goal, self.allocator(&name)?.own_name()).await? {
            Some(job) => self.await_job(&name, job).await,
            None => Err(TableError::TableExists(name)),
        }
    }

    /// Runs an attempt of the job that creates a partitioned table.
    pub(in crate::admin) fn attempt_creation<'f>(
        &'f self,
        schema: &'f Schema,
        attempt: AttemptId,
    ) -> Boxed<'f, Verdict> {
        Box::pin(async move {
            // A reservation checks only the other nodes for a local table, and this node may not be the submitter.
            if self.directory().user_replica(schema.name()).is_some_and(|table| !table.is_shared()) {
                let node = self.allocator(schema.name())?.own_name();
                return Err(TableError::Occupied { table: schema.name().to_owned(), node, keys: None });
            }
            let claim = Claim { attempt: Some(attempt), ..Claim::NEW };
            self.create_partitions(schema, claim).await?.reserved.open(None).await?;
            Ok(Verdict::Done)
        })
    }

    /// Chooses the initial nodes of each partition.
    ///
    /// # Errors
    /// `BadSchema` for no copies.
    pub(in crate::admin) fn placements_of_partitions(
        &self,
        schema: &Schema,
    ) -> Result<Vec<Placement>, TableError> {
        let (name, count) = (schema.name(), schema.partitions().unwrap_or(1));
        let allocator = self.allocator(name)?;
        let nodes = allocator.all_nodes();
        let copies = if let Placement::Count(copies) = schema.placement() { *copies } else { 1 };
        // The balancer adds the remaining copies when nodes join.
        let copies = copies.min(u16::try_from(nodes.len()).unwrap_or(u16::MAX));
        if copies == 0 {
            return Err(TableError::BadSchema(format!(
                "table {name:?}: each partition needs at least 1 copy"
            )));
        }
        // Prefer nodes that are up. The others receive their share when they rejoin.
        let up = allocator.nodes_up();
        let nodes = if usize::from(copies) <= up.len() { up } else { nodes };
        Ok(spread(count, copies, &nodes))
    }

    /// The layout that a partitioned schema would get.
    ///
    /// # Errors
    /// `TableExists` if a replicated user table has the name of one of its partitions.
    pub(in crate::admin) fn next_layout(&self, schema: &Schema) -> Result<PartitionLayout, TableError> {
        let name = schema.name();
        let layout =
            PartitionLayout::of(schema, self.directory().partitions_of(name).map(|old| old.partition_layout));
        let layout =
            layout.ok_or_else(|| TableError::BadSchema(format!("table {name:?} is not partitioned")))?;
        let is_user_table =
            |name: &&String| !self.directory().is_partition(name) && self.directory().is_replicated(name);
        match Partitioned::new(name, layout, TableId(0)).names().iter().find(is_user_table) {
            Some(taken) => Err(TableError::TableExists(taken.clone())),
            None => Ok(layout),
        }
    }

    /// Reserves the placeholder for a partitioned schema, and creates its partitions.
    pub(in crate::admin) async fn create_partitions(
        &self,
        schema: &Schema,
        claim: Claim,
    ) -> Result<NewPartitions, TableError> {
        debug_assert!(claim.attempt.is_some(), "partitions are created by an attempt of a job");
        let (name, placements) = (schema.name(), self.placements_of_partitions(schema)?);
        let layout = self.next_layout(schema)?;
        let located = Located { partition_layout: Some(layout), ..Located::new(schema, PARTITIONS) };
        let reserved = self.reserve_place(&located, claim).await?;
        let mut leftovers = self.directory().partitions_outside_layouts();
        leftovers.retain(|(partition, _)| parent_of(partition).is_some_and(|(table, _)| table == name));
        reserved.check_held()?;
        self.drop_placeholders(leftovers).await?;
        let of = Partitioned::new(name, layout, reserved.id);
        let mut creations = Vec::new();
        for (index, placement) in placements.into_iter().enumerate() {
            creations.push(self.create_partition(of.schema(schema, index, placement)?, &reserved));
        }
        let destinations = stream::iter(creations).buffered(CONCURRENT_CREATIONS).try_collect().await?;
        Ok(NewPartitions {
            schema: Arc::new(schema.clone()),
            reserved,
            of,
            destinations,
            duplicates: Box::new(Duplicates::new(schema.clone())),
        })
    }

    async fn create_partition(
        &self,
        schema: Schema,
        whole: &ReservedName,
    ) -> Result<Destination, TableError> {
        let name = schema.name();
        let (main, mut created) = (self.groups().main(name)?, self.create_placed(schema.clone()).await);
        main.read().await?;
        if matches!(created, Err(TableError::TableExists(_)))
            && (self.directory().is_partition(name) || !self.directory().is_replicated(name))
        {
            // A request of an earlier attempt has reserved the name, and may have opened it.
            let earlier = table_named(main.store(), name);
            whole.check_held()?;
            self.drop_placeholders(Vec::from_iter(earlier.map(|id| (name.to_owned(), id)))).await?;
            created = self.create_placed(schema.clone()).await;
            main.read().await?;
        }
        match (created, self.directory().placeholder_named(name)) {
            (Ok(_), Some(placeholder)) => {
                whole.check_held().map(|()| Destination::receiving(name, placeholder))
            }
            (Ok(_) | Err(TableError::NoTable(_) | TableError::TableExists(_)), _) => {
                Err(TableError::Transforming(name.to_owned()))
            }
            (Err(cause), _) => Err(cause),
        }
    }

    /// Drops the leftover partitions of all tables.
    pub(in crate::admin) async fn drop_leftovers(&self) -> Result<(), TableError> {
        let log = self.job_log("")?;
        let jobs = log.jobs();
        let has_attempt = |(table, _): (&str, u32)| {
            jobs.borrow().of_table(table).is_some_and(|job| job.attempt().is_some())
        };
        // Check the job first, because one that succeeds publishes its layout before it ends.
        let is_leftover = |(name, _): &(String, TableId)| {
            !parent_of(name).is_some_and(has_attempt) && self.directory().is_outside_layout(name)
        };
        let mut leftovers = self.directory().partitions_outside_layouts();
        if !leftovers.iter().any(is_leftover) {
            return Ok(());
        }
        // The catalog is inconsistent while this node loads a snapshot.
        log.read().await?;
        leftovers.retain(is_leftover);
        self.drop_placeholders(leftovers).await
    }

    pub(in crate::admin) async fn drop_placeholders(
        &self,
        placeholders: Vec<(String, TableId)>,
    ) -> Result<(), TableError> {
        let mut drops = Vec::new();
        for (name, table) in placeholders {
            drops.push(self.groups().main(&name)?.change_schema(&SchemaChange::Drop { table }));
        }
        for dropped in drops {
            match dropped.await {
                Ok(()) | Err(StoreError::NoTable(_)) => {}
                Err(cause) => return Err(cause.into()),
            }
        }
        Ok(())
    }
}
