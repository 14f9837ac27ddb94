//! Raises the cluster's [`FormatLevel`] to the highest one that all members support.
//!
//! Members announce their level on request instead of in the log, because older ones could not read such an entry.
//! Once a node has applied a level, its links refuse nodes that do not support it.
//!
//! A new cluster, or one that an earlier release has stored, starts below [`FormatLevel::OLDEST`]. No node that lacks
//! that level can connect, so the leader raises it without asking the other members. Until then, a node does not
//! finish its start, and runs no task that changes groups or tables.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use mnemon_control::FormatLevel;
use mnemon_links::NodeId;
use mnemon_replica::{Member, RaftReplica};
use mnemon_store::{Group as _, Replica as _, StoreError};
use mnemon_table::TableError;
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::{State, announce};
use crate::network::peers::Peers;
use crate::network::wire::{Reply, Request, decode, encode};

const REPLY_TIMEOUT: Duration = Duration::from_secs(2);
const RAISE_INTERVAL: Duration = Duration::from_secs(1);

/// The highest level that this node announces, given its `max_format_level` setting.
pub(crate) fn highest_level(setting: Option<u16>) -> FormatLevel {
    let level = setting.map_or(FormatLevel::NEWEST, FormatLevel).min(FormatLevel::NEWEST);
    debug_assert!(level >= FormatLevel::OLDEST, "the settings are checked before the start");
    level
}

/// Applies the committed level to the links, and raises it on the leader. Stops the node if it does not support it.
pub(crate) async fn follow(peers: Arc<Peers>, main: Arc<RaftReplica>, state: watch::Sender<State>) {
    let (mut status, highest) = (main.status(), peers.highest_level);
    let mut level = status.borrow().level;
    loop {
        let before = std::mem::replace(&mut level, status.borrow_and_update().level);
        debug_assert!(level >= before, "the format level has fallen from {before} to {level}");
        if level > highest {
            let cause = format!(
                "the cluster uses format level {level}, but this node accepts at most {highest}; upgrade it, or \
                 raise its max_format_level"
            );
            return announce(&state, State::Removed(cause));
        }
        peers.links().set_levels(level.max(FormatLevel::OLDEST).0, highest.0);
        let may_raise = level < highest && main.is_leader();
        if may_raise && let Err(cause) = raise(&peers, &main).await {
            tracing::debug!(%cause, "could not raise the format level; will retry");
        }
        tokio::select! {
            changed = status.changed() => if changed.is_err() {
                return;
            },
            () = tokio::time::sleep(RAISE_INTERVAL), if may_raise => {}
        }
    }
}

/// Waits until the cluster is at a level at which this version runs. Returns `false` if the replica ends first.
pub(crate) async fn await_oldest(main: &RaftReplica) -> bool {
    let mut status = main.status();
    tokio::select! {
        biased;
        is_reached = async { status.wait_for(|now| now.level >= FormatLevel::OLDEST).await.is_ok() } => is_reached,
        _ = main.ended() => false,
    }
}

/// Succeeds if the cluster has reached `level`, or can be raised to it now.
pub(crate) async fn require(
    peers: &Arc<Peers>,
    main: &RaftReplica,
    level: FormatLevel,
) -> Result<(), TableError> {
    let is_reached = || main.status().borrow().level >= level;
    if is_reached() {
        return Ok(());
    }
    main.read().await?;
    let mut lagging = raise(peers, main).await.map_err(|cause| match cause {
        // The caller's own operation has not started.
        StoreError::OutcomeUnknown(cause) => StoreError::NoQuorum(cause),
        other => other,
    })?;
    lagging.retain(|_, supported| *supported < level);
    if lagging.is_empty() {
        return Ok(());
    }
    Err(TableError::NeedsUpgrade { level: level.0, nodes: lagging.into_keys().collect() })
}

/// Raises the level as far as possible. Returns the level that each member is known to support, by name.
async fn raise(peers: &Arc<Peers>, main: &RaftReplica) -> Result<BTreeMap<String, FormatLevel>, StoreError> {
    let now = main.status().borrow().clone();
    let ask = |Member { node, name, .. }| {
        let peers = peers.clone();
        async move { (name, supported_level(&peers, NodeId(node), now.level).await) }
    };
    let levels = BTreeMap::from_iter(JoinSet::from_iter(now.members.into_iter().map(ask)).join_all().await);
    if let Some(&level) = levels.values().min().filter(|lowest| **lowest > now.level) {
        main.raise_level(level, now.last_member).await?;
        tracing::info!(%level, "raised the format level of the cluster");
    }
    Ok(levels)
}

/// The highest level that a member of a cluster at level `current` is known to support.
async fn supported_level(peers: &Peers, node: NodeId, current: FormatLevel) -> FormatLevel {
    if node == peers.own() {
        return peers.highest_level;
    }
    if current < FormatLevel::OLDEST {
        return FormatLevel::OLDEST;
    }
    let reply = peers.links().call(node, encode(&Request::FormatLevel), REPLY_TIMEOUT).await;
    if let Some(Reply::FormatLevel(level)) = reply.ok().as_deref().and_then(decode) { level } else { current }
}
