//! The cluster ends at the highest format level that all its nodes support. If it raised the level too early, the
//! older nodes would exit, which `no_crashes.rs` reports.

use mnemon_http::api::Nodes;
use tokio::time::sleep;

use super::Invariant;
use super::availability::WITHIN_MS;
use crate::client::http;
use crate::cluster::{Cluster, POLL};
use crate::{machine, timeline};

pub(crate) async fn check(cluster: &Cluster) {
    let (expected, until_ms) = (cluster.installed_level.get(), timeline::now().ms + WITHIN_MS);
    for node in cluster.members() {
        while cluster.is_member(node) {
            let found =
                http::get::<Nodes>(cluster, node, "/api/v1/nodes").await.ok().and_then(|of| of.format_level);
            if found == Some(expected.0) {
                break;
            }
            if timeline::now().ms > until_ms {
                let node = machine::name(node);
                Invariant::Upgrades
                    .violated(None, format!("{node} has format level {found:?} instead of {expected}"));
            }
            sleep(POLL).await;
        }
    }
}
