//! Parsers for flag values.

use std::net::{SocketAddr, ToSocketAddrs};

use mnemon_node::{Bounds, Durability, Storage, parse_durability};

use crate::arguments::ListenAddress;

/// Parses an address, or resolves a host name with a port. Prefers IPv4, because clients try it first.
pub(crate) fn address(text: &str) -> Result<SocketAddr, String> {
    let form = "expected HOST:PORT, for example 127.0.0.1:7070 or [::1]:7070";
    let found: Vec<SocketAddr> =
        text.to_socket_addrs().map_err(|cause| format!("{cause}; {form}"))?.collect();
    let best = found.iter().find(|address| address.is_ipv4()).or(found.first());
    best.copied().ok_or_else(|| format!("the host name does not resolve; {form}"))
}

/// Parses a host name without a port, as it appears in requests.
pub(crate) fn host_name(text: &str) -> Result<String, String> {
    let is_part = |char: char| char.is_ascii_alphanumeric() || "-_.".contains(char);
    if !text.is_empty() && text.chars().all(is_part) {
        Ok(text.to_owned())
    } else {
        Err("expected only a host name (no scheme or port), for example shop1.internal".to_owned())
    }
}

pub(crate) fn storage(text: &str) -> Result<Storage, String> {
    match text.parse() {
        Ok(storage @ (Storage::Ram | Storage::Disc)) => Ok(storage),
        _ => Err("the default storage must be ram or disc".to_owned()),
    }
}

/// Parses a size with Redis's units.
pub(crate) fn bytes(text: &str) -> Result<u64, String> {
    let mut bounds = Bounds::default();
    bounds.set("maxmemory", text).map_err(|cause| with_example(&cause))?;
    Ok(bounds.max_memory)
}

/// Parses a size that must not be zero. A checkpoint threshold of zero would trigger checkpoints endlessly.
pub(crate) fn nonzero_bytes(text: &str) -> Result<u64, String> {
    bytes(text)
        .and_then(|bytes| if bytes > 0 { Ok(bytes) } else { Err("must be at least 1 byte".to_owned()) })
}

pub(crate) fn durability(text: &str) -> Result<Durability, String> {
    parse_durability(text).map_err(|error| error.to_string())
}

/// Adds an example value to the error message for an amount of memory.
pub(crate) fn with_example(cause: &str) -> String {
    format!("{cause}, for example 256mb")
}

/// An address, or `off`.
pub(crate) fn listen_address(text: &str) -> Result<ListenAddress, String> {
    if text.eq_ignore_ascii_case("off") {
        return Ok(ListenAddress::Off);
    }
    address(text).map(ListenAddress::At).map_err(|cause| format!("{cause}, or off"))
}
