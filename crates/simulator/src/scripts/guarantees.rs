//! Checks each cell of the table of placements and failures that opens `docs/reference/guarantees.md`.
//!
//! A row begins with the options of `T.CREATE`. A cell begins with its outcome, and mentions `data_lost` if that alarm
//! names the table.

use std::rc::Rc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use futures_util::future::join_all;
use mnemon_http::api::Alarms;
use serde_json::json;
use tokio::time::{sleep, timeout};

use super::steps::{OBSERVER, create_filled, retry, rows, until_all_ready, within};
use crate::client::http;
use crate::cluster::Cluster;
use crate::faults::Fault;
use crate::invariants::alarms::has_alarm;
use crate::invariants::losses::reports_loss_of;
use crate::operations::{command, membership};
use crate::timeline::note;

const MANUAL: &str = include_str!("../../../../docs/reference/guarantees.md");

/// The node that the manual calls `n3`.
const FAILING: usize = 2;

/// How long a failover may take.
const FAILOVER: Duration = Duration::from_secs(9);

/// One table, and what the manual says about it for one failure.
struct Cell {
    table: String,
    claim: &'static str,
    rows: String,
}

impl Cell {
    fn is(&self, outcome: &str) -> bool {
        self.claim.starts_with(outcome)
    }
}

pub(crate) async fn check(cluster: &Rc<Cluster>) {
    let lines =
        MANUAL.lines().skip_while(|line| !line.starts_with('|')).take_while(|line| line.starts_with('|'));
    let lines =
        Vec::from_iter(lines.map(|line| Vec::from_iter(line.trim_matches('|').split('|').map(str::trim))));
    for (column, failure) in lines[0].iter().enumerate().skip(1) {
        note("run", format_args!("column: {failure}"));
        let cells = join_all(lines[2..].iter().enumerate().map(async |(number, line)| {
            let (table, options) =
                (format!("t{number}"), line[0].split('`').nth(1).expect("a row has options"));
            Cell { rows: create_filled(cluster, &table, options).await, table, claim: line[column] }
        }));
        let cells = cells.await;
        // A node that has just started takes over no table.
        sleep(Duration::from_secs(6)).await;
        fail(cluster, failure, &cells).await;
        until_all_ready(cluster).await;
        join_all(cells.iter().map(|cell| check_afterwards(cluster, cell))).await;
        acknowledge_losses(cluster).await;
    }
}

/// Injects a failure, checks which tables are available during it, and then ends it.
async fn fail(cluster: &Rc<Cluster>, failure: &str, cells: &[Cell]) {
    let check_meanwhile = async || {
        sleep(FAILOVER).await;
        join_all(cells.iter().map(|cell| check_meanwhile(cluster, cell))).await;
    };
    let _down = cluster.hold(FAILING);
    match failure {
        "n3 stops gracefully" => {
            cluster.terminate(FAILING).await;
            check_meanwhile().await;
        }
        "n3 crashes" => {
            cluster.kill(FAILING);
            check_meanwhile().await;
        }
        "n3 is cut off" => {
            _ = tokio::join!(Fault::Cut.inject(cluster, &[FAILING], 2 * FAILOVER), check_meanwhile())
        }
        "n3's disk hangs" => {
            let hangs = &cluster.nodes[FAILING].machine.disk.state.hangs;
            hangs.store(1, Relaxed);
            let write = async |cell: &Cell| command(cluster, OBSERVER, None, &write_to(cell)).await;
            // Only a write shows that the disk hangs.
            drop(timeout(Duration::from_millis(100), join_all(cells.iter().map(write))).await);
            check_meanwhile().await;
            hangs.store(0, Relaxed);
        }
        "n3 is lost and forgotten" => {
            membership::forget(cluster, FAILING, OBSERVER).await.expect("the cluster is large enough");
            check_meanwhile().await;
            cluster.join(FAILING);
        }
        "all nodes stop" => {
            // A node that restarted at once could fetch rows from one that is still stopping.
            let held = Vec::from_iter((0..FAILING).map(|node| cluster.hold(node)));
            let stops = join_all(cluster.members().into_iter().map(|node| cluster.terminate(node)));
            timeout(Duration::from_secs(5), stops).await.expect("no node waits for another that is stopping");
            drop(held);
            within(30, cluster, "a start without n3", async || {
                (0..FAILING).all(|node| cluster.is_ready(node))
            })
            .await;
            assert!(has_alarm(cluster, |alarm| alarm.name == "missing_rows").await);
        }
        _ => panic!("the failure {failure:?} has no test"),
    }
}

fn write_to(cell: &Cell) -> String {
    format!("T.WRITE {} [0,1]", cell.table)
}

async fn check_meanwhile(cluster: &Rc<Cluster>, cell: &Cell) {
    let read = format!("T.MATCH {} {{}}", cell.table);
    let served = timeout(Duration::from_secs(7), async {
        command(cluster, OBSERVER, None, &write_to(cell)).await?;
        command(cluster, OBSERVER, None, &read).await
    });
    let served = served.await;
    assert_eq!(matches!(served, Ok(Ok(()))), cell.is("serves"), "{} {}: {served:?}", cell.table, cell.claim);
}

async fn check_afterwards(cluster: &Rc<Cluster>, cell: &Cell) {
    let Cell { table, claim, .. } = cell;
    if !cell.is("lost") {
        let is_emptied = rows(cluster, table).await != cell.rows;
        assert_eq!(is_emptied, claim.contains("emptied"), "{table} {claim}");
    }
    let is_reported = async || has_alarm(cluster, |alarm| reports_loss_of(alarm, table)).await;
    sleep(Duration::from_secs(2)).await;
    assert_eq!(is_reported().await, claim.contains("`data_lost`"), "{table} {claim}");
    retry(cluster, &format!("T.DROP {table}")).await;
}

async fn acknowledge_losses(cluster: &Cluster) {
    sleep(Duration::from_secs(4)).await;
    let Alarms { alarms, .. } =
        http::get(cluster, OBSERVER, "/api/v1/alarms").await.expect("the observer replies");
    for alarm in alarms.iter().filter(|alarm| alarm.name == "data_lost") {
        let body = json!({"name": alarm.name, "subject": alarm.subject});
        http::post(cluster, OBSERVER, "/api/v1/alarms/acknowledge", &body)
            .await
            .expect("the alarm is active");
    }
    within(6, cluster, "the end of the alarms", async || {
        !has_alarm(cluster, |of| of.name == "data_lost").await
    })
    .await;
}
