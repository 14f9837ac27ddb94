//! Table reservations: before a table is created, the members confirm that they have no local data under its
//! name.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use mnemon_store::group::WriteHold;
use mnemon_store::two_phase::{Step, StepResult, Unfinished};
use mnemon_store::{
    Applied, CommitResult, Fence, Group, GuardedChange, Holders, NewTable, Occupied, Replica, StoreError,
    TableId,
};

use crate::acknowledgements::copied;
use crate::engine::{Inbox, Input};
use crate::entry::Body;
use crate::members::{Member, MemberId};
use crate::proposals::Answer;
use crate::raft_replica::{RaftReplica, ended};
use crate::shared::Shared;
use crate::write_hold;

/// How long a reservation waits for the other members to confirm that they have no local table with its name.
const ANSWER_WITHIN: Duration = Duration::from_secs(10);
/// How often a waiting reservation rechecks which members have yet to confirm and which are unreachable.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// How long a member must be unreachable before the leader lifts its fences and revokes its reservations.
const ABORT_AFTER_MS: u64 = 2_000;

/// A guard that withdraws a reservation request if it is dropped before the reply arrives. Without the reply,
/// the caller has no table ID and cannot release the table name itself.
struct Withdrawal<'a> {
    shared: &'a Shared,
    inbox: &'a Inbox,
    /// The requested table name, or `None` once the reply has arrived.
    name: Option<String>,
    /// This replica's applied index just before it proposed the reservation.
    as_of: u64,
}

impl Drop for Withdrawal<'_> {
    fn drop(&mut self) {
        if let Some(name) = self.name.take() {
            // The withdrawal is applied after the request. If the replica has closed, the name is released
            // when the replica restarts.
            drop(self.shared.queue(self.as_of, &Body::Withdraw { name, as_of: self.as_of }));
            self.inbox.send(Input::CheckForWork);
        }
    }
}

impl RaftReplica {
    /// Whether a table is reserved, and no job in this group's log will end the reservation.
    fn is_reserved_without_job(&self, table: TableId) -> bool {
        let is_reserved = self.shared.reserved.borrow().contains_key(&table);
        is_reserved && self.shared.jobs.borrow().attempts().all(|attempt| attempt.reservation != Some(table))
    }
}

impl Group for RaftReplica {
    fn holders(&self) -> Holders {
        let status = self.status().borrow().clone();
        let votes = |member: &Member| status.voters.contains(&member.number);
        let (voters, followers): (Vec<Member>, Vec<Member>) = status.members.iter().cloned().partition(votes);
        let names = |members: Vec<Member>| members.into_iter().map(|member| member.name).collect();
        let leader = status.members.iter().find(|member| Some(member.number) == status.leader);
        let leader = leader.map(|leader| leader.name.clone());
        Holders { leader, voters: names(voters), followers: names(followers) }
    }

    fn is_leader(&self) -> bool {
        self.leader() == Some(self.membership.member)
    }

    fn hold_writes(self: Arc<Self>, ttl_ms: u64) -> Option<Box<dyn WriteHold>> {
        if self.is_leader() { write_hold::begin(self, ttl_ms) } else { None }
    }

    fn reserve_table(&self, table: NewTable) -> CommitResult<Result<TableId, StoreError>> {
        let (shared, inbox) = (self.shared.clone(), self.inbox.clone());
        CommitResult::Later(Box::pin(async move {
            let _turn = shared.reserving.lock().await;
            let (name, as_of) = (table.name.clone(), shared.applied());
            let answer = shared.queue(as_of, &Body::Table(table))?;
            inbox.send(Input::CheckForWork);
            let mut withdrawal = Withdrawal { shared: &shared, inbox: &inbox, name: Some(name), as_of };
            match answer.await {
                Ok(Answer::Table(answer)) => {
                    withdrawal.name = None;
                    answer
                }
                Ok(Answer::Failed(cause)) => Err(cause),
                _ => Err(ended()),
            }
        }))
    }

    fn vacated(
        &self,
        table: TableId,
        by_all: bool,
    ) -> Pin<Box<dyn Future<Output = Result<(), StoreError>> + Send>> {
        let (mut reserved, status) = (self.shared.reserved.subscribe(), self.status());
        let (own, links) = (self.membership.member, self.links.clone());
        Box::pin(async move {
            let until = tokio::time::Instant::now() + ANSWER_WITHIN;
            loop {
                let answers = match reserved.borrow_and_update().get(&table) {
                    Some(reservation) => reservation.answers.clone(),
                    None => return Err(StoreError::NoTable(table)),
                };
                let members = status.borrow().members.clone();
                let name = |number: MemberId| {
                    let member = members.iter().find(|member| member.number == number);
                    member.map_or_else(String::new, |member| member.name.clone())
                };
                let occupied =
                    answers.iter().find_map(|(number, occupied)| Some((*number, occupied.clone()?)));
                if let Some((number, occupied)) = occupied {
                    return Err(StoreError::Occupied { node: name(number), occupied });
                }
                let missing: Vec<MemberId> = members
                    .iter()
                    .map(|member| member.number)
                    .filter(|number| *number != own && !answers.contains_key(number))
                    .filter(|number| by_all || links.unreachable_ms(*number).is_none())
                    .collect();
                if missing.is_empty() {
                    return Ok(());
                }
                if tokio::time::Instant::now() >= until {
                    let names: Vec<String> = missing.iter().map(|number| name(*number)).collect();
                    return Err(StoreError::NoQuorum(format!(
                        "every node must first confirm that it has no local table with the same name, but \
                         these nodes do not answer: {}; start them, or remove them with `mnemon ctl \
                         forget`",
                        names.join(", ")
                    )));
                }
                // Also poll, because reachability changes do not signal this channel.
                let _ = tokio::time::timeout(POLL_INTERVAL, reserved.changed()).await;
            }
        })
    }

    fn copied(
        &self,
        wanted: Option<usize>,
        within: Option<Duration>,
    ) -> Pin<Box<dyn Future<Output = usize> + Send>> {
        let own = self.membership.member;
        let members = self.status().borrow().members.iter().map(|member| member.number).collect::<Vec<_>>();
        let others = members.into_iter().filter(|member| *member != own).collect();
        Box::pin(copied(self.links.clone(), others, wanted, within))
    }

    fn decide(&self, step: Step) -> CommitResult<Result<Applied, StoreError>> {
        self.submit(self.applied(), None, &Body::Transaction(step))
    }

    fn transact(&self, step: Step) -> CommitResult<Result<StepResult, StoreError>> {
        self.propose_step(step)
    }

    fn unfinished(&self) -> Vec<Unfinished> {
        self.shared.unfinished.lock().iter().map(|(unfinished, _)| unfinished.clone()).collect()
    }

    fn position(&self) -> u64 {
        self.applied()
    }

    fn fences(&self) -> Vec<(TableId, Fence)> {
        self.shared.write_locks.lock().iter().filter_map(|lock| Some((lock.table, lock.fence?))).collect()
    }

    fn release_abandoned(&self) {
        let mut locks = self.shared.write_locks.lock().clone();
        locks.retain(|lock| lock.ends_with_owner());
        if locks.is_empty() {
            return;
        }
        let (own, is_idle) = {
            let proposals = self.shared.proposals.lock();
            (proposals.proposer(), proposals.is_empty())
        };
        if is_idle && locks.iter().any(|lock| lock.by.member == own.member && lock.by.start < own.start) {
            // Propose a no-op: a member's first proposal after a restart releases everything that it held
            // before.
            drop(self.propose(self.applied(), &Body::Nothing));
        }
        if self.leader() != Some(own.member) {
            return;
        }
        for lock in locks.iter().filter(|lock| lock.by.member != own.member) {
            if self.links.unreachable_ms(lock.by.member).is_none_or(|ms| ms < ABORT_AFTER_MS) {
                continue;
            }
            if let Some(fence) = lock.fence {
                drop(self.change_guarded(GuardedChange::Unfence { table: lock.table, fence: fence.id }));
            } else if self.is_reserved_without_job(lock.table) {
                // The log orders this against the owner's `Open`, and the later one has no effect.
                drop(self.change_guarded(GuardedChange::Revoke(lock.table)));
            }
        }
    }

    fn answer_reservation(&self, table: TableId, occupied: Option<Occupied>) {
        // If the replica is closed, this node replies again after it restarts.
        drop(self.propose(self.applied(), &Body::Vacated { table, occupied }));
    }
}
