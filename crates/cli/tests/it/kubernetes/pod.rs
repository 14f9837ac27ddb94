//! The lifecycle of one pod: it is started, probed, restarted when its program exits, and terminated gracefully.

use std::process::{Child, Command};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::time::Duration;

use serde_json::json;
use tokio::time::Instant;

use super::api::Api;
use super::container::{Container, Image, ended};
use super::network::Host;
use super::probe::Probe;

/// The polling interval.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(30);

pub(super) struct Pod {
    pub(super) name: String,
    pub(super) api: Api,
    pub(super) image: Arc<Image>,
    pub(super) container: Container,
    pub(super) host: Host,
    /// Whether Kubernetes has requested the pod's termination.
    pub(super) is_deleted: AtomicBool,
    /// Kubernetes has removed the pod, so there is no grace period.
    pub(super) is_gone: AtomicBool,
    pub(super) restarts: AtomicU64,
    process: AtomicU32,
}

impl Pod {
    pub(super) fn new(name: &str, api: Api, image: Arc<Image>, container: Container, host: Host) -> Self {
        Self {
            name: name.to_owned(),
            api,
            image,
            container,
            host,
            is_deleted: AtomicBool::new(false),
            is_gone: AtomicBool::new(false),
            restarts: AtomicU64::new(0),
            process: AtomicU32::new(0),
        }
    }

    /// Manages the pod until it is deleted and has exited.
    pub(super) fn live(&self) {
        let mut start = Instant::now();
        loop {
            let mut process = self.container.start(&self.image, &self.host);
            self.process.store(process.id(), Ordering::SeqCst);
            if self.watch(&mut process) {
                self.end(process);
                break;
            }
            self.report(false);
            // Restart immediately the first time, then back off: 10 s, 20 s, and so on.
            let restarts = self.restarts.fetch_add(1, Ordering::SeqCst);
            start += if restarts == 0 { Duration::ZERO } else { Duration::from_secs(5 << restarts.min(6)) };
            while Instant::now() < start && !self.is_deleted.load(Ordering::SeqCst) {
                std::thread::park_timeout(POLL_INTERVAL);
            }
            if self.is_deleted.load(Ordering::SeqCst) {
                break;
            }
            start = Instant::now();
        }
        if !self.is_gone.load(Ordering::SeqCst) {
            self.api.remove_pod(&self.name);
        }
    }

    /// Probes the pod until it is deleted (returns `true`) or its program exits.
    fn watch(&self, process: &mut Child) -> bool {
        let probe = |name| Probe::of(self.container.part(), name, self.host.address);
        let (mut startup, mut liveness, mut readiness) =
            (Some(probe("startupProbe")), probe("livenessProbe"), probe("readinessProbe"));
        let (mut is_ready, mut reported) = (false, None);
        while !self.is_deleted.load(Ordering::SeqCst) {
            if ended(process).is_some() {
                return false;
            }
            let health = startup.as_mut().unwrap_or(&mut liveness).look();
            match health {
                Some(true) => startup = None,
                Some(false) => drop(process.kill()),
                None => {}
            }
            if startup.is_none()
                && let Some(now) = readiness.look()
            {
                is_ready = now;
            }
            if reported != Some(is_ready) && self.report(is_ready) {
                reported = Some(is_ready);
            }
            std::thread::park_timeout(POLL_INTERVAL);
        }
        true
    }

    /// Terminates the pod as the manifest specifies: the preStop hook, then the signal, both within the grace period.
    fn end(&self, mut process: Child) {
        let spec = &self.container.spec;
        let grace = spec["terminationGracePeriodSeconds"].as_u64().expect("a number");
        let until = Instant::now() + Duration::from_secs(grace);
        let is_late = || Instant::now() > until || self.is_gone.load(Ordering::SeqCst);
        let hook = &self.container.part()["lifecycle"]["preStop"]["exec"]["command"];
        let mut hook = self.container.execute(process.id(), hook);
        while ended(&mut hook).is_none() && ended(&mut process).is_none() && !is_late() {
            std::thread::park_timeout(POLL_INTERVAL);
        }
        // Both calls fail only if the process has already exited.
        drop(hook.kill());
        drop(hook.wait());
        self.signal("TERM");
        while ended(&mut process).is_none() && !is_late() {
            std::thread::park_timeout(POLL_INTERVAL);
        }
        drop(process.kill());
        drop(process.wait());
    }

    /// Sends a signal to its program.
    pub(super) fn signal(&self, name: &str) {
        let process = self.process.load(Ordering::SeqCst).to_string();
        // The process may have exited.
        drop(Command::new("sh").args(["-c", &format!("kill -{name} {process} 2>/dev/null")]).status());
    }

    /// Reports the pod's readiness to Kubernetes. Returns whether that succeeded.
    fn report(&self, is_ready: bool) -> bool {
        let state = if is_ready { "True" } else { "False" };
        let condition = |kind: &str| json!({ "type": kind, "status": state });
        let part = self.container.part();
        let status = json!({ "status": {
            "phase": "Running",
            "podIP": self.host.address,
            "podIPs": [{ "ip": self.host.address }],
            "conditions": [condition("Ready"), condition("ContainersReady"), { "type": "PodScheduled", "status": "True" }],
            "containerStatuses": [{
                "name": part["name"],
                "image": part["image"],
                "imageID": part["image"],
                "ready": is_ready,
                "started": true,
                "restartCount": self.restarts.load(Ordering::SeqCst),
                "state": { "running": {} },
            }],
        } });
        self.api.patch(&format!("pods/{}/status", self.name), &status).is_some()
    }
}
