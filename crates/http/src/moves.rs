//! Actions that move rows between nodes: adding or moving a table's copy, and removing a node.
//!
//! Invariants: an action continues if its client disconnects. Its start and its result are written to the
//! audit log.

use std::sync::Arc;
use std::time::Duration;

use axum::Extension;
use axum::body::Bytes;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};

use crate::access::Caller;
use crate::api::{ActionState, AuditEntry, ErrorCode, Failure, Leave, NewCopy};
use crate::backups::{bad_body, parsed};
use crate::console::ConnectionOrigin;
use crate::monitored_node::MonitoredNode;
use crate::peers;
use crate::route::{Shared, json};

/// How long this node may take to learn that the removed node has left.
const REMOVAL_WITHIN: Duration = Duration::from_secs(1);
/// The argument of the query `leave?` that stands for [`Leave::accept_data_loss`].
const ACCEPTS_LOSS: &str = "accept-data-loss";

/// `POST /api/v1/tables/NAME/copies`
pub(crate) async fn copy(
    State(shared): State<Shared>,
    Extension(via): Extension<ConnectionOrigin>,
    Extension(caller): Extension<Caller>,
    Path(table): Path<String>,
    body: Bytes,
) -> Response {
    if let Err(refused) = via.check_console(shared.node.is_protected()) {
        return refused.into_response();
    }
    let NewCopy { to, from } = match parsed(&body) {
        Ok(wanted) => wanted,
        Err(cause) => return bad_body(&cause),
    };
    let (verb, what) = match &from {
        Some(from) => ("MOVE", format!("move the copy of {table} from {from} to {to}")),
        None => ("ADD", format!("add a copy of {table} on {to}")),
    };
    let words = ["T.COPY".to_owned(), verb.to_owned(), table].into_iter().chain(from).chain([to]).collect();
    let work = shared.node.command(&caller, 0, words);
    run(shared, via, caller, what, async { work.await.map(drop) }).await
}

/// `POST /api/v1/nodes/NAME/remove`
pub(crate) async fn remove_node(
    State(shared): State<Shared>,
    Extension(via): Extension<ConnectionOrigin>,
    Extension(caller): Extension<Caller>,
    Path(name): Path<String>,
    body: Bytes,
) -> Response {
    let query = match parsed(&body) {
        Ok(Leave { accept_data_loss }) => {
            if accept_data_loss {
                ACCEPTS_LOSS
            } else {
                ""
            }
        }
        Err(cause) => return bad_body(&cause),
    };
    let (node, what) = (shared.node.clone(), format!("remove {name}"));
    let work = async move {
        loop {
            match peers::ask(node.clone(), &name, format!("leave?{query}")).await {
                // The node is still moving its tables. It has already waited before replying, so retry
                // without a delay.
                Err(failure) if failure.code() == Some(ErrorCode::Moving) => {}
                // The links of a node that has left may close before it answers.
                Err(failure) if failure.code() == Some(ErrorCode::Unreachable) => {
                    tokio::time::sleep(REMOVAL_WITHIN).await;
                    return if peers::names(&*node).contains(&name) { Err(failure) } else { Ok(()) };
                }
                answer => return answer.map(drop),
            }
        }
    };
    run(shared, via, caller, what, work).await
}

/// Handles the query `leave?`, which asks this node to leave the cluster. The node continues to leave even if
/// the link to the requesting node closes.
pub(crate) async fn answer_leave(node: Arc<dyn MonitoredNode>, query: &str) -> Result<String, Failure> {
    tokio::spawn(node.leave(Leave { accept_data_loss: query == ACCEPTS_LOSS }))
        .await
        .unwrap_or_else(|_| Err(interrupted()))
        .map(|()| "{}".to_owned())
}

fn interrupted() -> Failure {
    let message =
        "the action was interrupted; check its progress on the Overview page, then retry".to_owned();
    Failure::new(ErrorCode::Internal, message)
}

/// Runs an action. Responds with 202 if it does not finish in time.
async fn run(
    shared: Shared,
    via: ConnectionOrigin,
    caller: Caller,
    what: String,
    work: impl Future<Output = Result<(), Failure>> + Send + 'static,
) -> Response {
    let Shared { node, audit, mut stopped, answer_within, .. } = shared;
    let running = tokio::spawn(async move {
        let entry = |result: &str| AuditEntry {
            time_ms: node.catalog().now_ms(),
            user: caller.user.clone(),
            address: via.from.to_string(),
            what: what.clone(),
            result: result.to_owned(),
            ..AuditEntry::default()
        };
        audit.record(entry("started")).await;
        // Send the audit entry to the other nodes now. If this node is the one being removed, it cannot do so
        // later.
        audit.share(&node).await;
        let result = tokio::select! {
            biased;
            result = work => result,
            _ = stopped.wait_for(|is_stopped| *is_stopped) => Err(interrupted()),
        };
        audit.record(entry(result.as_ref().map_or_else(|failure| failure.error.as_str(), |()| "ok"))).await;
        result
    });
    let Ok(ended) = tokio::time::timeout(answer_within / 2, running).await else {
        return json(StatusCode::ACCEPTED, &ActionState { ended: false });
    };
    match ended.unwrap_or_else(|_| Err(interrupted())) {
        Ok(()) => json(StatusCode::OK, &ActionState { ended: true }),
        Err(failure) => peers::respond(Err(failure)),
    }
}
