//! The addresses of calls, and their resolution to replicas.
//!
//! Invariant: a node runs a call for a partition only if it has the same layout epoch for the table as the
//! caller. Otherwise a caller with an outdated layout could store a key in the wrong partition.

use std::sync::Arc;

use mnemon_store::{GroupId, TableId};
use serde::{Deserialize, Serialize};

use crate::directory::{Partitioned, SLOTS};
use crate::error::TableError;
use crate::schema::PARTITION;
use crate::table::Table;

/// An unpartitioned table, or one partition of a table or database.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Destination {
    name: String,
    pub(crate) layout: Layout,
}

/// The layout that the caller assumes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum Layout {
    Unpartitioned,
    Partition {
        index: u32,
        count: u32,
        epoch: TableId,
    },
    /// A partition that is being filled, and so is not in the table's layout yet.
    Receiving {
        placeholder: TableId,
    },
}

impl Destination {
    /// An unpartitioned table or database.
    #[must_use]
    pub fn whole(name: impl Into<String>) -> Self {
        Self { name: name.into(), layout: Layout::Unpartitioned }
    }

    /// A partition that a migration is filling. The placeholder identifies the attempt.
    pub(crate) fn receiving(name: &str, placeholder: TableId) -> Self {
        Self { name: name.to_owned(), layout: Layout::Receiving { placeholder } }
    }

    /// The name under which the catalog has the rows.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The name of the whole table or database.
    #[must_use]
    pub fn table(&self) -> &str {
        let parent = self.name.rsplit_once([PARTITION, ':']).filter(|_| self.is_partition());
        parent.map_or(&self.name, |(table, _)| table)
    }

    /// Whether this is a partition.
    #[must_use]
    pub fn is_partition(&self) -> bool {
        self.layout != Layout::Unpartitioned
    }

    /// The layout that includes this partition.
    pub(crate) fn epoch(&self) -> Option<TableId> {
        if let Layout::Partition { epoch, .. } = self.layout { Some(epoch) } else { None }
    }

    pub(super) fn is_for_client(&self) -> bool {
        !matches!(self.layout, Layout::Receiving { .. })
    }
}

impl std::fmt::Display for Destination {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Layout::Partition { index, count, .. } = self.layout else { return f.write_str(&self.name) };
        let first_slot = |index: u32| (index * u32::from(SLOTS)).div_ceil(count);
        write!(f, "{} slots {}-{}", self.table(), first_slot(index), first_slot(index + 1) - 1)
    }
}

impl Partitioned {
    /// The destination of the partition at `index`.
    ///
    /// # Panics
    /// If there is no such partition.
    #[must_use]
    pub fn destination(&self, index: usize) -> Destination {
        let layout =
            Layout::Partition { index: index as u32, count: self.partition_layout.count, epoch: self.epoch };
        Destination { name: self.names()[index].clone(), layout }
    }

    /// The destinations of all partitions, in slot order.
    pub fn destinations(&self) -> impl Iterator<Item = Destination> {
        (0..self.names().len()).map(|index| self.destination(index))
    }
}

/// A destination, with the replication group in which the caller expects it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Address {
    /// The table or partition.
    pub to: Destination,
    /// The replication group.
    pub group: GroupId,
}

impl Address {
    pub(super) fn new(to: Destination, group: GroupId) -> Self {
        Self { to, group }
    }
}

/// Where a destination's rows are.
#[derive(Clone, Debug)]
pub enum Location {
    /// This node has a replica.
    Here {
        /// The replica.
        table: Arc<Table>,
        /// Its replication group, or `None` for a local table.
        group: Option<GroupId>,
    },
    /// Only other nodes have replicas, or the lease of the local one has expired.
    Remote {
        /// Their replication group.
        group: GroupId,
    },
    /// The rows cannot be found at present.
    Missing(TableError),
    /// The table's layout no longer has this destination.
    Outdated,
}

impl Location {
    pub(super) fn is_same(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Here { table, .. }, Self::Here { table: other, .. }) => Arc::ptr_eq(table, other),
            (Self::Remote { group }, Self::Remote { group: other }) => group == other,
            (Self::Missing(_), Self::Missing(_)) | (Self::Outdated, Self::Outdated) => true,
            _ => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::schema::{Placement, Schema};

    #[test]
    fn a_partition_is_described_by_the_slots_that_it_owns() {
        let schema = Schema::builder("a:b").partitioned(3).placement(Placement::Count(1)).build().unwrap();
        let of = Partitioned::of_table(&schema).unwrap();
        let described: Vec<String> = of.destinations().map(|to| to.to_string()).collect();
        assert_eq!(described, ["a:b slots 0-5461", "a:b slots 5462-10922", "a:b slots 10923-16383"]);
        assert_eq!([5_461, 5_462, 10_922, 10_923].map(|slot| of.of_slot(slot)), [0, 1, 1, 2]);
        assert_eq!(Destination::whole("db1:16").table(), "db1:16");
        assert_eq!(Destination::receiving("db1:16", TableId(0)).table(), "db1");
    }
}
