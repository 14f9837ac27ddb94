//! Eviction and client-side caching. They change the state of a whole node, so the placements take turns.

use mnemon::Node;
use mnemon_testkit::conformance::{FrontEnd, Placement};

use super::clients::{self, Client, Resp};
use super::nodes::{Nodes, Site};
use crate::process::{DEADLINE, wait_until};

const MAX_MEMORY: u64 = 100_000;

fn say(client: &mut dyn Client, command: &str) -> String {
    client.send(command);
    client.receive(DEADLINE).unwrap_or_else(|deviation| panic!("{command}: {deviation}"))
}

fn check_tracking(site: &Site<'_>, placement: Placement) {
    let [mut reader, mut listener, mut writer] =
        [site.node, site.node, site.other_node].map(|node| clients::connect(FrontEnd::Redis, site, node));
    say(&mut *reader, &format!("CLIENT TRACKING ON REDIRECT {}", say(&mut *listener, "CLIENT ID")));
    say(&mut *listener, "SUBSCRIBE __redis__:invalidate");
    let mut cases = Vec::new();
    // The keys are in different partitions.
    for key in ["a", "b"] {
        cases.push((key.to_owned(), format!("GET {key}"), format!("INCR {key}")));
        if !placement.is_eventual() {
            let (undeclared, hash) = (format!("undeclared{{{key}}}"), format!("hash{{{key}}}"));
            let script = format!("EVAL return(redis.call(unpack(ARGV))) 0 GET {undeclared}");
            cases.push((undeclared.clone(), script, format!("INCR {undeclared}")));
            say(&mut *writer, &format!("HSET {hash} f v"));
            cases.push((
                hash.clone(),
                format!("HTTL {hash} FIELDS 1 f"),
                format!("HEXPIRE {hash} 1000 FIELDS 1 f"),
            ));
        }
    }
    // The start of a remote subscription invalidates all keys instead of one.
    for (key, read, write) in cases {
        wait_until(|| {
            say(&mut *reader, &read);
            say(&mut *writer, &write);
            listener.receive(DEADLINE).is_ok_and(|message| message.ends_with(&format!("[{key}]]")))
        });
    }
}

/// Writes four times the limit. `limited` are the nodes that have the limit.
fn check_eviction(site: &Site<'_>, limited: &[&Node], policy: &str) {
    let configure = |max: u64| {
        let command = format!("CONFIG SET maxmemory {max} maxmemory-policy {policy}");
        limited.iter().for_each(|node| Resp::connect(node).must(&command));
    };
    let mut client = clients::connect(FrontEnd::Redis, site, site.node);
    // In an eventual table, another replica's eviction of a key may override a write that is made at about that time.
    let permanent = ["a", "b", "c", "d"].map(|key| format!("{key}:{policy}"));
    permanent.iter().for_each(|key| assert_eq!(say(&mut *client, &format!("SET {key} 1")), "OK"));
    configure(MAX_MEMORY);
    (0..100).for_each(|key| client.send(&format!("SET {key} {key:04000} EX 1000")));
    for key in 0..100 {
        let reply = client.receive(DEADLINE).unwrap_or_else(|deviation| deviation.to_string());
        assert_eq!(reply, "OK", "key {key} in {} with {policy}", site.table);
    }
    wait_until(|| limited.iter().all(|node| node.catalog().memory_bytes() <= MAX_MEMORY));
    if policy.starts_with("volatile") {
        // A read of an eventual table may be stale, but an evicted key would never return.
        wait_until(|| say(&mut *client, &format!("EXISTS {}", permanent.join(" "))) == "4");
    }
    configure(0);
    say(&mut *client, "FLUSHDB");
}

#[test]
#[ignore = "slow: `just slow` and CI run it"]
fn eviction_and_tracking_work_on_every_placement() {
    let nodes = Nodes::start("conformance-cache");
    for placement in Placement::ALL {
        let database = nodes.place_databases(placement);
        println!("{}", placement.title());
        for &has_replica in placement.replica_cases() {
            let site = nodes.site(&database, has_replica);
            check_tracking(&site, placement);
            check_eviction(&site, &Vec::from_iter(&nodes.nodes), "allkeys-lru");
            // This node is usually not the leader.
            check_eviction(&site, &[site.node], "volatile-lru");
        }
    }
}
