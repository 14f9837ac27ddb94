//! HTTP handlers for the history of this node or, by relay, of any other node in its cluster.

use axum::Extension;
use axum::extract::{RawQuery, State};
use axum::response::{IntoResponse, Response};

use super::{TABLE_SERIES, text};
use crate::access::Caller;
use crate::api::{ErrorCode, Failure, MetricsSeries};
use crate::peers;
use crate::route::Shared;
use crate::show::decoded;

/// The table that a series describes, if any.
fn table_of(series: &str) -> Option<&str> {
    TABLE_SERIES.iter().find_map(|(prefix, ..)| series.strip_prefix(prefix))
}

/// `GET /api/v1/metrics/series`
pub(crate) async fn names(
    State(shared): State<Shared>,
    Extension(caller): Extension<Caller>,
    RawQuery(query): RawQuery,
) -> Response {
    match peers::take_node(&query.unwrap_or_default()) {
        Ok((node, rest)) if rest.is_empty() => {
            let name = node.unwrap_or_else(|| shared.node.name().to_owned());
            let answer = peers::ask(shared.node.clone(), &name, "series".to_owned()).await;
            peers::respond(answer.and_then(|answer| {
                let (mut found, rights): (MetricsSeries, _) =
                    (peers::parse(&answer)?, caller.rights(&*shared.node));
                found.series.retain(|series| table_of(&series.name).is_none_or(|table| rights.reads(table)));
                Ok(text(&found))
            }))
        }
        Ok(_) => {
            let message = "unknown parameter; expected node=".to_owned();
            peers::respond(Err(Failure::new(ErrorCode::BadQuery, message)))
        }
        Err(refused) => peers::respond(Err(refused)),
    }
}

/// `GET /api/v1/metrics/history`
pub(crate) async fn history(
    State(shared): State<Shared>,
    Extension(caller): Extension<Caller>,
    RawQuery(query): RawQuery,
) -> Response {
    let query = query.unwrap_or_default();
    for series in query.split('&').filter_map(|word| decoded(word.strip_prefix("series=")?)) {
        if let Some(table) = table_of(&series).filter(|table| !caller.rights(&*shared.node).reads(table)) {
            return caller.permission_error("read", table).into_response();
        }
    }
    peers::relay(shared, "history", &query).await
}
