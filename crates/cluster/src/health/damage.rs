//! Reports damaged replicas, and explains how to continue if they cannot be replaced.
//!
//! A node with a damaged replica finds out which others are intact, and sends that report to all members every second.
//! Each node can therefore explain why a group is unavailable.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use mnemon_api::{Alarm, Severity};
use mnemon_control::FormatLevel;
use mnemon_disc::volume;
use mnemon_replica::{Member, RaftReplica};
use mnemon_store::GroupId;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::Health;
use super::conditions::table_list;
use crate::network::wire::{DamageReport, Holding, Request};

pub(crate) const REPORT_EVERY: Duration = Duration::from_secs(1);
/// How long a report is valid.
const REPORT_FOR: Duration = Duration::from_secs(8);
/// How long the intact replicas have to elect a leader, or to continue alone.
const LEADER_WITHIN: Duration = Duration::from_secs(8);

impl DamageReport {
    /// The report of a replica whose group has had no leader for this long.
    pub(crate) fn new(
        (group, cause): (GroupId, String),
        intact: Vec<String>,
        absent: Vec<String>,
        leaderless: Option<Duration>,
    ) -> Self {
        let may_elect = !intact.is_empty() || !absent.is_empty();
        let is_blocked = leaderless.is_some_and(|time| !may_elect || time >= LEADER_WITHIN);
        Self { group, cause, intact, absent, is_blocked }
    }

    fn command(&self) -> Option<String> {
        self.intact
            .first()
            .filter(|_| self.is_blocked)
            .map(|node| format!("mnemon ctl recover --keep {node}"))
    }

    /// How to continue if the group is blocked.
    pub(crate) fn advice(&self) -> String {
        let start = match &self.absent[..] {
            [] => String::new(),
            absent => format!("start or reconnect {}. If that is impossible: ", absent.join(", ")),
        };
        match self.intact.first().zip(self.command()) {
            Some((node, command)) => format!(
                "{start}the replica on {} is intact, but may lack the latest writes; to continue from it, run \
                 `{command}` on {node}",
                self.intact.join(", ")
            ),
            None => format!(
                "{start}no running node has an intact replica; stop a damaged node and salvage its rows with \
                 `mnemon repair DIRECTORY --last-replica {}`",
                self.group
            ),
        }
    }
}

/// The damaged replicas of all nodes, as far as this node knows.
#[derive(Default)]
pub(crate) struct DamageReports {
    /// By group and node name, each with the time of its arrival.
    reports: Mutex<BTreeMap<(GroupId, String), (DamageReport, Instant)>>,
    /// For each replica that this node has replaced: its group, the damage, and its old files.
    replaced: Mutex<Vec<(GroupId, String, KeptFiles)>>,
}

/// Where the files of a replaced replica are.
pub(crate) enum KeptFiles {
    Directory(PathBuf),
    /// One of the files whose names start with `old-`.
    Renamed(PathBuf),
}

impl KeptFiles {
    fn exist(&self) -> bool {
        match self {
            Self::Directory(path) => volume::current().exists(path),
            Self::Renamed(file) => volume::current().read(file).is_ok(),
        }
    }

    fn pattern(&self) -> PathBuf {
        match self {
            Self::Directory(path) => path.clone(),
            Self::Renamed(file) => file.with_file_name("old-*"),
        }
    }
}

impl DamageReports {
    pub(crate) fn record(&self, node: &str, report: DamageReport) {
        let (mut reports, key) = (self.reports.lock(), (report.group, node.to_owned()));
        reports.retain(|_, (_, at)| at.elapsed() < REPORT_FOR);
        if report.is_blocked && reports.get(&key).is_none_or(|(known, _)| *known != report) {
            tracing::error!(
                group = report.group.0,
                node,
                cause = report.cause,
                advice = report.advice(),
                "a replica is damaged, and its group has no quorum without it"
            );
        }
        reports.insert(key, (report, Instant::now()));
    }

    /// Records that this node's replica is being copied again, so its group has a leader.
    pub(crate) fn record_replacement(&self, (group, cause): (GroupId, String), kept: Option<KeptFiles>) {
        self.reports.lock().retain(|(damaged, _), _| *damaged != group);
        self.replaced.lock().extend(kept.map(|kept| (group, cause, kept)));
    }

    /// The valid reports, each with its node.
    pub(crate) fn all(&self) -> Vec<(String, DamageReport)> {
        let reports = self.reports.lock();
        let valid = reports.iter().filter(|(_, (_, at))| at.elapsed() < REPORT_FOR);
        valid.map(|((_, node), (report, _))| (node.clone(), report.clone())).collect()
    }

    pub(crate) fn has(&self, group: GroupId, node: &str) -> bool {
        self.all().iter().any(|(known, report)| report.group == group && known == node)
    }

    /// Names the damaged files of a blocked group, and says how to continue.
    pub(crate) fn describe(&self, group: GroupId) -> Option<String> {
        let mut reports = self.all();
        reports.retain(|(_, report)| report.group == group);
        let advice = reports.iter().find(|(_, report)| report.is_blocked)?.1.advice();
        let causes = reports.iter().map(|(node, of)| format!("{node} ({})", of.cause));
        // The advice comes first, because long errors are truncated.
        Some(format!("too few replicas are intact; {advice}. Damaged: {}", Vec::from_iter(causes).join("; ")))
    }

    /// The description of each group that stays unavailable until an operator acts.
    pub(crate) fn blocked_groups(&self) -> BTreeMap<GroupId, String> {
        let blocked =
            self.all().into_iter().filter(|(_, report)| report.is_blocked && report.absent.is_empty());
        blocked.filter_map(|(_, report)| Some((report.group, self.describe(report.group)?))).collect()
    }
}

impl Health {
    /// Reports this node's damaged replicas of data groups, until the node stops.
    pub(crate) async fn report_damage(self, main: Arc<RaftReplica>) {
        let (mut leaderless_since, mut sent) = (BTreeMap::new(), BTreeMap::<GroupId, DamageReport>::new());
        loop {
            mnemon_platform::next_round(REPORT_EVERY).await;
            let damaged = self.copies.failed.damaged();
            leaderless_since.retain(|group, _| damaged.contains_key(group));
            for report in
                std::mem::take(&mut sent).into_values().filter(|of| !damaged.contains_key(&of.group))
            {
                self.announce_damage(&main, DamageReport { is_blocked: false, ..report }).await;
            }
            for (group, cause) in damaged {
                let members = main.status().borrow().members.clone();
                let holdings = self.controller.survey(group, &members).await;
                if holdings.iter().flatten().filter_map(Holding::log).any(|log| log.has_leader) {
                    leaderless_since.remove(&group);
                } else {
                    leaderless_since.entry(group).or_insert_with(Instant::now);
                }
                let (intact, absent) = self.classify(&main, group, members.iter().zip(&holdings).collect());
                let leaderless = leaderless_since.get(&group).map(Instant::elapsed);
                let report = DamageReport::new((group, cause), intact, absent, leaderless);
                if self.copies.failed.damaged().contains_key(&group) {
                    self.peers.damage.record(self.peers.links().name(), report.clone());
                }
                sent.insert(group, report.clone());
                self.announce_damage(&main, report).await;
            }
        }
    }

    async fn announce_damage(&self, main: &RaftReplica, report: DamageReport) {
        if main.status().borrow().level >= FormatLevel::SAFE_DEFAULTS {
            self.peers.broadcast(&Request::Damaged(report), REPORT_EVERY).await;
        }
    }

    /// The nodes with an intact replica of a group, the most advanced first, and those that may have one.
    fn classify(
        &self,
        main: &RaftReplica,
        group: GroupId,
        mut holdings: Vec<(&Member, &Option<Holding>)>,
    ) -> (Vec<String>, Vec<String>) {
        let placed = main.groups().borrow().get(&group).cloned().unwrap_or_default();
        let last_entry = |holding: &Option<Holding>| Some(holding.as_ref()?.log()?.last_entry());
        holdings.retain(|(of, _)| of.node != self.peers.own().0 && !self.peers.damage.has(group, &of.name));
        holdings.sort_by_key(|(_, holding)| std::cmp::Reverse(last_entry(holding)));
        let is_assigned = |of: &Member| placed.nodes.contains(&of.node) || placed.sources.contains(&of.node);
        let intact = holdings.iter().filter(|(_, holding)| last_entry(holding).is_some());
        let absent = holdings.iter().filter(|(of, holding)| holding.is_none() && is_assigned(of));
        (intact.map(|(of, _)| of.name.clone()).collect(), absent.map(|(of, _)| of.name.clone()).collect())
    }

    /// The alarms for this node's damaged and replaced replicas. A node without the main group cannot share its alarms,
    /// so the others raise that one too.
    pub(super) fn damage_alarms(&self) -> Vec<Alarm> {
        let own = self.peers.links().name();
        let has_leader = self.copies.get(GroupId::MAIN).is_some_and(|main| main.member.leader().is_some());
        let mut reports = self.peers.damage.all();
        reports.retain(|(node, report)| {
            node == own || report.group == GroupId::MAIN && report.is_blocked && !has_leader
        });
        let mut alarms = Vec::from_iter(reports.iter().map(|(node, report)| self.damage_alarm(node, report)));
        let mut replaced = self.peers.damage.replaced.lock();
        replaced.retain(|(.., kept)| kept.exist());
        alarms.extend(replaced.iter().map(|(group, cause, kept)| Alarm {
            name: "replica_replaced".to_owned(),
            subject: format!("{own} group {group}"),
            text: format!(
                "{} was damaged ({cause}), and is replaced with a copy from the other nodes",
                self.describe_replica(own, *group)
            ),
            cure: format!(
                "Check this node's disk. Once `mnemon check quorum` succeeds, delete the damaged files: {}",
                kept.pattern().display()
            ),
            ..Alarm::default()
        }));
        alarms
    }

    fn describe_replica(&self, node: &str, group: GroupId) -> String {
        match group {
            GroupId::MAIN => format!("{node}'s replica of the main group"),
            _ => format!(
                "{node}'s replica of {}",
                table_list(&self.catalog.directory().tables_of_group(group))
            ),
        }
    }

    fn damage_alarm(&self, node: &str, report: &DamageReport) -> Alarm {
        let replica = self.describe_replica(node, report.group);
        let alarm = Alarm {
            name: "damaged_replica".to_owned(),
            subject: format!("{node} group {}", report.group),
            text: format!("{replica} is damaged: {}", report.cause),
            cure: "The node replaces the replica by itself. If this alarm persists, check its disk and restart it."
                .to_owned(),
            ..Alarm::default()
        };
        if !report.is_blocked {
            return alarm;
        }
        Alarm {
            text: format!(
                "{}. Its group has no quorum without it, so its tables are unavailable",
                alarm.text
            ),
            severity: Severity::Critical,
            cure: format!("Next step: {}.", report.advice()),
            ..alarm
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn report(intact: &[&str], absent: &[&str], leaderless_s: u64) -> DamageReport {
        let names = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect();
        let leaderless = Some(Duration::from_secs(leaderless_s));
        DamageReport::new((GroupId(1), "a.ckp".to_owned()), names(intact), names(absent), leaderless)
    }

    #[tokio::test]
    async fn a_group_is_blocked_once_no_election_and_no_absent_node_can_help() {
        let blocked = |report| {
            let reports = DamageReports::default();
            reports.record("n3", report);
            (
                reports.describe(GroupId(1)).is_some(),
                reports.blocked_groups().remove(&GroupId(1)).unwrap_or_default(),
            )
        };
        assert_eq!(blocked(report(&["n1"], &[], 1)), (false, String::new()));
        assert_eq!(blocked(report(&["n1"], &["n2"], 9)), (true, String::new()));
        assert!(blocked(report(&["n1"], &[], 9)).1.contains("`mnemon ctl recover --keep n1` on n1"));
        assert!(blocked(report(&[], &[], 0)).1.contains("`mnemon repair DIRECTORY --last-replica 1`"));
    }
}
