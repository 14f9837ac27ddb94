//! Operations that move or rewrite a table, but preserve its rows.
//!
//! Whichever of them take effect, each table keeps at least two replicas on disk, or three in RAM. Replicas are
//! placed by name only on the permanent nodes, because their node could not leave.

use mnemon_http::api::ClusterTable;

use super::Attempt;
use crate::nemesis::nodes::{PERMANENT, name};
use crate::nemesis::requests::Failure;

/// The tables that move between pairs of nodes.
const ON_TWO_NODES: [&str; 2] = ["db1", "moved"];

fn describe(attempt: &Attempt<'_>, table: &str) -> Result<ClusterTable, Failure> {
    let found = attempt.nodes.endpoint(attempt.via)?.get(&format!("cluster/tables/{table}"));
    found.map_err(|cause| Failure::NotSent(cause.to_string()))
}

/// The permanent nodes that have a replica of the table, and those that do not.
fn holders(attempt: &Attempt<'_>, table: &str) -> Result<(Vec<String>, Vec<String>), Failure> {
    let sets = describe(attempt, table)?.placement;
    let holds = |node: &String| sets.iter().flat_map(|set| &set.replicas).any(|of| of.node == *node);
    Ok((0..PERMANENT).map(name).partition(holds))
}

/// Places a table on another pair of nodes.
pub(super) fn place(attempt: &Attempt<'_>) -> Result<(), Failure> {
    let table = attempt.choose(&ON_TWO_NODES);
    let current = holders(attempt, table)?.0.join(",");
    let mut pairs = ["n1,n2", "n1,n3", "n2,n3"].into_iter().cycle().skip(attempt.choice % PERMANENT);
    let pair = pairs.find(|pair| *pair != current).expect("the pairs differ");
    attempt.command(&format!("T.PLACE {table} COPIES {pair}"))
}

pub(super) fn move_copy(attempt: &Attempt<'_>) -> Result<(), Failure> {
    let table = attempt.choose(&ON_TWO_NODES);
    let (holders, others) = holders(attempt, table)?;
    let ([_, _], [to]) = (&holders[..], &others[..]) else {
        return Err(Failure::NotSent(format!("{table} is on {holders:?}")));
    };
    let from = &holders[attempt.choice / ON_TWO_NODES.len() % 2];
    attempt.command(&format!("T.COPY MOVE {table} {from} {to}"))
}

/// Adds or drops the replica of `copied` on n3. If there is nothing to do, first does the opposite.
pub(super) fn set_third_copy(attempt: &Attempt<'_>, is_wanted: bool) -> Result<(), Failure> {
    let set = |exists| attempt.command(if exists { "T.COPY ADD copied n3" } else { "T.COPY DROP copied n3" });
    if holders(attempt, "copied")?.1.is_empty() == is_wanted {
        set(!is_wanted)?;
    }
    set(is_wanted)
}

/// Merges the partitions of a table, and partitions it again.
pub(super) fn repartition(attempt: &Attempt<'_>) -> Result<(), Failure> {
    if describe(attempt, "partitioned")?.placement.len() > 1 {
        attempt.command("T.PLACE partitioned COPIES all")?;
    }
    attempt.command(&format!("T.PLACE partitioned PARTITIONS {} COPIES 2", attempt.choose(&[2, 3])))
}

pub(super) fn change_storage(attempt: &Attempt<'_>) -> Result<(), Failure> {
    let storage = if describe(attempt, "everywhere")?.table.storage == "ram" { "disc" } else { "ram" };
    attempt.command(&format!("T.STORAGE everywhere {storage}"))
}

/// Rewrites all records with a new attribute.
pub(super) fn transform(attempt: &Attempt<'_>) -> Result<(), Failure> {
    let table = attempt.choose(&["everywhere", "in_ram", "moved", "copied"]);
    let earlier = describe(attempt, table)?.table.attributes.into_iter().nth(2);
    let dropping = earlier.map(|attribute| format!(" DROP {}", attribute.name)).unwrap_or_default();
    let command = format!("T.TRANSFORM {table} ATTRS key,val,added{}", attempt.number);
    match attempt.command(&format!("{command}{dropping}")) {
        // The release in the upgrade test has no `DROP`, and discards the attribute without it.
        Err(cause) if cause.has_code("ERR") && !dropping.is_empty() => attempt.command(&command),
        result => result,
    }
}
