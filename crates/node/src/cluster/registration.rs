//! Records this node's start number, address and zone in the main group.

use std::sync::Arc;
use std::time::Duration;

use mnemon_replica::RaftReplica;
use mnemon_store::{Replica as _, StoreError};

use super::addresses::Announcer;

const RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// Runs until the cluster has all three, or the replica closes.
pub(super) async fn register(main: Arc<RaftReplica>, announcer: Announcer, zone: Option<String>) {
    let record = async {
        // Until it has caught up, the replica shows outdated values.
        retry(|| main.read().into_future()).await;
        let (mut status, own) = (main.status(), main.membership().member);
        drop(status.wait_for(|now| now.is_settled(own)).await);
        let zone = zone.filter(|zone| status.borrow().zones.get(&own) != Some(zone));
        // Any proposal records the start number, by which the other members recognise an older directory.
        let propose = || async {
            match &zone {
                Some(zone) => main.set_zone(zone.clone()).await,
                None => main.confirm_members().await,
            }
        };
        tokio::join!(retry(propose), announcer.record(&main));
    };
    tokio::select! {
        () = record => {}
        _ = main.ended() => {}
    }
}

async fn retry<F: Future<Output = Result<(), StoreError>>>(attempt: impl Fn() -> F) {
    while let Err(cause) = attempt().await {
        tracing::debug!(%cause, "cannot register this node with its cluster yet; retrying");
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}
