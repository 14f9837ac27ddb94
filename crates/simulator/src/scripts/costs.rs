//! Counts what requests cost on a healthy cluster, and checks that leaders return to a restarted node.

use std::rc::Rc;

use mnemon_http::api::ClusterTable;
use mnemon_table::Transaction;
use mnemon_term::{Record, Term};

use super::latency::slowest_write_during;
use super::steps::{OBSERVER, retry, until_redundant, within};
use crate::client::{Client, embedded, http};
use crate::cluster::Cluster;

const RESTARTED: usize = 1;
/// The node without a replica of `db1`.
const REMOTE: usize = 2;

pub(super) async fn metric(cluster: &Cluster, node: usize, name: &str) -> u64 {
    let metrics = http::metrics(cluster, node).await.expect("the node has metrics");
    let line = metrics.lines().find(|line| line.starts_with(name)).expect("the metric exists");
    line.rsplit(' ').next().and_then(|value| value.parse().ok()).expect("it is a count")
}

/// The requests that a node forwards for some work, and the commits that the observer applies for it.
async fn cost_of(cluster: &Cluster, node: usize, work: impl Future<Output = ()>) -> [u64; 2] {
    let counts = async || {
        [
            metric(cluster, node, "mnemon_forwarded_requests_total").await,
            metric(cluster, OBSERVER, "mnemon_commits_total").await,
        ]
    };
    let before = counts().await;
    work.await;
    let after = counts().await;
    [after[0] - before[0], after[1] - before[1]]
}

/// The cost of a pipeline.
async fn cost(cluster: &Rc<Cluster>, node: usize, database: &str, commands: &[String]) -> [u64; 2] {
    let pipeline = async {
        for reply in Client::new(cluster, node, Some(database)).pipeline(commands).await {
            reply.expect("the cluster is healthy");
        }
    };
    cost_of(cluster, node, pipeline).await
}

/// The cost of a closure that reads the first `reads` of 16 records, and then writes all.
async fn closure_cost(cluster: &Cluster, node: usize, table: &str, reads: i64) -> [u64; 2] {
    let run = |reads| {
        let running = embedded::call(&cluster.nodes[node].machine, table, move |catalog, table| async move {
            let table = &table;
            let body = move |transaction: Transaction| async move {
                for key in 0..reads {
                    transaction.read(table, &Term::Int(key)).await?;
                }
                for key in 0..16 {
                    transaction.write(table, Record::new(&[Term::Int(key), Term::Int(1)])?.as_ref()).await?;
                }
                Ok(())
            };
            catalog.transaction(body).await
        });
        async { running.await.expect("the cluster is healthy") }
    };
    // The first run opens the table.
    run(0).await;
    cost_of(cluster, node, run(reads)).await
}

pub(crate) async fn check_messages(cluster: &Rc<Cluster>) {
    retry(cluster, "T.PLACE db1 COPIES n1,n2 STORAGE ram").await;
    retry(cluster, "T.PLACE db2 PARTITIONS 8 COPIES 3 STORAGE ram").await;
    retry(cluster, "T.PLACE db3 PARTITIONS 6 COPIES 2 STORAGE ram").await;
    retry(cluster, "T.CREATE remote ATTRS id,v COPIES n1,n2 STORAGE ram").await;
    retry(cluster, "T.CREATE spread ATTRS id,v PARTITIONS 8 COPIES 3 STORAGE ram").await;
    until_redundant(cluster).await;
    let each = |command: &str| Vec::from_iter((0..16).map(|key| command.replace('#', &key.to_string())));
    assert_eq!(cost(cluster, REMOTE, "1", &each("SET k# v")).await, [1, 1], "16 writes without a replica");
    assert_eq!(cost(cluster, REMOTE, "1", &each("GET k#")).await, [1, 0], "16 reads without a replica");
    let scripts = each("EVAL return(redis.call('INCR',KEYS[1])) 1 n");
    assert_eq!(cost(cluster, REMOTE, "1", &scripts).await, [1, 1], "16 scripts on one key");
    assert_eq!(cost(cluster, OBSERVER, "2", &each("SET k# v")).await, [0, 1], "16 writes in one group");
    let mixed = Vec::from_iter((0..16).flat_map(|key| {
        ["INCR c#", "EXPIRE c# 100", "GET c#"].map(|command| command.replace('#', &key.to_string()))
    }));
    assert_eq!(cost(cluster, OBSERVER, "2", &mixed).await, [0, 1], "writes and reads in one group");
    let all = |command: &str, arguments: &str| [format!("{command} {}", each(arguments).join(" "))];
    assert_eq!(cost(cluster, OBSERVER, "2", &all("MSET", "k# v")).await, [0, 1], "MSET in one group");
    assert_eq!(cost(cluster, OBSERVER, "2", &all("MGET", "k#")).await, [0, 0], "MGET in one group");
    assert_eq!(
        closure_cost(cluster, REMOTE, "remote", 2).await,
        [3, 1],
        "2 reads and 16 writes without a replica"
    );
    assert_eq!(closure_cost(cluster, REMOTE, "remote", 0).await, [2, 1], "16 writes in a closure");
    assert_eq!(closure_cost(cluster, OBSERVER, "spread", 2).await, [0, 1], "a closure in one group");
    // Each node has two of the three groups. The last steps of the transaction may follow its replies.
    let [requests, commits] = cost(cluster, REMOTE, "3", &mixed).await;
    assert!(requests <= 4 && commits <= 4, "16 keys in three groups: {requests} requests, {commits} commits");
}

/// Whether a node leads at least a quarter of the partitions of every table.
async fn leads_its_share(cluster: &Cluster, node: &str) -> bool {
    for table in &cluster.tables {
        let path = format!("/api/v1/cluster/tables/{}", table.name);
        let Ok(ClusterTable { placement, .. }) = http::get(cluster, RESTARTED, &path).await else {
            return false;
        };
        if 4 * placement.iter().filter(|of| of.leader.as_deref() == Some(node)).count() < placement.len() {
            return false;
        }
    }
    true
}

pub(crate) async fn check_leaders_return(cluster: &Rc<Cluster>) {
    until_redundant(cluster).await;
    let restart = async {
        cluster.terminate(RESTARTED).await;
        until_redundant(cluster).await;
        assert!(!leads_its_share(cluster, "n2").await, "the node has handed over its groups");
        within(30, cluster, "the return of leadership", async || leads_its_share(cluster, "n2").await).await;
    };
    let pause_ms = slowest_write_during(cluster, OBSERVER, restart).await;
    assert!(pause_ms < 500, "a write took {pause_ms} ms");
}
