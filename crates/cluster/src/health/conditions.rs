//! Cluster alarm conditions, each with its effect on clients and its remedy.

use std::time::Duration;

use mnemon_api::{Alarm, Severity};
use mnemon_links::NodeId;
use mnemon_replica::Member;

use super::status::ClusterStatus;
use crate::eventual::EventualReplicas;
use crate::membership::State;
use crate::network::peers::Absence;

/// Grace period for a node that has not connected since this node started. It may be starting too.
const START_WITHIN: Duration = Duration::from_secs(10);
/// Maximum number of tables named in an alarm.
const MAX_NAMED_TABLES: usize = 8;

impl ClusterStatus {
    /// The currently active cluster alarms.
    pub fn alarms(&self) -> Vec<Alarm> {
        let (absent, members) = (self.peers.absent(), self.members());
        let mut alarms: Vec<Alarm> = self.split().into_iter().collect();
        let down = members.iter().filter_map(|member| Some((member, absent.get(&member.number)?)));
        let is_late = |absence: &Absence| absence.was_connected || absence.since.elapsed() >= START_WITHIN;
        let down = down.filter(|(_, absence)| absence.is_stopped() && is_late(absence));
        alarms.extend(down.map(|(member, absence)| Alarm {
            since_s: Some(absence.since.elapsed().as_secs()),
            ..self.down(member)
        }));
        alarms.extend(self.health.outages.lock().iter().cloned());
        alarms.extend(self.health.timeouts.lock().clone());
        alarms.extend(self.controller.last_copy_alarms());
        alarms.extend(self.health.stall_alarms());
        alarms.extend(self.health.lock_alarms());
        alarms.extend(self.health.catch_up_alarms());
        alarms.extend(self.health.damage_alarms());
        alarms.extend(self.controller.loss_alarms());
        if *self.state.borrow() == State::In {
            alarms.extend(self.health.missing_rows_alarm());
            alarms.extend(self.local_data_alarm());
        }
        if members.len() == 2 {
            alarms.push(Alarm {
                name: "two_nodes".to_owned(),
                text: "a cluster of two nodes cannot tolerate a failure: if either fails, replicated tables \
                     reject writes until it is back up"
                    .to_owned(),
                cure: "Add a third node. It can be a small machine.".to_owned(),
                ..Alarm::default()
            });
        }
        if let Some(by_ms) = self.controller.eventual.get().and_then(EventualReplicas::ahead_ms) {
            alarms.push(Alarm {
                name: "clock_ahead".to_owned(),
                text: format!(
                    "this node's clock is {} s ahead of the other nodes, so they reject its writes to \
                     eventual tables",
                    by_ms / 1_000
                ),
                severity: Severity::Critical,
                cure: "Correct this node's clock. The rejected writes replicate when the cluster's time \
                     reaches their timestamps. They are lost if this node restarts before then."
                    .to_owned(),
                ..Alarm::default()
            });
        }
        let all = self.catalog.directory().everything_partitioned().into_iter();
        let single = all.filter(|(_, of)| of.partition_layout.copies == 1);
        alarms.extend(one_copy(&single.map(|(name, _)| name).collect::<Vec<_>>()));
        alarms.extend(self.users_differ(&members));
        alarms
    }

    /// The alarm for reachable members whose users differ from this node's.
    fn users_differ(&self, members: &[Member]) -> Option<Alarm> {
        let digest = |node| self.controller.services.reports.users_of(node);
        let own = digest(self.peers.own())?;
        let differs =
            |node: NodeId| digest(node).is_some_and(|other| other != own) && self.peers.can_reach(node);
        let others = members.iter().filter(|member| differs(NodeId(member.node)));
        let names: Vec<&str> = others.map(|member| member.name.as_str()).collect();
        (!names.is_empty()).then(|| Alarm {
            name: "users_differ".to_owned(),
            text: format!(
                "the users, passwords or roles on {} differ from this node's, so a client's access depends \
                 on the node that it connects to",
                names.join(", ")
            ),
            cure: "Set the same password, user and role settings on all nodes. Then send SIGHUP to each \
                 changed node, or restart it."
                .to_owned(),
            ..Alarm::default()
        })
    }

    /// The alarm for the current network split, if any.
    fn split(&self) -> Option<Alarm> {
        let split = self.splits().pop().filter(|split| !split.is_over)?;
        let (severity, availability) = self.availability();
        let (nodes, refused) = (split.nodes.join(", "), split.refused_writes);
        Some(Alarm {
            name: "network_split".to_owned(),
            since_s: Some(split.lasted_ms / 1_000),
            text: format!("no response from {nodes}; {availability}; writes refused so far: {refused}"),
            subject: nodes,
            severity,
            cure: "Check the network and the machines of these nodes. No repair is needed once they \
             reconnect."
                .to_owned(),
            ..Alarm::default()
        })
    }

    fn down(&self, member: &Member) -> Alarm {
        let (severity, availability) = self.availability();
        let lost = self.without(&member.name);
        let lost = match lost.len() {
            0 => String::new(),
            _ => format!("; too few replicas are up for {}", lost.join(", ")),
        };
        let known = self.controller.services.reports.start_of(NodeId(member.node));
        let command = known.unwrap_or_else(|| {
            format!("mnemon serve --name {} --cluster {} --data DIRECTORY", member.name, member.address)
        });
        Alarm {
            name: "node_down".to_owned(),
            text: format!(
                "{} is down (not running at {}); {availability}{lost}",
                member.name, member.address
            ),
            subject: member.name.clone(),
            severity: if lost.is_empty() { severity } else { Severity::Critical },
            cure: "Start it again on its machine with its previous settings:".to_owned(),
            command,
            ..Alarm::default()
        }
    }

    /// The tables on node `name` that are unavailable because too many of their nodes are down.
    fn without(&self, name: &str) -> Vec<String> {
        let groups = self.placement().into_iter();
        let lost =
            groups.filter(|group| group.spare().is_none() && group.nodes.iter().any(|node| node == name));
        lost.flat_map(|group| group.tables).take(8).collect()
    }

    /// Describes the cluster's availability and how many more failures it can tolerate.
    fn availability(&self) -> (Severity, String) {
        let Some(member) = self.member.borrow().clone() else { return (Severity::Warning, String::new()) };
        let (voters, absent) = (member.status().borrow().voters.clone(), self.peers.absent());
        let up = voters.iter().filter(|number| !absent.contains_key(*number)).count();
        // A table placed on a subset of the nodes may tolerate fewer failures than the cluster.
        let spare = self
            .placement()
            .iter()
            .filter(|group| group.nodes.len() > 1)
            .filter_map(|group| group.spare())
            .min();
        availability(up.min(spare.map_or(up, |spare| voters.len() / 2 + 1 + spare)), voters.len())
    }
}

/// The first few of some table names.
pub(crate) fn table_list(names: &[String]) -> String {
    let more = if names.len() > MAX_NAMED_TABLES { ", …" } else { "" };
    names[..names.len().min(MAX_NAMED_TABLES)].join(", ") + more
}

/// One combined alarm for all partitioned tables with a single copy, because there may be thousands.
fn one_copy(names: &[String]) -> Option<Alarm> {
    let first = table_list(names);
    let text = match names.len() {
        0 => return None,
        1 => format!(
            "{first} has one copy of each partition: if a node fails, its keys are lost or unavailable"
        ),
        count => {
            format!(
                "{count} tables have one copy of each partition: if a node fails, its keys are lost \
                 or unavailable ({first})"
            )
        }
    };
    Some(Alarm {
        name: "one_copy".to_owned(),
        subject: "tables".to_owned(),
        text,
        cure: "If the table is a cache that can be refilled, acknowledge or clear this alarm. Otherwise \
         partition it with COPIES 2 or more."
            .to_owned(),
        ..Alarm::default()
    })
}

/// Severity and description when `up` of the `voting` nodes are up.
fn availability(up: usize, voting: usize) -> (Severity, String) {
    let need = voting / 2 + 1;
    match up.checked_sub(need) {
        None => {
            let text = format!(
                "{up} of {voting} voting nodes are up, but a quorum needs {need}: replicated tables are \
                 unavailable"
            );
            (Severity::Critical, text)
        }
        Some(0) => {
            (Severity::Warning, "the cluster is available but cannot tolerate another failure".to_owned())
        }
        Some(1) => {
            (Severity::Warning, "the cluster is available and can tolerate one more failure".to_owned())
        }
        Some(spare) => {
            (Severity::Warning, format!("the cluster is available and can tolerate {spare} more failures"))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_tables_with_one_copy_are_one_alarm() {
        let names: Vec<String> = (1..=300).map(|number| format!("t{number}")).collect();
        let alarm_text = |count| one_copy(&names[..count]).map(|alarm| alarm.text).unwrap_or_default();
        assert_eq!(one_copy(&[]), None);
        assert!(alarm_text(1).starts_with("t1 has one copy"));
        assert!(alarm_text(8).starts_with("8 tables") && alarm_text(8).ends_with("t7, t8)"));
        assert!(alarm_text(300).starts_with("300 tables") && alarm_text(300).ends_with("t7, t8, …)"));
    }

    #[test]
    fn it_is_critical_when_no_majority_is_up() {
        let availability_of = |up, voting| availability(up, voting);
        assert!(
            availability_of(2, 3).0 == Severity::Warning
                && availability_of(2, 3).1.ends_with("cannot tolerate another failure")
        );
        assert!(
            availability_of(4, 5).1.ends_with("one more failure")
                && availability_of(5, 7).1.ends_with("one more failure")
        );
        assert!(availability_of(6, 7).1.ends_with("2 more failures"));
        assert!(
            availability_of(1, 3).0 == Severity::Critical && availability_of(1, 3).1.starts_with("1 of 3")
        );
        assert_eq!(availability_of(1, 2).0, Severity::Critical);
    }
}
