//! `fetch` never returns a value whose load began before an acknowledged write or delete of its key.

use super::Checked;
use crate::history::{Action, Call};

/// Checks the calls on one cached key.
pub(super) fn check(calls: &[Call]) -> Checked {
    for fetch in calls.iter().filter(|call| call.is_done()) {
        let Action::Fetch(value) = fetch.action else { continue };
        let Some(load) = calls.iter().find(|call| call.action == Action::Load(value)) else { continue };
        let is_between = |call: &&Call| load.start < call.start && call.precedes(fetch);
        if let Some(change) = calls.iter().filter(is_between).find(|call| call.action == Action::Invalidate) {
            return Err(format!("{fetch} returned the value of {load}, which {change} had outdated"));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_acknowledged_change_between_the_load_and_the_fetch_outdates_a_value() {
        let is_valid = |change| {
            check(&[Call::done(10, 20, Action::Load(1)), change, Call::done(30, 31, Action::Fetch(1))])
                .is_ok()
        };
        let change = |start_ms, end_ms| Call::done(start_ms, end_ms, Action::Invalidate);
        let changes = [change(12, 13), change(9, 13), change(12, 31), change(12, 13).unknown()];
        assert_eq!(changes.map(is_valid), [false, true, true, true]);
    }
}
