//! Remote calls, global names, process groups and membership events: the types used with
//! [`Node::cluster`](crate::Node::cluster).

#[doc(inline)]
pub use mnemon_distribution::{
    Cluster, DownReason, Error, GlobalName, GlobalServer, GroupMembers, NodeEvent, NodeEvents, NodeStatus,
    RemoteServer, Replies,
};
