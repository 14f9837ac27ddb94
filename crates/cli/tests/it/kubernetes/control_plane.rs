//! A Kubernetes control plane without machines: the API server, and the controllers for pods, disruption
//! budgets and endpoints.
//!
//! The binaries are in the directory named by `MNEMON_KUBERNETES`.

use std::fs::File;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use rcgen::KeyPair;

use super::api::{Api, NAMESPACE, TOKEN};
use super::network::Network;
use crate::process::wait_until;

const CONTROLLERS: &str = "statefulset-controller,disruption-controller,endpointslice-controller,serviceaccount-controller,\
                           root-ca-certificate-publisher-controller,persistentvolumeclaim-protection-controller";

/// The control plane, which is stopped when dropped.
pub(super) struct ControlPlane {
    programs: PathBuf,
    /// The directory for its data, keys and logs.
    place: PathBuf,
    pub(super) api: Api,
    parts: Vec<Child>,
}

impl ControlPlane {
    /// Starts the control plane and creates a namespace for the tests.
    pub(super) fn start(programs: PathBuf, place: &Path, network: &Network) -> Self {
        std::fs::create_dir_all(place).expect("the tests' directory can be written");
        let address = network.gateway();
        let port = || {
            let listener = TcpListener::bind((address, 0)).expect("a port");
            listener.local_addr().expect("it listens").port()
        };
        let (port, etcd, peers) = (port(), port(), port());
        let api = Api::at(address, port);
        let mut plane = Self { programs, place: place.to_owned(), api, parts: Vec::new() };
        plane.write_keys();
        let (etcd, peers) = (format!("http://{address}:{etcd}"), format!("http://{address}:{peers}"));
        plane.run(
            "etcd",
            &[
                "--data-dir=etcd",
                "--unsafe-no-fsync",
                &format!("--listen-client-urls={etcd}"),
                &format!("--advertise-client-urls={etcd}"),
                &format!("--listen-peer-urls={peers}"),
                &format!("--initial-advertise-peer-urls={peers}"),
                &format!("--initial-cluster=default={peers}"),
            ],
        );
        plane.run(
            "kube-apiserver",
            &[
                &format!("--etcd-servers={etcd}"),
                &format!("--bind-address={address}"),
                &format!("--advertise-address={address}"),
                &format!("--secure-port={port}"),
                "--cert-dir=.",
                "--service-account-issuer=https://kubernetes.default.svc",
                "--service-account-key-file=accounts.pub",
                "--service-account-signing-key-file=accounts.key",
                "--token-auth-file=tokens.csv",
                "--authorization-mode=RBAC",
                "--service-cluster-ip-range=10.96.0.0/16",
                // Newer Kubernetes versions enable this feature gate by default.
                "--feature-gates=PodTopologyLabelsAdmission=true",
            ],
        );
        wait_until(|| plane.api.is_ready());
        plane.run(
            "kube-controller-manager",
            &[
                "--kubeconfig=config.json",
                &format!("--controllers={CONTROLLERS}"),
                "--root-ca-file=apiserver.crt",
                "--leader-elect=false",
                "--secure-port=0",
            ],
        );
        plane.kubectl(&["create", "namespace", NAMESPACE]);
        // With this label, Kubernetes rejects pods that request unnecessary privileges.
        plane.kubectl(&["label", "namespace", NAMESPACE, "pod-security.kubernetes.io/enforce=restricted"]);
        wait_until(|| plane.api.get("serviceaccounts/default").is_some());
        plane
    }

    fn write_keys(&self) {
        let write = |name: &str, text: &str| {
            std::fs::write(self.place.join(name), text).expect("the tests' directory can be written");
        };
        let accounts = KeyPair::generate().expect("a key");
        write("accounts.key", &accounts.serialize_pem());
        write("accounts.pub", &accounts.public_key_pem());
        write("tokens.csv", &format!("{TOKEN},operator,operator,system:masters\n"));
        let config = serde_json::json!({
            "apiVersion": "v1",
            "kind": "Config",
            "clusters": [{ "name": "trial", "cluster": { "server": self.api.url, "insecure-skip-tls-verify": true } }],
            "users": [{ "name": "operator", "user": { "token": TOKEN } }],
            "contexts": [{ "name": "trial", "context": { "cluster": "trial", "user": "operator", "namespace": NAMESPACE } }],
            "current-context": "trial",
        });
        write("config.json", &config.to_string());
    }

    /// The API server's certificate, for the nodes to trust.
    pub(super) fn certificate(&self) -> String {
        std::fs::read_to_string(self.place.join("apiserver.crt")).expect("it has made one")
    }

    /// Starts a component, which exits with this process.
    fn run(&mut self, program: &str, words: &[&str]) {
        let log = File::create(self.place.join(format!("{program}.log"))).expect("the log can be written");
        let mut command = Command::new("setpriv");
        command.args(["--pdeathsig", "KILL"]).arg(self.programs.join(program)).args(words);
        command.current_dir(&self.place).stdin(Stdio::null()).stdout(Stdio::null()).stderr(log);
        self.parts.push(command.spawn().expect("setpriv is part of util-linux"));
    }

    /// A `kubectl` command in the directory of the manifests.
    pub(super) fn command(&self, words: &[&str]) -> Command {
        let mut command = Command::new(self.programs.join("kubectl"));
        command.env("KUBECONFIG", self.place.join("config.json")).args(words);
        command.current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../.."));
        command
    }

    /// Runs `kubectl` and returns its output.
    pub(super) fn kubectl(&self, words: &[&str]) -> String {
        let output = self.command(words).output().expect("kubectl can be started");
        assert!(output.status.success(), "kubectl {words:?}: {}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8_lossy(&output.stdout).into_owned()
    }
}

impl Drop for ControlPlane {
    fn drop(&mut self) {
        for part in self.parts.iter_mut().rev() {
            // Both calls fail only if the process has already exited.
            drop(part.kill());
            drop(part.wait());
        }
    }
}
