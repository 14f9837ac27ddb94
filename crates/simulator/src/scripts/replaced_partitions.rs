//! A node that is cut off stops serving its single-copy RAM partitions before they are recreated elsewhere.

use std::rc::Rc;
use std::time::Duration;

use tokio::time::sleep;

use super::steps::retry;
use crate::client::{Client, text};
use crate::cluster::Cluster;

const ISOLATED: usize = 2;

pub(crate) async fn check(cluster: &Rc<Cluster>) {
    retry(cluster, "T.PLACE db0 PARTITIONS 3 COPIES 1 STORAGE ram").await;
    // These keys are in different partitions.
    let keys = ["a", "b", "c"];
    retry(cluster, "MSET a old b old c old").await;
    let links = || (0..ISOLATED).flat_map(|other| [(ISOLATED, other), (other, ISOLATED)]);
    links().for_each(|(from, to)| cluster.network.cut(from, to));
    retry(cluster, "MSET a new b new c new").await;

    let mut client = Client::new(cluster, ISOLATED, None);
    for command in keys.iter().flat_map(|key| [format!("GET {key}"), format!("SET {key} lost")]) {
        assert_eq!(client.call(&command).await.expect_err(&command).code, "NOQUORUM");
    }
    links().for_each(|(from, to)| cluster.network.heal(from, to));
    sleep(Duration::from_secs(10)).await;
    for key in keys {
        let value = client.call(&format!("GET {key}")).await.expect("the node has caught up");
        assert_eq!(text(&value).as_deref(), Some("new"));
    }
}
