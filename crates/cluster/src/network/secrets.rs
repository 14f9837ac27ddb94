//! The secrets with which this node authenticates other nodes.

use mnemon_links::Secret;

use crate::cluster::Cluster;
use crate::error::Error;
use crate::settings::ClusterSettings;

/// The node's secret together with the accepted one, or `None` if it has no secret.
pub(crate) fn from_settings(settings: &ClusterSettings) -> Option<Secret> {
    let accepted = settings.accepted_secret.as_deref().unwrap_or_default();
    settings.secret.as_deref().map(|secret| Secret::accepting(secret, accepted))
}

impl Cluster {
    /// Applies the secrets of `settings` to new connections and to multicast discovery.
    ///
    /// # Errors
    /// `Links` if the secret is empty, added or removed.
    pub fn reload_secrets(&self, settings: &ClusterSettings) -> Result<(), Error> {
        Ok(self.links.replace_secret(from_settings(settings).as_ref())?)
    }
}
