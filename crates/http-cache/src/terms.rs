//! The metadata of a cached response: its age, the requests that it matches, and the tags that invalidate it.

use std::hash::{BuildHasher, RandomState};

use reqwest::header::HeaderMap;
use serde::{Deserialize, Serialize};

use crate::request::{is_reserved_header, key_value};

/// The current [`EntryMetadata::version`]. Entries without a version were stored with headers that were not normalised, so their freshness,
/// variants and tags may be wrong.
pub(crate) const VERSION: u8 = 1;

/// The metadata of an entry, stored as JSON in the first line of [`Kept::policy`](crate::Kept::policy). A
/// cache hit needs to decode only this line. Most responses have only the first two fields.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct EntryMetadata {
    /// Entries of any other version than [`VERSION`] are treated as missing.
    #[serde(default)]
    pub(crate) version: u8,
    /// When the response was received, in milliseconds since the epoch.
    pub(crate) at_ms: u64,
    /// The age of the response on receipt, in milliseconds.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub(crate) age_ms: u64,
    /// The request headers named by the response's `Vary`, as sorted name-value pairs. Secret values are
    /// replaced by digests.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) varies: Vec<(String, String)>,
    /// An ID that the variants of a URL share with the first variant. Removing the first variant invalidates
    /// the rest.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub(crate) family: String,
    /// For each tag, the store key and the value of its mark (a random token) when the response was stored.
    /// Invalidating the tag removes or changes the mark, which makes this response invalid.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) tags: Vec<(String, String)>,
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde gives a reference")]
fn is_zero(number: &u64) -> bool {
    *number == 0
}

impl EntryMetadata {
    /// Whether the response matches a request with these headers.
    pub(crate) fn select(&self, headers: &HeaderMap) -> bool {
        self.varies.iter().all(|(name, value)| value_of(headers, name) == *value)
    }

    /// Whether this response varies by the same header names as `varies`.
    pub(crate) fn vary_by(&self, varies: &[(String, String)]) -> bool {
        self.varies.iter().map(|(name, _)| name).eq(varies.iter().map(|(name, _)| name))
    }

    /// The store key of the variant for a request with these headers. It contains line breaks, so it cannot
    /// collide with a URL.
    pub(crate) fn variant(&self, url: &str, headers: &HeaderMap) -> String {
        let values = self.varies.iter().map(|(name, _)| (name.as_str(), value_of(headers, name)));
        named(url, values)
    }
}

/// Builds a key from a URL and headers.
pub(crate) fn named<'n>(url: &str, headers: impl Iterator<Item = (&'n str, String)>) -> String {
    headers.fold(url.to_owned(), |name, (header, value)| format!("{name}\n{header}: {value}"))
}

fn value_of(headers: &HeaderMap, name: &str) -> String {
    let values = headers.get_all(name).iter().map(|value| key_value(name, value));
    values.collect::<Vec<_>>().join(", ")
}

/// Returns the request headers that the response's `Vary` names.
pub(crate) fn varies(answer: &HeaderMap, asked: &HeaderMap) -> Vec<(String, String)> {
    let lines = answer.get_all("vary").iter().filter_map(|line| line.to_str().ok());
    let names = lines.flat_map(|line| line.split(',')).map(|name| name.trim().to_ascii_lowercase());
    // `Vary: *` matches no other request, which the policy handles. Headers set by the cache, such as
    // `Accept-Encoding`, are the same in all requests.
    let is_of_caller = |name: &String| !name.is_empty() && name != "*" && !is_reserved_header(name);
    let mut names: Vec<String> = names.filter(is_of_caller).collect();
    names.sort();
    names.dedup();
    let with_value = |name: String| {
        let value = value_of(asked, &name);
        (name, value)
    };
    names.into_iter().map(with_value).collect()
}

/// Whether `Vary` contains `*`, either among other names or on a separate line. Such a response matches no
/// other request.
pub(crate) fn has_vary_wildcard(answer: &HeaderMap) -> bool {
    let lines = answer.get_all("vary").iter().filter_map(|line| line.to_str().ok());
    lines.flat_map(|line| line.split(',')).any(|name| name.trim() == "*")
}

/// The tags of a response, from `Cache-Tag` (comma-separated) and `Surrogate-Key` (space-separated).
pub(crate) fn tags(answer: &HeaderMap) -> Vec<String> {
    let lines = answer.get_all("cache-tag").iter().chain(answer.get_all("surrogate-key"));
    let mut tags: Vec<String> =
        lines.filter_map(|line| line.to_str().ok()).flat_map(split).map(str::to_owned).collect();
    tags.sort();
    tags.dedup();
    tags
}

/// Splits a line at commas and whitespace.
pub(crate) fn split(line: &str) -> impl Iterator<Item = &str> {
    line.split(|sign: char| sign == ',' || sign.is_whitespace()).filter(|name| !name.is_empty())
}

/// Returns a random unique ID.
pub(crate) fn unique() -> String {
    format!("{:016x}", RandomState::new().hash_one(()))
}

#[cfg(test)]
mod tests {
    use reqwest::header::HeaderValue;

    use super::*;

    #[test]
    fn a_vary_wildcard_is_found_in_any_position() {
        let vary = |lines: &[&'static str]| {
            let mut answer = HeaderMap::new();
            for &line in lines {
                answer.append("vary", HeaderValue::from_static(line));
            }
            has_vary_wildcard(&answer)
        };
        assert!(vary(&["*"]) && vary(&["accept-encoding", "*"]) && vary(&["accept-language, *"]));
        assert!(!vary(&[]) && !vary(&["accept-language"]));
    }
}
