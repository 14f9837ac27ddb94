//! The node's recent log lines, and a merged list for the whole cluster.
//!
//! Each node holds its own lines in memory ([`LogBuffer`]). The queried node merges the lines of all nodes
//! ([`merge`]).
//!
//! Invariants: every retained line can be found, regardless of clock changes. Positions in the list are
//! therefore line numbers instead of times, and the order follows a monotonic clock. A page starts where the
//! previous one ended, regardless of lines logged since.

mod buffer;
mod event_text;
mod filter;
mod level;
mod merge;
mod routes;

pub use buffer::LogBuffer;

pub(crate) use level::{answer_level, set_level};
pub(crate) use routes::{answer, list, warnings};

use serde::{Deserialize, Serialize};

/// A position in the log of one run of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Position {
    /// Identifies the run: the period from one start of the node until it stops. Line numbers restart with
    /// each run.
    run: u64,
    /// The number of a line.
    line: u64,
}

/// A node's reply to the node that merges the logs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct NodeLines {
    /// The position of the next line to be logged.
    end: Position,
    /// The matching lines, ordered in the direction that the query asked for.
    lines: Vec<NodeLine>,
    /// Whether more lines follow.
    has_more: bool,
}

/// A line in a node's reply.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct NodeLine {
    number: u64,
    /// The system clock when it was logged.
    time_ms: u64,
    /// Its age by the monotonic clock.
    age_ms: u64,
    level: String,
    target: String,
    text: String,
}
