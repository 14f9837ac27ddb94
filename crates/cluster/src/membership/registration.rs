//! Records this node's address and zone in the main group.

use std::sync::Arc;
use std::time::Duration;

use mnemon_replica::RaftReplica;
use mnemon_store::Replica as _;

use crate::network::addresses::Announcer;

const RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// Runs until the cluster has both, or the replica closes.
pub(crate) async fn register(main: Arc<RaftReplica>, announcer: Announcer, zone: Option<String>) {
    let record = async {
        // Until it has caught up, the replica shows outdated values.
        while main.read().await.is_err() {
            if main.closed().is_some() {
                return;
            }
            tokio::time::sleep(crate::replicas::groups::CHECK_INTERVAL).await;
        }
        let (mut status, own) = (main.status(), main.membership().member);
        drop(status.wait_for(|now| now.is_settled(own)).await);
        let zone = zone.filter(|zone| status.borrow().zones.get(&own) != Some(zone));
        tokio::join!(record_zone(&main, zone), announcer.record(&main));
    };
    tokio::select! {
        () = record => {}
        _ = main.ended() => {}
    }
}

async fn record_zone(main: &RaftReplica, zone: Option<String>) {
    while let Some(zone) = &zone
        && let Err(cause) = main.set_zone(zone.clone()).await
    {
        tracing::warn!(zone, %cause, "cannot record this node's zone in the cluster; retrying");
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}
