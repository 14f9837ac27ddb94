//! Requests that several scripts send to the first node.

use std::rc::Rc;

use mnemon_http::api::Alarms;
use tokio::time::sleep;

use crate::client::{Client, http};
use crate::cluster::{Cluster, POLL};
use crate::invariants::termination;
use crate::timeline::note;

/// The founder, which leads the main group. The script must keep it running.
pub(super) const OBSERVER: usize = 0;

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
    let Alarms { alarms } =
        http::get(cluster, OBSERVER, "/api/v1/alarms").await.expect("the observer replies");
    let alarms = alarms.into_iter().filter(|alarm| alarm.name == "table_unavailable");
    let mut tables = Vec::from_iter(alarms.map(|alarm| alarm.subject));
    tables.sort_unstable();
    tables
}
