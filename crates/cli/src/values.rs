//! Parsers for flag values.

use std::net::{SocketAddr, ToSocketAddrs};
use std::ops::{Bound, RangeBounds};
use std::path::PathBuf;
use std::str::FromStr;

use clap::builder::{PathBufValueParser, TypedValueParser as _, ValueParser};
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
    match in_any_case(text) {
        Ok(storage @ (Storage::Ram | Storage::Disc)) => Ok(storage),
        _ => Err("the default storage must be ram or disc".to_owned()),
    }
}

/// Parses a value that consists of keywords, whatever their letter case.
pub(crate) fn in_any_case<T: FromStr>(text: &str) -> Result<T, T::Err> {
    text.to_ascii_lowercase().parse()
}

/// A parser for seconds in a range. It also accepts units, as in `90s`, `15m`, `24h`, `7d` and `1h30m`.
pub(crate) fn seconds(range: impl RangeBounds<u64>) -> impl Fn(&str) -> Result<u64, String> + Clone {
    let least = if let Bound::Included(least) = range.start_bound() { *least } else { 0 };
    let most = if let Bound::Included(most) = range.end_bound() { *most } else { u64::MAX };
    move |text| match parse_seconds(text) {
        Some(seconds) if (least..=most).contains(&seconds) => Ok(seconds),
        Some(seconds) => Err(format!("{seconds} is not in {least}..={most} seconds")),
        None => {
            Err("expected a whole number of seconds, or a duration such as 90s, 15m, 24h or 7d".to_owned())
        }
    }
}

fn parse_seconds(text: &str) -> Option<u64> {
    text.trim().parse().ok().or_else(|| {
        // `humantime` would read `M` as months.
        let duration = humantime::parse_duration(&text.to_ascii_lowercase()).ok()?;
        (duration.subsec_nanos() == 0).then_some(duration.as_secs())
    })
}

/// Makes an argument expand `~/` if its value is a path.
pub(crate) fn with_home_expansion(arg: clap::Arg) -> clap::Arg {
    let is_path = arg.get_value_parser().type_id() == ValueParser::path_buf().type_id();
    if is_path { arg.value_parser(PathBufValueParser::new().map(expand_home)) } else { arg }
}

/// Replaces a leading `~/` with the home directory. A path that exists as written is kept, because an earlier
/// version may have stored data in a directory named `~`.
pub(crate) fn expand_home(path: PathBuf) -> PathBuf {
    let home = std::env::home_dir().filter(|home| home.is_absolute());
    let expanded = home.zip(path.strip_prefix("~").ok()).map(|(home, rest)| home.join(rest));
    expanded.filter(|_| !path.exists()).unwrap_or(path)
}

/// Rewrites a size such as `4 GB` or `4GiB` in Redis's notation, `4gb`. Other text is unchanged.
pub(crate) fn redis_size(text: &str) -> String {
    let size = text.trim();
    let (number, unit) = size.split_at(size.find(|sign: char| !sign.is_ascii_digit()).unwrap_or(size.len()));
    match unit.trim_start().to_ascii_lowercase().as_str() {
        unit @ ("" | "b" | "k" | "kb" | "m" | "mb" | "g" | "gb") => format!("{number}{unit}"),
        "ki" | "kib" => format!("{number}kb"),
        "mi" | "mib" => format!("{number}mb"),
        "gi" | "gib" => format!("{number}gb"),
        _ => text.to_owned(),
    }
}

/// Parses a size with Redis's units, or in a form that [`redis_size`] accepts.
pub(crate) fn bytes(text: &str) -> Result<u64, String> {
    let mut bounds = Bounds::default();
    bounds.set("maxmemory", &redis_size(text)).map_err(|cause| with_example(&cause))?;
    Ok(bounds.max_memory)
}

/// Parses a size that must not be zero. A checkpoint threshold of zero would trigger checkpoints endlessly.
pub(crate) fn nonzero_bytes(text: &str) -> Result<u64, String> {
    bytes(text)
        .and_then(|bytes| if bytes > 0 { Ok(bytes) } else { Err("must be at least 1 byte".to_owned()) })
}

pub(crate) fn durability(text: &str) -> Result<Durability, String> {
    parse_durability(&text.to_ascii_lowercase()).map_err(|error| error.to_string())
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_duration_may_have_units_in_any_case() {
        for text in ["86400", "24h", "1D", "1440 min", "1440M", "23H 59m 60s", "23.5h30m"] {
            assert_eq!(seconds(..)(text), Ok(86_400), "{text}");
        }
        for text in ["", "h", "-1", "1.5s", "500ms", "1h30", "2h", "99999999999999999999d"] {
            assert!(seconds(1..=3_600)(text).is_err(), "{text}");
        }
    }

    #[test]
    fn a_size_may_have_a_space_and_a_binary_unit() {
        for text in ["4gb", "4 GB", "4GiB", "4Gi", "4096 MiB"] {
            assert_eq!(bytes(text), Ok(4 << 30), "{text}");
        }
        assert_eq!(bytes("4 G"), Ok(4_000_000_000));
        for text in ["4 4", "GiB", "4 G B", "1.5 GB", "-4 GB"] {
            assert!(bytes(text).is_err(), "{text}");
        }
    }
}
