//! Applies the setting `default_copies` to a cluster that stores no default placement.

use std::sync::Arc;
use std::time::Duration;

use mnemon_control::FormatLevel;
use mnemon_replica::RaftReplica;
use mnemon_table::LocalKeys;
use mnemon_table::schema::Placement;

use crate::health::status::ClusterStatus;
use crate::membership::State;

const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// The default placement that the cluster stores.
pub(crate) fn stored(main: &RaftReplica) -> Option<Placement> {
    main.default_copies()?.placement.parse().ok()
}

/// Runs until the cluster has a default. It can store one from format level 19 on.
pub(crate) async fn apply_setting(cluster: ClusterStatus, main: Arc<RaftReplica>, setting: Placement) {
    drop(cluster.state.clone().wait_for(|state| *state == State::In).await);
    if stored(&main).is_none() {
        drop(main.status().wait_for(|now| now.level >= FormatLevel::SAFE_DEFAULTS).await);
    }
    while stored(&main).is_none() && main.closed().is_none() {
        match cluster.catalog.default_copies().choose(setting.clone()).await {
            Ok(kept) => {
                for LocalKeys { database, node, .. } in kept {
                    tracing::warn!(
                        database,
                        node,
                        "a database stays local, because a node has keys in it; to replicate them, run \
                         `T.PLACE {database} COPIES all` on that node (in Rust, `Node::place_table`)"
                    );
                }
            }
            Err(cause) => {
                tracing::debug!(%cause, "cannot store the default placement; retrying");
                tokio::time::sleep(RETRY_INTERVAL).await;
            }
        }
    }
    if let Some(stored) = stored(&main).filter(|stored| *stored != setting) {
        tracing::warn!(
            %setting,
            %stored,
            "the setting default_copies is ignored, because the cluster has another default; to change that, \
             run `mnemon ctl default-copies {setting}`"
        );
    }
}
