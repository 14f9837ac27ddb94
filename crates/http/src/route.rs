//! The basic request handlers, their shared state, and response construction.

use std::sync::Arc;
use std::time::Duration;

use axum::Extension;
use axum::extract::{Path, RawQuery, Request, State};
use axum::http::header::{ALLOW, CACHE_CONTROL, CONTENT_TYPE, RETRY_AFTER, WWW_AUTHENTICATE};
use axum::http::{HeaderValue, StatusCode};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use mnemon_table::{Catalog, TableError};
use serde::Serialize;
use tokio::sync::watch;

use crate::access::{Caller, JobOwners};
use crate::api::Failure;
use crate::audit::AuditLog;
use crate::cluster_tables::Reports;
use crate::guard::{self, Refused};
use crate::health::{Probe, evaluate_checks};
use crate::metrics::{HttpStats, expose};
use crate::monitored_node::MonitoredNode;
use crate::sessions::Sessions;
use crate::throttle::Throttle;
use crate::{backups, changes, exposition, servers, show};

/// State shared by all requests.
#[derive(Clone)]
pub(crate) struct Shared {
    pub(crate) node: Arc<dyn MonitoredNode>,
    /// The host names that requests may use for this machine.
    pub(crate) hosts: Arc<[String]>,
    pub(crate) stats: Arc<HttpStats>,
    pub(crate) answer_within: Duration,
    pub(crate) body_within: Duration,
    pub(crate) sessions: Arc<Sessions>,
    pub(crate) throttle: Arc<Throttle>,
    pub(crate) audit: Arc<AuditLog>,
    pub(crate) job_owners: Arc<JobOwners>,
    /// Whether the server is stopping.
    pub(crate) stopped: watch::Receiver<bool>,
}

/// Middleware that checks every request's method and size, and counts the response.
pub(crate) async fn validate_request(State(shared): State<Shared>, request: Request, next: Next) -> Response {
    let response = match guard::check_shape(&request) {
        Err(refused) => refused.into_response(),
        Ok(()) => next.run(request).await,
    };
    shared.stats.count(response.status().as_u16());
    response
}

pub(crate) async fn probe(probe: Probe, State(shared): State<Shared>, RawQuery(query): RawQuery) -> Response {
    let changes = changes::shown(shared.node.catalog());
    let clock = shared.node.catalog().clock_status();
    let query = query.unwrap_or_default();
    let finding = evaluate_checks(probe, &shared.node.checks(), (&clock, &changes), &query);
    let status = if finding.is_healthy { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
    plain(status, "text/plain; charset=utf-8", finding.text)
}

pub(crate) async fn metrics(State(shared): State<Shared>, Extension(caller): Extension<Caller>) -> Response {
    let stats = shared.stats.clone();
    let servers = servers::measure(shared.node.catalog(), caller.rights(&*shared.node)).await;
    run_blocking(shared.node, move |node| {
        plain(StatusCode::OK, exposition::CONTENT_TYPE, expose(node, &stats, &servers, caller.rights(node)))
    })
    .await
}

pub(crate) async fn status(State(shared): State<Shared>, Extension(caller): Extension<Caller>) -> Response {
    run_blocking(shared.node, move |node| {
        json(StatusCode::OK, &caller.rights(node).limit_status(show::status(node)))
    })
    .await
}

pub(crate) async fn tables(
    State(shared): State<Shared>,
    Extension(caller): Extension<Caller>,
    RawQuery(query): RawQuery,
) -> Response {
    let query = query.unwrap_or_default();
    run_blocking(shared.node, move |node| match show::tables(node, &caller, &query) {
        Ok(tables) => json(StatusCode::OK, &tables),
        Err(refused) => refused.into_response(),
    })
    .await
}

pub(crate) async fn table(
    State(shared): State<Shared>,
    Extension(caller): Extension<Caller>,
    Path(name): Path<String>,
) -> Response {
    if let Err(refused) = caller.check_read(&*shared.node, &name) {
        return refused.into_response();
    }
    if let Err(cause) = shared.node.catalog().catch_up_if_unknown(&name).await {
        return backups::refusal(&cause.into());
    }
    let catalog = shared.node.catalog();
    let is_elsewhere =
        catalog.directory().remote_group(&name).is_some() || show::partitions(catalog, &name).is_some();
    let reports = if is_elsewhere { Some(Reports::gather(&shared.node, &name).await) } else { None };
    run_blocking(shared.node, move |node| {
        let found = match reports {
            Some(reports) => reports.table(node, &name).map(|found| found.table),
            None => show::table(node.catalog(), &name),
        };
        let Some(mut table) = found else { return missing_table(node.catalog(), &name) };
        table.writable = show::is_writable(node, &caller, &name);
        json(StatusCode::OK, &table)
    })
    .await
}

/// The response for a table that this node cannot describe. A starting node may not have received it yet.
pub(crate) fn missing_table(catalog: &Catalog, name: &str) -> Response {
    if catalog.directory().awaits_groups() || catalog.directory().group_of(name).is_some() {
        return backups::refusal(&TableError::Loading { table: name.to_owned(), percent: 0 }.into());
    }
    let message = format!(
        "there is no table {name:?}; `mnemon ctl tables` and GET /api/v1/cluster/tables list the tables"
    );
    json(StatusCode::NOT_FOUND, &Failure { error: "NOTABLE".to_owned(), message })
}

pub(crate) async fn clients(State(shared): State<Shared>, RawQuery(query): RawQuery) -> Response {
    let query = query.unwrap_or_default();
    run_blocking(shared.node, move |node| match show::clients(node, &query) {
        Ok(clients) => json(StatusCode::OK, &clients),
        Err(refused) => refused.into_response(),
    })
    .await
}

/// Runs work that may take milliseconds, such as a sum over all tables, on a blocking thread so that it does
/// not delay the embedding application's tasks.
pub(crate) async fn run_blocking(
    node: Arc<dyn MonitoredNode>,
    work: impl FnOnce(&dyn MonitoredNode) -> Response + Send + 'static,
) -> Response {
    match mnemon_platform::spawn_blocking(move || work(&*node)).await {
        Ok(response) => response,
        Err(stopped) => {
            tracing::error!(cause = %stopped, "an HTTP request failed");
            let message = "the request failed; see the node's log for the cause";
            Refused { status: StatusCode::INTERNAL_SERVER_ERROR, error: "ERR", message: message.into() }
                .into_response()
        }
    }
}

pub(crate) fn unknown_path() -> Response {
    let message = "unknown path; try /healthz, /metrics or /api/v1/status";
    Refused { status: StatusCode::NOT_FOUND, error: "NOPATH", message: message.into() }.into_response()
}

fn plain(status: StatusCode, kind: &'static str, text: String) -> Response {
    (status, [(CONTENT_TYPE, kind), (CACHE_CONTROL, "no-store")], text).into_response()
}

pub(crate) fn json(status: StatusCode, value: &impl Serialize) -> Response {
    // Serialising strings, numbers and lists cannot fail. Any client would reject the fallback, an empty
    // object.
    let text = serde_json::to_string(value).unwrap_or_else(|_| "{}".to_owned());
    plain(status, "application/json", text)
}

impl IntoResponse for Refused {
    fn into_response(self) -> Response {
        let status = self.status;
        let mut response = json(status, &Failure::from(self));
        let extra_header = match status {
            StatusCode::UNAUTHORIZED => Some((WWW_AUTHENTICATE, "Basic realm=\"mnemon\", Bearer")),
            StatusCode::METHOD_NOT_ALLOWED => Some((ALLOW, "GET, HEAD")),
            StatusCode::TOO_MANY_REQUESTS => Some((RETRY_AFTER, "4")),
            _ => None,
        };
        if let Some((name, value)) = extra_header {
            response.headers_mut().insert(name, HeaderValue::from_static(value));
        }
        response
    }
}
