//! The types of the JSON API about users: who asks, and what was changed by whom.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::role::Role;

/// `GET /api/v1/session`
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Session {
    /// The user who asks.
    pub user: String,
    /// What it may do.
    pub role: Role,
    /// Whether a password is asked for.
    pub protected: bool,
}

/// `GET /api/v1/audit?limit=N`
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Audit {
    /// Those of all nodes, the latest last, 1,000 at most.
    pub entries: Vec<AuditEntry>,
}

/// A change that was made over HTTP.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct AuditEntry {
    /// When it was asked for, or had ended if it took long, in milliseconds since 1970.
    pub time_ms: u64,
    /// The node that was asked.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub node: String,
    /// By which user.
    pub user: String,
    /// From which IP address.
    pub address: String,
    /// What was asked for: `restore daily`, `T.WRITE orders`, ….
    pub what: String,
    /// `ok`; `started` for work that takes long, whose end has an entry of its own; `unknown` when the client has gone before the answer; or the word of the
    /// error.
    pub result: String,
    /// How often the same was done again, each time within a minute: a large import comes in many parts.
    pub repeats: u64,
    /// When that was the last time.
    pub last_ms: u64,
}

impl AuditEntry {
    /// Whether the same was done with the same result, at whatever time.
    pub(crate) fn is_like(&self, other: &Self) -> bool {
        let of = |entry: &Self| [&entry.user, &entry.address, &entry.what, &entry.result].map(String::clone);
        of(self) == of(other)
    }

    /// Whether it is the same again, soon after.
    pub(crate) fn is_repeated_by(&self, next: &Self) -> bool {
        next.time_ms.saturating_sub(self.time_ms.max(self.last_ms)) < 60_000 && self.is_like(next)
    }
}
