//! A table's history setting, and the steps with which each replica group follows it.
//!
//! The setting is part of the schema, but a history begins or ends with a log entry of its own group. Any reader
//! proposes a missing step, and so does the group's leader once per second. New rows, as after a restore, therefore get
//! a new history without any help from the job that has created them.

use mnemon_store::history::{HistoryLimits, HistoryStep};
use serde::{Deserialize, Serialize};

use super::Period;
use crate::directory::{DATABASE_NAMES, table_of_partition};
use crate::error::TableError;
use crate::local::LocalTable;
use crate::protection::{database_of, setting_of};
use crate::router::row_transfer::random_number;
use crate::schema::{Consistency, Schema};
use crate::table::Table;
use crate::table_version::TableVersion;

/// 24 hours or 64 MiB.
pub const DEFAULT_LIMITS: HistoryLimits = HistoryLimits { age_ms: 24 * 3_600_000, bytes: 64 << 20 };
/// Keeps sums of limits, and their encoding between nodes, within range.
const MAX_LIMIT: u64 = 1 << 48;

/// How much history a table keeps.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct HistorySetting {
    /// Rises with each change, so that a delayed step cannot undo a later one.
    number: u64,
    /// `None` if history was turned off.
    limits: Option<HistoryLimits>,
}

/// The limits of a table's whole history, if it keeps one.
#[must_use]
pub fn limits_of(table: &TableVersion) -> Option<HistoryLimits> {
    setting_of(table, Schema::history)?.limits
}

/// Whether history has ever been turned on or off for a table.
#[must_use]
pub fn has_setting(table: &TableVersion) -> bool {
    setting_of(table, Schema::history).is_some()
}

/// Returns the setting's number and the limits per partition, if the table keeps history. Uses the newer of two
/// settings, because the handle may be outdated, and the schema of a database's partition lacks the setting.
pub(crate) fn share_of_setting(
    table: &TableVersion,
    schema: &Schema,
    partitions: usize,
) -> Option<(u64, HistoryLimits)> {
    let known = schema.history().into_iter().chain(setting_of(table, Schema::history));
    let HistorySetting { number, limits } = known.max_by_key(|setting| setting.number)?;
    Some((number, share(limits?, partitions)))
}

fn share(limits: HistoryLimits, partitions: usize) -> HistoryLimits {
    HistoryLimits { bytes: limits.bytes.div_ceil(partitions as u64), ..limits }
}

pub(crate) fn check_setting(table: &Table, limits: Option<HistoryLimits>) -> Result<(), TableError> {
    if table.consistency() == Consistency::Eventual {
        let cause =
            "it is eventually consistent, so its changes have no order; use a table with consistency strong";
        return Err(TableError::Unsupported { table: table.name(), cause });
    }
    let is_valid = |limit: u64| (1..=MAX_LIMIT).contains(&limit);
    if limits.is_some_and(|limits| !is_valid(limits.age_ms) || !is_valid(limits.bytes)) {
        let cause =
            format!("the age in milliseconds and the size of a history must be from 1 to {MAX_LIMIT}");
        return Err(TableError::BadSchema(cause));
    }
    if let Some((HistoryLimits { bytes, .. }, max)) = limits.zip(table.diagnostics().max_memory())
        && table.is_database()
        && bytes > max / 2
    {
        return Err(TableError::BadSchema(format!(
            "a database reserves the size of its history, and {bytes} bytes are more than half of the memory limit; \
             choose a smaller size"
        )));
    }
    Ok(())
}

/// Returns a schema with another setting.
pub(crate) fn with_limits(
    schema: &Schema,
    limits: Option<HistoryLimits>,
    now_ms: u64,
) -> Result<Schema, TableError> {
    let keeps_less =
        |old: HistoryLimits| limits.is_none_or(|new| new.age_ms < old.age_ms || new.bytes < old.bytes);
    if schema.is_protected() && schema.history().and_then(|old| old.limits).is_some_and(keeps_less) {
        return Err(TableError::Protected(schema.name().to_owned()));
    }
    // The time keeps the numbers rising when a restore brings back an earlier schema.
    let number = schema.history().map_or(now_ms, |old| now_ms.max(old.number + 1));
    schema.alter().history(Some(HistorySetting { number, limits })).build()
}

/// Waits until all partitions follow the setting.
pub(crate) async fn apply_setting(table: &Table) -> Result<(), TableError> {
    match Period::current(table).await {
        Ok(_) | Err(TableError::NoHistory(_)) => Ok(()),
        Err(cause) => Err(cause),
    }
}

/// Proposes the step that a replica lacks, if this node leads its group. A step that fails is proposed again later.
pub(crate) fn follow_setting(rows: &LocalTable) {
    if rows.replica().deletes_expired()
        && let Some(step) = missing_step(rows)
    {
        drop(rows.replica().change_history(rows.id(), step));
    }
}

/// The step after which a replica's history matches the setting. Rows that are being moved are left alone.
pub(super) fn missing_step(rows: &LocalTable) -> Option<HistoryStep> {
    let HistorySetting { number, limits } = setting_of(rows, Schema::history)?;
    if rows.is_write_locked() || !rows.copy().is_open() || rows.schema().is_eventual() {
        return None;
    }
    let (partitions, usage) = (partitions_beside(rows)?, rows.copy().history_usage());
    let Some(limits) = limits else {
        return usage.filter(|(_, known, _)| *known <= number).map(|_| HistoryStep::End { setting: number });
    };
    let limits = share(limits, partitions);
    let is_current =
        usage.is_some_and(|(kept, known, _)| known > number || (known, kept) == (number, limits));
    (!is_current || rows.copy().is_receiving_history()).then(|| HistoryStep::Keep {
        setting: number,
        limits,
        epoch: random_number(),
    })
}

/// The number of partitions of the table to which these rows belong, or `None` if its layout does not include them.
fn partitions_beside(rows: &LocalTable) -> Option<usize> {
    let name = rows.name();
    let whole = database_of(rows).map(|number| DATABASE_NAMES[number]).or_else(|| table_of_partition(&name));
    let Some(whole) = whole.filter(|whole| *whole != name) else { return Some(1) };
    let of = rows.router.catalog()?.directory().partitions_of(whole)?.clone();
    of.names().contains(&name).then(|| of.names().len())
}
