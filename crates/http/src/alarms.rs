//! The current and past alarms of the node and its cluster.
//!
//! A node raises an alarm when a condition has persisted for a hold time, and clears it when the condition
//! ends. Each alarm is a record that the node stores in its data directory. The other nodes copy the records,
//! so a node's alarms remain readable while it is down.
//!
//! Invariants: every node picks the same winner between two versions of a record. Memory use and file size
//! are bounded. An alarm that an operator cleared manually is raised again only after its condition has ended
//! or become more severe.

mod conditions;
mod forecast;
mod incident;
mod limits;
mod measured;
mod record;
mod routes;
mod rule;

use std::collections::HashMap;
use std::path::Path;

use parking_lot::Mutex;

use crate::api::{Acknowledgement, Alarm, AlarmAction, AlarmEntry, Severity};
use crate::draft;
use crate::journal::{Journal, to_json_line};
use crate::monitored_node::MonitoredNode;
pub use conditions::INCOMPLETE_IMPORT_PREFIX;
use conditions::{conditions, hold_ms};
pub use limits::{AlarmLimit, AlarmLimits};
use measured::Measured;
pub use record::AlarmRecord;
use record::{Key, grouped};
pub(crate) use routes::{acknowledge, clear, current, history, list};
pub use rule::{AlarmResponse, AlarmRule};

/// The file in the data directory.
const FILE: &str = "alarms.jsonl";
/// The maximum number of retained alarms, including other nodes' alarms.
const RETAINED_MAX: usize = 1_000;
/// The number of lines at which the file is compacted.
const FILE_MAX: usize = 2 * RETAINED_MAX;
/// How long a condition must be gone for its alarm to be cleared.
const CLEAR_DELAY_MS: u64 = 2_000;
/// How long after startup a node keeps the alarms of its previous run active, unless it knows that they have
/// ended. Some conditions take time to be detected again.
const SETTLE_MS: u64 = 20_000;
/// How long a newly started node may need to detect that another node is missing.
const FAILURE_DETECTION_MS: u64 = 4_000;

/// The alarms known to a node.
#[derive(Default)]
pub struct AlarmLog {
    /// The alarm file. Its lock is held while records change, so that changes are written in order.
    file: Mutex<Option<Journal>>,
    state: Mutex<State>,
    limits: AlarmLimits,
    measured: Mutex<Measured>,
}

#[derive(Default)]
struct State {
    /// Ordered by the time they were raised.
    records: Vec<StoredAlarm>,
    /// Conditions that hold now or held very recently.
    seen: HashMap<Key, ObservedCondition>,
    /// The monotonic time of the first evaluation.
    began_ms: Option<u64>,
    /// The time since which this node has been able to reach all members of its cluster.
    all_reachable_since_ms: Option<u64>,
    /// The number of record changes made by this node.
    changes: u64,
}

struct StoredAlarm {
    record: AlarmRecord,
    /// The sequence number of this node's last change to the record. 0 if another node made the change, in
    /// which case that node distributes it.
    changed: u64,
}

/// An observed condition, with monotonic timestamps.
struct ObservedCondition {
    first_ms: u64,
    last_ms: u64,
    /// The severity it was raised with, or `None` if it has not been raised yet.
    raised: Option<Severity>,
}

impl std::fmt::Debug for AlarmLog {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("AlarmLog").field("records", &self.state.lock().records.len()).finish_non_exhaustive()
    }
}

impl AlarmLog {
    /// Opens the alarm log and loads the records from the node's data directory, if it has one.
    #[must_use]
    pub fn open(directory: Option<&Path>, limits: AlarmLimits) -> Self {
        let path = directory.map(|directory| directory.join(FILE));
        let opened =
            // Only the owner may read the file, because the remedy commands in alarms reveal how the nodes
            // are started.
            path.and_then(|path| Journal::open(path, "the alarm history", FILE_MAX, draft::PRIVATE));
        let Some((journal, text)) = opened else { return Self { limits, ..Self::default() } };
        let mut state = State::default();
        // Skip lines that are truncated or were written by a newer version.
        for record in text.lines().filter_map(|line| serde_json::from_str(line).ok()) {
            state.take(record);
        }
        Self { file: Mutex::new(Some(journal)), state: Mutex::new(state), limits, ..Self::default() }
    }

    /// Raises alarms for the node's current conditions and clears the alarms that have ended. Call about once
    /// per second. May block.
    pub fn look(&self, node: &dyn MonitoredNode) {
        let conditions = self.conditions(node);
        let times = (node.catalog().now_ms(), node.catalog().monotonic_ms());
        let nodes = node.nodes();
        let is_whole = nodes.len() > 1
            && nodes.iter().all(|node| node.state == "up")
            && conditions.iter().all(|alarm| alarm.name != "cluster");
        self.change(|state| state.look(node.name(), &conditions, is_whole, times));
    }

    /// The active alarms of this node, and the alarms that other nodes of the cluster have reported.
    pub fn current(&self, node: &dyn MonitoredNode) -> Vec<Alarm> {
        let (conditions, now_ms) = (self.conditions(node), node.catalog().now_ms());
        let nodes = node.nodes();
        let is_up = |name: &str| nodes.iter().any(|node| node.name == name && node.state == "up");
        self.state.lock().current(node.name(), conditions, now_ms, is_up)
    }

    /// This node's alarms whose conditions have lasted long enough to be in the history.
    pub fn raised(&self, node: &dyn MonitoredNode) -> Vec<Alarm> {
        let own = self.current(node).into_iter().filter(|alarm| alarm.node == node.name());
        let state = self.state.lock();
        let raised = |alarm: Alarm| {
            let severity = state.active_severity(node.name(), &Key::of(&alarm))?.min(alarm.severity);
            Some(Alarm { severity, ..alarm })
        };
        own.filter_map(raised).collect()
    }

    fn conditions(&self, node: &dyn MonitoredNode) -> Vec<Alarm> {
        let mut alarms = conditions(node);
        alarms.extend(self.measured.lock().alarms(node, &self.limits));
        alarms
    }

    /// Whether `node` has raised an alarm with this name that is neither cleared nor acknowledged.
    #[must_use]
    pub fn is_unattended(&self, node: &str, name: &str) -> bool {
        self.state.lock().records.iter().any(|StoredAlarm { record, .. }| {
            record.node == node
                && record.name == name
                && record.cleared_ms.is_none()
                && record.acknowledged.is_none()
        })
    }

    /// The most recent alarms, oldest first. An alarm that several nodes raised together is one entry.
    #[must_use]
    pub fn history(&self, limit: usize) -> Vec<AlarmEntry> {
        let mut entries = grouped(self.state.lock().records.iter().map(|known| &known.record));
        entries.drain(..entries.len().saturating_sub(limit));
        entries
    }

    /// Returns the sequence number of this node's latest change, and the records that this node changed after
    /// the sequence number `since`. If `since` is `None`, returns all known records.
    #[must_use]
    pub fn changes(&self, since: Option<u64>) -> (u64, Vec<AlarmRecord>) {
        let state = self.state.lock();
        if since == Some(state.changes) {
            return (state.changes, Vec::new());
        }
        let is_new = |known: &&StoredAlarm| since.is_none_or(|since| known.changed > since);
        (state.changes, state.records.iter().filter(is_new).map(|known| known.record.clone()).collect())
    }

    /// Like [`changes`](Self::changes), but returns all records that this node, `own`, has raised or changed.
    #[must_use]
    pub fn own_records(&self, own: &str) -> (u64, Vec<AlarmRecord>) {
        let state = self.state.lock();
        let is_own = |known: &&StoredAlarm| known.changed > 0 || known.record.node == own;
        (state.changes, state.records.iter().filter(is_own).map(|known| known.record.clone()).collect())
    }

    /// Merges records from another node. May block.
    pub fn merge(&self, records: Vec<AlarmRecord>) {
        self.change(|state| {
            let taken = records.into_iter().filter_map(|mut record| {
                record.shorten();
                let line = to_json_line(&record);
                state.take(record).then_some(line)
            });
            taken.collect()
        });
    }

    /// Acknowledges the active alarms with this name and subject. Returns whether there were any. May block.
    pub fn acknowledge(&self, action: &AlarmAction, user: &str, now_ms: u64) -> bool {
        let word =
            Acknowledgement { user: user.to_owned(), comment: action.comment.clone(), time_ms: now_ms };
        self.act(action, |record| record.acknowledged = Some(word.clone()))
    }

    /// Clears the active alarms with this name and subject, even if their conditions persist. Returns whether
    /// there were any. May block.
    pub fn clear(&self, action: &AlarmAction, user: &str, now_ms: u64) -> bool {
        let word =
            Acknowledgement { user: user.to_owned(), comment: action.comment.clone(), time_ms: now_ms };
        self.act(action, |record| {
            (record.cleared_ms, record.cleared_by) = (Some(now_ms), user.to_owned());
            if !word.comment.is_empty() {
                record.acknowledged = Some(word.clone());
            }
        })
    }

    fn act(&self, action: &AlarmAction, change: impl Fn(&mut AlarmRecord)) -> bool {
        let mut is_any = false;
        self.change(|state| {
            let lines = state.update_active(|record| {
                let is_meant = record.name == action.name && record.subject == action.subject;
                if is_meant {
                    change(record);
                }
                is_meant
            });
            is_any = !lines.is_empty();
            lines
        });
        is_any
    }

    /// Runs `work` on the records and appends the lines that it returns to the file.
    fn change(&self, work: impl FnOnce(&mut State) -> Vec<String>) {
        let mut file = self.file.lock();
        let lines = work(&mut self.state.lock());
        if let Some(journal) = file.as_mut().filter(|_| !lines.is_empty()) {
            let all = || self.state.lock().records.iter().map(|known| to_json_line(&known.record)).collect();
            journal.add(&lines, all);
        }
    }
}

impl State {
    /// Stores a version of a record, unless the stored version supersedes it. Returns whether it was stored.
    fn take(&mut self, mut record: AlarmRecord) -> bool {
        record.shorten();
        let known = self.records.iter_mut().find(|known| known.record.is_same(&record));
        match known {
            Some(known) if !record.wins_over(&known.record) => return false,
            Some(known) => *known = StoredAlarm { record, changed: 0 },
            None => self.insert(StoredAlarm { record, changed: 0 }),
        }
        true
    }

    fn insert(&mut self, new: StoredAlarm) {
        // The order is the same on all nodes, regardless of arrival order.
        let at = self.records.partition_point(|known| known.record.order() <= new.record.order());
        self.records.insert(at, new);
        if self.records.len() > RETAINED_MAX {
            let first = |is_less: fn(&AlarmRecord) -> bool| {
                self.records.iter().position(|known| is_less(&known.record))
            };
            let over = first(|record| record.cleared_ms.is_some())
                .or_else(|| first(|record| record.severity < Severity::Critical));
            self.records.remove(over.unwrap_or(0));
        }
    }

    /// Applies `change` to the active records and returns the lines of the records that it modified.
    fn update_active(&mut self, mut change: impl FnMut(&mut AlarmRecord) -> bool) -> Vec<String> {
        let mut lines = Vec::new();
        for known in self.records.iter_mut().filter(|known| known.record.cleared_ms.is_none()) {
            if change(&mut known.record) {
                self.changes += 1;
                known.changed = self.changes;
                known.record.revision += 1;
                known.record.shorten();
                lines.push(to_json_line(&known.record));
            }
        }
        lines
    }

    /// Raises and clears alarms according to `conditions`, and returns the lines to append to the file.
    /// `is_whole` means that this node is in a cluster and can reach all other members.
    fn look(
        &mut self,
        node: &str,
        conditions: &[Alarm],
        is_whole: bool,
        (now_ms, clock_ms): (u64, u64),
    ) -> Vec<String> {
        let began_ms = *self.began_ms.get_or_insert(clock_ms);
        let mut lines = Vec::new();
        for alarm in conditions {
            let key = Key::of(alarm);
            let open = self.active_severity(node, &key);
            let seen = self.seen.entry(key).or_insert(ObservedCondition {
                first_ms: clock_ms,
                last_ms: clock_ms,
                // Set if the alarm is already active, because it was raised before the node restarted.
                raised: open,
            });
            seen.last_ms = clock_ms;
            let is_due =
                hold_ms(&alarm.name).is_some_and(|hold_ms| clock_ms.saturating_sub(seen.first_ms) >= hold_ms);
            if !is_due || seen.raised.is_some_and(|raised| raised >= alarm.severity) {
                continue;
            }
            seen.raised = Some(alarm.severity);
            lines.extend(self.raise(node, alarm, now_ms));
        }
        let gone = self.seen.extract_if(|_, seen| clock_ms.saturating_sub(seen.last_ms) >= CLEAR_DELAY_MS);
        let gone: Vec<Key> = gone.map(|(key, _)| key).collect();
        let is_settled = clock_ms.saturating_sub(began_ms) >= SETTLE_MS;
        self.all_reachable_since_ms = is_whole.then(|| self.all_reachable_since_ms.unwrap_or(clock_ms));
        let is_whole = self
            .all_reachable_since_ms
            .is_some_and(|since_ms| clock_ms.saturating_sub(since_ms) >= FAILURE_DETECTION_MS);
        let seen = std::mem::take(&mut self.seen);
        lines.extend(self.update_active(|record| {
            let key = record.key();
            let is_of_nodes = ["node_down", "network_split", "cluster"].contains(&record.name.as_str());
            let is_known = is_settled || gone.contains(&key) || is_whole && is_of_nodes;
            let is_over = record.node == node && is_known && !seen.contains_key(&key);
            if is_over {
                record.cleared_ms = Some(now_ms);
            }
            is_over
        }));
        self.seen = seen;
        lines
    }

    /// The severity of `node`'s active record for this alarm, if there is one.
    fn active_severity(&self, node: &str, key: &Key) -> Option<Severity> {
        let is_it = |record: &AlarmRecord| record.cleared_ms.is_none() && record.node == node;
        let mut records = self.records.iter().map(|known| &known.record);
        records.find(|record| is_it(record) && record.key() == *key).map(|record| record.severity)
    }

    /// Raises an alarm, or escalates the active one to the new severity.
    fn raise(&mut self, node: &str, alarm: &Alarm, now_ms: u64) -> Vec<String> {
        let key = Key::of(alarm);
        let worse = self.update_active(|record| {
            let is_it = record.node == node && record.key() == key;
            if is_it {
                (record.severity, record.text) = (alarm.severity, alarm.text.clone());
            }
            is_it
        });
        if !worse.is_empty() {
            return worse;
        }
        self.changes += 1;
        let mut record = AlarmRecord::new(node, alarm, now_ms);
        record.shorten();
        let line = to_json_line(&record);
        self.insert(StoredAlarm { record, changed: self.changes });
        vec![line]
    }

    fn current(
        &self,
        own: &str,
        mut conditions: Vec<Alarm>,
        now_ms: u64,
        is_up: impl Fn(&str) -> bool,
    ) -> Vec<Alarm> {
        // Hide a condition whose alarm was raised but is no longer active, because an operator cleared it.
        // Also hide a condition that is not raised yet, if it must persist for more than 10 s to be raised.
        conditions.retain(|alarm| {
            let key = Key::of(alarm);
            let is_raised = self.seen.get(&key).is_some_and(|seen| seen.raised.is_some());
            if is_raised {
                self.active_severity(own, &key).is_some()
            } else {
                hold_ms(&alarm.name).is_none_or(|hold_ms| hold_ms <= 10_000)
            }
        });
        for alarm in &mut conditions {
            alarm.node = own.to_owned();
        }
        for known in self.records.iter().filter(|known| known.record.cleared_ms.is_none()) {
            let record = &known.record;
            match conditions.iter_mut().find(|alarm| Key::of(alarm) == record.key()) {
                Some(alarm) => {
                    if record.node == own {
                        alarm.since_s.get_or_insert(now_ms.saturating_sub(record.raised_ms) / 1_000);
                    }
                    alarm.acknowledged = alarm.acknowledged.take().or_else(|| record.acknowledged.clone());
                }
                None if record.node != own && is_up(&record.node) => conditions.push(record.alarm(now_ms)),
                None => {}
            }
        }
        conditions
    }
}

#[cfg(test)]
mod tests;
