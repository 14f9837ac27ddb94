//! The client side of requests to other nodes.

use std::time::Duration;

use tokio::time::{Instant, timeout_at};

use crate::calls::Calls;
use crate::connection::Connection;
use crate::dialling::dial;
use crate::endpoint::{Endpoint, Next};
use crate::error::ClusterError;
use crate::frame::{Kind, MAX_BODY_BYTES};
use crate::handler::Class;
use crate::hello::Purpose;
use crate::identity::{NodeId, Peer};
use crate::links::Links;
use crate::queue::Queue;

/// Requests of at least this length use the bulk connection.
const LARGE_REQUEST: usize = 64 << 10;

impl Class {
    /// This class, or `Bulk` for a request that would delay others.
    #[must_use]
    pub fn unless_large(self, request: &[u8]) -> Self {
        if request.len() < LARGE_REQUEST { self } else { Self::Bulk }
    }
}

impl Links {
    /// Sends a request to `to` and waits up to `within` for the reply.
    ///
    /// # Errors
    /// The request was not sent after `Unknown`, `TooLarge`, `Busy`, or a dial error such as `Unreachable` or
    /// `WrongSecret`. It may have been executed after `TimedOut`, `Closed` or `NoReply`.
    pub async fn call(
        &self,
        to: NodeId,
        request: Vec<u8>,
        within: Duration,
    ) -> Result<Vec<u8>, ClusterError> {
        self.call_on(to, Class::Consensus.unless_large(&request), request, within).await
    }

    /// Sends a request on the connection of `class`, in order with that class's messages.
    ///
    /// # Errors
    /// As [`call`](Self::call).
    pub async fn call_on(
        &self,
        to: NodeId,
        class: Class,
        request: Vec<u8>,
        within: Duration,
    ) -> Result<Vec<u8>, ClusterError> {
        check_length(&request)?;
        let local = &self.0.local;
        let link = local.known.read().get(&to).map(|known| known.link(class).clone());
        let link = link.ok_or(ClusterError::Unknown { node: to })?;
        let name = || link.describe();
        let call = link.calls.begin();
        if !link.queue.push(Kind::Request(call.number), request) {
            let is_over = link.queue.is_closed();
            return Err(if is_over {
                ClusterError::Closed { to: name() }
            } else {
                ClusterError::Busy { to: name() }
            });
        }
        call.reply(name, within).await
    }

    /// Sends a request to `address` (host and port) on a dedicated connection. Used for joining, when only
    /// the address is known.
    ///
    /// # Errors
    /// As [`Links::call`], and `Itself` if the address belongs to this node.
    pub async fn call_address(
        &self,
        address: &str,
        request: Vec<u8>,
        within: Duration,
    ) -> Result<(Peer, Vec<u8>), ClusterError> {
        check_length(&request)?;
        let local = &self.0.local;
        let until = Instant::now() + within;
        let to = || format!("the node at {address}");
        let late = |_| ClusterError::TimedOut { to: to(), within };
        let (stream, met) =
            timeout_at(until, dial(local, address, None, Purpose::Call)).await.map_err(late)??;

        let (queue, calls) = (Queue::new(MAX_BODY_BYTES), Calls::default());
        let call = calls.begin();
        queue.push(Kind::Request(call.number), request);
        let connection = Connection::new(&met, &queue, &local.shared_state);
        let endpoint = SingleCallEndpoint { calls: &calls, address };
        let reply = tokio::select! {
            reply = call.reply(to, until.saturating_duration_since(Instant::now())) => reply?,
            _ = connection.run(stream, &endpoint) => return Err(ClusterError::Closed { to: to() }),
        };
        Ok((met.peer, reply))
    }
}

fn check_length(request: &[u8]) -> Result<(), ClusterError> {
    if request.len() <= MAX_BODY_BYTES {
        return Ok(());
    }
    Err(ClusterError::TooLarge { what: "a request", bytes: request.len(), limit: MAX_BODY_BYTES })
}

/// The dialler's end of a connection for one request.
struct SingleCallEndpoint<'a> {
    calls: &'a Calls,
    address: &'a str,
}

impl Endpoint for SingleCallEndpoint<'_> {
    fn receive(&self, kind: Kind, body: Vec<u8>) {
        self.calls.settle(kind, body, self.address);
    }

    fn next(&self, _: u32) -> Next {
        Next::Go
    }
}
