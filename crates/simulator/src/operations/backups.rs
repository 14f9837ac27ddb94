//! Backups of the cluster, and restores of a table.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use serde_json::{Value, json};

use super::tables::note_reset;
use super::{Done, noted};
use crate::client::{Failure, http};
use crate::cluster::Cluster;
use crate::invariants::Invariant;
use crate::invariants::backups::Backup;
use crate::tables::{Effect, REPLICATED_WITHIN_MS, Table};
use crate::timeline::{self, Moment};
use crate::workloads::TableClient;

/// The time between the backup and the restore, in which clients write rows that the restore must remove.
pub(super) const PAUSE: Duration = Duration::from_millis(300);
/// How often the operator repeats an interrupted restore, and the pause before each attempt.
const REPEATS: usize = 5;
const REPEAT_AFTER: Duration = Duration::from_secs(2);

/// The number of cluster backups in one operation.
const BACKUPS: usize = 3;
/// The most rows that each chain of writes adds.
const CHAIN_LENGTH: usize = 150;

/// Each write of a chain begins when the previous one, in another table, has ended. A backup whose tables show
/// different instants therefore has a gap in a chain.
pub(super) async fn back_up_under_load(cluster: &Rc<Cluster>, via: usize) -> Done {
    let is_over = Cell::new(false);
    let chain = async |node| {
        let mut clients =
            Vec::from_iter((0..cluster.tables.len()).map(|table| TableClient::new(cluster, table, node)));
        for table in (0..clients.len()).cycle().take(CHAIN_LENGTH).take_while(|_| !is_over.get()) {
            if cluster.is_member(node) && cluster.is_ready(node) && cluster.tables[table].is_served_by(node) {
                drop(clients[table].insert(0).await);
            }
        }
    };
    let backups = async {
        let mut done = Ok(());
        for _ in 0..BACKUPS {
            if done.is_ok() {
                done = back_up_cluster(cluster, via).await;
            }
        }
        is_over.set(true);
        done
    };
    tokio::join!(backups, chain(via), chain(cluster.member(via + 1))).0
}

/// Takes a cluster backup, and records its contents for the invariant.
pub(crate) async fn back_up_cluster(cluster: &Cluster, via: usize) -> Done {
    let (name, began) = (format!("backup{}", cluster.history.new_value()), timeline::now());
    job(cluster, via, "/api/v1/backups", &json!({"name": name, "allow_partial": true})).await?;
    cluster.history.backups.borrow_mut().extend(Backup::read(cluster, via, name, began));
    Ok(())
}

pub(super) async fn back_up_and_restore(
    cluster: &Rc<Cluster>,
    table: &Table,
    via: usize,
    recreate: bool,
) -> Done {
    let name = format!("backup{}", cluster.history.new_value());
    let (began, was_calm, faults) = (timeline::now(), cluster.calm.is_calm(), cluster.calm.faults());
    job(cluster, via, "/api/v1/backups", &json!({"name": name, "scope": "node", "tables": [table.name]}))
        .await?;
    let ended = timeline::now();
    // Without a quorum, a backup contains the state of the local replica, which can be arbitrarily old.
    let is_current = was_calm && cluster.calm.is_calm() && cluster.calm.faults() == faults;
    let lag_ms = if table.is_eventual() { REPLICATED_WITHIN_MS } else { 0 };
    let effect = match is_current {
        true => Effect::Restored(Moment::at(began.ms.saturating_sub(lag_ms)), ended),
        false => Effect::Lost(Moment::default()),
    };
    tokio::time::sleep(PAUSE).await;
    let (start, mode) = (timeline::now(), if recreate { "recreate" } else { "clear" });
    let path = format!("/api/v1/backups/{name}/restore");
    let done = restore(cluster, table, via, &path, mode).await;
    if let Err(failure) = &done
        && failure.code == "CORRUPT"
    {
        Invariant::Backups.violated(Some(table), format!("{name} cannot be restored: {failure}"));
    }
    note_reset(cluster, table, start, &done, effect).await;
    if done.as_ref().is_err_and(|failure| failure.code == "INCOMPLETE") {
        // Either mode must be able to complete the restore.
        let mode = if via.is_multiple_of(2) { "recreate" } else { mode };
        repeat_restore(cluster, table, via, &path, mode).await;
    }
    done
}

async fn restore(cluster: &Cluster, table: &Table, via: usize, path: &str, mode: &str) -> Done {
    table.drops.update(|drops| drops + usize::from(mode == "recreate"));
    job(cluster, via, path, &json!({"plan": {"default": mode}})).await
}

/// Repeats an interrupted restore once no fault is active, because the table rejects writes until then.
async fn repeat_restore(cluster: &Cluster, table: &Table, via: usize, path: &str, mode: &str) {
    for _ in 0..REPEATS {
        tokio::time::sleep(REPEAT_AFTER).await;
        while cluster.calm.is_fault_active() {
            tokio::time::sleep(REPEAT_AFTER).await;
        }
        if restore(cluster, table, via, path, mode).await.is_ok() {
            return;
        }
    }
}

/// Starts a background job and waits until it has ended.
pub(crate) async fn job(cluster: &Cluster, via: usize, path: &str, body: &Value) -> Done {
    job_result(cluster, via, path, body).await.map(drop)
}

/// Like [`job`], and returns its result.
pub(crate) async fn job_result(
    cluster: &Cluster,
    via: usize,
    path: &str,
    body: &Value,
) -> Result<Value, Failure> {
    let work = async {
        let started_ms = cluster.nodes[via].started_ms.get();
        let mut job = loop {
            match http::post(cluster, via, path, body).await {
                Err(failure) if failure.code == "BUSY" => tokio::time::sleep(PAUSE).await,
                job => break job?,
            }
        };
        while job["state"] == "running" {
            let path = format!("/api/v1/jobs/{}?wait", job["id"]);
            job = http::get(cluster, via, &path).await.map_err(Failure::unanswered)?;
        }
        match job["error"].as_str() {
            _ if cluster.nodes[via].started_ms.get() != started_ms => {
                Err(Failure::unanswered("the node restarted"))
            }
            Some(code) => Err(Failure::new(code, &job["message"])),
            None => Ok(job["result"].clone()),
        }
    };
    noted(cluster, via, &format!("POST {path} {body}"), work).await
}
