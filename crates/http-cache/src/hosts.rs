//! The host allowlist, which prevents server-side request forgery when URLs come from untrusted input.

use std::collections::HashSet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;

use reqwest::Url;
use reqwest::dns::{Addrs, Name, Resolve, Resolving};

use crate::error::FetchError;
use crate::request::redacted;

/// The allowed hosts.
#[derive(Clone, Debug, Default)]
pub(crate) struct Hosts {
    /// Allowed only at public internet addresses.
    public: HashSet<String>,
    /// Allowed at any address.
    private: HashSet<String>,
}

/// The error for a name that resolves only to forbidden addresses.
#[derive(Clone, Copy, Debug, thiserror::Error)]
#[error("the host's address belongs to this machine or a private network")]
pub(crate) struct Private;

/// Normalises a host name or IP address to the form that it has in a parsed URL.
fn host_of(name: &str) -> Result<String, FetchError> {
    let bad = || FetchError::BadUrl {
        url: name.to_owned(),
        cause: "a host must be a name or an IP address, without a port or path".to_owned(),
    };
    let name = name.trim();
    let bracketed = if name.parse::<Ipv6Addr>().is_ok() { format!("[{name}]") } else { name.to_owned() };
    let url = Url::parse(&format!("http://{bracketed}/")).map_err(|_| bad())?;
    let has_port =
        if bracketed.starts_with('[') { !bracketed.ends_with(']') } else { bracketed.contains(':') };
    let has_more = has_port || bracketed.contains(['/', '?', '#', '@', '\\']);
    url.host_str().filter(|_| !has_more).map(str::to_owned).ok_or_else(bad)
}

impl Hosts {
    /// # Errors
    /// `BadUrl` for an invalid host.
    pub(crate) fn new(public: &[String], private: &[String]) -> Result<Self, FetchError> {
        let read = |names: &[String]| names.iter().map(|name| host_of(name)).collect::<Result<_, _>>();
        Ok(Self { public: read(public)?, private: read(private)? })
    }

    /// Checks the URL's host against the allowlist. Names are resolved, and their addresses checked, at
    /// connection time.
    pub(crate) fn check(&self, url: &Url) -> Result<(), FetchError> {
        let host = url.host_str().unwrap_or_default();
        let forbidden = |cause: &str| FetchError::Forbidden { url: redacted(url), cause: cause.to_owned() };
        if self.private.contains(host) {
            return Ok(());
        }
        if !self.public.contains(host) {
            return Err(forbidden("its host is not an allowed host"));
        }
        match host.trim_matches(['[', ']']).parse::<IpAddr>() {
            Ok(address) if !is_public(address) => Err(forbidden(&Private.to_string())),
            _ => Ok(()),
        }
    }
}

/// A DNS resolver that filters addresses, so that a connection uses exactly the addresses that were checked.
pub(crate) struct Resolver(pub(crate) Arc<Hosts>);

impl Resolve for Resolver {
    fn resolve(&self, name: Name) -> Resolving {
        let may_be_private = self.0.private.contains(name.as_str());
        Box::pin(async move {
            let found = tokio::net::lookup_host((name.as_str(), 0)).await?;
            let mut allowed = found.filter(|address| may_be_private || is_public(address.ip())).peekable();
            if allowed.peek().is_none() {
                return Err(Private.into());
            }
            let allowed: Vec<SocketAddr> = allowed.collect();
            Ok(Box::new(allowed.into_iter()) as Addrs)
        })
    }
}

/// Whether an address belongs to the public internet, according to IANA's special-purpose address registries.
/// For an address that embeds an IPv4 address, the embedded address decides.
fn is_public(address: IpAddr) -> bool {
    match address {
        IpAddr::V4(address) => is_public_v4(address),
        IpAddr::V6(address) => is_public_v6(address),
    }
}

fn is_public_v4(address: Ipv4Addr) -> bool {
    let [a, b, c, _] = address.octets();
    let is_special = matches!(
        (a, b, c),
        (0 | 10 | 127, ..)
            | (100, 64..=127, _)
            | (169, 254, _)
            | (172, 16..=31, _)
            | (192, 0, 0 | 2)
            | (192, 88, 99)
            | (192, 168, _)
            | (198, 18..=19, _)
            | (198, 51, 100)
            | (203, 0, 113)
            | (224.., ..)
    );
    !is_special
}

fn is_public_v6(address: Ipv6Addr) -> bool {
    if let Some(carried) = address.to_ipv4_mapped() {
        return is_public_v4(carried);
    }
    match address.segments() {
        // NAT64: IPv6-only networks reach IPv4 hosts through this prefix.
        [0x64, 0xff9b, 0, 0, 0, 0, high, low] => {
            is_public_v4(Ipv4Addr::from(u32::from(high) << 16 | u32::from(low)))
        }
        // Tunnels (which can lead to any IPv4 address), and ranges for documentation and testing.
        [0x2001, 0..=0x1ff | 0xdb8, ..] | [0x2002, ..] | [0x3fff, 0..=0xfff, ..] => false,
        [first, ..] => (0x2000..0x4000).contains(&first),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn local_and_private_addresses_are_distinguished_from_public_ones() {
        let private = [
            "0.0.0.0",
            "10.1.2.3",
            "100.64.0.1",
            "127.0.0.1",
            "169.254.1.1",
            "172.31.0.1",
            "192.168.1.1",
            "192.0.2.1",
            "198.19.0.1",
            "224.0.0.1",
            "255.255.255.255",
            "::",
            "::1",
            "::ffff:127.0.0.1",
            "::ffff:10.0.0.1",
            "::127.0.0.1",
            "64:ff9b::10.0.0.1",
            "64:ff9b:1::1",
            "fe80::1",
            "fc00::1",
            "fd12::1",
            "ff02::1",
            "2001::1",
            "2001:db8::1",
            "2002:7f00:1::1",
        ];
        for address in private {
            assert!(!is_public(address.parse().unwrap()), "{address}");
        }
        let public = [
            "1.1.1.1",
            "100.128.0.1",
            "172.32.0.1",
            "192.0.1.1",
            "223.255.255.255",
            "::ffff:1.1.1.1",
            "64:ff9b::1.1.1.1",
            "2001:4860:4860::8888",
            "2606:4700::1111",
        ];
        for address in public {
            assert!(is_public(address.parse().unwrap()), "{address}");
        }
    }

    #[test]
    fn hosts_are_normalised_and_invalid_ones_rejected() {
        let names = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect::<Vec<_>>();
        let hosts = Hosts::new(&names(&["Api.Example.com", "1.1.1.1"]), &names(&["::1", "bücher.example"]));
        let hosts = hosts.unwrap();
        let check = |url: &str| hosts.check(&Url::parse(url).unwrap());
        for url in [
            "http://api.example.com/x",
            "https://API.example.com:8443/",
            "http://0x1010101/",
            "http://[0:0::1]:80/",
            "http://xn--bcher-kva.example/",
        ] {
            assert_eq!(check(url), Ok(()), "{url}");
        }
        for url in [
            "http://example.com/",
            "http://api.example.com.evil.example/",
            "http://api.example.com@evil.example/",
            "http://evil.example/api.example.com",
            "http://[::ffff:1.1.1.1]/",
            "http://127.1/",
        ] {
            assert!(matches!(check(url), Err(FetchError::Forbidden { .. })), "{url}");
        }
        for bad in ["", "a:80", "a:", "[::1]:80", "http://a", "a/b", "me@a", "a?", "a b"] {
            assert!(Hosts::new(&names(&[bad]), &[]).is_err(), "{bad:?}");
        }
    }
}
