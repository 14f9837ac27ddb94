//! The embedding program's durable servers.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A type of server that the node's program has opened.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ServerType {
    /// The name of its table of states.
    pub name: String,
    /// Its unfinished work in the whole cluster. Absent if its tables cannot be read at present.
    pub backlog: Option<ServerBacklog>,
}

/// The work whose time has come, including any that is running or waits for a retry.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ServerBacklog {
    /// The number of sent messages.
    pub messages: u64,
    /// The number of timers.
    pub timers: u64,
    /// The number of effects.
    pub effects: u64,
    /// How long the oldest of them has waited.
    pub age_ms: u64,
    /// The number of dead letters.
    pub dead_letters: u64,
}

/// The response of `GET /api/v1/servers`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ServerTypes {
    /// The types that the caller may read.
    pub servers: Vec<ServerType>,
}

/// A stored message, timer or effect.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Work {
    /// The ID for retrying or discarding it.
    pub id: String,
    /// `message`, `timer` or `effect`.
    pub kind: String,
    /// The key of its server, as JSON text.
    pub key: String,
    /// The name of a timer or a schedule.
    pub timer: Option<String>,
    /// The start of the message or effect, as JSON text.
    pub payload: String,
    /// When it is next tried. For a dead letter, when it last failed.
    pub time_ms: u64,
    /// How often it has failed. 0 for a dead letter.
    pub failures: u32,
    /// The cause of its last failure, or of its wait.
    pub error: Option<String>,
}

/// The response of `GET /api/v1/servers/NAME`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ServerWork {
    /// The 100 items that are due first.
    pub waiting: Vec<Work>,
    /// The 100 newest dead letters.
    pub dead_letters: Vec<Work>,
}

/// The body of a request to retry or discard work.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ChosenWork {
    /// Its ID.
    pub id: String,
    /// Whether it is a dead letter.
    #[serde(default)]
    pub is_dead_letter: bool,
}
