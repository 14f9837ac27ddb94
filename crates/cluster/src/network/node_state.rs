//! The state of a node, and the duties that it permits. Only the node itself changes it; `state_exchange.rs` sends it.
//!
//! Invariant: a stop is never withdrawn, so a node that has announced one loses its memory before it serves again.

use serde::{Deserialize, Serialize};

/// The state of one incarnation of a node. The default is the state in which it starts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct NodeState {
    /// The number of changes in this incarnation.
    pub(crate) sequence: u64,
    pub(crate) phase: Phase,
    /// Its disk has stopped completing syncs.
    pub(crate) is_stalled: bool,
    /// It asks to be relieved of its partitions, if the other nodes can hold them.
    pub(crate) is_overloaded: bool,
}

/// The steps of a departure, in order. Their positions are part of the format.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum Phase {
    #[default]
    Serving,
    /// It moves data to other nodes.
    Draining(Goal),
    /// It is about to close its replicas. A leave skips this phase, because its replicas have moved.
    Closing,
    /// Its connections are about to close, which would leave the outcome of a request unknown.
    Disconnecting(Goal),
}

/// Why a node departs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum Goal {
    /// It gives up its membership. If that fails, it serves again.
    Leave,
    /// It shuts down, and remains a member.
    Stop,
}

/// Work that a node can be given.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Duty {
    /// Receive partitions, and the replicas of absent nodes.
    Placement,
    /// Lead groups, run jobs, and be the first choice for a request.
    Leadership,
    /// Become a voter, and be relied on to keep a write.
    Votes,
    /// Count towards the quorum that a new transaction over several groups needs.
    Transactions,
    /// Receive forwarded requests, at least as a last resort.
    Requests,
}

/// A reason for a node to deviate from the default state. Several can apply at once.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reason {
    Phase(Phase),
    Stalled,
    Overloaded,
}

impl Phase {
    pub(crate) fn goal(self) -> Option<Goal> {
        match self {
            Self::Serving => None,
            Self::Draining(goal) | Self::Disconnecting(goal) => Some(goal),
            Self::Closing => Some(Goal::Stop),
        }
    }

    pub(crate) fn is_stopping(self) -> bool {
        self.goal() == Some(Goal::Stop)
    }

    pub(crate) fn is_leaving(self) -> bool {
        self.goal() == Some(Goal::Leave)
    }

    /// The phase of a node that is in both: the later step, which belongs to a stop if either does.
    fn combine(self, other: Self) -> Self {
        match self.max(other) {
            Self::Disconnecting(_) if self.min(other).is_stopping() => Self::Disconnecting(Goal::Stop),
            later => later,
        }
    }
}

impl NodeState {
    /// The state that results from some reasons, with sequence 0.
    pub(super) fn from_reasons(reasons: impl Iterator<Item = Reason>) -> Self {
        reasons.fold(Self::default(), |state, reason| match reason {
            Reason::Phase(phase) => Self { phase: state.phase.combine(phase), ..state },
            Reason::Stalled => Self { is_stalled: true, ..state },
            Reason::Overloaded => Self { is_overloaded: true, ..state },
        })
    }

    pub(crate) fn permits(self, duty: Duty) -> bool {
        use Duty::{Leadership, Placement, Requests, Transactions, Votes};
        let duties: &[Duty] = match self.phase {
            Phase::Serving => &[Placement, Leadership, Votes, Transactions, Requests],
            Phase::Draining(Goal::Leave) => &[Leadership, Votes, Transactions, Requests],
            Phase::Disconnecting(Goal::Leave) => &[Leadership, Votes, Transactions],
            Phase::Draining(Goal::Stop) => &[Transactions, Requests],
            Phase::Closing => &[Requests],
            Phase::Disconnecting(Goal::Stop) => &[],
        };
        let needs_disc = matches!(duty, Placement | Leadership);
        duties.contains(&duty) && !(self.is_stalled && needs_disc)
    }
}

#[cfg(test)]
mod tests {
    use super::Goal::{Leave, Stop};
    use super::Phase::{Closing, Disconnecting, Draining};

    #[test]
    fn a_stop_during_a_leave_is_a_stop_at_the_later_step() {
        for (leave, stop, combined) in [
            (Draining(Leave), Draining(Stop), Draining(Stop)),
            (Draining(Leave), Closing, Closing),
            (Disconnecting(Leave), Draining(Stop), Disconnecting(Stop)),
            (Disconnecting(Leave), Closing, Disconnecting(Stop)),
        ] {
            assert_eq!((leave.combine(stop), stop.combine(leave)), (combined, combined));
        }
        assert_eq!(Draining(Leave).combine(Disconnecting(Leave)), Disconnecting(Leave));
    }
}
