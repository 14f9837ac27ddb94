//! Requests that several scripts send to the first node.

use std::rc::Rc;
use std::time::Duration;

use mnemon_http::api::Alarms;
use tokio::time::sleep;

use crate::client::{Client, http};
use crate::cluster::{Cluster, POLL};
use crate::invariants::quorum_check;
use crate::invariants::termination;
use crate::timeline::note;

/// The founder, which leads the main group. The script must keep it running.
pub(super) const OBSERVER: usize = 0;
const FILLED_ROWS: usize = 40;

/// Repeats a command until it succeeds, and returns its reply as text.
pub(super) async fn retry(cluster: &Rc<Cluster>, command: &str) -> String {
    let succeeded = async {
        loop {
            match Client::new(cluster, OBSERVER, None).call(command).await {
                Ok(reply) => return format!("{reply:?}"),
                Err(cause) => note("operator", format_args!("{command}: {cause}")),
            }
            sleep(10 * POLL).await;
        }
    };
    termination::check(cluster, command, || false, succeeded).await
}

/// The sorted names of the tables that have a `table_unavailable` alarm.
pub(super) async fn unavailable_tables(cluster: &Cluster) -> Vec<String> {
    let Alarms { alarms, .. } =
        http::get(cluster, OBSERVER, "/api/v1/alarms").await.expect("the observer replies");
    let alarms = alarms.into_iter().filter(|alarm| alarm.name == "table_unavailable");
    let mut tables = Vec::from_iter(alarms.map(|alarm| alarm.subject));
    tables.sort_unstable();
    tables
}

/// Creates a table, writes to all its partitions, and returns its [`rows`].
pub(super) async fn create_filled(cluster: &Rc<Cluster>, table: &str, placement: &str) -> String {
    retry(cluster, &format!("T.CREATE {table} {placement}")).await;
    for key in 0..FILLED_ROWS {
        retry(cluster, &format!("T.WRITE {table} [{key},1]")).await;
    }
    rows(cluster, table).await
}

/// What remains of the rows that [`create_filled`] has written.
pub(super) async fn rows(cluster: &Rc<Cluster>, table: &str) -> String {
    let keys = Vec::from_iter((0..FILLED_ROWS).map(|key| key.to_string()));
    retry(cluster, &format!("T.READ {table} {}", keys.join(" "))).await
}

/// Polls until a condition holds.
pub(super) async fn until(cluster: &Cluster, what: &str, holds: impl AsyncFn() -> bool) {
    let polling = async {
        while !holds().await {
            sleep(Duration::from_millis(5)).await;
        }
    };
    termination::check(cluster, what, || false, polling).await;
}

pub(super) async fn until_all_ready(cluster: &Cluster) {
    until(cluster, "the start of the nodes", async || cluster.are_all_ready()).await;
}

/// Fails unless a condition holds within some seconds.
pub(super) async fn within(seconds: u64, cluster: &Cluster, what: &str, holds: impl AsyncFn() -> bool) {
    let waited = tokio::time::timeout(Duration::from_secs(seconds), until(cluster, what, holds)).await;
    assert!(waited.is_ok(), "{what} takes longer than {seconds} s");
}

/// Waits until `mnemon check quorum` passes.
pub(super) async fn until_redundant(cluster: &Cluster) {
    until_all_ready(cluster).await;
    until(cluster, "`check quorum`", async || quorum_check::allows_a_failure(cluster, OBSERVER).await).await;
}
