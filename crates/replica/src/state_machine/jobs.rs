//! Applies the changes and steps of jobs. The entry that ends an attempt also drops its reservation and lifts its
//! fence.

use mnemon_control::{AttemptId, Jobs};
use mnemon_store::{GuardedChange, StoreError};

use super::{Effects, StateMachine};
use crate::entry::{JobStep, Proposer};
use crate::proposals::Answer;
use crate::shared::note;

impl StateMachine {
    /// Changes the jobs, cleans up after the attempts that this ends, and publishes the result.
    pub(super) fn change_jobs<T>(
        &mut self,
        to: &Effects<'_>,
        (index, by): (u64, Proposer),
        change: impl FnOnce(&mut Jobs) -> T,
    ) -> Result<T, StoreError> {
        let mut ended: Vec<_> =
            self.jobs.attempts().map(|attempt| (attempt.id, attempt.reservation)).collect();
        let reply = change(&mut self.jobs);
        ended.retain(|(attempt, _)| !self.jobs.is_current(*attempt));
        for (attempt, reservation) in ended {
            let fenced = self.guards.fences.iter().find(|(_, fence)| attempt.owns_fence(fence.id));
            let unfence = fenced.map(|(&table, fence)| GuardedChange::Unfence { table, fence: fence.id });
            for change in unfence.into_iter().chain(reservation.map(GuardedChange::Revoke)) {
                self.change_guarded(to, index, change, by)?;
            }
            debug_assert!(
                reservation.is_none_or(|table| !self.reserved.contains_key(&table)),
                "an attempt has ended, but its reservation can still be opened"
            );
        }
        note(to.jobs, &self.jobs);
        Ok(reply)
    }

    pub(super) fn apply_step(
        &mut self,
        to: &Effects<'_>,
        (index, by): (u64, Proposer),
        attempt: AttemptId,
        step: JobStep,
    ) -> Answer {
        if !self.jobs.is_current(attempt) {
            return Answer::Failed(StoreError::Cancelled);
        }
        let answer = match step {
            JobStep::Reserve(table) => Answer::Table(
                self.reserve(to, index, table, by).inspect(|table| self.jobs.reserved(attempt, *table)),
            ),
            JobStep::MoveGroup { change, as_of } => {
                Answer::Group(self.change_groups(change, as_of).inspect(|_| self.jobs.decided(attempt)))
            }
        };
        note(to.jobs, &self.jobs);
        answer
    }
}
