//! Live traces across all nodes.
//!
//! Invariant: a trace shows only the operations on tables that its user may read. Scripts, and operations without a
//! table such as `PUBLISH`, are shown only to `default`.

use std::sync::Arc;

use axum::Extension;
use axum::body::Bytes;
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::Response;
use mnemon_table::diagnostics::TraceEvent;

use crate::access::DEFAULT;
use crate::api::{self, Failure, Trace, TraceRequest};
use crate::audit::AuditedAction;
use crate::backups::{bad_body, parsed};
use crate::journal::to_json_line;
use crate::peers::{self, Gathered};
use crate::route::{Shared, json};
use crate::{Caller, MonitoredNode};

/// `POST /api/v1/trace`
pub(crate) async fn poll(
    State(shared): State<Shared>,
    Extension(caller): Extension<Caller>,
    Extension(audited): Extension<AuditedAction>,
    body: Bytes,
) -> Response {
    let request: TraceRequest = match parsed(&body) {
        Ok(request) => request,
        Err(cause) => return bad_body(&cause),
    };
    let question = format!("trace?{}", to_json_line(&(caller.user, &request)));
    let Gathered::<Trace> { replies, missing } = peers::gather(&shared.node, &request.node, &question).await;
    if replies.is_empty() {
        return peers::all_failed(&missing);
    }
    let mut all = Trace { missing, ..Trace::default() };
    for (_, reply) in replies {
        all.events.extend(reply.events);
        (all.dropped, all.is_new) = (all.dropped + reply.dropped, all.is_new || reply.is_new);
    }
    all.events.sort_by_key(|event| event.time_ms);
    if all.is_new {
        audited.is("start a trace".to_owned());
    }
    json(StatusCode::OK, &all)
}

/// This node's part of [`poll`].
pub(crate) fn answer(node: &Arc<dyn MonitoredNode>, question: &str) -> Result<String, Failure> {
    let (user, TraceRequest { id, table, text, slower_than_us, .. }): (String, _) = peers::parse(question)?;
    let (id, text, rights) = (format!("{user}:{id}"), text.to_lowercase(), Arc::downgrade(node));
    let filter = move |event: &TraceEvent| {
        let may_read = |table: &String| rights.upgrade().is_some_and(|node| node.may_read(&user, table));
        event.took_us >= slower_than_us
            && (table.is_empty() || event.tables.contains(&table))
            && (user == DEFAULT
                || !event.is_script && !event.tables.is_empty() && event.tables.iter().all(may_read))
            && (event.client.contains(&text) || event.text.to_lowercase().contains(&text))
    };
    let tracer = &node.catalog().diagnostics.tracer;
    let is_new = !tracer.has(&id);
    let Some((events, dropped)) = tracer.poll(id, Box::new(filter)) else {
        let message = "too many traces are running; stop one and wait 10 seconds".to_owned();
        return Err(Failure { error: "BUSY".to_owned(), message });
    };
    let events =
        events.into_iter().map(|TraceEvent { time_ms, took_us, client, tables, text, outcome, .. }| {
            api::TraceEvent {
                node: node.name().to_owned(),
                time_ms,
                took_us,
                client,
                tables,
                text,
                outcome: outcome.to_owned(),
            }
        });
    Ok(to_json_line(&Trace { is_new, events: events.collect(), dropped, missing: Vec::new() }))
}
