//! Imports the text of a request body into a table, as it arrives.

use std::io::{BufReader, Read};
use std::sync::Arc;

use axum::Extension;
use axum::body::Body;
use axum::extract::{Path, RawQuery, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse as _, Response};
use mnemon_backup::BackupError;
use mnemon_backup::text::{ImportOptions, ImportReport, TextFormat, records, schema_of, write_lines};
use mnemon_table::{Catalog, Table, TableError, check_whole};
use serde::Deserialize;

use crate::access::Caller;
use crate::api::Imported;
use crate::backups::{refusal, refusal_with};
use crate::route::{Shared, json, run_blocking};
use crate::upload;

#[derive(Deserialize)]
struct Wanted {
    #[serde(default)]
    format: TextFormat,
    encoding: Option<String>,
    delimiter: Option<char>,
    decimal: Option<String>,
    quotes: Option<String>,
    ignore_columns: Option<String>,
}

fn options_of(query: &str) -> Result<ImportOptions, BackupError> {
    let wanted: Wanted = serde_urlencoded::from_str(query)
        .map_err(|cause| BackupError::Unsupported(format!("invalid query: {cause}")))?;
    let mut options = ImportOptions::from(wanted.format);
    if let Some(delimiter) = wanted.delimiter {
        let byte = u8::try_from(delimiter).ok().filter(|byte| byte.is_ascii() && !b"\"\r\n".contains(byte));
        let cause = "the delimiter must be an ASCII character other than a quote or a line break";
        options.delimiter = Some(byte.ok_or_else(|| BackupError::Unsupported(cause.to_owned()))?);
    }
    options.encoding = wanted.encoding.as_deref().map(str::parse).transpose()?;
    options.decimal = wanted.decimal.as_deref().map(str::parse).transpose()?;
    options.quotes = wanted.quotes.as_deref().map(str::parse).transpose()?;
    let ignored = wanted.ignore_columns.iter().flat_map(|names| names.split(','));
    options.ignored_columns = ignored.map(|name| name.trim().to_owned()).collect();
    Ok(options)
}

/// `POST /api/v1/tables/NAME/import`
pub(crate) async fn import(
    State(shared): State<Shared>,
    Extension(caller): Extension<Caller>,
    Path(name): Path<String>,
    RawQuery(query): RawQuery,
    body: Body,
) -> Response {
    if let Err(refused) = caller.check_write(&*shared.node, &name) {
        return refused.into_response();
    }
    let options = match options_of(&query.unwrap_or_default()) {
        Ok(options) => options,
        Err(cause) => return refusal(&cause),
    };
    let table = match open(shared.node.catalog(), &name).await {
        Ok(table) => table,
        Err(cause) => return refusal(&cause.into()),
    };
    let (feed, input) = upload::read_blocking(body, shared.body_within);
    let runtime = tokio::runtime::Handle::current();
    let written = run_blocking(shared.node, move |node| {
        mnemon_platform::block_on(&runtime, write(node.catalog(), &table, options, input))
    });
    let (fed, response) = tokio::join!(feed, written);
    fed.map_or_else(|refused| refused.into_response(), |()| response)
}

async fn open(catalog: &Catalog, name: &str) -> Result<Arc<Table>, TableError> {
    catalog.catch_up_if_unknown(name).await?;
    // Refresh the schema, which other nodes may have changed. An error is ignored here, because the next
    // access to the table reports it.
    drop(catalog.open(name).await);
    check_whole(name)?;
    catalog.get(name)
}

async fn write(catalog: &Catalog, table: &Table, options: ImportOptions, input: impl Read) -> Response {
    let (schema, mut report) = (schema_of(table), ImportReport::default());
    let mut lines = match records(options, &schema, table.is_database(), BufReader::new(input)) {
        Ok(lines) => lines,
        Err(cause) => return refusal(&cause),
    };
    let written = write_lines(catalog, table, &mut lines, &mut report).await;
    let ImportReport { records, replaced, .. } = report;
    match written {
        Ok(()) => json(StatusCode::OK, &Imported { records, replaced, warnings: lines.warnings() }),
        Err(cause) if records == 0 => refusal(&cause),
        Err(cause) => refusal_with(&cause, format!("{cause}; records imported before the error: {records}")),
    }
}
