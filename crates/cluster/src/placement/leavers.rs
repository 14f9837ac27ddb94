//! The nodes that have asked the balancer to take their partitions or their leaderships away.

use tokio::sync::watch;

use crate::network::departures::Departures;

#[derive(Default)]
pub(crate) struct Leavers {
    /// Nodes that have announced that they are leaving without a job.
    pub(crate) leaving: Departures,
    /// Nodes that have asked to be relieved of their partitions.
    pub(crate) overloaded: Departures,
    /// Has this node for half an hour after it has given up its leaderships because of an alarm.
    pub(crate) not_leading: Departures<1_800>,
    /// Has a receiver while this node is leaving, from the final check of its tables onwards. During that time, no
    /// table may enter a group that is only on this node.
    pub(crate) own_removal: watch::Sender<()>,
}
