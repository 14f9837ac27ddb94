//! HTTP handlers that download, upload and delete backup files.

use std::sync::Arc;

use axum::Extension;
use axum::body::Bytes;
use axum::extract::{Path, RawQuery, State};
use axum::http::StatusCode;
use axum::http::header::{CACHE_CONTROL, CONTENT_DISPOSITION, CONTENT_LENGTH, CONTENT_TYPE};
use axum::response::{IntoResponse, Response};
use mnemon_backup::{BackupError, Backups, SUFFIX, Task, table_of_label};

use crate::access::{Caller, forbidden};
use crate::api::Uploaded;
use crate::audit::AuditedAction;
use crate::backups::{refusal, start};
use crate::guard::BINARY;
use crate::route::{Shared, json};
use crate::stream;

fn backups(shared: &Shared) -> Result<&Arc<Backups>, BackupError> {
    shared.node.backups().ok_or(BackupError::NoDirectory)
}

/// `GET /api/v1/backups/NAME/file`. The user must be allowed to read every table in the backup.
pub(crate) async fn download(
    State(shared): State<Shared>,
    Extension(caller): Extension<Caller>,
    Path(name): Path<String>,
) -> Response {
    let name = name.strip_suffix(SUFFIX).unwrap_or(&name);
    let respond = async {
        let (mut file, listed) = (backups(&shared)?.download(name).await?, backups(&shared)?.list().await?);
        let listed = listed
            .into_iter()
            .find(|listed| listed.name == name)
            .ok_or_else(|| BackupError::Missing(name.to_owned()))?;
        if !listed
            .header?
            .meta
            .tables
            .iter()
            .all(|label| caller.rights(&*shared.node).reads(table_of_label(label)))
        {
            let message = format!("user {} may not read all tables of the backup {name:?}", caller.user);
            return Ok(forbidden(message).into_response());
        }
        tracing::info!(name, user = caller.user, "a backup is being downloaded");
        let headers = [
            (CONTENT_TYPE, BINARY.to_owned()),
            (CONTENT_LENGTH, listed.bytes.to_string()),
            (CONTENT_DISPOSITION, format!("attachment; filename=\"{name}{SUFFIX}\"")),
            (CACHE_CONTROL, "no-store".to_owned()),
        ];
        Ok((headers, stream::written_by(move |out| std::io::copy(&mut file, out))).into_response())
    };
    respond.await.unwrap_or_else(|cause| refusal(&cause))
}

/// `POST /api/v1/backups/NAME/upload?offset=N`
pub(crate) async fn upload(
    State(shared): State<Shared>,
    Path(name): Path<String>,
    RawQuery(query): RawQuery,
    chunk: Bytes,
) -> Response {
    let receive = async {
        let offset = query.map_or(Some(0), |query| query.strip_prefix("offset=")?.parse().ok());
        let offset =
            offset.ok_or_else(|| BackupError::Unsupported("expected the query offset=NUMBER".to_owned()))?;
        backups(&shared)?.upload(&name, offset, chunk.into()).await
    };
    receive.await.map_or_else(|cause| refusal(&cause), |bytes| json(StatusCode::OK, &Uploaded { bytes }))
}

/// `POST /api/v1/backups/NAME/finish-upload`
pub(crate) async fn finish_upload(
    State(shared): State<Shared>,
    Extension(caller): Extension<Caller>,
    Extension(audited): Extension<AuditedAction>,
    Path(name): Path<String>,
) -> Response {
    start(&shared, &caller, &audited, Task::FinishUpload(name)).await
}

/// `POST /api/v1/backups/NAME/delete`
pub(crate) async fn delete(
    State(shared): State<Shared>,
    Extension(caller): Extension<Caller>,
    Path(name): Path<String>,
) -> Response {
    if let Ok(backups) = backups(&shared)
        && let Err(refused) = caller.check_delete(&*shared.node, backups, &name).await
    {
        return refused.into_response();
    }
    let removed = async { backups(&shared)?.remove_unused(&name).await }.await;
    removed.map_or_else(|cause| refusal(&cause), |()| json(StatusCode::OK, &true))
}
