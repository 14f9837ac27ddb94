//! Operator queries between the nodes of a cluster: metrics history, log lines, processes, tables, status,
//! and actions that must run on a specific node.
//!
//! A query is a word, followed by `?` and its arguments. The reply is JSON. A node handles queries to itself
//! in the same way, so every page can show any node.

use std::sync::Arc;
use std::time::Duration;

use axum::http::StatusCode;
use axum::http::header::{CACHE_CONTROL, CONTENT_TYPE};
use axum::response::{IntoResponse, Response};
use serde::de::DeserializeOwned;
use tokio::task::JoinSet;

use crate::api::{ErrorCode, Failure, MissingNode, Node, Status};
use crate::history::History;
use crate::monitored_node::MonitoredNode;
use crate::route::{Shared, json};
use crate::show::decoded;
use crate::{audit, changes, cluster_tables, crashes, logs, moves, performance, processes, show, trace};

/// The per-node timeout when several nodes are queried. A node that exceeds it is reported as not having replied.
pub(crate) const ANSWER_WITHIN: Duration = Duration::from_secs(2);

/// Handles a query from another node.
///
/// # Errors
/// `BADQUERY` for a query that this version does not know, or the error of the query's handler.
pub async fn answer(node: Arc<dyn MonitoredNode>, question: String) -> Result<String, Failure> {
    let (word, about) = question.split_once('?').unwrap_or((&question, ""));
    match word {
        "process" | "process-state" => {
            return processes::answer_one(&*node, about, word == "process-state").await;
        }
        "end-process" => return processes::answer_end(&*node, about).await,
        "status-of" => return node.ask_node(about.to_owned(), "status?".to_owned()).await,
        "leave" => return moves::answer_leave(node, about).await,
        "cancel-change" => return changes::answer_cancel(&*node, about).await,
        _ => {}
    }
    let answered = mnemon_platform::spawn_blocking(move || match question.split_once('?') {
        Some(("logs", filter)) => logs::answer(&*node, filter),
        // Serialising strings, numbers and lists cannot fail.
        Some(("status", _)) => Ok(serde_json::to_string(&show::status(&*node)).unwrap_or_default()),
        Some(("audit", entries)) => audit::receive(&*node, entries),
        Some(("tables", name)) => Ok(cluster_tables::answer(&*node, name)),
        Some(("performance", _)) => Ok(performance::answer(&*node)),
        Some(("big-keys", _)) => Ok(performance::answer_big_keys(&*node)),
        Some(("trace", request)) => trace::answer(&node, request),
        Some(("log-level", level)) => logs::answer_level(&*node, level),
        Some(("crashes", _)) => Ok(crashes::answer(&*node)),
        Some(("tree", query)) => processes::answer_tree(&*node, query),
        Some(("processes", query)) => processes::answer_top(&*node, query),
        _ => History::ask(&*node, &question),
    });
    answered.await.unwrap_or_else(|stopped| {
        tracing::error!(cause = %stopped, "an operator request failed");
        let message = "the request failed; see the node's log for the cause".to_owned();
        Err(Failure::new(ErrorCode::Internal, message))
    })
}

/// The status of each node that this one reaches, directly or through another, sorted by node name.
pub(crate) async fn statuses(node: &Arc<dyn MonitoredNode>) -> Vec<(String, Status)> {
    let mut all: Vec<(String, Status)> = ask_reachable(node, "status?").await;
    let mut relayed = JoinSet::new();
    for Node { name, .. } in node.nodes().into_iter().filter(|of| !of.is_this && of.state != "up") {
        let Some((via, _)) = all.iter().find(|(_, status)| !status.unreachable.contains(&name)) else {
            continue;
        };
        let (node, via) = (node.clone(), via.clone());
        relayed.spawn(async move {
            let asked = ask_all(&node, vec![via], |_| format!("status-of?{name}")).await.pop()?;
            parse::<Status>(&asked.answer.ok()?).ok().map(|status| (name, status))
        });
    }
    all.extend(relayed.join_all().await.into_iter().flatten());
    all.sort_by(|one, other| one.0.cmp(&other.0));
    all
}

/// Sends a query to the named node.
///
/// # Errors
/// The errors of [`answer`], plus `NONODE` and `UNREACHABLE`.
pub(crate) async fn ask(
    node: Arc<dyn MonitoredNode>,
    name: &str,
    question: String,
) -> Result<String, Failure> {
    if name == node.name() {
        return answer(node, question).await;
    }
    node.ask_node(name.to_owned(), question).await
}

/// Relays a query to the node named by `node=`, or handles it locally by default.
pub(crate) async fn relay(shared: Shared, word: &str, query: &str) -> Response {
    let answer = match take_node(query) {
        Ok((node, rest)) => {
            let name = node.unwrap_or_else(|| shared.node.name().to_owned());
            ask(shared.node, &name, format!("{word}?{rest}")).await
        }
        Err(refused) => Err(refused),
    };
    respond(answer)
}

/// Extracts the `node` parameter from a query string.
///
/// # Errors
/// Fails if its value is not properly percent-encoded.
pub(crate) fn take_node(query: &str) -> Result<(Option<String>, String), Failure> {
    let (nodes, rest): (Vec<&str>, Vec<&str>) =
        query.split('&').filter(|word| !word.is_empty()).partition(|word| word.starts_with("node="));
    let node = nodes.last().map(|word| word.trim_start_matches("node="));
    let node = node.map(|name| {
        decoded(name).ok_or_else(|| {
            let message = "the node name has invalid percent-encoding".to_owned();
            Failure::new(ErrorCode::BadQuery, message)
        })
    });
    Ok((node.transpose()?, rest.join("&")))
}

/// Converts a reply or an error to an HTTP response.
pub(crate) fn respond(answer: Result<String, Failure>) -> Response {
    match answer {
        Ok(text) => ([(CONTENT_TYPE, "application/json"), (CACHE_CONTROL, "no-store")], text).into_response(),
        Err(failure) => {
            let status = match failure.code() {
                Some(ErrorCode::BadQuery) => StatusCode::BAD_REQUEST,
                Some(
                    ErrorCode::NoSeries
                    | ErrorCode::NoHistory
                    | ErrorCode::NoNode
                    | ErrorCode::NoProcess
                    | ErrorCode::NoChange,
                ) => StatusCode::NOT_FOUND,
                Some(ErrorCode::Internal) => StatusCode::INTERNAL_SERVER_ERROR,
                _ => StatusCode::CONFLICT,
            };
            json(status, &failure)
        }
    }
}

/// One node's reply or error.
pub(crate) struct NodeReply {
    pub(crate) node: String,
    /// The querying node's clock when the reply arrived.
    pub(crate) now_ms: u64,
    pub(crate) answer: Result<String, String>,
}

/// The names of the cluster's nodes, or just this node's name if it is not in a cluster.
pub(crate) fn names(node: &dyn MonitoredNode) -> Vec<String> {
    let names: Vec<String> = node.nodes().into_iter().map(|of| of.name).collect();
    if names.is_empty() { vec![node.name().to_owned()] } else { names }
}

/// Queries several nodes concurrently. The results are sorted by node name.
pub(crate) async fn ask_all(
    node: &Arc<dyn MonitoredNode>,
    names: Vec<String>,
    question: impl Fn(&str) -> String,
) -> Vec<NodeReply> {
    let mut asked = JoinSet::new();
    for name in names {
        let (node, question) = (node.clone(), question(&name));
        asked.spawn(async move {
            let answer = tokio::time::timeout(ANSWER_WITHIN, ask(node.clone(), &name, question)).await;
            let answer = match answer {
                Ok(Ok(text)) => Ok(text),
                Ok(Err(failure)) => Err(failure.message),
                Err(_) => Err(format!("the node did not reply within {} s", ANSWER_WITHIN.as_secs())),
            };
            NodeReply { node: name, now_ms: node.catalog().now_ms(), answer }
        });
    }
    let mut all = asked.join_all().await;
    all.sort_by(|one, other| one.node.cmp(&other.node));
    all
}

/// Queries only the nodes that are up, to avoid waiting for the rest. Returns the successful replies, sorted
/// by node name.
pub(crate) async fn ask_reachable<T: DeserializeOwned>(
    node: &Arc<dyn MonitoredNode>,
    question: &str,
) -> Vec<(String, T)> {
    let others = node.nodes().into_iter().filter(|of| !of.is_this && of.state == "up").map(|of| of.name);
    let asked =
        ask_all(node, others.chain([node.name().to_owned()]).collect(), |_| question.to_owned()).await;
    asked.into_iter().filter_map(|asked| Some((asked.node, parse(&asked.answer.ok()?).ok()?))).collect()
}

/// The replies of several nodes, and the nodes that are unreachable or have failed.
pub(crate) struct Gathered<T> {
    pub(crate) replies: Vec<(String, T)>,
    pub(crate) missing: Vec<MissingNode>,
}

/// Queries the node `only`, or all nodes if that is empty. Does not wait for nodes that are known to be unreachable.
pub(crate) async fn gather<T: DeserializeOwned>(
    node: &Arc<dyn MonitoredNode>,
    only: &str,
    question: &str,
) -> Gathered<T> {
    let (mut wanted, members) =
        (if only.is_empty() { names(&**node) } else { vec![only.to_owned()] }, node.nodes());
    let down = wanted.extract_if(.., |name| members.iter().any(|of| of.name == *name && of.state != "up"));
    let missing =
        down.map(|node| MissingNode { node, cause: "the node is unreachable".to_owned() }).collect();
    let mut all = Gathered { replies: Vec::new(), missing };
    for NodeReply { node, answer, .. } in ask_all(node, wanted, |_| question.to_owned()).await {
        match answer.and_then(|text| parse(&text).map_err(|failure| failure.message)) {
            Ok(reply) => all.replies.push((node, reply)),
            Err(cause) => all.missing.push(MissingNode { node, cause }),
        }
    }
    all
}

/// The error for a request that has succeeded on no node.
pub(crate) fn all_failed(missing: &[MissingNode]) -> Response {
    let message = missing.first().map(|first| format!("{}: {}", first.node, first.cause)).unwrap_or_default();
    json(StatusCode::CONFLICT, &Failure { error: "ERR".to_owned(), message })
}

/// Parses a message from another node.
pub(crate) fn parse<T: DeserializeOwned>(text: &str) -> Result<T, Failure> {
    serde_json::from_str(text).map_err(|cause| Failure {
        error: "UNSUPPORTED".to_owned(),
        message: format!("cannot decode a message from another node ({cause})"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_node_parameter_is_removed_from_the_query() {
        assert_eq!(take_node("a=1&node=n%202&b"), Ok((Some("n 2".to_owned()), "a=1&b".to_owned())));
        assert_eq!(take_node("a=1"), Ok((None, "a=1".to_owned())));
        assert!(take_node("node=%").is_err());
    }
}
