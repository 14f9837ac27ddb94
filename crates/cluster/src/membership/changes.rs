//! Membership changes. Any member accepts a request and forwards it to the leader, which proposes the change.

use std::sync::atomic::Ordering;
use std::time::Duration;

use mnemon_control::FormatLevel;
use mnemon_links::{NodeId, Peer, Reachability, replace_unspecified_ip};
use mnemon_replica::{Member, MemberId, Status};
use mnemon_store::Replica as _;
use mnemon_table::Catalog;

use super::replacement::check_dispensable;
use crate::network::group_links::GroupCopy;
use crate::network::peers::Peers;
use crate::network::wire::{Reply, Request, decode, encode};
use crate::replicas::copies::Copies;
use crate::replicas::losses::record_unconfirmed_writes;

/// How long a member tries to commit a change before the caller must retry.
const QUORUM_TIMEOUT: Duration = Duration::from_secs(5);
/// Retry interval for the request to the leader.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// How long a member has to reply when a joining node requests its name.
const HOLDER_TIMEOUT: Duration = Duration::from_secs(2);

/// Admits a node to the cluster.
pub(crate) async fn admit(
    copy: &GroupCopy,
    copies: &Copies,
    catalog: &Catalog,
    (node, kept): (Member, Vec<(String, Option<u64>)>),
    from: &Peer,
) -> Reply {
    // A member repeats its request if it has not stored the reply. A starting node must answer it, because
    // the startup may be waiting for that member's replicas.
    let has_joined = copy.links.peers().has_joined.load(Ordering::SeqCst);
    if !has_joined && !is_current_member(copy, node.node).await {
        return Reply::Later("the node is still starting".to_owned());
    }
    if let Some(refusal) = refuse_while_damaged(copy) {
        return refusal;
    }
    if let Some(refused) = find_name_conflict(catalog, &node, &kept) {
        return Reply::Refused(refused);
    }
    if let Some(holder) = find_running_holder(copy, &node).await {
        return Reply::Refused(format!(
            "the name {:?} is already used by the cluster node at {}; start this node with another --name",
            node.name, holder.address
        ));
    }
    let (node, own) = (
        Member { address: replace_unspecified_ip(node.address, from.address), ..node },
        copy.member.membership(),
    );
    let predecessor = |now: &Status| replaced(copy.links.peers(), own.member, now, &node);
    let now = copy.member.status().borrow().clone();
    let decides = now.leader == Some(own.member) && joined(copy, &now, &node).is_none();
    let checked = predecessor(&now).ok().flatten().filter(|_| decides);
    if checked.is_some()
        && let Err(advice) = check_dispensable(copy, copies, catalog, &node.name).await
    {
        return Reply::Later(advice);
    }
    if checked.is_some()
        && let Err(cause) = record_unconfirmed_writes(&copy.member, catalog).await
    {
        return Reply::Later(cause);
    }
    let propose = |now: &Status| {
        let replaces = predecessor(now)?;
        if replaces.is_some() && replaces != checked {
            return Err(Reply::Later("the cluster has changed during the request".to_owned()));
        }
        copy.member.add_member(node.clone(), replaces);
        Ok(())
    };
    let request = Request::Join { node: node.clone(), kept };
    with_seed(catalog, agree(copy, &request, |now| joined(copy, now, &node), propose).await)
}

/// Replies to [`Request::Renew`].
pub(crate) async fn renew(main: &GroupCopy, catalog: &Catalog, node: u128, after: MemberId) -> Reply {
    if main.member.leader().is_none() {
        return Reply::Later("the cluster has no leader".to_owned());
    }
    if let Err(cause) = main.member.read().await {
        return Reply::Later(cause.to_string());
    }
    if main.member.status().borrow().level < FormatLevel::SAFE_DEFAULTS {
        return Reply::Refused("the cluster's format level is too low".to_owned());
    }
    let find = |now: &Status| now.members.iter().find(|member| member.node == node).cloned();
    let done = |now: &Status| match find(now) {
        Some(member) => joined(main, now, &member).filter(|_| member.number > after),
        None => Some(Reply::Gone),
    };
    let propose = |now: &Status| {
        find(now).into_iter().for_each(|member| main.member.add_member(member.clone(), Some(member.number)));
        Ok(())
    };
    with_seed(catalog, agree(main, &Request::Renew { node, after }, done, propose).await)
}

/// The only replica of a group cannot be copied while one of its tables is damaged.
fn refuse_while_damaged(copy: &GroupCopy) -> Option<Reply> {
    let cause = copy.member.damaged_table()?;
    Some(Reply::Later(format!(
        "a table is damaged ({cause}); restore, clear or drop it before you add a replica"
    )))
}

/// Turns an admission to the main group into one to the cluster.
fn with_seed(catalog: &Catalog, reply: Reply) -> Reply {
    match reply {
        Reply::Joined { cluster, number, members } => {
            Reply::Admitted { cluster, number, members, seed: catalog.group_hash_seed() }
        }
        other => other,
    }
}

/// Whether the node is a member both before and after this replica has caught up with the leader.
async fn is_current_member(copy: &GroupCopy, node: u128) -> bool {
    let status = copy.member.status();
    let is_member = || status.borrow().members.iter().any(|member| member.node == node);
    is_member() && copy.member.read().await.is_ok() && is_member()
}

/// Admits a cluster member to a disk group.
pub(crate) async fn admit_to_group(copy: &GroupCopy, node: Member) -> Reply {
    // An outdated list of members could return the ID of a replica that the node has since deleted.
    if let Err(cause) = copy.member.read().await {
        return Reply::Later(cause.to_string());
    }
    if let Some(refusal) = refuse_while_damaged(copy) {
        return refusal;
    }
    // A voter has stored its admission, so it asks again only if it has lost its directory, and with it its vote.
    let now = copy.member.status().borrow().clone();
    if let Some(voter) =
        now.members.iter().find(|known| known.node == node.node && now.voters.contains(&known.number))
    {
        match remove(copy, voter.number).await {
            Reply::Gone => return Reply::Later("the node's earlier member was removed".to_owned()),
            refusal => return refusal,
        }
    }
    let propose = |_: &Status| {
        copy.member.add_member(node.clone(), None);
        Ok(())
    };
    let request = Request::JoinGroup { group: copy.links.group(), node: node.clone() };
    agree(copy, &request, |now| joined(copy, now, &node), propose).await
}

/// The reply for a node that has been admitted, or `None` if it is not a member yet.
fn joined(copy: &GroupCopy, now: &Status, node: &Member) -> Option<Reply> {
    let known = now.members.iter().find(|known| known.node == node.node)?;
    let cluster = copy.member.membership().cluster;
    Some(Reply::Joined { cluster, number: known.number, members: now.members.clone() })
}

/// Removes a member. It is safe to stop that member once the reply is `Gone`.
pub(crate) async fn remove(copy: &GroupCopy, number: MemberId) -> Reply {
    let gone = |now: &Status| now.was_removed(number).then_some(Reply::Gone);
    let propose = |_: &Status| {
        copy.member.remove_member(number);
        Ok(())
    };
    let request = Request::Remove { group: copy.links.group(), number };
    let reply = agree(copy, &request, gone, propose).await;
    if !matches!(reply, Reply::Gone) {
        return reply;
    }
    // The removed member's vote may be needed until a quorum has applied the removal.
    match copy.member.confirm_members().await {
        Ok(()) => Reply::Gone,
        Err(cause) => Reply::Later(cause.to_string()),
    }
}

/// Removes the member on a node, which may be unable to read its own member ID.
pub(crate) async fn remove_node(copy: &GroupCopy, node: NodeId) -> Reply {
    if copy.member.leader().is_none() {
        return Reply::Later("the group has no leader".to_owned());
    }
    // An outdated list of members could lack the node.
    if let Err(cause) = copy.member.read().await {
        return Reply::Later(cause.to_string());
    }
    let members = copy.member.status().borrow().members.clone();
    // The ID 0 counts as removed, so a repeated request still waits until a quorum has applied the removal.
    let number =
        members.iter().find(|member| member.node == node.0).map_or(MemberId::NONE, |member| member.number);
    remove(copy, number).await
}

/// Proposes a change, or forwards it to the leader, until `done` returns a reply.
async fn agree(
    copy: &GroupCopy,
    request: &Request,
    done: impl Fn(&Status) -> Option<Reply>,
    propose: impl Fn(&Status) -> Result<(), Reply>,
) -> Reply {
    let mut status = copy.member.status();
    let own = copy.member.membership().member;
    let until = tokio::time::Instant::now() + QUORUM_TIMEOUT;
    while tokio::time::Instant::now() < until {
        let now = status.borrow_and_update().clone();
        if let Some(done) = done(&now) {
            return done;
        }
        match now.leader {
            Some(leader) if leader == own => {
                if let Err(refused) = propose(&now) {
                    return refused;
                }
            }
            Some(leader) => {
                if let Some(leader) = copy.links.numbers().node_of(leader)
                    && let Ok(reply) =
                        copy.links.peers().links().call(leader, encode(request), QUORUM_TIMEOUT).await
                    && let Some(reply) = decode(&reply)
                    // The leader's node has restarted. Relaying `NoCopy` would imply that this node has no
                    // replica.
                    && !matches!(reply, Reply::NoCopy)
                {
                    return reply;
                }
            }
            None => {}
        }
        // The next iteration rechecks the status whether or not it changed.
        let _ = tokio::time::timeout(POLL_INTERVAL, status.changed()).await;
    }
    Reply::Later(
        "timed out adding or removing a node; check that a majority of the nodes is running".to_owned(),
    )
}

/// The reason to reject a joining node whose local data would be shadowed by the cluster's tables.
fn find_name_conflict(catalog: &Catalog, node: &Member, kept: &[(String, Option<u64>)]) -> Option<String> {
    let shared = catalog.directory().shared_names();
    let find_name_conflict: Vec<String> = kept
        .iter()
        .filter(|(name, _)| shared.contains(name))
        .map(|(name, keys)| match keys {
            None => format!("table {name}"),
            Some(1) => format!("1 key in {name}"),
            Some(keys) => format!("{keys} keys in {name}"),
        })
        .collect();
    (!find_name_conflict.is_empty()).then(|| {
        format!(
            "node {} has local data that conflicts with the cluster's tables: {}. Start it without \
             --cluster, export the data you need (mnemon ctl export), drop or clear those tables, and join \
             again; or join with an empty data directory",
            node.name,
            find_name_conflict.join(", ")
        )
    })
}

/// On the leader, the running member that has a joining node's name. The member must reply to a request,
/// because a refusal stops the joining node, and a node that has just failed still appears to be reachable.
async fn find_running_holder(copy: &GroupCopy, node: &Member) -> Option<Member> {
    let now = copy.member.status().borrow().clone();
    let (peers, own) = (copy.links.peers(), copy.member.membership().member);
    if now.leader != Some(own) {
        return None;
    }
    let holder = now.members.iter().find(|known| known.name == node.name && known.node != node.node)?.clone();
    let is_running = holder.number == own
        || (peers.is_connected(holder.number)
            && peers.links().call(NodeId(holder.node), encode(&Request::Meet), HOLDER_TIMEOUT).await.is_ok());
    is_running.then_some(holder)
}

/// The unreachable member, if any, that a new node with the same name replaces. The new node must retry
/// while that member appears to be reachable, and until an attempt to reconnect to it has failed.
fn replaced(peers: &Peers, own: MemberId, now: &Status, node: &Member) -> Result<Option<MemberId>, Reply> {
    let is_reconnecting = |holder: &Member| {
        peers.links().reachability_of(NodeId(holder.node)) == Some(Reachability::Connecting)
    };
    match now.members.iter().find(|known| known.name == node.name) {
        Some(holder)
            if holder.number == own || is_reconnecting(holder) || peers.is_connected(holder.number) =>
        {
            Err(Reply::Later(format!(
                "the name {:?} belongs to the cluster node at {}, which may still be running",
                node.name, holder.address
            )))
        }
        other => Ok(other.map(|holder| holder.number)),
    }
}

#[cfg(test)]
mod tests {
    use mnemon_links::{Links, LinksConfig};

    use super::*;

    #[tokio::test]
    async fn a_member_is_not_replaced_while_its_link_is_connecting() {
        let listen = ([127, 0, 0, 1], 0).into();
        let config = LinksConfig { listen, node: NodeId(1), name: "n1".to_owned(), secret: None };
        let peers = Peers::new(Links::bind(config).await.unwrap(), NodeId(1), None);
        let address = peers.links().local_addr().to_string();
        let holder = Member { number: MemberId(2), node: 2, name: "n2".to_owned(), address };
        let (mut now, new) =
            (Status::default(), Member { number: MemberId::NONE, node: 3, ..holder.clone() });
        peers.members.meet(MemberId(2), NodeId(2));
        // The link's task does not run, because the test never yields again.
        peers.links().know(NodeId(2), &holder.address);
        now.members.push(holder);
        assert!(matches!(replaced(&peers, MemberId(1), &now, &new), Err(Reply::Later(_))));

        peers.links().forget(NodeId(2));
        assert!(matches!(replaced(&peers, MemberId(1), &now, &new), Ok(Some(MemberId(2)))));
    }
}
