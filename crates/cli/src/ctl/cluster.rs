//! Formats cluster state for `mnemon ctl`.

use std::collections::BTreeMap;
use std::time::SystemTime;

use mnemon_http::api::{Group, Node, Split};

use crate::output::{human_seconds, table};

pub(super) fn list_nodes(nodes: &[Node]) -> String {
    if nodes.is_empty() {
        return "this node is not in a cluster; create one with `mnemon serve --cluster HOST:PORT`\n"
            .to_owned();
    }
    let rows = nodes.iter().map(|node| {
        let name = if node.is_this { format!("{} (this node)", node.name) } else { node.name.clone() };
        vec![name, node.address.clone(), node.state.clone(), node.role.clone(), node.id.clone()]
    });
    table(&["name", "address", "state", "role", "id"], rows)
}

pub(super) fn list_groups(groups: &[Group]) -> String {
    if groups.is_empty() {
        return "all tables of the cluster are on all nodes\n".to_owned();
    }
    let rows = groups.iter().map(|group| {
        let absent: Vec<&str> =
            group.nodes.iter().filter(|node| !group.up.contains(node)).map(String::as_str).collect();
        vec![shown(group), group.holders().join(", "), absent.join(", ")]
    });
    table(&["tables", "nodes", "unreachable"], rows) + &list_moves(groups)
}

/// Lists the pending partition moves. Empty if there are none.
fn list_moves(groups: &[Group]) -> String {
    let mut rows = Vec::new();
    for Group { nodes, moving, .. } in groups {
        rows.extend(
            moving.iter().map(|(partition, to)| vec![partition.clone(), nodes.join(", "), to.join(", ")]),
        );
    }
    if rows.is_empty() {
        String::new()
    } else {
        format!("\n{}", table(&["pending move", "from", "to"], rows.into_iter()))
    }
}

/// Lists tables of a group by name. Partitions are only counted; `-o json` shows their names.
fn shown(group: &Group) -> String {
    let (mut shown, mut partitions) = (Vec::new(), BTreeMap::<&str, u32>::new());
    for name in &group.tables {
        match name.rsplit_once(['~', ':']).filter(|_| group.partitions.contains(name)) {
            Some((table, _)) => *partitions.entry(table).or_default() += 1,
            None => shown.push(name.clone()),
        }
    }
    let counted = |(table, count): (&str, u32)| match count {
        1 => format!("{table} (1 partition)"),
        _ => format!("{table} ({count} partitions)"),
    };
    shown.extend(partitions.into_iter().map(counted));
    shown.join(", ")
}

/// Lists the nodes of the tables that are placed on a subset of the nodes.
pub(super) fn list_locations(groups: &[Group]) -> String {
    let line = |group: &Group| {
        let (names, nodes) = (shown(group), group.holders().join(", "));
        let place = if nodes.is_empty() { "lost".to_owned() } else { format!("on {nodes}") };
        (!names.is_empty()).then(|| format!("{place}: {names}\n"))
    };
    groups.iter().filter_map(line).collect()
}

pub(super) fn list_splits(splits: &[Split]) -> String {
    if splits.is_empty() {
        return "no network split since the node started\n".to_owned();
    }
    let rows = splits.iter().map(|split| {
        let lasted = format!("{:.1} s", split.lasted_ms as f64 / 1e3);
        let state = if split.is_over { "over" } else { "ongoing" };
        vec![
            split.nodes.join(", "),
            ago(split.began_ms),
            lasted,
            state.to_owned(),
            split.refused_writes.to_string(),
        ]
    });
    table(&["silent", "began", "lasted", "state", "writes refused"], rows)
}

fn ago(time_ms: u64) -> String {
    let now_ms = SystemTime::UNIX_EPOCH.elapsed().map_or(0, |since| since.as_millis());
    let age_ms = u64::try_from(now_ms).unwrap_or(u64::MAX).saturating_sub(time_ms);
    format!("{} ago", human_seconds(age_ms / 1_000))
}
