//! Raises an alarm for each node whose replicas keep failing to catch up.

use std::collections::BTreeMap;

use mnemon_api::Alarm;
use mnemon_replica::{Obstacle, Placed, Shortage};
use mnemon_store::GroupId;

use super::Health;
use super::conditions::table_list;
use crate::replicas::losses::whole_tables;

/// The most causes that one alarm lists.
const MAX_CAUSES: usize = 4;

impl Health {
    /// The alarms for the followers of the groups that this node leads, and for its own replicas on a full disk.
    pub(super) fn catch_up_alarms(&self) -> Vec<Alarm> {
        let own = self.copies.names_of(&[self.peers.own().0]).concat();
        // For each node and cause, its remedy and the groups.
        let mut nodes = BTreeMap::<String, BTreeMap<String, (String, Vec<GroupId>)>>::new();
        let mut add = |node: &str, obstacle: &Obstacle, group| {
            let (cause, cure) = describe(obstacle, node, &own);
            nodes
                .entry(node.to_owned())
                .or_default()
                .entry(cause)
                .or_insert((cure, Vec::new()))
                .1
                .push(group);
        };
        for copy in self.copies.all() {
            for (number, obstacle) in copy.member.failing_catch_ups() {
                let members = copy.member.status().borrow().members.clone();
                if let Some(member) = members.iter().find(|member| member.number == number) {
                    add(&member.name, &obstacle, copy.links.group());
                }
            }
        }
        let placed = self.copies.get(GroupId::MAIN).map(|main| main.member.groups());
        for group in self.copies.failed.without_space.lock().clone() {
            let is_here = |of: &Placed| of.nodes.contains(&self.peers.own().0);
            if placed.as_ref().is_some_and(|placed| placed.borrow().get(&group).is_some_and(is_here)) {
                add(&own, &Obstacle::Shortage(Shortage::Space(None)), group);
            }
        }
        let alarm = |(node, causes): (String, BTreeMap<String, (String, Vec<GroupId>)>)| {
            let (mut texts, mut cures) = (Vec::new(), Vec::new());
            for (cause, (cure, groups)) in causes.into_iter().take(MAX_CAUSES) {
                texts.push(format!("{node} cannot catch up on {}: {cause}", self.contents_of(&groups)));
                cures.push(cure);
            }
            cures.dedup();
            let (text, cure) = (texts.join("; "), cures.join(" "));
            Alarm { name: "catch_up_failing".to_owned(), subject: node, text, cure, ..Alarm::default() }
        };
        nodes.into_iter().map(alarm).collect()
    }

    fn contents_of(&self, groups: &[GroupId]) -> String {
        let parts = groups.iter().flat_map(|group| self.catalog.directory().tables_of_group(*group));
        let mut names = Vec::from_iter(whole_tables(&self.catalog, parts));
        if groups.contains(&GroupId::MAIN) {
            names.insert(0, "the main group (the cluster's metadata and the tables on all nodes)".to_owned());
        } else if names.is_empty() {
            names.extend(groups.iter().map(|group| format!("group {group}")));
        }
        table_list(&names)
    }
}

/// The cause and its remedy.
fn describe(obstacle: &Obstacle, node: &str, leader: &str) -> (String, String) {
    let check_disc = || format!("Check the disk of {leader}.");
    match obstacle {
        Obstacle::Shortage(shortage) => describe_shortage(*shortage, node),
        Obstacle::LeaderShortage(shortage) => describe_shortage(*shortage, leader),
        Obstacle::Unreadable(cause) => {
            (format!("a file on {leader} is damaged or unreadable ({cause})"), check_disc())
        }
        Obstacle::Unwritable(cause) => (format!("{leader} cannot write to its disk ({cause})"), check_disc()),
        Obstacle::Link(cause) => (
            format!("the link from {leader} is too slow or keeps failing ({cause})"),
            format!("Check the network between {leader} and {node}."),
        ),
        Obstacle::TooSlow => (
            format!("the link from {leader}, or {node} itself, is too slow for the rate of writes"),
            format!("Check the bandwidth to {node}, and its disk and CPU, or reduce the write load."),
        ),
        Obstacle::Rejected(cause) => {
            (format!("the snapshot is rejected ({cause})"), format!("Check the logs of {leader} and {node}."))
        }
    }
}

fn describe_shortage(shortage: Shortage, node: &str) -> (String, String) {
    let (resource, missing, cure) = match shortage {
        Shortage::Space(missing) => ("disk space", missing, format!("Free or add disk space on {node}.")),
        Shortage::Memory(missing) => ("memory", missing, format!("Give {node} more memory, or delete data.")),
    };
    let amount = missing.map(|bytes| format!(" (at least {} MiB)", bytes.div_ceil(1 << 20)));
    (format!("{node} lacks {resource}{}", amount.unwrap_or_default()), cure)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shortage_names_the_node_that_has_it() {
        let cause = |obstacle| describe(&obstacle, "n3", "n1").0;
        assert_eq!(
            cause(Obstacle::Shortage(Shortage::Space(Some(5 << 20)))),
            "n3 lacks disk space (at least 5 MiB)"
        );
        assert_eq!(cause(Obstacle::LeaderShortage(Shortage::Memory(None))), "n1 lacks memory");
    }
}
