//! A queue delivers each value once. Only a pop with an unknown outcome can lose one.

use std::collections::BTreeMap;

use super::Checked;
use crate::history::{Action, Call, Outcome};

/// Checks the calls on one queue.
pub(super) fn check(calls: &[Call]) -> Checked {
    let remainder = calls.iter().rfind(|call| call.is_done() && matches!(call.action, Action::Remainder(_)));
    let mut delivered = BTreeMap::new();
    for call in
        calls.iter().filter(|call| call.is_done() && matches!(call.action, Action::Pop(_))).chain(remainder)
    {
        let values = match &call.action {
            Action::Pop(value) => value.as_slice(),
            Action::Remainder(values) => values,
            _ => continue,
        };
        for value in values {
            if let Some(other) = delivered.insert(*value, call) {
                return Err(format!("{other} and {call} both returned {value}"));
            }
            if !calls.iter().any(|push| push.action == Action::Push(*value) && !push.is_refused()) {
                return Err(format!("{call} returned {value}, whose push was refused"));
            }
        }
    }
    let is_lost = |call: &&Call| matches!(call.action, Action::Push(value) if call.is_done() && !delivered.contains_key(&value));
    let is_excuse =
        |call: &&Call| matches!((&call.action, &call.outcome), (Action::Pop(_), Outcome::Unknown(_)));
    let (lost, excuses) =
        (calls.iter().filter(is_lost).collect::<Vec<_>>(), calls.iter().filter(is_excuse).count());
    if remainder.is_some() && lost.len() > excuses {
        let lost: Vec<String> = lost.iter().map(ToString::to_string).collect();
        return Err(format!(
            "{excuses} pops have an unknown outcome, but these values are lost: {}",
            lost.join(", ")
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::Action::{Pop, Push, Remainder};

    #[test]
    fn a_value_is_delivered_once_unless_a_pop_was_not_answered() {
        let (push, pop, end) =
            (Call::done(0, 1, Push(7)), Call::done(2, 3, Pop(Some(7))), Call::done(4, 5, Remainder(vec![])));
        assert_eq!(check(&[push.clone(), pop.clone(), end.clone()]), Ok(()));
        assert_eq!(check(&[push.clone(), pop.clone().unknown(), end.clone()]), Ok(()));
        assert!(check(&[push.clone(), pop.clone().refused(), end]).is_err());
        assert!(check(&[push, pop, Call::done(4, 5, Remainder(vec![7]))]).is_err());
    }
}
