//! Alarm records, as stored and exchanged by nodes.

use serde::{Deserialize, Serialize};

use crate::api::{Acknowledgement, Alarm, AlarmEntry, Severity};
use crate::journal::to_json_line;

/// The maximum number of characters in a text field.
const TEXT_MAX: usize = 1_000;
/// Alarms that different nodes raise within this window are treated as one event.
const GROUPING_WINDOW_MS: u64 = 15_000;

/// An alarm that a node has raised. Unknown fields are ignored when it is deserialised.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct AlarmRecord {
    /// The node that raised it.
    pub(super) node: String,
    pub(super) name: String,
    pub(super) subject: String,
    pub(super) severity: Severity,
    pub(super) text: String,
    pub(super) cure: String,
    pub(super) command: String,
    pub(super) raised_ms: u64,
    pub(super) cleared_ms: Option<u64>,
    /// The user who cleared it.
    pub(super) cleared_by: String,
    pub(super) acknowledged: Option<Acknowledgement>,
    /// The number of changes to the record.
    pub(super) revision: u64,
}

/// The identity of an alarm: its name and subject.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Key {
    name: String,
    subject: String,
}

impl Key {
    pub(super) fn of(alarm: &Alarm) -> Self {
        Self { name: alarm.name.clone(), subject: alarm.subject.clone() }
    }
}

impl AlarmRecord {
    pub(super) fn new(node: &str, alarm: &Alarm, now_ms: u64) -> Self {
        Self {
            node: node.to_owned(),
            name: alarm.name.clone(),
            subject: alarm.subject.clone(),
            severity: alarm.severity,
            text: alarm.text.clone(),
            cure: alarm.cure.clone(),
            command: alarm.command.clone(),
            raised_ms: now_ms,
            ..Self::default()
        }
    }

    pub(super) fn key(&self) -> Key {
        Key { name: self.name.clone(), subject: self.subject.clone() }
    }

    /// Whether `other` is a version of the same record.
    pub(super) fn is_same(&self, other: &Self) -> bool {
        self.raised_ms == other.raised_ms && self.node == other.node && self.key() == other.key()
    }

    /// The sort key.
    pub(super) fn order(&self) -> (u64, &str) {
        (self.raised_ms, &self.node)
    }

    /// Whether this version supersedes `other`. Concurrent changes resolve the same way on every node.
    pub(super) fn wins_over(&self, other: &Self) -> bool {
        self != other && (self.revision, to_json_line(self)) > (other.revision, to_json_line(other))
    }

    /// Truncates long text fields.
    pub(super) fn shorten(&mut self) {
        let of_word = self.acknowledged.iter_mut().flat_map(|word| [&mut word.user, &mut word.comment]);
        let own = [
            &mut self.node,
            &mut self.name,
            &mut self.subject,
            &mut self.text,
            &mut self.cure,
            &mut self.command,
        ];
        for text in own.into_iter().chain([&mut self.cleared_by]).chain(of_word) {
            if text.len() > TEXT_MAX
                && let Some((end, _)) = text.char_indices().nth(TEXT_MAX - 1)
            {
                text.truncate(end);
                text.push('…');
            }
        }
    }

    /// Converts the record to an active alarm for display.
    pub(super) fn alarm(&self, now_ms: u64) -> Alarm {
        Alarm {
            name: self.name.clone(),
            since_s: Some(now_ms.saturating_sub(self.raised_ms) / 1_000),
            text: self.text.clone(),
            subject: self.subject.clone(),
            severity: self.severity,
            cure: self.cure.clone(),
            command: self.command.clone(),
            node: self.node.clone(),
            acknowledged: self.acknowledged.clone(),
        }
    }

    fn entry(&self) -> AlarmEntry {
        AlarmEntry {
            nodes: vec![self.node.clone()],
            name: self.name.clone(),
            subject: self.subject.clone(),
            severity: self.severity,
            text: self.text.clone(),
            cure: self.cure.clone(),
            raised_ms: self.raised_ms,
            cleared_ms: self.cleared_ms,
            cleared_by: self.cleared_by.clone(),
            acknowledged: self.acknowledged.clone(),
        }
    }
}

/// Merges records of the same event into one entry, for example when several nodes detect the same node as
/// down. The records must be ordered by the time they were raised.
pub(super) fn grouped<'r>(records: impl Iterator<Item = &'r AlarmRecord>) -> Vec<AlarmEntry> {
    let mut entries: Vec<AlarmEntry> = Vec::new();
    for record in records {
        let is_same = |entry: &&mut AlarmEntry| {
            entry.name == record.name && entry.subject == record.subject && !entry.subject.is_empty()
        };
        let before = entries.iter_mut().rev().find(is_same);
        let together = before.filter(|entry| {
            record.raised_ms.saturating_sub(entry.raised_ms) <= GROUPING_WINDOW_MS
                && !entry.nodes.contains(&record.node)
        });
        let Some(entry) = together else {
            entries.push(record.entry());
            continue;
        };
        entry.nodes.push(record.node.clone());
        entry.severity = entry.severity.max(record.severity);
        entry.cleared_ms = entry.cleared_ms.zip(record.cleared_ms).map(|(one, other)| one.max(other));
        if entry.cleared_by.is_empty() {
            entry.cleared_by.clone_from(&record.cleared_by);
        }
        entry.acknowledged = entry.acknowledged.take().or_else(|| record.acknowledged.clone());
    }
    entries
}
