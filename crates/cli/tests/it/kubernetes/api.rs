//! A minimal client for the Kubernetes API.

use std::net::Ipv4Addr;
use std::time::Duration;

use reqwest::blocking::Client;
use serde_json::Value;

/// The administrator's token.
pub(super) const TOKEN: &str = "operator";

/// The namespace of everything that the tests create.
pub(super) const NAMESPACE: &str = "shop";

/// A connection to the API server.
#[derive(Clone)]
pub(super) struct Api {
    client: Client,
    pub(super) url: String,
}

impl Api {
    pub(super) fn at(address: Ipv4Addr, port: u16) -> Self {
        // Certificate verification is tested through the nodes, not here.
        let client = crate::http::client(Duration::from_secs(10)).tls_danger_accept_invalid_certs(true);
        Self { client: client.build().expect("a client"), url: format!("https://{address}:{port}") }
    }

    /// Sends a request. Returns `None` if it is rejected or the resource does not exist.
    fn send(&self, method: &str, path: &str, body: Option<&Value>) -> Option<Value> {
        let kind = if method == "PATCH" { "application/merge-patch+json" } else { "application/json" };
        let request = self.client.request(method.parse().expect("a method"), format!("{}{path}", self.url));
        let request = request.bearer_auth(TOKEN).header("content-type", kind);
        let answer = request.body(body.map(Value::to_string).unwrap_or_default()).send().ok()?;
        serde_json::from_reader(answer.error_for_status().ok()?).ok()
    }

    /// The path of a resource in the test namespace, such as `pods/mnemon-0`, or with its API group, such as
    /// `apps/v1/statefulsets`.
    fn path(of: &str) -> String {
        match of.split('/').collect::<Vec<_>>()[..] {
            [group, version @ ("v1" | "v1beta1"), kind, ref rest @ ..] => {
                let rest: String = rest.iter().map(|part| format!("/{part}")).collect();
                format!("/apis/{group}/{version}/namespaces/{NAMESPACE}/{kind}{rest}")
            }
            _ => format!("/api/v1/namespaces/{NAMESPACE}/{of}"),
        }
    }

    pub(super) fn get(&self, of: &str) -> Option<Value> {
        self.send("GET", &Self::path(of), None)
    }

    /// The items of a list, or none if the request fails.
    pub(super) fn list(&self, of: &str) -> Vec<Value> {
        match self.get(of) {
            Some(mut list) => list["items"].as_array_mut().map(std::mem::take).unwrap_or_default(),
            None => Vec::new(),
        }
    }

    pub(super) fn create(&self, of: &str, body: &Value) -> Option<Value> {
        self.send("POST", &Self::path(of), Some(body))
    }

    pub(super) fn patch(&self, of: &str, body: &Value) -> Option<Value> {
        self.send("PATCH", &Self::path(of), Some(body))
    }

    /// Removes a pod whose processes have exited.
    pub(super) fn remove_pod(&self, name: &str) {
        self.send("DELETE", &Self::path(&format!("pods/{name}?gracePeriodSeconds=0")), None);
    }

    /// Registers a machine that can run pods.
    pub(super) fn create_machine(&self, name: &str, zone: &str) -> bool {
        let labels = serde_json::json!({ "topology.kubernetes.io/zone": zone });
        let machine = serde_json::json!({ "metadata": { "name": name, "labels": labels } });
        self.send("POST", "/api/v1/nodes", Some(&machine)).is_some()
    }

    /// The machines that accept new pods.
    pub(super) fn open_machines(&self) -> Vec<String> {
        let all = self.send("GET", "/api/v1/nodes", None).unwrap_or_default();
        let open = all["items"].as_array().into_iter().flatten();
        let open = open.filter(|machine| machine["spec"]["unschedulable"] != true);
        open.filter_map(|machine| Some(machine["metadata"]["name"].as_str()?.to_owned())).collect()
    }

    pub(super) fn is_ready(&self) -> bool {
        let request = self.client.get(format!("{}/readyz", self.url)).bearer_auth(TOKEN);
        request.send().is_ok_and(|answer| answer.status().is_success())
    }
}
