//! Applies a group's part of a *joint switch*: a two-phase commit whose checks name reserved tables and the fenced
//! tables that they replace.
//!
//! Invariant: the reservations and fences of a prepared switch end only with `Resolve`, even if their owner has
//! released them, restarted or left. The switch therefore cannot fail after its decision.

use mnemon_store::two_phase::{Claims, TransactionId};
use mnemon_store::{Commit, GuardedChange, Predecessor, StoreError, TableId};

use super::{Effects, StateMachine};
use crate::entry::Proposer;
use crate::members::MemberId;

impl StateMachine {
    /// Whether a prepared switch replaces or opens a table.
    pub(super) fn is_switching(&self, table: TableId) -> bool {
        self.transactions
            .prepared_claims()
            .any(|(claims, index)| claims.has_table(table) && self.is_switch(claims, index))
    }

    /// Whether a switch has prepared these claims at log index `index`. No other transaction can prepare a reserved
    /// table, but the ID of a database may be reserved again afterwards.
    pub(super) fn is_switch(&self, claims: &Claims, index: u64) -> bool {
        self.reserved
            .keys()
            .any(|table| claims.has_table(*table) && self.guards.creation_index(*table) <= index)
    }

    pub(super) fn check_successors(&self, commit: &Commit<'_>) -> Result<(), StoreError> {
        let is_ready = |(table, replaces): (TableId, Option<Predecessor>)| {
            self.reserved.contains_key(&table)
                && replaces.is_none_or(|old| self.has_fence(old.table, old.fence))
        };
        if commit.successors().all(is_ready) { Ok(()) } else { Err(StoreError::Cancelled) }
    }

    /// Opens the successors of a committed switch.
    pub(super) fn apply_switch(
        &mut self,
        to: &Effects<'_>,
        index: u64,
        id: TransactionId,
        commit: &Commit<'_>,
    ) {
        to.store.switching(id, index, &Claims::of(commit), || {
            for (table, replaces) in commit.successors() {
                if let Err(cause) = self.open_successor(to, index, table, replaces) {
                    tracing::warn!(table = table.0, %cause, "a table was dropped during its restore");
                }
            }
        });
        self.release_switch(to, index, commit);
    }

    fn open_successor(
        &mut self,
        to: &Effects<'_>,
        index: u64,
        table: TableId,
        replaces: Option<Predecessor>,
    ) -> Result<(), StoreError> {
        let owner = self.reserved.get(&table).ok_or(StoreError::NoTable(table))?.by;
        let change = match replaces {
            None => GuardedChange::Open(table),
            Some(Predecessor { table: replaces, fence, keeps_id: true }) => {
                GuardedChange::ReplaceRows { table, replaces, fence }
            }
            Some(Predecessor { table: replaces, fence, keeps_id: false }) => {
                let definition = to.store.copy(table)?.definition().to_vec();
                GuardedChange::Replace { table, definition, replaces, fence }
            }
        };
        self.change_guarded(to, index, change, owner)
    }

    /// Ends the reservations and fences that a resolved switch has left, because their owner may be gone.
    pub(super) fn release_switch(&mut self, to: &Effects<'_>, index: u64, commit: &Commit<'_>) {
        let nobody = Proposer { member: MemberId::NONE, start: 0 };
        for (table, replaces) in commit.successors() {
            let unfence = replaces.map(|old| GuardedChange::Unfence { table: old.table, fence: old.fence });
            for change in unfence.into_iter().chain([GuardedChange::Revoke(table)]) {
                // This fails only for a table that no longer exists.
                drop(self.change_guarded(to, index, change, nobody));
            }
        }
    }
}
