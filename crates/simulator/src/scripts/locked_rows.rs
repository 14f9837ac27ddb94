//! Rows that stay locked, because the group that decides their transactions is down, must not delay other rows.

use std::rc::Rc;
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::steps::{OBSERVER, retry, until, within};
use crate::client::Client;
use crate::cluster::{Cluster, POLL};
use crate::invariants::alarms::has_alarm;
use crate::{holdings, timeline};

/// The node that has `db2`, and decides the transactions.
const PRIMARY: usize = 2;
const KEYS: usize = 16;

pub(crate) async fn check(cluster: &Rc<Cluster>) {
    for (database, node) in [("db1", "n1"), ("db2", "n3")] {
        retry(cluster, &format!("T.PLACE {database} COPIES all")).await;
        retry(cluster, &format!("T.PLACE {database} COPIES {node} STORAGE disc")).await;
    }
    let mut writers = JoinSet::new();
    for key in 0..KEYS {
        let mut client = Client::new(cluster, PRIMARY, Some("1"));
        let write = format!("SET k{key} v PX 2000");
        let commands = ["SELECT 1".to_owned(), write.clone(), "SELECT 2".to_owned(), write];
        writers.spawn_local(async move {
            sleep(Duration::from_millis(5 * key as u64)).await;
            while client.transaction(&commands).await.is_ok() {}
        });
    }
    sleep(Duration::from_secs(1)).await;
    // The writers may run in step, so the primary is killed just after a prepare.
    let is_locked = || {
        let replica = holdings::catalogs(cluster)[OBSERVER].1.get("db1").expect("a database exists");
        replica.here().is_some_and(|rows| rows.has_prepared_writes())
    };
    drop(timeout(POLL, until(cluster, "the end of the locks", async || !is_locked())).await);
    until(cluster, "a prepare", async || is_locked()).await;
    let _down = cluster.hold(PRIMARY);
    cluster.kill(PRIMARY);
    writers.join_all().await;

    let connect = || Client::new(cluster, OBSERVER, Some("1"));
    let write_locked_rows = async {
        let all = Vec::from_iter((0..KEYS).map(|key| format!("k{key} w"))).join(" ");
        let refused = connect().call(&format!("MSET {all}")).await.expect_err("some of the rows are locked");
        assert_eq!(refused.code, "NOQUORUM");
    };
    let write_other_rows = async {
        // The locked rows expire meanwhile.
        for _ in 0..20 {
            sleep(Duration::from_millis(250)).await;
            let began_ms = timeline::now().ms;
            connect().call("SET other v").await.expect("the row is not locked");
            assert!(timeline::now().ms - began_ms < 100, "a write has waited for another row");
        }
    };
    tokio::join!(write_locked_rows, write_other_rows);
    let is_raised = async || {
        has_alarm(cluster, |of| of.name == "rows_locked" && of.subject == "db1" && of.text.contains("n3"))
            .await
    };
    within(15, cluster, "the alarm for the locks", is_raised).await;
}
