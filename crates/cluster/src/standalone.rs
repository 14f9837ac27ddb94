//! Stub for builds without the feature `replication`.

#![expect(missing_docs, reason = "the real types document the same methods")]

use std::future::{Pending, Ready};
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
#[cfg(feature = "api")]
use std::sync::Weak;

#[cfg(feature = "api")]
use mnemon_api::{Alarm, CutOff, Failure, Group, Leave, Node, Recovery, Split};
use mnemon_channels::Channels;
use mnemon_distribution::Cluster as Processes;
use mnemon_otp::{ChildSpec, SupervisorSpec, System};

use crate::error::Error;
#[cfg(feature = "api")]
use crate::front_ends::{AlarmRecipient, NodeReport, OperatorServer};
use crate::front_ends::{ClientAddress, ClientServer};
use crate::settings::{ClusterSettings, DIRECTORY, FOREIGN_DIRECTORY, LocalNode};

const NOT_BUILT: &str = if cfg!(all(target_os = "macos", target_arch = "aarch64")) {
    r#"this program was built without clusters. On Apple Silicon, add this feature and this patch to Cargo.toml:

    [dependencies]
    mnemon = { path = "../mnemon/crates/mnemon", features = ["cluster-on-apple-silicon"] }

    [patch.crates-io]
    protobuf-build = { path = "../mnemon/crates/protobuf-build" }

Use the path of your Mnemon checkout, or the same `git` address in both lines. The patch belongs in the workspace's root"#
} else {
    "this program was built without clusters. Rebuild it with the feature `cluster`"
};

/// Uninhabited in this build.
pub enum Cluster {}

/// Uninhabited in this build.
#[derive(Clone)]
pub enum ClusterStatus {}

impl Cluster {
    /// # Errors
    /// `Cluster` if the node is configured for a cluster or was a member of one.
    pub async fn start(
        settings: ClusterSettings,
        LocalNode { data, catalog, .. }: LocalNode<'_>,
    ) -> Result<Option<Self>, Error> {
        if settings.address.is_some() {
            return Err(Error::Cluster(NOT_BUILT.to_owned()));
        }
        if mnemon_disc::volume::current().exists(&data.join(DIRECTORY)) {
            return Err(Error::Cluster(FOREIGN_DIRECTORY.to_owned()));
        }
        catalog.admin().groups_are_here();
        Ok(None)
    }

    pub fn hash_seed(_settings: &ClusterSettings, _data: Option<&Path>) -> Option<[u64; 4]> {
        None
    }

    pub fn reload_secrets(&self, _settings: &ClusterSettings) -> Result<(), Error> {
        match *self {}
    }

    pub fn child(&self, _policy: SupervisorSpec) -> ChildSpec {
        match *self {}
    }

    pub fn address(&self) -> SocketAddr {
        match *self {}
    }

    pub fn entered(&self) -> Ready<Result<(), Error>> {
        match *self {}
    }

    pub fn connect_clients(&mut self, _server: &Arc<dyn ClientServer>) {
        match *self {}
    }

    pub fn connect_channels(&mut self, _channels: &Arc<Channels>) {
        match *self {}
    }

    pub fn connect_processes(&mut self, _name: &str, _system: &System) -> Processes {
        match *self {}
    }

    pub fn status(&self) -> ClusterStatus {
        match *self {}
    }

    pub fn removed(&self) -> Pending<String> {
        match *self {}
    }

    pub fn left(&self) -> Pending<()> {
        match *self {}
    }

    pub async fn founders_joined(&self) {
        match *self {}
    }

    pub async fn hand_over(&self) {
        match *self {}
    }

    pub async fn shutdown(self) {
        match self {}
    }
}

#[cfg(feature = "api")]
impl ClusterStatus {
    pub fn failure(&self) -> Option<String> {
        match *self {}
    }

    pub fn disc_failure(&self) -> Option<String> {
        match *self {}
    }

    pub fn nodes(&self) -> Vec<Node> {
        match *self {}
    }

    pub fn alarms(&self) -> Vec<Alarm> {
        match *self {}
    }

    pub fn splits(&self) -> Vec<Split> {
        match *self {}
    }

    pub fn cut_off(&self, _cut: &CutOff) -> Result<(), Failure> {
        match *self {}
    }

    pub async fn acknowledge_loss(&self, _subject: &str) -> Result<bool, Failure> {
        match *self {}
    }

    pub async fn start_leave(&self, _request: Leave) -> Result<u64, Failure> {
        match *self {}
    }

    pub async fn leave(&self, _request: Leave) -> Result<(), Failure> {
        match *self {}
    }

    pub async fn forget(&self, _name: &str) -> Result<(), Failure> {
        match *self {}
    }

    pub fn enable_remote_queries(&self, _node: Weak<dyn OperatorServer>) {
        match *self {}
    }

    pub fn replication(&self) -> mnemon_api::Replication {
        match *self {}
    }

    pub fn log_statistics(&self) -> mnemon_disc::log::LogStatistics {
        match *self {}
    }

    pub async fn hand_over_leadership(&self) -> Result<(), String> {
        match *self {}
    }

    pub fn check_can_shed(&self) -> Result<(), String> {
        match *self {}
    }

    pub async fn shed_partitions(&self, _time: std::time::Duration) {
        match *self {}
    }

    pub fn lag(&self) -> u64 {
        match *self {}
    }

    pub async fn ask_node(&self, _name: &str, _question: String) -> Result<String, Failure> {
        match *self {}
    }

    pub fn placement(&self) -> Vec<Group> {
        match *self {}
    }

    pub async fn probed_placement(&self) -> Vec<Group> {
        match *self {}
    }

    pub async fn recovery(&self) -> Result<Recovery, Failure> {
        match *self {}
    }

    pub async fn recover(&self, _keep: &str) -> Result<(), Failure> {
        match *self {}
    }

    pub fn own_report(&self, _users: Option<String>) -> NodeReport {
        match *self {}
    }

    pub fn alarm_recipients(&self) -> Vec<AlarmRecipient> {
        match *self {}
    }

    pub async fn send_alarms(&self, _node: u128, _update: String) -> bool {
        match *self {}
    }
}

impl ClusterStatus {
    pub fn client_map(&self, _tables: &[String]) -> (Vec<ClientAddress>, Vec<Vec<usize>>) {
        match *self {}
    }
}
