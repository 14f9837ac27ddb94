//! A cluster-wide view of the tables, assembled from each node's report on its copies.
//!
//! Invariants: a row is counted once, however many copies it has. A table is listed even if its nodes are
//! down. The queried node checks the user's permissions.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use axum::Extension;
use axum::extract::{Path, RawQuery, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use mnemon_table::Catalog;
use mnemon_table::schema::{Consistency, Storage};
use serde::{Deserialize, Serialize};

use crate::access::Caller;
use crate::api::{self, ClusterTableSummary, TableSummary};
use crate::backups;
use crate::journal::to_json_line;
use crate::monitored_node::MonitoredNode;
use crate::peers;
use crate::route::{Shared, json, missing_table, run_blocking};
use crate::show::{self, Page};

/// A node's report on its copy of a table or partition.
#[derive(Serialize, Deserialize)]
struct CopyReport {
    summary: TableSummary,
    is_shared: bool,
    is_leader: bool,
    #[serde(default)]
    storage: String,
    /// The table's schema and sizes. Set only if the query named this table.
    details: Option<api::Table>,
}

/// Returns the names of a table's partitions, or just the table's name if it is not partitioned.
fn partition_names(catalog: &Catalog, name: &str) -> Vec<String> {
    show::partitions(catalog, name).map_or_else(|| vec![name.to_owned()], |of| of.names().to_vec())
}

/// Handles the query `tables?NAME` from this or another node: reports this node's copies of that table, or of
/// all tables if the name is empty.
pub(crate) fn answer(node: &dyn MonitoredNode, wanted: &str) -> String {
    let catalog = node.catalog();
    let mut tables: BTreeMap<_, _> =
        catalog.replicas_here().into_iter().map(|table| (table.name(), table)).collect();
    if !wanted.is_empty() {
        let parts = BTreeSet::from_iter(partition_names(catalog, wanted));
        tables.retain(|name, _| parts.contains(name));
    }
    let reports = tables.iter().map(|(name, table)| {
        let holders = catalog.groups().holders(table);
        CopyReport {
            summary: show::summary(table),
            storage: table.schema().storage().to_string(),
            is_shared: holders.is_some(),
            is_leader: holders.is_some_and(|holders| holders.leader.as_deref() == Some(node.name())),
            details: (name == wanted).then(|| show::details(catalog, table)),
        }
    });
    to_json_line(&reports.collect::<Vec<_>>())
}

/// The reports of all nodes that responded.
#[derive(Default)]
pub(crate) struct Reports {
    /// The reports on replicated tables and partitions, keyed by table or partition name and then by node.
    shared: BTreeMap<String, BTreeMap<String, CopyReport>>,
    /// Local tables, each with its node.
    local: Vec<(String, CopyReport)>,
    /// For each table or partition that is placed on only some of the nodes, the names of those nodes.
    placed: BTreeMap<String, Vec<String>>,
    members: Vec<String>,
}

/// `nodes` is the number of copies if the table is not partitioned.
fn describe_layout(catalog: &Catalog, name: &str, nodes: usize) -> String {
    let copies = |count: usize| if count == 1 { "1 copy".to_owned() } else { format!("{count} copies") };
    let (text, consistency) = match show::partitions(catalog, name).map(|of| of.partition_layout) {
        Some(layout) => (
            format!("{} partitions, {}", layout.count, copies(layout.copies.into())),
            Some(layout.consistency),
        ),
        None => (copies(nodes), catalog.get(name).ok().map(|table| table.schema().consistency())),
    };
    if consistency == Some(Consistency::Eventual) { text + ", eventual" } else { text }
}

impl Reports {
    /// Queries the nodes that are up about one table, or about all tables if the name is empty.
    pub(crate) async fn gather(node: &Arc<dyn MonitoredNode>, table: &str) -> Self {
        let mut all = Self { members: peers::names(&**node), ..Self::default() };
        for (from, reports) in peers::ask_reachable::<Vec<CopyReport>>(node, &format!("tables?{table}")).await
        {
            for report in reports {
                if report.is_shared {
                    all.shared.entry(report.summary.name.clone()).or_default().insert(from.clone(), report);
                } else {
                    all.local.push((from.clone(), report));
                }
            }
        }
        for group in node.placement() {
            all.placed.extend(group.tables.iter().map(|table| (table.clone(), group.holders())));
        }
        all
    }

    /// Returns the report of the most up-to-date replica: the leader, or else the replica with the most rows.
    fn best(&self, part: &str) -> Option<&CopyReport> {
        self.shared.get(part)?.values().max_by_key(|copy| (copy.is_leader, copy.summary.rows))
    }

    fn nodes_of(&self, part: &str) -> &[String] {
        self.placed.get(part).unwrap_or(&self.members)
    }

    /// Builds the summary of a replicated or partitioned table. Row and byte counts are the totals over its
    /// partitions, using one replica of each.
    pub(crate) fn sum(&self, catalog: &Catalog, name: &str) -> ClusterTableSummary {
        let parts = partition_names(catalog, name);
        let mut sum = TableSummary { name: name.to_owned(), ..TableSummary::default() };
        for CopyReport { summary, .. } in parts.iter().filter_map(|part| self.best(part)) {
            sum.kind.clone_from(&summary.kind);
            sum.rows += summary.rows;
            sum.bytes += summary.bytes;
            sum.expiring += summary.expiring;
            sum.expired += summary.expired;
            sum.evicted += summary.evicted;
        }
        if sum.kind.is_empty()
            && let Ok(table) = catalog.get(name)
        {
            sum.kind = table.kind().as_str().to_owned();
        }
        for (node, copy) in parts.iter().filter_map(|part| self.shared.get(part)).flatten() {
            sum.subscribers += copy.summary.subscribers;
            if let Some(damage) = &copy.summary.damage {
                sum.damage = Some(format!("on {node}: {damage}"));
            }
        }
        let nodes: BTreeSet<&String> = parts.iter().flat_map(|part| self.nodes_of(part)).collect();
        ClusterTableSummary {
            summary: sum,
            storage: parts
                .iter()
                .find_map(|part| self.best(part))
                .map(|copy| copy.storage.clone())
                .unwrap_or_default(),
            layout: describe_layout(catalog, name, self.nodes_of(name).len()),
            nodes: nodes.into_iter().cloned().collect(),
            is_foreign: false,
            is_complete: parts.iter().all(|part| self.shared.contains_key(part)),
        }
    }

    /// The tables that the caller may read, by name.
    pub(crate) fn list(&self, node: &dyn MonitoredNode, caller: &Caller) -> Vec<ClusterTableSummary> {
        let catalog = node.catalog();
        let mut names: BTreeSet<String> =
            self.shared.keys().cloned().chain(catalog.directory().remote_tables()).collect();
        names.retain(|name| !catalog.directory().is_partition(name));
        let local = self.local.iter().filter(|(_, copy)| !names.contains(&copy.summary.name));
        let local = local.map(|(from, copy)| ClusterTableSummary {
            summary: copy.summary.clone(),
            nodes: vec![from.clone()],
            is_foreign: from != node.name(),
            is_complete: true,
            storage: copy.storage.clone(),
            layout: "local".to_owned(),
        });
        let mut tables: Vec<_> = names.iter().map(|name| self.sum(catalog, name)).chain(local).collect();
        tables.retain(|table| node.may_read(&caller.user, &table.summary.name));
        tables.sort_by(|one, other| one.summary.name.cmp(&other.summary.name));
        tables
    }

    /// The rows that a graceful restart of a node erases, by table. A node hands over its strong partitions.
    pub(crate) fn erased_by_restart(&self, catalog: &Catalog, node: &str) -> BTreeMap<String, u64> {
        let local = self.local.iter().filter(|(from, _)| from == node).map(|(_, copy)| copy);
        let only_here = self.shared.iter().filter(|(part, _)| self.nodes_of(part) == [node]);
        let mut erased = BTreeMap::<String, u64>::new();
        for CopyReport { summary, storage, .. } in local.chain(only_here.filter_map(|(_, of)| of.get(node))) {
            let whole = catalog.directory().whole_of(&summary.name);
            let partitions = whole.and_then(|whole| show::partitions(catalog, whole));
            let is_handed_over = self.members.len() > 1
                && partitions.is_some_and(|of| of.partition_layout.consistency == Consistency::Strong);
            if summary.rows > 0 && *storage == Storage::Ram.to_string() && !is_handed_over {
                *erased.entry(whole.unwrap_or(&summary.name).to_owned()).or_default() += summary.rows;
            }
        }
        erased
    }

    fn replica_set(&self, name: String) -> api::ReplicaSet {
        let copies = self.shared.get(&name);
        let replica = |node: &String| api::Replica {
            node: node.clone(),
            rows: copies.and_then(|copies| copies.get(node)).map(|copy| copy.summary.rows),
        };
        let mut replicas: Vec<_> = self.nodes_of(&name).iter().map(replica).collect();
        replicas.sort_by(|one, other| one.node.cmp(&other.node));
        let leader = copies.into_iter().flatten().find(|(_, copy)| copy.is_leader);
        api::ReplicaSet { name, leader: leader.map(|(node, _)| node.clone()), replicas }
    }

    pub(crate) fn table(&self, node: &dyn MonitoredNode, name: &str) -> Option<api::ClusterTable> {
        let catalog = node.catalog();
        if !self.shared.contains_key(name) && catalog.directory().group_of(name).is_none() {
            let (own, copy) = self.local.iter().find(|(from, _)| from == node.name())?;
            let replicas = vec![api::Replica { node: own.clone(), rows: Some(copy.summary.rows) }];
            let placement = vec![api::ReplicaSet { name: name.to_owned(), leader: None, replicas }];
            return Some(api::ClusterTable { table: copy.details.clone()?, placement });
        }
        // Prefer the schema that a replica reported. If this node has no replica, its own schema may be
        // outdated.
        let mut table = match self.best(name) {
            Some(copy) => copy.details.clone()?,
            None => show::details(catalog, &*catalog.get(name).ok()?),
        };
        let sum = self.sum(catalog, name);
        (table.summary, table.is_partial) = (sum.summary, !sum.is_complete);
        let placement =
            partition_names(catalog, name).into_iter().map(|part| self.replica_set(part)).collect();
        Some(api::ClusterTable { table, placement })
    }
}

/// `GET /api/v1/cluster/tables`
pub(crate) async fn list(
    State(shared): State<Shared>,
    Extension(caller): Extension<Caller>,
    RawQuery(query): RawQuery,
) -> Response {
    let page = match Page::read(&query.unwrap_or_default()) {
        Ok(page) => page,
        Err(refused) => return refused.into_response(),
    };
    let reports = Reports::gather(&shared.node, "").await;
    run_blocking(shared.node, move |node| {
        let mut tables = reports.list(node, &caller);
        tables.retain(|table| page.after.as_ref().is_none_or(|after| table.summary.name > *after));
        let (all, last) = (tables.len(), tables.get(page.limit - 1).map(|table| table.summary.name.clone()));
        tables.retain(|table| last.as_ref().is_none_or(|last| table.summary.name <= *last));
        json(StatusCode::OK, &api::ClusterTables { next: last.filter(|_| tables.len() < all), tables })
    })
    .await
}

/// `GET /api/v1/cluster/tables/NAME`
pub(crate) async fn one(
    State(shared): State<Shared>,
    Extension(caller): Extension<Caller>,
    Path(name): Path<String>,
) -> Response {
    if let Err(refused) = caller.check_read(&*shared.node, &name) {
        return refused.into_response();
    }
    if let Err(cause) = shared.node.catalog().catch_up_if_unknown(&name).await {
        return backups::refusal(&cause.into());
    }
    let reports = Reports::gather(&shared.node, &name).await;
    run_blocking(shared.node, move |node| {
        let Some(mut found) = reports.table(node, &name) else { return missing_table(node.catalog(), &name) };
        found.table.writable = show::is_writable(node, &caller, &name);
        json(StatusCode::OK, &found)
    })
    .await
}
