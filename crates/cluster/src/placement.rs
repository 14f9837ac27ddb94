//! Chooses the nodes of tables and partitions, and balances them.

pub(crate) mod allocator;
pub(crate) mod balancing;
pub(crate) mod default_copies;
pub(crate) mod leaders;
pub(crate) mod local_data;
pub(crate) mod node_choice;
mod quorum;
pub(crate) mod relief;
pub(crate) mod removed_nodes;
pub(crate) mod substitutes;
pub(crate) mod view;
