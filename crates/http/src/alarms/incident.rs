//! Summarises the alarms that unreachable nodes cause as one incident.

use std::collections::BTreeSet;

use super::{AlarmLog, AlarmRecord};
use crate::api::{Alarm, Incident};

const DOWN: &str = "node_down";
const SPLIT: &str = "network_split";
const UNAVAILABLE: &str = "table_unavailable";
/// The alarms that follow from a node that is down or cut off.
const EFFECTS: [&str; 5] = [UNAVAILABLE, "last_copy", "cluster", "timeouts", "replication"];

impl AlarmLog {
    /// The name of the incident that an alarm is part of: it is about an unreachable node, or is an effect that overlaps
    /// with such an alarm. The name is the same on all nodes.
    #[must_use]
    pub fn incident_of(&self, alarm: &AlarmRecord) -> Option<&'static str> {
        let is_cause = |record: &AlarmRecord| [DOWN, SPLIT].contains(&record.name.as_str());
        let end = |record: &AlarmRecord| record.cleared_ms.unwrap_or(u64::MAX);
        let explains = |cause: &AlarmRecord| {
            is_cause(cause) && cause.raised_ms <= end(alarm) && alarm.raised_ms <= end(cause)
        };
        let is_effect = EFFECTS.contains(&alarm.name.as_str())
            && self.state.lock().records.iter().any(|of| explains(&of.record));
        (is_cause(alarm) || is_effect).then_some("unreachable_nodes")
    }
}

pub(super) fn incident(alarms: &[Alarm]) -> Option<Incident> {
    let named = |name: &'static str| alarms.iter().filter(move |alarm| alarm.name == name);
    let subjects =
        |name| Vec::from_iter(BTreeSet::from_iter(named(name).flat_map(|alarm| alarm.subject.split(", "))));
    let (down, silent, tables) = (subjects(DOWN), subjects(SPLIT), subjects(UNAVAILABLE));
    let is_part = |alarm: &Alarm| [DOWN, SPLIT].iter().chain(&EFFECTS).any(|name| alarm.name == *name);
    let places = Vec::from_iter((0..alarms.len()).filter(|place| is_part(&alarms[*place])));
    if down.is_empty() && silent.is_empty() || places.len() < 2 {
        return None;
    }
    let facts = [
        (&down, format!("{} {} down", down.join(", "), if down.len() == 1 { "is" } else { "are" })),
        (&silent, format!("there is no response from {}", silent.join(", "))),
        (
            &tables,
            format!(
                "{} {} unavailable",
                tables.len(),
                if tables.len() == 1 { "table is" } else { "tables are" }
            ),
        ),
    ];
    let mut text =
        Vec::from_iter(facts.into_iter().filter(|(names, _)| !names.is_empty()).map(|(_, text)| text));
    text.extend(named("cluster").next().map(|alarm| alarm.text.clone()));
    let steps = [
        (&down, "Start each stopped node on its machine."),
        (&silent, "Check the network and the machines of the nodes that do not respond."),
        (&tables, "If nodes are permanently lost, follow the runbook (docs/how-to/runbook.md)."),
    ];
    let members = || places.iter().map(|place| &alarms[*place]);
    Some(Incident {
        severity: members().map(|alarm| alarm.severity).max()?,
        since_s: members().filter_map(|alarm| alarm.since_s).max(),
        text: text.join("; "),
        next_step: Vec::from_iter(steps.iter().filter(|(names, _)| !names.is_empty()).map(|(_, step)| *step))
            .join(" "),
        commands: Vec::from_iter(BTreeSet::from_iter(
            named(DOWN).map(|alarm| alarm.command.clone()).filter(|command| !command.is_empty()),
        )),
        tables: tables.iter().map(|table| (*table).to_owned()).collect(),
        alarms: places,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::Severity;

    fn alarm(name: &str, subject: &str) -> Alarm {
        Alarm { name: name.to_owned(), subject: subject.to_owned(), ..Alarm::default() }
    }

    #[test]
    fn an_effect_is_part_of_the_incident_only_while_a_node_is_unreachable() {
        let log = AlarmLog::default();
        let down = AlarmRecord { cleared_ms: Some(20), ..AlarmRecord::new("n1", &alarm(DOWN, "n2"), 10) };
        log.merge(vec![down.clone()]);
        let is_part =
            |name, at_ms| log.incident_of(&AlarmRecord::new("n3", &alarm(name, ""), at_ms)).is_some();
        assert_eq!(log.incident_of(&down), Some("unreachable_nodes"));
        assert_eq!(
            [is_part(UNAVAILABLE, 15), is_part(UNAVAILABLE, 25), is_part("cpu", 15)],
            [true, false, false]
        );
    }

    #[test]
    fn two_lost_nodes_and_their_tables_are_one_incident() {
        let unavailable = Alarm { severity: Severity::Critical, ..alarm(UNAVAILABLE, "orders") };
        let alarms = [alarm(DOWN, "n3"), alarm("disc_filling", ""), alarm(DOWN, "n2"), unavailable];
        let found = incident(&alarms).unwrap();
        assert_eq!(found.text, "n2, n3 are down; 1 table is unavailable");
        assert_eq!(
            (found.severity, found.alarms, found.tables),
            (Severity::Critical, vec![0, 2, 3], vec!["orders".to_owned()])
        );
        assert_eq!(incident(&alarms[..2]), None);
        assert_eq!(
            incident(&[alarm(UNAVAILABLE, "a"), alarm(UNAVAILABLE, "b")]),
            None,
            "the cause is another"
        );
    }
}
