//! A server on another node, called as one on this node is.

use std::fmt;
use std::marker::PhantomData;
use std::time::Duration;

use mnemon_otp::{
    CALL_LIMIT, Error as OtpError, ExitReason, GenServer, Me, Message as Received, Pid, Ref, SpawnOptions,
};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::begun::begun;
use crate::calling::{refused, result};
use crate::cluster::Cluster;
use crate::deadline::{self, millis};
use crate::error::Error;
use crate::wire::{Message, RemoteError, Reply, Request, encode};

/// No request waits longer; who watches for longer asks again.
const WATCH_LIMIT: Duration = Duration::from_secs(30 * 24 * 3_600);

/// The server that has a name on a node: Erlang's `{Name, Node}`. Clones are the same.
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
    /// The server of this name on a node, which may be this one. That there is one is only known when it is called.
    #[must_use]
    pub fn server<S>(&self, node: impl Into<String>, name: impl Into<String>) -> RemoteServer<S> {
        RemoteServer { cluster: self.clone(), node: node.into(), name: name.into(), server: PhantomData }
    }
}

impl<S> RemoteServer<S>
where
    S: GenServer<Call: Serialize, Cast: Serialize, Reply: DeserializeOwned>,
{
    /// Asks, and waits up to [`CALL_LIMIT`] for the answer.
    ///
    /// # Errors
    /// [`Error::is_outcome_unknown`] tells those after which the server may have got the call.
    pub async fn call(&self, call: &S::Call) -> Result<S::Reply, Error> {
        self.call_within(call, CALL_LIMIT).await
    }

    /// As [`call`](Self::call), with another limit.
    ///
    /// # Errors
    /// As of `call`.
    pub async fn call_within(&self, call: &S::Call, limit: Duration) -> Result<S::Reply, Error> {
        let (limit, call) = (deadline::left(limit), encode(call)?);
        let request = Request::CallServer { server: &self.name, left_ms: millis(limit), call: &call };
        match self.cluster.ask(&self.node, &request, limit).await? {
            Reply::Value(value) => result(&value, &self.node, &self.name),
            other => Err(refused(other, &self.node, &self.name, limit)),
        }
    }

    /// Tells, without an answer, and without waiting. Casts and calls from one node to a server arrive in the order in which they were made.
    ///
    /// # Errors
    /// Nothing was sent. Without an error, it may still be lost with the connection or the server.
    pub fn cast(&self, cast: &S::Cast) -> Result<(), Error> {
        self.cluster.tell(&self.node, &Message::CastServer { server: &self.name, cast: &encode(cast)? })
    }
}

impl<S: 'static> RemoteServer<S> {
    /// The node.
    #[must_use]
    pub fn node(&self) -> &str {
        &self.node
    }

    /// The server's name there.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Waits until the server ends, and gives the reason: `noproc` where none has the name, `noconnection` when its node cannot be reached
    /// any more.
    pub async fn watch(&self) -> ExitReason {
        loop {
            let request = Request::Watch { server: &self.name };
            match self.cluster.ask(&self.node, &request, WATCH_LIMIT).await {
                Ok(Reply::Ended(reason)) => return reason.into(),
                Ok(Reply::Refused(RemoteError::Unknown)) => return ExitReason::NoProcess,
                Err(Error::Timeout { .. }) => {}
                Ok(_) | Err(_) => return ExitReason::NoConnection,
            }
        }
    }

    /// Asks it to end with `reason`, as `exit/2` does. Whether there is one is not told.
    ///
    /// # Errors
    /// Nothing was sent.
    pub fn exit(&self, reason: &ExitReason) -> Result<(), Error> {
        self.cluster.tell(&self.node, &Message::Exit { server: &self.name, reason: reason.into() })
    }

    /// Has `me` receive one [`Message::Down`](Received::Down) when the server ends, with the reason that [`watch`](Self::watch) gives.
    ///
    /// # Errors
    /// [`mnemon_otp::Error::TooManyProcesses`]: a process of this node stands for the server.
    pub fn monitor(&self, me: &Me) -> Result<Ref, OtpError> {
        let watcher = me.pid();
        let this = self.clone();
        let proxy =
            me.spawn_with(SpawnOptions::new().module("distribution::Monitor").monitor(), |mut proxy| {
                proxy.monitor(watcher);
                let end = begun(async move { this.watch().await });
                async move {
                    tokio::select! {
                        reason = end => reason,
                        // The watcher has ended: there is no one to tell.
                        _ = proxy.receive() => ExitReason::Normal,
                    }
                }
            })?;
        Ok(proxy.monitor.expect("it was asked for"))
    }

    /// Links `me` and the server: when one ends, the other gets an exit signal with the reason, and with `noconnection` when their nodes lose
    /// each other. Gives the process of this node that stands for the server: [`Me::unlink`] ends the link.
    ///
    /// # Errors
    /// [`mnemon_otp::Error::TooManyProcesses`].
    pub fn link(&self, me: &Me) -> Result<Pid, OtpError> {
        let this = self.clone();
        let proxy = me.spawn_with(SpawnOptions::new().module("distribution::Link").link(), |mut proxy| {
            proxy.trap_exit(true);
            let watched = this.clone();
            let end = begun(async move { watched.watch().await });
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
                            // The other side hears of the lost connection by itself.
                            tracing::debug!(%error, "an exit signal was not sent");
                        }
                        reason
                    }
                }
            }
        })?;
        Ok(proxy.pid)
    }
}
