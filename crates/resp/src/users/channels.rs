//! The channels that a restricted user may use.
//!
//! As in Redis, a user has only the channels that match its patterns, and may subscribe to a pattern only if it has
//! exactly that pattern or `*`. The events of a table or database instead follow the right to read it.

use mnemon_channels::{Kind, glob};

use super::Rights;
use crate::client::table_of_channel;

/// The channels that client libraries subscribe to for client-side caching and for Sentinel failover.
const PROTOCOL_CHANNELS: [&[u8]; 7] = [
    crate::tracking::CHANNEL.as_bytes(),
    b"+switch-master",
    b"+sdown",
    b"-sdown",
    b"+slave",
    b"+replica-reconf-done",
    b"+slave-reconf-done",
];

/// The database whose keyspace events a channel carries. For a pattern, all matching channels have that database.
fn database_of(channel: &[u8]) -> Option<Vec<u8>> {
    let rest = channel.strip_prefix(b"__keyspace@").or_else(|| channel.strip_prefix(b"__keyevent@"))?;
    let (number, rest) = rest.split_at(rest.iter().take_while(|byte| byte.is_ascii_digit()).count());
    (!number.is_empty() && rest.starts_with(b"__:")).then(|| [b"db", number].concat())
}

impl Rights {
    pub(crate) fn may_publish(&self, channel: &[u8]) -> bool {
        self.channels.iter().any(|pattern| glob::matches_case_sensitive(pattern.as_bytes(), channel))
    }

    /// Whether the user may receive the messages of a channel, by name or through a pattern.
    pub(crate) fn may_receive(&self, channel: &[u8]) -> bool {
        match database_of(channel) {
            Some(database) => self.may_read(&database),
            None => self.may_publish(channel) || PROTOCOL_CHANNELS.contains(&channel),
        }
    }

    pub(crate) fn may_subscribe(&self, kind: Kind, name: &[u8]) -> bool {
        match (kind, table_of_channel(name)) {
            (Kind::Pattern, _) if database_of(name).is_none() => {
                self.channels.iter().any(|pattern| pattern == "*" || pattern.as_bytes() == name)
            }
            (Kind::Channel, Some(table)) => self.may_read(table),
            _ => self.may_receive(name),
        }
    }
}
