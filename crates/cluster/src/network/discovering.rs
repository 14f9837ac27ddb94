//! Node discovery: literal addresses, DNS names, address files and multicast.

use std::net::{IpAddr, Ipv4Addr, SocketAddr, SocketAddrV4};
use std::time::Duration;

use mnemon_links::{Multicast, Secret};

use super::peers::Peers;
use crate::settings::multicast_group;

/// How long to wait for multicast replies.
const ANSWERS_WITHIN: Duration = Duration::from_millis(300);

/// This node's multicast discovery settings.
#[derive(Clone, Debug)]
pub(crate) struct Beacon {
    interface: Ipv4Addr,
    secret: Secret,
}

impl Beacon {
    /// Creates the beacon for a node that listens on `listen`.
    pub(crate) fn new(listen: SocketAddr, secret: Secret) -> Self {
        let interface = match listen.ip() {
            IpAddr::V4(interface) => interface,
            IpAddr::V6(_) => Ipv4Addr::UNSPECIFIED,
        };
        Self { interface, secret }
    }

    fn at(&self, group: SocketAddrV4) -> Multicast {
        Multicast::new(group, self.interface, self.secret.clone())
    }

    /// Replies to discovery requests for as long as the future is polled.
    pub(crate) async fn answer(self, group: SocketAddrV4, address: String) {
        let Err(cause) = self.at(group).answer(&address).await;
        tracing::warn!(%group, %cause, "multicast discovery failed; pass this node's address to --join on the other nodes");
    }
}

/// Whether a join entry is a literal address rather than a discovery source.
pub(crate) fn is_address(word: &str) -> bool {
    !["dns:", "file:"].iter().any(|kind| word.starts_with(kind)) && multicast_group(word).is_none()
}

/// The result of resolving join entries.
#[derive(Default)]
pub(crate) struct Resolved {
    /// Sorted, without duplicates.
    pub(crate) addresses: Vec<String>,
    /// One message for each discovery source that yielded no address.
    pub(crate) failures: Vec<String>,
}

/// Resolves join entries to addresses: `dns:HOST:PORT` by DNS lookup, `file:PATH` by reading the file, and a
/// multicast group by querying it.
pub(crate) async fn resolved(peers: &Peers, words: &[String]) -> Resolved {
    let mut all = Resolved::default();
    for word in words {
        let cause = match resolve_entry(peers, word).await {
            Ok(found) if found.is_empty() => "no addresses found".to_owned(),
            Ok(found) => {
                all.addresses.extend(found);
                continue;
            }
            Err(cause) => cause,
        };
        tracing::debug!(source = word.as_str(), cause, "discovery failed");
        all.failures.push(format!("cannot discover nodes through {word}: {cause}"));
    }
    all.addresses.sort_unstable();
    all.addresses.dedup();
    all
}

async fn resolve_entry(peers: &Peers, word: &str) -> Result<Vec<String>, String> {
    if let Some(file) = word.strip_prefix("file:") {
        let bytes = tokio::fs::read(file).await.map_err(|cause| cause.to_string())?;
        let text = mnemon_platform::text::decode(&bytes).map_err(|cause| cause.to_string())?;
        Ok(listed(&text).collect())
    } else if let Some(name) = word.strip_prefix("dns:") {
        let found = mnemon_platform::net::lookup_host(name).await.map_err(|cause| cause.to_string())?;
        Ok(found.iter().map(ToString::to_string).collect())
    } else if let Some(Ok(group)) = multicast_group(word) {
        let Some(beacon) = &peers.beacon else { return Ok(Vec::new()) };
        let found = beacon.at(group).find(ANSWERS_WITHIN).await.map_err(|cause| cause.to_string())?;
        Ok(found.into_iter().collect())
    } else {
        Ok(vec![word.to_owned()])
    }
}

/// Parses an address file: one address per line, with `#` starting a comment.
fn listed(text: &str) -> impl Iterator<Item = String> {
    let lines = text.lines().map(|line| line.split('#').next().unwrap_or_default().trim());
    lines.filter(|line| !line.is_empty()).map(str::to_owned)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_file_may_have_comments_and_crlf() {
        let text = "10.0.0.1:7101\r\n# the second room\r\n\r\n  10.0.0.2:7101  # new\n";
        assert_eq!(listed(text).collect::<Vec<_>>(), ["10.0.0.1:7101", "10.0.0.2:7101"]);
    }

    #[test]
    fn discovery_sources_are_not_literal_addresses() {
        assert!(["10.0.0.1:7101", "multicast.example.org:7101"].into_iter().all(is_address));
        assert!(
            !["dns:n:1", "file:nodes", "multicast", "multicast:239.1.2.3:4000"].into_iter().any(is_address)
        );
    }
}
