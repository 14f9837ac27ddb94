//! Operations on table handles whose rows are remote, partitioned or moving. They go through the router.
//!
//! Each request carries its schema version, and a replica with a different version only replies with its own schema.

mod call;
mod error;
mod request;
mod serve;
mod sessions;

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use mnemon_store::{GroupId, Replica};

use super::Destination;
use super::partitioned::Merge;
use crate::boxed::Boxed;
use crate::catalog::Catalog;
use crate::directory::{NOT_IN_PARTITIONS, Partitioned, database_number};
use crate::error::TableError;
use crate::local::StoredTable;
use crate::prepared::Prepared;
use crate::schema::{Consistency, Schema};
use crate::schema_history::first_version_of;
use crate::table::{Shared, Table};
use crate::table_version::{Backing, TableVersion};

#[cfg(test)]
pub(crate) use call::Node;
pub(crate) use call::{Holder, TableCall};
pub(crate) use error::Causes;
pub use error::RemoteError;
pub(crate) use request::{Alteration, FencePurpose, Read, Reply, Request, StagingStep, Write, undecodable};
pub(crate) use sessions::{RemoteSession, Sessions};

/// The location of a table that has no replica on this node.
pub(crate) struct Remote {
    group: AtomicU32,
    /// The table's partitioning, if any. Requests then go to its partitions.
    pub(crate) partitions: Option<Arc<Partitioned>>,
}

impl Remote {
    pub(crate) fn new(group: GroupId, partitions: Option<Arc<Partitioned>>) -> Self {
        Self { group: AtomicU32::new(group.0), partitions }
    }

    /// The error for an operation that needs local rows.
    #[cold]
    pub(crate) fn no_copy(&self, version: &TableVersion) -> TableError {
        if version.is_dropped() {
            return version.dropped_error();
        }
        let (router, table) = (&version.router, version.name());
        if self.partitions.is_some() {
            return TableError::Unsupported { table, cause: NOT_IN_PARTITIONS };
        }
        let nodes = router.cluster().map(|cluster| cluster.nodes(self.group()).join(", "));
        TableError::NoCopy { table, nodes: nodes.unwrap_or_default() }
    }

    /// The replication group that holds the rows.
    pub(crate) fn group(&self) -> GroupId {
        GroupId(self.group.load(Ordering::SeqCst))
    }

    /// Records that the rows have moved to another group.
    pub(crate) fn set_group(&self, group: GroupId) {
        self.group.store(group.0, Ordering::SeqCst);
    }
}

impl TableVersion {
    /// Whether the rows are stored only on other nodes, or in partitions.
    #[must_use]
    #[inline]
    pub fn is_remote(&self) -> bool {
        self.remote.is_some()
    }

    /// The table's partitioning, if it is partitioned.
    #[must_use]
    pub fn partitions(&self) -> Option<&Arc<Partitioned>> {
        self.remote.as_ref()?.partitions.as_ref()
    }

    /// The handle that describes the table's current location.
    pub(crate) fn current(&self) -> Arc<Table> {
        // A database keeps its local handle when it is placed on other nodes, so look it up by name.
        let schema = self.schema();
        let catalog = database_number(schema.name()).and_then(|_| self.router.catalog());
        let database = catalog.and_then(|catalog| catalog.get(schema.name()).ok());
        database.unwrap_or_else(|| self.owner()).newest_handle()
    }

    /// The destinations of all the table's rows.
    pub(crate) fn destinations(&self) -> Vec<Destination> {
        match self.partitions() {
            Some(of) => of.destinations().collect(),
            None => vec![Destination::whole(self.name())],
        }
    }

    /// The destination of the row under an encoded key.
    pub(crate) fn destination_of_row(&self, key: &[u8]) -> Destination {
        self.partitions().map_or_else(|| Destination::whole(self.name()), |of| of.destination(of.of_row(key)))
    }

    /// Runs a request wherever the table's rows are.
    ///
    /// # Errors
    /// The errors of the operation; `NoQuorum` if no replica is reachable.
    #[cold]
    pub(crate) fn ask(&self, request: Request) -> Boxed<'_, Reply> {
        let schema = Arc::clone(&self.schema());
        Box::pin(async move { Ok(self.route(request, schema).await?.1) })
    }

    /// Like `ask`, for a request that was prepared at a specific schema epoch.
    ///
    /// # Errors
    /// `Transforming` if the table's schema has changed since.
    #[cold]
    pub(crate) fn ask_prepared(&self, request: Prepared<Request>) -> Boxed<'_, Reply> {
        let _renewing = self.renewing.lock();
        match self.check_epoch(request.schema_epoch) {
            Ok(()) => self.ask(request.value),
            Err(refused) => Box::pin(std::future::ready(Err(self.explain(refused)))),
        }
    }

    /// Runs a request on one partition.
    #[cold]
    pub(crate) fn ask_at(&self, to: Destination, request: Request) -> Boxed<'static, Reply> {
        let call = TableCall::new(self.owner(), to, Arc::new(request), Arc::clone(&self.schema()));
        let router = self.router.clone();
        Box::pin(async move { router.call(call).await?.1.map_err(TableError::after_routing) })
    }

    /// Runs a request that was prepared for `schema`. Also returns where its first part ran.
    pub(crate) async fn route(
        &self,
        request: Request,
        schema: Arc<Schema>,
    ) -> Result<(Option<Holder>, Reply), TableError> {
        let request = Arc::new(request);
        let split = || {
            let table = self.current();
            let (parts, merge) = match table.partitions() {
                Some(of) => table.split(of, &request)?,
                None => (vec![(Destination::whole(table.name()), request.clone())], Merge::First),
            };
            let call = |(to, request)| TableCall::new(table.clone(), to, request, schema.clone());
            Ok::<_, TableError>((parts.into_iter().map(call).collect(), merge))
        };
        let (mut parts, merge) = self.router.route(split).await?;
        // The router splits a batch again only if no partition has applied its part.
        if parts.iter().any(|(_, reply)| reply.is_ok()) {
            for (call, reply) in &mut parts {
                if let Some(batch) = call.outdated_batch(reply) {
                    *reply = Box::pin(self.route(batch, schema.clone())).await.map(|(_, reply)| reply);
                }
            }
        }
        let first = parts.first().map(|(call, _)| call.holder());
        let parts = parts.into_iter().map(TableCall::finish).collect();
        Ok((first, self.merge(merge, parts)?))
    }

    /// Adopts the current schema of a remote table.
    pub(crate) fn renew_schema(&self, schema: Schema, since: u64) {
        let _renewing = self.renewing.lock();
        if self.is_remote() && self.schema().version() != schema.version() {
            self.begin_layout_change_after(since, &schema);
            self.set_schema(schema);
            self.end_layout_change();
            self.begin_schema_epoch();
        }
    }

    /// The catalog of a table in a cluster.
    pub(crate) fn catalog(&self) -> Result<Arc<Catalog>, TableError> {
        self.router.catalog().ok_or_else(|| mnemon_store::StoreError::Closed.into())
    }
}

impl Table {
    /// The consistency of the rows. That of a partitioned database is in its layout, not in its schema.
    #[must_use]
    pub fn consistency(&self) -> Consistency {
        self.partitions().map_or(self.schema().consistency(), |of| of.partition_layout.consistency)
    }

    /// Creates the handle of a remote table. `before` is the local replica that it replaces, if any.
    pub(crate) fn remote(
        remote: Remote,
        schema: Schema,
        (stored, replica): (StoredTable, Arc<dyn Replica>),
        shared: Shared,
        before: Option<&Arc<Self>>,
    ) -> Arc<Self> {
        let epoch = remote.partitions.as_ref().map(|of| of.epoch);
        let backing = Backing { stored, replica, remote: Some(remote) };
        Self::with_version(|table| {
            let Some(before) = before else { return TableVersion::new(schema, backing, shared, table) };
            let mut current = TableVersion::after(before, schema.clone(), backing, table);
            if let Some(epoch) = epoch.filter(|_| before.partitions().is_some()) {
                // Records of the old partitions may still be on their way to a caller.
                current.schema_history = before.schema_history.clone();
                if !before.schema().has_fields_of(&schema) {
                    current.begin_layout_change_after(first_version_of(epoch), &schema);
                }
            } else {
                current.schema_history = before.schema_history.elsewhere(schema);
            }
            // The cached statistics may be older than the writes to the replica that this node has had.
            if before.here().is_some_and(|rows| rows.info().size > 0) {
                current.record_write();
            }
            current.take_over_from(before, 0);
            current
        })
    }
}
