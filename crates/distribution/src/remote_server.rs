//! A handle for calling a server on another node in the same way as a local server.

use std::fmt;
use std::marker::PhantomData;
use std::time::Duration;

use mnemon_otp::{
    CALL_LIMIT, Error as OtpError, ExitReason, GenServer, Me, Message as Received, Pid, Ref, SpawnOptions,
};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::calling::{reply_to_error, result};
use crate::cluster::Cluster;
use crate::deadline::{self, millis};
use crate::error::Error;
use crate::start_eagerly::start_eagerly;
use crate::wire::{Message, RemoteError, Reply, Request, encode};

/// The timeout of one watch request. The request is sent again if the server is still running by then.
const WATCH_TIMEOUT: Duration = Duration::from_secs(30 * 24 * 3_600);

/// A handle to a named server on a node, like Erlang's `{Name, Node}`. Clones refer to the same server.
pub struct RemoteServer<S> {
    cluster: Cluster,
    node: String,
    name: String,
    server: PhantomData<fn() -> S>,
}

impl<S> Clone for RemoteServer<S> {
    fn clone(&self) -> Self {
        Self {
            cluster: self.cluster.clone(),
            node: self.node.clone(),
            name: self.name.clone(),
            server: PhantomData,
        }
    }
}

impl<S> fmt::Debug for RemoteServer<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "RemoteServer({} on {})", self.name, self.node)
    }
}

impl Cluster {
    /// Returns a handle to the server `name` on `node`, which may be this node. Whether the server exists is
    /// checked only when it is called.
    #[must_use]
    pub fn server<S>(&self, node: impl Into<String>, name: impl Into<String>) -> RemoteServer<S> {
        RemoteServer { cluster: self.clone(), node: node.into(), name: name.into(), server: PhantomData }
    }
}

impl<S> RemoteServer<S>
where
    S: GenServer<Call: Serialize, Cast: Serialize, Reply: DeserializeOwned>,
{
    /// Sends a request and waits up to [`CALL_LIMIT`] for the reply.
    ///
    /// # Errors
    /// Use [`Error::is_outcome_unknown`] to check whether the server may have received the call.
    pub async fn call(&self, call: &S::Call) -> Result<S::Reply, Error> {
        self.call_within(call, CALL_LIMIT).await
    }

    /// Like [`call`](Self::call), with an explicit timeout.
    ///
    /// # Errors
    /// The same as for `call`.
    pub async fn call_within(&self, call: &S::Call, limit: Duration) -> Result<S::Reply, Error> {
        let (limit, call) = (deadline::left(limit), encode(call)?);
        let request = Request::CallServer { server: &self.name, left_ms: millis(limit), call: &call };
        match self.cluster.send_request(&self.node, &request, limit).await? {
            Reply::Value(value) => result(&value, &self.node, &self.name),
            other => Err(reply_to_error(other, &self.node, &self.name, limit)),
        }
    }

    /// Sends a request that has no reply, without waiting. Casts and calls from one node to a server arrive
    /// in the order they were sent.
    ///
    /// # Errors
    /// An error means that nothing was sent. Even without an error, the cast is lost if the connection or the
    /// server fails.
    pub fn cast(&self, cast: &S::Cast) -> Result<(), Error> {
        self.cluster
            .send_message(&self.node, &Message::CastServer { server: &self.name, cast: &encode(cast)? })
    }
}

impl<S: 'static> RemoteServer<S> {
    /// The node.
    #[must_use]
    pub fn node(&self) -> &str {
        &self.node
    }

    /// The server's name on its node.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Waits for the server to exit and returns the reason. Returns `noproc` if no server has the name, and
    /// `noconnection` if the node becomes unreachable.
    pub async fn watch(&self) -> ExitReason {
        loop {
            let request = Request::Watch { server: &self.name };
            match self.cluster.send_request(&self.node, &request, WATCH_TIMEOUT).await {
                Ok(Reply::Ended(reason)) => return reason.into(),
                Ok(Reply::Refused(RemoteError::Unknown)) => return ExitReason::NoProcess,
                Err(Error::Timeout { .. }) => {}
                Ok(_) | Err(_) => return ExitReason::NoConnection,
            }
        }
    }

    /// Sends the server an exit signal with `reason`, like `exit/2`. Does not report whether the server
    /// exists.
    ///
    /// # Errors
    /// An error means that nothing was sent.
    pub fn exit(&self, reason: &ExitReason) -> Result<(), Error> {
        self.cluster.send_message(&self.node, &Message::Exit { server: &self.name, reason: reason.into() })
    }

    /// Monitors the server: `me` receives one [`Message::Down`](Received::Down) when it exits, with the
    /// reason that [`watch`](Self::watch) returns.
    ///
    /// # Errors
    /// [`mnemon_otp::Error::TooManyProcesses`], because the monitor needs a local proxy process.
    pub fn monitor(&self, me: &Me) -> Result<Ref, OtpError> {
        let watcher = me.pid();
        let this = self.clone();
        let proxy =
            me.spawn_with(SpawnOptions::new().module("distribution::Monitor").monitor(), |mut proxy| {
                proxy.monitor(watcher);
                let end = start_eagerly(async move { this.watch().await });
                async move {
                    tokio::select! {
                        reason = end => reason,
                        // The monitoring process has exited, so no notification is needed.
                        _ = proxy.receive() => ExitReason::Normal,
                    }
                }
            })?;
        Ok(proxy.monitor.expect("the proxy was spawned with a monitor"))
    }

    /// Links `me` and the server. When either exits, the other receives an exit signal with the reason, or
    /// with `noconnection` if their nodes disconnect. Returns the pid of the server's local proxy; pass it to
    /// [`Me::unlink`] to remove the link.
    ///
    /// # Errors
    /// [`mnemon_otp::Error::TooManyProcesses`].
    pub fn link(&self, me: &Me) -> Result<Pid, OtpError> {
        let this = self.clone();
        let proxy = me.spawn_with(SpawnOptions::new().module("distribution::Link").link(), |mut proxy| {
            proxy.trap_exit(true);
            let watched = this.clone();
            let end = start_eagerly(async move { watched.watch().await });
            async move {
                let ended = async {
                    loop {
                        if let Received::Exit { reason, .. } = proxy.receive().await {
                            return reason;
                        }
                    }
                };
                tokio::select! {
                    reason = end => reason,
                    reason = ended => {
                        if let Err(error) = this.exit(&reason) {
                            // No retry is needed: the other node detects the lost connection by itself.
                            tracing::debug!(%error, "cannot send an exit signal to a linked server on another node");
                        }
                        reason
                    }
                }
            }
        })?;
        Ok(proxy.pid)
    }
}
