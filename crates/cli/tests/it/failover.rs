//! What Redis clients see when their node is killed or loses its quorum.

use std::ffi::OsString;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::SocketAddr;
use std::process::{Child, Command, Stdio};

use redis::sentinel::Sentinel;
use redis::{Value, cmd};

use crate::cluster::{Cluster, ask, refusal};
use crate::crash::connect;
use crate::process::wait_until;
use crate::spring::python;

#[cfg(test)]
fn three_nodes(name: &str, flags: &[&str]) -> Cluster {
    let mut cluster = Cluster::found(name, flags);
    cluster.flags = flags.iter().map(ToString::to_string).collect();
    cluster.join();
    cluster.join();
    ask::<()>(&mut cluster.client(0), &["T.PLACE", "db0", "COPIES", "all"]).unwrap();
    cluster
}

/// Writes a value, and waits until all programs have read it through one of `nodes`.
#[cfg(test)]
fn expect_clients_on(cluster: &Cluster, programs: &mut [Child], nodes: &[usize], value: &str) {
    wait_until(|| ask::<()>(&mut cluster.client(nodes[0]), &["SET", "k", value]).is_ok());
    for program in programs {
        wait_until(|| {
            writeln!(program.stdin.as_mut().unwrap()).unwrap();
            let line = BufReader::new(program.stdout.as_mut().unwrap()).lines().next().unwrap().unwrap();
            nodes.iter().any(|node| line == format!("{} {value}", cluster.node(*node).address().port()))
        });
    }
}

#[cfg(test)]
fn sentinel_address(cluster: &Cluster, at: usize) -> SocketAddr {
    let line = cluster.node(at).banner().lines().find_map(|line| line.trim().strip_prefix("Sentinel "));
    line.unwrap().parse().unwrap()
}

/// The port of the master that a node names.
#[cfg(test)]
pub(crate) fn named_master(cluster: &Cluster, at: usize) -> Option<u16> {
    let mut sentinel = connect(sentinel_address(cluster, at)).unwrap();
    ask::<Option<(String, u16)>>(&mut sentinel, &["SENTINEL", "get-master-addr-by-name", "shop"])
        .unwrap()
        .map(|(_, port)| port)
}

/// Starts redis-py and ioredis with these sentinels.
#[cfg(test)]
fn sentinel_clients(modules: OsString, ports: [u16; 3]) -> [Child; 2] {
    let mut node = Command::new("node");
    node.env("NODE_PATH", modules).args(["-e", include_str!("failover.js"), "--"]);
    [python(include_str!("failover.py")), node].map(|mut program| {
        program
            .args(ports.map(|port| port.to_string()))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap()
    })
}

#[test]
#[ignore = "slow: `just slow` and CI run it"]
fn the_sentinel_ports_name_one_master_until_it_fails() {
    let Some(modules) = std::env::var_os("MNEMON_NODE_MODULES") else {
        return println!("skipped: MNEMON_NODE_MODULES is not set");
    };
    let mut cluster =
        three_nodes("sentinel-port", &["--lab", "--sentinel", "shop", "--resp-sentinel", "127.0.0.1:0"]);
    let ports = [0, 1, 2].map(|at| cluster.node(at).address().port());
    let addresses = [0, 1, 2].map(|at| sentinel_address(&cluster, at));
    let mut sentinels = addresses.map(|address| Sentinel::build(vec![format!("redis://{address}")]).unwrap());
    // The library checks the roles of the sentinel, the master and the replicas.
    let mut layout = |at: usize| {
        let node = |client: &redis::Client| {
            let address = client.get_connection_info().addr().to_string();
            ports.iter().position(|port| address == format!("127.0.0.1:{port}")).unwrap()
        };
        let master = node(&sentinels[at].master_for("shop", None).ok()?);
        Some((master, Vec::from_iter(sentinels[at].get_replica_clients("shop", None).ok()?.iter().map(node))))
    };
    wait_until(|| (0..3).all(|at| layout(at) == Some((0, vec![1, 2]))));
    assert!(refusal(&mut connect(addresses[0]).unwrap(), &["GET", "k"]).contains("Sentinel port"));
    let mut programs = sentinel_clients(modules, addresses.map(|address| address.port()));
    expect_clients_on(&cluster, &mut programs, &[0], "first");

    cluster.cut(0, &[1, 2], false);
    expect_clients_on(&cluster, &mut programs, &[1], "cut");
    cluster.cut(0, &[], false);
    wait_until(|| (0..3).all(|at| layout(at) == Some((1, vec![2, 0]))));
    cluster.kill(1);
    wait_until(|| [0, 2].into_iter().all(|at| layout(at) == Some((2, vec![0]))));
    expect_clients_on(&cluster, &mut programs, &[2], "killed");
    programs.into_iter().for_each(|program| assert!(program.wait_with_output().unwrap().status.success()));
}

#[test]
#[ignore = "slow: `just slow` and CI run it"]
fn a_paused_master_stays_replaced_and_reports_that_it_is_writable() {
    let cluster = three_nodes("sentinel-pause", &["--sentinel", "shop", "--resp-sentinel", "127.0.0.1:0"]);
    let ports = [0, 1, 2].map(|at| cluster.node(at).address().port());
    wait_until(|| (0..3).all(|at| named_master(&cluster, at) == Some(ports[0])));
    assert!(refusal(&mut cluster.client(0), &["SENTINEL", "MASTERS"]).contains("Sentinel port"));
    let mut listener = connect(sentinel_address(&cluster, 2)).unwrap();
    let mut events = listener.as_pubsub();
    events.subscribe(&["+switch-master", "+slave"]).unwrap();
    let mut expect =
        |text: String| while events.get_message().unwrap().get_payload::<String>().unwrap() != text {};

    cluster.node(0).signal("STOP");
    expect(format!("shop 127.0.0.1 {} 127.0.0.1 {}", ports[0], ports[1]));
    cluster.node(0).signal("CONT");
    expect(format!("slave 127.0.0.1:{0} 127.0.0.1 {0} @ shop 127.0.0.1 {1}", ports[0], ports[1]));
    wait_until(|| (0..3).all(|at| named_master(&cluster, at) == Some(ports[1])));
    let setting: (String, String) =
        ask(&mut cluster.client(0), &["CONFIG", "GET", "replica-read-only"]).unwrap();
    assert_eq!(setting.1, "no");
}

#[test]
#[ignore = "slow: `just slow` and CI run it"]
fn without_a_quorum_caches_are_dropped_and_blocking_commands_keep_waiting() {
    let cluster = three_nodes("outage", &["--lab"]);
    let at = (cluster.leader(0) + 1) % 3;
    let others = [(at + 1) % 3, (at + 2) % 3];
    let [mut reader, mut listener, mut worker] = [(); 3].map(|()| cluster.client(at));
    let id: String = ask(&mut listener, &["CLIENT", "ID"]).unwrap();
    let mut invalidations = listener.as_pubsub();
    invalidations.subscribe("__redis__:invalidate").unwrap();
    ask::<()>(&mut reader, &["GET", "k"]).unwrap();
    ask::<()>(&mut reader, &["CLIENT", "TRACKING", "ON", "REDIRECT", &id]).unwrap();
    ask::<()>(&mut reader, &["GET", "k"]).unwrap();

    cluster.cut(at, &others, false);
    assert_eq!(invalidations.get_message().unwrap().get_payload::<Value>().unwrap(), Value::Nil);
    worker.send_packed_command(&cmd("BRPOP").arg(&["urgent", "jobs", "0"]).get_packed_command()).unwrap();
    assert_eq!(ask::<Value>(&mut reader, &["BRPOP", "urgent", "jobs", "0.1"]).unwrap(), Value::Nil);
    ask::<()>(&mut reader, &["CONFIG", "SET", "disconnect-on-outage", "yes"]).unwrap();
    assert!(ask::<()>(&mut reader, &["GET", "k"]).unwrap_err().is_io_error());

    ask::<()>(&mut cluster.client(others[0]), &["LPUSH", "jobs", "one"]).unwrap();
    cluster.cut(at, &[], false);
    let popped: Vec<String> = redis::from_redis_value(worker.recv_response().unwrap()).unwrap();
    assert_eq!(popped, ["jobs", "one"]);
}
