//! Queues in which jobs on the same keys gather while an earlier batch of them is being committed.
//!
//! Keys are compared by hash slot, so the keys under one hash tag share a lane even if a script does not declare them.
//! Lanes only avoid conflicts. Every commit keeps its checks, so two jobs on one key may safely be in different lanes.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::oneshot;

use crate::answer::Answer;
use crate::command::Command;
use crate::command::argument::arg;
use crate::failure::Failure;
use crate::protocol::Args;
use crate::routing::Slots;

/// A database's number and a hash slot.
pub(crate) type Place = (usize, u16);

/// The hash slots that a command names in one database.
#[derive(Clone, Debug)]
pub(crate) struct Footprint {
    database: usize,
    slots: Slots,
}

impl Footprint {
    /// Returns `None` for a command without keys.
    pub(crate) fn of(command: &Command, args: Args<'_>, database: usize) -> Option<Self> {
        let mut slots: Slots =
            command.key_indexes(args).map(|index| mnemon_table::slot(arg(args, index))).collect();
        slots.dedup();
        (!slots.is_empty()).then_some(Self { database, slots })
    }

    /// The footprint of both commands, unless their databases differ.
    pub(crate) fn join(mut self, other: Self) -> Option<Self> {
        self.slots.extend(other.slots);
        Some(self).filter(|joined| joined.database == other.database)
    }

    pub(crate) fn database(&self) -> usize {
        self.database
    }

    pub(crate) fn overlaps(&self, other: &Self) -> bool {
        self.database == other.database && self.slots.iter().any(|slot| other.slots.contains(slot))
    }

    pub(crate) fn places(&self) -> impl Iterator<Item = Place> {
        self.slots.iter().map(|slot| (self.database, *slot))
    }
}

/// A job in a lane.
pub(crate) struct Queued<J> {
    pub(crate) job: J,
    pub(crate) footprint: Footprint,
    pub(crate) reply: oneshot::Sender<Answer>,
}

/// The lanes of one node.
pub(crate) struct Lanes<J>(Arc<Mutex<State<J>>>);

struct State<J> {
    /// The lane of each place that a running or waiting job names.
    owners: BTreeMap<Place, u64>,
    queues: BTreeMap<u64, VecDeque<Queued<J>>>,
    last_id: u64,
}

impl<J> Default for Lanes<J> {
    fn default() -> Self {
        Self(Arc::new(Mutex::new(State { owners: BTreeMap::new(), queues: BTreeMap::new(), last_id: 0 })))
    }
}

impl<J> std::fmt::Debug for Lanes<J> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Lanes").finish_non_exhaustive()
    }
}

impl<J> State<J> {
    fn lane_of(&self, footprint: &Footprint) -> Option<u64> {
        footprint.places().find_map(|place| self.owners.get(&place).copied())
    }

    fn claim(&mut self, lane: u64, footprint: &Footprint) {
        footprint.places().for_each(|place| _ = self.owners.entry(place).or_insert(lane));
    }

    fn release(&mut self, lane: u64, places: impl IntoIterator<Item = Place>) {
        for place in places {
            if self.owners.get(&place) == Some(&lane) {
                self.owners.remove(&place);
            }
        }
    }
}

impl<J> Lanes<J> {
    /// Queues a job, and returns its reply. A new lane is passed to `drive`, which runs in its own task so that no
    /// client can hold up the others.
    pub(crate) async fn run<F>(
        &self,
        job: J,
        footprint: Footprint,
        drive: impl FnOnce(Lane<J>) -> F,
    ) -> Answer
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let (reply, replied) = oneshot::channel();
        if let Some(lane) = self.push(Queued { job, footprint, reply }) {
            tokio::spawn(drive(lane));
        }
        let text = "OUTCOMEUNKNOWN the command was interrupted; check whether it was applied before retrying";
        mnemon_platform::waits::Wait::Leader
            .during(replied)
            .await
            .unwrap_or_else(|_| Answer::failed(Failure::Unknown, text))
    }

    /// Returns the job's lane if it is new.
    fn push(&self, queued: Queued<J>) -> Option<Lane<J>> {
        let mut state = self.0.lock();
        let known = state.lane_of(&queued.footprint);
        state.last_id += u64::from(known.is_none());
        let id = known.unwrap_or(state.last_id);
        state.claim(id, &queued.footprint);
        state.queues.entry(id).or_default().push_back(queued);
        known.is_none().then(|| Lane { state: self.0.clone(), id, running: Vec::new() })
    }
}

/// The right to take jobs from a lane. Dropping it interrupts the jobs that are left.
pub(crate) struct Lane<J> {
    state: Arc<Mutex<State<J>>>,
    id: u64,
    /// The places of the last batch.
    running: Vec<Place>,
}

impl<J> Lane<J> {
    /// Ends the last batch, and takes up to `count` jobs in the order of their arrival. `None` closes the lane.
    pub(crate) fn next_batch(&mut self, count: usize) -> Option<Vec<Queued<J>>> {
        let mut state = self.state.lock();
        state.release(self.id, self.running.drain(..));
        let mut queue = state.queues.remove(&self.id).filter(|queue| !queue.is_empty())?;
        queue.iter().for_each(|queued| state.claim(self.id, &queued.footprint));
        let batch = Vec::from_iter(queue.drain(..count.min(queue.len())));
        self.running.extend(batch.iter().flat_map(|queued| queued.footprint.places()));
        state.queues.insert(self.id, queue);
        Some(batch)
    }

    /// Closes the lane, and returns the jobs that are left. After a failure they run alone, or each batch would
    /// wait for the same outage in turn.
    pub(crate) fn dissolve(mut self) -> Vec<Queued<J>> {
        std::iter::from_fn(|| self.next_batch(usize::MAX)).flatten().collect()
    }
}

impl<J> Drop for Lane<J> {
    fn drop(&mut self) {
        let mut state = self.state.lock();
        let left = state.queues.remove(&self.id).unwrap_or_default();
        let waiting = left.iter().flat_map(|queued| queued.footprint.places());
        state.release(self.id, self.running.drain(..).chain(waiting));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn push(lanes: &Lanes<u8>, job: u8, slots: &[u16]) -> Option<Lane<u8>> {
        let footprint = Footprint { database: 0, slots: slots.into() };
        lanes.push(Queued { job, footprint, reply: oneshot::channel().0 })
    }

    fn next(lane: &mut Lane<u8>, count: usize) -> Option<Vec<u8>> {
        Some(lane.next_batch(count)?.into_iter().map(|queued| queued.job).collect())
    }

    #[test]
    fn jobs_that_share_a_slot_gather_in_order() {
        let lanes = Lanes::default();
        let mut lane = push(&lanes, 1, &[7]).unwrap();
        assert_eq!(next(&mut lane, 2), Some(vec![1]));
        for (job, slots) in [(2, [7, 8]), (3, [9, 8]), (4, [9, 9])] {
            assert!(push(&lanes, job, &slots).is_none());
        }
        assert!(push(&lanes, 5, &[10]).is_some());
        assert_eq!(next(&mut lane, 2), Some(vec![2, 3]));
        assert_eq!(next(&mut lane, 2), Some(vec![4]));
        assert!(push(&lanes, 6, &[7]).is_some(), "no job of the lane names this slot any more");
        assert_eq!(next(&mut lane, 2), None);
        let state = lanes.0.lock();
        assert!(state.owners.is_empty() && state.queues.is_empty());
    }

    #[test]
    fn a_dropped_lane_frees_its_slots() {
        let lanes = Lanes::default();
        let mut lane = push(&lanes, 1, &[7]).unwrap();
        next(&mut lane, 1);
        push(&lanes, 2, &[7, 8]);
        drop(lane);
        assert!(lanes.0.lock().owners.is_empty());
    }
}
