//! Errors of a group member.

use mnemon_disc::DiscError;
use mnemon_store::StoreError;

use crate::catch_up::Shortage;

/// The reason why a member could not start, had to stop, or abandoned a snapshot transfer.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum GroupError {
    /// The directory belongs to a member already.
    #[error("this node is already a member of a cluster")]
    AlreadyMember,
    /// The directory belongs to no member.
    #[error("this node is not a member of a cluster yet; create or join a cluster first")]
    NotMember,
    /// The group's stored state cannot be read.
    #[error("{0}")]
    Damaged(String),
    /// The directory lacks entries that the member has acknowledged or proposed.
    #[error(
        "this replica's directory is an older copy, which lacks writes that it has acknowledged; the replica \
         must rejoin as a new member"
    )]
    Outdated,
    /// A snapshot transfer was abandoned in favor of another snapshot. The replica is unaffected.
    #[error("the snapshot transfer was superseded by another snapshot")]
    SnapshotSuperseded,
    /// A disk error.
    #[error(transparent)]
    Disc(DiscError),
    /// A thread could not be spawned.
    #[error("cannot start a thread: {0}")]
    Thread(std::io::Error),
    /// A store error.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The Raft library rejected the configuration.
    #[error("cannot start the Raft group: {0}")]
    Raft(#[from] raft::Error),
}

impl GroupError {
    /// Whether the replica's files are damaged, so that opening them again cannot succeed.
    #[must_use]
    pub fn is_damage(&self) -> bool {
        match self {
            Self::Damaged(_) | Self::Store(StoreError::Encoding(_) | StoreError::Damaged { .. }) => true,
            Self::Disc(cause) => cause.is_damage(),
            _ => false,
        }
    }

    /// Whether a write failed because the disk is full. It can be repeated once there is space.
    #[must_use]
    pub fn is_disc_full(&self) -> bool {
        matches!(self, Self::Disc(cause) if cause.is_full())
            || matches!(self, Self::Store(StoreError::DiscFull(_)))
    }
}

/// The reason why a snapshot transfer failed, as its sender sees it.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum TransferError {
    /// The sender cannot read the files of its snapshot.
    #[error(transparent)]
    Unreadable(StoreError),
    /// The sender cannot encode a part.
    #[error(transparent)]
    Encoding(StoreError),
    /// A row exceeds a message, and the cluster's format level does not allow pieces.
    #[error(
        "a row of {bytes} bytes is too large to copy below format level 19; complete the upgrade of the cluster, or \
         shrink the row"
    )]
    RowTooLarge {
        /// The size of the encoded row.
        bytes: usize,
    },
    /// A part or its reply did not arrive.
    #[error("{0}")]
    Link(String),
    /// The receiver has no room for the snapshot.
    #[error("the receiving node lacks {}", match .0 { Shortage::Space(_) => "disk space", Shortage::Memory(_) => "memory" })]
    Shortage(Shortage),
    /// The receiver rejected a part.
    #[error("{0}")]
    Rejected(String),
}
