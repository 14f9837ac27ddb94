//! JSON API types for sessions and the audit log.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::role::Role;

/// `GET /api/v1/session`
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Session {
    /// The calling user.
    pub user: String,
    /// The user's role.
    pub role: Role,
    /// Whether a password is required.
    pub protected: bool,
}

/// `GET /api/v1/audit?limit=N`
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Audit {
    /// At most 1,000 entries from all nodes, oldest first.
    pub entries: Vec<AuditEntry>,
}

/// A change that a user or the embedding program has made.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct AuditEntry {
    /// When it was requested, or when a long-running job ended, in milliseconds since 1970.
    pub time_ms: u64,
    /// The node that received the request.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub node: String,
    /// The calling user.
    pub user: String,
    /// The client's IP address, or its Erlang node.
    pub address: String,
    /// The action: `restore daily`, `T.WRITE orders`, ….
    pub what: String,
    /// `ok`, `started` for a long-running job (its end gets a separate entry), `unknown` if the client
    /// disconnected before the response, or the error code.
    pub result: String,
    /// How often the action was repeated, each time within a minute of the last. A large import, for example,
    /// is sent as many requests.
    pub repeats: u64,
    /// The time of the last repetition.
    pub last_ms: u64,
}

impl AuditEntry {
    /// Whether both entries have the same user, address, action and result, regardless of time.
    pub fn is_same_action(&self, other: &Self) -> bool {
        let of = |entry: &Self| [&entry.user, &entry.address, &entry.what, &entry.result].map(String::clone);
        of(self) == of(other)
    }

    /// Whether `next` repeats this entry within a minute.
    pub fn is_repeated_by(&self, next: &Self) -> bool {
        next.time_ms.saturating_sub(self.time_ms.max(self.last_ms)) < 60_000 && self.is_same_action(next)
    }
}
