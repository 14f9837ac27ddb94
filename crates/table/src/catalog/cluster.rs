//! The catalog's interface for the cluster's replication groups.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering::Release;
use std::sync::{Arc, Weak};
use std::time::Duration;

use mnemon_platform::since_boot;
use mnemon_store::{Clock, GroupId, Holders, ReadHints, SchemaWatcher, Sink, Store, StoreConfig};

use super::Catalog;
use crate::admin::GroupAllocator;
use crate::directory::DirectoryWriter;
use crate::router::Transport;

/// How often a node checks whether its lease needs renewal.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// How long the first such partitions are served without a barrier. The node has just received them from the leader.
const INITIAL_LEASE: Duration = Duration::from_secs(3);

/// The shards of each table in a group. The number does not grow with the cores, because a node may have thousands of
/// partitions and placeholders, and a Raft group applies its writes one at a time.
const GROUP_SHARDS: usize = 32;

impl Catalog {
    /// Connects the catalog to a cluster. Only the first call has an effect.
    pub fn connect(self: &Arc<Self>, allocator: Weak<dyn GroupAllocator>, transport: Weak<dyn Transport>) {
        self.router.connect(Arc::downgrade(self), allocator.clone(), transport);
        self.admin.connect(allocator);
    }

    /// Starts a change of the directory, such as adding a group. Waits for the running change.
    #[must_use]
    pub fn write_directory(&self) -> DirectoryWriter<'_> {
        self.directory.write()
    }

    /// Returns the watcher through which a group's engine reports table changes to this catalog.
    #[must_use]
    pub fn follower(&self) -> Arc<dyn SchemaWatcher> {
        self.directory.watcher()
    }

    /// Sets whether this node's replica of a group is about to be removed. If so, requests for its tables go
    /// to other nodes.
    pub fn leave_group(&self, group: GroupId, leaving: bool) {
        if self.directory().is_leaving(group) != leaving {
            self.directory.write().leave_group(group, leaving);
        }
    }

    /// Returns the store configuration for a group whose tables belong to this catalog. All groups hash keys
    /// with the same seed, so a scan cursor stays valid when its table moves to another group.
    #[must_use]
    pub fn group_store(&self, clock: Box<dyn Clock>) -> StoreConfig {
        let sink = Some(self.local.feed.clone() as Arc<dyn Sink>);
        let hash_seed = self.group_hash_seed();
        StoreConfig { sink, hash_seed, shards: GROUP_SHARDS, ..StoreConfig::new(clock) }.beside(self.store())
    }

    /// Returns an empty store for a disk-only replica whose trees are in `directory`. It shares the block cache of
    /// the local tables.
    #[must_use]
    pub fn disc_only_group_store(&self, clock: Box<dyn Clock>, directory: &std::path::Path) -> Store {
        self.store().disc_only_beside(self.group_store(clock), directory)
    }

    /// Returns the seed with which all groups hash keys. Clients must not learn it.
    #[must_use]
    pub fn group_hash_seed(&self) -> [u64; 4] {
        *self.group_hash_seed.lock()
    }

    /// Sets the hash seed for later calls of [`Catalog::group_store`]. The default is the local store's seed.
    pub fn set_group_hash_seed(&self, seed: [u64; 4]) {
        *self.group_hash_seed.lock() = seed;
    }

    /// Ends the sessions of other nodes, which would keep the tables of a stopped node in memory.
    pub fn close_sessions(&self) {
        self.router.sessions.close_all();
    }

    /// Ends all subscriptions, because the node has stopped.
    pub fn close_feed(&self) {
        self.local.feed.close_all();
    }

    /// Whether this node is in a cluster.
    #[must_use]
    pub fn is_in_cluster(&self) -> bool {
        self.router.cluster().is_some()
    }

    /// Waits until a bounded replicated table has been read on this node, and returns the hints by the name of
    /// the node that needs them. The names may include this node's.
    pub async fn next_read_hints(&self) -> BTreeMap<String, ReadHints> {
        let hints = std::future::poll_fn(|context| self.store().poll_read_hints(context)).await;
        let mut by_node: BTreeMap<String, ReadHints> = BTreeMap::new();
        self.groups().each_hinted_replica(&hints, |group, copy, keys| {
            // Any voter may become the leader and start to evict. An eventual group has no voters, and all its
            // replicas evict.
            let Holders { voters, followers, .. } = group.holders();
            let evictors = if voters.is_empty() { followers } else { voters };
            for node in evictors {
                by_node.entry(node).or_default().insert(copy.id(), keys.clone());
            }
        });
        by_node
    }

    /// Records another node's reads for eviction. Ignores tables of which this node has no replica.
    pub fn record_remote_reads(&self, hints: &ReadHints) {
        self.groups().each_hinted_replica(hints, |_, copy, keys| copy.record_remote_reads(keys));
    }

    /// Renews the lease, which lasts for `duration` from the start of a read barrier on the main group. Runs until it
    /// is dropped.
    pub async fn keep_partition_lease(&self, duration: Duration) {
        loop {
            let began = since_boot();
            let is_unused = self.directory().everything_partitioned().iter().all(|(_, of)| !of.needs_lease());
            let is_due = self.router.lease_end() <= began.saturating_add(duration / 4 * 3);
            if is_unused || is_due && self.router.moves.agreed().await.is_ok() {
                let duration = if is_unused { duration.min(INITIAL_LEASE) } else { duration };
                let end_ms = u64::try_from(began.saturating_add(duration).as_millis()).unwrap_or(u64::MAX);
                self.router.lease_end_ms.store(end_ms, Release);
            }
            mnemon_platform::next_round(CHECK_INTERVAL).await;
        }
    }
}
