//! The callbacks of one end of a connection, and the reasons that a connection ends.

use std::io;

use crate::connection::{BEAT, SILENT_BEATS};
use crate::error::ClusterError;
use crate::frame::{BadFrame, Kind};
use crate::queue::Entry;

/// Why a connection has ended.
#[derive(Debug, thiserror::Error)]
pub(crate) enum End {
    /// The peer closed the connection gracefully. If this side finished first, the peer has read everything.
    #[error("the other node closed the connection")]
    Closed,
    #[error("the other node disconnected unexpectedly")]
    Gone,
    #[error("nothing was received for {:?}", BEAT * SILENT_BEATS)]
    Silent,
    #[error("{0}")]
    Broken(#[from] io::Error),
    #[error("{0}")]
    Malformed(#[from] BadFrame),
    /// The nodes have joined different clusters since the handshake.
    #[error("{0}")]
    ClusterMismatch(ClusterError),
}

/// The role-specific behaviour of one end of a connection.
pub(crate) trait Endpoint {
    /// Handles a received frame. Must not block.
    fn receive(&self, kind: Kind, body: Vec<u8>);

    /// Whether a queued frame should still be sent.
    fn is_wanted(&self, _: &Entry) -> bool {
        true
    }

    /// Called when nothing was received for a second: [`HUSHED_BEATS`](crate::connection::HUSHED_BEATS).
    fn on_silence(&self) {}

    /// Called on each beat. `idle` is the number of consecutive beats in which only heartbeats were sent.
    fn next(&self, idle: u32) -> Next;
}

/// Whether a connection stays open.
pub(crate) enum Next {
    Go,
    /// Close the connection gracefully once the queue is empty.
    Finish,
}
