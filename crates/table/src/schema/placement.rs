//! The nodes of a table, and their text form.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use super::Storage;
use crate::TableError;

/// Which nodes hold the rows of a table.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Placement {
    /// Only this node.
    #[default]
    Local,
    /// All nodes of the cluster, including ones that join later.
    All,
    /// This number of nodes. A node that leaves the cluster permanently is replaced by another.
    Count(u16),
    /// The named nodes.
    Nodes(Vec<String>),
    /// The named nodes, each with its own storage, which overrides that of the table. If any replica is on disk, the
    /// RAM replicas serve requests but do not vote, so they cannot keep the table available.
    Mixed(Vec<(String, Storage)>),
}

impl Placement {
    /// The nodes, if they are named.
    #[must_use]
    pub fn named_nodes(&self) -> Option<Vec<String>> {
        match self {
            Self::Nodes(names) => Some(names.clone()),
            Self::Mixed(replicas) => Some(replicas.iter().map(|(name, _)| name.clone()).collect()),
            Self::Local | Self::All | Self::Count(_) => None,
        }
    }

    /// The nodes that have their own storage.
    pub(crate) fn storages(&self) -> &[(String, Storage)] {
        if let Self::Mixed(replicas) = self { replicas } else { &[] }
    }
}

impl fmt::Display for Placement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Local => f.write_str("local"),
            Self::All => f.write_str("all"),
            Self::Count(count) => write!(f, "{count}"),
            Self::Nodes(names) => f.write_str(&names.join(",")),
            Self::Mixed(replicas) => {
                let replicas = replicas.iter().map(|(name, storage)| format!("{name}:{storage}"));
                f.write_str(&Vec::from_iter(replicas).join(","))
            }
        }
    }
}

impl FromStr for Placement {
    type Err = TableError;

    /// # Errors
    /// `BadSchema` for any text that `Display` does not produce.
    fn from_str(text: &str) -> Result<Self, TableError> {
        match text {
            _ if text.eq_ignore_ascii_case("local") => Ok(Self::Local),
            _ if text.eq_ignore_ascii_case("all") => Ok(Self::All),
            _ if text.contains(':') => parse_mixed(text),
            _ => parse_nodes(text).ok_or_else(|| {
                TableError::BadSchema(format!(
                    "invalid value {text:?} for copies; use all (every node of the cluster), a number of nodes, \
                     node names such as n1,n2, or local (only this node)"
                ))
            }),
        }
    }
}

/// Parses a positive node count or a list of distinct node names.
fn parse_nodes(text: &str) -> Option<Placement> {
    if text.starts_with(|first: char| first.is_ascii_digit()) && !text.contains(',') {
        return text.parse().ok().filter(|count| *count > 0).map(Placement::Count);
    }
    let names: Vec<String> = text.split(',').map(|name| name.trim().to_owned()).collect();
    let is_fine = |(place, name): (usize, &String)| !name.is_empty() && !names[..place].contains(name);
    names.iter().enumerate().all(is_fine).then(|| Placement::Nodes(names.clone()))
}

/// Parses a list such as `n1:disc,n2:ram`.
fn parse_mixed(text: &str) -> Result<Placement, TableError> {
    let replica = |part: &str| {
        let (node, storage) = part.split_once(':').ok_or_else(|| {
            TableError::BadSchema(format!(
                "invalid value {text:?} for copies; give the storage of every node, as in n1:disc,n2:ram, or of none"
            ))
        })?;
        Ok((node.trim().to_owned(), storage.trim().to_ascii_lowercase().parse()?))
    };
    text.split(',').map(replica).collect::<Result<_, _>>().map(Placement::Mixed)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::schema::Schema;

    fn layout(copies: &str) -> Result<String, TableError> {
        let schema = Schema::builder("t").storage(Storage::Ram).placement(copies.parse()?).build()?;
        Ok(format!("{} on {}", schema.storage(), schema.placement()))
    }

    #[test]
    fn a_storage_per_node_overrides_that_of_the_table() {
        assert_eq!(layout("n2:RAM, n1 : disc_only").unwrap(), "disc on n1:disc_only,n2:ram");
        assert_eq!(layout("n1:disc_only,n2:disc_only").unwrap(), "disc_only on n1,n2");
        assert_eq!(layout("n1:ram").unwrap(), "ram on n1");
    }

    #[test]
    fn invalid_lists_of_storages_are_refused() {
        for copies in
            ["n1:disc,n2", "n1:tape", "n1:", ":ram,n2:disc", "n1:disc,n1:ram", "n1:ram,n1:ram", "n1:ram,"]
        {
            assert!(matches!(layout(copies), Err(TableError::BadSchema(_))), "{copies}");
        }
        assert!(Schema::builder("t").placement(Placement::Mixed(Vec::new())).build().is_err());
    }
}
