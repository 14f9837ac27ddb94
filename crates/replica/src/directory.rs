//! Where a member keeps its copy of the group: the newest snapshot, and the log behind it.
//!
//! The manifest's `meta` says all that is not rows: who this member is, the entry that the snapshot is of, the hard state of then, and what
//! the machine and the store know beside rows.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

use mnemon_disc::{CheckpointRef, DataDirectory, Disc, DiscError, FsDisc, NodeId};
use mnemon_store::{Store, StoreError};
use serde::{Deserialize, Serialize};

use crate::entry::{decode, encode};
use crate::error::GroupError;
use crate::log::SnapshotMark;
use crate::members::Member;
use crate::state_machine::StateMachine;
use crate::wire::{HardStateRecord, Voters};

/// The format of [`SnapshotMeta`].
const FORMAT: u16 = 1;
/// The index and term that a group begins with. Not with an empty log: later members would never learn who the first ones were.
pub(crate) const BEGINNING: u64 = 5;

/// All of a copy but its rows, as of one entry.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct SnapshotMeta {
    pub(crate) format: u16,
    /// The cluster that the group belongs to.
    pub(crate) cluster: u128,
    /// The member whose directory this is.
    pub(crate) own: u64,
    pub(crate) index: u64,
    pub(crate) term: u64,
    pub(crate) voters: Voters,
    pub(crate) hard: HardStateRecord,
    /// Grows when another member's snapshot takes the place of all that was here. Records of the log that were made before are void.
    pub(crate) age: u64,
    pub(crate) machine: StateMachine,
    /// What the store must know of its tables.
    #[serde(with = "serde_bytes")]
    pub(crate) tables: Vec<u8>,
}

impl SnapshotMeta {
    pub(crate) fn mark(&self) -> SnapshotMark {
        SnapshotMark { index: self.index, term: self.term, voters: self.voters.clone() }
    }

    /// What later versions have added stands behind the rest, where earlier ones do not look.
    pub(crate) fn to_bytes(&self) -> Result<Vec<u8>, StoreError> {
        let mut bytes = encode(self)?;
        let in_ram = self.machine.groups.placed.iter().filter(|(_, placed)| placed.in_ram);
        let in_ram: BTreeSet<u32> = in_ram.map(|(group, _)| *group).collect();
        bytes.extend(encode(&(&self.machine.claims, in_ram, &self.machine.zones))?);
        bytes.extend(encode(&self.machine.guards)?);
        Ok(bytes)
    }

    /// # Errors
    /// `Damaged` for bytes that are none, and for those of a newer version.
    pub(crate) fn read(bytes: &[u8]) -> Result<Self, GroupError> {
        let damaged = |cause: String| GroupError::Damaged(format!("the image of the tables: {cause}"));
        let (mut snapshot, added) =
            postcard::take_from_bytes::<Self>(bytes).map_err(|cause| damaged(cause.to_string()))?;
        if !added.is_empty() {
            let ((claims, in_ram, zones), guards): ((_, BTreeSet<u32>, _), _) =
                postcard::take_from_bytes(added).map_err(|cause| damaged(cause.to_string()))?;
            if !guards.is_empty() {
                snapshot.machine.guards = decode(guards).map_err(|cause| damaged(cause.to_string()))?;
            }
            (snapshot.machine.claims, snapshot.machine.zones) = (claims, zones);
            for (group, placed) in &mut snapshot.machine.groups.placed {
                placed.in_ram = in_ram.contains(group);
            }
        }
        if snapshot.format > FORMAT {
            return Err(damaged(format!("it has format {}, known is {FORMAT}", snapshot.format)));
        }
        Ok(snapshot)
    }
}

/// Which member of which cluster a directory belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Membership {
    /// The cluster's number.
    pub cluster: u128,
    /// The member's number in the group.
    pub member: u64,
}

/// A member's directory, or one that is to become that.
pub struct GroupDirectory {
    directory: DataDirectory,
    snapshot: Option<SnapshotMeta>,
}

impl GroupDirectory {
    /// Opens a directory and locks it. A new one gets a lasting number, made of the random bytes.
    ///
    /// # Errors
    /// `Disc`, `Damaged`.
    pub fn open(path: &Path, random: impl FnOnce() -> [u8; 16]) -> Result<Self, GroupError> {
        Self::on(Arc::new(FsDisc::open(path)?), random)
    }

    /// The same on any disc.
    ///
    /// # Errors
    /// `Disc`, `Damaged`.
    pub fn on(disc: Arc<dyn Disc>, random: impl FnOnce() -> [u8; 16]) -> Result<Self, GroupError> {
        let directory = DataDirectory::on(disc, random)?;
        // An older manifest would bring back an older vote.
        if let Some(cause) = directory.damaged().first() {
            return Err(GroupError::Damaged(cause.to_string()));
        }
        let meta = &directory.manifest().meta;
        let snapshot = if meta.is_empty() { None } else { Some(SnapshotMeta::read(meta)?) };
        Ok(Self { directory, snapshot })
    }

    /// The lasting number of the directory.
    #[must_use]
    pub fn node(&self) -> u128 {
        u128::from_be_bytes(self.directory.node().0)
    }

    /// Whose it is; `None`: nobody's yet.
    #[must_use]
    pub fn membership(&self) -> Option<Membership> {
        self.snapshot.as_ref().map(|snapshot| Membership { cluster: snapshot.cluster, member: snapshot.own })
    }

    /// Founds the group of this number. All its first members begin with the same list, and each with its own number of it.
    ///
    /// # Errors
    /// `Disc`; `AlreadyMember`.
    pub fn found(
        &mut self,
        (cluster, group): (u128, u32),
        own: u64,
        members: &[Member],
        store: &Store,
    ) -> Result<(), GroupError> {
        let machine = StateMachine::knowing(group, members);
        let numbers: Vec<u64> = members.iter().map(|member| member.number).collect();
        self.begin(SnapshotMeta {
            format: FORMAT,
            cluster,
            own,
            index: BEGINNING,
            term: BEGINNING,
            voters: Voters::first(&numbers),
            hard: HardStateRecord { term: BEGINNING, vote: 0, commit: BEGINNING },
            age: 0,
            machine,
            tables: store.group_snapshot()?.tables().to_vec(),
        })
    }

    /// Notes that the group has taken this member in, and who the others are. It gets everything else from them.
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
            // The group's number comes with its tables.
            machine: StateMachine::knowing(0, members),
            tables: store.group_snapshot()?.tables().to_vec(),
        })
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

/// A snapshot on its way into a directory: its rows are there, and count when it is published.
pub(crate) struct Unpublished {
    pub(crate) snapshot: SnapshotMeta,
    pub(crate) checkpoints: Vec<CheckpointRef>,
}

impl Unpublished {
    /// Lets the snapshot count, with the log from there on.
    pub(crate) fn publish(&self, directory: &mut DataDirectory, log_from: u64) -> Result<(), GroupError> {
        Ok(directory.publish(log_from, self.checkpoints.clone(), self.snapshot.to_bytes()?)?)
    }
}

/// Who a file belongs to, and where it is.
pub(crate) fn place(directory: &DataDirectory) -> (Arc<dyn Disc>, NodeId) {
    (directory.disc().clone(), directory.node())
}

impl From<DiscError> for GroupError {
    fn from(cause: DiscError) -> Self {
        Self::Disc(cause)
    }
}
