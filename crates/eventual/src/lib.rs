//! Eventually consistent replication: every node applies its writes immediately, and the replicas converge as
//! they exchange them.
//!
//! An [`EventualReplica`] is one node's replica of such tables. To higher layers it is a
//! [`Replica`](mnemon_store::Replica) that never waits for the network. It timestamps each part of a row with
//! a hybrid logical clock and sends the changes to its peers. The last write to a part wins, and concurrent
//! increments are summed. A replica's state therefore depends only on which changes it has received, not on
//! their order.
//!
//! The rows are held in memory. The caller provides the transport: [`EventualReplica::next_message_for`] and
//! [`Repair`] produce messages, [`EventualReplica::exchange`] sends them, and [`EventualReplica::answer`] handles them.
//!
//! Invariant: a tombstone is purged only when all nodes have it and all earlier writes, so deleted data never
//! reappears. A cache may drop tombstones sooner, and then rejects the data that they could have deleted (`horizon`).

#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "tests do not run in the simulator"))]

mod attributes;
mod change;
mod conflicts;
mod eventual_replica;
mod hand_over;
mod horizon;
mod hybrid_clock;
mod invalidation;
mod items;
mod key_timestamps;
mod merging;
mod messages;
mod mode;
mod pausing;
mod peers;
mod pieces;
mod queued_key;
mod received;
mod repair;
#[cfg(test)]
mod simulation;
mod table;
mod writing;

pub use eventual_replica::EventualReplica;
pub use hand_over::HandOver;
pub use messages::{BatchOutcome, DeferredAnswer};
pub use mode::WouldBlock;
pub use pausing::WritePause;
pub use repair::Repair;
