//! Stub for builds without cluster support: without the feature, or on Apple Silicon, where the Raft library
//! needs `protoc`.

#[cfg(feature = "http")]
use std::collections::HashMap;
use std::future::{Pending, Ready};
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
#[cfg(feature = "http")]
use std::sync::Weak;

#[cfg(any(feature = "http", feature = "replication"))]
use mnemon_api::{Alarm, CutOff, Failure, Group, Node, Recovery, Split};
use mnemon_channels::Channels;
use mnemon_distribution::Cluster as Processes;
#[cfg(feature = "http")]
use mnemon_http::{AlarmLog, MonitoredNode};
use mnemon_otp::{ChildSpec, System};
#[cfg(feature = "resp")]
use mnemon_resp::Host;

use crate::cluster_settings::{ClusterSettings, DIRECTORY, FOREIGN_DIRECTORY};
use crate::disc::Disc;
use crate::error::NodeError;

/// Uninhabited in this build.
pub(crate) enum Cluster {}

/// Uninhabited in this build.
#[derive(Clone)]
pub(crate) enum ClusterStatus {}

impl Cluster {
    /// # Errors
    /// `Cluster` if the node is configured for a cluster or was a member of one.
    pub(crate) async fn start(
        settings: ClusterSettings,
        _name: &str,
        data: &Path,
        _image_bytes: u64,
        disc: &Arc<Disc>,
    ) -> Result<Option<Self>, NodeError> {
        if settings.address.is_some() {
            let cause = "this program was built without clusters. Rebuild it with the feature `cluster`. On Apple \
                 Silicon, run `brew install protobuf@21`, set PROTOC to the path of that package's \
                 `protoc`, and build with `--features cluster-on-apple-silicon`";
            return Err(NodeError::Cluster(cause.to_owned()));
        }
        if mnemon_disc::volume::current().exists(&data.join(DIRECTORY)) {
            return Err(NodeError::Cluster(FOREIGN_DIRECTORY.to_owned()));
        }
        disc.catalog().groups_are_here();
        Ok(None)
    }

    pub(crate) fn hash_seed(_settings: &ClusterSettings, _data: Option<&Path>) -> Option<[u64; 4]> {
        None
    }

    pub(crate) fn reload_secrets(&self, _settings: &ClusterSettings) -> Result<(), NodeError> {
        match *self {}
    }

    pub(crate) fn child(&self) -> ChildSpec {
        match *self {}
    }

    pub(crate) fn address(&self) -> SocketAddr {
        match *self {}
    }

    pub(crate) fn entered(&self) -> Ready<Result<(), NodeError>> {
        match *self {}
    }

    #[cfg(feature = "resp")]
    pub(crate) fn connect_clients(&mut self, _host: &Arc<Host>, _port: Option<u16>) {
        match *self {}
    }

    pub(crate) fn connect_channels(&mut self, _channels: &Arc<Channels>) {
        match *self {}
    }

    pub(crate) fn connect_processes(&mut self, _name: &str, _system: &System) -> Processes {
        match *self {}
    }

    pub(crate) fn status(&self) -> ClusterStatus {
        match *self {}
    }

    pub(crate) fn removed(&self) -> Pending<String> {
        match *self {}
    }

    pub(crate) fn left(&self) -> Pending<()> {
        match *self {}
    }

    pub(crate) async fn founders_joined(&self) {
        match *self {}
    }

    pub(crate) async fn hand_over(&self) {
        match *self {}
    }

    pub(crate) async fn shutdown(self) {
        match self {}
    }
}

#[cfg(any(feature = "http", feature = "replication"))]
impl ClusterStatus {
    pub(crate) fn failure(&self) -> Option<String> {
        match *self {}
    }

    pub(crate) fn disc_failure(&self) -> Option<String> {
        match *self {}
    }

    pub(crate) fn nodes(&self) -> Vec<Node> {
        match *self {}
    }

    pub(crate) fn alarms(&self) -> Vec<Alarm> {
        match *self {}
    }

    pub(crate) fn splits(&self) -> Vec<Split> {
        match *self {}
    }

    pub(crate) fn cut_off(&self, _cut: &CutOff) -> Result<(), Failure> {
        match *self {}
    }

    pub(crate) async fn start_leave(&self) -> Result<u64, Failure> {
        match *self {}
    }

    pub(crate) async fn leave(&self) -> Result<(), Failure> {
        match *self {}
    }

    pub(crate) async fn forget(&self, _name: &str) -> Result<(), Failure> {
        match *self {}
    }

    #[cfg(feature = "http")]
    pub(crate) fn enable_remote_queries(&self, _node: Weak<dyn MonitoredNode>) {
        match *self {}
    }

    #[cfg(feature = "http")]
    pub(crate) async fn share_alarms(
        &self,
        _own_name: &str,
        _log: &AlarmLog,
        _users: Option<String>,
        _heard: &mut HashMap<(), ()>,
    ) {
        match *self {}
    }

    pub(crate) fn replication(&self) -> mnemon_api::Replication {
        match *self {}
    }

    pub(crate) fn log_statistics(&self) -> mnemon_disc::log::LogStatistics {
        match *self {}
    }

    pub(crate) async fn hand_over_leadership(&self) -> Result<(), String> {
        match *self {}
    }

    pub(crate) fn check_can_shed(&self) -> Result<(), String> {
        match *self {}
    }

    pub(crate) async fn shed_partitions(&self, _time: std::time::Duration) {
        match *self {}
    }

    pub(crate) fn lag(&self) -> u64 {
        match *self {}
    }

    pub(crate) async fn ask_node(&self, _name: &str, _question: String) -> Result<String, Failure> {
        match *self {}
    }

    pub(crate) fn placement(&self) -> Vec<Group> {
        match *self {}
    }

    pub(crate) async fn probed_placement(&self) -> Vec<Group> {
        match *self {}
    }

    pub(crate) async fn recovery(&self) -> Result<Recovery, Failure> {
        match *self {}
    }

    pub(crate) async fn recover(&self, _keep: &str) -> Result<(), Failure> {
        match *self {}
    }
}
