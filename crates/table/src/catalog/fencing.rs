//! Fences a replicated table while its rows are copied, and switches its name to the copy.
//!
//! Every move, partitioning and transformation of a replicated table ends in one log entry, the *switch*,
//! which replaces the table or its placeholder. That table is fenced first, and the switch succeeds only
//! while this *deciding* fence stands. Lifting it therefore aborts the move, and any member may do so.
//!
//! If the rows are in another group, they get a second fence that names the placeholder. It is lifted only
//! after the deciding fence, so the old and the new place never both accept writes, even if this node is
//! killed, paused or cut off. `cleanup.rs` finishes what an interrupted move leaves behind.

use std::sync::Arc;

use mnemon_store::{Fence, GuardedChange, Replica, StoreError, TableId};

use super::{Catalog, table_of_partition};
use crate::error::TableError;
use crate::remote::Reply;
use crate::row_transfer::random_number;
use crate::table::Table;
use crate::table_version::TableVersion;

/// The fences of one move. Dropping this before the switch aborts the move.
pub(super) struct MoveFences {
    id: u64,
    /// The table that the switch replaces, and its group.
    deciding: (Arc<dyn Replica>, TableId),
    /// The rows, if they are in another group.
    rows: Option<(Arc<dyn Replica>, TableId)>,
    name: String,
    outcome: Outcome,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Outcome {
    NotSwitched,
    /// The switch was proposed and may still be applied.
    Unknown,
    Switched,
}

impl Catalog {
    /// Blocks writes to a table before a move. `decider` is the group whose log will hold the switch to the
    /// new table: the main group or the table's own group.
    ///
    /// On success the first version of `handle` holds every acknowledged write. For a partitioned table only
    /// the placeholder is fenced; the caller fences the partitions.
    pub(super) async fn fence(
        &self,
        handle: &Arc<Table>,
        decider: Arc<dyn Replica>,
    ) -> Result<MoveFences, TableError> {
        let (table, id) = (handle.first_version(), random_number());
        let (name, rows) = (table.name(), (table.replica().clone(), table.id()));
        let (deciding, rows) = if std::ptr::eq(table.store(), decider.store()) {
            (rows, None)
        } else {
            let placeholder =
                self.placeholder_of(table).ok_or_else(|| TableError::Transforming(name.clone()))?;
            ((decider, placeholder), Some(rows))
        };
        check_current(handle)?;
        let fences = MoveFences { id, deciding, rows, name, outcome: Outcome::NotSwitched };
        let steps = [(&fences.deciding, Fence { id, placeholder: None })].into_iter();
        for ((group, fenced), fence) in
            steps.chain(fences.rows.as_ref().map(|rows| (rows, fences.dependent())))
        {
            let change = GuardedChange::Fence { table: *fenced, fence };
            group.change_guarded(change).await.map_err(|refused| table.explain(refused).before_switch())?;
        }
        check_current(handle)?;
        Ok(fences)
    }

    /// Aborts any move of a table, or of the table that it is a partition of. Call this before recreating a RAM
    /// table whose replicas were lost, because its fence was lost with them.
    ///
    /// Returns `false` if the move has completed, so the table must not be recreated.
    pub(super) async fn abort_moves(&self, name: &str) -> Result<bool, TableError> {
        let main = self.main_group(name)?;
        main.read().await?;
        let whole = table_of_partition(name);
        let placeholder = |name| self.places.lock().placeholders.get(name).map(|placeholder| placeholder.id);
        let placeholders = [placeholder(name), whole.and_then(placeholder)];
        for (table, fence) in
            main.fences().into_iter().filter(|(table, _)| placeholders.contains(&Some(*table)))
        {
            match main.change_guarded(GuardedChange::Unfence { table, fence: fence.id }).await {
                Err(StoreError::NoTable(_)) => return Ok(false),
                aborted => aborted?,
            }
        }
        Ok(!self.is_leftover(name))
    }
}

/// Checks that the first version of this handle is still where the table's rows are.
pub(super) fn check_current(handle: &Arc<Table>) -> Result<(), TableError> {
    let table = handle.first_version();
    if table.is_dropped() {
        return Err(TableError::NoTable(table.name()));
    }
    let is_elsewhere = table.is_remote() && table.partitions().is_none();
    if is_elsewhere || !Arc::ptr_eq(&handle.newest_handle(), handle) {
        return Err(TableError::Transforming(table.name()));
    }
    Ok(())
}

impl MoveFences {
    /// The fence to put on rows that are stored outside the group that decides the switch.
    pub(super) fn dependent(&self) -> Fence {
        Fence { id: self.id, placeholder: Some(self.deciding.1) }
    }

    /// Replaces the fenced table with one that this node has reserved in the deciding group.
    pub(super) async fn switch(&mut self, table: TableId, definition: Vec<u8>) -> Result<(), TableError> {
        let (group, replaces) = self.deciding.clone();
        self.outcome = Outcome::Unknown;
        let change = GuardedChange::Replace { table, definition, replaces, fence: self.id };
        let switched = group.change_guarded(change).await;
        self.outcome = match switched {
            Ok(()) => Outcome::Switched,
            Err(StoreError::OutcomeUnknown(_)) => Outcome::Unknown,
            Err(_) => Outcome::NotSwitched,
        };
        switched.map_err(|refused| match refused {
            StoreError::Cancelled if group.store().copy(replaces).is_err() => {
                TableError::NoTable(self.name.clone())
            }
            StoreError::Cancelled => TableError::NoQuorum(StoreError::NoQuorum(format!(
                "the change of table {:?} was aborted because this node was unreachable or a replica was lost; the table is unchanged, retry the change",
                self.name
            ))),
            other => other.into(),
        })
    }
}

impl Drop for MoveFences {
    fn drop(&mut self) {
        let unfence = |(group, table): &(Arc<dyn Replica>, TableId)| {
            drop(group.change_guarded(GuardedChange::Unfence { table: *table, fence: self.id }));
        };
        match self.outcome {
            Outcome::Switched => {}
            // The request to lift the fence follows the switch in the log, so it has no effect if the switch
            // is applied.
            Outcome::Unknown => unfence(&self.deciding),
            Outcome::NotSwitched => [&self.deciding].into_iter().chain(&self.rows).for_each(unfence),
        }
    }
}

impl TableVersion {
    /// Fences this partition for a move that another node runs.
    pub(crate) async fn fence_partition(&self, fence: Fence) -> Result<Reply, TableError> {
        // The request identifies the partition by name. If the request was delayed, that name may now belong
        // to a newer table.
        self.router.moves.agreed().await?;
        if !fence.placeholder.is_some_and(|placeholder| self.router.moves.has_placeholder(placeholder)) {
            return Err(TableError::NoTable(self.name()));
        }
        self.change_guarded(GuardedChange::Fence { table: self.id(), fence }).await?;
        Ok(Reply::Flag(true))
    }

    /// Lifts the fence of a move that was aborted.
    pub(crate) async fn unfence_partition(&self, fence: u64) -> Result<Reply, TableError> {
        self.change_guarded(GuardedChange::Unfence { table: self.id(), fence }).await?;
        Ok(Reply::Flag(true))
    }

    async fn change_guarded(&self, change: GuardedChange) -> Result<(), TableError> {
        self.check_exists()?;
        self.replica().change_guarded(change).await.map_err(|refused| self.explain(refused))
    }
}
