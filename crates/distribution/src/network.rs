//! The transport interface that this crate needs between nodes.

use std::pin::Pin;
use std::time::Duration;

use crate::error::Error;

/// A future that can be moved to another thread.
pub type BoxFuture<T> = Pin<Box<dyn Future<Output = T> + Send>>;

/// The connections to the other nodes of a cluster. Nodes are named as in [`Cluster::nodes`](crate::Cluster::nodes).
///
/// Requests and messages from one node to another arrive in the order in which they were submitted.
pub trait Network: Send + Sync {
    /// Sends a request and waits for its reply.
    ///
    /// # Errors
    /// The request was not sent after `NoNode`, `NoConnection`, `Busy` or `TooLarge`. It may have been
    /// executed after `Timeout` or `ConnectionLost`.
    fn request(&self, node: &str, request: Vec<u8>, within: Duration) -> BoxFuture<Result<Vec<u8>, Error>>;

    /// Sends a message without blocking.
    ///
    /// # Errors
    /// `NoNode`, `NoConnection`, `Busy` or `TooLarge`. The message was not sent.
    fn send(&self, node: &str, message: Vec<u8>) -> Result<(), Error>;

    /// Blocks all traffic to and from `nodes`, and restores it for all other nodes. For tests.
    fn cut_off(&self, nodes: &[&str]);
}
