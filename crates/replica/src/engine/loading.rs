//! Loads a snapshot into the store, at startup and after receiving one from another member.

use mnemon_store::TableId;

use super::{Engine, EngineContext};
use crate::error::GroupError;

impl Engine {
    /// Loads the directory's snapshot into the store.
    pub(crate) fn load(&mut self) -> Result<(), GroupError> {
        let EngineContext { shared, .. } = &self.context;
        let directory = &self.journal.directory;
        // After a restart, this frees the space of the previous working trees.
        self.remove_unused_trees();
        let previous = shared.store.copies();
        self.base.machine.transactions.announce_writes(&shared.store);
        shared.store.receipts.note_gap();
        let loading =
            shared.store.install_snapshot(&self.base.tables, &directory.manifest().checkpoints, directory)?;
        let before = std::mem::replace(&mut self.machine, self.base.machine.clone());
        // Report replacements as their log entries would have. If the new table were reported as merely opened,
        // it would inherit the old table's record layout, and its temporary name would stay reserved.
        let replacements = self.machine.replacements_since(&before);
        for &(old, new) in &replacements {
            // If the rows have moved to another group, `new` is a placeholder and has no subscribers to notify.
            if let Some(copy) = previous.iter().find(|copy| copy.id() == old) {
                shared.store.notify_rows_replaced(copy, shared.store.clock());
            }
            self.context.watcher.iter().for_each(|watcher| watcher.table_replaced(&shared.store, old, new));
            // The subscribers of the old table have missed the commits that the snapshot contains.
            shared.store.notify_rows_replaced(&*shared.store.copy(new)?, shared.store.clock());
        }
        let is_reported =
            |table: TableId| replacements.iter().any(|&(old, new)| table == old || table == new);
        let watch = |table| {
            self.context.watcher.iter().for_each(|watcher| watcher.table_changed(&shared.store, table))
        };
        // Skip tables that stay reserved. The watcher treats every changed table as open, and would keep
        // doing so after the reservation is released.
        let stays_reserved =
            |table| before.reserved.contains_key(&table) && self.machine.reserved.contains_key(&table);
        previous
            .iter()
            .map(|copy| copy.id())
            .filter(|table| !stays_reserved(*table) && !is_reported(*table))
            .for_each(watch);
        // Free the rows of dropped tables before their successors are loaded.
        drop(previous);
        self.remove_unused_trees();
        let loaded = loading.run(&shared.store, |_| 0, |_| ());
        shared.store.check_trees()?;
        loaded.map_err(|failure| GroupError::Damaged(failure.to_string()))?;
        for copy in shared.store.copies() {
            copy.check_open().map_err(|cause| GroupError::Damaged(cause.to_string()))?;
        }
        // Installing a snapshot reuses the replicas of existing tables, so their write locks may be stale.
        // Set each lock to its state in the snapshot.
        for copy in shared.store.copies() {
            shared.store.set_schema_version(&copy, copy.schema_version(), self.machine.is_sealed(copy.id()));
        }
        let to = shared.effects(self.context.watcher.as_deref());
        for table in shared.store.copies().iter().map(|copy| copy.id()) {
            match self.machine.reserved.get(&table) {
                Some(reservation) => to.notify_reserved(table, reservation),
                None => to.notify_changed(table),
            }
        }
        // The watcher knows reservations by name, so do not end one whose name has been reserved again.
        let is_reserved = |name: &str| self.machine.reserved.values().any(|of| of.name == name);
        for (table, reservation) in before
            .reserved
            .iter()
            .filter(|(table, of)| shared.store.copy(**table).is_err() && !is_reserved(&of.name))
        {
            self.context
                .watcher
                .iter()
                .for_each(|watcher| watcher.reservation_ended(to.store, *table, &reservation.name));
        }
        shared.store.pending.retain(|id| self.machine.transactions.is_prepared(*id));
        shared.publish_machine(&self.machine);
        shared.jobs.send_replace(self.machine.jobs.clone());
        shared.set_applied(self.base.index);
        shared.names.send_replace(self.machine.claims.names().clone());
        let own = shared.proposals.lock().proposer();
        shared.proposals.lock().skip_to(self.machine.last_proposal_number(own.member, own.start));
        self.publish_members();
        Ok(())
    }
}
