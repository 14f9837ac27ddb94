//! Requests to other nodes, from the side that asks.

use std::time::Duration;

use tokio::time::{Instant, timeout_at};

use crate::calls::Calls;
use crate::connection::Connection;
use crate::dialling::dial;
use crate::endpoint::{Endpoint, Next};
use crate::error::ClusterError;
use crate::frame::{Kind, LONGEST_BODY};
use crate::handler::Class;
use crate::hello::Purpose;
use crate::identity::{NodeId, Peer};
use crate::links::Links;
use crate::queue::Queue;

/// Requests from this length on go over the bulk connection.
const LARGE_REQUEST: usize = 64 << 10;

impl Links {
    /// Asks `to` and waits for its reply, for at most `within`.
    ///
    /// # Errors
    /// `Unknown`, `TooLarge`, `Busy`: the request was not sent. What keeps the node from being dialled, such as `Unreachable` or
    /// `WrongSecret`: neither. `TimedOut`, `Closed`, `NoReply`: it may have been carried out.
    pub async fn call(
        &self,
        to: NodeId,
        request: Vec<u8>,
        within: Duration,
    ) -> Result<Vec<u8>, ClusterError> {
        let class = if request.len() < LARGE_REQUEST { Class::Consensus } else { Class::Bulk };
        self.call_on(to, class, request, within).await
    }

    /// The same over the connection of a class: it keeps its place among the messages of that one.
    ///
    /// # Errors
    /// As of [`call`](Self::call).
    pub async fn call_on(
        &self,
        to: NodeId,
        class: Class,
        request: Vec<u8>,
        within: Duration,
    ) -> Result<Vec<u8>, ClusterError> {
        check_length(&request)?;
        let link = self.0.local.known.read().get(&to).map(|known| known.link(class).clone());
        let link = link.ok_or(ClusterError::Unknown { node: to })?;
        let name = || format!("node {to}");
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

    /// Asks the node at `address`, host and port, over a connection of its own: for joining, when nothing else is known.
    ///
    /// # Errors
    /// As [`Links::call`]; `Itself` if the address leads back to this node.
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

        let (queue, calls) = (Queue::new(LONGEST_BODY), Calls::default());
        let call = calls.begin();
        queue.push(Kind::Request(call.number), request);
        let connection = Connection::new(&met, &queue, &local.terms);
        let endpoint = Asking { calls: &calls, address };
        let reply = tokio::select! {
            reply = call.reply(to, until.saturating_duration_since(Instant::now())) => reply?,
            _ = connection.carry(stream, &endpoint) => return Err(ClusterError::Closed { to: to() }),
        };
        Ok((met.peer, reply))
    }
}

fn check_length(request: &[u8]) -> Result<(), ClusterError> {
    if request.len() <= LONGEST_BODY {
        return Ok(());
    }
    Err(ClusterError::TooLarge { what: "a request", bytes: request.len(), limit: LONGEST_BODY })
}

/// The dialler's end of a connection for one request.
struct Asking<'a> {
    calls: &'a Calls,
    address: &'a str,
}

impl Endpoint for Asking<'_> {
    fn receive(&self, kind: Kind, body: Vec<u8>) {
        self.calls.settle(kind, body, self.address);
    }

    fn next(&self, _: u32) -> Next {
        Next::Go
    }
}
