//! The transport that a group member needs from its node.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use mnemon_store::GroupId;
use mnemon_store::call::{Leader, Ran};
use tokio::runtime::Handle;

use crate::catch_up::SnapshotOffer;
use crate::error::TransferError;
use crate::log_memory::LogMemory;
use crate::members::{Member, MemberId};

/// The transport between members. Frames may be lost, delayed, duplicated or reordered.
pub trait Links: Send + Sync + 'static {
    /// The number of the group, for log messages.
    fn group(&self) -> GroupId;

    /// Sends a frame to member `to`. Must not block.
    fn send(&self, to: MemberId, frame: Vec<u8>);

    /// Sends a small frame that must not wait behind the frames of [`send`](Self::send), such as a heartbeat.
    /// Must not block. The default suits a transport in which frames do not delay each other.
    fn send_urgent(&self, to: MemberId, frame: Vec<u8>) {
        self.send(to, frame);
    }

    /// Like [`send_urgent`](Self::send_urgent), for a frame of a read barrier. These are frequent, so the transport should
    /// choose its cheapest way that does not delay them.
    fn send_for_reader(&self, to: MemberId, frame: Vec<u8>) {
        self.send_urgent(to, frame);
    }

    /// The runtime that receives the group's frames, if it is not the one that starts the member.
    fn runtime(&self) -> Option<Handle> {
        None
    }

    /// The cluster's format level, unless this is the main group, which stores it.
    fn format_level(&self) -> Option<mnemon_control::FormatLevel> {
        None
    }

    /// The memory that the logs of all replicas on this node share.
    fn log_memory(&self) -> Arc<LogMemory> {
        Arc::default()
    }

    /// Asks a member whether it [has room](crate::RaftReplica::check_offer) for a snapshot. Blocks.
    ///
    /// # Errors
    /// The reason why the snapshot must not be sent now.
    fn offer_snapshot(&self, _to: MemberId, _offer: SnapshotOffer) -> Result<(), TransferError> {
        Ok(())
    }

    /// Sends one part of a snapshot and blocks until the member has received it.
    ///
    /// # Errors
    /// The reason for the failure. The whole snapshot is then sent again.
    fn send_part(&self, to: MemberId, part: Vec<u8>) -> Result<(), TransferError>;

    /// Whether the member applies all entries committed before this call within the timeout.
    fn has_caught_up(&self, member: MemberId, within: Duration)
    -> Pin<Box<dyn Future<Output = bool> + Send>>;

    /// How long the member has been unreachable, or `None` if it is reachable.
    fn unreachable_ms(&self, member: MemberId) -> Option<u64>;

    /// Describes the damaged replicas that keep the group from having a quorum, and how to continue.
    fn describe_damage(&self) -> Option<String> {
        None
    }

    /// Whether the member may vote and accept entries. This is `false` while its directory could be an older copy,
    /// and never becomes `false` again.
    fn may_take_part(&self) -> bool {
        true
    }

    /// Whether a learner of a data group may become a voter.
    fn may_vote(&self, _member: &Member) -> bool {
        true
    }

    /// Runs [calls](mnemon_store::call) for the leader. Returns `None` if this node has no server for them.
    fn run_calls(&self, _leader: &dyn Leader, _calls: &[&[u8]]) -> Option<Ran> {
        None
    }

    /// Reports the current members and their addresses.
    fn members_changed(&self, members: &[Member]);
}
