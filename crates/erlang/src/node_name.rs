//! The name of an Erlang node, `NAME@HOST`.

use std::fmt;
use std::str::FromStr;

use crate::error::ErlangError;

/// The longest name that an atom can hold.
const MAX_CHARS: usize = 255;

/// The name of an Erlang node. The part before the `@` is registered with EPMD. The part after it is the host
/// on which other nodes contact EPMD.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeName {
    text: String,
    at: usize,
}

impl NodeName {
    /// The whole name.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.text
    }

    /// The part before the `@`.
    #[must_use]
    pub fn short(&self) -> &str {
        self.text.get(..self.at).unwrap_or_default()
    }

    /// The part after the `@`.
    #[must_use]
    pub fn host(&self) -> &str {
        self.text.get(self.at + 1..).unwrap_or_default()
    }
}

impl FromStr for NodeName {
    type Err = ErlangError;

    fn from_str(text: &str) -> Result<Self, ErlangError> {
        let refused = |cause| Err(ErlangError::NodeName { name: text.to_owned(), cause });
        let Some((name, host)) = text.split_once('@') else {
            return refused("it has no @");
        };
        let fits = |part: &str, signs: &str| {
            !part.is_empty() && part.chars().all(|char| char.is_ascii_alphanumeric() || signs.contains(char))
        };
        if !fits(name, "_-.") {
            return refused("the part before the @ must consist of letters, digits, _, - and .");
        }
        if !fits(host, "_-.:") {
            return refused("the part after the @ must be a host name or an IP address");
        }
        if text.len() > MAX_CHARS {
            return refused("it has more than 255 characters");
        }
        Ok(Self { text: text.to_owned(), at: name.len() })
    }
}

impl fmt::Display for NodeName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_has_a_part_before_the_host() {
        let name: NodeName = "shop-1@db.example.org".parse().unwrap();
        assert_eq!((name.short(), name.host()), ("shop-1", "db.example.org"));
        assert_eq!(name.to_string(), "shop-1@db.example.org");
    }

    #[test]
    fn invalid_node_names_are_rejected() {
        for text in
            ["", "mnemon", "@host", "mnemon@", "a@b@c", "a b@c", "é@c", &format!("{}@c", "a".repeat(255))]
        {
            assert!(text.parse::<NodeName>().is_err(), "{text}");
        }
    }
}
