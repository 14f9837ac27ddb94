//! Conditional schema changes, used to move or replace a replicated table.
//!
//! A proposal can be delayed for any length of time, and its author can be paused or cut off. Each change
//! here therefore carries a condition that the group evaluates when it applies the change. If the condition
//! no longer holds, the change has no effect on any replica.

use serde::{Deserialize, Serialize};

use crate::event::TableId;
use crate::index_id::IndexId;

/// Blocks writes and schema changes on a table while its rows are copied.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fence {
    /// Identifies one try to replace or drop the table.
    pub id: u64,
    /// The main group's placeholder for this table. The placeholder has a fence with the same ID, called the
    /// deciding fence, which determines whether the move completes.
    ///
    /// `None` if this is the deciding fence. Lifting that fence prevents the switch, so the group may lift it at
    /// any time. Other fences may be lifted only after the deciding one.
    pub placeholder: Option<TableId>,
}

/// A schema change with a condition. The log stores variants by position, so only append new ones.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum GuardedChange {
    /// Fences a table. Refused with `WriteLocked` if another operation has locked it.
    Fence {
        /// The table.
        table: TableId,
        /// The fence.
        fence: Fence,
    },
    /// Lifts a fence if the table still has it. Refused with `NoTable` if the table is gone.
    Unfence {
        /// The table.
        table: TableId,
        /// The ID of the fence.
        fence: u64,
    },
    /// Replaces a fenced table with a reserved one. Refused with `Cancelled` if the fence was lifted or the
    /// reservation has ended.
    Replace {
        /// The reserved table.
        table: TableId,
        /// Its definition.
        definition: Vec<u8>,
        /// The fenced table.
        replaces: TableId,
        /// The ID of the fence.
        fence: u64,
    },
    /// Drops a table if the proposer still holds its reservation.
    Release(TableId),
    /// Drops a table if it is still reserved, by any member.
    Revoke(TableId),
    /// Drops a table unless it was created after a log position. Databases and their partitions keep their
    /// ID when they return to a group, so the ID alone could name a newer table.
    Drop {
        /// The table.
        table: TableId,
        /// A value of [`Group::position`](crate::Group::position).
        as_of: u64,
    },
    /// Replaces a table's definition and indexes, and increments its schema version. Refused with `Conflict` if
    /// the table has another definition than `expected`, and with `WriteLocked` if it is locked.
    Redefine {
        /// The table.
        table: TableId,
        /// The definition from which the new one was derived.
        expected: Vec<u8>,
        /// The new definition.
        definition: Vec<u8>,
        /// The positions of all attributes to index.
        indexes: Vec<IndexId>,
    },
    /// Opens a reserved table. Refused with `Cancelled` unless the proposer still holds its reservation.
    Open(TableId),
    /// Drops a fenced table. Refused with `Cancelled` if the fence was lifted.
    DropFenced {
        /// The table.
        table: TableId,
        /// The ID of the fence.
        fence: u64,
    },
    /// Like `Replace`, but the fenced table keeps its ID and definition, and takes over the rows of the reserved one.
    /// For databases, whose IDs are fixed.
    ReplaceRows {
        /// The reserved table, which is dropped.
        table: TableId,
        /// The fenced table.
        replaces: TableId,
        /// The ID of the fence.
        fence: u64,
    },
}

impl GuardedChange {
    /// The table that the change applies to.
    #[must_use]
    pub fn table(&self) -> TableId {
        match self {
            Self::Fence { table, .. }
            | Self::Unfence { table, .. }
            | Self::Replace { table, .. }
            | Self::ReplaceRows { table, .. }
            | Self::Redefine { table, .. }
            | Self::DropFenced { table, .. }
            | Self::Open(table)
            | Self::Release(table)
            | Self::Revoke(table)
            | Self::Drop { table, .. } => *table,
        }
    }
}
