//! Cluster-wide singleton servers, which are started under a global name and can be found by it from every
//! node.

use std::fmt;
use std::marker::PhantomData;
use std::sync::Arc;
use std::time::Duration;

use mnemon_otp::{
    CALL_LIMIT, ChildSpec, Context, ExitReason, GenServer, Message as Received, ServerRef, SpawnOptions,
    Start,
};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::time::{Instant, timeout};

use crate::cluster::Cluster;
use crate::deadline;
use crate::error::Error;
use crate::names::{ClaimedName, local_name};
use crate::remote_server::RemoteServer;

/// The retry interval for a call whose server is unreachable.
const RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// A registered global name.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct GlobalName {
    /// The name.
    pub name: String,
    /// The node whose server holds the name.
    pub node: String,
}

/// A handle to the server that holds a global name, like Erlang's `{global, Name}`. The name is resolved on
/// each call. Clones refer to the same name.
pub struct GlobalServer<S> {
    cluster: Cluster,
    name: String,
    server: PhantomData<fn() -> S>,
}

impl<S> Clone for GlobalServer<S> {
    fn clone(&self) -> Self {
        Self { cluster: self.cluster.clone(), name: self.name.clone(), server: PhantomData }
    }
}

impl<S> fmt::Debug for GlobalServer<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "GlobalServer({})", self.name)
    }
}

impl Cluster {
    /// Returns a handle to the server with this global name, on any node. Whether the server exists is
    /// checked only when it is called.
    #[must_use]
    pub fn global<S>(&self, name: impl Into<String>) -> GlobalServer<S> {
        GlobalServer { cluster: self.clone(), name: name.into(), server: PhantomData }
    }

    /// Starts a server under a name that is unique in the cluster. The nodes agree on the name's holder
    /// before the server starts. The name is released when the server exits or its node is gone.
    ///
    /// # Errors
    /// `NameTaken`, `BadName`, `TooManyNames`, `NoQuorum`, or `NotStarted` if the server's `init` fails.
    pub async fn start_global<S>(&self, name: &str, start: Start<S>) -> Result<ServerRef<S>, Error>
    where
        S: GenServer<Call: DeserializeOwned, Cast: DeserializeOwned, Reply: Serialize>,
    {
        self.claim_name(name).await?.start(start, None).await
    }

    /// Returns a child specification for a singleton server, to be added to a supervisor on every node. The
    /// node that acquires the name starts the server. The others stand by, and one of them takes over when
    /// the name is released. `start` is called each time the server is started.
    ///
    /// The child has a [backoff](ChildSpec::backoff) from 100 ms to 10 s. Otherwise a server that cannot start for a moment
    /// would exhaust the restart limit of each node in turn.
    ///
    /// ```
    /// # use mnemon_distribution::Cluster;
    /// # use mnemon_otp::*;
    /// # struct Echo;
    /// # impl GenServer for Echo {
    /// #     type Args = (); type Call = u8; type Reply = u8; type Cast = (); type Continue = ();
    /// #     async fn init((): (), _: &mut Context) -> Init<Self> { Init::Ready(Self) }
    /// #     async fn handle_call(&mut self, call: u8, _: &ReplyTo<u8>, _: &mut Context) -> CallOutcome<Self> {
    /// #         CallOutcome::reply(call)
    /// #     }
    /// # }
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let system = System::new()?;
    /// # let cluster = Cluster::new("n1", &system);
    /// let child = cluster.global_child("echo", || Start::<Echo>::new(()));
    /// let _top = SupervisorSpec::new(Strategy::OneForOne).child(child).start(&system).await?;
    ///
    /// assert_eq!(cluster.global::<Echo>("echo").call(&7).await?, 7);
    /// # Ok(())
    /// # }
    /// ```
    pub fn global_child<S>(
        &self,
        name: impl Into<String>,
        start: impl Fn() -> Start<S> + Clone + Send + Sync + 'static,
    ) -> ChildSpec
    where
        S: GenServer<Call: DeserializeOwned, Cast: DeserializeOwned, Reply: Serialize>,
    {
        let (this, name): (_, Arc<str>) = (self.clone(), name.into().into());
        ChildSpec::new(name.clone(), move |me| {
            let (this, name, start) = (this.clone(), name.to_string(), start.clone());
            let options = SpawnOptions::new().module("distribution::GlobalChild").link();
            let child = me.spawn_with(options, |ctx| stand_by(ctx, this, name, start));
            async move { Ok(child?.pid) }
        })
        .backoff(Duration::from_millis(100), Duration::from_secs(10))
    }

    /// Returns the node whose server holds a global name, like Erlang's `global:whereis_name`.
    #[must_use]
    pub fn whereis(&self, name: &str) -> Option<String> {
        self.0.names.holder(name).map(|holder| holder.node)
    }

    /// Returns all registered global names in sorted order.
    #[must_use]
    pub fn global_names(&self) -> Vec<GlobalName> {
        let names = self.0.names.all().into_iter();
        names.map(|(name, holder)| GlobalName { name, node: holder.node }).collect()
    }
}

/// Waits to acquire the name, runs the server, and exits when the server does.
async fn stand_by<S>(
    mut ctx: Context,
    cluster: Cluster,
    name: String,
    start: impl Fn() -> Start<S> + Send,
) -> ExitReason
where
    S: GenServer<Call: DeserializeOwned, Cast: DeserializeOwned, Reply: Serialize>,
{
    ctx.trap_exit(true);
    let me = ctx.me();
    let taken: Result<ClaimedName, Error> = tokio::select! {
        taken = cluster.wait_for_name(&name) => taken,
        reason = exit_signal(&mut ctx) => return reason,
    };
    let started = match taken {
        Ok(taken) => taken.start(start(), Some(&me)).await,
        Err(cause) => Err(cause),
    };
    let server = match started {
        Ok(server) => server.pid(),
        Err(cause) => return ExitReason::error(cause.to_string()),
    };
    tracing::info!(name, "started a globally named server on this node");
    loop {
        if let Received::Exit { from, reason } = ctx.receive().await {
            if from == server {
                return reason;
            }
            ctx.exit(server, reason);
        }
    }
}

async fn exit_signal(ctx: &mut Context) -> ExitReason {
    loop {
        if let Received::Exit { reason, .. } = ctx.receive().await {
            return reason;
        }
    }
}

impl<S: 'static> GlobalServer<S> {
    /// The name.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the server that currently holds the name, for watching, monitoring or linking.
    ///
    /// # Errors
    /// `NoName` if no server holds the name.
    pub fn find(&self) -> Result<RemoteServer<S>, Error> {
        match self.cluster.whereis(&self.name) {
            Some(node) => Ok(self.cluster.server(node, local_name(&self.name))),
            None => Err(Error::NoName { name: self.name.clone() }),
        }
    }
}

impl<S> GlobalServer<S>
where
    S: GenServer<Call: Serialize, Cast: Serialize, Reply: DeserializeOwned>,
{
    /// Sends a request and waits up to [`CALL_LIMIT`] for the reply. Retries within that time while the name
    /// has no holder or its server is unreachable, because another node may be taking over.
    ///
    /// # Errors
    /// `NoName` if no server acquired the name in time. Use [`Error::is_outcome_unknown`] to check whether
    /// the server may have received the call.
    pub async fn call(&self, call: &S::Call) -> Result<S::Reply, Error> {
        self.call_within(call, CALL_LIMIT).await
    }

    /// Like [`call`](Self::call), with an explicit timeout.
    ///
    /// # Errors
    /// The same as for `call`.
    pub async fn call_within(&self, call: &S::Call, limit: Duration) -> Result<S::Reply, Error> {
        let until = Instant::now() + deadline::left(limit);
        loop {
            let changed = self.cluster.0.names.changed();
            let left = until.saturating_duration_since(Instant::now());
            let answer = match self.find() {
                Ok(server) => server.call_within(call, left).await,
                Err(cause) => Err(cause),
            };
            match answer {
                Err(cause) if cause.is_retryable() && Instant::now() + RETRY_INTERVAL < until => {
                    // Retry after a short delay even if the name table is unchanged: a name is claimed before
                    // its server starts, and the start itself sends no notification.
                    drop(timeout(RETRY_INTERVAL, changed).await);
                }
                done => return done,
            }
        }
    }

    /// Sends a request that has no reply, without waiting.
    ///
    /// # Errors
    /// An error means that nothing was sent. Even without an error, the cast is lost if the connection or the
    /// server fails.
    pub fn cast(&self, cast: &S::Cast) -> Result<(), Error> {
        self.find()?.cast(cast)
    }
}
