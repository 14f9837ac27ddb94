//! The addresses that a cluster records for its nodes.

use std::net::SocketAddr;

use crate::cluster::{cluster_address, start};
use crate::data::place;
use crate::http::request;
use crate::process::{Running, wait_until};

/// The address at which a node that listens on all interfaces is reached over loopback.
fn loopback_address(node: &Running) -> String {
    let address: SocketAddr = cluster_address(node).parse().expect("it is an address");
    format!("127.0.0.1:{}", address.port())
}

fn lists(asked: &Running, node: &Running) -> bool {
    request(asked, "GET /api/v1/nodes", &[], "")
        .contains(&format!(r#""address":"{}""#, loopback_address(node)))
}

#[test]
fn a_node_that_listens_on_all_interfaces_is_recorded_at_the_ip_that_others_see() {
    let data = place("all-interfaces");
    let founder = start(&data.join("n1"), "n1", "0.0.0.0:0", &[]);
    let join = || start(&data.join("n2"), "n2", "0.0.0.0:0", &["--join", &loopback_address(&founder)]);
    let joiner = join();
    wait_until(|| lists(&founder, &founder) && lists(&founder, &joiner));
    joiner.stop();
    let moved = join();
    wait_until(|| lists(&founder, &moved));
}
