//! The cluster settings of a node.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use mnemon_node::NodeBuilder;
use mnemon_table::schema::Placement;

use crate::error::CliError;
use crate::start_command::start_command;
use crate::values::{address, expand_home};

/// Settings of a node in a cluster.
#[derive(Debug, Clone, PartialEq, Eq, Args)]
#[command(next_help_heading = "Cluster")]
pub(crate) struct ClusterFlags {
    /// Listen address for other nodes; port 0 picks a free port. Without --join or --discover, the node
    /// creates a new cluster.
    #[arg(long, env = "MNEMON_CLUSTER", value_name = "ADDR", value_parser = address)]
    pub(crate) cluster: Option<SocketAddr>,

    /// Joins a cluster through the --cluster addresses of its nodes; one reachable address is enough.
    #[arg(long, env = "MNEMON_JOIN", value_name = "ADDR,...", value_delimiter = ',', requires = "cluster")]
    join: Vec<String>,

    /// Finds the nodes to join through all addresses of a DNS name (dns:HOST:PORT), a file with one address
    /// per line (file:PATH), or multicast on the local network.
    #[arg(long, env = "MNEMON_DISCOVER", value_name = "dns:HOST:PORT|file:PATH|multicast", value_parser = discovery, requires = "cluster")]
    discover: Option<String>,

    /// Number of nodes that start together, one of which creates the cluster. Give all of them the same
    /// --join or --discover, listing every node.
    #[arg(long, env = "MNEMON_EXPECT", value_name = "N", requires = "cluster", value_parser = clap::value_parser!(u16).range(1..))]
    expect: Option<u16>,

    /// Address at which other nodes reach this one, if it differs from --cluster.
    #[arg(long, env = "MNEMON_ADVERTISE", value_name = "ADDR", requires = "cluster")]
    advertise: Option<String>,

    /// Placement of tables created without COPIES, if the cluster has no default yet: all, local or a number of nodes.
    /// Unless it is local, db0 to db15 are on all nodes. A new cluster gets all.
    #[arg(long, env = "MNEMON_DEFAULT_COPIES", value_name = "COPIES", requires = "cluster")]
    default_copies: Option<Placement>,

    /// Seconds that a request waits for a leader or a quorum before it fails.
    #[arg(long, env = "MNEMON_QUORUM_WAIT", value_name = "SECONDS", default_value = "5", requires = "cluster",
          value_parser = crate::values::seconds(1..=3_600))]
    quorum_wait: u64,

    /// Failure zone of this node. Voting nodes and replicas are spread across zones.
    #[arg(long, env = "MNEMON_ZONE", value_name = "ZONE", requires = "cluster")]
    zone: Option<String>,

    /// Seconds that another node may be down before its partitions are copied to the remaining nodes.
    #[arg(
        long,
        env = "MNEMON_REPLACE_AFTER",
        value_name = "SECONDS",
        default_value = "600",
        value_parser = crate::values::seconds(..),
        requires = "cluster"
    )]
    replace_after: u64,

    /// Highest format level that the cluster may use, so that an upgrade can still be rolled back.
    #[arg(long, env = "MNEMON_MAX_FORMAT_LEVEL", value_name = "LEVEL", requires = "cluster")]
    max_format_level: Option<u16>,

    /// Microseconds that replicated tables in RAM poll for the next message before they sleep.
    #[arg(
        long,
        env = "MNEMON_BUSY_POLL",
        value_name = "MICROSECONDS",
        default_value = "200",
        value_parser = clap::value_parser!(u64).range(..=2_000),
        requires = "cluster"
    )]
    busy_poll: u64,

    /// Secret shared by all nodes of the cluster; prefer the environment variable to the flag. `mnemon
    /// secret` generates one.
    #[arg(long, env = "MNEMON_SECRET", value_name = "SECRET", hide_env_values = true)]
    secret: Option<String>,

    /// File that contains the cluster secret.
    #[arg(long, env = "MNEMON_SECRET_FILE", value_name = "FILE", conflicts_with = "secret")]
    secret_file: Option<PathBuf>,

    /// Second secret that this node accepts from other nodes during a rotation.
    #[arg(long, env = "MNEMON_ACCEPTED_SECRET", value_name = "SECRET", hide_env_values = true)]
    accepted_secret: Option<String>,

    /// File that contains the accepted secret; an empty file means none.
    #[arg(
        long,
        env = "MNEMON_ACCEPTED_SECRET_FILE",
        value_name = "FILE",
        conflicts_with = "accepted_secret"
    )]
    accepted_secret_file: Option<PathBuf>,

    /// Allows operators to cut this node off from other nodes; used by `mnemon lab`.
    #[arg(long, env = "MNEMON_LAB", requires = "cluster")]
    lab: bool,
}

/// Validates the value of `--discover`.
fn discovery(text: &str) -> Result<String, String> {
    let (kind, rest) = text.split_at(text.find(':').unwrap_or(text.len()));
    let text = &(kind.to_ascii_lowercase() + rest);
    let named = text.strip_prefix("dns:").and_then(|name| name.rsplit_once(':'));
    match named {
        Some((host, port)) if !host.is_empty() && port.parse::<u16>().is_ok() => Ok(text.to_owned()),
        _ if let Some(file) = text.strip_prefix("file:").filter(|file| !file.is_empty()) => {
            Ok(format!("file:{}", expand_home(file.into()).display()))
        }
        // The node validates the multicast group.
        _ if text == "multicast" || text.starts_with("multicast:") => Ok(text.to_owned()),
        _ => Err("expected dns:HOST:PORT, file:PATH or multicast".to_owned()),
    }
}

/// Reads the file that the flag `flag` names, if it was given.
fn read_secret(flag: &str, path: Option<&Path>) -> Result<Option<String>, CliError> {
    let Some(path) = path else { return Ok(None) };
    // UTF-8 is passed on unchanged, even with a byte order mark: nodes of earlier versions expect that key.
    let text = std::fs::read(path).and_then(|bytes| {
        String::from_utf8(bytes).or_else(|other| mnemon_platform::text::decode(other.as_bytes()))
    });
    text.map(Some).map_err(|cause| CliError::Usage(format!("cannot read {flag} {}: {cause}", path.display())))
}

impl ClusterFlags {
    /// Checks that the settings are compatible with each other.
    ///
    /// # Errors
    /// `Usage`.
    pub(crate) fn check(&self, is_in_ram: bool) -> Result<(), CliError> {
        let has_secret = self.secret.is_some() || self.secret_file.is_some();
        match self.cluster {
            Some(_) if is_in_ram => {
                let cause = "--cluster needs a data directory to store the node's Raft state; remove --ram";
                Err(CliError::Usage(cause.to_owned()))
            }
            Some(address) if !has_secret && !address.ip().to_canonical().is_loopback() => {
                Err(CliError::Usage(format!(
                    "--cluster {address} can be reached from other machines; set MNEMON_SECRET to the same \
                     value on all nodes (`mnemon secret` generates one), or listen on a loopback address"
                )))
            }
            _ => Ok(()),
        }
    }

    /// Applies these settings to the builder.
    ///
    /// # Errors
    /// `Usage` for a file that cannot be read.
    pub(crate) fn apply(&self, mut node: NodeBuilder) -> Result<NodeBuilder, CliError> {
        let Some(address) = self.cluster else { return Ok(node) };
        node = node
            .cluster(address)
            .join(self.join.iter().chain(&self.discover))
            .quorum_wait(Duration::from_secs(self.quorum_wait))
            .replace_after(Duration::from_secs(self.replace_after))
            .busy_poll(Duration::from_micros(self.busy_poll))
            .lab(self.lab)
            .start_command(start_command());
        node = self.default_copies.iter().cloned().fold(node, NodeBuilder::default_copies);
        if let Some(nodes) = self.expect {
            node = node.expect(nodes.into());
        }
        if let Some(advertise) = &self.advertise {
            node = node.advertise(advertise);
        }
        if let Some(level) = self.max_format_level {
            node = node.max_format_level(level);
        }
        if let Some(zone) = &self.zone {
            node = node.zone(zone);
        }
        let accepted = read_secret("--accepted-secret-file", self.accepted_secret_file.as_deref())?;
        if let Some(secret) = self.accepted_secret.as_ref().or(accepted.as_ref()) {
            node = node.accepted_secret(secret);
        }
        Ok(match (&self.secret, read_secret("--secret-file", self.secret_file.as_deref())?) {
            (Some(secret), _) => node.secret(secret),
            (None, Some(secret)) => node.secret(secret),
            (None, None) => {
                tracing::info!(
                    "the cluster has no secret: any program on this machine can join it; `mnemon secret` generates one"
                );
                node
            }
        })
    }
}
