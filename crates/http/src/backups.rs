//! HTTP handlers that create, list, verify and restore backups, and export and import tables as text.
//!
//! Invariants:
//!
//! - A long-running operation starts a job and returns its ID immediately.
//! - A stream is produced at the pace of its reader. On failure the client sees an error, never a truncated
//!   success.
//! - A mutating request must have a content type that a web page cannot send cross-site without a CORS
//!   preflight.

use std::io::{self, Write};
use std::time::Duration;

use axum::Extension;
use axum::body::{Body, Bytes};
use axum::extract::{Path, RawQuery, State};
use axum::http::StatusCode;
use axum::http::header::{CACHE_CONTROL, CONTENT_TYPE};
use axum::response::{IntoResponse, Response};
use mnemon_backup::text::{TextFormat, TextOptions, export, import_reporting};
use mnemon_backup::{BackupError, Listed, Progress, Task};
use mnemon_table::{TableError, check_whole};
use serde::de::DeserializeOwned;
use tokio::sync::mpsc;

use crate::access::Caller;
use crate::api::{self, Failure};
use crate::audit::AuditedAction;
use crate::route::{Shared, json};
use crate::stream::{BodyChunk, Stream};

/// The size of one chunk of a streamed export, in bytes.
const CHUNK: usize = 64 << 10;
/// The maximum number of chunks buffered for a slow reader.
const CHUNKS: usize = 16;
/// How long an export may hold its snapshot. A long limit is safe, because a stalled reader is disconnected
/// much earlier and the store limits the memory that snapshots retain.
const SNAPSHOT_TTL_MS: u64 = 24 * 3_600_000;

/// `GET /api/v1/backups`
pub(crate) async fn list(State(shared): State<Shared>) -> Response {
    let Some(backups) = shared.node.backups() else { return refusal(&BackupError::NoDirectory) };
    match backups.list().await {
        Ok(listed) => {
            let running = backups.statistics().running;
            let list = listed.into_iter().map(shown).collect();
            json(StatusCode::OK, &api::BackupList { backups: list, running })
        }
        Err(cause) => refusal(&cause),
    }
}

/// `POST /api/v1/backups`
pub(crate) async fn create(
    State(shared): State<Shared>,
    Extension(audited): Extension<AuditedAction>,
    body: Bytes,
) -> Response {
    let wanted: api::NewBackup = match parsed(&body) {
        Ok(wanted) => wanted,
        Err(cause) => return bad_body(&cause),
    };
    start(&shared, &audited, Task::Create { name: wanted.name, tables: wanted.tables })
}

/// `POST /api/v1/backups/NAME/verify`
pub(crate) async fn verify(
    State(shared): State<Shared>,
    Extension(audited): Extension<AuditedAction>,
    Path(name): Path<String>,
) -> Response {
    start(&shared, &audited, Task::Verify(name))
}

/// `POST /api/v1/backups/NAME/restore`
pub(crate) async fn restore(
    State(shared): State<Shared>,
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
        &audited,
        match wanted.at_next_start {
            true => Task::RestoreAtNextStart(name, wanted.plan),
            false => Task::Restore(name, wanted.plan),
        },
    )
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
    Path(id): Path<String>,
    RawQuery(query): RawQuery,
) -> Response {
    let Some(backups) = shared.node.backups() else { return refusal(&BackupError::NoDirectory) };
    let within = if query.as_deref() == Some("wait") { shared.answer_within / 2 } else { Duration::ZERO };
    let found = match id.parse() {
        Ok(id) => backups.job_ended(id, within).await,
        Err(_) => None,
    };
    match found {
        Some(job) => json(StatusCode::OK, &job),
        None => fail(
            StatusCode::NOT_FOUND,
            "NOJOB",
            "there is no such job, or its result is no longer stored".to_owned(),
        ),
    }
}

/// `GET /api/v1/tables/NAME/export?format=jsonl|csv&expiry`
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
    if let Err(cause) = shared.node.catalog().catch_up_if_unknown(&name).await {
        return refusal(&cause.into());
    }
    let catalog = shared.node.catalog().clone();
    let moment = catalog.moment_of(Some(std::slice::from_ref(&name)), SNAPSHOT_TTL_MS).await;
    let table = match moment.table(&catalog, &name) {
        Ok(table) => table.clone(),
        Err(cause) => return refusal(&cause.into()),
    };
    let (send, receive) = mpsc::channel(CHUNKS);
    mnemon_platform::spawn_blocking(move || {
        let mut out = Chunks { send, chunk: Vec::with_capacity(CHUNK) };
        let end = match export(&moment, &table, options, &mut out, &Progress::default()) {
            Ok(_) => Ok(None),
            Err(cause) => {
                tracing::warn!(table = name, %cause, "a table export failed before it was complete");
                Err(io::Error::other(cause.to_string()))
            }
        };
        // The send fails only if the client has disconnected.
        drop(out.send.blocking_send(end));
    });
    let kind = match options.format {
        TextFormat::Jsonl => "application/jsonl",
        TextFormat::Csv => "text/csv; charset=utf-8",
    };
    ([(CONTENT_TYPE, kind), (CACHE_CONTROL, "no-store")], Body::new(Stream::of(receive))).into_response()
}

/// `POST /api/v1/tables/NAME/import`: JSON lines.
pub(crate) async fn import_table(
    State(shared): State<Shared>,
    Extension(caller): Extension<Caller>,
    Path(name): Path<String>,
    body: Bytes,
) -> Response {
    if let Err(refused) = caller.check_write(&*shared.node, &name) {
        return refused.into_response();
    }
    if let Err(cause) = shared.node.catalog().catch_up_if_unknown(&name).await {
        return refusal(&cause.into());
    }
    // Refresh the schema, which other nodes may have changed. An error is ignored here, because the next
    // access to the table reports it.
    drop(shared.node.catalog().open_anywhere(&name).await);
    let table = match check_whole(&name).and_then(|()| shared.node.catalog().table_as_whole(&name)) {
        Ok(table) => table,
        Err(cause) => return refusal(&cause.into()),
    };
    if !shared.node.admits_import(body.len()) {
        let message = format!(
            "cannot import into table {name}: the node has reached --max-memory or --memory-reserve; delete data or add memory"
        );
        return fail(StatusCode::INSUFFICIENT_STORAGE, "OOM", message);
    }
    match import_reporting(&table, TextFormat::Jsonl, &body[..]).await {
        Ok(report) => {
            json(StatusCode::OK, &api::Imported { records: report.records, replaced: report.replaced })
        }
        Err(cause) => refusal(&cause),
    }
}

fn options_of(query: &str) -> Result<TextOptions, BackupError> {
    let mut options = TextOptions::default();
    for word in query.split('&').filter(|word| !word.is_empty()) {
        match word.split_once('=') {
            Some(("format", format)) => options.format = format.parse()?,
            None if word == "expiry" => options.expiry = true,
            _ => {
                let cause = "unknown query parameter; an export accepts format=jsonl, format=csv and expiry";
                return Err(BackupError::Unsupported(cause.to_owned()));
            }
        }
    }
    Ok(options)
}

fn start(shared: &Shared, audited: &AuditedAction, task: Task) -> Response {
    let Some(backups) = shared.node.backups() else { return refusal(&BackupError::NoDirectory) };
    match backups.start(task) {
        Ok(job) => {
            audited.set_job(&job);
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

fn shown(listed: Listed) -> api::Backup {
    let mut shown = api::Backup { name: listed.name, bytes: listed.bytes, ..api::Backup::default() };
    match listed.header {
        Ok(header) => {
            shown.created_ms = header.created_ms;
            shown.clock = header.clock;
            shown.node = header.meta.node;
            shown.tables = header.meta.tables;
        }
        Err(cause) => shown.failure = Some(cause.to_string()),
    }
    shown
}

/// Converts a backup error to a response.
pub(crate) fn refusal(cause: &BackupError) -> Response {
    let status = match cause {
        BackupError::Missing(_) | BackupError::Table(TableError::NoTable(_)) => StatusCode::NOT_FOUND,
        BackupError::Busy(_) | BackupError::Exists(_) => StatusCode::CONFLICT,
        BackupError::Io { .. } | BackupError::Corrupt { .. } => StatusCode::INTERNAL_SERVER_ERROR,
        BackupError::Table(cause) if cause.is_retryable() => StatusCode::SERVICE_UNAVAILABLE,
        _ => StatusCode::BAD_REQUEST,
    };
    fail(status, cause.word(), cause.to_string())
}

fn fail(status: StatusCode, error: &str, message: String) -> Response {
    json(status, &Failure { error: error.to_owned(), message })
}

/// Buffers bytes and sends them in chunks. Blocks while the reader is slow.
struct Chunks {
    send: mpsc::Sender<BodyChunk>,
    chunk: Vec<u8>,
}

impl Write for Chunks {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.chunk.extend_from_slice(bytes);
        if self.chunk.len() >= CHUNK {
            self.flush()?;
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        if self.chunk.is_empty() {
            return Ok(());
        }
        let chunk = std::mem::replace(&mut self.chunk, Vec::with_capacity(CHUNK));
        let gone = |_| io::Error::new(io::ErrorKind::BrokenPipe, "the client has disconnected");
        self.send.blocking_send(Ok(Some(chunk.into()))).map_err(gone)
    }
}
