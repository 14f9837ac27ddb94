//! The nodes that have asked the balancer to take their partitions away.

use tokio::sync::watch;

use crate::network::departures::Departures;

#[derive(Default)]
pub(crate) struct Leavers {
    /// Nodes that have announced that they are leaving without a job.
    pub(crate) leaving: Departures,
    /// Nodes that have asked to be relieved of their partitions.
    pub(crate) overloaded: Departures,
    /// A leave holds a receiver from its last check of this node's tables until it ends. Meanwhile, no table may
    /// enter a group that is only on this node.
    pub(crate) own_removal: watch::Sender<()>,
}
