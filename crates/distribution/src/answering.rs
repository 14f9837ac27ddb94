//! The server side of requests from other nodes.

use std::sync::Arc;
use std::time::Duration;

use mnemon_otp::{Pid, System};
use tokio::time::Instant;

use crate::cluster::Cluster;
use crate::deadline::millis;
use crate::exposed::Exposed;
use crate::functions::{Work, run};
use crate::network::BoxFuture;
use crate::start_eagerly::start_eagerly;
use crate::wire::{Message, RemoteError, Reply, Request, decode_envelope, encode_envelope};

/// The timeout for a cast, that is, a function call whose caller does not wait for the result.
const CAST_TIMEOUT: Duration = Duration::from_secs(24 * 3_600);

impl Cluster {
    /// Handles a request from another node. A call to a server is in the server's mailbox when this returns,
    /// so requests and messages from one node keep their order.
    #[doc(hidden)]
    pub fn answer(&self, request: &[u8]) -> BoxFuture<Vec<u8>> {
        let reply = match decode_envelope(request) {
            Some(request) => self.reply(request),
            None => Err(RemoteError::Older),
        };
        match reply {
            Ok(reply) => {
                Box::pin(async move { encode_envelope(&reply.await.unwrap_or_else(Reply::Refused)) })
            }
            Err(refusal) => Box::pin(std::future::ready(encode_envelope(&Reply::Refused(refusal)))),
        }
    }

    fn reply(&self, request: Request<'_>) -> Result<BoxFuture<Result<Reply, RemoteError>>, RemoteError> {
        let system = self.0.system.clone();
        Ok(match request {
            Request::Ping => Box::pin(std::future::ready(Ok(Reply::Pong))),
            Request::Call { function, left_ms, argument } => {
                let work = self.prepare_call(function, argument)?;
                let until = Instant::now() + Duration::from_millis(left_ms.min(millis(CAST_TIMEOUT)));
                Box::pin(async move { run(&system, work, until).await.map(Reply::Value) })
            }
            Request::CallServer { server, left_ms, call } => {
                let (exposed, server) = self.resolve_server(server)?;
                let within = Duration::from_millis(left_ms);
                let call = start_eagerly(exposed.call(&system, server, call, within)?);
                Box::pin(async move { call.await.map(Reply::Value) })
            }
            Request::Watch { server } => {
                let end = system.watch(self.resolve_pid(server).ok_or(RemoteError::Unknown)?);
                Box::pin(async move { Ok(Reply::Ended((&end.await).into())) })
            }
            Request::Members => {
                let (last, members) = self.0.groups.own();
                Box::pin(std::future::ready(Ok(Reply::Members { last, members })))
            }
        })
    }

    /// Handles a message from another node.
    #[doc(hidden)]
    pub fn receive(&self, from: &str, message: &[u8]) {
        let system = &self.0.system;
        let refused = match decode_envelope(message) {
            Some(Message::Cast { function, argument }) => match self.prepare_call(function, argument) {
                Ok(work) => {
                    let (from, function) = (from.to_owned(), function.to_owned());
                    run_cast(system.clone(), work, from, function);
                    return;
                }
                Err(refusal) => Some((function, refusal)),
            },
            Some(Message::CastServer { server, cast }) => {
                let taken =
                    self.resolve_server(server).and_then(|(exposed, pid)| exposed.cast(system, pid, cast));
                taken.err().map(|refusal| (server, refusal))
            }
            Some(Message::Exit { server, reason }) => {
                if let Some(pid) = self.resolve_pid(server) {
                    system.exit(pid, reason.into());
                }
                None
            }
            Some(Message::Group { last, change }) => {
                self.apply_announcement(from, last, change.as_ref());
                None
            }
            None => Some(("unknown (the message is from a newer version)", RemoteError::Older)),
        };
        if let Some((to, refusal)) = refused {
            tracing::warn!(from, to, ?refusal, "a cast from another node was dropped");
        }
    }

    /// Resolves `server` as a local name, or as the pid of a group member.
    fn resolve_pid(&self, server: &str) -> Option<Pid> {
        let member = || server.parse().ok().filter(|pid| self.0.groups.server(*pid).is_some());
        self.0.system.whereis(server).or_else(member)
    }

    /// Looks up a server that other nodes may call, and its pid.
    fn resolve_server(&self, server: &str) -> Result<(Arc<dyn Exposed>, Pid), RemoteError> {
        let pid = self.resolve_pid(server).ok_or(RemoteError::Unknown)?;
        let exposed = self.0.servers.read().get(server).cloned();
        Ok((exposed.or_else(|| self.0.groups.server(pid)).ok_or(RemoteError::Unknown)?, pid))
    }

    fn prepare_call(&self, function: &str, argument: &[u8]) -> Result<Work, RemoteError> {
        let function = self.0.functions.read().get(function).cloned().ok_or(RemoteError::Unknown)?;
        function(argument)
    }
}

fn run_cast(system: System, work: Work, from: String, function: String) {
    tokio::spawn(async move {
        if let Err(refusal) = run(&system, work, Instant::now() + CAST_TIMEOUT).await {
            tracing::warn!(
                from,
                function,
                ?refusal,
                "a function that another node started with a cast failed"
            );
        }
    });
}
