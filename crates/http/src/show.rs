//! Converts the node's state to the types of [`crate::api`].

use std::borrow::Cow;
use std::sync::Arc;

use axum::http::StatusCode;
use mnemon_backup::Backups;
use mnemon_platform::system;
use mnemon_table::schema::{AccessMode, Consistency};
use mnemon_table::{Catalog, Partitioned, Table, TableInfo, database_number};

use crate::Role;
use crate::access::Caller;
use crate::api;
use crate::guard::Refused;
use crate::history::Machine;
use crate::monitored_node::{DiscStatistics, MonitoredNode, Weight};

/// The default page size.
pub(crate) const PAGE: usize = 1_000;
/// The maximum page size.
const PAGE_MAX: usize = 10_000;

/// `/api/v1/status`. O(tables × shards).
pub(crate) fn status(node: &dyn MonitoredNode) -> api::Status {
    let catalog = node.catalog();
    let tables: Vec<TableInfo> =
        catalog.directory().tables_here().iter().map(|table| table.recent_info()).collect();
    let checks = node.checks();
    let ready = checks.iter().all(|check| check.failure.is_none() || check.weight == Weight::Notice);
    let failures: Vec<String> = checks
        .into_iter()
        .filter_map(|check| check.failure.map(|cause| format!("{}: {cause}", check.name)))
        .collect();
    let counts = node.counts().unwrap_or_default();
    let uptime_ms = catalog.monotonic_ms().saturating_sub(node.started_ms());
    let unreachable = Vec::from_iter(node.nodes().into_iter().filter(|of| of.state != "up"));
    api::Status {
        name: node.name().to_owned(),
        version: node.version().to_owned(),
        ready,
        failures,
        uptime_s: uptime_ms / 1000,
        uptime_ms,
        cut_inbound: unreachable.iter().filter(|of| of.is_cut_inbound).map(|of| of.name.clone()).collect(),
        heard: unreachable.iter().filter(|of| of.is_heard).map(|of| of.name.clone()).collect(),
        unreachable: unreachable.into_iter().map(|of| of.name).collect(),
        default_copies: catalog.default_copies().get().as_ref().map(ToString::to_string),
        log_level: tracing::level_filters::LevelFilter::current().to_string(),
        changes: crate::changes::shown(catalog),
        protected: node.is_protected(),
        resp: node.resp_address(),
        clients: counts.connected as u64,
        commands: counts.commands,
        tables: tables.len() as u64,
        rows: tables.iter().map(|table| table.size as u64).sum(),
        bytes: tables.iter().map(|table| table.memory_bytes as u64).sum(),
        commits: catalog.commits(),
        conflicts: catalog.conflicts(),
        snapshots_open: catalog.open_snapshots() as u64,
        resident_bytes: system::resident_bytes(),
        backups: node.backups().map(|backups| backup_status(backups)),
        disc: node.disc().map(disc),
        resources: resources(node),
        replication: node.replication(),
    }
}

fn resources(node: &dyn MonitoredNode) -> api::Resources {
    // The real machine's numbers would change the length of the reply, which no seed could replay.
    if mnemon_platform::is_simulated() {
        return api::Resources::default();
    }
    let disc = Machine::read(node.disc().map(|disc| disc.directory).as_deref()).disc;
    api::Resources {
        cpu_ms: system::cpu_seconds().map(|seconds| (seconds * 1e3) as u64),
        cores: mnemon_platform::thread::parallelism() as u64,
        memory_limit_bytes: system::memory_limit(),
        max_memory_bytes: node.max_memory(),
        disc_used_bytes: disc.map(|(used, _)| used as u64),
        disc_total_bytes: disc.map(|(_, total)| total as u64),
    }
}

fn backup_status(backups: &Backups) -> api::BackupStatus {
    let statistics = backups.statistics();
    api::BackupStatus {
        age_s: backups.newest_age_ms().map(|age_ms| age_ms / 1_000),
        last: statistics.last,
        taken: statistics.taken,
        failed: statistics.failed,
        failure: statistics.failure,
        restored: statistics.restored,
        running: statistics.running,
    }
}

fn disc(facts: DiscStatistics) -> api::Disc {
    let us = |seconds: f64| (seconds * 1e6) as u64;
    let ms = |seconds: f64| (seconds * 1e3) as u64;
    api::Disc {
        sync_mean_us: us(facts.sync_seconds) / facts.syncs.max(1),
        sync_longest_us: us(facts.longest_sync_seconds),
        load_ms: facts.load_seconds.map(ms),
        checkpoint_age_s: facts.last_checkpoint.map(|last| last.age_s),
        checkpoint_ms: facts.last_checkpoint.map(|last| ms(last.took_seconds)),
        directory: facts.directory,
        log_bytes: facts.log_bytes,
        syncs: facts.syncs,
        synced_entries: facts.synced_entries,
        largest_group: facts.largest_group,
        replayed_entries: facts.replayed_entries,
        checkpoints: facts.checkpoints,
        failed_checkpoints: facts.failed_checkpoints,
    }
}

/// `/api/v1/tables`: a page of this node's tables, replicas and partitions that the caller may read.
///
/// # Errors
/// 400.
pub(crate) fn tables(node: &dyn MonitoredNode, caller: &Caller, query: &str) -> Result<api::Tables, Refused> {
    let page = Page::read(query)?;
    let mut tables = node.catalog().directory().tables_here();
    tables.retain(|table| node.may_read(&caller.user, &table.name()));
    tables.sort_by_key(|table| table.name());
    let from = page.after.map_or(0, |after| tables.partition_point(|table| table.name() <= after));
    let rest = tables.get(from..).unwrap_or_default();
    let shown = rest.get(..page.limit).unwrap_or(rest);
    let next = if shown.len() < rest.len() { shown.last().map(|table| table.name()) } else { None };
    Ok(api::Tables { tables: shown.iter().map(|table| summary(table)).collect(), next })
}

/// `/api/v1/tables/NAME`, for a table with a local replica. The result is partial if the replica has just been
/// removed. Looking up an unused database does not create it.
pub(crate) fn table(catalog: &Catalog, name: &str) -> Option<api::Table> {
    let here = catalog.directory().tables_here().into_iter().find(|table| table.name() == name);
    let table = here.or_else(|| catalog.directory().group_of(name).and_then(|_| catalog.get(name).ok()))?;
    Some(api::Table { is_partial: table.is_remote(), ..details(catalog, &table) })
}

/// How a table or database is partitioned, if it is.
pub(crate) fn partitions(catalog: &Catalog, name: &str) -> Option<Arc<Partitioned>> {
    database_number(name)
        .map_or_else(|| catalog.directory().partitioned_table(name), |number| catalog.partitioned(number))
}

/// Whether the placement of a table, or of the table that a partition belongs to, asks for only one copy.
pub(crate) fn wants_one_copy(catalog: &Catalog, name: &str) -> bool {
    if let Some(whole) = catalog.directory().whole_of(name) {
        return partitions(catalog, whole).is_some_and(|of| of.partition_layout.copies == 1);
    }
    catalog.get(name).is_ok_and(|table| match table.schema().placement() {
        mnemon_table::schema::Placement::Count(copies) => *copies == 1,
        other => other.named_nodes().is_some_and(|nodes| nodes.len() == 1),
    })
}

pub(crate) fn is_writable(node: &dyn MonitoredNode, caller: &Caller, name: &str) -> bool {
    caller.role == Role::Admin && node.may_write(&caller.user, name)
}

/// A table's schema and sizes. `writable` is `false`; the caller sets it from the user's permissions.
pub(crate) fn details(catalog: &Catalog, table: &Table) -> api::Table {
    let name = table.name();
    let layout = partitions(catalog, &name).map(|of| of.partition_layout);
    let schema = table.schema();
    let attributes = schema.attributes().iter().zip(0..).map(|(attribute, place): (_, u16)| api::Attribute {
        name: attribute.to_string(),
        indexed: schema.indexes().contains(&place),
    });
    api::Table {
        summary: summary(table),
        attributes: attributes.collect(),
        access: if schema.access() == AccessMode::ReadOnly { "ro" } else { "rw" }.to_owned(),
        storage: schema.storage().to_string(),
        copies: layout.map_or_else(
            || catalog.directory().current_placement(&schema).to_string(),
            |layout| layout.copies.to_string(),
        ),
        eventual: layout.map_or(schema.consistency(), |layout| layout.consistency) == Consistency::Eventual,
        protected: mnemon_table::is_protected(table),
        ttl_ms: schema.ttl_ms(),
        max_entries: schema.max_entries(),
        max_bytes: schema.max_bytes(),
        schema_version: schema.version(),
        changes: crate::changes::shown(catalog).into_iter().filter(|change| change.table == name).collect(),
        writable: false,
        is_partial: false,
    }
}

pub(crate) fn summary(table: &Table) -> api::TableSummary {
    let info = table.recent_info();
    api::TableSummary {
        name: table.name(),
        kind: table.kind().as_str().to_owned(),
        rows: info.size as u64,
        bytes: info.memory_bytes as u64,
        expiring: info.expiring as u64,
        expired: info.expired,
        evicted: info.evicted,
        subscribers: info.subscribers as u64,
        damage: table.damage(),
    }
}

/// `/api/v1/clients`: a page of the clients.
///
/// # Errors
/// 400.
pub(crate) fn clients(node: &dyn MonitoredNode, query: &str) -> Result<api::Clients, Refused> {
    let page = Page::read(query)?;
    let after = match page.after.map(|after| after.parse()) {
        None => 0,
        Some(Ok(after)) => after,
        Some(Err(_)) => return Err(BAD_PAGE),
    };
    // Fetch one extra entry to detect whether there is a next page.
    let mut clients = node.clients(after, page.limit + 1);
    let more = clients.len() > page.limit;
    clients.truncate(page.limit);
    let next = if more { clients.last().map(|client| client.id) } else { None };
    Ok(api::Clients { clients, next })
}

/// The requested page of a list.
pub(crate) struct Page {
    pub(crate) after: Option<String>,
    pub(crate) limit: usize,
}

const BAD_PAGE: Refused = Refused {
    status: StatusCode::BAD_REQUEST,
    error: "BADQUERY",
    message: Cow::Borrowed(
        "unknown or invalid query parameter; limit= must be 1 to 10000, and after= must be the `next` value \
         of the previous response",
    ),
};

impl Page {
    pub(crate) fn read(query: &str) -> Result<Self, Refused> {
        let mut page = Self { after: None, limit: PAGE };
        for word in query.split('&').filter(|word| !word.is_empty()) {
            match word.split_once('=') {
                Some(("after", after)) => page.after = Some(decoded(after).ok_or(BAD_PAGE)?),
                Some(("limit", limit)) => {
                    let limit = limit.parse().ok().filter(|limit| (1..=PAGE_MAX).contains(limit));
                    page.limit = limit.ok_or(BAD_PAGE)?;
                }
                _ => return Err(BAD_PAGE),
            }
        }
        Ok(page)
    }
}

/// Parses `limit` for a list that is not paginated.
///
/// # Errors
/// 400.
pub(crate) fn parse_limit(query: &str) -> Result<usize, Refused> {
    match Page::read(query)? {
        Page { after: None, limit } => Ok(limit),
        Page { .. } => Err(BAD_PAGE),
    }
}

/// Percent-decodes a part of a URL (clients escape colons, for example). Returns `None` if the encoding is
/// invalid.
#[must_use]
pub fn decoded(value: &str) -> Option<String> {
    let mut parts = value.split('%');
    let mut bytes = parts.next()?.as_bytes().to_vec();
    for part in parts {
        let (digits, rest) = part.split_at_checked(2)?;
        let is_hexadecimal = digits.bytes().all(|digit| digit.is_ascii_hexdigit());
        bytes.push(u8::from_str_radix(digits, 16).ok().filter(|_| is_hexadecimal)?);
        bytes.extend_from_slice(rest.as_bytes());
    }
    String::from_utf8(bytes).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn escapes_of_a_query_are_decoded() {
        for (value, text) in [("", ""), ("a:b", "a:b"), ("a%3Ab%3a", "a:b:"), ("%C3%A9%25", "é%")] {
            assert_eq!(decoded(value).as_deref(), Some(text));
        }
        for wrong in ["%", "a%3", "%+1", "%zz", "%ff", "%é"] {
            assert_eq!(decoded(wrong), None, "{wrong}");
        }
    }
}
