//! Which group has a table's rows, and whether this node has a replica of them.

use std::sync::Arc;

use mnemon_store::{GroupId, TableId};

use super::encoding::{PARTITIONS, claims, database_number};
use super::{Directory, Placeholder, sorted};
use crate::error::TableError;
use crate::router::{Destination, Layout, Location};
use crate::schema::{Consistency, Placement, Schema, Storage};
use crate::table::Table;
use crate::table_version::TableVersion;

/// The nodes of a table, each with the storage of its replica.
pub(crate) type Replicas = Vec<(String, Storage)>;

impl Directory {
    pub(crate) fn placeholder(&self, name: &str) -> Option<Placeholder> {
        self.entries.get(name)?.placeholder
    }

    /// All tables that have a placeholder, in arbitrary order.
    pub(crate) fn placeholders(&self) -> impl Iterator<Item = (&String, Placeholder)> {
        self.entries.iter().filter_map(|(name, entry)| Some((name, entry.placeholder?)))
    }

    /// Returns a table's data group, whether or not this node has a replica.
    #[must_use]
    pub fn group_of(&self, name: &str) -> Option<GroupId> {
        Some(self.placeholder(name)?.group)
    }

    /// The ID of a table's placeholder, if it has one.
    pub(crate) fn placeholder_named(&self, name: &str) -> Option<TableId> {
        Some(self.placeholder(name)?.id)
    }

    /// Whether the name belongs to a table of the cluster, as opposed to a local or missing one.
    #[must_use]
    pub fn is_replicated(&self, name: &str) -> bool {
        self.group_of(name).is_some() || self.handle_here(name).is_some_and(|table| table.is_shared())
    }

    pub(crate) fn is_replicated_user_table(&self, name: &str) -> bool {
        self.is_replicated(name) && database_number(name).is_none() && !self.is_partition(name)
    }

    /// Returns a table's data group if this node has no replica.
    #[must_use]
    pub fn remote_group(&self, name: &str) -> Option<GroupId> {
        self.group_of(name).filter(|group| !self.has_copy(name, *group))
    }

    /// Returns a table's data group if this node has a replica.
    #[must_use]
    pub fn placed_here(&self, name: &str) -> Option<GroupId> {
        let group = self.group_of(name)?;
        self.has_copy(name, group).then_some(group)
    }

    /// Whether this node serves the named table from its replica of `group`.
    fn has_copy(&self, name: &str, group: GroupId) -> bool {
        let is_served = |table: &Arc<Table>| {
            table.id().is_in(group)
                && !table.is_dropped()
                && self.groups.iter().any(|group| std::ptr::eq(group.store(), table.store()))
        };
        !self.is_leaving(group) && self.handle_here(name).is_some_and(is_served)
    }

    /// Whether this node is about to remove its replica of a group.
    #[must_use]
    pub fn is_leaving(&self, group: GroupId) -> bool {
        self.leaving.contains_key(&group)
    }

    /// Like `is_leaving`, for the group of a table.
    pub(crate) fn is_leaving_with(&self, table: TableId) -> bool {
        self.leaving.keys().any(|group| table.is_in(*group))
    }

    /// Checks that the replica of a table has arrived, if this node is assigned one.
    ///
    /// # Errors
    /// `Loading`.
    pub fn check_arrived(&self, name: &str) -> Result<(), TableError> {
        match self.remote_group(name).map(|group| self.no_copy(name, group)) {
            Some(loading @ TableError::Loading { .. }) => Err(loading),
            _ => Ok(()),
        }
    }

    /// The sorted names of the tables that have no replica on this node.
    #[must_use]
    pub fn remote_tables(&self) -> Vec<String> {
        sorted(self.placeholders().filter(|(name, of)| !self.has_copy(name, of.group)).map(|(name, _)| name))
    }

    /// The sorted names of the tables in a data group.
    #[must_use]
    pub fn tables_of_group(&self, group: GroupId) -> Vec<String> {
        sorted(self.placeholders().filter(|(_, of)| of.group == group).map(|(name, _)| name))
    }

    /// Returns the error for a table that has no replica on this node.
    pub(crate) fn no_copy(&self, name: &str, group: GroupId) -> TableError {
        if let Some(divided) = self.is_divided(name, group) {
            return divided;
        }
        let (table, cluster) = (name.to_owned(), self.router.require_cluster(name));
        match cluster {
            Ok(cluster) if cluster.is_to_be_here(group) => {
                self.router.damage_error(name, group).unwrap_or(TableError::Loading { table, percent: 0 })
            }
            Ok(cluster) => TableError::NoCopy { table, nodes: cluster.nodes(group).join(", ") },
            Err(cause) => cause,
        }
    }

    /// The placeholder that points to the group holding this table version. `None` if the table has moved
    /// since, or has no placeholder.
    pub(crate) fn placeholder_of(&self, table: &TableVersion) -> Option<TableId> {
        Some(self.place_of(table)?.id)
    }

    pub(crate) fn place_of(&self, table: &TableVersion) -> Option<Placeholder> {
        let placeholder = self.placeholder(&table.name())?;
        // An eventual partition has the slot of all eventual tables, but its placeholder holds more than a schema.
        let is_in_group =
            table.id().is_in(placeholder.group) && self.eventual_partition(placeholder.group).is_none();
        is_in_group.then_some(placeholder)
    }

    /// Finds the rows of a destination.
    #[must_use]
    pub fn locate(&self, to: &Destination) -> Location {
        let mut location = self.locate_name(to);
        let is_current = match to.layout {
            Layout::Unpartitioned => self.partitions_of(to.table()).is_none(),
            Layout::Partition { epoch, .. } => {
                let Some(of) = self.partitions_of(to.table()) else { return Location::Outdated };
                if let Location::Here { group: Some(group), .. } = location
                    && self.router.lacks_lease(&of)
                {
                    location = Location::Remote { group };
                }
                of.epoch == epoch
            }
            Layout::Receiving { placeholder } => self.placeholder_named(to.name()) == Some(placeholder),
        };
        if is_current { location } else { Location::Outdated }
    }

    fn locate_name(&self, to: &Destination) -> Location {
        match self.remote_group(to.name()) {
            Some(PARTITIONS) => Location::Outdated,
            Some(group) => Location::Remote { group },
            None => match self.replica(to.name()) {
                Ok(table) => {
                    let group = self.group_of(to.name()).or_else(|| self.router.group_of_id(table.id()));
                    Location::Here { table: table.newest_handle(), group }
                }
                Err(cause) => Location::Missing(cause),
            },
        }
    }

    /// This node's replica of a destination, if it is the one that all nodes choose first.
    pub(crate) fn first_replica_here(&self, to: &Destination) -> Option<Arc<Table>> {
        let Location::Here { table, group } = self.locate(to) else { return None };
        let Some((group, transport)) = group.zip(self.router.transport()) else { return Some(table) };
        transport.replicas(group).first().is_none_or(|first| *first == transport.own_node()).then_some(table)
    }

    /// The replica on which to run a call from another node. Returns `None` if this node has no replica, or
    /// disagrees with the caller about the table's layout or group.
    #[must_use]
    pub fn admit(&self, to: &Destination, callers_group: GroupId) -> Option<Arc<Table>> {
        match self.locate(to) {
            Location::Here { table, group } if group == Some(callers_group) => Some(table),
            _ => None,
        }
    }

    /// Whether all replicas of a table are lost, so that only its name remains to be dropped.
    #[must_use]
    pub fn is_lost(&self, name: &str) -> bool {
        self.group_of(name).is_some() && !self.is_partition(name) && self.has_no_replica(name)
    }

    /// Whether no node is assigned a replica of this unpartitioned table or partition.
    pub(crate) fn has_no_replica(&self, name: &str) -> bool {
        match self.remote_group(name) {
            Some(PARTITIONS | GroupId::EVENTUAL) => false,
            Some(group) => {
                self.router.require_cluster(name).is_ok_and(|cluster| cluster.nodes(group).is_empty())
            }
            // The recreation of a partition was interrupted.
            None => self.group_of(name).is_none() && self.handle_here(name).is_none(),
        }
    }

    /// Whether a table, or any of its partitions, has no replica.
    pub(crate) fn has_lost_rows(&self, name: &str) -> bool {
        match self.partitions_of(name) {
            // The balancer recreates lost RAM partitions.
            Some(of) => {
                !of.partition_layout.in_ram && of.names().iter().any(|name| self.has_no_replica(name))
            }
            None => self.is_lost(name),
        }
    }

    /// Whether a table or database is strong and replicated, so that it can share a transaction with other groups.
    #[must_use]
    pub fn is_transactional(&self, name: &str) -> bool {
        self.check_transactional(name).is_ok()
    }

    /// Like [`is_transactional`](Self::is_transactional), but with the reason for a refusal.
    ///
    /// # Errors
    /// `CrossGroup` for a local or eventual table. `NoTable`, `Loading`, `Damaged` or `Transforming` if this node
    /// cannot determine the placement.
    pub fn check_transactional(&self, name: &str) -> Result<(), TableError> {
        let is_strong = match self.partitions_of(name) {
            Some(of) => of.partition_layout.consistency != Consistency::Eventual,
            None => match self.locate(&Destination::whole(name)) {
                Location::Here { group: Some(group), .. } | Location::Remote { group } => {
                    self.is_raft_group(group)
                }
                // On a starting node, a closed local database stands in for the replicated one.
                Location::Here { table, group: None } => table.check_open().map(|()| false)?,
                Location::Missing(cause) => return Err(cause),
                Location::Outdated => return Err(TableError::Transforming(name.to_owned())),
            },
        };
        if is_strong { Ok(()) } else { Err(TableError::CrossGroup(name.to_owned())) }
    }

    /// The Raft group that has a destination's rows. `None` if they are local or eventual, or cannot be found.
    #[must_use]
    pub fn raft_group(&self, to: &Destination) -> Option<GroupId> {
        let group = match self.locate(to) {
            Location::Here { group, .. } => group?,
            Location::Remote { group } => group,
            Location::Missing(_) | Location::Outdated => return None,
        };
        self.is_raft_group(group).then_some(group)
    }

    pub(crate) fn is_raft_group(&self, group: GroupId) -> bool {
        self.router.cluster().is_some()
            && group != GroupId::EVENTUAL
            && self.eventual_partition(group).is_none()
    }

    /// The nodes that are assigned a replica. The actual replicas may be ahead of this or behind it.
    ///
    /// # Errors
    /// `NoTable`; `Unsupported` for a local or partitioned table.
    pub fn replicas_of_table(&self, name: &str) -> Result<Replicas, TableError> {
        let cause = match self.group_of(name) {
            Some(PARTITIONS) => {
                "it is partitioned, so the cluster places its copies; to change their number, use \
                 `Node::partition_table` (command: T.PLACE table PARTITIONS n COPIES n)"
            }
            Some(group) if group != GroupId::EVENTUAL => {
                return Ok(self.router.require_cluster(name)?.storages(group));
            }
            _ if self.replica(name)?.is_shared() => {
                let storage = self.replica(name)?.schema().storage();
                return Ok(self
                    .router
                    .require_cluster(name)?
                    .all_nodes()
                    .into_iter()
                    .map(|node| (node, storage))
                    .collect());
            }
            _ => {
                "the table exists only on this node; replicate it first with `Node::place_table` (command: T.PLACE table COPIES n)"
            }
        };
        Err(TableError::Unsupported { table: name.to_owned(), cause })
    }

    /// The placement to report for a table. With mixed storage, it lists the replicas that are assigned now. They
    /// differ from those in `schema` after a node was removed, or a RAM replica has become a disk replica.
    #[must_use]
    pub fn current_placement(&self, schema: &Schema) -> Placement {
        if matches!(schema.placement(), Placement::Mixed(_))
            && let Ok(mut replicas) = self.replicas_of_table(schema.name())
            && !replicas.is_empty()
        {
            replicas.sort_by(|one, other| one.0.cmp(&other.0));
            return Placement::Mixed(replicas);
        }
        schema.placement().clone()
    }

    /// Describes the effect of a node failure on a table with one disk replica and some RAM replicas.
    #[must_use]
    pub fn risk_of_mixed(&self, name: &str) -> Option<String> {
        let replicas = self.replicas_of_table(name).ok()?;
        let (on_disc, in_ram): (Vec<_>, Vec<_>) =
            replicas.iter().partition(|(_, storage)| storage.is_on_disc());
        let ([(node, _)], [_, ..]) = (&on_disc[..], &in_ram[..]) else { return None };
        Some(format!("one disk replica: while {node} is down, the table is unavailable"))
    }

    /// Whether a table other than `table` is in a data group, or is being created in it or moved into it.
    ///
    /// # Errors
    /// `Unsupported` outside a cluster; `BadSchema` if a placeholder cannot be read.
    pub fn shares_group(&self, table: &str, group: GroupId) -> Result<bool, TableError> {
        let claims = claims(self.groups.main(table)?.store(), None)?;
        Ok(claims.iter().any(|(of, name)| *of == group && name != table))
    }

    /// The group and name of every table that is in a data group, or is being created in one or moved into one.
    ///
    /// # Errors
    /// Same as [`shares_group`](Self::shares_group).
    pub fn group_claims(&self) -> Result<Vec<(GroupId, String)>, TableError> {
        Ok(claims(self.groups.main("")?.store(), None)?.into_iter().collect())
    }
}
