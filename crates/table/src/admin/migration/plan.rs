//! Derives a table's next schema from a requested change of its layout.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::admin::Admin;
use crate::directory::{StoredDefinition, database_number};
use crate::error::TableError;
use crate::local::LocalTable;
use crate::protection;
use crate::router::Destination;
use crate::router::remote::{Reply, Request};
use crate::schema::{Consistency, Placement, Schema, Storage};
use crate::table::Table;
use crate::table_version::TableVersion;

/// A change of where and how a table or database is stored. A job stores it as its goal, in JSON.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LayoutChange {
    /// The nodes, or the number of replicas of each partition. `None` keeps the placement and the partition count.
    pub placement: Option<Placement>,
    /// The number of partitions, or `None` for an unpartitioned table.
    pub partitions: Option<u32>,
    /// The storage. `None` keeps it, except that a local database goes to disk.
    pub storage: Option<Storage>,
    /// Whether an empty database becomes eventually consistent.
    pub is_eventual: bool,
    /// Whether the table starts empty in its new layout. The change is skipped unless all its replicas are lost.
    #[serde(default)]
    pub resets_lost: bool,
    /// The schema from which the change was derived. If the table has another layout once its earlier jobs have ended,
    /// the change fails with `Transforming`. A job does not store this, because it may have changed the layout itself.
    #[serde(skip)]
    pub only_from: Option<Box<Schema>>,
}

/// A table with its current and its next schema.
pub(in crate::admin) struct Plan {
    pub(super) source: Arc<Table>,
    pub(super) before: Schema,
    pub(in crate::admin) after: Schema,
    pub(super) keeps_rows: bool,
}

impl std::fmt::Display for LayoutChange {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let parts = [
            self.resets_lost.then(|| "reset".to_owned()),
            self.partitions.map(|count| format!("partitions {count}")),
            self.placement.as_ref().map(|placement| format!("copies {placement}")),
            self.storage.map(|storage| format!("storage {storage}")),
        ];
        f.write_str(&parts.into_iter().flatten().collect::<Vec<_>>().join(", "))
    }
}

impl LayoutChange {
    /// Makes an empty database eventually consistent, on all nodes.
    #[must_use]
    pub fn eventual() -> Self {
        Self { placement: Some(Placement::All), is_eventual: true, ..Self::default() }
    }

    /// The schema after the change, or `None` if nothing has to change. `members` are the cluster's nodes.
    fn apply(&self, before: &Schema, version: u64, members: &[String]) -> Result<Option<Schema>, TableError> {
        let name = before.name().to_owned();
        let refused = |cause| Err(TableError::Unsupported { table: before.name().to_owned(), cause });
        let layout = |of: &Schema| (of.placement().clone(), of.partitions(), of.storage());
        if self.only_from.as_deref().is_some_and(|source| layout(source) != layout(before)) {
            return Err(TableError::Transforming(name));
        }
        let (is_local, is_database) =
            (*before.placement() == Placement::Local, database_number(&name).is_some());
        let (placement, partitions) = match (&self.placement, before.placement().named_nodes()) {
            (Some(placement), _) => (placement.clone(), self.partitions),
            // A new storage applies to all replicas. The schema still names any nodes that have been removed.
            (None, Some(mut names)) if self.storage.is_some() => {
                if names.iter().any(|name| members.contains(name)) {
                    names.retain(|name| members.contains(name));
                }
                (Placement::Nodes(names), None)
            }
            (None, _) => (before.placement().clone(), before.partitions()),
        };
        let storage = self.storage.unwrap_or(match is_local && is_database {
            _ if self.is_eventual => Storage::Ram,
            true => Storage::Disc,
            false => before.storage(),
        });
        if placement == Placement::Local {
            return match (is_local, is_database) {
                (true, _) => Ok(None),
                (false, true) => refused(
                    "a replicated database cannot be made local; use a table with local copies, or create the \
                     cluster with the default_copies setting local",
                ),
                (false, false) => refused(
                    "a replicated table cannot be made local; export it, drop it and import it into a local table",
                ),
            };
        }
        let is_repartitioned_database = is_database && before.partitions().is_some() && partitions.is_some();
        if is_repartitioned_database && (before.is_eventual() || self.is_eventual) {
            return Err(TableError::TableExists(name));
        }
        if self.is_eventual && (!is_database || before.is_eventual() || before.partitions().is_some()) {
            return refused(
                "only an empty, strong, unpartitioned database can become eventually consistent; create a new table with \
                 `Node::create_table` (command: T.CREATE), or use another database, and import the records",
            );
        }
        if before.is_eventual() && (partitions.is_some() || before.partitions().is_some()) {
            return refused(
                "the partitions of an eventually consistent table cannot be changed; export it, and import it into a new table",
            );
        }
        // Apply a list of node names even if it is unchanged, because some of those nodes may have been replaced.
        let is_unchanged =
            (&placement, partitions, storage) == (before.placement(), before.partitions(), before.storage());
        if is_unchanged && !self.resets_lost && !self.is_eventual && placement.named_nodes().is_none() {
            return Ok(None);
        }
        let after = before.alter().version(version).placement(placement).storage(storage);
        let after = if self.is_eventual { after.consistency(Consistency::Eventual) } else { after };
        let after = match partitions {
            Some(count) => after.partitioned(count).build()?,
            None => after.unpartitioned().build()?,
        };
        if is_database && after.has_disc_only_replica() {
            return refused(
                "a database must use disc or ram storage, because its values are changed in memory",
            );
        }
        protection::check_settings(before, &after)?;
        Ok(Some(after))
    }
}

impl Plan {
    /// Whether the rows are in a local table.
    pub(in crate::admin) fn is_local(&self) -> bool {
        *self.before.placement() == Placement::Local
    }
}

impl Admin {
    /// Validates a change against the table's current state. Returns `None` if nothing has to change.
    pub(in crate::admin) async fn plan(
        &self,
        name: &str,
        change: &LayoutChange,
    ) -> Result<Option<Plan>, TableError> {
        let source = self.directory.get(name)?.newest_handle();
        let (before, version) = match change.resets_lost {
            false => self.current_schema(&source).await?,
            true if self.directory().is_lost(name) => {
                (Schema::clone(&source.schema()), source.next_schema_version())
            }
            true => return Ok(None),
        };
        let Some(after) = change.apply(&before, version, &self.router.member_names())? else {
            return Ok(None);
        };
        if after.partitions().is_some() {
            self.placements_of_partitions(&after)?;
            self.next_layout(&after)?;
        }
        Ok(Some(Plan { source, before, after, keeps_rows: !change.resets_lost }))
    }

    /// A table's schema, and the lowest version that its next schema may have. For a partitioned table, this is as
    /// current as this node's replica of the main group.
    pub(in crate::admin) async fn current_schema(&self, table: &Table) -> Result<(Schema, u64), TableError> {
        let (table, name): (&TableVersion, _) = (table, table.name());
        if let Some(of) = table.partitions() {
            let copy = self.groups().main(&name)?.store().copy(of.epoch);
            let copy = copy.map_err(|_| TableError::Transforming(name.clone()))?;
            let mut schema = StoredDefinition::parse(of.epoch, copy.definition())?.schema().clone();
            let (layout, version) = (of.partition_layout, copy.schema_version().max(schema.version()) + 1);
            if schema.partitions().is_none() {
                // Earlier versions stored the schema of the local database in its placeholder.
                schema = layout
                    .schema(&name, Placement::Count(layout.copies))
                    .partitioned(layout.count)
                    .protected(schema.is_protected())
                    .history(schema.history())
                    .build()?;
            }
            return Ok((schema, version));
        }
        if !table.id().is_shared() || table.schema().is_eventual() {
            table.check_exists()?;
            if table.is_given_up() {
                // The table was given up for a job whose outcome is not known yet.
                return Err(TableError::Transforming(name));
            }
            return Ok((Schema::clone(&table.schema()), table.next_schema_version()));
        }
        match table.ask_at(Destination::whole(name), Request::Definition).await? {
            Reply::Definition { schema, next_version } => {
                Ok((StoredDefinition::parse(table.id(), Arc::new(schema))?.schema().clone(), next_version))
            }
            other => Err(other.unexpected()),
        }
    }

    /// Whether a bulk load has locked a replica.
    pub(in crate::admin) fn is_locked_without_fence(&self, replica: &TableVersion) -> bool {
        let group = self.groups().of_store(replica.store());
        replica.is_write_locked()
            && group.is_some_and(|group| group.fences().iter().all(|(id, _)| *id != replica.id()))
    }

    /// Replies with a replica's current schema.
    ///
    /// # Errors
    /// `Transforming` if a restore has locked the table, because it could not be fenced after its rows are copied.
    pub(crate) async fn current_definition(&self, replica: &LocalTable) -> Result<Reply, TableError> {
        replica.read_barrier().await.or_else(TableError::unless_damaged)?;
        if self.is_locked_without_fence(replica) {
            return Err(TableError::Transforming(replica.name()));
        }
        Ok(Reply::Definition {
            schema: replica.copy().definition().to_vec(),
            next_version: replica.next_schema_version(),
        })
    }
}
