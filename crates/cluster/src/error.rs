//! Errors in starting or reconfiguring a member.

/// The reason why a node cannot take part in its cluster.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The cluster's part of the data directory cannot be used.
    #[error("{0}")]
    Data(String),
    /// The node cannot join or rejoin its cluster.
    #[error("{0}")]
    Cluster(String),
    /// The listener for other nodes cannot be opened, or its secret is invalid.
    #[cfg(feature = "links")]
    #[error(transparent)]
    Links(#[from] mnemon_links::ClusterError),
}
