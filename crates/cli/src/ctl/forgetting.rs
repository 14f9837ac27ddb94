//! `mnemon ctl forget`: reports the data that is at risk, and removes a lost node.

use mnemon_http::api::{Group, LetGo, Nodes, Placement};
use serde::Serialize;

use super::{Options, percent_encode, show};
use crate::error::CliError;
use crate::output::note;

/// The tables and partitions that may lose data if a node is removed.
#[derive(Debug, Default, PartialEq, Serialize)]
struct AtRisk {
    /// No other node has a replica.
    lost: Vec<String>,
    /// Too few other replicas are current, so they may all lack the latest writes.
    incomplete: Vec<String>,
    /// The other replicas are in RAM, and are empty if their nodes have restarted.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    only_in_ram: Vec<String>,
    /// A move is unfinished, so the rows may be on the old nodes, the new ones or both.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    moving: Vec<String>,
}

pub(super) fn run(name: &str, dry_run: bool, Options { output, target }: &Options) -> Result<(), CliError> {
    let (Nodes { nodes, .. }, Placement { groups }) =
        (target.read("/api/v1/nodes")?, target.read("/api/v1/placement")?);
    let (member, at_risk) = (nodes.iter().find(|node| node.name == name), AtRisk::without(name, &groups));
    if dry_run {
        member.ok_or_else(|| CliError::Refused(format!("the cluster has no node {name:?}")))?;
        show(*output, &at_risk, |at_risk| at_risk.describe(name).join("\n") + "\n");
        return Ok(());
    }
    if member.is_some_and(|member| member.state != "up") {
        at_risk.describe(name).iter().for_each(|line| note(line));
    }
    let path = format!("/api/v1/nodes/{}/forget", percent_encode(name));
    let gone: LetGo = target.decode_response(&target.post(&path, b"{}")?)?;
    show(*output, &gone, |gone| format!("{} is no longer a member of the cluster\n", gone.name));
    Ok(())
}

impl AtRisk {
    fn without(name: &str, groups: &[Group]) -> Self {
        let mut at_risk = Self::default();
        for group in groups.iter().filter(|group| group.depends_on(name)) {
            if !group.sources.is_empty() {
                at_risk.moving.extend_from_slice(&group.tables);
            } else if group.holders().len() == 1 {
                at_risk.lost.extend_from_slice(&group.tables);
            } else if group.nodes.len() == 1 {
                at_risk.only_in_ram.extend_from_slice(&group.tables);
            } else {
                at_risk.incomplete.extend_from_slice(&group.tables);
            }
        }
        at_risk
    }

    fn describe(&self, name: &str) -> Vec<String> {
        let line = |text: &str, tables: &[String]| {
            (!tables.is_empty()).then(|| format!("{text}: {}", tables.join(", ")))
        };
        let lines = [
            line(&format!("only {name} has these tables, so their rows will be lost"), &self.lost),
            line(
                "these tables have too few current replicas, and may lose their latest writes",
                &self.incomplete,
            ),
            line(
                "these tables continue from a RAM replica, which may lack the latest writes; their rows are lost if \
                 all nodes with such a replica have restarted",
                &self.only_in_ram,
            ),
            line(
                &format!(
                    "these tables are moving to or from {name}, and lose any rows that their other nodes lack"
                ),
                &self.moving,
            ),
            Some(format!("writes to eventual tables that {name} has not sent to another node will be lost")),
        ];
        lines.into_iter().flatten().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_tables_without_enough_current_replicas_are_at_risk() {
        let names = |names: &str| Vec::from_iter(names.split_whitespace().map(str::to_owned));
        let group = |table, nodes, up, catching_up, needed| Group {
            tables: names(table),
            nodes: names(nodes),
            up: names(up),
            catching_up: names(catching_up),
            needed,
            ..Group::default()
        };
        let groups = [
            group("only", "n1", "", "", 1),
            group("elsewhere", "n2", "", "", 1),
            group("failed_over", "n1 n2", "n2", "", 1),
            group("excluded", "n1 n2", "n2", "n2", 1),
            group("majority", "n1 n2 n3", "n2 n3", "", 2),
            group("minority", "n1 n2 n3", "n3", "", 2),
            Group { learners: names("n2"), ..group("mixed", "n1", "", "", 1) },
            Group { sources: names("n2"), ..group("arriving", "n1", "", "", 1) },
            Group { sources: names("n1"), ..group("departing", "n2", "n2", "n2", 1) },
            Group { sources: names("n1"), ..group("departed", "n2", "n2", "", 1) },
        ];
        assert_eq!(
            AtRisk::without("n1", &groups),
            AtRisk {
                lost: names("only"),
                incomplete: names("excluded minority"),
                only_in_ram: names("mixed"),
                moving: names("arriving departing"),
            }
        );
    }
}
