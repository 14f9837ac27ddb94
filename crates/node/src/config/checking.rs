//! Validation of node settings.

use mnemon_cluster::multicast_group;
use mnemon_table::schema::{Placement, Storage};

use crate::config::NodeBuilder;
use crate::error::NodeError;

/// On failure, the name of the invalid setting and the reason.
pub(super) type Checked = Result<(), (&'static str, String)>;

/// Maximum length of a node name, in bytes.
const NAME_MAX: usize = 255;

impl NodeBuilder {
    /// Checks the settings, as [`NodeBuilder::start`] does.
    ///
    /// # Errors
    /// `BadSetting`.
    pub fn check(&self) -> Result<(), NodeError> {
        let bad = |setting: &'static str, cause: String| Err(NodeError::BadSetting { setting, cause });
        let allowed = |c: char| c.is_ascii_alphanumeric() || "_-.@".contains(c);
        if self.name.is_empty() || self.name.len() > NAME_MAX || !self.name.chars().all(allowed) {
            return bad(
                "name",
                format!(
                    "{:?} must consist of 1 to {NAME_MAX} of the characters a-z A-Z 0-9 _ - . @",
                    self.name
                ),
            );
        }
        if self.default_storage == Storage::DiscOnly {
            return bad("default_storage", "must be ram or disc".to_owned());
        }
        if let Err((setting, cause)) = self.servers.check(self.cluster.address.is_some()) {
            return bad(setting, cause);
        }
        if let Err(cause) = self.cluster.check_format_level() {
            return bad("max_format_level", cause);
        }
        if self.checkpoint_bytes == 0 {
            return bad("checkpoint_bytes", "must be at least 1 byte".to_owned());
        }
        if self.maintenance_interval.is_zero() {
            return bad("maintenance_interval", "must be greater than zero".to_owned());
        }
        if self.cluster.address.is_some() && self.data.is_none() {
            let cause = "a cluster node stores its Raft log on disk; give it a data directory";
            return bad("cluster", cause.to_owned());
        }
        if self.cluster.address.is_none() && !matches!(self.cluster.copies, None | Some(Placement::Local)) {
            let cause = "only cluster nodes can replicate tables; set `cluster` to this node's address";
            return bad("default_copies", cause.to_owned());
        }
        if self.cluster.copies.as_ref().is_some_and(|copies| copies.named_nodes().is_some()) {
            return bad("default_copies", "must be all, local or a number of nodes".to_owned());
        }
        if let Some(group) = self.cluster.join.iter().find_map(|word| multicast_group(word)) {
            if let Err(cause) = group {
                return bad("join", cause);
            }
            if self.cluster.secret.is_none() {
                let cause = "multicast discovery requires a secret; set the same secret on all nodes";
                return bad("secret", cause.to_owned());
            }
        }
        if self.cluster.secret.is_none() && self.cluster.accepted_secret.is_some() {
            return bad("secret", "`accepted_secret` requires a secret".to_owned());
        }
        if self.cluster.expect.is_some() && self.cluster.join.is_empty() {
            let cause = "`expect` requires `join`; set `join` to the addresses of all nodes that start together, \
                 including this one";
            return bad("expect", cause.to_owned());
        }
        if self.cluster.address.is_none() && !self.cluster.join.is_empty() {
            return bad(
                "join",
                "joining requires an address that other nodes can reach; set `cluster` to this node's \
                 address"
                    .to_owned(),
            );
        }
        self.backups.check(self.data.as_deref())
    }
}

#[cfg(all(test, feature = "cluster", feature = "erlang"))]
mod tests {
    use std::time::Duration;

    use super::NodeBuilder;
    use crate::NodeError;

    #[test]
    fn an_invalid_setting_is_named_in_the_error() {
        let refused = |builder: NodeBuilder| match builder.check() {
            Err(NodeError::BadSetting { setting, .. }) => Some(setting),
            _ => None,
        };
        assert_eq!(refused(NodeBuilder::default()), None);
        assert_eq!(refused(NodeBuilder::default().name("a b")), Some("name"));
        assert_eq!(refused(NodeBuilder::default().resp_threads(0)), Some("resp_threads"));
        assert_eq!(refused(NodeBuilder::default().erlang_user("ada")), Some("erlang_user"));
        assert_eq!(refused(NodeBuilder::default().erlang_user("default")), None);
        assert_eq!(refused(NodeBuilder::default().checkpoint_bytes(0)), Some("checkpoint_bytes"));
        assert_eq!(refused(NodeBuilder::default().cluster(([127, 0, 0, 1], 0).into())), Some("cluster"));
        assert_eq!(refused(NodeBuilder::default().join(["127.0.0.1:7101"])), Some("join"));
        assert_eq!(refused(NodeBuilder::default().accepted_secret("nickel")), Some("secret"));
        let none = Duration::ZERO;
        assert_eq!(refused(NodeBuilder::default().maintenance_interval(none)), Some("maintenance_interval"));
    }
}
