//! The second pass over a backup: sends its records to the node in batches, in the order of the file.

use mnemon_http::api::Imported;

use super::batch::Batch;
use super::plan::Plan;
use super::reading::{self, Source};
use crate::error::CliError;
use crate::operator::Target;

/// Sends the records of a backup to the tables of its plan. Returns the counts of each table.
///
/// # Errors
/// `Refused`; the tables may then be partially loaded.
pub(super) fn load(
    target: &Target,
    plan: &Plan,
    source: &dyn Source,
    undefined_as_null: bool,
) -> Result<Vec<Imported>, CliError> {
    let new_batch = |planned| {
        let planned: &super::plan::TablePlan = planned;
        Batch::new(target, &planned.schema, undefined_as_null)
    };
    let mut batches: Vec<Batch<'_>> = plan.tables.iter().map(new_batch).collect();
    let mut current = 0;
    let sent = reading::each(source, &plan.definitions, "importing", |item| {
        let Some(place) = plan.destinations.get(item.table).copied().flatten() else { return Ok(()) };
        if place != current
            && let Some(before) = batches.get_mut(std::mem::replace(&mut current, place))
        {
            // The backup has moved on to another table, so send the previous table's batch to free its memory.
            before.send()?;
        }
        batches.get_mut(place).map_or(Ok(()), |batch| batch.add(item.change))
    });
    let sent = sent.and_then(|()| batches.iter_mut().try_for_each(Batch::send));
    let done: Vec<Imported> = batches.iter().map(Batch::done).collect();
    match sent {
        Ok(()) => Ok(done),
        Err(cause) => {
            let sent: u64 = done.iter().map(|done| done.records).sum();
            Err(CliError::Refused(format!(
                "{cause}; the tables are partially loaded ({sent} records in total); import them again with --replace"
            )))
        }
    }
}
