//! Simulates the machines of a Kubernetes cluster: they run the requested pods, resolve their names, and
//! route clients to ready pods.
//!
//! Name resolution and routing lag three seconds behind a change, as in a real cluster, where changes
//! propagate gradually.

use std::collections::{HashMap, VecDeque};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::{JoinHandle, spawn};
use std::time::Duration;

use base64::Engine as _;
use serde_json::{Value, json};
use tokio::time::Instant;

use super::api::{Api, NAMESPACE};
use super::container::{Container, Image};
use super::network::Network;
use super::pod::Pod;

const ROUND: Duration = Duration::from_millis(100);
/// The propagation delay of a change.
const PROPAGATION_DELAY: Duration = Duration::from_secs(3);
const ACCOUNT: &str = "/var/run/secrets/kubernetes.io/serviceaccount";

/// The current name resolution and routing.
#[derive(Clone, Default)]
struct Names {
    hosts: String,
    /// The endpoints of the service.
    ready: Vec<SocketAddr>,
}

/// Pods by their Kubernetes UID, each with the thread that manages it.
type Pods = HashMap<String, (Arc<Pod>, JoinHandle<()>)>;

pub(super) struct Machines {
    api: Api,
    network: Network,
    image: Arc<Image>,
    certificate: String,
    /// Volumes and file systems of pods.
    pub(super) place: PathBuf,
    pods: Mutex<Pods>,
    known: Mutex<Names>,
    is_over: AtomicBool,
}

impl Machines {
    /// Starts six machines.
    pub(super) fn start(api: &Api, network: Network, certificate: String, place: PathBuf) -> Arc<Self> {
        for number in 1..=6 {
            assert!(api.create_machine(&format!("machine-{number}"), &format!("zone-{}", number % 3)));
        }
        Arc::new(Self {
            api: api.clone(),
            network,
            image: Arc::new(Image::read()),
            certificate,
            place,
            pods: Mutex::default(),
            known: Mutex::default(),
            is_over: AtomicBool::new(false),
        })
    }

    /// Runs until [`Machines::stop`].
    pub(super) fn run(&self) {
        let mut recent = VecDeque::new();
        while !self.is_over.load(Ordering::SeqCst) {
            let wanted = self.api.get("pods").map(|mut list| list["items"].take());
            if let Some(wanted) = wanted.as_ref().and_then(Value::as_array) {
                self.follow(wanted);
            }
            recent.push_back((Instant::now() + PROPAGATION_DELAY, self.names()));
            while recent.front().is_some_and(|(due, _)| *due <= Instant::now()) {
                let (_, names) = recent.pop_front().expect("it was looked at");
                *self.known.lock().expect("no thread panics") = names;
            }
            self.publish_names();
            std::thread::park_timeout(ROUND);
        }
    }

    /// Kills all pods.
    pub(super) fn stop(&self) {
        self.is_over.store(true, Ordering::SeqCst);
        let pods: Vec<_> = self.pods.lock().expect("no thread panics").drain().map(|(_, pod)| pod).collect();
        for (pod, _) in &pods {
            pod.is_gone.store(true, Ordering::SeqCst);
            pod.is_deleted.store(true, Ordering::SeqCst);
        }
        pods.into_iter().for_each(|(_, life)| drop(life.join()));
        // Remove the network explicitly, because after a test failure clients may still hold a reference to it.
        self.network.remove();
    }

    /// Starts, stops and schedules pods to match the desired state.
    fn follow(&self, wanted: &[Value]) {
        let mut pods = self.pods.lock().expect("no thread panics");
        pods.retain(|_, (_, life)| !life.is_finished());
        for (id, (pod, _)) in pods.iter() {
            let found = wanted.iter().find(|wanted| wanted["metadata"]["uid"] == id.as_str());
            pod.is_gone.fetch_or(found.is_none(), Ordering::SeqCst);
            let is_deleted = found.is_none_or(|found| !found["metadata"]["deletionTimestamp"].is_null());
            pod.is_deleted.fetch_or(is_deleted, Ordering::SeqCst);
        }
        let without_machine = |pod: &&Value| {
            pod["spec"]["nodeName"].is_null() && pod["metadata"]["deletionTimestamp"].is_null()
        };
        // Schedule one pod per round, so that each decision takes the previous placement into account.
        if let Some(next) = wanted.iter().find(without_machine) {
            self.schedule(next, wanted);
        }
        for wanted in wanted {
            let meta = &wanted["metadata"];
            let (id, name) = (meta["uid"].as_str().expect("a text"), meta["name"].as_str().expect("a text"));
            let is_new = !pods.contains_key(id);
            if is_new && !meta["deletionTimestamp"].is_null() {
                self.api.remove_pod(name);
            } else if is_new
                && !wanted["spec"]["nodeName"].is_null()
                && let Some(pod) = self.make(name, wanted)
            {
                let pod = Arc::new(pod);
                let living = pod.clone();
                pods.insert(id.to_owned(), (pod, spawn(move || living.live())));
            }
        }
    }

    /// Assigns a pod to the machine with the fewest pods.
    fn schedule(&self, pod: &Value, all: &[Value]) {
        let name = &pod["metadata"]["name"];
        let on =
            |machine: &String| all.iter().filter(|pod| pod["spec"]["nodeName"] == machine.as_str()).count();
        if let Some(machine) = self.api.open_machines().into_iter().min_by_key(on) {
            let target = json!({ "apiVersion": "v1", "kind": "Node", "name": machine });
            let binding = json!({ "apiVersion": "v1", "kind": "Binding", "metadata": { "name": name }, "target": target });
            self.api.create(&format!("pods/{}/binding", name.as_str().expect("a text")), &binding);
        }
    }

    /// Prepares a pod for starting. Returns `None` while a dependency is missing.
    fn make(&self, name: &str, wanted: &Value) -> Option<Pod> {
        let spec = &wanted["spec"];
        let volumes = spec["volumes"].as_array()?;
        let claim =
            volumes.iter().find_map(|volume| volume["persistentVolumeClaim"]["claimName"].as_str())?;
        let claim = self.api.get(&format!("persistentvolumeclaims/{claim}"))?;
        let volume =
            claim["metadata"]["uid"].as_str().filter(|_| claim["metadata"]["deletionTimestamp"].is_null())?;
        let host = self.network.join().expect("it could be done before");
        let environment = self.image.environment(&spec["containers"][0], |from| {
            let is_address = from["fieldRef"]["fieldPath"] == "status.podIP";
            if is_address { Some(host.address.to_string()) } else { self.look_up(from, wanted) }
        })?;
        let server = self.api.url.trim_start_matches("https://").split_once(':').expect("an address");
        let given = [
            ("KUBERNETES_SERVICE_HOST", server.0),
            ("KUBERNETES_SERVICE_PORT", server.1),
            ("HOSTNAME", name),
        ];
        let given = given.map(|(name, value)| (name.to_owned(), value.to_owned()));
        let container = Container {
            root: self.place.join(format!("{name}-{}", host.address.octets()[3])),
            volume: self.place.join("volumes").join(volume),
            spec: spec.clone(),
            environment: environment.into_iter().chain(given).collect(),
        };
        let token = self.token(spec)?;
        let files = [("token", &*token), ("ca.crt", &*self.certificate), ("namespace", NAMESPACE)];
        container.prepare(Some((ACCOUNT, files))).expect("the tests' directory can be written");
        Some(Pod::new(name, self.api.clone(), self.image.clone(), container, host))
    }

    /// The token of the pod's service account.
    fn token(&self, spec: &Value) -> Option<String> {
        let account = spec["serviceAccountName"].as_str()?;
        let asked = json!({ "apiVersion": "authentication.k8s.io/v1", "kind": "TokenRequest", "spec": {} });
        let token = self.api.create(&format!("serviceaccounts/{account}/token"), &asked)?;
        Some(token["status"]["token"].as_str()?.to_owned())
    }

    /// Resolves a variable that refers to another source.
    fn look_up(&self, from: &Value, pod: &Value) -> Option<String> {
        if let Some(path) = from["fieldRef"]["fieldPath"].as_str() {
            if let Some(label) =
                path.strip_prefix("metadata.labels['").and_then(|rest| rest.strip_suffix("']"))
            {
                return Some(pod["metadata"]["labels"][label].as_str().unwrap_or_default().to_owned());
            }
            return Some(pod.pointer(&format!("/{}", path.replace('.', "/")))?.as_str()?.to_owned());
        }
        let (secret, key) = (&from["secretKeyRef"]["name"], from["secretKeyRef"]["key"].as_str()?);
        let secret = self.api.get(&format!("secrets/{}", secret.as_str()?))?;
        let value = base64::engine::general_purpose::STANDARD.decode(secret["data"][key].as_str()?).ok()?;
        String::from_utf8(value).ok()
    }

    /// The DNS records and service endpoints that Kubernetes publishes.
    fn names(&self) -> Names {
        let mut names = Names { hosts: "127.0.0.1 localhost\n".to_owned(), ready: Vec::new() };
        for slice in self.api.list("discovery.k8s.io/v1/endpointslices") {
            let Some(service) = slice["metadata"]["labels"]["kubernetes.io/service-name"].as_str() else {
                continue;
            };
            let ports = slice["ports"].as_array().into_iter().flatten();
            let port = ports.filter(|port| port["name"] == "redis").find_map(|port| port["port"].as_u64());
            for endpoint in slice["endpoints"].as_array().into_iter().flatten() {
                let address =
                    endpoint["addresses"][0].as_str().filter(|_| endpoint["conditions"]["ready"] == true);
                let Some(address) = address else { continue };
                if let Some(host) = endpoint["hostname"].as_str() {
                    names.hosts += &format!("{address} {host}.{service} {service}\n");
                }
                if let Some(port) = port {
                    names.ready.push(format!("{address}:{port}").parse().expect("an address"));
                }
            }
        }
        names
    }

    fn publish_names(&self) {
        let known = self.known.lock().expect("no thread panics").hosts.clone();
        for (pod, _) in self.pods.lock().expect("no thread panics").values() {
            let file = pod.container.hosts();
            if std::fs::read_to_string(&file).is_ok_and(|text| text != known) {
                std::fs::write(file, &known).expect("the tests' directory can be written");
            }
        }
    }

    /// Where the service sends clients now.
    pub(super) fn service(&self) -> Vec<SocketAddr> {
        self.known.lock().expect("no thread panics").ready.clone()
    }

    /// Whether no pod is left.
    pub(super) fn are_empty(&self) -> bool {
        self.pods.lock().expect("no thread panics").values().all(|(_, life)| life.is_finished())
    }

    /// The pod with this name, if its program is running.
    pub(super) fn pod(&self, name: &str) -> Option<Arc<Pod>> {
        let pods = self.pods.lock().expect("no thread panics");
        let found = pods.values().find(|(pod, _)| pod.name == name && !pod.is_deleted.load(Ordering::SeqCst));
        found.map(|(pod, _)| pod.clone())
    }
}
