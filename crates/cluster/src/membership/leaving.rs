//! Member removal: leaving the cluster, forgetting a lost node, and detecting this node's own removal.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use mnemon_api::{ErrorCode, Failure, Leave};
use mnemon_links::NodeId;
use mnemon_replica::{Member, MemberId, Placed, RaftReplica, Status};
use mnemon_store::{GroupId, SchemaJob, StoreError};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use super::{State, announce, changes};
use crate::eventual::{EventualReplicas, NotReady, hand_over_after_removal};
use crate::health::status::ClusterStatus;
use crate::network::node_state::{Goal, Phase, Reason};
use crate::network::peers::Peers;
use crate::network::state_exchange::Hold;
use crate::network::wire::{Reply, Request, decode, encode};
use crate::replicas::failover::hand_over;
use crate::replicas::groups::GroupController;
use crate::replicas::losses::record_unconfirmed_writes;

/// Timeout for committing the removal.
const LEAVE_WITHIN: Duration = Duration::from_secs(8);
/// How long to wait for this node's tables to move before asking the operator to retry.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(1);
/// A leave without a job is abandoned if its caller starts no further round in this time.
const NEXT_ROUND_WITHIN: Duration = Duration::from_secs(30);
const REPLY_TIMEOUT: Duration = Duration::from_secs(2);
pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// How long the main group must be leaderless before a node asks whether it is still a member.
const SILENCE_MS: u64 = 3_000;
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

pub(crate) fn refused(error: &str, message: impl Into<String>) -> Failure {
    Failure { error: error.to_owned(), message: message.into() }
}

fn joining() -> Failure {
    refused("JOINING", "this node is still joining its cluster; retry when it is ready")
}

/// The failure of a removal that may have been proposed.
pub(super) fn unconfirmed_removal(node: &str, cause: &str) -> Failure {
    let message = format!(
        "the removal of {node} is not confirmed; it may still take effect, and is safe to retry: {cause}"
    );
    Failure::new(ErrorCode::OutcomeUnknown, message)
}

/// The failure of a proposal to the main group.
pub(super) fn not_committed(cause: &StoreError) -> Failure {
    let is_unknown = matches!(cause, StoreError::OutcomeUnknown(_));
    Failure::new(if is_unknown { ErrorCode::OutcomeUnknown } else { ErrorCode::NoQuorum }, cause.to_string())
}

fn partitions_moving(count: usize) -> Failure {
    Failure::new(
        ErrorCode::Moving,
        format!("{count} partitions are still moving to other nodes; retry shortly"),
    )
}

fn not_ready(cause: NotReady) -> Failure {
    match cause {
        NotReady::Partitions(count) => partitions_moving(count),
        NotReady::Loading(nodes) => Failure::new(
            ErrorCode::Moving,
            format!("eventual tables are still loading on {}; retry shortly", nodes.join(", ")),
        ),
        NotReady::Unrecorded(cause) => refused(
            "ERR",
            format!(
                "this node is still a member, because it cannot record the request to leave on disk: {cause}"
            ),
        ),
        NotReady::Unconfirmed(nodes) => {
            let message = format!(
                "this node cannot leave yet and is still a member: its writes to eventual tables are not \
                 confirmed by {}. Check that those nodes are up, then retry",
                nodes.join(", ")
            );
            refused("NOQUORUM", message)
        }
    }
}

fn check_not_last(now: &Status, own: MemberId) -> Result<(), Failure> {
    if now.members.iter().any(|member| member.number != own) {
        return Ok(());
    }
    let hint = "this is the last node of its cluster, and has the only copies of the cluster's tables; stop it instead";
    Err(refused("LASTNODE", hint))
}

/// Refuses to leave if the remaining voters would lack a quorum. They could not even forget the nodes
/// that are down.
fn check_quorum_without(main: &RaftReplica, absent: &BTreeSet<MemberId>) -> Result<(), Failure> {
    let (own, now) = (main.membership().member, main.status().borrow().clone());
    let staying = || now.members.iter().filter(|of| of.number != own && now.voters.contains(&of.number));
    let down: Vec<&str> =
        staying().filter(|of| absent.contains(&of.number)).map(|of| of.name.as_str()).collect();
    if down.is_empty() || 2 * down.len() < staying().count() {
        return Ok(());
    }
    let message = format!(
        "this node cannot leave yet and is still a member: the remaining nodes would have no quorum. \
         First start {}, or remove permanently lost nodes with `mnemon ctl forget`",
        down.join(", ")
    );
    Err(refused("NOQUORUM", message))
}

impl ClusterStatus {
    pub(crate) fn present(&self) -> Result<Arc<RaftReplica>, Failure> {
        let member = self.member.borrow().clone();
        member.ok_or_else(joining)
    }

    pub(super) fn check_may_leave(&self, main: &RaftReplica) -> Result<(), Failure> {
        check_not_last(&main.status().borrow(), main.membership().member)?;
        // A node may have connected since the last check of reachability.
        let absent = self.peers.absent().into_keys().filter(|member| !self.peers.is_connected(*member));
        check_quorum_without(main, &absent.collect())?;
        self.check_no_named_copy(main)
    }

    /// Runs one round of a leave that lapses unless the caller repeats it. `leave_job.rs` needs no caller.
    pub async fn leave(&self, request: Leave) -> Result<(), Failure> {
        let round = async {
            self.check_may_leave(&*self.present()?)?;
            self.check_no_local_rows(request)?;
            self.plain_leave_round().await
        };
        let Err(failure) = round.await else { return Ok(()) };
        // After a refusal, the balancer must not go on taking this node's partitions.
        let is_refused = !matches!(failure.code(), Some(ErrorCode::Moving | ErrorCode::OutcomeUnknown));
        if is_refused && self.controller.plain_leave.send_replace(None).is_some() {
            self.peers.announce_state().await;
        }
        Err(failure)
    }

    /// Runs a round without a job. If it fails, the node keeps draining for [`NEXT_ROUND_WITHIN`].
    pub(super) async fn plain_leave_round(&self) -> Result<(), Failure> {
        self.check_may_leave(&*self.present()?)?;
        let between_rounds = self.peers.states.hold(Reason::Phase(Phase::Draining(Goal::Leave)));
        self.controller.plain_leave.send_replace(Some(between_rounds));
        self.leave_round(&SchemaJob::default(), Box::pin(async { Ok(()) })).await
    }

    /// Moves this node's tables, pauses and hands over its writes to eventual tables, awaits `decide`, and has the
    /// node removed. Fails with `MOVING` if that needs more time. If this fails or is dropped, writes continue.
    pub(super) async fn leave_round(
        &self,
        progress: &SchemaJob,
        decide: BoxFuture<'_, Result<(), StoreError>>,
    ) -> Result<(), Failure> {
        let member = self.present()?;
        let own = member.membership().member;
        self.check_may_leave(&member)?;
        // A table is either reserved before this point, and `move_replicas_away` waits for it, or it is refused.
        let _draining = self.peers.enter(Phase::Draining(Goal::Leave)).await;
        self.move_partitions_away(progress).await.map_err(|moving| self.clock_refusal().unwrap_or(moving))?;
        progress.enter("moving replicas", 0);
        self.move_replicas_away(&member).await?;
        // A table may have been placed here in the meantime.
        self.check_no_named_copy(&member)?;
        progress.enter("handing over", 0);
        let until = Instant::now() + LEAVE_WITHIN;
        let replicas = self.controller.eventual.get().ok_or_else(joining)?;
        let handed_over = self.controller.hand_over_eventual(replicas).await;
        let handed_over =
            handed_over.map_err(|cause| self.clock_refusal().unwrap_or_else(|| not_ready(cause)))?;
        let (mut last, mut decide) = ("no other node can be reached".to_owned(), Some(decide));
        let mut disconnecting = None;
        while Instant::now() < until {
            let now = member.status().borrow().clone();
            check_not_last(&now, own)?;
            if let Some(main) = self.copies.get(GroupId::MAIN) {
                hand_over(&main).await;
            }
            // A voter may have died since the first check, or too recently for that check to notice.
            if let Some(decide) = decide.take() {
                check_quorum_without(&member, &self.unresponsive_voters(&now, own).await)?;
                decide.await.map_err(|cause| not_committed(&cause))?;
                // The removal closes this node's connections.
                disconnecting = Some(self.peers.enter(Phase::Disconnecting(Goal::Leave)).await);
            }
            debug_assert!(replicas.may_request_removal(), "eventual writes could be lost with this node");
            match ask_any(&self.peers, &now, own, &Request::Remove { group: GroupId::MAIN, number: own })
                .await
            {
                Some(Reply::Gone) => {
                    handed_over.finish();
                    disconnecting.into_iter().for_each(Hold::keep);
                    announce(&self.state_sender, State::Left);
                    return Ok(());
                }
                Some(Reply::Refused(cause) | Reply::Later(cause)) => last = cause,
                _ => {}
            }
            sleep(POLL_INTERVAL).await;
        }
        Err(unconfirmed_removal("this node", &last))
    }

    /// The failure of a leave while the other nodes reject this node's timestamps. It is not retried, because the
    /// node cannot hand over its eventual tables or partitions until that time is reached.
    fn clock_refusal(&self) -> Option<Failure> {
        let message = format!(
            "this node cannot leave and is still a member: the other nodes reject its writes to eventual tables, \
             which are {} s in the future. Correct its clock and retry after that time, or restart it to discard \
             those writes",
            self.controller.eventual.get()?.ahead_ms()? / 1_000
        );
        Some(refused("ERR", message))
    }

    /// The member IDs of the other voters that do not reply to a request now.
    async fn unresponsive_voters(&self, now: &Status, own: MemberId) -> BTreeSet<MemberId> {
        let ask = |voter: &Member| {
            let (links, node, number) = (self.peers.links().clone(), NodeId(voter.node), voter.number);
            async move { links.call(node, encode(&Request::Meet), REPLY_TIMEOUT).await.is_err().then_some(number) }
        };
        let voters = now.members.iter().filter(|of| of.number != own && now.voters.contains(&of.number));
        voters.map(ask).collect::<JoinSet<_>>().join_all().await.into_iter().flatten().collect()
    }

    /// Refuses to leave if a table is placed on this node by name, because only the user can choose a replacement.
    fn check_no_named_copy(&self, main: &RaftReplica) -> Result<(), Failure> {
        let (own, directory) = (self.peers.own().0, self.catalog.directory());
        let mut named = main.groups().borrow().clone();
        named.retain(|_, of| of.copies.is_none() && (of.nodes.contains(&own) || of.withdrawn.contains(&own)));
        let tables_of = |selects: &dyn Fn(&Placed) -> bool| {
            let groups = named.iter().filter(|(_, placed)| selects(placed));
            let tables = groups.flat_map(|(group, _)| directory.tables_of_group(*group));
            Vec::from_iter(tables.filter(|table| !directory.is_partition(table))).join(", ")
        };
        let (last, all) = (tables_of(&|placed| placed.relies_on(own)), tables_of(&|_| true));
        let (code, cause) = match (last.is_empty(), all.is_empty()) {
            (false, _) => ("LASTCOPY", format!("only this node has {last}, or has it on disk")),
            (_, false) => {
                ("NAMEDCOPY", format!("the placement of {all} names this node, and would lose a copy"))
            }
            _ => return Ok(()),
        };
        let message = format!(
            "cannot leave the cluster, because {cause}; first place each table on other nodes with T.PLACE or T.COPY \
             (in Rust, `Node::place_table`)"
        );
        Err(refused(code, message))
    }

    /// Moves this node's replicas to the remaining nodes. Also waits for tables that are still being filled. In
    /// particular, a new partition can move only after its table has opened.
    async fn move_replicas_away(&self, main: &RaftReplica) -> Result<(), Failure> {
        let own = self.peers.own().0;
        if main.groups().borrow().clone().values().any(|placed| placed.nodes.contains(&own)) {
            main.vacate_node(own).await.map_err(|cause| not_committed(&cause))?;
        }
        let until = Instant::now() + DRAIN_TIMEOUT;
        loop {
            let placed = main.groups().borrow().clone();
            let is_awaited = |group: GroupId| {
                placed.get(&group).is_some_and(|placed| {
                    placed.relies_on(own) || !placed.nodes.is_empty() && self.copies.has_directory(group)
                })
            };
            let mut claims =
                self.catalog.directory().group_claims().map_err(|cause| refused("ERR", cause.to_string()))?;
            claims.retain(|(group, _)| is_awaited(*group));
            let tables: Vec<String> = claims.into_iter().map(|(_, table)| table).collect();
            if tables.is_empty() {
                return Ok(());
            }
            if Instant::now() >= until {
                let message = format!(
                    "the rows of {} are still moving to other nodes; retry shortly",
                    tables.join(", ")
                );
                return Err(Failure::new(ErrorCode::Moving, message));
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Waits for the balancer to move this node's partitions.
    async fn move_partitions_away(&self, progress: &SchemaJob) -> Result<(), Failure> {
        let left = || {
            let all = self.catalog.directory().everything_partitioned();
            all.iter()
                .flat_map(|(_, of)| of.names())
                .filter(|name| self.catalog.directory().placed_here(name).is_some())
                .count()
                + self.controller.eventual.get().map_or(0, EventualReplicas::in_transit)
        };
        let until = Instant::now() + DRAIN_TIMEOUT;
        while let count @ 1.. = left() {
            let total = progress.progress().total.max(count as u64);
            progress.enter("moving partitions", total);
            progress.advance(total - count as u64);
            if Instant::now() >= until {
                return Err(partitions_moving(count));
            }
            sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// Removes a permanently lost node from the cluster.
    pub async fn forget(&self, name: &str) -> Result<(), Failure> {
        let member = self.present()?;
        let now = member.status().borrow().clone();
        let Some(found) = now.members.iter().find(|member| member.name == name) else {
            let names: Vec<&str> = now.members.iter().map(|member| member.name.as_str()).collect();
            let message = format!("the cluster has no node {name:?}; its nodes are {}", names.join(", "));
            return Err(Failure::new(ErrorCode::NoNode, message));
        };
        if found.number == member.membership().member || self.peers.is_connected(found.number) {
            let message =
                format!("node {name:?} is running; run `mnemon ctl leave` on it to remove it cleanly");
            return Err(refused("RUNNING", message));
        }
        let Some(main) = self.copies.get(GroupId::MAIN) else {
            return Err(refused("NOQUORUM", "this node is stopping"));
        };
        record_unconfirmed_writes(&member, &self.catalog)
            .await
            .map_err(|cause| unconfirmed_removal(name, &cause))?;
        match changes::remove(&main, found.number).await {
            Reply::Gone => Ok(()),
            Reply::Refused(cause) | Reply::Later(cause) => Err(unconfirmed_removal(name, &cause)),
            _ => {
                Err(refused("ERR", "unexpected reply from another node; check that it runs the same version"))
            }
        }
    }
}

impl GroupController {
    /// Undoes a leave that has failed, or whose caller is gone. Runs until the node stops.
    pub(crate) async fn reinstate_after_leave(self, main: Arc<RaftReplica>) {
        tokio::join!(biased; self.end_abandoned_leave(), self.return_to_groups(&main));
    }

    async fn end_abandoned_leave(&self) {
        let mut rounds = self.plain_leave.subscribe();
        loop {
            if timeout(NEXT_ROUND_WITHIN, rounds.changed()).await.is_err() {
                self.plain_leave.send_replace(None);
            }
        }
    }

    /// Returns this node to the groups that its leave has left with too few replicas.
    async fn return_to_groups(&self, main: &RaftReplica) {
        let (own, mut groups) = (self.peers.own(), main.groups());
        loop {
            if groups.wait_for(|groups| groups.values().any(|placed| placed.needs(own.0))).await.is_err() {
                return;
            }
            if !self.is_leaving(own)
                && let Err(cause) = main.reinstate_node(own.0).await
            {
                tracing::debug!(%cause, "cannot add this node to groups with too few replicas; retrying");
            }
            sleep(CHECK_INTERVAL).await;
        }
    }
}

/// Tries the other members in order and returns the first reply.
async fn ask_any(peers: &Peers, now: &Status, own: MemberId, request: &Request) -> Option<Reply> {
    for member in now.members.iter().filter(|member| member.number != own) {
        let asked = peers.links().call_address(&member.address, encode(request), LEAVE_WITHIN).await;
        if let Ok((_, reply)) = asked
            && let Some(reply) = decode(&reply)
        {
            return Some(reply);
        }
    }
    None
}

/// Detects that this node was removed while it was down or unreachable, and publishes `State::Removed`.
pub(crate) async fn notice_removal(
    ClusterStatus { peers, member, state_sender, controller, .. }: ClusterStatus,
) {
    loop {
        sleep(CHECK_INTERVAL).await;

        let Some(member) = member.borrow().clone() else { continue };
        if member.without_leader_ms().is_none_or(|silence_ms| silence_ms < SILENCE_MS) {
            continue;
        }
        let (now, number) = (member.status().borrow().clone(), member.membership().member);
        if let Some(Reply::Gone) =
            ask_any(&peers, &now, number, &Request::IsMember { group: GroupId::MAIN, number }).await
        {
            if let Some(replicas) = controller.eventual.get() {
                hand_over_after_removal(&peers, replicas, &now.members).await;
            }
            let cause = "this node was removed from the cluster, and its tables now belong to the other nodes. To \
             rejoin as a new node, move the directory `cluster` out of its data directory and start \
             it with --join";
            announce(&state_sender, State::Removed(cause.to_owned()));
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unconfirmed_removal_has_an_unknown_outcome() {
        assert_eq!(unconfirmed_removal("n2", "timed out").error, "OUTCOMEUNKNOWN");
        let unknown = not_committed(&StoreError::OutcomeUnknown("timed out".into()));
        assert_eq!(unknown.code(), Some(ErrorCode::OutcomeUnknown));
        assert_eq!(not_committed(&StoreError::NoQuorum("no leader".into())).error, "NOQUORUM");
    }
}
