//! Readiness, alarms and the status that operators see.

mod catch_up;
pub(crate) mod conditions;
pub(crate) mod damage;
pub(crate) mod hearing;
mod locks;
pub(crate) mod outages;
pub(crate) mod readiness;
pub(crate) mod splits;
pub(crate) mod stalls;
pub(crate) mod statistics;
pub(crate) mod status;
pub(crate) mod timeouts;

use std::sync::Arc;

use mnemon_api::Alarm;
use mnemon_derive::ThreadSafe;
use mnemon_table::Catalog;
use parking_lot::Mutex;

use crate::network::peers::Peers;
use crate::replicas::copies::Copies;
use crate::replicas::groups::GroupController;
use readiness::MissingReplicas;

/// The results of the checks that run on this node.
#[derive(Clone, ThreadSafe)]
pub(crate) struct Health {
    controller: GroupController,
    peers: Arc<Peers>,
    copies: Arc<Copies>,
    catalog: Arc<Catalog>,
    missing: MissingReplicas,
    /// The alarms for tables that have no usable replica.
    outages: Arc<Mutex<Vec<Alarm>>>,
    /// The alarm for requests that keep timing out.
    timeouts: Arc<Mutex<Option<Alarm>>>,
}

impl Health {
    pub(crate) fn new(controller: &GroupController) -> Self {
        let GroupController { peers, copies, catalog, .. } = controller.clone();
        let (missing, outages, timeouts) = Default::default();
        Self { controller: controller.clone(), peers, copies, catalog, missing, outages, timeouts }
    }
}
