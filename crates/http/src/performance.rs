//! Slow operations and notable keys, merged from all nodes. A caller sees only the tables that it may read.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use axum::Extension;
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::Response;
use mnemon_platform::waits::Wait;
use mnemon_table::diagnostics::{KeyReport, SlowCall, SlowShape};

use crate::api::{BigKeys, KeyAmount, Performance, SlowOperation, SlowQuery};
use crate::journal::to_json_line;
use crate::peers::{self, Gathered};
use crate::route::{Shared, json};
use crate::{Caller, MonitoredNode};

const SLOW_MAX: usize = 100;
const KEYS_MAX: usize = 20;
/// The keys that one node reports. There are more than are shown, because the caller may not see them all.
const NODE_KEYS_MAX: usize = 200;
const SCAN_WITHIN: Duration = Duration::from_secs(1);

fn of_node(node: &dyn MonitoredNode, mut keys: Vec<KeyReport>) -> Vec<KeyAmount> {
    keys.sort_by_key(|key| Reverse(key.amount));
    let convert = |KeyReport { table, key, amount }| KeyAmount {
        table,
        key,
        amount,
        nodes: vec![node.name().to_owned()],
    };
    keys.into_iter().take(NODE_KEYS_MAX).map(convert).collect()
}

/// The slow operations of the library and of Erlang clients.
fn slow_calls(node: &dyn MonitoredNode) -> impl Iterator<Item = SlowOperation> {
    let describe = |SlowCall { time_ms, took, waits, name, table, key, client }| SlowOperation {
        node: node.name().to_owned(),
        time_ms,
        command: name,
        table,
        key,
        client,
        took_us: took.as_micros() as u64,
        lock_us: waits.of(Wait::Lock),
        leader_us: waits.of(Wait::Leader),
        network_us: waits.of(Wait::Network),
        disk_us: waits.of(Wait::Disk),
    };
    node.catalog().diagnostics.slow.calls().into_iter().map(describe)
}

fn slow_queries(node: &dyn MonitoredNode) -> impl Iterator<Item = SlowQuery> {
    let describe = |((table, shape), SlowShape { plan, count, total, longest, last_ms })| {
        let (total_us, longest_us) = (total.as_micros() as u64, longest.as_micros() as u64);
        SlowQuery { table, shape, plan, count, total_us, longest_us, last_ms }
    };
    node.catalog().diagnostics.slow.shapes().into_iter().map(describe)
}

/// Combines the nodes' reports of each shape, and returns those with the highest total duration.
fn merge_queries(mut queries: Vec<SlowQuery>) -> Vec<SlowQuery> {
    queries.sort_by_cached_key(|query| (query.table.clone(), query.shape.clone(), Reverse(query.last_ms)));
    queries.dedup_by(|older, newest| {
        let is_same = older.table == newest.table && older.shape == newest.shape;
        if is_same {
            (newest.count, newest.total_us) = (newest.count + older.count, newest.total_us + older.total_us);
            newest.longest_us = newest.longest_us.max(older.longest_us);
        }
        is_same
    });
    queries.sort_by_key(|query| Reverse(query.total_us));
    queries.truncate(KEYS_MAX);
    queries
}

/// This node's part of [`report`].
pub(crate) fn answer(node: &dyn MonitoredNode) -> String {
    to_json_line(&Performance {
        slow: node.slow_operations(SLOW_MAX).into_iter().chain(slow_calls(node)).collect(),
        slow_queries: slow_queries(node).collect(),
        hot_keys: of_node(node, node.catalog().hot_keys(NODE_KEYS_MAX)),
        conflicts: of_node(node, node.catalog().contended_keys(NODE_KEYS_MAX)),
        missing: Vec::new(),
    })
}

/// This node's part of [`big_keys`]. Blocks.
pub(crate) fn answer_big_keys(node: &dyn MonitoredNode) -> String {
    let found = node.catalog().big_keys(KEYS_MAX, SCAN_WITHIN);
    to_json_line(&BigKeys {
        keys: of_node(node, found.keys),
        scanned: found.scanned,
        skipped: found.skipped,
        missing: Vec::new(),
    })
}

/// Combines the reports of each key, and returns the keys with the highest amounts.
fn merge(
    reports: Vec<KeyAmount>,
    may_read: impl Fn(&str) -> bool,
    combine: fn(u64, u64) -> u64,
) -> Vec<KeyAmount> {
    let mut merged = BTreeMap::<_, KeyAmount>::new();
    for mut report in reports.into_iter().filter(|report| may_read(&report.table)) {
        let entry = merged.entry((report.table.clone(), report.key.clone())).and_modify(|known| {
            known.amount = combine(known.amount, report.amount);
            known.nodes.append(&mut report.nodes);
        });
        entry.or_insert(report).nodes.dedup();
    }
    let mut keys = Vec::from_iter(merged.into_values());
    keys.sort_by_key(|key| Reverse(key.amount));
    keys.truncate(KEYS_MAX);
    keys
}

/// `GET /api/v1/performance`
pub(crate) async fn report(State(shared): State<Shared>, Extension(caller): Extension<Caller>) -> Response {
    let Gathered::<Performance> { replies, missing } = peers::gather(&shared.node, "", "performance?").await;
    let may_read = |table: &str| shared.node.may_read(&caller.user, table);
    let mut all = Performance { missing, ..Performance::default() };
    for (_, reply) in replies {
        all.slow.extend(reply.slow.into_iter().filter(|slow| slow.table.as_deref().is_none_or(may_read)));
        all.slow_queries.extend(reply.slow_queries.into_iter().filter(|query| may_read(&query.table)));
        all.hot_keys.extend(reply.hot_keys);
        all.conflicts.extend(reply.conflicts);
    }
    all.slow.sort_by_key(|slow| Reverse(slow.time_ms));
    all.slow.truncate(SLOW_MAX);
    all.slow_queries = merge_queries(all.slow_queries);
    all.hot_keys = merge(all.hot_keys, may_read, u64::saturating_add);
    all.conflicts = merge(all.conflicts, may_read, u64::saturating_add);
    json(StatusCode::OK, &all)
}

/// `GET /api/v1/big-keys`
pub(crate) async fn big_keys(State(shared): State<Shared>, Extension(caller): Extension<Caller>) -> Response {
    let Gathered::<BigKeys> { replies, missing } = peers::gather(&shared.node, "", "big-keys?").await;
    let mut all = BigKeys { missing, ..BigKeys::default() };
    for (_, reply) in replies {
        all.keys.extend(reply.keys);
        (all.scanned, all.skipped) = (all.scanned + reply.scanned, all.skipped + reply.skipped);
    }
    all.keys = merge(all.keys, |table| shared.node.may_read(&caller.user, table), u64::max);
    json(StatusCode::OK, &all)
}
