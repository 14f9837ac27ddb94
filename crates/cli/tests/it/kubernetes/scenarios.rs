//! Operator actions and machine failures, and their effects on clients.

use std::collections::BTreeSet;
use std::process::Stdio;
use std::sync::atomic::Ordering;

use redis::cmd;

use super::container::logs;
use super::load::{Load, connect};
use super::{Kubernetes, size};
use crate::cluster::ask;
use crate::process::wait_until;

#[test]
#[ignore = "takes minutes: `just all` runs it"]
fn an_update_under_load_loses_no_write_and_empties_no_cache() {
    let Some(kubernetes) = Kubernetes::start("kubernetes_update") else { return };
    kubernetes.apply();
    kubernetes.settle();
    assert_eq!(kubernetes.members(), ["mnemon-0", "mnemon-1", "mnemon-2"]);
    assert_eq!(kubernetes.restarts(), 0);
    let zones = (0..3).map(|number| kubernetes.variable(number, "MNEMON_ZONE"));
    assert_eq!(zones.collect::<BTreeSet<_>>().len(), 3, "each machine has its own zone");
    let mut client = connect(kubernetes.address(1), 0).unwrap();
    ask::<()>(&mut client, &["T.CREATE", "sessions", "STORAGE", "ram", "COPIES", "all"]).unwrap();
    for number in 0..100 {
        cmd("T.WRITE").arg("sessions").arg(format!("[{number},1]")).query::<()>(&mut client).unwrap();
    }
    let load = Load::begin(&kubernetes.machines, 0);
    kubernetes.plane.kubectl(&["rollout", "restart", "statefulset/mnemon"]);
    kubernetes.settle();
    let met = load.check(&kubernetes.addresses(), 0);
    assert_eq!(met.unanswered.load(Ordering::SeqCst), 0, "clients were sent to nodes that took none");
    for address in kubernetes.addresses() {
        assert_eq!(size(address, "sessions"), 100);
    }
    assert_eq!(kubernetes.restarts(), 0);
}

#[test]
#[ignore = "takes minutes: `just all` runs it"]
fn an_update_does_not_stop_a_node_while_another_is_missing() {
    let Some(kubernetes) = Kubernetes::start("kubernetes_missing") else { return };
    kubernetes.apply();
    kubernetes.settle();
    let (mut client, mut updated_first) =
        (connect(kubernetes.address(1), 0).unwrap(), connect(kubernetes.address(2), 0).unwrap());
    let missing = kubernetes.machines.pod("mnemon-0").unwrap();
    missing.signal("STOP");
    wait_until(|| kubernetes.machines.service().len() == 2);
    kubernetes.plane.kubectl(&["rollout", "restart", "statefulset/mnemon"]);
    wait_until(|| logs(&kubernetes.machines.place).contains("waiting until these nodes are ready: mnemon-0"));
    // The terminating pod still completes the quorum.
    ask::<()>(&mut client, &["SET", "k", "v"]).unwrap();
    assert_eq!(ask::<String>(&mut updated_first, &["GET", "k"]).unwrap(), "v");
    missing.signal("CONT");
    kubernetes.settle();
    assert_eq!(kubernetes.members(), ["mnemon-0", "mnemon-1", "mnemon-2"]);
}

/// The replica count and storage of each table that is placed on a subset of the nodes.
const TABLES: [(&str, &str); 4] = [("2", "ram"), ("3", "disc"), ("4", "ram"), ("5", "disc")];

#[test]
#[ignore = "takes minutes: `just all` runs it"]
fn scaling_adds_replicas_and_moves_them_before_removing_nodes() {
    let Some(kubernetes) = Kubernetes::start("kubernetes_scale") else { return };
    kubernetes.apply();
    kubernetes.settle();
    let load = Load::begin(&kubernetes.machines, 0);
    kubernetes.scale(6);
    kubernetes.settle();
    assert_eq!(kubernetes.members().len(), 6);
    load.check(&kubernetes.addresses(), 0);

    // Some tables are stored only on the nodes that will be removed.
    let mut client = connect(kubernetes.address(0), 0).unwrap();
    for (copies, storage) in TABLES {
        let name = format!("copies{copies}");
        ask::<()>(&mut client, &["T.CREATE", &name, "STORAGE", storage, "COPIES", copies]).unwrap();
        for number in 0..100 {
            cmd("T.WRITE").arg(&name).arg(format!("[{number},1]")).query::<()>(&mut client).unwrap();
        }
    }
    let load = Load::begin(&kubernetes.machines, 0);
    kubernetes.scale(3);
    wait_until(|| kubernetes.members() == ["mnemon-0", "mnemon-1", "mnemon-2"]);
    kubernetes.settle();
    let met = load.check(&kubernetes.addresses(), 0);
    assert_eq!(met.unanswered.load(Ordering::SeqCst), 0);
    for (copies, _) in TABLES {
        let found: Vec<String> = ask(&mut client, &["T.MATCH", &format!("copies{copies}"), "{}"]).unwrap();
        assert_eq!(found.len(), 100, "the table with {copies} copies");
    }

    // The volumes of the removed pods still exist. They must not prevent the new pods from joining.
    kubernetes.scale(5);
    kubernetes.settle();
    assert_eq!(kubernetes.members().len(), 5);
    assert_eq!(kubernetes.restarts(), 0);

    // Restart all pods at once, each with a new address.
    let written = size(kubernetes.address(0), "db0");
    kubernetes.scale(0);
    wait_until(|| kubernetes.machines.are_empty());
    kubernetes.scale(5);
    kubernetes.settle();
    kubernetes.addresses().into_iter().for_each(|node| assert_eq!(size(node, "db0"), written));
}

#[test]
#[ignore = "takes minutes: `just all` runs it"]
fn a_partitioned_cache_keeps_its_keys_while_it_is_updated_and_scaled() {
    let Some(kubernetes) = Kubernetes::start("kubernetes_cache") else { return };
    kubernetes.apply_with("value: all", "value: local");
    kubernetes.settle();
    let mut client = connect(kubernetes.address(0), 0).unwrap();
    ask::<()>(&mut client, &["T.PLACE", "db0", "PARTITIONS", "64", "COPIES", "2", "STORAGE", "ram"]).unwrap();
    for (step, replicas) in [3, 6, 3].into_iter().enumerate() {
        let load = Load::begin(&kubernetes.machines, 0);
        if step == 0 {
            kubernetes.plane.kubectl(&["rollout", "restart", "statefulset/mnemon"]);
        } else {
            kubernetes.scale(replicas);
            wait_until(|| kubernetes.members().len() == replicas);
        }
        kubernetes.settle();
        load.check(&kubernetes.addresses(), 0);
    }
}

#[test]
#[ignore = "takes minutes: `just all` runs it"]
fn pods_may_come_one_by_one_lose_their_disc_and_be_killed_in_an_update() {
    let Some(kubernetes) = Kubernetes::start("kubernetes_accidents") else { return };
    kubernetes.apply_with("replicas: 3", "replicas: 1");
    for replicas in 1..=3 {
        kubernetes.scale(replicas);
        wait_until(|| kubernetes.machines.pod(&format!("mnemon-{}", replicas - 1)).is_some());
        assert!(replicas == 3 || kubernetes.machines.service().is_empty(), "too few to found a cluster");
    }
    kubernetes.settle();
    assert_eq!(kubernetes.restarts(), 0);

    let load = Load::begin(&kubernetes.machines, 0);
    kubernetes.plane.kubectl(&["delete", "pvc", "data-mnemon-1", "--wait=false"]);
    kubernetes.plane.kubectl(&["delete", "pod", "mnemon-1"]);
    kubernetes.settle();
    load.check(&kubernetes.addresses(), 0);
    assert_eq!(kubernetes.members(), ["mnemon-0", "mnemon-1", "mnemon-2"]);

    let load = Load::begin(&kubernetes.machines, 0);
    kubernetes.plane.kubectl(&["rollout", "restart", "statefulset/mnemon"]);
    assert_eq!(kubernetes.restarts(), 0);
    wait_until(|| kubernetes.machines.pod("mnemon-2").is_none());
    kubernetes.machines.pod("mnemon-0").expect("it is the last to be updated").signal("KILL");
    kubernetes.settle();
    load.check(&kubernetes.addresses(), 0);
}

#[test]
#[ignore = "takes minutes: `just all` runs it"]
fn machines_that_are_drained_together_take_one_node_away_at_a_time() {
    let Some(kubernetes) = Kubernetes::start("kubernetes_drain") else { return };
    kubernetes.apply();
    kubernetes.settle();
    let load = Load::begin(&kubernetes.machines, 0);
    let machines = (0..3).map(|number| kubernetes.machine_of(number));
    let drains: Vec<_> = machines
        .map(|machine| {
            let mut drain = kubernetes.plane.command(&["drain", &machine, "--timeout=180s"]);
            drain.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("kubectl can be started")
        })
        .collect();
    let mut stderr = String::new();
    for drain in drains {
        let output = drain.wait_with_output().expect("it ends");
        stderr += &String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "{stderr}");
    }
    assert!(stderr.contains("disruption budget"), "none had to wait for another: {stderr}");
    kubernetes.settle();
    let met = load.check(&kubernetes.addresses(), 0);
    assert_eq!(met.unanswered.load(Ordering::SeqCst), 0);
}
