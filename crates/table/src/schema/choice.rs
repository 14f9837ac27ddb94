//! The enumerated settings of a schema.

use std::fmt;
use std::str::FromStr;

use mnemon_store::Durability;
use serde::{Deserialize, Serialize};

use crate::TableError;

/// Whether a table may be written, Mnesia's `access_mode`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum AccessMode {
    /// Reads and writes are allowed.
    #[default]
    ReadWrite,
    /// Writes are rejected.
    ReadOnly,
}

impl fmt::Display for AccessMode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::ReadWrite => "read_write",
            Self::ReadOnly => "read_only",
        })
    }
}

impl FromStr for AccessMode {
    type Err = TableError;

    /// # Errors
    /// `BadSchema` for any text that `Display` does not produce.
    fn from_str(text: &str) -> Result<Self, TableError> {
        match text {
            "read_write" => Ok(Self::ReadWrite),
            "read_only" => Ok(Self::ReadOnly),
            _ => Err(TableError::BadSchema(format!(
                "unknown access mode {text:?}; the modes are read_write and read_only"
            ))),
        }
    }
}

/// Where the rows of a table are stored.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Storage {
    /// In RAM only. The rows are lost when the process exits.
    #[default]
    Ram,
    /// In RAM and on disk, like Mnesia's `disc_copies`. Reads are served from RAM, and the rows survive a
    /// restart.
    Disc,
    /// On disk only, like Mnesia's `disc_only_copies`. The table may be larger than memory, and rows that are
    /// not in the block cache are read from disk.
    DiscOnly,
}

impl Storage {
    /// Whether the rows survive a restart, which requires a data directory.
    #[must_use]
    pub fn is_on_disc(self) -> bool {
        matches!(self, Self::Disc | Self::DiscOnly)
    }
}

impl fmt::Display for Storage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Ram => "ram",
            Self::Disc => "disc",
            Self::DiscOnly => "disc_only",
        })
    }
}

impl FromStr for Storage {
    type Err = TableError;

    /// # Errors
    /// `BadSchema` for any text that `Display` does not produce.
    fn from_str(text: &str) -> Result<Self, TableError> {
        match text {
            "ram" => Ok(Self::Ram),
            "disc" => Ok(Self::Disc),
            "disc_only" => Ok(Self::DiscOnly),
            _ => Err(TableError::BadSchema(format!("unknown storage {text:?}; use ram, disc or disc_only"))),
        }
    }
}

/// Parses `commit`, `interval:MILLISECONDS` or `none`.
///
/// # Errors
/// `BadSchema` for anything else.
pub fn parse_durability(text: &str) -> Result<Durability, TableError> {
    let interval = text.strip_prefix("interval:").and_then(|ms| ms.parse().ok()).filter(|ms| *ms > 0);
    match (text, interval) {
        ("commit", _) => Ok(Durability::Commit),
        ("none", _) => Ok(Durability::None),
        (_, Some(ms)) => Ok(Durability::Interval(ms)),
        _ => Err(TableError::BadSchema(format!(
            "unknown durability {text:?}; use commit, interval:MILLISECONDS (1 or more) or none"
        ))),
    }
}

/// Formats a durability in the syntax of [`parse_durability`].
#[must_use]
pub fn durability_text(durability: Durability) -> String {
    match durability {
        Durability::Commit => "commit".to_owned(),
        Durability::Interval(ms) => format!("interval:{ms}"),
        Durability::None => "none".to_owned(),
    }
}

/// The consistency model of a replicated table.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Consistency {
    /// Each write is agreed on by a quorum of the replicas.
    #[default]
    Strong,
    /// Each replica accepts writes independently, and the replicas converge when they can communicate.
    Eventual,
}

impl Consistency {
    pub(crate) fn is_strong(&self) -> bool {
        *self == Self::Strong
    }
}

impl fmt::Display for Consistency {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.is_strong() { "strong" } else { "eventual" })
    }
}

impl FromStr for Consistency {
    type Err = TableError;

    /// # Errors
    /// `BadSchema` for any text that `Display` does not produce.
    fn from_str(text: &str) -> Result<Self, TableError> {
        match text {
            "strong" => Ok(Self::Strong),
            "eventual" => Ok(Self::Eventual),
            _ => Err(TableError::BadSchema(format!("unknown consistency {text:?}; use strong or eventual"))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn storage_and_durability_read_as_they_are_written() {
        for storage in [Storage::Ram, Storage::Disc, Storage::DiscOnly] {
            assert_eq!(storage.to_string().parse(), Ok(storage));
        }
        for durability in [Durability::Commit, Durability::Interval(100), Durability::None] {
            assert_eq!(parse_durability(&durability_text(durability)), Ok(durability));
        }
        for wrong in ["", "interval", "interval:0", "interval:-1", "always"] {
            assert!(parse_durability(wrong).is_err(), "{wrong}");
        }
        assert!("tape".parse::<Storage>().is_err());
    }

    #[test]
    fn access_modes_read_as_they_are_written() {
        for mode in [AccessMode::ReadWrite, AccessMode::ReadOnly] {
            assert_eq!(mode.to_string().parse(), Ok(mode));
        }
        let error = "rw".parse::<AccessMode>().unwrap_err().to_string();
        assert!(error.contains("\"rw\"") && error.contains("read_only"), "{error}");
    }
}
