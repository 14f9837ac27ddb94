//! Reserves the memory of proposals, on behalf of all members.

use mnemon_store::memory::{Replication, Reservation, admit_commit, admit_op};
use mnemon_store::two_phase::Step;
use mnemon_store::{Commit, Op, StoreError, TableReplica};

use crate::entry::Body;
use crate::shared::Shared;

impl Shared {
    #[inline]
    pub(crate) fn reserve_for_op(&self, copy: &TableReplica, op: &Op<'_>) -> Result<Reservation, StoreError> {
        admit_op(&self.store, copy, op, Replication::Raft(&|| self.other_nodes()))
    }

    pub(crate) fn reserve_for(&self, body: &Body<'_>) -> Result<Reservation, StoreError> {
        let admit = |commit: &Commit<'_>| {
            admit_commit(&self.store, commit, Replication::Raft(&|| self.other_nodes()))
        };
        match body {
            Body::Commit(commit) | Body::Fill(commit) | Body::Effects(commit) => admit(commit),
            Body::Transaction(Step::Prepare { commit, .. } | Step::Decide { commit, .. }) => {
                Commit::decode(commit).map_or(Ok(Reservation::NONE), |commit| admit(&commit))
            }
            _ => Ok(Reservation::NONE),
        }
    }

    fn other_nodes(&self) -> Vec<String> {
        let own = self.proposals.lock().proposer().member;
        let status = self.status.borrow();
        status
            .members
            .iter()
            .filter(|member| member.number != own)
            .map(|member| member.name.clone())
            .collect()
    }
}
