//! Copies that agree: a group of stores on several nodes that apply the same commits in the same order.
//!
//! A [`RaftReplica`] is one copy of a group. To those above it is a [`Replica`](mnemon_store::Replica) like the local one, whose answers
//! come later: a commit is proposed, the members order it by Raft, each applies it to its store, and its proposer is told when
//! its own copy has done so. Whatever refuses a commit is judged when it is applied, and alike on all copies.
//!
//! Each member keeps the group's log in a [directory](GroupDirectory) of its own, and now and then a snapshot of all tables, behind which the
//! log begins anew. A member that lacks too much of the log gets the snapshot of another one. A commit is answered once a majority has
//! synced it. How members reach each other is left to [`Links`].

mod acknowledgements;
mod clock;
mod directory;
mod engine;
mod entry;
mod error;
mod journal;
mod lease;
mod lease_clock;
mod log;
mod member;
mod members;
mod names;
mod opening;
mod placement;
mod proposals;
mod raft_replica;
mod reads;
mod reservations;
mod shared;
#[cfg(test)]
mod simulation;
mod snapshots;
mod state_machine;
mod timing;
mod voting;
mod wire;

pub use clock::GroupClock;
pub use directory::{GroupDirectory, Membership};
pub use engine::Links;
pub use error::GroupError;
pub use lease_clock::LeaseClock;
pub use members::{Member, Status, VOTERS_MAX};
pub use names::{Claim, GIVEN_UP_AFTER, NAMES_MAX, Names};
pub use opening::{Opening, Setup};
pub use placement::Placed;
pub use raft_replica::RaftReplica;
pub use timing::Timing;
