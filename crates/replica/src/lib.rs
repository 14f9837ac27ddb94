//! Strongly consistent replication: a Raft group of stores that apply the same commits in the same order.
//!
//! A [`RaftReplica`] is one replica of a group. To higher layers it is a [`Replica`](mnemon_store::Replica)
//! like the local one, but asynchronous: a commit is proposed, ordered by Raft and applied by every member,
//! and the caller receives the result once its own replica has applied it. A commit's preconditions are
//! checked when it is applied, with the same outcome on every replica.
//!
//! Each member stores the log and periodic snapshots of all tables in its own [directory](GroupDirectory). A
//! snapshot truncates the log, and a member that lags too far receives another member's snapshot. A commit is
//! acknowledged once a quorum has synced it. [`Links`] provides the transport.

#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "tests do not run in the simulator"))]

mod acknowledgements;
mod catch_up;
mod clock;
mod default_copies;
mod directory;
mod encoded_body;
mod engine;
mod entry;
mod error;
mod failover;
mod footprint;
mod group_storage;
mod job_log;
mod journal;
mod lease;
mod lease_clock;
mod log;
mod log_memory;
mod log_position;
mod losses;
mod member;
mod members;
mod memory;
mod names;
mod opening;
mod placement;
mod proposals;
mod quarantine;
mod raft_replica;
mod reads;
mod registry;
mod reservations;
mod retention;
mod salvage;
mod shared;
#[cfg(test)]
mod simulation;
mod snapshots;
mod spill;
mod staging;
mod stall;
mod state_machine;
mod statistics;
mod survivors;
mod timing;
mod transfer;
mod two_phase;
mod voting;
mod wire;
mod write_hold;

pub use catch_up::{Obstacle, Shortage, SnapshotOffer};
pub use clock::GroupClock;
pub use default_copies::DefaultCopies;
pub use directory::{GroupDirectory, Membership};
pub use engine::Links;
pub use error::{GroupError, TransferError};
pub use failover::{Failover, Grant, VoterState};
pub use footprint::{Footprint, LogExtent};
pub use group_storage::{GroupStorage, ReplicaStorage};
pub use lease_clock::LeaseClock;
pub use log_memory::LogMemory;
pub use log_position::LogPosition;
pub use losses::{Loss, LossCause};
pub use members::{Member, MemberId, Status, VOTERS_MAX};
pub use names::{Claim, NAME_LEASE, NAMES_MAX, Names};
pub use opening::{Opening, Setup};
pub use placement::Placed;
pub use quarantine::KnownDamage;
pub use raft_replica::RaftReplica;
pub use registry::{Registration, RegistryChange, ReplicaPhase, ReplicaRegistry};
pub use salvage::{inspect_replica, salvage_replica};
pub use statistics::FollowerLag;
pub use survivors::{LogSummary, Survivors};
pub use timing::Timing;
