//! Each node's own metrics with their past: an hour by minutes, a day by 5 minutes, 7 days by 15, and the last minutes by 5 seconds
//! while somebody looks.
//!
//! What must stay true: the memory is bounded, however many tables there are: [`HISTORY_BYTES_MAX`]. What is counted since the start becomes
//! a rate, and a start of the node a gap. Nothing is read more than once a minute while nobody looks.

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

use crate::api::{Failure, MetricsHistory, MetricsSeries, SeriesName, SeriesValues};
use crate::monitored_node::MonitoredNode;
use file::Saved;
pub(crate) use machine::Machine;
use question::Question;
pub(crate) use routes::{history, names};
use sample::{Removed, Sample};
use series::{BYTES, COUNT, NODE_SERIES};
use tables::{OF_EACH, Slots, TABLES_MAX};
use tiers::{Row, Tiers};

/// Values of a row: those of the node, and of each table that has a slot.
const WIDTH: usize = NODE_SERIES + (TABLES_MAX + 1) * OF_EACH;

/// The most memory that the values take: 1,140 rows of 156 values, 4 bytes each, and what belongs to each row.
pub const HISTORY_BYTES_MAX: usize = tiers::ROWS_MAX * (WIDTH * 4 + size_of::<Row>());

/// Rates of a shorter time would say little.
const RATE_OVER_MS: u64 = 1_000;

/// The series of a table: what is before its name, the unit, and what they mean.
const OF_TABLE: [(&str, &str, &str); OF_EACH] = [
    ("table_bytes:", BYTES, "Memory of the table's rows."),
    ("table_rows:", COUNT, "Rows of the table, expired ones that are not yet deleted included."),
];

/// The past of a node's metrics.
#[derive(Debug)]
pub struct History {
    /// Where it is kept; `None`: it ends with the node.
    directory: Option<PathBuf>,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    tiers: Tiers,
    slots: Slots,
    removed: Removed,
    /// What was counted at the end of the last minute; `None` before the first look.
    minute: Option<Arc<Sample>>,
    /// What was counted last.
    latest: Option<Arc<Sample>>,
}

/// Where the values of a series are, and what it is.
struct Column {
    at: usize,
    name: SeriesName,
}

impl History {
    /// Goes on with what is in the node's data directory, if it has one. A file that makes no sense is as none.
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

    /// Notes the minute that has ended, unless that was done. To be called at least once a minute, where it may block: it looks at each
    /// table, and every 5 minutes it writes the file.
    pub fn record(&self, node: &dyn MonitoredNode) {
        let now_ms = node.catalog().now_ms();
        let saved = {
            let mut state = self.state.lock();
            if state.minute.is_none() {
                state.begin(node, now_ms);
                return;
            }
            let Some(ended_ms) = state.tiers.next_minute(now_ms) else { return };
            let is_longer = state.note_minute(node, ended_ms);
            if is_longer {
                state.free_slots();
            }
            (is_longer && self.directory.is_some()).then(|| state.saved())
        };
        self.write(saved);
    }

    /// Notes the last part of a minute, and writes the file: the node stops. May block.
    pub fn close(&self, node: &dyn MonitoredNode) {
        let saved = {
            let mut state = self.state.lock();
            if state.minute.as_ref().is_some_and(|minute| minute.is_older(node, RATE_OVER_MS)) {
                state.note_minute(node, node.catalog().now_ms());
            }
            self.directory.is_some().then(|| state.saved())
        };
        self.write(saved);
    }

    fn write(&self, saved: Option<Saved>) {
        if let Some((directory, saved)) = self.directory.as_deref().zip(saved)
            && let Err(cause) = file::write(directory, &saved)
        {
            tracing::warn!(%cause, "the history of metrics was not written; the last minutes of it end with the node");
        }
    }

    /// Has a node answer; see [`History::answer`].
    ///
    /// # Errors
    /// `NOHISTORY` too, when it has none.
    pub fn ask(node: &dyn MonitoredNode, question: &str) -> Result<String, Failure> {
        let Some(history) = node.history() else {
            let message = "this node keeps no history of its metrics; /metrics has them as they are";
            return Err(Failure { error: "NOHISTORY".to_owned(), message: message.to_owned() });
        };
        history.answer(node, question)
    }

    /// Answers `series`, or `history?` with the query of `GET /api/v1/metrics/history`, as JSON. May block: it looks at each table when the
    /// last look is 5 seconds ago.
    ///
    /// # Errors
    /// `BADQUERY`, `NOSERIES`.
    pub fn answer(&self, node: &dyn MonitoredNode, question: &str) -> Result<String, Failure> {
        let now_ms = node.catalog().now_ms();
        let mut state = self.state.lock();
        if question == "series" {
            state.look(node, now_ms);
            let series = state.columns().into_iter().map(|column| column.name).collect();
            return Ok(text(&MetricsSeries { node: node.name().to_owned(), series }));
        }
        let question = Question::read(question.strip_prefix("history?").unwrap_or_default(), now_ms)?;
        if question.to_ms >= now_ms {
            state.look(node, now_ms);
        }
        state.tell(node.name(), &question, now_ms).map(|history| text(&history))
    }
}

/// Strings and numbers: this cannot fail.
fn text(answer: &impl serde::Serialize) -> String {
    serde_json::to_string(answer).unwrap_or_default()
}

impl Sample {
    fn is_older(&self, node: &dyn MonitoredNode, age_ms: u64) -> bool {
        node.catalog().monotonic_ms().saturating_sub(self.monotonic_ms) >= age_ms
    }
}

impl State {
    /// The node has started: what was before is apart from what comes.
    fn begin(&mut self, node: &dyn MonitoredNode, now_ms: u64) {
        if self.tiers.lasting().iter().any(|tier| tier.rows().len() > 0) {
            let nothing = Row { time_ms: now_ms, values: vec![f32::NAN; WIDTH].into() };
            self.push_minute(nothing);
        }
        let sample = Arc::new(Sample::read(node, &mut self.removed).0);
        self.latest = Some(sample.clone());
        self.minute = Some(sample);
    }

    fn note_minute(&mut self, node: &dyn MonitoredNode, time_ms: u64) -> bool {
        let (sample, values) = self.read(node, self.minute.clone().as_deref());
        self.latest = Some(sample.clone());
        self.minute = Some(sample);
        self.push_minute(Row { time_ms, values })
    }

    fn push_minute(&mut self, row: Row) -> bool {
        self.tiers.push_minute(row, &|at| series::all().nth(at).is_some_and(series::Series::is_highest_kept))
    }

    /// Somebody looks: the last seconds are noted, too.
    fn look(&mut self, node: &dyn MonitoredNode, now_ms: u64) {
        if self.latest.as_ref().is_some_and(|latest| !latest.is_older(node, RATE_OVER_MS)) {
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
            let slots = tables::range(NODE_SERIES, slot).zip(OF_TABLE);
            columns.extend(
                slots.map(|(at, (kind, unit, help))| {
                    column(at, format!("{kind}{name}"), "Tables", unit, help)
                }),
            );
        }
        columns
    }

    fn tell(&self, node: &str, question: &Question, now_ms: u64) -> Result<MetricsHistory, Failure> {
        let columns = self.columns();
        let points = self.tiers.points(question.from_ms, question.to_ms, now_ms);
        let values = |name: &String| {
            let column = columns.iter().find(|column| column.name.name == *name).ok_or_else(|| {
                let names: Vec<&str> = columns.iter().map(|column| column.name.name.as_str()).collect();
                let message =
                    format!("there is no series {name:?} on {node}; there are: {}", names.join(", "));
                Failure { error: "NOSERIES".to_owned(), message }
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
        let tiers = self.tiers.lasting().iter();
        let tiers = tiers.map(|tier| (tier.step_ms, tier.rows().map(row).collect())).collect();
        Saved { names: columns.into_iter().map(|column| column.name.name).collect(), tiers }
    }

    /// Takes over what was saved, as far as this version has the series.
    fn fill(&mut self, saved: Saved) {
        let slots = &mut self.slots;
        let mut slot_of = |name: &String| {
            series::all().position(|series| series.name == name).or_else(|| {
                let (offset, table) = OF_TABLE
                    .iter()
                    .enumerate()
                    .find_map(|(offset, (kind, ..))| Some((offset, name.strip_prefix(kind)?)))?;
                Some(tables::range(NODE_SERIES, slots.take(table)?).start + offset)
            })
        };
        let at: Vec<Option<usize>> = saved.names.iter().map(&mut slot_of).collect();
        for (step_ms, rows) in saved.tiers {
            let Some(tier) = self.tiers.lasting_of(step_ms) else { continue };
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
