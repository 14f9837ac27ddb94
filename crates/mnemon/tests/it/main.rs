//! The library as an embedder uses it.

#![allow(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]

mod budget;
mod buffered_writes;
mod channels;
mod cluster;
mod comparisons;
mod cross_group;
mod definitions;
mod derived;
mod fetching;
mod finding;
mod global;
mod history;
mod hot_rows;
mod imports;
mod indexes;
mod interruptions;
mod joins;
mod large_rows;
mod late;
mod layout;
mod lifecycle;
mod line;
mod locks;
mod memory;
mod migrations;
mod mistakes;
mod mixed_versions;
mod moves;
mod nodes;
mod one_state;
mod partitioned;
mod partitioning;
mod placements;
mod processes;
mod protection;
mod queries;
mod ram;
mod readme;
mod rebuilds;
mod record_options;
mod records;
mod released;
mod remote;
mod remote_commands;
mod replica_storage;
mod restores;
mod rollouts;
mod round_trips;
mod savepoints;
mod service;
mod sessions;
mod spans;
mod stored_queries;
mod subscriptions;
mod test_cluster;
mod transactions;
mod transactions_elsewhere;
mod transforms;
mod unknown_fields;
mod upgrades;

use std::path::PathBuf;
use std::sync::Arc;

use mnemon::{ManualClock, Node};
use serde::{Deserialize, Serialize};

/// The record of most tests.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct User {
    id: u32,
    name: String,
    age: Option<u8>,
}

fn user(id: u32, name: &str, age: impl Into<Option<u8>>) -> User {
    User { id, name: name.to_owned(), age: age.into() }
}

/// A fresh directory for a test. It is removed when the test ends.
fn directory(name: &str) -> PathBuf {
    mnemon_testkit::scratch_directory(env!("CARGO_TARGET_TMPDIR"), name)
}

async fn node() -> Node {
    mnemon_testkit::raise_file_limit();
    Node::builder().start().await.unwrap()
}

/// A node with a manual clock.
async fn node_at(now_ms: u64) -> (Node, Arc<ManualClock>) {
    let clock = Arc::new(ManualClock::at(now_ms));
    let node = Node::builder().clock(clock.clone()).start().await.unwrap();
    (node, clock)
}
