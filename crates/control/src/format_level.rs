//! The format level, which lets nodes of two versions share a cluster during a rolling upgrade.
//!
//! Invariant: a log entry or request that a level introduces is used only after the main group has committed that
//! level. The level never decreases.

use serde::{Deserialize, Serialize};

/// A version of the log entries, snapshots and messages that nodes exchange.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct FormatLevel(pub u16);

impl FormatLevel {
    /// The lowest level that this version supports, and the level of a cluster that has never raised it.
    pub const OLDEST: Self = Self(5);
    /// Adds staged replacements of a remote table or of a database.
    pub const STAGING: Self = Self(6);
    /// Adds new attributes on eventual tables.
    pub const EVENTUAL_ATTRIBUTES: Self = Self(6);
    /// Adds conditional writes of records, and requests for the time to live of a remote record.
    pub const RECORD_OPTIONS: Self = Self(6);
    /// Adds named migrations.
    pub const MIGRATIONS: Self = Self(6);
    /// Adds unique and composite indexes.
    pub const INDEX_KINDS: Self = Self(7);
    /// Adds cuts, and requests between the backup services of nodes.
    pub const CLUSTER_BACKUPS: Self = Self(8);
    /// Adds transactions over several groups, and their locks.
    pub const TWO_PHASE_COMMIT: Self = Self(9);
    /// Adds writes that keep the last attributes of the stored record.
    pub const KEPT_ATTRIBUTES: Self = Self(9);
    /// Adds the expiry of hash fields, and the stream operation `AutoClaim`.
    pub const CACHE_FEATURES: Self = Self(10);
    /// Adds groups with disk-only replicas or mixed storage, and annotations of tables.
    pub const REPLICA_STORAGE: Self = Self(11);
    /// Adds requests for a page of a remote `set` or `bag`.
    pub const RECORD_PAGES: Self = Self(11);
    /// Adds the return of replicas that were placed by name after an interrupted leave.
    pub const WITHDRAWAL: Self = Self(12);
    /// Adds the recovery of a RAM group from a replica that was excluded.
    pub const COMPLETE_RECOVERY: Self = Self(13);
    /// Adds further fences within one attempt of a job, so that a migration can lift a fence that takes too long.
    pub const REPEATED_FENCES: Self = Self(14);
    /// Adds requests that change the load order or the annotation of a remote table.
    pub const REMOTE_ANNOTATIONS: Self = Self(14);
    /// Adds jobs that resume a transformation, the creation of a partitioned table, or a leave.
    pub const RESUMED_JOBS: Self = Self(15);
    /// Adds the return of a moving group to its old nodes if its new ones are removed from the cluster.
    pub const GROUP_SOURCES: Self = Self(16);
    /// Adds receipts, from which the reply to a forwarded write can be recovered.
    pub const RECEIPTS: Self = Self(17);
    /// Adds collations in schemas, indexes and queries, and sorted queries.
    pub const COLLATIONS: Self = Self(18);
    /// Adds failover by demotion, and substitutes for absent nodes.
    pub const FAILOVER: Self = Self(18);
    /// Adds the retirement of unused groups, and of the records of removed members.
    pub const RETIREMENT: Self = Self(18);

    /// Adds the record of lost data.
    pub const LOSSES: Self = Self(18);

    /// Adds commits with several receipts, and scripts that are forwarded by their digest.
    pub const BATCHES: Self = Self(18);

    /// Adds proposals that name their pipeline, so that other connections need not wait behind a locked row.
    pub const PIPELINES: Self = Self(18);

    /// Adds the reports from which all nodes choose the same master for Sentinel clients.
    pub const SENTINEL_REPORTS: Self = Self(18);
    /// Groups with partitions have preferred leaders, which all nodes try first.
    pub const PREFERRED_LEADERS: Self = Self(18);
    /// `SCRIPT LOAD` and `SCRIPT FLUSH` apply to all nodes.
    pub const SHARED_SCRIPTS: Self = Self(18);
    /// Adds the reads of transactions that buffer their writes on the coordinator.
    pub const POINT_READS: Self = Self(18);
    /// Adds a connection between nodes for each worker thread.
    pub const DATA_CONNECTIONS: Self = Self(18);
    /// Adds streams of the rows that match a query, and limits on the size of a search's result.
    pub const SEARCH_STREAMS: Self = Self(18);
    /// Adds commits in sessions that leave a receipt.
    pub const COMMIT_IDS: Self = Self(18);
    /// Adds the lock epoch of a table.
    pub const EXPLICIT_LOCKS: Self = Self(18);
    /// Adds the protection of a table.
    pub const PROTECTED_TABLES: Self = Self(18);
    /// Adds reports of damaged replicas, and new member IDs for nodes whose replica of the main group is damaged.
    pub const DAMAGE_REPORTS: Self = Self(19);
    /// Adds the settings that a cluster stores for all its nodes, such as the default placement.
    pub const SAFE_DEFAULTS: Self = Self(19);
    /// Adds subscriptions whose events have keys and no values.
    pub const KEY_EVENTS: Self = Self(19);
    /// Adds the check that a node has room for a snapshot, before the transfer.
    pub const SNAPSHOT_OFFERS: Self = Self(19);
    /// Adds large rows in pieces to checkpoints, backups, snapshot transfers and the messages of eventual tables.
    pub const ROW_PIECES: Self = Self(19);
    /// Adds the error for a write that does not fit in memory.
    pub const MEMORY_BUDGET: Self = Self(19);

    /// The highest level that this version supports.
    pub const NEWEST: Self = Self(19);
}

impl Default for FormatLevel {
    fn default() -> Self {
        Self::OLDEST
    }
}

impl std::fmt::Display for FormatLevel {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.0.fmt(f)
    }
}
