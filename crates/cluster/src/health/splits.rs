//! History of the network splits seen by this node: silent nodes, duration and refused writes.

use std::collections::{BTreeSet, VecDeque};

use mnemon_api as api;
use mnemon_replica::RaftReplica;
use parking_lot::Mutex;

/// Number of recent splits to retain.
const MAX_SPLITS: usize = 100;
/// How long a killed process may seem silent before its port is closed.
const KILL_GRACE_MS: u64 = 2_000;

struct Split {
    nodes: BTreeSet<String>,
    began_ms: u64,
    /// The start of the split on the monotonic clock.
    since_ms: u64,
    /// `None` while the split lasts.
    lasted_ms: Option<u64>,
    /// Writes refused during the split. While it lasts, holds the counter's value at its start.
    refused: u64,
}

/// The splits since this node started.
#[derive(Default)]
pub(crate) struct Splits(Mutex<VecDeque<Split>>);

/// A sample of the node's clocks and its refused-write counter.
pub(crate) struct ClockSample {
    pub(crate) now_ms: u64,
    pub(crate) monotonic_ms: u64,
    /// Total number of writes refused for lack of a quorum.
    pub(crate) refused: u64,
}

impl ClockSample {
    pub(crate) fn at(member: &RaftReplica) -> Self {
        let (now_ms, monotonic_ms) = member.time_ms();
        Self { now_ms, monotonic_ms, refused: member.refused() }
    }
}

impl Splits {
    /// Records which nodes are currently silent.
    pub(crate) fn note(&self, silent: Vec<String>, now: &ClockSample) {
        let mut splits = self.0.lock();
        let going_on = splits.back_mut().filter(|split| split.lasted_ms.is_none());
        match going_on {
            Some(split) if silent.is_empty() => {
                let lasted_ms = now.monotonic_ms.saturating_sub(split.since_ms);
                split.lasted_ms = Some(lasted_ms);
                split.refused = now.refused.saturating_sub(split.refused);
                let nodes = split.names().join(", ");
                tracing::info!(
                    nodes,
                    lasted_ms,
                    refused_writes = split.refused,
                    "the network split has ended"
                );
            }
            Some(split) => split.nodes.extend(silent),
            None if silent.is_empty() => {}
            None => {
                tracing::warn!(
                    nodes = silent.join(", "),
                    "network split: these nodes have stopped responding"
                );
                let nodes = silent.into_iter().collect();
                splits.push_back(Split {
                    nodes,
                    began_ms: now.now_ms,
                    since_ms: now.monotonic_ms,
                    lasted_ms: None,
                    refused: now.refused,
                });
                if splits.len() > MAX_SPLITS {
                    splits.pop_front();
                }
            }
        }
    }

    /// Discards a recent split if its nodes turn out to have stopped. A process that is being killed is
    /// briefly silent.
    pub(crate) fn withdraw(&self, is_stopped: impl Fn(&str) -> bool, now: &ClockSample) {
        let mut splits = self.0.lock();
        let is_young = |split: &Split| {
            split.lasted_ms.is_none() && now.monotonic_ms.saturating_sub(split.since_ms) < KILL_GRACE_MS
        };
        if splits
            .back()
            .is_some_and(|split| is_young(split) && split.nodes.iter().all(|name| is_stopped(name)))
        {
            splits.pop_back();
        }
    }

    /// The recorded splits, oldest first.
    pub(crate) fn list(&self, now: &ClockSample) -> Vec<api::Split> {
        let show = |split: &Split| api::Split {
            nodes: split.names(),
            began_ms: split.began_ms,
            lasted_ms: split.lasted_ms.unwrap_or_else(|| now.monotonic_ms.saturating_sub(split.since_ms)),
            is_over: split.lasted_ms.is_some(),
            refused_writes: match split.lasted_ms {
                Some(_) => split.refused,
                None => now.refused.saturating_sub(split.refused),
            },
        };
        self.0.lock().iter().map(show).collect()
    }
}

impl Split {
    fn names(&self) -> Vec<String> {
        self.nodes.iter().cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn brief_silence_of_a_killed_node_is_not_a_split() {
        let at = |monotonic_ms| ClockSample { now_ms: 0, monotonic_ms, refused: 0 };
        for (stopped_at_ms, kept) in [(200, 0), (KILL_GRACE_MS, 1)] {
            let splits = Splits::default();
            splits.note(vec!["n2".to_owned()], &at(0));
            splits.withdraw(|_| true, &at(stopped_at_ms));
            assert_eq!(splits.list(&at(stopped_at_ms)).len(), kept);
        }
    }

    #[test]
    fn a_split_lists_silent_nodes_and_refused_writes() {
        let splits = Splits::default();
        let silent = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect::<Vec<_>>();
        let at = |monotonic_ms, refused| ClockSample { now_ms: 1_000 + monotonic_ms, monotonic_ms, refused };
        splits.note(silent(&[]), &at(1, 2));
        assert!(splits.list(&at(1, 2)).is_empty());
        splits.note(silent(&["n2"]), &at(5, 2));
        splits.note(silent(&["n2", "n3"]), &at(6, 3));
        let now = &splits.list(&at(7, 4))[0];
        assert_eq!((now.nodes.len(), now.began_ms, now.lasted_ms, now.refused_writes), (2, 1_005, 2, 2));
        splits.note(silent(&[]), &at(9, 7));
        splits.note(silent(&["n3"]), &at(10, 8));
        let all = splits.list(&at(20, 9));
        assert_eq!((all[0].is_over, all[0].lasted_ms, all[0].refused_writes), (true, 4, 5));
        assert_eq!((all.len(), all[1].nodes.clone(), all[1].refused_writes), (2, silent(&["n3"]), 1));
    }
}
