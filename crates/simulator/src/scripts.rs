//! Runs that a scenario's operations and faults cannot express. Each is a [`Mode`](crate::Mode).

pub(crate) mod abandoned_leaves;
pub(crate) mod absent_nodes;
pub(crate) mod backup_pause;
pub(crate) mod costs;
pub(crate) mod deletions;
pub(crate) mod eviction;
pub(crate) mod forget_during_split;
pub(crate) mod graceful_stops;
pub(crate) mod guarantees;
pub(crate) mod large_searches;
mod latency;
pub(crate) mod locked_rows;
pub(crate) mod lost_replies;
pub(crate) mod lost_target;
pub(crate) mod missed_tables;
pub(crate) mod outdated_partitions;
pub(crate) mod replaced_partitions;
pub(crate) mod resumed_jobs;
pub(crate) mod round_trips;
pub(crate) mod scale;
pub(crate) mod stalled_disk;
pub(crate) mod stalled_requests;
pub(crate) mod stalled_switch;
mod steps;
pub(crate) mod turnover;
pub(crate) mod two_copies;
pub(crate) mod wrong_directories;
