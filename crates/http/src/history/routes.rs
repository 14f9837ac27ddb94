//! HTTP handlers for the history of this node or, by relay, of any other node in its cluster.

use axum::extract::{RawQuery, State};
use axum::response::Response;

use crate::api::{ErrorCode, Failure};
use crate::peers;
use crate::route::Shared;

/// `GET /api/v1/metrics/series`
pub(crate) async fn names(State(shared): State<Shared>, RawQuery(query): RawQuery) -> Response {
    match peers::take_node(&query.unwrap_or_default()) {
        Ok((node, rest)) if rest.is_empty() => {
            let name = node.unwrap_or_else(|| shared.node.name().to_owned());
            peers::respond(peers::ask(shared.node, &name, "series".to_owned()).await)
        }
        Ok(_) => {
            let message = "unknown parameter; expected node=".to_owned();
            peers::respond(Err(Failure::new(ErrorCode::BadQuery, message)))
        }
        Err(refused) => peers::respond(Err(refused)),
    }
}

/// `GET /api/v1/metrics/history`
pub(crate) async fn history(State(shared): State<Shared>, RawQuery(query): RawQuery) -> Response {
    peers::relay(shared, "history", &query.unwrap_or_default()).await
}
