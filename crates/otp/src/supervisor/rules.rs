//! Pure functions that decide what a supervisor does after a child exits.

use super::child::Restart;
use crate::reason::ExitReason;

/// Which children are restarted when one child must be restarted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Strategy {
    /// Only that child.
    OneForOne,
    /// All children: they are stopped in reverse order and started in order.
    OneForAll,
    /// That child and the children started after it.
    RestForOne,
}

/// The action to take after a child exits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RestartDecision {
    /// Restart the child.
    Restart,
    /// Leave it stopped, and keep its specification.
    Keep,
    /// Remove the child's specification.
    Remove,
}

impl Restart {
    /// Returns the action for a child with this policy that exited with `reason`.
    pub(crate) fn decision(self, reason: &ExitReason) -> RestartDecision {
        match self {
            Self::Permanent => RestartDecision::Restart,
            Self::Temporary => RestartDecision::Remove,
            Self::Transient if reason.is_orderly() => RestartDecision::Keep,
            Self::Transient => RestartDecision::Restart,
        }
    }
}

impl Strategy {
    /// Returns the range of children to restart when child `at` of `count` is restarted.
    pub(crate) fn restart_range(self, at: usize, count: usize) -> std::ops::Range<usize> {
        match self {
            Self::OneForOne => at..at + 1,
            Self::OneForAll => 0..count,
            Self::RestForOne => at..count,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_kind_of_child_has_its_verdict() {
        let crash = ExitReason::error("x");
        for (restart, orderly, crashed) in [
            (Restart::Permanent, RestartDecision::Restart, RestartDecision::Restart),
            (Restart::Transient, RestartDecision::Keep, RestartDecision::Restart),
            (Restart::Temporary, RestartDecision::Remove, RestartDecision::Remove),
        ] {
            for reason in [ExitReason::Normal, ExitReason::Shutdown, ExitReason::shutdown("x")] {
                assert_eq!(restart.decision(&reason), orderly);
            }
            for reason in [&crash, &ExitReason::Killed, &ExitReason::NoProcess] {
                assert_eq!(restart.decision(reason), crashed);
            }
        }
    }

    #[test]
    fn a_strategy_selects_the_children_to_restart() {
        assert_eq!(Strategy::OneForOne.restart_range(1, 4), 1..2);
        assert_eq!(Strategy::OneForAll.restart_range(1, 4), 0..4);
        assert_eq!(Strategy::RestForOne.restart_range(1, 4), 1..4);
    }
}
