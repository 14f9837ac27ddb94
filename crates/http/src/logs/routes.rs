//! Handlers for log queries over HTTP and between nodes.

use std::sync::Arc;

use axum::Extension;
use axum::extract::{RawQuery, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};

use super::NodeLines;
use super::filter::{Filter, Query};
use super::merge::{Reply, merge};
use crate::access::Caller;
use crate::api::{ErrorCode, Failure, Logs, MissingNode};
use crate::monitored_node::MonitoredNode;
use crate::peers::{self, NodeReply};
use crate::route::{Shared, json};

/// Handles a query from the merging node. O(retained lines).
pub(crate) fn answer(node: &dyn MonitoredNode, question: &str) -> Result<String, Failure> {
    let Some(log) = node.logs() else {
        let message =
            "this node does not retain its log lines; the program that embeds it must configure a LogBuffer"
                .to_owned();
        return Err(Failure { error: "NOLOGS".to_owned(), message });
    };
    let filter: Filter = serde_json::from_str(question)
        .map_err(|cause| Failure::new(ErrorCode::BadQuery, cause.to_string()))?;
    // Serialising numbers, strings and lists cannot fail.
    Ok(serde_json::to_string(&log.find(&filter)).unwrap_or_default())
}

/// `GET /api/v1/logs`
pub(crate) async fn list(
    State(shared): State<Shared>,
    Extension(caller): Extension<Caller>,
    RawQuery(query): RawQuery,
) -> Response {
    if let Err(refused) = caller.rights(&*shared.node).check_reads_all("the log") {
        return refused.into_response();
    }
    let found = match Query::read(&query.unwrap_or_default()) {
        Ok(query) => collect(shared.node, query).await,
        Err(failure) => Err(failure),
    };
    match found {
        Ok(logs) => json(StatusCode::OK, &logs),
        Err(failure) if failure.code() == Some(ErrorCode::NoNode) => json(StatusCode::NOT_FOUND, &failure),
        Err(failure) => json(StatusCode::BAD_REQUEST, &failure),
    }
}

/// The last warnings and errors of all nodes.
pub(crate) async fn warnings(node: Arc<dyn MonitoredNode>, caller: &Caller, limit: usize) -> Logs {
    if let Err(refused) = caller.rights(&*node).check_reads_all("the log") {
        let missing = vec![MissingNode { node: node.name().to_owned(), cause: refused.message.into_owned() }];
        return Logs { missing, ..Logs::default() };
    }
    let filter = Filter { level: "warn".to_owned(), limit, ..Filter::default() };
    // This can fail only for a query that names a node.
    collect(node, Query { filter, ..Query::default() }).await.unwrap_or_default()
}

/// Queries all nodes concurrently.
///
/// # Errors
/// `NONODE`.
async fn collect(node: Arc<dyn MonitoredNode>, query: Query) -> Result<Logs, Failure> {
    let mut names = peers::names(&*node);
    if let Some(wanted) = &query.node {
        if !names.contains(wanted) {
            let message = format!("there is no node {wanted:?}; the nodes are: {}", names.join(", "));
            return Err(Failure::new(ErrorCode::NoNode, message));
        }
        names.retain(|name| name == wanted);
    }
    // Serialising numbers, strings and lists cannot fail.
    let question =
        |name: &str| format!("logs?{}", serde_json::to_string(&query.of(name)).unwrap_or_default());
    let (mut replies, mut missing) = (Vec::new(), Vec::new());
    for NodeReply { node, now_ms, answer } in peers::ask_all(&node, names, question).await {
        let lines = answer
            .and_then(|text| serde_json::from_str::<NodeLines>(&text).map_err(|cause| cause.to_string()));
        match lines {
            Ok(lines) => replies.push(Reply { node, now_ms, lines }),
            Err(cause) => missing.push(MissingNode { node, cause }),
        }
    }
    Ok(Logs { missing, ..merge(&query, replies) })
}
