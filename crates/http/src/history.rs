//! The history of a node's own metrics: 1 hour in 1-minute steps, 1 day in 5-minute steps, and 7 days in
//! 15-minute steps. While a client is watching, the last minutes are also sampled every 5 seconds.
//!
//! Invariants: memory is bounded by [`HISTORY_BYTES_MAX`], regardless of the number of tables. Cumulative
//! counters are converted to rates, and a node restart appears as a gap. Unless a client is watching, nothing
//! is sampled more than once per minute.

mod file;
mod histogram;
mod machine;
mod question;
mod routes;
mod sample;
mod series;
mod tables;
mod tiers;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;

use crate::api::{ErrorCode, Failure, MetricsHistory, MetricsSeries, SeriesName, SeriesValues};
use crate::monitored_node::MonitoredNode;
use file::Saved;
pub(crate) use machine::Machine;
use question::HistoryQuery;
pub(crate) use routes::{history, names};
use sample::{Removed, Sample};
use series::{BYTES, COUNT, NODE_SERIES};
use tables::{SERIES_PER_TABLE, Slots, TABLES_MAX};
use tiers::{Row, Tiers};

/// The number of values per row: one for each series of the node, plus those of the largest tables and of all
/// other tables combined.
const WIDTH: usize = NODE_SERIES + (TABLES_MAX + 1) * SERIES_PER_TABLE;

/// The maximum memory for the values: 1,140 rows of 156 values at 4 bytes each, plus the overhead per row.
pub const HISTORY_BYTES_MAX: usize = tiers::ROWS_MAX * (WIDTH * 4 + size_of::<Row>());

/// The shortest interval between two samples from which a rate is computed.
const MIN_RATE_INTERVAL_MS: u64 = 1_000;

/// The per-table series: name prefix, unit and description.
const TABLE_SERIES: [(&str, &str, &str); SERIES_PER_TABLE] = [
    ("table_bytes:", BYTES, "Memory used by the table's rows."),
    ("table_rows:", COUNT, "Rows in the table, including expired rows not yet deleted."),
];

/// The history of a node's metrics.
#[derive(Debug)]
pub struct History {
    /// The directory of the history file, or `None` if the history is not persisted.
    directory: Option<PathBuf>,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    tiers: Tiers,
    slots: Slots,
    removed: Removed,
    /// The sample at the end of the last minute, or `None` before the first sample.
    minute: Option<Arc<Sample>>,
    /// The most recent sample.
    latest: Option<Arc<Sample>>,
}

/// A series and its index within a row.
struct Column {
    at: usize,
    name: SeriesName,
}

impl History {
    /// Opens the history and loads it from the node's data directory, if it has one. An invalid file is
    /// ignored.
    #[must_use]
    pub fn open(directory: Option<&Path>) -> Self {
        let mut state = State {
            tiers: Tiers::new(),
            slots: Slots::default(),
            removed: Removed::default(),
            minute: None,
            latest: None,
        };
        if let Some(saved) = directory.and_then(file::read) {
            state.fill(saved);
        }
        Self { directory: directory.map(Path::to_owned), state: Mutex::new(state) }
    }

    /// Records the minute that has just ended, unless it is already recorded. Call at least once per minute.
    /// May block: it visits every table, and writes the file every 5 minutes.
    pub fn record(&self, node: &dyn MonitoredNode) {
        let now_ms = node.catalog().now_ms();
        let saved = {
            let mut state = self.state.lock();
            if state.minute.is_none() {
                state.begin(node, now_ms);
                return;
            }
            let Some(ended_ms) = state.tiers.next_minute(now_ms) else { return };
            let is_longer = state.record_minute(node, ended_ms);
            if is_longer {
                state.free_slots();
            }
            (is_longer && self.directory.is_some()).then(|| state.saved())
        };
        self.write(saved);
    }

    /// Records the final partial minute and writes the file. Call when the node stops. May block.
    pub fn close(&self, node: &dyn MonitoredNode) {
        let saved = {
            let mut state = self.state.lock();
            if state.minute.as_ref().is_some_and(|minute| minute.is_older(node, MIN_RATE_INTERVAL_MS)) {
                state.record_minute(node, node.catalog().now_ms());
            }
            self.directory.is_some().then(|| state.saved())
        };
        self.write(saved);
    }

    fn write(&self, saved: Option<Saved>) {
        if let Some((directory, saved)) = self.directory.as_deref().zip(saved)
            && let Err(cause) = file::write(directory, &saved)
        {
            tracing::warn!(%cause, "cannot write the metrics history; its latest samples will be lost when the node stops");
        }
    }

    /// Queries a node's history; see [`History::answer`].
    ///
    /// # Errors
    /// The errors of [`History::answer`], or `NOHISTORY` if the node records no history.
    pub fn ask(node: &dyn MonitoredNode, question: &str) -> Result<String, Failure> {
        let Some(history) = node.history() else {
            let message = "this node stores no metrics history; /metrics has the current values";
            return Err(Failure::new(ErrorCode::NoHistory, message.to_owned()));
        };
        history.answer(node, question)
    }

    /// Returns the JSON reply to `question`, which is either `series` (list the series) or `history?`
    /// followed by the query string of `GET /api/v1/metrics/history`. May block: it visits every table if the
    /// last sample is at least 5 seconds old.
    ///
    /// # Errors
    /// `BADQUERY`, `NOSERIES`.
    pub fn answer(&self, node: &dyn MonitoredNode, question: &str) -> Result<String, Failure> {
        let now_ms = node.catalog().now_ms();
        let mut state = self.state.lock();
        if question == "series" {
            state.sample_live(node, now_ms);
            let series = state.columns().into_iter().map(|column| column.name).collect();
            return Ok(text(&MetricsSeries { node: node.name().to_owned(), series }));
        }
        let question = HistoryQuery::read(question.strip_prefix("history?").unwrap_or_default(), now_ms)?;
        if question.to_ms >= now_ms {
            state.sample_live(node, now_ms);
        }
        state.query_history(node.name(), &question, now_ms).map(|history| text(&history))
    }
}

/// Serialises a reply as JSON. This cannot fail, because replies contain only strings and numbers.
fn text(answer: &impl serde::Serialize) -> String {
    serde_json::to_string(answer).unwrap_or_default()
}

impl Sample {
    fn is_older(&self, node: &dyn MonitoredNode, age_ms: u64) -> bool {
        node.catalog().monotonic_ms().saturating_sub(self.monotonic_ms) >= age_ms
    }
}

impl State {
    /// Takes the first sample after startup, and inserts a gap after any earlier history.
    fn begin(&mut self, node: &dyn MonitoredNode, now_ms: u64) {
        if self.tiers.persisted().iter().any(|tier| tier.rows().len() > 0) {
            let nothing = Row { time_ms: now_ms, values: vec![f32::NAN; WIDTH].into() };
            self.push_minute(nothing);
        }
        let sample = Arc::new(Sample::read(node, &mut self.removed).0);
        self.latest = Some(sample.clone());
        self.minute = Some(sample);
    }

    fn record_minute(&mut self, node: &dyn MonitoredNode, time_ms: u64) -> bool {
        let (sample, values) = self.read(node, self.minute.clone().as_deref());
        self.latest = Some(sample.clone());
        self.minute = Some(sample);
        self.push_minute(Row { time_ms, values })
    }

    fn push_minute(&mut self, row: Row) -> bool {
        self.tiers
            .push_minute(row, &|at| series::all().nth(at).is_some_and(series::Series::downsamples_by_max))
    }

    /// Takes an extra sample at the 5-second resolution if one is due. Called when a client queries the
    /// history.
    fn sample_live(&mut self, node: &dyn MonitoredNode, now_ms: u64) {
        if self.latest.as_ref().is_some_and(|latest| !latest.is_older(node, MIN_RATE_INTERVAL_MS)) {
            return;
        }
        if self.tiers.is_live_due(now_ms) {
            let (sample, values) = self.read(node, self.latest.clone().as_deref());
            self.latest = Some(sample);
            self.tiers.push_live(Row { time_ms: now_ms, values });
        }
    }

    fn read(&mut self, node: &dyn MonitoredNode, before: Option<&Sample>) -> (Arc<Sample>, Box<[f32]>) {
        let (sample, mut sizes) = Sample::read(node, &mut self.removed);
        let tiers = &mut self.tiers;
        let of_tables = self.slots.values(&mut sizes, |slot| tiers.clear(tables::range(NODE_SERIES, slot)));
        let values = series::all().map(|series| series.value(&sample, before)).chain(of_tables).collect();
        (Arc::new(sample), values)
    }

    fn free_slots(&mut self) {
        let tiers = &self.tiers;
        self.slots.free(|slot| tiers.has_any(&tables::range(NODE_SERIES, slot)));
    }

    fn columns(&self) -> Vec<Column> {
        let column = |at, name: String, group: &str, unit: &str, help: &str| Column {
            at,
            name: SeriesName { name, group: group.to_owned(), unit: unit.to_owned(), help: help.to_owned() },
        };
        let of_node = series::all().enumerate();
        let mut columns: Vec<Column> =
            of_node.map(|(at, of)| column(at, of.name.to_owned(), of.group, of.unit, of.help)).collect();
        for (slot, name) in self.slots.names().enumerate() {
            let Some(name) = name else { continue };
            let slots = tables::range(NODE_SERIES, slot).zip(TABLE_SERIES);
            columns.extend(
                slots.map(|(at, (kind, unit, help))| {
                    column(at, format!("{kind}{name}"), "Tables", unit, help)
                }),
            );
        }
        columns
    }

    fn query_history(
        &self,
        node: &str,
        question: &HistoryQuery,
        now_ms: u64,
    ) -> Result<MetricsHistory, Failure> {
        let columns = self.columns();
        let points = self.tiers.points(question.from_ms, question.to_ms, now_ms);
        let values = |name: &String| {
            let column = columns.iter().find(|column| column.name.name == *name).ok_or_else(|| {
                let message = format!(
                    "there is no series {name:?} on {node}; GET /api/v1/metrics/series lists the names"
                );
                Failure::new(ErrorCode::NoSeries, message)
            })?;
            let value = |row: &Row| row.values.get(column.at).copied().filter(|value| !value.is_nan());
            let values = points.points.iter().map(|(_, row)| row.and_then(value)).collect();
            Ok(SeriesValues { name: name.clone(), unit: column.name.unit.clone(), values })
        };
        Ok(MetricsHistory {
            node: node.to_owned(),
            now_ms,
            from_ms: question.from_ms,
            to_ms: question.to_ms,
            step_ms: points.step_ms,
            series: question.series.iter().map(values).collect::<Result<_, Failure>>()?,
            times_ms: points.points.iter().map(|(time_ms, _)| *time_ms).collect(),
        })
    }

    fn saved(&self) -> Saved {
        let columns = self.columns();
        let row = |row: &Row| {
            let value = |column: &Column| row.values.get(column.at).copied().unwrap_or(f32::NAN);
            (row.time_ms, columns.iter().map(value).collect())
        };
        let tiers = self.tiers.persisted().iter();
        let tiers = tiers.map(|tier| (tier.step_ms, tier.rows().map(row).collect())).collect();
        Saved { names: columns.into_iter().map(|column| column.name.name).collect(), tiers }
    }

    /// Loads the saved values of the series that this version knows.
    fn fill(&mut self, saved: Saved) {
        let slots = &mut self.slots;
        let mut slot_of = |name: &String| {
            series::all().position(|series| series.name == name).or_else(|| {
                let (offset, table) = TABLE_SERIES
                    .iter()
                    .enumerate()
                    .find_map(|(offset, (kind, ..))| Some((offset, name.strip_prefix(kind)?)))?;
                Some(tables::range(NODE_SERIES, slots.take(table)?).start + offset)
            })
        };
        let at: Vec<Option<usize>> = saved.names.iter().map(&mut slot_of).collect();
        for (step_ms, rows) in saved.tiers {
            let Some(tier) = self.tiers.persisted_with_step(step_ms) else { continue };
            for (time_ms, saved) in rows {
                let mut values = vec![f32::NAN; WIDTH];
                for (at, value) in at.iter().zip(saved) {
                    if let Some(slot) = at.and_then(|at| values.get_mut(at)) {
                        *slot = value;
                    }
                }
                tier.push(Row { time_ms, values: values.into() });
            }
        }
    }
}
