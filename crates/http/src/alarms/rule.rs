//! Rules that make a node respond to its own alarms.

use std::fmt;
use std::str::FromStr;

/// The alarms without thresholds on which an action can help.
const CONDITIONS: [&str; 5] = ["node_down", "network_split", "two_nodes", "disc", "backup_failed"];
const RESPONSES: [AlarmResponse; 3] =
    [AlarmResponse::Backup, AlarmResponse::HandOver, AlarmResponse::Rebalance];

/// An action that an alarm can trigger.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum AlarmResponse {
    /// Take a backup of the cluster.
    Backup,
    /// Make other nodes the leaders of this node's groups.
    HandOver,
    /// Move this node's partitions to other nodes.
    Rebalance,
}

/// An alarm and its action, written `ALARM=ACTION`.
///
/// ```
/// let rule: mnemon_http::AlarmRule = "slow_syncs=hand-over".parse()?;
/// assert_eq!(rule.response, mnemon_http::AlarmResponse::HandOver);
/// assert!("slow_sync=hand-over".parse::<mnemon_http::AlarmRule>().is_err());
/// # Ok::<(), String>(())
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AlarmRule {
    /// The alarm's name.
    pub alarm: &'static str,
    /// The action.
    pub response: AlarmResponse,
}

impl fmt::Display for AlarmResponse {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Backup => "backup",
            Self::HandOver => "hand-over",
            Self::Rebalance => "rebalance",
        })
    }
}

impl FromStr for AlarmRule {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (alarm, action) =
            text.split_once('=').ok_or("expected ALARM=ACTION, for example slow_syncs=hand-over")?;
        let names: Vec<_> = CONDITIONS.into_iter().chain(super::limits::names()).collect();
        let Some(alarm) = names.iter().find(|name| **name == alarm.trim()) else {
            return Err(format!("{alarm:?} cannot trigger an action; use one of {}", names.join(", ")));
        };
        let response = RESPONSES.into_iter().find(|response| response.to_string() == action.trim());
        let unknown = || format!("there is no action {action:?}; use backup, hand-over or rebalance");
        Ok(Self { alarm, response: response.ok_or_else(unknown)? })
    }
}
