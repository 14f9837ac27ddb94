//! The network of a local Kubernetes cluster: a bridge, and a network namespace with its own address for each pod.
//!
//! Addresses are from 198.18.0.0/15, which is reserved for testing. Everything is removed on drop, and the
//! next run removes the leftovers of a killed one.

use std::net::Ipv4Addr;
use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicU8, AtomicU16, Ordering};

/// Runs `ip`.
fn ip(words: &[&str]) -> Result<(), String> {
    let output = Command::new("ip").args(words).output().map_err(|cause| format!("ip: {cause}"))?;
    let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
    if output.status.success() { Ok(()) } else { Err(format!("ip {}: {}", words.join(" "), stderr.trim())) }
}

/// The name prefix of interfaces and namespaces. It is followed by the ID of the creating process.
const PREFIX: &str = "mnk";

/// Makes names unique across tests, because a host of the previous test may not have been removed yet.
static HOSTS_CREATED: AtomicU16 = AtomicU16::new(0);

/// Removes the leftovers of processes that no longer exist.
fn sweep() {
    for (directory, kind) in [("/run/netns", "netns"), ("/sys/class/net", "link")] {
        for entry in std::fs::read_dir(directory).into_iter().flatten().flatten() {
            let name = entry.file_name().to_string_lossy().into_owned();
            let Some(rest) = name.strip_prefix(PREFIX) else { continue };
            let process: String = rest.chars().take_while(char::is_ascii_digit).collect();
            if !process.is_empty() && !Path::new("/proc").join(process).exists() {
                // Deleting one end of an interface pair also deletes the other.
                drop(ip(&[kind, "delete", &name]));
            }
        }
    }
}

/// A bridge on which this machine has the first address.
pub(super) struct Network {
    /// The prefix of its interface names, which are limited to 15 characters.
    prefix: String,
    number: u8,
    last: AtomicU8,
}

impl Network {
    /// Creates the network.
    ///
    /// # Errors
    /// A message if that is not permitted here.
    pub(super) fn make() -> Result<Self, String> {
        sweep();
        let process = std::process::id();
        let number = (process % 251) as u8 + 1;
        let network = Self { prefix: format!("{PREFIX}{process}"), number, last: AtomicU8::new(1) };
        let (bridge, address) = (network.bridge(), format!("{}/24", network.gateway()));
        ip(&["link", "add", &bridge, "type", "bridge"])?;
        ip(&["address", "add", &address, "dev", &bridge])?;
        ip(&["link", "set", &bridge, "up"])?;
        // Find out now whether namespaces can be created.
        drop(network.join()?);
        Ok(network)
    }

    fn bridge(&self) -> String {
        format!("{}b", self.prefix)
    }

    /// The address of this machine.
    pub(super) fn gateway(&self) -> Ipv4Addr {
        Ipv4Addr::new(198, 18, self.number, 1)
    }

    /// Removes the network, even if it is still referenced.
    pub(super) fn remove(&self) {
        drop(ip(&["link", "delete", &self.bridge()]));
    }

    /// Adds a host with a previously unused address.
    pub(super) fn join(&self) -> Result<Host, String> {
        let last = self.last.fetch_add(1, Ordering::Relaxed) + 1;
        let serial = HOSTS_CREATED.fetch_add(1, Ordering::Relaxed);
        let name = format!("{}n{serial}", self.prefix);
        let host = Host { name: name.clone(), address: Ipv4Addr::new(198, 18, self.number, last) };
        let (outside, address) = (format!("{}v{serial}", self.prefix), format!("{}/24", host.address));
        ip(&["netns", "add", &name])?;
        ip(&["link", "add", &outside, "type", "veth", "peer", "name", "eth0", "netns", &name])?;
        ip(&["link", "set", &outside, "master", &self.bridge(), "up"])?;
        ip(&["-n", &name, "address", "add", &address, "dev", "eth0"])?;
        ip(&["-n", &name, "link", "set", "eth0", "up"])?;
        ip(&["-n", &name, "link", "set", "lo", "up"])?;
        Ok(host)
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        self.remove();
    }
}

/// A network namespace.
pub(super) struct Host {
    pub(super) name: String,
    pub(super) address: Ipv4Addr,
}

impl Drop for Host {
    fn drop(&mut self) {
        drop(ip(&["netns", "delete", &self.name]));
    }
}
