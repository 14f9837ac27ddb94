//! Upgrades a cluster of the last release one node at a time, rolls it back, and upgrades it again.
//!
//! Clients write and run transactions throughout, and each restart overlaps a layout change. With every mix of versions,
//! all tables and all operations on them must work. A failed run keeps the nodes' logs in `target/tmp/upgrade`.

use std::path::Path;
use std::process::Command;

use mnemon_control::FormatLevel;
use mnemon_http::api;
use parking_lot::Mutex;
use serde_json::Value;

use super::clients::Clients;
use super::nodes::{Nodes, PERMANENT, name};
use super::requests::Failure;
use super::schedule::{Phase, Schedule};
use super::transfers::Transfers;
use super::{checks, concurrently, operations, run_under_load};
use crate::data::kept_place;
use crate::process::{binary, program, serving};

const RELEASED_LEVEL: u16 = 18;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Version {
    Released,
    /// This build, limited to the release's format level.
    Pinned,
    Current,
}

impl Version {
    fn command(self) -> Command {
        if self == Self::Released {
            return program(
                std::env::var_os("MNEMON_RELEASED_BINARY").expect("`just upgrade` sets it").as_ref(),
            );
        }
        let mut command = binary();
        command.envs((self == Self::Pinned).then(|| ("MNEMON_MAX_FORMAT_LEVEL", RELEASED_LEVEL.to_string())));
        command
    }
}

#[test]
#[ignore = "needs the released binary: `just upgrade` runs it"]
fn a_released_cluster_upgrades_rolls_back_and_upgrades_again() {
    let (place, schedule) = (kept_place("upgrade"), &Schedule::new(0));
    let installed = Mutex::new(Version::Released);
    let launcher = |data: &Path| serving(installed.lock().command(), data);
    let nodes = &Nodes::new(&place, schedule, &launcher);
    let transfers = Transfers::new(nodes);
    let roll_out = |clients: &Clients<'_>| {
        for (rollout, version) in
            [Version::Pinned, Version::Released, Version::Current].into_iter().enumerate()
        {
            *installed.lock() = version;
            for node in 0..PERMANENT {
                await_level(nodes, RELEASED_LEVEL);
                schedule.log(format_args!("{} changes to the version {version:?}", name(node)));
                restart_during_layout_change(nodes, node);
                operations::complete_each_on_tables(nodes, rollout * (PERMANENT + 1) + node);
                checks::every_node_serves_every_table(nodes);
                operator_queries_reach_all_nodes(nodes);
                checks::writers_continue(clients);
                transfers.complete_through_every_node();
            }
        }
        await_level(nodes, FormatLevel::NEWEST.0);
        schedule.advance(Phase::Recovery);
    };
    run_under_load(nodes, |clients| {
        concurrently(nodes, || transfers.run_until_recovery(), || roll_out(clients))
    });
    drop(std::fs::remove_dir_all(place));
}

fn restart_during_layout_change(nodes: &Nodes<'_>, node: usize) {
    let _healthy = nodes.exclude_faults();
    let via = (node + 1) % PERMANENT;
    let change_layout = || {
        nodes.retry_anywhere("change the layout", via, |node| {
            node.command("T.PLACE partitioned PARTITIONS 5 COPIES 2")
        });
    };
    concurrently(nodes, change_layout, || nodes.schedule.as_fault(|| nodes.restart(node)));
    nodes.wait_until_ready(node);
}

/// The replies to these queries are JSON that may gain fields, so no test pins their bytes.
fn operator_queries_reach_all_nodes(nodes: &Nodes<'_>) {
    for (node, path) in (0..PERMANENT).flat_map(|node| ["logs", "performance"].map(|path| (node, path))) {
        nodes.schedule.retry(&format!("get {path} of all nodes through {}", name(node)), || {
            match &nodes.endpoint(node)?.get::<Value>(path)?["missing"] {
                Value::Array(missing) if missing.is_empty() => Ok(()),
                missing => Err(Failure::unknown(missing)),
            }
        });
    }
}

fn await_level(nodes: &Nodes<'_>, level: u16) {
    for node in 0..PERMANENT {
        nodes.schedule.retry(&format!("find format level {level} on {}", name(node)), || {
            match nodes.endpoint(node).and_then(|endpoint| endpoint.get::<api::Nodes>("nodes")) {
                Ok(found) if found.format_level == Some(level) => Ok(()),
                other => Err(format!("{other:?}")),
            }
        });
    }
}
