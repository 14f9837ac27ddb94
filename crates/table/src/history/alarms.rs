//! The alarm `history`: a consumer is about to lose changes or has lost some, or a history is much shorter than its age limit.

use std::time::Duration;

use super::{Consumer, ConsumerStatus, Period, limits_of};
use crate::catalog::Catalog;
use crate::diagnostics::{Alarm, RaisedAlarm};
use crate::error::TableError;
use crate::table::Table;

const NAME: &str = "history";
/// A consumer raises a warning once its unread changes take this much of a limit.
const WARNING_PERCENT: u64 = 50;
/// A table raises a warning if its history covers less than this fraction of its age limit.
const SHORT_DIVISOR: u64 = 10;

/// The alarms of this kind on one node.
#[derive(Default)]
pub struct HistoryAlarms(Vec<RaisedAlarm>);

impl HistoryAlarms {
    /// Recomputes the alarms. They are unchanged while a table is unavailable.
    pub async fn update(&mut self, catalog: &Catalog) {
        if let Ok(alarms) = current(catalog).await {
            self.0 = alarms.into_iter().map(|alarm| catalog.diagnostics.alarms.raise(alarm)).collect();
        }
    }
}

async fn current(catalog: &Catalog) -> Result<Vec<Alarm>, TableError> {
    let mut alarms = Vec::from_iter(Consumer::list(catalog, None).await?.iter().filter_map(of_consumer));
    for table in super::tables(catalog) {
        match of_table(&table).await {
            Err(TableError::NoTable(_) | TableError::NoHistory(_)) => {}
            alarm => alarms.extend(alarm?),
        }
    }
    Ok(alarms)
}

fn of_consumer(ConsumerStatus { table, name, backlog_percent, .. }: &ConsumerStatus) -> Option<Alarm> {
    let (text, cure) = match backlog_percent {
        None => (
            format!("Consumer {name:?} of table {table:?} has lost changes."),
            format!("Restart it from a snapshot with T.CONSUMER {table} {name} SNAPSHOT, or delete it."),
        ),
        Some(percent @ WARNING_PERCENT..) => (
            format!(
                "The changes that consumer {name:?} has not read take {percent} % of the history of table {table:?}."
            ),
            "Start the consumer or speed it up, or keep more history with T.HISTORY.".to_owned(),
        ),
        Some(_) => return None,
    };
    let (subject, is_critical) = (format!("{table}/{name}"), backlog_percent.is_none());
    Some(Alarm { name: NAME.to_owned(), subject, text, cure, is_critical })
}

async fn of_table(table: &Table) -> Result<Option<Alarm>, TableError> {
    let Some(limits) = limits_of(table) else { return Ok(None) };
    let period = Period::current(table).await?;
    let covered_ms = table.now_ms().saturating_sub(period.start.time_ms());
    let duration = |ms: u64| humantime::format_duration(Duration::from_secs(ms / 1_000));
    Ok((period.is_full && covered_ms < limits.age_ms / SHORT_DIVISOR).then(|| Alarm {
        name: NAME.to_owned(),
        subject: table.name(),
        text: format!(
            "The history of table {:?} is full, and covers only {} instead of {}.",
            table.name(),
            duration(covered_ms),
            duration(limits.age_ms)
        ),
        cure: "Raise its BYTES or lower its KEEP with T.HISTORY.".to_owned(),
        is_critical: false,
    }))
}
