//! A guide for rolling restarts: which node is next, whether restarting it is safe, and whether the previous
//! node has rejoined.
//!
//! Nodes are started externally, so no node restarts itself or another node. The guide only says which
//! command to run where. It is stateless: a node counts as restarted if it started after the rolling restart
//! began.

use axum::Extension;
use axum::body::Bytes;
use axum::extract::{Path, RawQuery, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};

use crate::access::Caller;
use crate::api::{ErrorCode, Failure, Group, Node, NodeToRestart, RestartNode, RollingRestart, Status};
use crate::backups::{bad_body, parsed};
use crate::cluster_tables::Reports;
use crate::guard::Refused;
use crate::monitored_node::MonitoredNode;
use crate::peers::{self, NodeReply};
use crate::route::{Shared, json};

/// The tolerated replication lag in entries. Some lag is normal under load.
const LAG_MAX: u64 = 10_000;
/// The maximum number of table names listed in a warning about an unsafe restart.
const LISTED_MAX: usize = 8;
/// Stands for the tables that the caller may not read.
const HIDDEN: &str = "other users' tables";

/// `GET /api/v1/rolling-restart?since=TIME`
pub(crate) async fn guide(
    State(shared): State<Shared>,
    Extension(caller): Extension<Caller>,
    RawQuery(query): RawQuery,
) -> Response {
    let query = query.unwrap_or_default();
    let since = match query.split_once('=') {
        None if query.is_empty() => Ok(None),
        Some(("since", time)) => time.parse().map(Some).map_err(drop),
        _ => Err(()),
    };
    let Ok(since_ms) = since else {
        let message =
            "since= takes the start time of the rolling restart, in milliseconds since the Unix epoch";
        return Refused { status: StatusCode::BAD_REQUEST, error: "BADQUERY", message: message.into() }
            .into_response();
    };
    json(StatusCode::OK, &plan(&shared, &caller, since_ms).await.0)
}

/// `POST /api/v1/rolling-restart/NAME`
pub(crate) async fn restart(
    State(shared): State<Shared>,
    Extension(caller): Extension<Caller>,
    Path(name): Path<String>,
    body: Bytes,
) -> Response {
    let wanted: RestartNode = match parsed(&body) {
        Ok(wanted) => wanted,
        Err(cause) => return bad_body(&cause),
    };
    let (plan, groups) = plan(&shared, &caller, None).await;
    let Some(node) = plan.nodes.iter().find(|node| node.name == name) else {
        let message = format!("there is no node {name:?}; GET /api/v1/nodes lists the nodes");
        return json(StatusCode::NOT_FOUND, &Failure::new(ErrorCode::NoNode, message));
    };
    let risks = risks(&plan.nodes, &groups, lag(&shared), &name);
    if !wanted.anyway && !risks.is_empty() {
        let message =
            format!("{}; to restart regardless, send \"anyway\": true in the request body", risks.join("; "));
        return json(StatusCode::CONFLICT, &Failure { error: "NOTSAFE".to_owned(), message });
    }
    json(StatusCode::OK, node)
}

fn lag(shared: &Shared) -> u64 {
    shared.node.load().replication_lag.unwrap_or(0)
}

/// The plan, and the groups that it considers. Tables that the caller may not read are not named.
async fn plan(shared: &Shared, caller: &Caller, since_ms: Option<u64>) -> (RollingRestart, Vec<Group>) {
    let node = &shared.node;
    let members = members(&**node);
    let names = members.iter().map(|member| member.name.clone()).collect();
    // Read the time before querying the nodes. Otherwise a slow reply could make a node appear to have
    // started after the rolling restart began.
    let now_ms = node.catalog().now_ms();
    let (answers, tables, mut groups) = tokio::join!(
        peers::ask_all(node, names, |_| "status?".to_owned()),
        Reports::gather(node, ""),
        node.probed_placement()
    );
    let rights = caller.rights(&**node);
    let shown = |table: &str| if rights.reads(table) { table.to_owned() } else { HIDDEN.to_owned() };
    for group in &mut groups {
        group.tables = group.tables.iter().map(|table| shown(table)).collect();
        group.tables.dedup();
    }
    // Without a start time, no node counts as restarted.
    let passed_ms = since_ms.map_or(0, |since_ms| now_ms.saturating_sub(since_ms));
    let mut nodes: Vec<NodeToRestart> = members
        .into_iter()
        .map(|member| {
            let asked = answers.iter().find(|asked| asked.node == member.name);
            let mut of = describe(member, asked, passed_ms);
            for (table, rows) in tables.erased_by_restart(node.catalog(), &of.name) {
                *of.erased_rows.entry(shown(&table)).or_default() += rows;
            }
            of
        })
        .collect();
    // The leader goes last, so that leadership changes only once. The queried node goes just before it, so
    // that the guide stays available as long as possible.
    nodes.sort_by_key(|of| (!of.is_restarted, of.role == "leader", of.name == node.name()));
    // A node that is down comes next, whatever stopped it, so that no second node is restarted meanwhile.
    let away = nodes.iter().find(|of| of.version.is_none());
    let next = away.or_else(|| nodes.iter().find(|of| !of.is_restarted)).map(|of| of.name.clone());
    let risks = next.as_deref().map(|next| risks(&nodes, &groups, lag(shared), next));
    (RollingRestart { now_ms, nodes, next, risks: risks.unwrap_or_default() }, groups)
}

/// The nodes of the cluster, or just this node if it is not in a cluster.
fn members(node: &dyn MonitoredNode) -> Vec<Node> {
    let members = node.nodes();
    if !members.is_empty() {
        return members;
    }
    vec![Node { name: node.name().to_owned(), state: "up".to_owned(), is_this: true, ..Node::default() }]
}

fn describe(member: Node, asked: Option<&NodeReply>, passed_ms: u64) -> NodeToRestart {
    let answer = asked.map_or_else(|| Err("it was not queried".to_owned()), |asked| asked.answer.clone());
    let status =
        answer.and_then(|text| serde_json::from_str::<Status>(&text).map_err(|cause| cause.to_string()));
    let (how, command) = command(&member.start);
    let of = NodeToRestart { name: member.name, role: member.role, how, command, ..NodeToRestart::default() };
    match status {
        Err(cause) => NodeToRestart { problem: Some(format!("it is down or unreachable: {cause}")), ..of },
        Ok(status) => NodeToRestart {
            version: Some(status.version),
            uptime_s: Some(status.uptime_s),
            is_restarted: status.uptime_ms < passed_ms,
            problem: (!status.ready).then(|| format!("it is not ready: {}", status.failures.join("; "))),
            ..of
        },
    }
}

/// The instructions and the command to restart a node that was started by `start`.
fn command(start: &str) -> (String, String) {
    let on_machine = || "On its machine:".to_owned();
    if let Some(unit) = start.strip_prefix("systemctl start ") {
        return (on_machine(), format!("systemctl restart {unit}"));
    }
    if let Some(pod) = start.strip_prefix("kubectl describe pod ") {
        return ("Kubernetes restarts its pod:".to_owned(), format!("kubectl delete pod {pod}"));
    }
    if let Some(container) = start.strip_prefix("start its container again: ") {
        return (format!("Restart its container {container}."), String::new());
    }
    let how = "On its machine, stop it with Ctrl-C or SIGTERM, then start it with the same settings";
    if start.is_empty() { (format!("{how}."), String::new()) } else { (format!("{how}:"), start.to_owned()) }
}

/// The reasons why restarting this node now is unsafe.
fn risks(nodes: &[NodeToRestart], groups: &[Group], lag: u64, name: &str) -> Vec<String> {
    let troubled = nodes.iter().filter_map(|of| Some((&of.name, of.problem.as_ref()?)));
    let mut risks: Vec<String> = troubled.map(|(name, problem)| format!("{name}: {problem}")).collect();
    let votes = |of: &&NodeToRestart| ["leader", "voter"].contains(&of.role.as_str());
    let voting = nodes.iter().filter(votes).count();
    let left = nodes.iter().filter(votes).filter(|of| of.name != name && of.problem.is_none()).count();
    let need = voting / 2 + 1;
    if nodes.len() == 1 {
        risks.push(format!("{name} is the only node: clients cannot be served until it has restarted"));
    } else if left < need {
        risks.push(format!(
            "without {name}, {left} of {voting} voting nodes remain, but a quorum is {need}: replicated tables are unavailable until it rejoins"
        ));
    }
    let only =
        groups.iter().filter(|group| group.up.iter().any(|up| up == name) && group.spare().unwrap_or(0) == 0);
    let restarted = nodes.iter().find(|of| of.name == name);
    risks.extend(restarted.and_then(NodeToRestart::loss));
    let returns = |table: &&String| restarted.is_none_or(|of| !of.erased_rows.contains_key(*table));
    let tables: Vec<&str> =
        only.flat_map(|group| &group.tables).filter(returns).map(String::as_str).collect();
    if !tables.is_empty() {
        let more = tables.len().saturating_sub(LISTED_MAX);
        let more = if more > 0 { format!(" and {more} more") } else { String::new() };
        let named = tables[..tables.len().min(LISTED_MAX)].join(", ");
        risks.push(format!(
            "without {name}, too few copies of {named}{more} are up: these tables are unavailable until \
             it rejoins"
        ));
    }
    if lag > LAG_MAX {
        risks.push(format!("replicas are {lag} log entries behind; wait until they have caught up"));
    }
    risks
}

#[cfg(test)]
mod tests {
    use super::*;

    fn nodes(problems: &[Option<&str>]) -> Vec<NodeToRestart> {
        let node = |(number, problem): (usize, &Option<&str>)| NodeToRestart {
            name: format!("n{}", number + 1),
            role: if number == 0 { "leader" } else { "voter" }.to_owned(),
            problem: problem.map(str::to_owned),
            ..NodeToRestart::default()
        };
        problems.iter().enumerate().map(node).collect()
    }

    #[test]
    fn a_node_is_restarted_only_while_the_others_suffice() {
        let risks_of = |problems: &[Option<&str>], name| risks(&nodes(problems), &[], 0, name);
        assert!(risks_of(&[None, None, None], "n2").is_empty());
        let two = risks_of(&[None, None], "n2");
        assert!(
            two.len() == 1 && two[0].contains("1 of 2 voting nodes remain, but a quorum is 2"),
            "{two:?}"
        );
        let one_away = risks_of(&[None, None, Some("it does not run")], "n2");
        assert!(one_away.len() == 2 && one_away[0] == "n3: it does not run", "{one_away:?}");
        // Starting the node that is down does not affect the remaining nodes.
        assert_eq!(risks_of(&[None, None, Some("it does not run")], "n3").len(), 1);
        assert!(risks_of(&[None], "n1")[0].contains("only node"));
        assert_eq!(risks(&nodes(&[None; 3]), &[], LAG_MAX + 1, "n1").len(), 1);
    }

    #[test]
    fn tables_whose_only_copy_goes_are_named() {
        let names = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect::<Vec<String>>();
        let tables: Vec<String> = (0..11).map(|number| format!("t{number}")).collect();
        let group = Group {
            tables,
            nodes: names(&["n2", "n3"]),
            up: names(&["n2"]),
            catching_up: Vec::new(),
            needed: 1,
            ..Group::default()
        };
        let risks_of = |name| risks(&nodes(&[None; 3]), std::slice::from_ref(&group), 0, name);
        assert!(risks_of("n3").is_empty());
        assert!(
            risks_of("n2")[0].contains("t0, t1, t2, t3, t4, t5, t6, t7 and 3 more"),
            "{:?}",
            risks_of("n2")
        );
    }

    #[test]
    fn erased_rows_are_not_called_unavailable() {
        let (mut nodes, on_n3) = (nodes(&[None; 3]), vec!["n3".to_owned()]);
        nodes[2].erased_rows = [("carts".to_owned(), 2), ("tokens".to_owned(), 1)].into();
        let tables = vec!["carts".to_owned()];
        let groups = [Group { tables, nodes: on_n3.clone(), up: on_n3, needed: 1, ..Group::default() }];
        assert!(risks(&nodes, &groups, 0, "n2").is_empty());
        assert_eq!(
            risks(&nodes, &groups, 0, "n3"),
            ["a restart of n3 erases what only its memory holds: 2 rows of carts, 1 row of tokens"]
        );
    }

    #[test]
    fn the_restart_command_matches_how_the_node_was_started() {
        for (start, restart) in [
            ("systemctl start mnemon.service", "systemctl restart mnemon.service"),
            ("kubectl describe pod mnemon-1", "kubectl delete pod mnemon-1"),
            ("start its container again: c0ffee", ""),
            ("cd /srv && mnemon serve --name n1", "cd /srv && mnemon serve --name n1"),
            ("", ""),
        ] {
            let (how, command) = command(start);
            assert_eq!(command, restart);
            assert_eq!(how.ends_with(':'), !restart.is_empty(), "{how}");
        }
    }
}
