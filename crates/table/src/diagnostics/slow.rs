//! The slow operations of the library and of Erlang clients, and the slow queries of all interfaces.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use mnemon_platform::waits::WaitTimes;
use parking_lot::Mutex;

use crate::query::Query;
use crate::table_version::TableVersion;

/// The number of operations, and of query shapes, that are retained.
const CAPACITY: usize = 128;

/// A slow operation.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SlowCall {
    /// When it ended, in milliseconds since the epoch.
    pub time_ms: u64,
    /// Its duration.
    pub took: Duration,
    /// Its waiting times, by cause.
    pub waits: WaitTimes,
    /// Its name in its interface.
    pub name: String,
    /// Its table.
    pub table: Option<String>,
    /// Its key.
    pub key: Option<String>,
    /// Its Erlang node, or the name for the embedding program.
    pub client: String,
}

/// The slow queries on one table that differ only in their values.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SlowShape {
    /// How the last one found its records.
    pub plan: String,
    /// Their number.
    pub count: u64,
    /// Their total duration.
    pub total: Duration,
    /// The duration of the slowest.
    pub longest: Duration,
    /// When the last one ended, in milliseconds since the epoch.
    pub last_ms: u64,
}

/// The most recent slow operations and query shapes.
#[derive(Debug, Default)]
pub struct SlowLog {
    calls: Mutex<VecDeque<SlowCall>>,
    /// By table and shape.
    shapes: Mutex<BTreeMap<(String, String), SlowShape>>,
}

impl SlowLog {
    /// Adds an operation.
    pub fn add(&self, call: SlowCall) {
        let mut calls = self.calls.lock();
        calls.truncate(CAPACITY - 1);
        calls.push_front(call);
    }

    /// The operations, newest first.
    pub fn calls(&self) -> VecDeque<SlowCall> {
        self.calls.lock().clone()
    }

    /// The queries, by table and shape.
    pub fn shapes(&self) -> BTreeMap<(String, String), SlowShape> {
        self.shapes.lock().clone()
    }

    #[cold]
    pub(super) fn add_query(&self, table: &TableVersion, query: &Query, took: Duration) {
        let (id, plan) = ((table.name(), query.shape(&table.schema())), describe_plan(table, query));
        let mut shapes = self.shapes.lock();
        let known = shapes.remove(&id).unwrap_or_default();
        if shapes.len() == CAPACITY
            && let Some(oldest) = shapes.iter().min_by_key(|(_, of)| of.last_ms).map(|(id, _)| id.clone())
        {
            shapes.remove(&oldest);
        }
        debug_assert!(shapes.len() < CAPACITY, "the number of shapes is limited");
        let (count, total, longest) = (known.count + 1, known.total + took, known.longest.max(took));
        shapes.insert(id, SlowShape { plan, count, total, longest, last_ms: table.now_ms() });
    }
}

fn describe_plan(table: &TableVersion, query: &Query) -> String {
    let Ok(plan) = table.explain_query(query) else { return "unknown".to_owned() };
    let access = plan.access.to_string();
    if plan.partitions > 1 { format!("{access} in {} partitions", plan.partitions) } else { access }
}
