//! A counter counts each increment once: at least those acknowledged earlier, and at most those not refused.
//! The commands of a pipeline take effect in order.

use super::Checked;
use crate::history::{Action, Call};

/// Checks the calls on one counter of a strongly consistent table.
pub(super) fn check(calls: &[Call]) -> Checked {
    let mut observed: Vec<(u64, &Call)> = Vec::new();
    for call in calls.iter().filter(|call| call.is_done()) {
        let (value, own) = match call.action {
            Action::Increment(value) => (value, 1),
            Action::Count(value) => (value, 0),
            _ => continue,
        };
        check_bounds(calls, call, value, own)?;
        let contradicts = |(earlier, other): &&(u64, &Call)| {
            // A counter has one client on each node, so overlapping calls through a node are pipelined.
            let is_earlier = other.precedes(call) || (other.node == call.node && other.start < call.start);
            (is_earlier && value < earlier + own) || (own == 1 && other.action == call.action)
        };
        if let Some((_, other)) = observed.iter().find(contradicts) {
            return Err(format!("{call} contradicts {other}"));
        }
        observed.push((value, call));
    }
    Ok(())
}

/// Checks the `value` that `call` returned, of which it added `own` itself.
pub(super) fn check_bounds(calls: &[Call], call: &Call, value: u64, own: u64) -> Checked {
    let increments = calls.iter().filter(|call| matches!(call.action, Action::Increment(_)));
    let least = increments.clone().filter(|earlier| earlier.precedes(call)).count() as u64 + own;
    let most = increments.filter(|other| !other.is_refused() && other.start < call.end).count() as u64;
    if (least..=most).contains(&value) {
        Ok(())
    } else {
        Err(format!("{call} should be between {least} and {most}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::Action::{Count, Increment};

    #[test]
    fn an_unknown_increment_counts_at_most_once_and_a_refused_one_never() {
        let before = [
            Call::done(0, 1, Increment(1)),
            Call::done(2, 3, Increment(0)).unknown(),
            Call::done(2, 3, Increment(0)).refused(),
        ];
        let is_valid =
            |value| check(&[before.as_slice(), &[Call::done(4, 5, Count(value))]].concat()).is_ok();
        assert_eq!([0, 1, 2, 3].map(is_valid), [false, true, true, false]);
    }

    #[test]
    fn only_increments_through_different_nodes_may_overtake_each_other() {
        let (first, second) = (Call::done(0, 5, Increment(2)), Call::done(1, 6, Increment(1)));
        assert!(check(&[first.clone(), second.clone()]).is_err());
        assert_eq!(check(&[first, Call { node: 1, ..second }]), Ok(()));
    }

    #[test]
    fn two_increments_never_return_the_same_value() {
        assert!(check(&[Call::done(0, 5, Increment(1)), Call::done(0, 6, Increment(1))]).is_err());
    }
}
