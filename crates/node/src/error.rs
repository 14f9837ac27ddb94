//! Node startup errors.

use mnemon_store::StoreError;

/// The reason why a node failed to start. No part of the node is left running.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum NodeError {
    /// A setting is invalid.
    #[error("bad setting {setting}: {cause}")]
    BadSetting {
        /// The setting.
        setting: &'static str,
        /// The reason that it is invalid.
        cause: String,
    },
    /// The data directory cannot be used.
    #[error("cannot use the data directory: {0}")]
    Data(String),
    /// A pending restore failed during startup.
    #[error(
        "the pending restore failed: {0}; to start without it, remove the file restore-pending from the \
         data directory"
    )]
    Backup(#[from] mnemon_backup::BackupError),
    /// The listener for Redis clients could not be opened.
    #[cfg(feature = "resp")]
    #[error(transparent)]
    Resp(#[from] mnemon_resp::RespError),
    /// The listener for operators could not be opened.
    #[cfg(feature = "http")]
    #[error(transparent)]
    Http(#[from] mnemon_http::HttpError),
    /// The listener for clients of the line protocol could not be opened.
    #[cfg(feature = "line")]
    #[error(transparent)]
    Line(#[from] mnemon_line::LineError),
    /// The listener for Erlang nodes could not be opened.
    #[cfg(feature = "erlang")]
    #[error(transparent)]
    Erlang(#[from] mnemon_erlang::ErlangError),
    /// The node cannot join or rejoin its cluster.
    #[error("{0}")]
    Cluster(String),
    /// The listener for other nodes could not be opened.
    #[cfg(feature = "replication")]
    #[error(transparent)]
    Links(#[from] mnemon_links::ClusterError),
    /// A process of the node did not start.
    #[error("the node's processes did not start: {0}")]
    Process(#[from] mnemon_otp::Error),
}

impl From<mnemon_cluster::Error> for NodeError {
    fn from(error: mnemon_cluster::Error) -> Self {
        match error {
            mnemon_cluster::Error::Data(cause) => Self::Data(cause),
            mnemon_cluster::Error::Cluster(cause) => Self::Cluster(cause),
            #[cfg(feature = "replication")]
            mnemon_cluster::Error::Links(cause) => Self::Links(cause),
        }
    }
}

impl NodeError {
    /// Converts a store error that occurred while the node was not running.
    pub(crate) fn from_store_error(error: StoreError) -> Self {
        match error {
            // Use only the cause: the message of `StoreError::Disc` describes a running node that still
            // serves reads.
            StoreError::Disc(cause) => Self::Data(cause),
            other => Self::Data(other.to_string()),
        }
    }
}
