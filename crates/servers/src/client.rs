//! Sends a call to its key's owner, and retries it on other nodes until its deadline.

use std::collections::BTreeSet;
use std::time::Duration;

use mnemon::Term;
use mnemon::cluster::{self, RemoteServer};
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout_at};

use crate::host::{Call, Responder};
use crate::service::Service;
use crate::tree::Dispatcher;
use crate::wire::{Origin, Request, Response};
use crate::{Error, routing};

const FIRST_PAUSE: Duration = Duration::from_millis(5);
const LONGEST_PAUSE: Duration = Duration::from_millis(200);
/// The number of nodes that may vanish while they have one call. The call may be what ends their processes.
const LOST_NODES_MAX: usize = 2;

/// The key hash and number of each unfinished call of a session.
#[derive(Default)]
pub(crate) struct InFlight(Mutex<BTreeSet<(u64, u64)>>);

/// An entry of [`InFlight`], which is removed on drop.
struct Ticket<'a> {
    service: &'a Service,
    hash: u64,
    number: u64,
}

impl<'a> Ticket<'a> {
    fn new(service: &'a Service, hash: u64) -> Self {
        // The number is drawn under the lock, so that no later call can miss this one.
        let mut calls = service.in_flight.0.lock();
        let number = service.next_number(0);
        calls.insert((hash, number));
        Self { service, hash, number }
    }

    fn origin(&self) -> Origin {
        let Self { service, hash, number } = *self;
        let oldest =
            service.in_flight.0.lock().range((hash, 0)..).next().map_or(number, |(_, oldest)| *oldest);
        Origin::Session { name: service.session.clone(), number, oldest }
    }
}

impl Drop for Ticket<'_> {
    fn drop(&mut self) {
        self.service.in_flight.0.lock().remove(&(self.hash, self.number));
    }
}

pub(crate) async fn call(
    service: &Service,
    key: Term,
    message: Term,
    id: Option<&str>,
) -> Result<Term, Error> {
    let (hash, deadline) = (routing::hash(service, &key), Instant::now() + service.settings.call_timeout);
    let new_try = || {
        let (origin, ticket) = match id {
            Some(id) => (Origin::Keyed(id.to_owned()), None),
            None => {
                let ticket = Ticket::new(service, hash);
                (ticket.origin(), Some(ticket))
            }
        };
        (Request { key: key.clone(), message: message.clone(), origin, sent_ms: service.now_ms() }, ticket)
    };
    // A try that may have taken effect is repeated unchanged. Any other releases its ticket, so that the replies to later
    // calls can be discarded.
    let mut in_doubt = None;
    let servers = || service.name.clone();
    let (mut tried, mut pause) = (Vec::<String>::new(), FIRST_PAUSE);
    let mut lost_nodes = 0;
    let mut cause = "no reachable node runs them".to_owned();
    let error = loop {
        let untried =
            routing::members(service).into_iter().filter(|of| tried.iter().all(|node| node != of.node()));
        if let Some(member) = untried.max_by_key(|member| routing::rank(member.node(), hash)) {
            let was_in_doubt = in_doubt.is_some();
            let (request, ticket) = in_doubt.take().unwrap_or_else(new_try);
            let response = ask(service, &member, &request, deadline).await.unwrap_or_else(|lost| {
                lost_nodes += 1;
                Response::Unknown(lost.to_string())
            });
            in_doubt =
                (was_in_doubt || matches!(response, Response::Unknown(_))).then_some((request, ticket));
            match response {
                Response::Reply(reply) => return Ok(reply),
                Response::Failed(cause) => break Error::Failed { servers: servers(), cause },
                Response::Panicked(cause) => break Error::Panicked { servers: servers(), cause },
                Response::MailboxFull => break Error::MailboxFull { servers: servers() },
                Response::KeyReused => return Err(Error::KeyReused { servers: servers() }),
                Response::Blocked(obstacle) => cause = obstacle,
                Response::Refused(obstacle) | Response::Unknown(obstacle) => {
                    cause = format!("{obstacle} (node {})", member.node());
                    tried.push(member.node().to_owned());
                    if lost_nodes >= LOST_NODES_MAX {
                        break Error::Unavailable { servers: servers(), cause };
                    }
                    if Instant::now() < deadline {
                        continue;
                    }
                }
            }
        }
        // A try just before the deadline could only make the outcome unknown.
        if Instant::now() + 2 * pause >= deadline {
            break Error::Unavailable { servers: servers(), cause };
        }
        sleep(pause).await;
        tried.clear();
        pause = LONGEST_PAUSE.min(2 * pause);
    };
    let may_have_effect = in_doubt.is_some();
    Err(match error {
        // An earlier try may still commit, whatever the last one has reported.
        Error::Unavailable { servers, cause } if may_have_effect => Error::OutcomeUnknown { servers, cause },
        other if may_have_effect => Error::OutcomeUnknown { servers: servers(), cause: other.to_string() },
        other => other,
    })
}

/// Fails if the node may have received the call, but has not responded.
async fn ask(
    service: &Service,
    member: &RemoteServer<Dispatcher>,
    request: &Request,
    deadline: Instant,
) -> Result<Response, cluster::Error> {
    let host = service.host.lock().upgrade().filter(|_| member.node() == service.node.name());
    if let Some(host) = host {
        let (respond, response) = oneshot::channel();
        host.enqueue_call(Call { request: request.clone(), responder: Responder::Local(respond).into() });
        let response = timeout_at(deadline, response).await.ok().and_then(Result::ok);
        return Ok(response.unwrap_or_else(|| Response::Unknown("the server has not replied".to_owned())));
    }
    match member.call_within(request, deadline.saturating_duration_since(Instant::now())).await {
        Err(error @ (cluster::Error::TooLarge { .. } | cluster::Error::Unserializable(_))) => {
            Ok(Response::Failed(error.to_string()))
        }
        Err(error) if error.is_retryable() => Ok(Response::Refused(error.to_string())),
        Err(error) if is_reachable(service, member.node()) => Ok(Response::Unknown(error.to_string())),
        other => other,
    }
}

fn is_reachable(service: &Service, node: &str) -> bool {
    service.node.cluster().nodes().iter().any(|status| status.name == node && status.down.is_none())
}
