//! The terms on which an answer is kept: how old it is, for which requests it may be used, and the tags it can be dropped by.

use std::hash::{BuildHasher, RandomState};

use reqwest::header::HeaderMap;
use serde::{Deserialize, Serialize};

use crate::request::{distinguishing, is_of_cache};

/// The current [`Terms::version`]. Entries without a version were stored with headers that were not normalised, so their freshness,
/// variants and tags may be wrong.
pub(crate) const VERSION: u8 = 1;

/// The first line of [`Kept::policy`](crate::Kept::policy), as JSON. A hit is decided by it and needs no other line. Most answers have the
/// first two fields only.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Terms {
    /// Entries of any other version than [`VERSION`] are treated as missing.
    #[serde(default)]
    pub(crate) version: u8,
    /// When the answer came, in milliseconds since the epoch.
    pub(crate) at_ms: u64,
    /// How old it was then, in milliseconds.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub(crate) age_ms: u64,
    /// The headers of its request that `Vary` names, sorted, with their values. Secret values are digests.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) varies: Vec<(String, String)>,
    /// What the variants of an address have in common with the first. They count no more when that is gone.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub(crate) family: String,
    /// For each of its tags the key of a mark, and the mark that was there. When the tag is dropped another one is there afterwards, or none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) tags: Vec<(String, String)>,
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde gives a reference")]
fn is_zero(number: &u64) -> bool {
    *number == 0
}

impl Terms {
    /// Whether the answer is for a request with these headers.
    pub(crate) fn select(&self, headers: &HeaderMap) -> bool {
        self.varies.iter().all(|(name, value)| value_of(headers, name) == *value)
    }

    /// Whether answers of both vary by the same headers.
    pub(crate) fn vary_by(&self, varies: &[(String, String)]) -> bool {
        self.varies.iter().map(|(name, _)| name).eq(varies.iter().map(|(name, _)| name))
    }

    /// Under which name the variant for a request with these headers is kept. No address has the line breaks.
    pub(crate) fn variant(&self, url: &str, headers: &HeaderMap) -> String {
        let values = self.varies.iter().map(|(name, _)| (name.as_str(), value_of(headers, name)));
        named(url, values)
    }
}

/// An address with headers.
pub(crate) fn named<'n>(url: &str, headers: impl Iterator<Item = (&'n str, String)>) -> String {
    headers.fold(url.to_owned(), |name, (header, value)| format!("{name}\n{header}: {value}"))
}

fn value_of(headers: &HeaderMap, name: &str) -> String {
    let values = headers.get_all(name).iter().map(|value| distinguishing(name, value));
    values.collect::<Vec<_>>().join(", ")
}

/// The headers of a request by which answers like this vary.
pub(crate) fn varies(answer: &HeaderMap, asked: &HeaderMap) -> Vec<(String, String)> {
    let lines = answer.get_all("vary").iter().filter_map(|line| line.to_str().ok());
    let names = lines.flat_map(|line| line.split(',')).map(|name| name.trim().to_ascii_lowercase());
    // An answer that varies by everything fits no other request, which its policy knows. What the cache says by itself, as
    // `Accept-Encoding`, is the same in all requests.
    let is_of_caller = |name: &String| !name.is_empty() && name != "*" && !is_of_cache(name);
    let mut names: Vec<String> = names.filter(is_of_caller).collect();
    names.sort();
    names.dedup();
    let with_value = |name: String| {
        let value = value_of(asked, &name);
        (name, value)
    };
    names.into_iter().map(with_value).collect()
}

/// Whether an answer fits no other request: `*` may stand among names, or in a line of its own.
pub(crate) fn varies_by_all(answer: &HeaderMap) -> bool {
    let lines = answer.get_all("vary").iter().filter_map(|line| line.to_str().ok());
    lines.flat_map(|line| line.split(',')).any(|name| name.trim() == "*")
}

/// The tags of an answer: in `Cache-Tag` between commas, in `Surrogate-Key` between spaces.
pub(crate) fn tags(answer: &HeaderMap) -> Vec<String> {
    let lines = answer.get_all("cache-tag").iter().chain(answer.get_all("surrogate-key"));
    let mut tags: Vec<String> =
        lines.filter_map(|line| line.to_str().ok()).flat_map(split).map(str::to_owned).collect();
    tags.sort();
    tags.dedup();
    tags
}

/// Names between commas and white space.
pub(crate) fn split(line: &str) -> impl Iterator<Item = &str> {
    line.split(|sign: char| sign == ',' || sign.is_whitespace()).filter(|name| !name.is_empty())
}

/// A text that no other one equals.
pub(crate) fn unique() -> String {
    format!("{:016x}", RandomState::new().hash_one(()))
}

#[cfg(test)]
mod tests {
    use reqwest::header::HeaderValue;

    use super::*;

    #[test]
    fn a_star_counts_wherever_it_stands() {
        let vary = |lines: &[&'static str]| {
            let mut answer = HeaderMap::new();
            for &line in lines {
                answer.append("vary", HeaderValue::from_static(line));
            }
            varies_by_all(&answer)
        };
        assert!(vary(&["*"]) && vary(&["accept-encoding", "*"]) && vary(&["accept-language, *"]));
        assert!(!vary(&[]) && !vary(&["accept-language"]));
    }
}
