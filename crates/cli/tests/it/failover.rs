//! What Redis clients see when their node is killed or loses its quorum.

use std::io::{BufRead as _, BufReader, Write as _};
use std::process::{Child, Command, Stdio};

use redis::{Value, cmd};

use crate::cluster::{Cluster, ask, refusal};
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

#[test]
fn sentinel_clients_leave_a_node_that_is_cut_off_or_killed() {
    let Some(modules) = std::env::var_os("MNEMON_NODE_MODULES") else {
        return println!("skipped: MNEMON_NODE_MODULES is not set");
    };
    let mut cluster = three_nodes("sentinel", &["--lab", "--sentinel", "shop"]);
    let knows_all = |at| {
        ask::<Vec<Value>>(&mut cluster.client(at), &["SENTINEL", "SENTINELS", "shop"])
            .is_ok_and(|others| others.len() == 2)
    };
    wait_until(|| knows_all(0));
    assert!(refusal(&mut cluster.client(0), &["SENTINEL", "MASTER", "other"]).contains("No such master"));
    let ports = [0, 1, 2].map(|at| cluster.node(at).address().port().to_string());
    let mut node = Command::new("node");
    node.env("NODE_PATH", modules).args(["-e", include_str!("failover.js"), "--"]);
    let mut programs = [python(include_str!("failover.py")), node].map(|mut program| {
        program.args(&ports).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap()
    });
    expect_clients_on(&cluster, &mut programs, &[0], "cached");
    expect_clients_on(&cluster, &mut programs, &[0], "invalidated");

    cluster.cut(0, &[1, 2], false);
    expect_clients_on(&cluster, &mut programs, &[1, 2], "cut");
    cluster.cut(0, &[], false);
    wait_until(|| knows_all(0));
    cluster.kill(1);
    expect_clients_on(&cluster, &mut programs, &[2, 0], "killed");
    programs.into_iter().for_each(|program| assert!(program.wait_with_output().unwrap().status.success()));
}

#[test]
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
