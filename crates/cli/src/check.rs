//! `mnemon check`: health checks that print a summary and set the exit status.

use std::process::ExitCode;

use clap::{Args, Subcommand};
use mnemon_http::api::{
    Alarm, Alarms, ClusterReport, Group, Node, NodeReport, Nodes, Placement, RollingRestart, Severity,
    tolerates_a_failure,
};

use crate::error::CliError;
use crate::operator::Target;
use crate::output::{print, printable};

/// The options of `check`.
#[derive(Debug, Args)]
pub(crate) struct Check {
    #[command(subcommand)]
    question: CheckCommand,
}

#[derive(Debug, Subcommand)]
enum CheckCommand {
    /// Checks whether the node is ready for clients. Exit status: 0 ready, 1 not ready, 2 unreachable.
    Ready(Target),
    /// Checks whether the cluster can tolerate the failure of any one node. Exit status: 0 yes, 1 no, 2 unreachable.
    Quorum(Target),
    /// Reports active alarms like a monitoring plugin. Exit status: 0 none, 1 warning, 2 critical, 3 unreachable.
    Alarms(Target),
}

/// Runs the check, prints the result and returns the exit status.
///
/// # Errors
/// `Unreachable` if the node cannot be reached; the exit status is then 2.
pub(crate) fn run(check: &Check) -> Result<ExitCode, CliError> {
    match &check.question {
        CheckCommand::Ready(target) => ready(target),
        CheckCommand::Alarms(target) => Ok(alarms(target)),
        CheckCommand::Quorum(target) => {
            let (is_safe, text) = failure_tolerance(target)?;
            print(&text);
            Ok(ExitCode::from(u8::from(!is_safe)))
        }
    }
}

/// Returns whether the cluster and its tables can tolerate the failure of any one node, with an explanation. Data that
/// is meant to be on only one node is named, but does not affect the result, because waiting would not make it safer.
fn failure_tolerance(target: &Target) -> Result<(bool, String), CliError> {
    let (Nodes { nodes, .. }, Placement { groups }) =
        (target.read("/api/v1/nodes")?, target.read("/api/v1/placement")?);
    let (single, groups): (Vec<Group>, _) = groups.into_iter().partition(|group| group.is_single_copy);
    let (is_safe, mut text) = tolerance_of(target, nodes, groups)?;
    text.extend(single.iter().map(describe_group_at_risk));
    let RollingRestart { nodes, .. } = target.read("/api/v1/rolling-restart")?;
    text.extend(nodes.iter().filter_map(|node| Some(printable(&node.loss()?) + "\n")));
    Ok((is_safe, text))
}

fn tolerance_of(target: &Target, nodes: Vec<Node>, groups: Vec<Group>) -> Result<(bool, String), CliError> {
    let (has_spare_voter, mut text) = quorum(&nodes);
    if !tolerates_a_failure(&nodes, &groups) {
        if has_spare_voter {
            text = "the cluster can tolerate a node failure, but some tables cannot:\n".to_owned();
        }
        text.extend(
            groups.iter().filter(|group| group.spare().unwrap_or(0) == 0).map(describe_group_at_risk),
        );
        return Ok((false, text));
    }
    let ClusterReport { nodes: mut unready } = target.read("/api/v1/cluster")?;
    unready.retain(|node| !node.failures.is_empty());
    let (nodes, groups) = without(&unready, nodes, groups);
    if !tolerates_a_failure(&nodes, &groups) {
        let describe = |node: &NodeReport| {
            format!("{} is not ready: {}\n", node.name, printable(&node.failures.join("; ")))
        };
        return Ok((
            false,
            format!("no node may fail:\n{}", String::from_iter(unready.iter().map(describe))),
        ));
    }
    let (_, mut text) = quorum(&nodes);
    if let Some(group) = groups.iter().min_by_key(|group| group.spare()) {
        let (tables, spare, nodes) =
            (group.tables.join(", "), group.spare().unwrap_or(0), group.nodes.join(", "));
        text +=
            &format!("the tables {tables} can tolerate the failure of {spare} of their nodes ({nodes})\n");
    }
    Ok((true, text))
}

/// Treats the `unready` nodes as down. A node with a full disk, for example, cannot confirm writes.
fn without(unready: &[NodeReport], mut nodes: Vec<Node>, mut groups: Vec<Group>) -> (Vec<Node>, Vec<Group>) {
    let is_ready = |name: &String| unready.iter().all(|node| node.name != *name);
    nodes.iter_mut().filter(|node| !is_ready(&node.name)).for_each(|node| node.state = "down".to_owned());
    for group in &mut groups {
        group.up.retain(is_ready);
        group.catching_up.retain(is_ready);
    }
    (nodes, groups)
}

/// Returns whether the cluster can tolerate the failure of any one node, with an explanation.
fn quorum(nodes: &[Node]) -> (bool, String) {
    let voters: Vec<&Node> = nodes.iter().filter(|node| node.role != "follower").collect();
    let (voting, up) = (voters.len(), voters.iter().filter(|node| node.is_working()).count());
    let need = voting / 2 + 1;
    let seen = format!("{up} of {voting} voting nodes are up, the quorum is {need}");
    let absent: Vec<&str> =
        voters.iter().filter(|node| !node.is_working()).map(|node| node.name.as_str()).collect();
    match voting {
        0 => (
            false,
            "this node is not in a cluster, or is still joining one: if it fails, its tables are unavailable until \
             it restarts\n"
                .to_owned(),
        ),
        _ if up < need => (false, format!("no quorum: {seen}; start {}\n", absent.join(", "))),
        _ if up > need => (
            true,
            format!(
                "{} may fail: {seen}\n",
                if up - need == 1 { "any one node".to_owned() } else { format!("any {} nodes", up - need) }
            ),
        ),
        _ if absent.is_empty() => {
            let more = if voting == 1 { "two more nodes" } else { "another node" };
            (false, format!("no node may fail: {seen}; add {more}\n"))
        }
        _ => (false, format!("no node may fail: {seen}; start {}\n", absent.join(", "))),
    }
}

/// Describes a group whose tables are unavailable, or would be after one more failure.
fn describe_group_at_risk(group: &Group) -> String {
    let (tables, up) = (group.tables.join(", "), group.up.join(", "));
    match group.nodes.len() {
        0 if group.learners.is_empty() => {
            format!(
                "all replicas of {tables} are lost; restore them from a backup, or drop them with T.DROP\n"
            )
        }
        _ if !group.learners.is_empty() && up.is_empty() => {
            format!("{tables} cannot be used without a disk replica: start {}\n", group.nodes.join(", "))
        }
        1 if !group.learners.is_empty() => format!(
            "{} has the only disk replica of {tables}, and the RAM replicas on {} do not take over while it is down; \
             add a disk replica with T.COPY STORAGE\n",
            group.nodes.concat(),
            group.learners.join(", ")
        ),
        _ if up.is_empty() => {
            format!("no node that stores {tables} is reachable: start {}\n", group.nodes.join(", "))
        }
        1 if group.tables.iter().all(|table| group.partitions.contains(table)) => format!(
            "{up} has the only copy of {tables}; a graceful shutdown hands over RAM partitions, but not disk partitions\n"
        ),
        1 => format!("{up} has the only copy of {tables}; add a second copy with T.COPY ADD\n"),
        count if group.spare().is_none() => {
            format!(
                "{tables} cannot be used: the quorum is {} of {count} nodes, but only {up} can be reached\n",
                group.needed
            )
        }
        _ if !group.catching_up.is_empty() => format!(
            "the replicas of {tables} on {} are not current; wait until they have caught up\n",
            group.catching_up.join(", ")
        ),
        _ => format!("{up} must not fail, because all other voting replicas of {tables} are down\n"),
    }
}

/// The states of a monitoring plugin, indexed by exit status.
const STATES: [&str; 4] = ["OK", "WARNING", "CRITICAL", "UNKNOWN"];

fn alarms(target: &Target) -> ExitCode {
    let (status, text) = match target.read::<Alarms>("/api/v1/alarms") {
        Ok(found) => summarize_alarms(&found.alarms),
        Err(cause) => (3, cause.to_string()),
    };
    print(&format!("{}: {}\n", STATES[usize::from(status)], printable(&text)));
    ExitCode::from(status)
}

/// The exit status for these alarms, and their messages, most severe first.
fn summarize_alarms(alarms: &[Alarm]) -> (u8, String) {
    let mut alarms: Vec<&Alarm> = alarms.iter().collect();
    alarms.sort_by_key(|alarm| std::cmp::Reverse(alarm.severity));
    let describe = |alarm: &&Alarm| {
        let word = alarm.acknowledged.as_ref().map(|word| format!(" (acknowledged by {})", word.user));
        let of = if alarm.subject.is_empty() { &alarm.node } else { &alarm.subject };
        let named = format!("{} {of}", alarm.name);
        format!("{}: {}{}", named.trim_end(), alarm.text, word.unwrap_or_default())
    };
    match alarms.first() {
        None => (0, "no active alarms".to_owned()),
        Some(worst) => {
            let status = if worst.severity == Severity::Critical { 2 } else { 1 };
            (status, alarms.iter().map(describe).collect::<Vec<_>>().join("; "))
        }
    }
}

fn ready(target: &Target) -> Result<ExitCode, CliError> {
    let said = target.get("/readyz?verbose")?;
    match said.status {
        200 => {
            print("ready\n");
            Ok(ExitCode::SUCCESS)
        }
        503 => {
            // Omit the word "failed", because a check also does not pass during a normal start.
            let failures: Vec<String> = said
                .text
                .lines()
                .filter_map(|line| Some(line.strip_prefix("[-]")?.replacen(" failed: ", ": ", 1)))
                .collect();
            let why = if failures.is_empty() {
                said.text.lines().next().unwrap_or_default().to_owned()
            } else {
                failures.join("; ")
            };
            print(&format!("not ready: {}\n", printable(&why)));
            Ok(ExitCode::from(1))
        }
        status => {
            let cause = format!("unexpected HTTP status {status}; is it a Mnemon node?");
            Err(CliError::Unreachable { url: target.url(), cause })
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn nodes(states: &[&str]) -> Vec<Node> {
        let node = |(number, state): (usize, &&str)| Node {
            is_stalled: *state == "stalled",
            is_heard: false,
            is_cut_inbound: false,
            name: format!("n{}", number + 1),
            id: String::new(),
            address: String::new(),
            state: state.replace("stalled", "up"),
            role: "voter".to_owned(),
            is_this: number == 0,
            start: String::new(),
        };
        states.iter().enumerate().map(node).collect()
    }

    #[test]
    fn the_worst_alarm_gives_the_status() {
        let alarm = |name: &str, severity| Alarm { name: name.to_owned(), severity, ..Alarm::default() };
        let (mild, bad) = (alarm("clock", Severity::Warning), alarm("disc", Severity::Critical));
        assert_eq!(summarize_alarms(&[]), (0, "no active alarms".to_owned()));
        assert_eq!(summarize_alarms(std::slice::from_ref(&mild)).0, 1);
        let (status, text) = summarize_alarms(&[mild, bad]);
        assert!(status == 2 && text.starts_with("disc") && text.contains("; clock"), "{text}");
    }

    #[test]
    fn tables_that_cannot_tolerate_a_failure_are_named() {
        let advice_for = |nodes: &[&str], up: &[&str]| {
            let names = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect();
            describe_group_at_risk(&Group {
                tables: names(&["carts"]),
                nodes: names(nodes),
                up: names(up),
                catching_up: Vec::new(),
                needed: nodes.len().div_ceil(2),
                ..Group::default()
            })
        };
        assert!(advice_for(&[], &[]).starts_with("all replicas of carts are lost"));
        assert!(advice_for(&["n3"], &["n3"]).starts_with("n3 has the only copy of carts"));
        assert!(advice_for(&["n2", "n3"], &["n3"]).starts_with("n3 must not fail"));
        assert!(advice_for(&["n2", "n3"], &[]).ends_with("start n2, n3\n"));
        assert!(advice_for(&["n1", "n2", "n3"], &["n2", "n3"]).starts_with("n2, n3 must not fail"));
        assert!(advice_for(&["n1", "n2", "n3"], &["n3"]).starts_with("carts cannot be used"));
    }

    #[test]
    fn ram_replicas_do_not_make_up_for_the_only_disk_replica() {
        for (up, advice) in [(&["n1"][..], "n2, n3 do not take over"), (&[], "start n1")] {
            let names = |names: &[&str]| names.iter().map(ToString::to_string).collect();
            let (tables, nodes, learners) = (names(&["t"]), names(&["n1"]), names(&["n2", "n3"]));
            let group = Group { tables, nodes, learners, up: names(up), ..Group::default() };
            assert!(describe_group_at_risk(&group).contains(advice));
        }
    }

    #[test]
    fn a_replica_that_is_catching_up_is_not_a_spare() {
        let nodes = vec!["n2".to_owned(), "n3".to_owned()];
        let group = Group {
            tables: vec!["carts".to_owned()],
            up: nodes.clone(),
            nodes,
            catching_up: vec!["n3".to_owned()],
            needed: 1,
            ..Group::default()
        };
        assert_eq!(group.spare(), Some(0));
        assert!(describe_group_at_risk(&group).starts_with("the replicas of carts on n3 are not current"));
    }

    #[test]
    fn quorum_says_what_may_fail_and_what_to_do() {
        let quorum_of = |states: &[&str]| quorum(&nodes(states));
        let (is_safe, text) = quorum_of(&["up", "up", "up"]);
        assert!(is_safe && text.starts_with("any one node may fail: 3 of 3"), "{text}");
        let (is_safe, text) = quorum_of(&["up", "up", "down"]);
        assert!(!is_safe && text.starts_with("no node may fail") && text.ends_with("start n3\n"), "{text}");
        let (is_safe, text) = quorum_of(&["up", "up"]);
        assert!(!is_safe && text.ends_with("add another node\n"), "{text}");
        let (is_safe, text) = quorum_of(&["up", "silent", "down"]);
        assert!(!is_safe && text.starts_with("no quorum") && text.ends_with("start n2, n3\n"), "{text}");
        assert!(!quorum_of(&["up", "up", "stalled"]).0);
        assert!(quorum_of(&["up", "up", "up", "up", "up"]).1.starts_with("any 2 nodes"));
        assert!(!quorum_of(&[]).0);
    }
}
