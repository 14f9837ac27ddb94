//! Counts what requests cost on a healthy cluster, and checks that leaders return to a restarted node.

use std::rc::Rc;

use mnemon_http::api::ClusterTable;

use super::latency::slowest_write_during;
use super::steps::{OBSERVER, retry, until_redundant, within};
use crate::client::{Client, http};
use crate::cluster::Cluster;

const RESTARTED: usize = 1;
/// The node without a replica of `db1`.
const REMOTE: usize = 2;

async fn metric(cluster: &Cluster, node: usize, name: &str) -> u64 {
    let metrics = http::metrics(cluster, node).await.expect("the node has metrics");
    let line = metrics.lines().find(|line| line.starts_with(name)).expect("the metric exists");
    line.rsplit(' ').next().and_then(|value| value.parse().ok()).expect("it is a count")
}

/// The requests that a node forwards for a pipeline, and the commits that the observer applies for it.
async fn cost(cluster: &Rc<Cluster>, node: usize, database: &str, commands: &[String]) -> [u64; 2] {
    let counts = async || {
        [
            metric(cluster, node, "mnemon_forwarded_requests_total").await,
            metric(cluster, OBSERVER, "mnemon_commits_total").await,
        ]
    };
    let before = counts().await;
    for reply in Client::new(cluster, node, Some(database)).pipeline(commands).await {
        reply.expect("the cluster is healthy");
    }
    let after = counts().await;
    [after[0] - before[0], after[1] - before[1]]
}

pub(crate) async fn check_messages(cluster: &Rc<Cluster>) {
    retry(cluster, "T.PLACE db1 COPIES n1,n2 STORAGE ram").await;
    retry(cluster, "T.PLACE db2 PARTITIONS 8 COPIES 3 STORAGE ram").await;
    until_redundant(cluster).await;
    let each = |command: &str| Vec::from_iter((0..16).map(|key| command.replace('#', &key.to_string())));
    assert_eq!(cost(cluster, REMOTE, "1", &each("SET k# v")).await, [1, 1], "16 writes without a replica");
    assert_eq!(cost(cluster, REMOTE, "1", &each("GET k#")).await, [1, 0], "16 reads without a replica");
    let scripts = each("EVAL return(redis.call('INCR',KEYS[1])) 1 n");
    assert_eq!(cost(cluster, REMOTE, "1", &scripts).await, [1, 1], "16 scripts on one key");
    let all = |command: &str, arguments: &str| [format!("{command} {}", each(arguments).join(" "))];
    assert_eq!(cost(cluster, OBSERVER, "2", &all("MSET", "k# v")).await, [0, 1], "MSET in one group");
    assert_eq!(cost(cluster, OBSERVER, "2", &all("MGET", "k#")).await, [0, 0], "MGET in one group");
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
