//! A pod's probe as the manifest defines it, with its period and failure threshold.

use std::net::Ipv4Addr;
use std::time::Duration;

use reqwest::blocking::Client;
use serde_json::Value;
use tokio::time::Instant;

pub(super) struct Probe {
    client: Client,
    url: String,
    period: Duration,
    threshold: u64,
    due: Instant,
    failures: u64,
}

impl Probe {
    /// The named probe of a container whose pod has this address.
    pub(super) fn of(container: &Value, name: &str, address: Ipv4Addr) -> Self {
        let (probe, ports) = (&container[name], container["ports"].as_array().expect("a list"));
        let seconds = |field: &str| Duration::from_secs(probe[field].as_u64().expect("a number"));
        let asked = &probe["httpGet"];
        let port = ports.iter().find(|port| port["name"] == asked["port"]).expect("the port has this name");
        let path = asked["path"].as_str().expect("a path");
        Self {
            client: crate::http::client(seconds("timeoutSeconds")).build().expect("a client"),
            url: format!("http://{address}:{}{path}", port["containerPort"]),
            period: seconds("periodSeconds"),
            threshold: probe["failureThreshold"].as_u64().expect("a number"),
            due: Instant::now(),
            failures: 0,
        }
    }

    /// Runs the probe if it is due. Returns `Some(true)` on success, and `Some(false)` once the failure
    /// threshold is reached.
    pub(super) fn look(&mut self) -> Option<bool> {
        if Instant::now() < self.due {
            return None;
        }
        self.due = Instant::now() + self.period;
        if self.client.get(&self.url).send().is_ok_and(|answer| answer.status().is_success()) {
            self.failures = 0;
            return Some(true);
        }
        self.failures += 1;
        (self.failures >= self.threshold).then_some(false)
    }
}
