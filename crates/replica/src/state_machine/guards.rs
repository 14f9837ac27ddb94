//! Applies [`GuardedChange`]s: fences, which block writes while a table moves, and the conditional changes
//! that complete or abort the move.

use std::collections::BTreeMap;

use mnemon_store::{
    Commit, Fence, GuardedChange, IndexId, Op, SchemaChange, SchemaJob, StoreError, TableId, TableOp,
};
use serde::{Deserialize, Serialize};

use super::{Effects, StateMachine};
use crate::entry::Proposer;

/// The state that guarded changes are checked against.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Guards {
    pub(super) fences: BTreeMap<TableId, Fence>,
    /// The log index at which each table was created. Tables from older snapshots have no entry.
    pub(super) created_at: BTreeMap<TableId, u64>,
    /// Main group only: for each table that has replaced another, the creation index of the first table in that
    /// chain. Serde skips this field, because snapshots append it at the end of their metadata.
    #[serde(skip)]
    pub(crate) origins: BTreeMap<TableId, u64>,
}

impl Guards {
    pub(super) fn has_table_newer_than(&self, index: u64) -> bool {
        self.created_at.values().any(|created_at| *created_at > index)
    }

    /// Records that `new` continues the chain of `old`.
    pub(super) fn inherit_origin(&mut self, old: TableId, new: TableId) {
        let origin = self.origins.get(&old).copied().unwrap_or(self.creation_index(old));
        self.origins.insert(new, origin);
    }

    /// Whether `new` descends by replacements from `old`, which had the same name in the earlier state `before`.
    /// If the name was dropped in between, the chain of `new` began after `old` was created.
    pub(super) fn descends_from(&self, new: TableId, before: &Self, old: TableId) -> bool {
        self.origins.get(&new).is_some_and(|origin| *origin <= before.creation_index(old))
    }

    pub(super) fn creation_index(&self, table: TableId) -> u64 {
        self.created_at.get(&table).copied().unwrap_or(0)
    }

    pub(super) fn forget(&mut self, table: TableId) {
        self.fences.remove(&table);
        self.created_at.remove(&table);
        self.origins.remove(&table);
    }
}

/// A table that refuses plain writes, because it is reserved, fenced or being restored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct WriteLock {
    pub(crate) table: TableId,
    pub(crate) by: Proposer,
    pub(crate) fence: Option<Fence>,
}

impl WriteLock {
    /// Whether the lock is released when its owner restarts or leaves the group. A fence whose outcome the
    /// main group decides is not released, because the table may already be served by another group.
    pub(crate) fn ends_with_owner(&self) -> bool {
        self.fence.is_none_or(|fence| fence.placeholder.is_none())
    }
}

impl StateMachine {
    pub(crate) fn write_locks(&self) -> Vec<WriteLock> {
        let fence = |table: &TableId| self.guards.fences.get(table).copied();
        self.sealed
            .iter()
            .map(|(table, by)| WriteLock { table: *table, by: *by, fence: fence(table) })
            .collect()
    }

    /// Refuses unconditional changes of a fenced table, which would lift the fence or be lost in the move.
    /// Dropping the table is allowed, and makes the move fail.
    pub(super) fn check_unfenced(&self, change: &SchemaChange) -> Result<(), StoreError> {
        let table = match change {
            SchemaChange::Drop { .. } => return Ok(()),
            SchemaChange::Replace { replaces, .. } => *replaces,
            other => other.table(),
        };
        if self.guards.fences.contains_key(&table) { Err(StoreError::WriteLocked(table)) } else { Ok(()) }
    }

    pub(super) fn change_guarded(
        &mut self,
        to: &Effects<'_>,
        index: u64,
        change: GuardedChange,
        by: Proposer,
    ) -> Result<(), StoreError> {
        let next_version = |table| to.store.copy(table).map(|copy| copy.schema_version() + 1);
        let change = match change {
            GuardedChange::Unfence { table, .. }
            | GuardedChange::Release(table)
            | GuardedChange::Revoke(table)
                if self.is_switching(table) =>
            {
                return Ok(());
            }
            GuardedChange::Fence { table, fence } => {
                let version = next_version(table)?;
                if self.has_fence(table, fence.id) {
                    return Ok(());
                }
                if self.sealed.contains_key(&table) {
                    return Err(StoreError::WriteLocked(table));
                }
                self.guards.fences.insert(table, fence);
                SchemaChange::Version { table, version, sealed: true }
            }
            GuardedChange::Unfence { table, fence } => {
                let version = next_version(table)?;
                if !self.has_fence(table, fence) {
                    return Ok(());
                }
                SchemaChange::Version { table, version, sealed: false }
            }
            GuardedChange::Replace { table, replaces, fence, .. }
            | GuardedChange::ReplaceRows { table, replaces, fence }
                if !self.has_fence(replaces, fence) || !self.is_reserved_by(table, by) =>
            {
                return Err(StoreError::Cancelled);
            }
            GuardedChange::Replace { table, definition, replaces, .. } => {
                SchemaChange::Replace { table, definition, replaces }
            }
            GuardedChange::ReplaceRows { table, replaces, fence } => {
                self.change_guarded(to, index, GuardedChange::Unfence { table: replaces, fence }, by)?;
                self.swap_rows(to, index, replaces, table)?;
                SchemaChange::Drop { table }
            }
            GuardedChange::Redefine { table, expected, definition, indexes } => {
                self.align_indexes(to, table, &expected, &indexes)?;
                self.change_schema(to, index, &SchemaChange::Define { table, definition }, by)?;
                SchemaChange::Version { table, version: next_version(table)?, sealed: false }
            }
            GuardedChange::Open(table) if self.is_reserved_by(table, by) => {
                SchemaChange::Version { table, version: next_version(table)?, sealed: false }
            }
            GuardedChange::DropFenced { table, fence } if self.has_fence(table, fence) => {
                SchemaChange::Drop { table }
            }
            GuardedChange::Open(_) | GuardedChange::DropFenced { .. } => return Err(StoreError::Cancelled),
            GuardedChange::Release(table) if self.is_reserved_by(table, by) => SchemaChange::Drop { table },
            GuardedChange::Revoke(table) if self.reserved.contains_key(&table) => {
                SchemaChange::Drop { table }
            }
            GuardedChange::Drop { table, as_of }
                if self.guards.created_at.get(&table).is_none_or(|created_at| *created_at <= as_of) =>
            {
                SchemaChange::Drop { table }
            }
            GuardedChange::Release(_) | GuardedChange::Revoke(_) | GuardedChange::Drop { .. } => {
                return Ok(());
            }
        };
        self.change_schema(to, index, &change, by)
    }

    /// Gives an unlocked table the indexes of its next definition, if its present one is `expected`.
    fn align_indexes(
        &self,
        to: &Effects<'_>,
        table: TableId,
        expected: &[u8],
        indexes: &[IndexId],
    ) -> Result<(), StoreError> {
        let copy = to.store.copy(table)?;
        if self.sealed.contains_key(&table) {
            return Err(StoreError::WriteLocked(table));
        }
        if *copy.definition() != expected {
            return Err(StoreError::Conflict { table, key: None });
        }
        // A change adds at most one index, so a refusal leaves the table unchanged.
        for new in indexes.iter().filter(|id| !copy.indexed().contains(id)) {
            to.store.build_index(
                &copy,
                new,
                &SchemaJob::default(),
                new.is_unique().then_some(self.time_ms),
            )?;
        }
        to.store.align_indexes(&copy, indexes)
    }

    /// Exchanges the rows of an open table with those of a reserved one.
    fn swap_rows(
        &mut self,
        to: &Effects<'_>,
        index: u64,
        table: TableId,
        reserved: TableId,
    ) -> Result<(), StoreError> {
        let version = to.store.copy(reserved)?.schema_version() + 1;
        to.store.change_schema(&SchemaChange::Version { table: reserved, version, sealed: false })?;
        let ops = vec![TableOp { table, op: Op::Swap { with: reserved } }];
        self.recent_writes.record(&ops, index);
        self.quarantine.replace_rows(
            to.store,
            table,
            &Commit { time_ms: self.time_ms, ops, ..Commit::default() },
        )
    }

    /// Releases a reservation whose proposer never received the table's ID.
    pub(super) fn withdraw(
        &mut self,
        to: &Effects<'_>,
        index: u64,
        (name, as_of): (&str, u64),
        by: Proposer,
    ) -> Result<(), StoreError> {
        let is_newer = |table: &TableId| self.guards.created_at.get(table).is_some_and(|at| *at > as_of);
        match self.names.get(name).copied().filter(is_newer) {
            Some(table) => self.change_guarded(to, index, GuardedChange::Release(table), by),
            None => Ok(()),
        }
    }

    pub(super) fn has_fence(&self, table: TableId, id: u64) -> bool {
        self.guards.fences.get(&table).is_some_and(|fence| fence.id == id)
    }

    fn is_reserved_by(&self, table: TableId, by: Proposer) -> bool {
        self.reserved.get(&table).is_some_and(|reservation| reservation.by == by)
    }
}

#[cfg(test)]
mod tests;
