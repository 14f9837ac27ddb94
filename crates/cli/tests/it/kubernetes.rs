//! Applies the manifests of `deploy/kubernetes` to a real Kubernetes control plane whose machines are local
//! network namespaces. Pods start and stop with the commands, variables, probes and hooks of the manifests
//! while clients write.
//!
//! The tests need root, and the Kubernetes binaries in the directory named by `MNEMON_KUBERNETES`. Otherwise
//! they report that they were skipped.

mod api;
mod container;
mod control_plane;
mod load;
mod machines;
mod network;
mod pod;
mod probe;
mod scenarios;

use std::collections::HashMap;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::{JoinHandle, spawn};

use redis::{Value, from_redis_value};

use self::control_plane::ControlPlane;
use self::load::connect;
use self::machines::Machines;
use self::network::Network;
use crate::cluster::ask;
use crate::data::kept_place;
use crate::process::{binary, finished, wait_until};

const PASSWORD: &str = "s3cret";

/// Serializes the tests, which are resource-intensive.
static ONE_AT_A_TIME: Mutex<()> = Mutex::new(());

/// A Kubernetes cluster with the manifests applied.
struct Kubernetes {
    machines: Arc<Machines>,
    work: Option<JoinHandle<()>>,
    plane: ControlPlane,
    place: PathBuf,
    _turn: MutexGuard<'static, ()>,
}

impl Kubernetes {
    /// Starts the cluster and creates the secret as the manual describes. Returns `None` if the prerequisites
    /// are missing.
    #[expect(clippy::print_stdout, reason = "the test output reports skipped tests")]
    fn start(name: &str) -> Option<Self> {
        let programs = std::env::var_os("MNEMON_KUBERNETES").map(PathBuf::from);
        let Some(programs) = programs.filter(|programs| programs.join("kube-apiserver").exists()) else {
            println!("skipped: MNEMON_KUBERNETES names no directory with Kubernetes' programs");
            return None;
        };
        let turn = ONE_AT_A_TIME.lock().unwrap_or_else(PoisonError::into_inner);
        let network = match Network::make() {
            Ok(network) => network,
            Err(cause) => {
                println!("skipped, as no network can be made here: {cause}");
                return None;
            }
        };
        let place = kept_place(name);
        let plane = ControlPlane::start(programs, &place.join("control-plane"), &network);
        let pods = place.join("pods");
        std::fs::create_dir_all(&pods).expect("the tests' directory can be written");
        let machines = Machines::start(&plane.api, network, plane.certificate(), pods);
        let working = machines.clone();
        let work = Some(spawn(move || working.run()));
        let secret = finished(binary().arg("secret")).stdout;
        let secret = format!("--from-literal=secret={}", String::from_utf8_lossy(&secret).trim());
        let password = format!("--from-literal=password={PASSWORD}");
        plane.kubectl(&["create", "secret", "generic", "mnemon", &secret, &password]);
        Some(Self { machines, work, plane, place, _turn: turn })
    }

    fn apply(&self) {
        self.plane.kubectl(&["apply", "-f", "deploy/kubernetes"]);
    }

    /// Applies the manifests with one value of the StatefulSet replaced, as a user would edit it.
    fn apply_with(&self, value: &str, other: &str) {
        let text = include_str!("../../../../deploy/kubernetes/statefulset.yaml");
        assert_eq!(text.matches(value).count(), 1, "{value:?} stands there once");
        let file = self.place.join("statefulset.yaml");
        std::fs::write(&file, text.replace(value, other)).expect("the tests' directory can be written");
        let others = ["access", "disruption-budget", "network-policy", "services"];
        for other in others {
            self.plane.kubectl(&["apply", "-f", &format!("deploy/kubernetes/{other}.yaml")]);
        }
        self.plane.kubectl(&["apply", "-f", file.to_str().expect("a path in UTF-8")]);
    }

    fn scale(&self, replicas: usize) {
        self.plane.kubectl(&["scale", "statefulset/mnemon", &format!("--replicas={replicas}")]);
    }

    /// Waits until all replicas are ready, as the manual describes.
    fn settle(&self) {
        let mut waiting = self.plane.command(&["rollout", "status", "statefulset/mnemon", "--timeout=180s"]);
        let said = waiting.output().expect("kubectl can be started");
        let stderr = String::from_utf8_lossy(&said.stderr).into_owned();
        assert!(said.status.success(), "{stderr}{}", container::logs(&self.machines.place));
        wait_until(|| self.machines.service().len() == self.replicas());
    }

    fn replicas(&self) -> usize {
        let set = self.plane.api.get("apps/v1/statefulsets/mnemon").unwrap_or_default();
        set["spec"]["replicas"].as_u64().unwrap_or(0) as usize
    }

    fn address(&self, number: usize) -> SocketAddr {
        let pod = self.machines.pod(&format!("mnemon-{number}")).expect("it runs");
        (pod.host.address, 7070).into()
    }

    /// The machine that runs a pod.
    fn machine_of(&self, number: usize) -> String {
        let pod = self.machines.pod(&format!("mnemon-{number}")).expect("it runs");
        pod.container.spec["nodeName"].as_str().expect("it has one").to_owned()
    }

    /// The value of an environment variable of a pod.
    fn variable(&self, number: usize, name: &str) -> String {
        let pod = self.machines.pod(&format!("mnemon-{number}")).expect("it runs");
        let found = pod.container.environment.iter().find(|(known, _)| known == name);
        found.expect("the manifest has it").1.clone()
    }

    fn addresses(&self) -> Vec<SocketAddr> {
        (0..self.replicas()).map(|number| self.address(number)).collect()
    }

    /// The names of the cluster's nodes, as its first one sees them.
    fn members(&self) -> Vec<String> {
        let url = format!("http://{}:7072", self.address(0).ip());
        let shown = finished(binary().env("MNEMON_PASSWORD", PASSWORD).args([
            "ctl",
            "nodes",
            "-o",
            "json",
            "--connect",
            &url,
        ]));
        let nodes: serde_json::Value = serde_json::from_slice(&shown.stdout).unwrap_or_default();
        let names = nodes.as_array().into_iter().flatten().filter_map(|node| node["name"].as_str());
        let mut names: Vec<String> = names.map(str::to_owned).collect();
        names.sort();
        names
    }

    /// The total number of container restarts.
    fn restarts(&self) -> u64 {
        let restarts = |number| {
            self.machines.pod(&format!("mnemon-{number}")).map(|pod| pod.restarts.load(Ordering::SeqCst))
        };
        (0..self.replicas()).filter_map(restarts).sum()
    }
}

/// The number of records of a table, or keys of a database, on a node.
fn size(node: SocketAddr, table: &str) -> u64 {
    let mut client = connect(node, 0).expect("it is ready");
    let facts: HashMap<String, Value> = ask(&mut client, &["T.INFO", table]).expect("there is such a table");
    from_redis_value(facts["size"].clone()).expect("a number")
}

impl Drop for Kubernetes {
    #[expect(clippy::print_stdout, reason = "what the pods said belongs to the failure")]
    fn drop(&mut self) {
        if std::thread::panicking() {
            println!("{}", container::logs(&self.machines.place));
        }
        self.machines.stop();
        drop(self.work.take().map(JoinHandle::join));
        if !std::thread::panicking() {
            drop(std::fs::remove_dir_all(&self.place));
        }
    }
}
