//! The number of a replication group, and the slot that the IDs of its tables contain.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::event::TableId;

/// The first ID of replicated tables. Lower IDs belong to local tables.
pub const FIRST_SHARED_TABLE: u32 = 1 << 31;

/// The number of table IDs per group.
const TABLES_PER_GROUP: u32 = 1 << 19;

/// The number of a replication group. It is `generation * GroupSlot::COUNT + slot`, and is never reused.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(transparent)]
pub struct GroupId(pub u32);

/// The part of a [`GroupId`] that a table's ID has room for. It is reused once its group is retired.
///
/// The groups that exist at one time have different slots, except for eventual partitions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct GroupSlot(pub u32);

impl GroupId {
    /// The main group, which includes all nodes.
    pub const MAIN: Self = Self(0);

    /// The number that is reserved for eventually consistent tables, which every node writes independently.
    pub const EVENTUAL: Self = Self(GroupSlot::COUNT - 1);

    /// The group's slot.
    #[must_use]
    pub const fn slot(self) -> GroupSlot {
        GroupSlot(self.0 % GroupSlot::COUNT)
    }

    /// How often the numbers had gone through all slots when the group was created.
    #[must_use]
    pub const fn generation(self) -> u32 {
        self.0 / GroupSlot::COUNT
    }
}

impl GroupSlot {
    /// The number of slots.
    pub const COUNT: u32 = FIRST_SHARED_TABLE / TABLES_PER_GROUP;

    /// The lowest number that has this slot.
    #[must_use]
    pub const fn first_group(self) -> GroupId {
        GroupId(self.0)
    }
}

impl fmt::Display for GroupId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl TableId {
    /// Returns the ID of a group's table with this number. Table numbers wrap around within a group.
    #[must_use]
    pub const fn of_group(group: GroupId, number: u32) -> Self {
        Self(FIRST_SHARED_TABLE + group.slot().0 * TABLES_PER_GROUP + number % TABLES_PER_GROUP)
    }

    /// Whether the table may be replicated.
    #[must_use]
    #[inline]
    pub fn is_shared(self) -> bool {
        self.0 >= FIRST_SHARED_TABLE
    }

    /// Returns the slot of the table's replication group, or `None` for a local table.
    #[must_use]
    pub fn slot(self) -> Option<GroupSlot> {
        self.is_shared().then(|| GroupSlot((self.0 - FIRST_SHARED_TABLE) / TABLES_PER_GROUP))
    }

    /// Whether the table has the slot of this group.
    #[must_use]
    pub fn is_in(self, group: GroupId) -> bool {
        self.slot() == Some(group.slot())
    }

    /// Returns the table's number within its node or group.
    #[must_use]
    #[inline]
    pub fn number(self) -> u32 {
        if self.is_shared() { self.0 % TABLES_PER_GROUP } else { self.0 }
    }
}
