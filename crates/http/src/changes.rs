//! HTTP handlers that list and cancel long-running table changes.

use axum::Extension;
use axum::extract::{Path, RawQuery, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use mnemon_table::{Catalog, TableChange, TableError};

use crate::access::Caller;
use crate::api::{self, ErrorCode, Failure};
use crate::monitored_node::MonitoredNode;
use crate::peers;
use crate::route::{Shared, json};

/// `GET /api/v1/changes`
pub(crate) async fn list(State(shared): State<Shared>, Extension(caller): Extension<Caller>) -> Response {
    let (catalog, rights) = (shared.node.catalog(), caller.rights(&*shared.node));
    let mut changes = shown(catalog);
    let mut failed = catalog.admin().failed_jobs().into_iter().map(show).collect();
    rights.limit_changes(&mut changes);
    rights.limit_changes(&mut failed);
    json(StatusCode::OK, &api::Changes { changes, failed })
}

/// `POST /api/v1/tables/NAME/cancel-change?node=NAME`. If the rollback does not finish in time, the response
/// is 202 and the rollback continues. If the cancellation itself is still unconfirmed, it is `OUTCOMEUNKNOWN`.
pub(crate) async fn cancel(
    State(shared): State<Shared>,
    Extension(caller): Extension<Caller>,
    Path(table): Path<String>,
    RawQuery(query): RawQuery,
) -> Response {
    if let Err(refused) = caller.check_write(&*shared.node, &table) {
        return refused.into_response();
    }
    let (node, request) = (shared.node.clone(), format!("cancel-change?{table}"));
    let is_unconfirmed = || {
        node.catalog().admin().changes().iter().any(|change| change.table == table && !change.is_cancelled)
    };
    let cancelling = tokio::spawn(async move {
        let (name, _) = peers::take_node(&query.unwrap_or_default())?;
        let name = name.unwrap_or_else(|| shared.node.name().to_owned());
        peers::ask(shared.node, &name, request).await
    });
    match tokio::time::timeout(shared.answer_within / 2, cancelling).await {
        Ok(Ok(answer)) => peers::respond(answer),
        Ok(Err(stopped)) => peers::respond(Err(refused(&TableError::Aborted(stopped.to_string())))),
        Err(_) if is_unconfirmed() => {
            let message = "the cancellation is not confirmed, and the change may still take effect; follow it with \
                           `mnemon ctl changes`";
            peers::respond(Err(Failure::new(ErrorCode::OutcomeUnknown, message.to_owned())))
        }
        Err(_) => json(StatusCode::ACCEPTED, &api::Cancelled { cancelled: true, ended: false }),
    }
}

/// Handles the query `cancel-change?TABLE` from this or another node.
pub(crate) async fn answer_cancel(node: &dyn MonitoredNode, table: &str) -> Result<String, Failure> {
    let cancelled = node.catalog().admin().cancel_change(table).await.map_err(|cause| refused(&cause))?;
    // Serialising two booleans cannot fail.
    Ok(serde_json::to_string(&api::Cancelled { cancelled, ended: true }).unwrap_or_default())
}

fn refused(cause: &TableError) -> Failure {
    let error = match cause {
        TableError::NoChange(_) => ErrorCode::NoChange,
        TableError::NoQuorum(_) => ErrorCode::NoQuorum,
        TableError::OutcomeUnknown(_) => ErrorCode::OutcomeUnknown,
        _ => ErrorCode::Internal,
    };
    Failure::new(error, cause.to_string())
}

/// The running and queued changes.
pub(crate) fn shown(catalog: &Catalog) -> Vec<api::Change> {
    catalog.admin().changes().into_iter().map(show).collect()
}

fn show(change: TableChange) -> api::Change {
    api::Change {
        table: change.table,
        what: change.what,
        phase: change.phase.to_owned(),
        done: change.done,
        total: change.total,
        age_s: change.age_ms / 1_000,
        cancelled: change.is_cancelled,
        job: change.job,
        node: change.node,
        last_error: change.last_error,
        rebalancing: change.is_rebalancing,
    }
}
