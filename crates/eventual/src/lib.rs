//! Copies that always take writes: every node applies its own at once, and they become equal when they hear of each other.
//!
//! An [`EventualReplica`] is one node's copy of such tables. To those above it is a [`Replica`](mnemon_store::Replica) whose answers are there at once,
//! whatever the network does. It notes for each part of a row when it was written, by a clock that all nodes order alike, and tells the
//! others. Of two writes to the same part the later one stays on all nodes; numbers that several nodes count in are added up. So what two
//! copies have heard decides what they show, and not in which order they have heard it.
//!
//! The rows are in memory. How nodes reach each other is left to those who carry the messages: [`EventualReplica::news_for`] and
//! [`Repair`] make them, [`EventualReplica::answer`] answers them.
//!
//! What must stay true: a deletion is forgotten only when all nodes have it and all that was written before. So nothing that was deleted comes
//! back.

mod change;
mod conflicts;
mod eventual_replica;
mod hand_over;
mod hybrid_clock;
mod key_timestamps;
mod merging;
mod messages;
mod pausing;
mod peers;
mod repair;
#[cfg(test)]
mod simulation;
mod table;
mod writing;

pub use eventual_replica::EventualReplica;
pub use hand_over::HandOver;
pub use messages::Told;
pub use pausing::WritePause;
pub use repair::Repair;
