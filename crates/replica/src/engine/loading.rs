//! Loads a snapshot into the store, at startup and after receiving one from another member.

use std::collections::BTreeSet;

use mnemon_disc::CheckpointRef;
use mnemon_store::TableId;
use raft::eraftpb::EntryType;

use super::{Engine, EngineContext};
use crate::error::GroupError;
use crate::members::MemberChange;
use crate::quarantine::{Estimates, KnownDamage, Quarantine, first_damage};
use crate::state_machine::StateMachine;

/// Loads the rows of a member that has not started. Nothing outside its store changes, so the caller can still discard
/// it.
///
/// # Errors
/// `Damaged` for a damaged table, unless the member is the only one and can [continue](Quarantine) without it.
pub(crate) fn load_at_start(engine: &mut Engine, known: &KnownDamage) -> Result<(), GroupError> {
    load_rows(engine)?;
    let (shared, directory) = (&engine.context.shared, &engine.journal.directory);
    for (table, cause) in known {
        shared.store.copy(*table).into_iter().for_each(|copy| copy.mark_damaged(cause));
    }
    if !is_only_member(engine) {
        return first_damage(&shared.store).map_or(Ok(()), |cause| Err(GroupError::Damaged(cause)));
    }
    for copy in shared.store.copies() {
        let Some(cause) = copy.damage() else { continue };
        let is_own = |file: &&CheckpointRef| file.table & !CheckpointRef::PATCH == u64::from(copy.id().0);
        let mut files = directory.manifest().checkpoints.iter().filter(is_own);
        if !shared.store.is_disc_only() && files.all(|file| file.entries == 0) {
            tracing::warn!(
                group = engine.group().0,
                cause,
                "ignoring the damaged checkpoint of an empty table"
            );
            copy.clear_damage();
        } else {
            tracing::error!(
                group = engine.group().0,
                cause,
                "the only replica of a table is damaged and unavailable; the other tables are served"
            );
        }
    }
    let estimates = Estimates::read(&**directory.disc(), engine.base.index)?;
    if estimates.is_empty() {
        Estimates::remove(&**directory.disc());
    }
    let earlier = || (!estimates.is_empty()).then(|| "the file was damaged at an earlier start".to_owned());
    if let Some(cause) = first_damage(&shared.store).or_else(earlier) {
        engine.machine.quarantine = Quarantine::new(cause, engine.member.last_index(), estimates);
        shared.quarantine.follow(&engine.machine.quarantine);
        // The replay skips commits, so the others may get different stamps.
        shared.store.end_histories();
    }
    Ok(())
}

/// Reports the tables that [`load_at_start`] has loaded.
pub(crate) fn publish_at_start(engine: &Engine) {
    publish_tables(engine, &engine.machine);
}

/// Whether the group has no other member, and none can result from the log.
fn is_only_member(engine: &Engine) -> bool {
    let log = engine.member.log();
    let mut members = BTreeSet::from_iter(engine.machine.members.keys().copied());
    for entry in log.after(0).filter(|entry| entry.get_entry_type() != EntryType::EntryNormal) {
        let is_committed = entry.index <= log.hard().commit;
        match MemberChange::from_entry(&entry.context) {
            Ok(Some(MemberChange::Add { member, replaces })) => {
                members.retain(|number| !is_committed || Some(*number) != replaces);
                members.insert(member.number);
            }
            Ok(Some(MemberChange::Remove(gone))) if is_committed => members.retain(|number| *number != gone),
            Ok(Some(MemberChange::Recover(survivors))) if is_committed => {
                members = survivors.learners;
                members.insert(survivors.voter.number);
            }
            _ => {}
        }
    }
    engine.base.index > 0 && members.into_iter().eq([engine.base.own])
}

/// Updates an active quarantine after the entry at `index`.
#[cold]
pub(super) fn follow_quarantine(engine: &mut Engine, index: u64) -> Result<(), GroupError> {
    let (shared, quarantine) = (&engine.context.shared, &mut engine.machine.quarantine);
    quarantine.finish_entry(&shared.store, &**engine.journal.directory.disc(), index)?;
    shared.quarantine.follow(quarantine);
    if !quarantine.is_active() {
        // The snapshot replaces the damaged files.
        engine.member.log().request_snapshot();
    }
    Ok(())
}

impl Engine {
    /// Loads the directory's snapshot into the store, and reports its tables.
    pub(crate) fn load(&mut self) -> Result<(), GroupError> {
        let before = load_rows(self)?;
        first_damage(&self.context.shared.store).map_or(Ok(()), |cause| Err(GroupError::Damaged(cause)))?;
        publish_tables(self, &before);
        Ok(())
    }
}

/// Replaces the tables and the state machine with those of the snapshot, and returns the previous state machine. Damaged
/// tables stay closed.
fn load_rows(engine: &mut Engine) -> Result<StateMachine, GroupError> {
    let EngineContext { shared, .. } = &engine.context;
    let directory = &engine.journal.directory;
    // After a restart, this frees the space of the previous working trees.
    engine.remove_unused_trees();
    let previous = shared.store.copies();
    engine.base.machine.transactions.announce_writes(&shared.store);
    shared.store.locks.install(engine.base.locks.clone());
    shared.store.receipts.note_gap();
    let loading =
        shared.store.install_snapshot(&engine.base.tables, &directory.manifest().checkpoints, directory)?;
    let before = std::mem::replace(&mut engine.machine, engine.base.machine.clone());
    // Report replacements as their log entries would have. If the new table were reported as merely opened,
    // it would inherit the old table's record layout, and its temporary name would stay reserved.
    let replacements = engine.machine.replacements_since(&before);
    for &(old, new) in &replacements {
        // If the rows have moved to another group, `new` is a placeholder and has no subscribers to notify.
        if let Some(copy) = previous.iter().find(|copy| copy.id() == old) {
            shared.store.notify_rows_replaced(copy, shared.store.clock());
        }
        engine.context.watcher.iter().for_each(|watcher| watcher.table_replaced(&shared.store, old, new));
        // The subscribers of the old table have missed the commits that the snapshot contains.
        shared.store.notify_rows_replaced(&*shared.store.copy(new)?, shared.store.clock());
    }
    let is_reported = |table: TableId| replacements.iter().any(|&(old, new)| table == old || table == new);
    let watch =
        |table| engine.context.watcher.iter().for_each(|watcher| watcher.table_changed(&shared.store, table));
    // Skip tables that stay reserved. The watcher treats every changed table as open, and would keep
    // doing so after the reservation is released.
    let stays_reserved =
        |table| before.reserved.contains_key(&table) && engine.machine.reserved.contains_key(&table);
    previous
        .iter()
        .map(|copy| copy.id())
        .filter(|table| !stays_reserved(*table) && !is_reported(*table))
        .for_each(watch);
    // Free the rows of dropped tables before their successors are loaded.
    drop(previous);
    engine.remove_unused_trees();
    let loaded = loading.run(&shared.store, |_| 0, |_| ());
    shared.store.check_trees()?;
    loaded.map_err(|failure| GroupError::Damaged(failure.to_string()))?;
    // Installing a snapshot reuses the replicas of existing tables, so their write locks may be stale.
    // Set each lock to its state in the snapshot.
    for copy in shared.store.copies() {
        shared.store.set_schema_version(&copy, copy.schema_version(), engine.machine.is_sealed(copy.id()));
    }
    // A fenced table must never be closed up to this stamp.
    shared.store.last_stamp.install(engine.base.last_stamp);
    Ok(before)
}

/// Reports the loaded tables to the watcher, and the state machine to the replica's callers.
fn publish_tables(engine: &Engine, before: &StateMachine) {
    let shared = &engine.context.shared;
    let to = shared.effects(engine.context.watcher.as_deref());
    for table in shared.store.copies().iter().map(|copy| copy.id()) {
        match engine.machine.reserved.get(&table) {
            Some(reservation) => to.notify_reserved(table, reservation),
            None => to.notify_changed(table),
        }
    }
    // The watcher knows reservations by name, so do not end one whose name has been reserved again.
    let is_reserved = |name: &str| engine.machine.reserved.values().any(|of| of.name == name);
    for (table, reservation) in before
        .reserved
        .iter()
        .filter(|(table, of)| shared.store.copy(**table).is_err() && !is_reserved(&of.name))
    {
        engine
            .context
            .watcher
            .iter()
            .for_each(|watcher| watcher.reservation_ended(to.store, *table, &reservation.name));
    }
    shared.store.pending.retain(|id| engine.machine.transactions.is_prepared(*id));
    shared.publish_machine(&engine.machine);
    shared.jobs.send_replace(engine.machine.jobs.clone());
    shared.set_applied(engine.base.index);
    shared.names.send_replace(engine.machine.claims.names().clone());
    let own = shared.proposals.lock().proposer();
    shared.proposals.lock().skip_to(engine.machine.last_proposal_number(own.member, own.start));
    engine.publish_members();
}
