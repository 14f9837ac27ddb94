//! A group is recovered from a replica that was down while tables entered it. They must be reported as lost, and be
//! usable again after `T.DROP`. The group's older table must keep its rows.

use std::rc::Rc;

use tokio::time::sleep;

use super::steps::{OBSERVER, retry, unavailable_tables};
use crate::client::http;
use crate::cluster::{Cluster, POLL};
use crate::invariants::termination;
use crate::operations::membership;

const SURVIVOR: usize = 1;
/// In descending order, because the removal of a node changes the later positions.
const LOST: [usize; 2] = [3, 2];
const MISSED: [&str; 3] = ["created", "db0", "recreated"];

pub(crate) async fn check(cluster: &Rc<Cluster>) {
    let create =
        async |name: &str| retry(cluster, &format!("T.CREATE {name} COPIES n2,n3,n4 STORAGE disc")).await;
    create("kept").await;
    create("recreated").await;
    retry(cluster, "T.PLACE db0 COPIES n1").await;
    retry(cluster, "T.WRITE kept [1,1]").await;
    let rows = retry(cluster, "T.READ kept 1").await;

    let down = cluster.hold(SURVIVOR);
    cluster.kill(SURVIVOR);
    retry(cluster, "T.WRITE kept [2,2]").await;
    retry(cluster, "T.DROP recreated").await;
    create("recreated").await;
    create("created").await;
    retry(cluster, "T.PLACE db0 COPIES n2,n3,n4").await;
    let _lost = LOST.map(|node| cluster.hold(node));
    LOST.into_iter().for_each(|node| cluster.kill(node));
    drop(down);
    for node in LOST {
        membership::forget(cluster, node, OBSERVER).await.expect("the cluster is large enough");
    }

    assert_eq!(retry(cluster, "T.READ kept 1").await, rows);
    let reported = async {
        for table in MISSED {
            while !http::replicas(cluster, OBSERVER, table).await.is_ok_and(|replicas| replicas.is_empty()) {
                sleep(POLL).await;
            }
        }
        while unavailable_tables(cluster).await != MISSED {
            sleep(POLL).await;
        }
    };
    termination::check(cluster, "the detection of the lost tables", || false, reported).await;
    for table in MISSED {
        retry(cluster, &format!("T.DROP {table}")).await;
    }
    for command in ["SET k v", "T.CREATE recreated COPIES n2 STORAGE disc", "T.WRITE recreated [1,1]"] {
        retry(cluster, command).await;
    }
    assert_eq!(retry(cluster, "T.READ kept 1").await, rows);
}
