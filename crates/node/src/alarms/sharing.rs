//! Exchanges alarms, audit entries, start commands and digests of users, so that every node has the cluster-wide set.

use std::collections::HashMap;
use std::sync::Arc;

use futures_util::future::{BoxFuture, join_all};
use mnemon_api::Failure;
use mnemon_cluster::{AlarmRecipient, ClusterStatus, NodeReport, OperatorServer};
use mnemon_http::{AlarmRecord, MonitoredNode, peers};
use serde::{Deserialize, Serialize};

use crate::node_monitor::NodeMonitor;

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

/// For each node and incarnation, the sequence number of the last alarm change and the digest of users that it has
/// received. A node that was unreachable is sent the alarms again. So is one that has restarted, which may have
/// forgotten alarms that only it can clear.
pub(super) type Sent = HashMap<(u128, Option<u128>), (u64, Option<String>)>;

/// Sends the other nodes what they have not yet received.
pub(super) async fn share(monitor: &Arc<NodeMonitor>, cluster: &ClusterStatus, sent: &mut Sent) {
    let NodeReport { start, users } = cluster.own_report(monitor.users_digest());
    let (recipients, log, mut calls) = (cluster.alarm_recipients(), &monitor.alarms, Vec::new());
    sent.retain(|key, _| recipients.iter().any(|of| (of.node, of.incarnation) == *key));
    for AlarmRecipient { node, incarnation, is_partner } in recipients {
        let key = (node, incarnation);
        let since = sent.get(&key).map(|(position, _)| *position);
        let has_users = sent.get(&key).is_some_and(|(_, known)| *known == users);
        // The history grows with the cluster, so only a node's partners send it the alarms of other nodes.
        let (last, alarms) =
            if since.is_none() && !is_partner { log.own_records(monitor.name()) } else { log.changes(since) };
        if has_users && alarms.is_empty() {
            continue;
        }
        let update = AlarmUpdate {
            alarms,
            start: start.clone(),
            users: users.clone().unwrap_or_default(),
            is_embedded: users.is_none(),
        };
        // JSON allows the fields to differ between versions.
        let update = serde_json::to_string(&update).unwrap_or_default();
        calls.push(async move { cluster.send_alarms(node, update).await.then_some((key, last)) });
    }
    // The calls overlap, because most of them must first open a connection in a large cluster.
    for (key, last) in join_all(calls).await.into_iter().flatten() {
        sent.insert(key, (last, users.clone()));
    }
    if let Some(audit) = monitor.audit_log() {
        audit.share(&(monitor.clone() as _)).await;
    }
}

impl OperatorServer for NodeMonitor {
    fn answer(self: Arc<Self>, question: String) -> BoxFuture<'static, Result<String, Failure>> {
        Box::pin(peers::answer(self, question))
    }

    fn receive_alarms(&self, update: &str) -> Option<NodeReport> {
        let AlarmUpdate { alarms, start, users, is_embedded } = serde_json::from_str(update).ok()?;
        self.alarms.merge(alarms);
        Some(NodeReport { start, users: (!is_embedded).then_some(users) })
    }
}

#[cfg(test)]
mod tests {
    use mnemon_testkit::formats::pin_json;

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
