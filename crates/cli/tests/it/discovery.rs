//! Nodes that find their cluster through a file of addresses.

use mnemon_testkit::free_address;

use crate::cluster::{ask, cluster_address, is_ready, start};
use crate::crash::connect;
use crate::data::place;
use crate::operator::get;
use crate::process::wait_until;

#[test]
fn founding_nodes_check_discovered_addresses_for_a_cluster() {
    let place = place("founders");
    let found = place.join("found");
    std::fs::create_dir_all(&place).unwrap();
    let start_two = |names: [&str; 2]| {
        let addresses = [(); 2].map(|()| free_address().to_string());
        // Service discovery also returns the starting nodes themselves, so add them to the file. List them as
        // `localhost`, which differs from the addresses given to `--join`.
        let known = std::fs::read_to_string(&found).unwrap_or_default();
        let new: String = addresses.iter().map(|at| at.replace("127.0.0.1", "localhost") + "\n").collect();
        std::fs::write(&found, known + &new).unwrap();
        let (list, discover) = (addresses.join(","), format!("file:{}", found.display()));
        let flags = ["--expect", "2", "--join", &list, "--discover", &discover];
        let nodes = [0, 1].map(|at| start(&place.join(names[at]), names[at], &addresses[at], &flags));
        nodes.iter().for_each(|node| wait_until(|| is_ready(node)));
        nodes
    };
    let first = start_two(["n1", "n2"]);
    let second = start_two(["n3", "n4"]);
    ask::<()>(&mut connect(first[0].address()).unwrap(), &["T.CREATE", "shared", "COPIES", "all"]).unwrap();
    for node in first.iter().chain(&second) {
        ask::<()>(&mut connect(node.address()).unwrap(), &["T.READ", "shared", "1"]).unwrap();
    }
}

#[test]
fn a_node_that_discovers_only_itself_waits_for_the_others() {
    let place = place("discovers_itself");
    let file = place.join("nodes");
    let founder = start(&place.join("n1"), "n1", "127.0.0.1:0", &[]);
    let discover = format!("file:{}", file.display());
    let joining = start(&place.join("n2"), "n2", "127.0.0.1:0", &["--discover", &discover]);
    let is_reported = |cause: &str| get(&joining, "/readyz").contains(&format!("{discover}: {cause}"));
    let missing = std::fs::read(&file).unwrap_err().to_string();
    wait_until(|| is_reported(&missing));
    std::fs::write(&file, "# no nodes yet\n").unwrap();
    wait_until(|| is_reported("no addresses found"));
    std::fs::write(&file, cluster_address(&joining)).unwrap();
    wait_until(|| get(&joining, "/readyz").contains("only this node"));
    std::fs::write(&file, cluster_address(&founder)).unwrap();
    wait_until(|| is_ready(&joining));
}
