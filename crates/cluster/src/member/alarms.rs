//! Exchanges alarms, audit entries, start commands and digests of users, so that every node has the cluster-wide set.

use std::collections::HashMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::future::join_all;
use mnemon_http::{AlarmLog, AlarmRecord};
use mnemon_links::{Class, NodeId};
use serde::{Deserialize, Serialize};

use super::peers::Peers;
use super::service::{Reply, Request, decode, encode};
use super::status::ClusterStatus;

/// Timeout for another node to record the alarms.
const SHARE_TIMEOUT: Duration = Duration::from_secs(2);

/// The alarm update sent to another node.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct AlarmUpdate {
    alarms: Vec<AlarmRecord>,
    /// The sender's start command.
    start: String,
    /// The digest of the sender's users. Empty if it has no password and no roles.
    #[serde(skip_serializing_if = "String::is_empty")]
    users: String,
    /// Whether the sender has no users to compare.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    is_embedded: bool,
}

/// For each node, the sequence number of the last alarm change and the digest of users that it has received.
/// A node that was unreachable is sent the alarms again.
pub(crate) type SentAlarmPositions = HashMap<NodeId, (u64, Option<String>)>;

impl ClusterStatus {
    /// Sends the other nodes the alarms, audit entries and digest of `users` that they have not yet received.
    pub async fn share_alarms(
        &self,
        own_name: &str,
        log: &AlarmLog,
        users: Option<String>,
        heard: &mut SentAlarmPositions,
    ) {
        self.peers.user_digests.lock().insert(self.peers.own(), users.clone());
        let links = self.peers.links();
        let partners = self.peers.partners(&self.copies.all());
        heard.retain(|node, _| self.peers.can_reach(*node));
        let mut calls = Vec::new();
        for node in self.peers.members.all().into_values().filter(|node| self.peers.can_reach(*node)) {
            let since = heard.get(&node).map(|(position, _)| *position);
            let has_users = heard.get(&node).is_some_and(|(_, sent)| *sent == users);
            // The history grows with the cluster, so only a node's partners send it the alarms of other nodes.
            let is_distant = partners.as_ref().is_some_and(|partners| !partners.contains(&node));
            let (last, alarms) =
                if since.is_none() && is_distant { log.own_records(own_name) } else { log.changes(since) };
            if has_users && alarms.is_empty() {
                continue;
            }
            let news = AlarmUpdate {
                alarms,
                start: self.start.clone(),
                users: users.clone().unwrap_or_default(),
                is_embedded: users.is_none(),
            };
            // JSON allows the fields to differ between versions.
            let request = Request::Alarms(serde_json::to_string(&news).unwrap_or_default());
            calls.push(async move {
                let reply = links.call_on(node, Class::Bulk, encode(&request), SHARE_TIMEOUT).await.ok()?;
                // A node with an older version refuses every alarm update, so a refusal is not retried.
                (!matches!(decode(&reply), Some(Reply::Later(_)))).then_some((node, last))
            });
        }
        // The calls overlap, because most of them must first open a connection in a large cluster.
        for (node, last) in join_all(calls).await.into_iter().flatten() {
            heard.insert(node, (last, users.clone()));
        }
        if let Some(node) = self.peers.monitored.get().and_then(Weak::upgrade)
            && let Some(audit) = node.audit_log()
        {
            audit.share(&node).await;
        }
    }
}

/// Records the alarms sent by another member. May write to disk.
pub(super) async fn receive_alarms(peers: &Arc<Peers>, from: NodeId, news: String) -> Reply {
    let node = peers.monitored.get().and_then(Weak::upgrade);
    let Some((node, _)) = node.zip(peers.members.number_of(from)) else {
        return Reply::Later("the node is still starting".to_owned());
    };
    let Ok(news) = serde_json::from_str::<AlarmUpdate>(&news) else {
        return Reply::Refused(
            "the receiving node cannot parse the alarm update; check that both nodes run the same \
             version"
                .to_owned(),
        );
    };
    if !news.start.is_empty() {
        peers.starts.lock().insert(from, news.start);
    }
    peers.user_digests.lock().insert(from, (!news.is_embedded).then_some(news.users));
    let merged = mnemon_platform::spawn_blocking(move || {
        if let Some(log) = node.alarm_log() {
            log.merge(news.alarms);
        }
    });
    merged.await.map_or_else(|stopped| Reply::Later(stopped.to_string()), |()| Reply::Taken)
}

#[cfg(test)]
mod tests {
    use mnemon_sim::formats::pin_json;

    use super::*;

    #[test]
    fn a_server_without_a_password_sends_no_digest() {
        assert_eq!(serde_json::to_string(&AlarmUpdate::default()).unwrap(), r#"{"alarms":[],"start":""}"#);
    }

    #[test]
    fn the_encoding_is_pinned() {
        pin_json::<AlarmUpdate>("alarm_update");
    }
}
