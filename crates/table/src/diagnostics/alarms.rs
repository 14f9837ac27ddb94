//! The alarms that the embedding program raises.

use std::sync::{Arc, Weak};

use parking_lot::Mutex;

/// A lasting condition of the embedding program that needs an operator's attention.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Alarm {
    /// The kind of condition, in snake case. It is also a label of metrics.
    pub name: String,
    /// The table, queue or service that is affected.
    pub subject: String,
    /// What is wrong.
    pub text: String,
    /// What the operator should do.
    pub cure: String,
    /// Whether it is critical, rather than a warning.
    pub is_critical: bool,
}

/// Keeps an [`Alarm`] raised until it is dropped.
#[derive(Debug)]
#[must_use = "dropping this clears the alarm"]
pub struct RaisedAlarm(#[expect(dead_code, reason = "the list has only weak references")] Arc<Alarm>);

/// The program's alarms on one node.
#[derive(Debug, Default)]
pub struct Alarms(Mutex<Vec<Weak<Alarm>>>);

impl Alarms {
    /// Raises an alarm.
    pub fn raise(&self, alarm: Alarm) -> RaisedAlarm {
        let (alarm, mut raised) = (Arc::new(alarm), self.0.lock());
        raised.retain(|alarm| alarm.strong_count() > 0);
        raised.push(Arc::downgrade(&alarm));
        RaisedAlarm(alarm)
    }

    /// The newest alarm for each name and subject.
    #[must_use]
    pub fn list(&self) -> Vec<Alarm> {
        let mut alarms =
            Vec::from_iter(self.0.lock().iter().rev().filter_map(Weak::upgrade).map(Arc::unwrap_or_clone));
        alarms.sort_by(|one, other| (&one.name, &one.subject).cmp(&(&other.name, &other.subject)));
        alarms.dedup_by(|one, other| (&one.name, &one.subject) == (&other.name, &other.subject));
        alarms
    }
}
