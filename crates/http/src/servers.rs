//! HTTP handlers that show the work of the program's durable servers, and retry or discard it.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use axum::Extension;
use axum::body::Bytes;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse as _, Response};
use futures_util::future::join_all;
use mnemon_table::diagnostics::{Backlog, QueueCounters, Work, WorkQueue};
use mnemon_table::{Catalog, TableError};
use mnemon_term::Term;

use crate::access::{Caller, TableRights};
use crate::api;
use crate::backups::{bad_body, refusal};
use crate::guard::Refused;
use crate::monitored_node::MonitoredNode;
use crate::route::{Shared, json};

/// How long a backlog may take to read. The other metrics must not wait for a quorum.
const BACKLOG_TIMEOUT: Duration = Duration::from_secs(2);
const LISTED_MAX: usize = 100;
const TEXT_CHARS_MAX: usize = 2_000;

/// A type of server, at the time of a request.
pub(crate) struct Measured {
    pub(crate) name: String,
    pub(crate) backlog: Option<Backlog>,
    pub(crate) counters: Arc<QueueCounters>,
}

/// The tables that hold a type's work.
fn tables(name: &str) -> [String; 3] {
    ["inbox", "outbox", "dead_letters"].map(|suffix| format!("{name}_{suffix}"))
}

/// Measures the types whose work the caller may read.
pub(crate) async fn measure(catalog: &Catalog, rights: TableRights<'_>) -> Vec<Measured> {
    let mut queues = catalog.diagnostics.queues.list();
    queues.retain(|(name, ..)| tables(name).iter().all(|table| rights.reads(table)));
    let measure = |(name, queue, counters): (String, Arc<dyn WorkQueue>, _)| async move {
        let backlog = tokio::time::timeout(BACKLOG_TIMEOUT, queue.backlog()).await;
        Measured { name, backlog: backlog.ok().and_then(Result::ok), counters }
    };
    join_all(queues.into_iter().map(measure)).await
}

/// `GET /api/v1/servers`
pub(crate) async fn list(State(shared): State<Shared>, Extension(caller): Extension<Caller>) -> Response {
    let show = |Backlog { messages, timers, effects, dead_letters, .. }| api::ServerBacklog {
        messages: messages.count,
        timers: timers.count,
        effects: effects.count,
        age_ms: messages.age.max(timers.age).max(effects.age).as_millis() as u64,
        dead_letters,
    };
    let measured = measure(shared.node.catalog(), caller.rights(&*shared.node)).await.into_iter();
    let servers = measured.map(|of| api::ServerType { name: of.name, backlog: of.backlog.map(show) });
    json(StatusCode::OK, &api::ServerTypes { servers: servers.collect() })
}

/// Finds a type, if `check` allows each of its tables.
fn find(
    node: &dyn MonitoredNode,
    name: &str,
    check: impl Fn(&str) -> Result<(), Refused>,
) -> Result<Arc<dyn WorkQueue>, Refused> {
    tables(name).iter().try_for_each(|table| check(table))?;
    let found = node.catalog().diagnostics.queues.list().into_iter().find(|(known, ..)| known == name);
    found.map(|(_, queue, _)| queue).ok_or_else(|| Refused {
        status: StatusCode::NOT_FOUND,
        error: "NOTABLE",
        message: format!("the program on this node has not opened the servers {name:?}").into(),
    })
}

fn respond(result: Result<impl serde::Serialize, TableError>) -> Response {
    result.map_or_else(|cause| refusal(&cause.into()), |value| json(StatusCode::OK, &value))
}

/// `GET /api/v1/servers/NAME`
pub(crate) async fn work(
    State(shared): State<Shared>,
    Extension(caller): Extension<Caller>,
    Path(name): Path<String>,
) -> Response {
    let queue = match find(&*shared.node, &name, |table| caller.check_read(&*shared.node, table)) {
        Ok(queue) => queue,
        Err(refused) => return refused.into_response(),
    };
    let lists = tokio::try_join!(queue.list(false, LISTED_MAX), queue.list(true, LISTED_MAX));
    respond(lists.map(|(waiting, dead_letters)| api::ServerWork {
        waiting: waiting.into_iter().map(show).collect(),
        dead_letters: dead_letters.into_iter().map(show).collect(),
    }))
}

fn show(work: Work) -> api::Work {
    let shortened = |text: &str| text.chars().take(TEXT_CHARS_MAX).collect::<String>();
    let to_text = |term: &Term| {
        let mut text = Vec::new();
        mnemon_term::json::write(term, &mut text);
        shortened(&String::from_utf8_lossy(&text))
    };
    api::Work {
        id: work.id,
        kind: work.kind.name().to_owned(),
        key: to_text(&work.key),
        timer: work.timer,
        payload: to_text(&work.payload),
        time_ms: work.time.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_millis() as u64,
        failures: work.failures,
        error: work.error.as_deref().map(shortened),
    }
}

/// What an operator does with work.
#[derive(Clone, Copy)]
pub(crate) enum Action {
    Retry,
    Discard,
}

/// `POST /api/v1/servers/NAME/retry` and `/discard`
pub(crate) async fn change(
    action: Action,
    State(shared): State<Shared>,
    Extension(caller): Extension<Caller>,
    Path(name): Path<String>,
    body: Bytes,
) -> Response {
    let queue = match find(&*shared.node, &name, |table| caller.check_write(&*shared.node, table)) {
        Ok(queue) => queue,
        Err(refused) => return refused.into_response(),
    };
    match (serde_json::from_slice::<api::ChosenWork>(&body), action) {
        (Ok(chosen), Action::Retry) => respond(queue.retry(chosen.is_dead_letter, &chosen.id).await),
        (Ok(chosen), Action::Discard) => respond(queue.discard(chosen.is_dead_letter, &chosen.id).await),
        (Err(cause), _) => bad_body(&cause),
    }
}
