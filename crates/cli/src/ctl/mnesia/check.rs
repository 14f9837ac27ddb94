//! The first pass over a backup: counts its records and finds those that Mnemon does not support. It changes nothing.

use mnemon_backup::text::put_json;
use mnemon_http::api::BODY_BYTES_MAX;
use mnemon_mnesia::Change;
use mnemon_table::schema::Schema;
use mnemon_term::RecordRef;

use super::plan::{Plan, TablePlan};
use super::reading::{self, Source};
use crate::error::CliError;

/// An upper bound on the ratio of a term's JSON size to its encoded size.
const TEXT_FACTOR: usize = 16;

/// Reads the whole backup and adds the counts to the plan.
///
/// # Errors
/// `Refused` if the file is invalid.
pub(super) fn check(source: &dyn Source, plan: &mut Plan) -> Result<(), CliError> {
    let (destinations, tables) = (&plan.destinations, &mut plan.tables);
    let mut text = Vec::new();
    reading::each(source, &plan.definitions, "checking", |item| {
        let destination = destinations.get(item.table).copied().flatten();
        let Some(table) = destination.and_then(|place| tables.get_mut(place)) else { return Ok(()) };
        match unsupported(&table.schema, &item.change, &mut text) {
            Some(cause) => count_unsupported(table, item.number, cause),
            None if matches!(item.change, Change::Write(_)) => table.records += 1,
            None => table.deletions += 1,
        }
        Ok(())
    })
}

fn count_unsupported(table: &mut TablePlan, number: u64, cause: String) {
    let found = table.unsupported_records.entry(cause).or_default();
    found.count += 1;
    if found.count == 1 {
        found.first = number;
    }
}

/// The reason why a record cannot be imported, or `None` if it can.
pub(super) fn unsupported(schema: &Schema, change: &Change, text: &mut Vec<u8>) -> Option<String> {
    match change {
        Change::Write(record) => exceeded_limit(schema, record.as_ref(), text).map(str::to_owned),
        Change::Unsupported { attribute, cause, .. } => {
            let names = schema.attribute_names();
            let name = attribute.and_then(|place| names.get(place));
            Some(name.map_or_else(|| cause.clone(), |name| format!("{cause} in {name}")))
        }
        _ => None,
    }
}

/// The limit that a record exceeds, if any.
pub(super) fn exceeded_limit(
    schema: &Schema,
    record: RecordRef<'_>,
    text: &mut Vec<u8>,
) -> Option<&'static str> {
    if schema.check(record).is_err() {
        // All attributes have the type `any`, so only a length limit can fail the check.
        return Some("a key or indexed value that is too long for a disc_only table");
    }
    if record.as_bytes().len() < BODY_BYTES_MAX / TEXT_FACTOR {
        return None;
    }
    text.clear();
    let written = put_json(record, &schema.attribute_names(), None, text);
    (written.is_err() || text.len() > BODY_BYTES_MAX).then_some("more than 4 MiB of text as JSON")
}
