//! Opens, repairs and deletes this node's replicas of Raft groups, as their placement demands.

pub(crate) mod copies;
pub(crate) mod failover;
pub(crate) mod groups;
pub(crate) mod losses;
pub(crate) mod probe;
pub(crate) mod recovery;
pub(crate) mod refetching;
pub(crate) mod replica_files;
pub(crate) mod retirement;
