//! HTTP handlers that create, list, verify and restore backups, and export tables as text.
//!
//! Invariants:
//!
//! - A long-running operation starts a job and returns its ID immediately.
//! - A stream is produced at the pace of its reader. On failure the client sees an error, never a truncated
//!   success.
//! - A mutating request must have a content type that a web page cannot send cross-site without a CORS
//!   preflight.

use std::io;
use std::time::Duration;

use axum::Extension;
use axum::body::Bytes;
use axum::extract::{Path, RawQuery, State};
use axum::http::StatusCode;
use axum::http::header::{CACHE_CONTROL, CONTENT_TYPE};
use axum::response::{IntoResponse, Response};
use mnemon_backup::text::{Export, TextFormat, TextOptions};
use mnemon_backup::{BackupError, Task};
use mnemon_table::TableError;
use serde::de::DeserializeOwned;

use crate::access::Caller;
use crate::api::{self, Failure};
use crate::audit::AuditedAction;
use crate::route::{Shared, json};
use crate::stream;

/// `GET /api/v1/backups`. With `?everywhere`, also lists the other nodes' cluster backups and the object store.
pub(crate) async fn list(
    State(shared): State<Shared>,
    Extension(caller): Extension<Caller>,
    RawQuery(query): RawQuery,
) -> Response {
    let Some(backups) = shared.node.backups() else { return refusal(&BackupError::NoDirectory) };
    let mut list = match backups.describe().await {
        Ok(here) => {
            api::BackupList { backups: here, offsite_failure: None, running: backups.statistics().running }
        }
        Err(cause) => return refusal(&cause),
    };
    if query.as_deref() == Some("everywhere") {
        let offsite = tokio::time::timeout(shared.answer_within / 2, backups.describe_offsite());
        let (on_nodes, offsite) = tokio::join!(backups.describe_on_other_nodes(), offsite);
        list.backups.extend(on_nodes);
        match offsite {
            Ok(Ok(offsite)) => list.backups.extend(offsite),
            Ok(Err(cause)) => list.offsite_failure = Some(cause.to_string()),
            Err(_) => list.offsite_failure = Some("the object store did not reply in time".to_owned()),
        }
        list.backups.sort_by(|one, other| one.name.cmp(&other.name));
    }
    caller.limit_backups(&*shared.node, &mut list);
    json(StatusCode::OK, &list)
}

/// `POST /api/v1/backups`
pub(crate) async fn create(
    State(shared): State<Shared>,
    Extension(caller): Extension<Caller>,
    Extension(audited): Extension<AuditedAction>,
    body: Bytes,
) -> Response {
    match parsed(&body) {
        Ok(wanted) => start(&shared, &caller, &audited, Task::Create(wanted)).await,
        Err(cause) => bad_body(&cause),
    }
}

/// `POST /api/v1/past-backups`
pub(crate) async fn create_at(
    State(shared): State<Shared>,
    Extension(caller): Extension<Caller>,
    Extension(audited): Extension<AuditedAction>,
    body: Bytes,
) -> Response {
    match parsed(&body) {
        Ok(moment) => start(&shared, &caller, &audited, Task::CreateAt(moment)).await,
        Err(cause) => bad_body(&cause),
    }
}

/// `POST /api/v1/backups/NAME/verify`
pub(crate) async fn verify(
    State(shared): State<Shared>,
    Extension(caller): Extension<Caller>,
    Extension(audited): Extension<AuditedAction>,
    Path(name): Path<String>,
) -> Response {
    start(&shared, &caller, &audited, Task::Verify(name)).await
}

/// `POST /api/v1/backups/NAME/restore`
pub(crate) async fn restore(
    State(shared): State<Shared>,
    Extension(caller): Extension<Caller>,
    Extension(audited): Extension<AuditedAction>,
    Path(name): Path<String>,
    body: Bytes,
) -> Response {
    let wanted: api::Restore = match parsed(&body) {
        Ok(wanted) => wanted,
        Err(cause) => return bad_body(&cause),
    };
    start(
        &shared,
        &caller,
        &audited,
        match wanted.at_next_start {
            true => Task::RestoreAtNextStart(name, wanted.plan),
            false => Task::Restore(name, wanted.plan),
        },
    )
    .await
}

/// `POST /api/v1/backups/NAME/restore-as`
pub(crate) async fn restore_as(
    State(shared): State<Shared>,
    Extension(caller): Extension<Caller>,
    Extension(audited): Extension<AuditedAction>,
    Path(name): Path<String>,
    body: Bytes,
) -> Response {
    match parsed(&body) {
        Ok(renaming) => start(&shared, &caller, &audited, Task::RestoreAs(name, renaming)).await,
        Err(cause) => bad_body(&cause),
    }
}

/// `POST /api/v1/backups/NAME/plan`
pub(crate) async fn plan(
    State(shared): State<Shared>,
    Extension(caller): Extension<Caller>,
    Path(name): Path<String>,
    body: Bytes,
) -> Response {
    match parsed::<api::Restore>(&body) {
        // A plan changes nothing, so it is not audited.
        Ok(wanted) => {
            start(&shared, &caller, &AuditedAction::default(), Task::Preview(name, wanted.plan)).await
        }
        Err(cause) => bad_body(&cause),
    }
}

/// `POST /api/v1/cancel-restore`
pub(crate) async fn cancel(State(shared): State<Shared>) -> Response {
    let Some(backups) = shared.node.backups() else { return refusal(&BackupError::NoDirectory) };
    match backups.cancel_pending_restore().await {
        Ok(()) => json(StatusCode::OK, &api::Imported::default()),
        Err(cause) => refusal(&cause),
    }
}

/// `GET /api/v1/jobs/ID`. With `?wait`, responds when the job ends or after a few seconds.
pub(crate) async fn job(
    State(shared): State<Shared>,
    Extension(caller): Extension<Caller>,
    Path(id): Path<String>,
    RawQuery(query): RawQuery,
) -> Response {
    let Some(backups) = shared.node.backups() else { return refusal(&BackupError::NoDirectory) };
    let within = if query.as_deref() == Some("wait") { shared.answer_within / 2 } else { Duration::ZERO };
    let found = match id.parse() {
        Ok(id) => backups.job_ended(id, within).await,
        Err(_) => None,
    };
    match found.and_then(|job| shared.job_owners.limit(&*shared.node, &caller, job)) {
        Some(job) => json(StatusCode::OK, &job),
        None => fail(
            StatusCode::NOT_FOUND,
            "NOJOB",
            "there is no such job, or its result is no longer stored".to_owned(),
        ),
    }
}

/// `GET /api/v1/tables/NAME/export?format=jsonl|csv&plain&no_expiry`
pub(crate) async fn export_table(
    State(shared): State<Shared>,
    Extension(caller): Extension<Caller>,
    Path(name): Path<String>,
    RawQuery(query): RawQuery,
) -> Response {
    if let Err(refused) = caller.check_read(&*shared.node, &name) {
        return refused.into_response();
    }
    let options = match options_of(&query.unwrap_or_default()) {
        Ok(options) => options,
        Err(cause) => return refusal(&cause),
    };
    let export = match Box::pin(Export::open(shared.node.catalog(), &name)).await {
        Ok(export) => export,
        Err(cause) => return refusal(&cause),
    };
    let body = stream::written_by(move |out| {
        export.write(options, out).map_err(|cause| {
            tracing::warn!(table = name, %cause, "a table export failed before it was complete");
            io::Error::other(cause.to_string())
        })
    });
    let kind = match options.format {
        TextFormat::Jsonl => "application/jsonl",
        TextFormat::Csv => "text/csv; charset=utf-8",
    };
    ([(CONTENT_TYPE, kind), (CACHE_CONTROL, "no-store")], body).into_response()
}

fn options_of(query: &str) -> Result<TextOptions, BackupError> {
    let mut options = TextOptions::default();
    for word in query.split('&').filter(|word| !word.is_empty()) {
        match word.split_once('=') {
            Some(("format", format)) => options.format = format.parse()?,
            None if word == "no_expiry" => options.omits_expiry = true,
            None if word == "plain" => options.is_plain = true,
            _ => {
                let cause = "unknown query parameter; an export accepts format=jsonl, format=csv, plain and no_expiry";
                return Err(BackupError::Unsupported(cause.to_owned()));
            }
        }
    }
    Ok(options)
}

pub(crate) async fn start(
    shared: &Shared,
    caller: &Caller,
    audited: &AuditedAction,
    mut task: Task,
) -> Response {
    let Some(backups) = shared.node.backups() else { return refusal(&BackupError::NoDirectory) };
    if let Err(refused) = caller.admit_task(&*shared.node, backups, &mut task).await {
        return refused.into_response();
    }
    match backups.start(task) {
        Ok(job) => {
            audited.set_job(&job);
            shared.job_owners.record(&job, caller);
            json(StatusCode::ACCEPTED, &job)
        }
        Err(cause) => refusal(&cause),
    }
}

pub(crate) fn parsed<T: DeserializeOwned + Default>(body: &[u8]) -> serde_json::Result<T> {
    if body.is_empty() { Ok(T::default()) } else { serde_json::from_slice(body) }
}

pub(crate) fn bad_body(cause: &serde_json::Error) -> Response {
    fail(StatusCode::BAD_REQUEST, "BADREQUEST", format!("invalid request body: {cause}"))
}

/// Converts a backup error to a response.
pub(crate) fn refusal(cause: &BackupError) -> Response {
    refusal_with(cause, cause.to_string())
}

/// Like [`refusal`], with another message.
pub(crate) fn refusal_with(cause: &BackupError, message: String) -> Response {
    let status = match cause {
        BackupError::Missing(_) | BackupError::Table(TableError::NoTable(_)) => StatusCode::NOT_FOUND,
        BackupError::Busy(_) | BackupError::Exists(_) => StatusCode::CONFLICT,
        BackupError::Io { .. } | BackupError::Corrupt { .. } => StatusCode::INTERNAL_SERVER_ERROR,
        BackupError::Table(TableError::OutOfMemory(_)) => StatusCode::INSUFFICIENT_STORAGE,
        BackupError::Table(cause) if cause.is_retryable() => StatusCode::SERVICE_UNAVAILABLE,
        _ => StatusCode::BAD_REQUEST,
    };
    fail(status, cause.word(), message)
}

fn fail(status: StatusCode, error: &str, message: String) -> Response {
    json(status, &Failure { error: error.to_owned(), message })
}
