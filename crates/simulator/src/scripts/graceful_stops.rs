//! A node that is asked to stop first finishes what other nodes cannot finish without it.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::sleep;

use super::steps::{OBSERVER, create_filled, retry, rows, until_all_ready, until_redundant};
use crate::client::Client;
use crate::cluster::Cluster;
use crate::operations::command;

const STOPPING: usize = 2;
const OTHER: usize = 1;

/// The stopping node has the only disk copy of one table, which therefore decides the transactions that use it.
pub(crate) async fn check_transactions(cluster: &Rc<Cluster>) {
    retry(cluster, "T.CREATE stock ATTRS id:string,n COPIES 3 STORAGE ram").await;
    retry(cluster, "T.CREATE audit ATTRS id:string,n COPIES n3:disc,n2:ram").await;
    let (is_over, mut clients) = (Rc::new(Cell::new(false)), JoinSet::new());
    for key in 0..6 {
        let (mut client, is_over) = (Client::new(cluster, key % 3, None), is_over.clone());
        let sale = ["stock", "audit"].map(|table| format!("T.COUNTER {table} k{key} n 1"));
        clients.spawn_local(async move {
            while !is_over.get() {
                drop(client.transaction(&sale).await);
                sleep(Duration::from_millis(2)).await;
            }
        });
    }
    sleep(Duration::from_millis(500)).await;
    let _down = cluster.hold(STOPPING);
    cluster.terminate(STOPPING).await;
    sleep(Duration::from_millis(500)).await;
    is_over.set(true);
    clients.join_all().await;
    command(cluster, OBSERVER, None, "T.MATCH stock {}").await.expect("no row is locked");
}

/// One of two copies is asked to stop while the other is restarting.
pub(crate) async fn check_last_copy(cluster: &Rc<Cluster>) {
    let mut tables = Vec::new();
    for (table, placement) in
        [("strong", "COPIES n2,n3 STORAGE ram"), ("eventual", "PARTITIONS 5 COPIES 2 CONSISTENCY eventual")]
    {
        tables.push((table, create_filled(cluster, table, placement).await));
    }
    until_redundant(cluster).await;
    let down = cluster.hold(OTHER);
    cluster.terminate(OTHER).await;
    tokio::join!(cluster.terminate(STOPPING), async {
        sleep(Duration::from_secs(3)).await;
        drop(down);
    });
    until_all_ready(cluster).await;
    for (table, before) in tables {
        assert!(rows(cluster, table).await == before, "{table} has lost rows");
    }
}
