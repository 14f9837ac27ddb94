//! The client side of requests to other nodes.

use std::sync::Arc;
use std::time::Duration;

use mnemon_otp::CALL_LIMIT;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::task::JoinSet;

use crate::cluster::Cluster;
use crate::deadline::{self, millis};
use crate::error::Error;
use crate::wire::{Message, RemoteError, Reply, Request, decode, decode_envelope, encode, encode_envelope};

/// The results of a call to several nodes.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Replies<R> {
    /// The successful results with their node names, ordered by name.
    pub replies: Vec<(String, R)>,
    /// The nodes that failed with their errors, ordered by name.
    pub failed: Vec<(String, Error)>,
}

impl Cluster {
    /// Runs a function on a node, which may be this node, and waits up to 5 seconds for its result, like
    /// Erlang's `rpc:call`.
    ///
    /// Inside a function called by another node, the timeout is capped by that caller's deadline.
    ///
    /// # Errors
    /// Use [`Error::is_outcome_unknown`] to check whether the function may have run.
    pub async fn call<R: DeserializeOwned>(
        &self,
        node: &str,
        function: &str,
        argument: &(impl Serialize + ?Sized),
    ) -> Result<R, Error> {
        self.call_within(node, function, argument, CALL_LIMIT).await
    }

    /// Like [`call`](Self::call), with an explicit timeout.
    ///
    /// # Errors
    /// The same as for `call`.
    pub async fn call_within<R: DeserializeOwned>(
        &self,
        node: &str,
        function: &str,
        argument: &(impl Serialize + ?Sized),
        limit: Duration,
    ) -> Result<R, Error> {
        let reply = self.call_bytes(node, function, &encode(argument)?, deadline::left(limit)).await?;
        result(&reply, node, function)
    }

    /// Runs a function concurrently on all nodes, including this node, with one shared timeout.
    ///
    /// # Errors
    /// `Unserializable`. Failures on individual nodes are returned in [`Replies::failed`].
    pub async fn multicall<R: DeserializeOwned>(
        &self,
        function: &str,
        argument: &(impl Serialize + ?Sized),
        limit: Duration,
    ) -> Result<Replies<R>, Error> {
        let nodes: Vec<String> = self.nodes().into_iter().map(|node| node.name).collect();
        self.multicall_on(&nodes, function, argument, limit).await
    }

    /// Like [`multicall`](Self::multicall), on the given nodes.
    ///
    /// # Errors
    /// The same as for `multicall`.
    pub async fn multicall_on<R: DeserializeOwned>(
        &self,
        nodes: &[impl AsRef<str>],
        function: &str,
        argument: &(impl Serialize + ?Sized),
        limit: Duration,
    ) -> Result<Replies<R>, Error> {
        let (argument, function): (Arc<[u8]>, Arc<str>) = (encode(argument)?.into(), function.into());
        let limit = deadline::left(limit);
        let mut calls = JoinSet::new();
        for node in nodes {
            let (this, node) = (self.clone(), node.as_ref().to_owned());
            let (argument, function) = (argument.clone(), function.clone());
            calls.spawn(async move {
                let reply = this.call_bytes(&node, &function, &argument, limit).await;
                (node, reply)
            });
        }
        let (mut replies, mut failed) = (Vec::new(), Vec::new());
        for (node, reply) in calls.join_all().await {
            match reply.and_then(|reply| result(&reply, &node, &function)) {
                Ok(result) => replies.push((node, result)),
                Err(error) => failed.push((node, error)),
            }
        }
        replies.sort_by(|(one, _), (other, _)| one.cmp(other));
        failed.sort_by(|(one, _), (other, _)| one.cmp(other));
        Ok(Replies { replies, failed })
    }

    /// Runs a function on a node without waiting for it. The result is discarded. If the function does not
    /// exist or panics, that node logs it.
    ///
    /// # Errors
    /// An error means that nothing was sent. Even without an error, the cast is lost if the connection or the
    /// node fails.
    pub fn cast(
        &self,
        node: &str,
        function: &str,
        argument: &(impl Serialize + ?Sized),
    ) -> Result<(), Error> {
        self.send_message(node, &Message::Cast { function, argument: &encode(argument)? })
    }

    /// Pings a node and returns the round-trip time.
    ///
    /// # Errors
    /// `NoNode`, `NoConnection`, `Timeout`, `ConnectionLost`.
    pub async fn ping(&self, node: &str, limit: Duration) -> Result<Duration, Error> {
        let began = tokio::time::Instant::now();
        self.send_request(node, &Request::Ping, deadline::left(limit)).await?;
        Ok(began.elapsed())
    }

    /// Simulates a network partition between this node and `nodes`. After three seconds, each side sees the
    /// other as `silent`. For tests.
    pub fn disconnect(&self, nodes: &[&str]) {
        if let Some(network) = &self.0.network {
            network.cut_off(nodes);
        }
    }

    /// Undoes [`disconnect`](Self::disconnect) for all nodes.
    pub fn reconnect(&self) {
        self.disconnect(&[]);
    }

    async fn call_bytes(
        &self,
        node: &str,
        function: &str,
        argument: &[u8],
        limit: Duration,
    ) -> Result<Vec<u8>, Error> {
        let request = Request::Call { function, left_ms: millis(limit), argument };
        match self.send_request(node, &request, limit).await? {
            Reply::Value(value) => Ok(value),
            Reply::Refused(RemoteError::Unknown) => {
                Err(Error::NoFunction { node: node.to_owned(), function: function.to_owned() })
            }
            other => Err(reply_to_error(other, node, function, limit)),
        }
    }

    pub(crate) async fn send_request(
        &self,
        node: &str,
        request: &Request<'_>,
        within: Duration,
    ) -> Result<Reply, Error> {
        let request = encode_envelope(request);
        let reply = if node == self.0.name {
            let late = |_| Error::Timeout { node: node.to_owned(), within };
            tokio::time::timeout(within, self.answer(&request)).await.map_err(late)?
        } else {
            match &self.0.network {
                Some(network) => network.request(node, request, within).await?,
                None => return Err(self.no_node_error(node)),
            }
        };
        Ok(decode_envelope(&reply).unwrap_or(Reply::Refused(RemoteError::Older)))
    }

    pub(crate) fn send_message(&self, node: &str, message: &Message<'_>) -> Result<(), Error> {
        let message = encode_envelope(message);
        if node == self.0.name {
            self.receive(&self.0.name, &message);
            return Ok(());
        }
        match &self.0.network {
            Some(network) => network.send(node, message),
            None => Err(self.no_node_error(node)),
        }
    }

    fn no_node_error(&self, node: &str) -> Error {
        let nodes: Vec<String> = self.nodes().into_iter().map(|node| node.name).collect();
        Error::NoNode { node: node.to_owned(), nodes: nodes.join(", ") }
    }
}

pub(crate) fn result<R: DeserializeOwned>(reply: &[u8], node: &str, name: &str) -> Result<R, Error> {
    decode(reply)
        .map_err(|cause| Error::Mismatch { what: format!("the reply from `{name}` on node `{node}`"), cause })
}

/// Converts a reply that the caller does not handle itself into an error.
pub(crate) fn reply_to_error(reply: Reply, node: &str, name: &str, within: Duration) -> Error {
    let (node, name) = (node.to_owned(), name.to_owned());
    let mismatch = |what: String, cause: String| Error::Mismatch { what, cause };
    match reply {
        Reply::Refused(RemoteError::Argument(cause)) => {
            mismatch(format!("the request to `{name}` on node `{node}`"), cause)
        }
        Reply::Refused(RemoteError::Result(cause)) => {
            mismatch(format!("the reply from `{name}` on node `{node}`"), cause)
        }
        Reply::Refused(RemoteError::Busy) => Error::Busy { to: name },
        Reply::Refused(RemoteError::Late) => Error::Timeout { node, within },
        Reply::Refused(RemoteError::Exit(reason)) => Error::Exit { node, name, reason: reason.into() },
        Reply::Refused(RemoteError::Unknown) => Error::NoServer { node, server: name },
        Reply::Pong
        | Reply::Value(_)
        | Reply::Ended(_)
        | Reply::Members { .. }
        | Reply::Refused(RemoteError::Older) => mismatch(
            format!("the request to node `{node}`"),
            "that node's version of Mnemon does not support it".to_owned(),
        ),
    }
}
