//! Translates a table's placement into the nodes and the storage of a group.

use std::collections::BTreeMap;

use mnemon_replica::{GroupStorage, Member, Placed, ReplicaStorage};
use mnemon_store::GroupId;
use mnemon_table::TableError;
use mnemon_table::schema::{Placement, Storage};

/// The replica count that means one replica on every node, including nodes that join later.
pub(super) const ALL_NODES: u16 = u16::MAX;

/// Chooses the nodes for a table, founder first. `placed` holds the existing groups with the same storage. If the
/// cluster has fewer nodes than copies, all are chosen, and the group grows as nodes join.
///
/// # Errors
/// `BadSchema` when the cluster lacks the requested nodes.
pub(crate) fn chosen(
    placement: &Placement,
    members: &[Member],
    placed: &BTreeMap<GroupId, Placed>,
    can_reach: impl Fn(u128) -> bool,
    own: u128,
) -> Result<(Vec<u128>, Option<u16>), TableError> {
    // A group without nodes is lost, or was never founded. It is not reused.
    let with_copies =
        |copies| placed.values().find(|placed| placed.copies == Some(copies) && !placed.nodes.is_empty());
    let names = || members.iter().map(|member| member.name.as_str()).collect::<Vec<_>>().join(", ");
    match placement {
        _ if let Some(wanted) = placement.named_nodes() => {
            let node = |name: &String| {
                let found = members.iter().find(|member| member.name == *name).map(|member| member.node);
                found.ok_or_else(|| {
                    TableError::BadSchema(format!(
                        "the cluster has no node {name:?}; its nodes are {}",
                        names()
                    ))
                })
            };
            Ok((wanted.iter().map(node).collect::<Result<_, _>>()?, None))
        }
        Placement::Count(count) => {
            // Tables with the same replica count share a group, so that a transaction on them is one log entry.
            if let Some(known) = with_copies(*count) {
                return Ok((known.nodes.clone(), Some(*count)));
            }
            let load = |node: u128| placed.values().filter(|placed| placed.nodes.contains(&node)).count();
            let mut nodes: Vec<u128> = members.iter().map(|member| member.node).collect();
            nodes.sort_by_key(|node| (*node != own, !can_reach(*node), load(*node)));
            nodes.truncate(usize::from(*count));
            Ok((nodes, Some(*count)))
        }
        Placement::All => {
            let mut nodes: Vec<u128> = members.iter().map(|member| member.node).collect();
            nodes.sort_by_key(|node| (*node != own, !can_reach(*node)));
            Ok((with_copies(ALL_NODES).map_or(nodes, |known| known.nodes.clone()), Some(ALL_NODES)))
        }
        _ => Err(TableError::BadSchema("a local table has no replica group".to_owned())),
    }
}

/// The storage of a group. `nodes` are the IDs of the nodes that `placement` names, in the same order.
pub(super) fn group_storage(placement: &Placement, nodes: &[u128], storage: Storage) -> GroupStorage {
    let Placement::Mixed(replicas) = placement else {
        return GroupStorage::Uniform(replica_storage(storage));
    };
    GroupStorage::Mixed(
        nodes.iter().zip(replicas).map(|(node, (_, of))| (*node, replica_storage(*of))).collect(),
    )
}

pub(super) fn replica_storage(storage: Storage) -> ReplicaStorage {
    match storage {
        Storage::Ram => ReplicaStorage::Ram,
        Storage::DiscOnly => ReplicaStorage::DiscOnly,
        _ => ReplicaStorage::Disc,
    }
}

#[cfg(test)]
mod tests {
    use mnemon_replica::MemberId;

    use super::*;

    #[test]
    fn tables_with_as_many_copies_are_on_the_same_nodes() {
        let member = |number: u64| Member {
            number: MemberId(number),
            node: u128::from(number) * 10,
            name: format!("n{number}"),
            address: String::new(),
        };
        let members: Vec<Member> = (1..=4).map(member).collect();
        let mut placed = BTreeMap::new();
        let choose = |placement: &str, placed: &BTreeMap<GroupId, Placed>, own| {
            chosen(&placement.parse().unwrap(), &members, placed, |node| node != 20, own)
        };
        assert_eq!(choose("2", &placed, 30), Ok((vec![30, 10], Some(2))), "this node and one that answers");
        placed.insert(
            GroupId(1),
            Placed { nodes: vec![30, 10], copies: Some(2), is_founded: true, ..Placed::default() },
        );
        assert_eq!(choose("2", &placed, 40), Ok((vec![30, 10], Some(2))));
        assert_eq!(choose("3", &placed, 10), Ok((vec![10, 40, 30], Some(3))), "those that have few first");
        assert_eq!(choose("n4,n2", &placed, 10), Ok((vec![40, 20], None)));
        assert_eq!(choose("all", &placed, 30), Ok((vec![30, 10, 40, 20], Some(ALL_NODES))));
        assert_eq!(choose("5", &placed, 10), Ok((vec![10, 40, 30, 20], Some(5))));
        let refused = |placement| choose(placement, &placed, 10).unwrap_err().to_string();
        assert!(refused("n4,n9").contains("no node \"n9\"; its nodes are n1, n2, n3, n4"));
    }

    #[test]
    fn a_group_without_nodes_is_not_reused() {
        let members =
            [Member { number: MemberId(1), node: 10, name: "n1".to_owned(), address: String::new() }];
        let placed = BTreeMap::from([(GroupId(1), Placed { copies: Some(ALL_NODES), ..Placed::default() })]);
        assert_eq!(chosen(&Placement::All, &members, &placed, |_| true, 10), Ok((vec![10], Some(ALL_NODES))));
    }
}
