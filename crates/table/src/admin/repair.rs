//! Cleans up after interrupted changes, and replaces what the cluster has lost.

pub(super) mod cleanup;
mod garbage;
pub(super) mod local_names;
pub(super) mod lost_partitions;
pub(super) mod missing_tables;
