//! The values of `maxmemory-policy`.

use mnemon_store::Victims;

/// What happens when rows exceed `maxmemory`. Parsed from the names that Redis uses, such as `allkeys-lru`.
///
/// The `lru`, `lfu` and `random` policies all use S3-FIFO, which considers both recency and frequency.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EvictionPolicy {
    name: &'static str,
    pub(crate) victims: Option<Victims>,
}

const POLICIES: [(&str, Option<Victims>); 8] = [
    ("volatile-lru", Some(Victims::Expiring)),
    ("volatile-lfu", Some(Victims::Expiring)),
    ("volatile-random", Some(Victims::Expiring)),
    ("volatile-ttl", Some(Victims::NextToExpire)),
    ("allkeys-lru", Some(Victims::All)),
    ("allkeys-lfu", Some(Victims::All)),
    ("allkeys-random", Some(Victims::All)),
    ("noeviction", None),
];

impl Default for EvictionPolicy {
    fn default() -> Self {
        Self { name: "noeviction", victims: None }
    }
}

impl std::str::FromStr for EvictionPolicy {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let found = POLICIES.into_iter().find(|(name, _)| name.eq_ignore_ascii_case(text));
        found.map(|(name, victims)| Self { name, victims }).ok_or_else(|| {
            format!("argument(s) must be one of the following: {}", POLICIES.map(|(name, _)| name).join(", "))
        })
    }
}

impl std::fmt::Display for EvictionPolicy {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.name)
    }
}
