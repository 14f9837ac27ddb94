//! Rebuilds the last replica of a group from its damaged directory, while its node is stopped.
//!
//! The intact rows of the snapshot are loaded, the log is applied up to any damage, and the result becomes the first
//! snapshot of a new directory.
//!
//! Invariant: the rebuilt replica is the group's only member, under a member ID that the group has never used. It may
//! lack rows, so it must not accept entries from a former peer, which addresses them to the old ID.

mod lost_rows;

use std::collections::{BTreeSet, VecDeque};
use std::path::Path;
use std::sync::Arc;

use mnemon_disc::log::Content;
use mnemon_disc::rows::{ROWS_DIRECTORY, RowTrees};
use mnemon_disc::{DataDirectory, DiscError, Salvage, volume};
use mnemon_store::{DamagedSnapshot, GroupId, Salvaged, Store, StoreConfig, StoreError, SystemClock};
use raft::eraftpb::{Entry, EntryType};

use crate::directory::SnapshotMeta;
use crate::entry::{DecodedEntry, decode};
use crate::error::GroupError;
use crate::journal::{LogRecord, STREAM};
use crate::members::{Member, MemberChange, MemberId};
use crate::quarantine::Estimates;
use crate::shared::Shared;
use crate::state_machine::StateMachine;
use crate::survivors::Survivors;
use crate::wire::{HardStateRecord, Voters};
use lost_rows::LostRows;

/// The member IDs and terms that are skipped after a damaged log, whose lost part may have used some.
const SKIPPED_MEMBER_IDS: u64 = 1_000;
const SKIPPED_TERMS: u64 = 100_000;
/// The cache and the write buffer of a disk-only replica.
const TREES_MEMORY_BYTES: usize = 8 << 20;

/// Reads a replica's directory. Returns the state of its snapshot's tables and of its log, and the names of the other
/// members that those mention. Blocks.
///
/// # Errors
/// `NotMember` if the directory has no manifest; `Damaged` or `Store` for data in an unknown format.
pub fn inspect_replica(files: &Salvage, trees: &dyn RowTrees) -> Result<(Salvaged, Vec<String>), GroupError> {
    let snapshot = read_snapshot(files)?;
    let mut found = DamagedSnapshot { tables: &snapshot.tables, files, trees }.inspect()?;
    let mut members = snapshot.machine.members.clone();
    let log = read_log(files, &snapshot, |entry, is_committed| {
        found.entries += 1;
        match member_change(entry)? {
            Some(MemberChange::Add { member, replaces }) => {
                members.retain(|number, _| !is_committed || Some(*number) != replaces);
                members.insert(member.number, member);
            }
            Some(MemberChange::Remove(number)) if is_committed => drop(members.remove(&number)),
            Some(MemberChange::Recover(Survivors { voter, learners, .. })) if is_committed => {
                members.retain(|number, _| *number == voter.number || learners.contains(number));
            }
            _ => {}
        }
        Ok(())
    })?;
    found.log_damage = log.damage;
    members.remove(&snapshot.own);
    Ok((found, members.into_values().map(|member| member.name).collect()))
}

/// Writes the intact data of a replica to the new directory `draft`. `found` is the result of [`inspect_replica`].
/// Returns the names of the tables that may have lost data and, for the main group, the data groups. Blocks.
///
/// # Errors
/// Those of [`inspect_replica`]; `NotMember` if the replica has been removed or has never had the rows; `Disc`.
pub fn salvage_replica(
    files: &Salvage,
    trees: &dyn RowTrees,
    found: &Salvaged,
    draft: &Path,
) -> Result<(BTreeSet<String>, BTreeSet<GroupId>), GroupError> {
    let snapshot = Some(read_snapshot(files)?).filter(|of| of.index > 0).ok_or(GroupError::NotMember)?;
    let mut directory = DataDirectory::open(draft, || files.node().0)?;
    let source = DamagedSnapshot { tables: &snapshot.tables, files, trees };
    let shared = Shared::new(empty_store(source.has_trees()?, draft), snapshot.own);
    let (store, mut machine) = (&shared.store, snapshot.machine.clone());
    machine.transactions.announce_writes(store);
    store.locks.install(snapshot.locks.clone());
    store.last_stamp.install(snapshot.last_stamp);
    source.load(store, &directory)?;
    for copy in store.copies() {
        store.set_schema_version(&copy, copy.schema_version(), machine.is_sealed(copy.id()));
    }
    let mut lost = LostRows::new(found);
    // The node may have run since the damage. Its later commits check the versions of that run.
    let estimates = Estimates::read(files.disc(), snapshot.index).unwrap_or_default();
    let log = read_log(files, &snapshot, |entry, _| {
        apply(entry, &mut machine, &shared, &mut lost)?;
        if let Some(clock) = estimates.clock_after(entry.index) {
            store.set_clock(clock.max(store.clock()));
        }
        Ok(())
    })?;
    let is_cut = log.damage.is_some();
    let own = make_only_member(&mut machine, &shared, snapshot.own, is_cut)?;
    let (index, term) = (log.last_index + 1, log.term + if is_cut { SKIPPED_TERMS } else { 1 });
    let affected = machine.names.iter().filter(|(_, table)| is_cut || lost.affects(**table));
    let affected = affected.map(|(name, _)| name.clone()).collect();
    let groups = machine.groups.placed.keys().copied().collect();
    store.end_histories();
    let tables = store.group_snapshot()?;
    let checkpoints = store.write_snapshot(&tables, &[], directory.disc(), directory.node())?;
    let (voters, hard) = (Voters::first(&[own]), HardStateRecord { term, vote: 0, commit: index });
    let tables = tables.tables().to_vec();
    let rebuilt = SnapshotMeta {
        own,
        index,
        term,
        voters,
        hard,
        machine,
        tables,
        locks: store.locks.save(),
        last_stamp: store.last_stamp.get(),
        ..snapshot
    };
    directory.publish(1, checkpoints, rebuilt.to_bytes()?)?;
    Ok((affected, groups))
}

fn read_snapshot(files: &Salvage) -> Result<SnapshotMeta, GroupError> {
    SnapshotMeta::read(&files.manifest().ok_or(GroupError::NotMember)?.meta)
}

fn empty_store(is_disc_only: bool, directory: &Path) -> Store {
    let config = StoreConfig::new(Box::new(SystemClock));
    if !is_disc_only {
        return Store::new(config);
    }
    let trees = volume::current().row_trees(&directory.join(ROWS_DIRECTORY), TREES_MEMORY_BYTES as u64);
    let mut store = Store::disc_only(config, trees, Arc::new(TREES_MEMORY_BYTES));
    store.limit_keys();
    store
}

/// The end of the readable log.
struct LogEnd {
    last_index: u64,
    term: u64,
    damage: Option<DiscError>,
}

/// Passes each entry after the snapshot to `each`, together with whether it is known to be committed. An uncommitted
/// entry may have been acknowledged too.
fn read_log(
    files: &Salvage,
    snapshot: &SnapshotMeta,
    mut each: impl FnMut(&Entry, bool) -> Result<(), StoreError>,
) -> Result<LogEnd, StoreError> {
    let (mut passed, mut term) = (snapshot.index, snapshot.hard.term);
    // The entries after `passed`, which a later record may replace.
    let mut pending = VecDeque::<Entry>::new();
    let damage = files.read_log(|record| {
        let (Content::Entry(bytes), STREAM) = (&record.content, record.stream) else { return Ok(()) };
        let LogRecord { age, hard, entries } = decode(bytes)?;
        if age != snapshot.age {
            return Ok(());
        }
        term = term.max(hard.term);
        for entry in entries.into_iter().map(|entry| entry.into_entry()).filter(|entry| entry.index > passed)
        {
            pending.truncate(pending.partition_point(|known| known.index < entry.index));
            pending.push_back(entry);
        }
        for entry in pending.drain(..pending.partition_point(|known| known.index <= hard.commit)) {
            each(&entry, true)?;
            passed = entry.index;
        }
        Ok::<(), StoreError>(())
    })?;
    pending.iter().try_for_each(|entry| each(entry, false))?;
    Ok(LogEnd { last_index: pending.back().map_or(passed, |last| last.index), term, damage })
}

fn member_change(entry: &Entry) -> Result<Option<MemberChange>, StoreError> {
    if entry.get_entry_type() == EntryType::EntryNormal {
        Ok(None)
    } else {
        MemberChange::from_entry(&entry.context)
    }
}

fn apply(
    entry: &Entry,
    machine: &mut StateMachine,
    shared: &Shared,
    lost: &mut LostRows,
) -> Result<(), StoreError> {
    if let Some(change) = member_change(entry)? {
        return machine.change_members(&shared.effects(None), &change);
    }
    if !entry.data.is_empty() {
        let mut decoded = DecodedEntry::of(&entry.data)?;
        decoded.proposals.iter_mut().try_for_each(|(_, body)| lost.adapt(&shared.store, body))?;
        machine.apply(&shared.effects(None), entry.index, decoded, &mut Vec::new())?;
    }
    Ok(())
}

/// Gives the member `old` a new ID, which is returned, and removes all others.
fn make_only_member(
    machine: &mut StateMachine,
    shared: &Shared,
    old: MemberId,
    is_log_cut: bool,
) -> Result<MemberId, GroupError> {
    let number = MemberId(machine.last_member.0 + if is_log_cut { SKIPPED_MEMBER_IDS } else { 1 });
    let member = Member { number, ..machine.members.get(&old).ok_or(GroupError::NotMember)?.clone() };
    let to = shared.effects(None);
    machine.spare_reserved_rows();
    machine.change_members(&to, &MemberChange::Add { member: member.clone(), replaces: Some(old) })?;
    if machine.members.len() > 1 {
        let survivors = Survivors {
            voter: member,
            learners: BTreeSet::new(),
            last_member: number,
            has_every_write: false,
        };
        machine.change_members(&to, &MemberChange::Recover(survivors))?;
    }
    debug_assert!(number > old && machine.members.keys().eq([&number]), "the only member has a new ID");
    Ok(number)
}
