//! Stands in for the main group and the nodes' controllers in the failover of two voters. Its decisions arrive late.

use std::collections::{BTreeMap, BTreeSet};

use tokio::sync::oneshot::Receiver;
use tokio::sync::oneshot::error::TryRecvError;

use super::Storm;
use crate::entry::Body;
use crate::failover::{Failover, Grant};
use crate::members::MemberId;
use crate::proposals::Answer;

#[derive(Default)]
pub(super) struct Arbiter {
    /// Whether failovers are exclusions, as in the logs of earlier releases.
    pub(super) excludes: bool,
    excluded: BTreeSet<MemberId>,
    failover: Failover,
    /// Each member's last grant. The member never learns of its release.
    granted: BTreeMap<MemberId, Grant>,
    /// By node index: the grant that a leader tries to outlive, the leader's term, and its commit.
    releases: BTreeMap<usize, (Grant, u64, Receiver<Answer>)>,
}

impl Storm {
    /// One of two voters asks to continue without the other, which may in fact still be running.
    pub(super) fn survive(&mut self, at: usize, is_certain: bool) {
        let Some(running) = &self.nodes[at].running else { return };
        let (own, state, arbiter) = (self.nodes[at].number, running.engine.voter_state(), &mut self.arbiter);
        let others: Vec<MemberId> = state.voters.iter().copied().filter(|voter| *voter != own).collect();
        if is_certain && others.iter().any(|other| self.present.lock().contains_key(other)) {
            return;
        }
        let grant = Grant { member: own, node: 0, last_entry: state.last_entry };
        let asks = state.is_one_of_two && !arbiter.excluded.contains(&own);
        if asks && arbiter.excludes {
            self.survivals += 1;
            arbiter.excluded.extend(others);
        } else if asks && arbiter.failover.request(grant) {
            self.survivals += 1;
            arbiter.granted.insert(own, grant);
        }
        if let Some(grant) = arbiter.granted.get(&own) {
            running.raft_replica.continue_alone(*grant);
        }
        running.raft_replica.continue_without(arbiter.excluded.clone());
    }

    /// The leader removes excluded members, and releases the grant.
    pub(super) fn end_failovers(&mut self) {
        for at in 0..self.nodes.len() {
            self.advance_release(at);
            if let Some(running) = &self.nodes[at].running
                && running.engine.member.is_leader()
                && let Some(gone) =
                    running.engine.machine.members.keys().find(|of| self.arbiter.excluded.contains(of))
            {
                running.raft_replica.remove_member(*gone);
            }
        }
    }

    /// One step of `RaftReplica::outlive`.
    fn advance_release(&mut self, at: usize) -> Option<()> {
        let state = self.nodes[at].running.as_ref()?.engine.voter_state();
        let Some((grant, term, mut commit)) = self.arbiter.releases.remove(&at) else {
            let grant = self.arbiter.failover.grant?;
            let release = (grant, state.term_beyond(grant)?, self.propose(at, &Body::Nothing)?);
            self.arbiter.releases.insert(at, release);
            return Some(());
        };
        match commit.try_recv() {
            Ok(Answer::Schema(Ok(()))) if state.term_beyond(grant) == Some(term) => {
                self.arbiter.failover.release(grant, state.committed);
            }
            Err(TryRecvError::Empty) => drop(self.arbiter.releases.insert(at, (grant, term, commit))),
            _ => {}
        }
        Some(())
    }
}
