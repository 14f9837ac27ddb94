//! A member's directory, which stores the latest snapshot and the log after it.
//!
//! The manifest's `meta` field holds everything except rows: the member's identity, the snapshot's index and
//! term, the hard state at that time, and the metadata of the state machine and the store.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use mnemon_control::{Deletions, FormatLevel};
use mnemon_disc::{CheckpointRef, DataDirectory, Disc, DiscError, NodeId, is_data_file, volume};
use mnemon_store::explicit_locks::LockQueues;
use mnemon_store::{GroupId, GroupSnapshot, Stamp, Store, StoreError, encoding};
use serde::{Deserialize, Serialize};

use crate::default_copies::DefaultCopies;
use crate::entry::encode;
use crate::error::GroupError;
use crate::failover::Failover;
use crate::group_storage::GroupStorage;
use crate::log::SnapshotMark;
use crate::members::{Member, MemberId};
use crate::quarantine::Estimates;
use crate::registry::ReplicaRegistry;
use crate::snapshots::Writing;
use crate::staging::Staging;
use crate::state_machine::{Stamps, StateMachine};
use crate::wire::{HardStateRecord, Voters};

/// The format of [`SnapshotMeta`].
const FORMAT: u16 = 1;
/// The initial index and term of a group. Starting above zero forces later members to load a snapshot,
/// without which they would never learn the initial membership.
pub(crate) const INITIAL_INDEX: u64 = 5;

/// A replica's state at one log index, excluding the rows.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct SnapshotMeta {
    pub(crate) format: u16,
    /// The cluster that the group belongs to.
    pub(crate) cluster: u128,
    /// The member whose directory this is.
    pub(crate) own: MemberId,
    pub(crate) index: u64,
    pub(crate) term: u64,
    pub(crate) voters: Voters,
    pub(crate) hard: HardStateRecord,
    /// Incremented when another member's snapshot replaces the local state. Log records with a lower age are
    /// ignored.
    pub(crate) age: u64,
    pub(crate) machine: StateMachine,
    /// The store's table metadata.
    #[serde(with = "serde_bytes")]
    pub(crate) tables: Vec<u8>,
    /// The store's explicit locks. They follow the values of the state machine.
    #[serde(skip)]
    pub(crate) locks: LockQueues,
    /// The store's last stamp. It follows the locks, together with those of the transactions.
    #[serde(skip)]
    pub(crate) last_stamp: Stamp,
}

impl SnapshotMeta {
    pub(crate) fn mark(&self) -> SnapshotMark {
        SnapshotMark { index: self.index, term: self.term, voters: self.voters.clone() }
    }

    /// Encodes the metadata. Newer fields are appended at the end, where older versions ignore them.
    pub(crate) fn to_bytes(&self) -> Result<Vec<u8>, StoreError> {
        let mut bytes = encode(self)?;
        let groups = || self.machine.groups.placed.iter();
        let registries: BTreeMap<GroupId, &ReplicaRegistry> =
            groups().map(|(group, placed)| (*group, &placed.registry)).collect();
        let in_ram: BTreeSet<GroupId> =
            groups().filter(|(_, of)| of.is_in_ram()).map(|(group, _)| *group).collect();
        bytes.extend(encode(&(&self.machine.claims, in_ram, &self.machine.zones))?);
        bytes.extend(encode(&(registries, &self.machine.guards))?);
        bytes.extend(encode(&self.machine.recent_writes)?);
        bytes.extend(encode(&self.machine.guards.origins)?);
        bytes.extend(encode(&self.machine.jobs)?);
        bytes.extend(encode(&self.machine.level)?);
        bytes.extend(encode(&self.machine.transactions)?);
        let storages: BTreeMap<GroupId, &GroupStorage> =
            groups().map(|(group, of)| (*group, &of.storage)).collect();
        bytes.extend(encode(&storages)?);
        let withdrawn: BTreeMap<GroupId, &BTreeSet<u128>> =
            groups().map(|(group, of)| (*group, &of.withdrawn)).collect();
        bytes.extend(encode(&withdrawn)?);
        let sources: BTreeMap<GroupId, &BTreeSet<u128>> =
            groups().map(|(group, of)| (*group, &of.sources)).collect();
        bytes.extend(encode(&sources)?);
        // Only the main group knows the level.
        let default_copies = &self.machine.default_copies;
        let stamps = self.machine.transactions.stamps(self.last_stamp);
        let has_stamps = stamps != Stamps::default();
        let has_locks = has_stamps || self.locks != LockQueues::default();
        let has_deletions = has_locks || *self.machine.deletions != Deletions::default();
        if self.machine.level >= FormatLevel::LOSSES
            || self.machine.has_forgotten_members
            || default_copies.is_some()
            || has_deletions
        {
            bytes.extend(encode(&BTreeMap::from_iter(groups().map(|(group, of)| (*group, &of.failover))))?);
            bytes.extend(encode(&(&self.machine.losses, self.machine.has_forgotten_members))?);
            bytes.extend(encode(default_copies)?);
        }
        if has_deletions {
            bytes.extend(encode(&*self.machine.deletions)?);
        }
        if has_locks {
            bytes.extend(encode(&self.locks)?);
        }
        if has_stamps {
            bytes.extend(encode(&stamps)?);
        }
        Ok(bytes)
    }

    /// # Errors
    /// `Damaged` if the bytes are invalid or in a newer format.
    pub(crate) fn read(bytes: &[u8]) -> Result<Self, GroupError> {
        let damaged = |cause: String| GroupError::Damaged(format!("snapshot metadata: {cause}"));
        let (mut snapshot, rest) = encoding::take::<Self>(bytes).map_err(damaged)?;
        read_appended(&mut snapshot, rest).map_err(damaged)?;
        if snapshot.format > FORMAT {
            return Err(damaged(format!(
                "format {} is newer than the supported format {FORMAT}",
                snapshot.format
            )));
        }
        Ok(snapshot)
    }
}

/// Reads the values that follow the first one in a snapshot's metadata.
fn read_appended(
    SnapshotMeta { machine, locks, last_stamp, .. }: &mut SnapshotMeta,
    mut rest: &[u8],
) -> Result<(), String> {
    let in_ram: BTreeSet<GroupId>;
    let mut registries: BTreeMap<GroupId, ReplicaRegistry>;
    (machine.claims, in_ram, machine.zones) = take_or_default(&mut rest)?;
    (registries, machine.guards) = take_or_default(&mut rest)?;
    machine.recent_writes = take_or_default(&mut rest)?;
    machine.guards.origins = take_or_default(&mut rest)?;
    machine.jobs = take_or_default(&mut rest)?;
    machine.level = take_or_default(&mut rest)?;
    machine.transactions = take_or_default(&mut rest)?;
    machine.transactions.rebuild_locks();
    let mut storages: BTreeMap<GroupId, GroupStorage> = take_or_default(&mut rest)?;
    let mut withdrawn: BTreeMap<GroupId, BTreeSet<u128>> = take_or_default(&mut rest)?;
    let mut sources: BTreeMap<GroupId, BTreeSet<u128>> = take_or_default(&mut rest)?;
    let mut failovers: BTreeMap<GroupId, Failover> = take_or_default(&mut rest)?;
    (machine.losses, machine.has_forgotten_members) = take_or_default(&mut rest)?;
    machine.default_copies = take_or_default(&mut rest)?;
    machine.deletions = Arc::new(take_or_default(&mut rest)?);
    *locks = take_or_default(&mut rest)?;
    let stamps: Stamps = take_or_default(&mut rest)?;
    machine.transactions.restore_stamps(&stamps);
    *last_stamp = stamps.last;
    for (group, placed) in &mut machine.groups.placed {
        placed.failover = failovers.remove(group).unwrap_or_default();
        placed.sources = sources.remove(group).unwrap_or_default();
        placed.withdrawn = withdrawn.remove(group).unwrap_or_default();
        let uniform = if in_ram.contains(group) { GroupStorage::RAM } else { GroupStorage::DISC };
        placed.storage = storages.remove(group).unwrap_or(uniform);
        placed.registry = registries.remove(group).unwrap_or_default();
    }
    Ok(())
}

/// Takes the next value. Metadata of an older version may end before it.
fn take_or_default<'b, T: Deserialize<'b> + Default>(rest: &mut &'b [u8]) -> Result<T, String> {
    if rest.is_empty() {
        return Ok(T::default());
    }
    let value;
    (value, *rest) = encoding::take(rest)?;
    Ok(value)
}

/// Which member of which cluster a directory belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Membership {
    /// The cluster ID.
    pub cluster: u128,
    /// The member's ID in the group.
    pub member: MemberId,
}

/// A member's directory, possibly not yet initialized.
pub struct GroupDirectory {
    directory: DataDirectory,
    snapshot: Option<SnapshotMeta>,
}

impl GroupDirectory {
    /// Opens and locks a directory. A new directory gets a permanent node ID from `random`.
    ///
    /// # Errors
    /// `Disc`, `Damaged`.
    pub fn open(path: &Path, random: impl FnOnce() -> [u8; 16]) -> Result<Self, GroupError> {
        Self::on(volume::current().open(path)?, random)
    }

    /// Like `open`, on any disk implementation.
    ///
    /// # Errors
    /// `Disc`, `Damaged`.
    pub fn on(disc: Arc<dyn Disc>, random: impl FnOnce() -> [u8; 16]) -> Result<Self, GroupError> {
        if let Some(cause) = NodeId::restore(&disc)? {
            tracing::warn!(%cause, "restored the ID of a replica's directory from its manifest");
        }
        let directory = DataDirectory::on(disc, random)?;
        // Falling back to an older manifest could restore an older vote.
        if let Some(cause) = directory.damaged().first() {
            return Err(GroupError::Damaged(cause.to_string()));
        }
        let meta = &directory.manifest().meta;
        let snapshot = if meta.is_empty() { None } else { Some(SnapshotMeta::read(meta)?) };
        // A member publishes its first snapshot before it opens its log. Taking it for a new one would reuse its ID.
        // Checkpoints alone are left by an interrupted `adopt`.
        if snapshot.is_none()
            && let Some(file) = data_files(&**directory.disc())?.iter().find(|name| !name.ends_with(".ckp"))
        {
            return Err(GroupError::Damaged(format!("the manifest is missing, although {file} exists")));
        }
        Staging::remove_all(&**directory.disc());
        Ok(Self { directory, snapshot })
    }

    /// The node ID of a directory that cannot be opened.
    ///
    /// # Errors
    /// `Disc`.
    pub fn node_at(path: &Path) -> Result<u128, GroupError> {
        Ok(u128::from_be_bytes(NodeId::of(&*volume::current().open(path)?)?.0))
    }

    /// Renames the member's files in a closed directory to `old-N.NAME`, and returns the path of one of them. The
    /// directory keeps its node ID and its subdirectories. If this is interrupted, the remaining files must not be used.
    ///
    /// # Errors
    /// `Disc`.
    pub fn set_aside(path: &Path) -> Result<Option<PathBuf>, GroupError> {
        let disc = volume::current().open(path)?;
        let names = list(&*disc)?;
        let mut prefixes = (1..=names.len() + 1).map(|number| format!("old-{number}."));
        let prefix =
            prefixes.find(|prefix| !names.iter().any(|name| name.starts_with(prefix))).unwrap_or_default();
        let files = data_files(&*disc)?;
        for file in &files {
            let renamed = disc.rename(file, &format!("{prefix}{file}"));
            renamed.map_err(|cause| DiscError::Io {
                operation: "rename",
                file: file.clone(),
                cause: cause.into(),
            })?;
        }
        Estimates::remove(&*disc);
        Ok(files.last().map(|file| path.join(format!("{prefix}{file}"))))
    }

    /// The directory's permanent node ID.
    #[must_use]
    pub fn node(&self) -> u128 {
        u128::from_be_bytes(self.directory.node().0)
    }

    /// The member that owns the directory, or `None` if it is not initialized.
    #[must_use]
    pub fn membership(&self) -> Option<Membership> {
        self.snapshot.as_ref().map(|snapshot| Membership { cluster: snapshot.cluster, member: snapshot.own })
    }

    /// Stores the cluster's [hash seed](mnemon_disc::hash_seed) in this directory.
    ///
    /// # Errors
    /// `Disc`.
    pub fn store_hash_seed(&self, seed: [u64; 4]) -> Result<(), GroupError> {
        Ok(mnemon_disc::hash_seed::write(&**self.directory.disc(), seed)?)
    }

    /// Founds a group. Every initial member passes the same `members`, and its own ID as `own`.
    ///
    /// # Errors
    /// `Disc`; `AlreadyMember`.
    pub fn found(
        &mut self,
        (cluster, group): (u128, GroupId),
        own: MemberId,
        members: &[Member],
        store: &Store,
    ) -> Result<(), GroupError> {
        self.found_with(
            StateMachine::with_members(group, members),
            Membership { cluster, member: own },
            store,
        )
    }

    /// Founds the main group of a new cluster. The default placement is in its first snapshot, so the cluster has it
    /// at any format level.
    ///
    /// # Errors
    /// `Disc`; `AlreadyMember`.
    pub fn found_cluster(
        &mut self,
        cluster: u128,
        founder: &Member,
        placement: String,
        store: &Store,
    ) -> Result<(), GroupError> {
        let mut machine = StateMachine::with_members(GroupId::MAIN, std::slice::from_ref(founder));
        machine.default_copies = Some(DefaultCopies { placement, last_member: MemberId::NONE });
        self.found_with(machine, Membership { cluster, member: founder.number }, store)
    }

    fn found_with(
        &mut self,
        machine: StateMachine,
        Membership { cluster, member: own }: Membership,
        store: &Store,
    ) -> Result<(), GroupError> {
        let numbers = Vec::from_iter(machine.members.keys().copied());
        self.begin(SnapshotMeta {
            format: FORMAT,
            cluster,
            own,
            index: INITIAL_INDEX,
            term: INITIAL_INDEX,
            voters: Voters::first(&numbers),
            hard: HardStateRecord { term: INITIAL_INDEX, vote: 0, commit: INITIAL_INDEX },
            age: 0,
            machine,
            tables: store.group_snapshot()?.tables().to_vec(),
            locks: LockQueues::default(),
            last_stamp: Stamp::NONE,
        })
    }

    /// Records that this member was admitted, and the other members. The remaining state arrives in a
    /// snapshot.
    ///
    /// # Errors
    /// `Disc`; `AlreadyMember`.
    pub fn join(
        &mut self,
        membership: Membership,
        members: &[Member],
        store: &Store,
    ) -> Result<(), GroupError> {
        self.begin(SnapshotMeta {
            format: FORMAT,
            cluster: membership.cluster,
            own: membership.member,
            index: 0,
            term: 0,
            voters: Voters::default(),
            hard: HardStateRecord::default(),
            age: 0,
            // The real group number arrives with the snapshot.
            machine: StateMachine::with_members(GroupId::MAIN, members),
            tables: store.group_snapshot()?.tables().to_vec(),
            locks: LockQueues::default(),
            last_stamp: Stamp::NONE,
        })
    }

    /// Initializes the directory with another replica's state and rows. A crash leaves it uninitialized.
    pub(crate) fn adopt(
        mut self,
        snapshot: SnapshotMeta,
        tables: GroupSnapshot,
        store: &Store,
    ) -> Result<(), GroupError> {
        if self.snapshot.is_some() {
            return Err(GroupError::AlreadyMember);
        }
        let writing = Writing { snapshot, tables, known: Vec::new(), place: place(&self.directory) };
        writing.run(store)?.publish(&mut self.directory, 1)
    }

    fn begin(&mut self, snapshot: SnapshotMeta) -> Result<(), GroupError> {
        if self.snapshot.is_some() {
            return Err(GroupError::AlreadyMember);
        }
        self.directory.publish(1, Vec::new(), snapshot.to_bytes()?)?;
        self.snapshot = Some(snapshot);
        Ok(())
    }

    /// # Errors
    /// `NotMember`.
    pub(crate) fn into_parts(self) -> Result<(DataDirectory, SnapshotMeta), GroupError> {
        let snapshot = self.snapshot.ok_or(GroupError::NotMember)?;
        Ok((self.directory, snapshot))
    }
}

fn list(disc: &dyn Disc) -> Result<Vec<String>, DiscError> {
    let file = "the replica's directory".to_owned();
    disc.list().map_err(|cause| DiscError::Io { operation: "list", file, cause: cause.into() })
}

/// The sorted names of the manifests, checkpoints and log files.
fn data_files(disc: &dyn Disc) -> Result<Vec<String>, DiscError> {
    let mut names = list(disc)?;
    names.retain(|name| is_data_file(name));
    names.sort_unstable();
    Ok(names)
}

/// A snapshot whose rows are written, but which takes effect only when it is published.
pub(crate) struct UnpublishedSnapshot {
    pub(crate) snapshot: SnapshotMeta,
    pub(crate) checkpoints: Vec<CheckpointRef>,
    /// The checkpoint files that were written for this snapshot.
    pub(crate) files: Arc<Staging>,
}

impl UnpublishedSnapshot {
    /// Makes this the current snapshot, with the log starting at `log_from`.
    pub(crate) fn publish(&self, directory: &mut DataDirectory, log_from: u64) -> Result<(), GroupError> {
        let checkpoints = self.files.promote(&self.checkpoints, &directory.manifest().checkpoints)?;
        Ok(directory.publish(log_from, checkpoints, self.snapshot.to_bytes()?)?)
    }
}

/// The disk and node ID needed to write files into the directory.
pub(crate) fn place(directory: &DataDirectory) -> (Arc<dyn Disc>, NodeId) {
    (directory.disc().clone(), directory.node())
}

impl From<DiscError> for GroupError {
    fn from(cause: DiscError) -> Self {
        Self::Disc(cause)
    }
}

#[cfg(test)]
mod tests {
    use mnemon_store::explicit_locks::{ExplicitLocks, LockStep, Owner};
    use mnemon_store::two_phase::Claim;

    use mnemon_testkit::formats::pin_postcard;

    use super::*;
    use crate::placement::GroupChange;
    use crate::registry::RegistryChange;

    #[test]
    fn a_directory_without_a_manifest_is_damaged_only_if_it_has_had_a_log() {
        let disc = mnemon_disc::testing::FaultyDisc::new();
        let open =
            || GroupDirectory::on(Arc::new(disc.clone()), || [1; 16]).map(|opened| opened.membership());
        open().unwrap();
        disc.put("table-0000000000000001-0000000000000007.ckp", vec![1]);
        assert!(matches!(open(), Ok(None)));
        disc.put("has-log", Vec::new());
        assert!(open().is_err());
    }

    #[test]
    fn snapshots_keep_the_registries_and_open_without_them() {
        let mut machine = StateMachine::default();
        let make = GroupChange::MakeInRam { nodes: vec![10], copies: None };
        machine.groups.change(make, &BTreeMap::new()).unwrap();
        machine.zones.insert(MemberId(1), "east".to_owned());
        let unregistered = machine.clone();
        let register = GroupChange::Registry { group: GroupId(1), change: RegistryChange::Register(10) };
        machine.groups.change(register, &BTreeMap::new()).unwrap();
        machine.groups.placed.get_mut(&GroupId(1)).unwrap().withdrawn.insert(20);
        machine.groups.placed.get_mut(&GroupId(1)).unwrap().sources.insert(30);
        machine.guards.origins.insert(mnemon_store::TableId::of_group(GroupId::MAIN, 300), 7);
        let snapshot = SnapshotMeta {
            format: FORMAT,
            cluster: 1,
            own: MemberId(1),
            index: INITIAL_INDEX,
            term: INITIAL_INDEX,
            voters: Voters::first(&[MemberId(1)]),
            hard: HardStateRecord::default(),
            age: 0,
            machine,
            tables: Vec::new(),
            locks: LockQueues::default(),
            last_stamp: Stamp::NONE,
        };
        assert_eq!(SnapshotMeta::read(&snapshot.to_bytes().unwrap()).unwrap().machine, snapshot.machine);
        let (locks, owner) = (ExplicitLocks::default(), Owner(vec![1].into()));
        let claim = Claim::new(mnemon_store::TableId(7), None, true);
        locks.apply(&LockStep::Acquire { owner, claim, has_locks: false }, 0).unwrap();
        let locked = SnapshotMeta { locks: locks.save(), ..snapshot.clone() };
        assert_eq!(SnapshotMeta::read(&locked.to_bytes().unwrap()).unwrap().locks, locked.locks);
        mnemon_testkit::formats::pin_bytes("snapshot_with_appended", &snapshot.to_bytes().unwrap());

        let mut founded = snapshot.clone();
        founded.machine.default_copies =
            Some(DefaultCopies { placement: "all".to_owned(), last_member: MemberId::NONE });
        assert_eq!(SnapshotMeta::read(&founded.to_bytes().unwrap()).unwrap().machine, founded.machine);

        let mut recovered = snapshot.clone();
        Arc::make_mut(&mut recovered.machine.deletions).recover([mnemon_store::TableId(7)].into());
        assert_eq!(SnapshotMeta::read(&recovered.to_bytes().unwrap()).unwrap().machine, recovered.machine);

        let added = (&unregistered.claims, BTreeSet::from([1_u32]), &unregistered.zones);
        let earlier_format = [encode(&snapshot).unwrap(), encode(&added).unwrap()].concat();
        assert_eq!(SnapshotMeta::read(&earlier_format).unwrap().machine, unregistered);
    }

    #[test]
    fn the_encoding_is_pinned() {
        pin_postcard::<SnapshotMeta>("snapshot_meta");
        pin_postcard::<(ReplicaRegistry, GroupStorage)>("snapshot_groups");
    }
}
