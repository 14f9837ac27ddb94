//! Acknowledged rows are present, and refused or deleted rows are absent.

use std::collections::BTreeSet;

use super::Invariant;
use crate::cluster::Cluster;
use crate::history::{Action, Call, Outcome};
use crate::tables::{Effect, Reset, Table};
use crate::timeline;

/// Checks the `keys` that a table has at the end of a run.
pub(crate) fn check(cluster: &Cluster, table: &Table, keys: &BTreeSet<String>) {
    let (calls, resets) = (cluster.history.calls(), table.resets.borrow());
    let inserts = calls.iter().filter(|call| call.table == table.name && call.action == Action::Insert);
    let is_wrong =
        |call: &&Call| must_exist(call, &resets).is_some_and(|must| must != keys.contains(&call.key));
    let acknowledged = inserts.clone().filter(|call| call.is_done());
    let excused = acknowledged.clone().filter(|call| must_exist(call, &resets).is_none()).count();
    let checked = acknowledged.count() - excused;
    timeline::with_report(|report| report.count_rows(&table.placement().class(), checked, excused));
    let wrong: Vec<&Call> = inserts.filter(is_wrong).collect();
    if let (Some(first), Some(last)) = (wrong.first(), wrong.last()) {
        let state = if keys.contains(&first.key) { "present" } else { "missing" };
        let message =
            format!("{} rows are wrong; the first is {state}: {first}; the last: {last}", wrong.len());
        Invariant::Durability.violated(Some(table), message);
    }
}

/// Whether an inserted row must exist or must not exist after these resets, or `None` if both are allowed.
pub(super) fn must_exist(insert: &Call, resets: &[Reset]) -> Option<bool> {
    match insert.outcome {
        Outcome::Done => {}
        Outcome::Refused(_) => return Some(false),
        Outcome::Unknown(_) => return None,
    }
    let apply = |exists, reset: &Reset| match reset.effect {
        _ if insert.start > reset.end => exists,
        Effect::Lost(since)
            if (insert.end < since || reset.spared.contains(&insert.key)) && exists == Some(true) =>
        {
            exists
        }
        Effect::Restored(began, _) if insert.end < began => exists,
        Effect::Restored(_, ended) if insert.start > ended && insert.end < reset.start => Some(false),
        Effect::Removed if insert.end < reset.start && !may_be_undone(reset, resets) => Some(false),
        _ => None,
    };
    resets.iter().fold(Some(true), apply)
}

/// Whether a loss may have undone `reset`, as it may undo any other write.
fn may_be_undone(reset: &Reset, resets: &[Reset]) -> bool {
    resets.iter().any(|other| matches!(other.effect, Effect::Lost(_)) && other.end > reset.start)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::timeline::Moment;

    fn after(effect: Effect, insert_ms: [u64; 4]) -> [Option<bool>; 4] {
        let reset =
            Reset { start: Moment::at(50), end: Moment::at(60), effect, spared: std::rc::Rc::default() };
        insert_ms.map(|at_ms| {
            must_exist(&Call::done(at_ms, at_ms + 1, Action::Insert), std::slice::from_ref(&reset))
        })
    }

    #[test]
    fn a_reset_decides_about_the_rows_that_were_written_before_it() {
        let (present, absent, times) = (Some(true), Some(false), [0, 40, 55, 70]);
        assert_eq!(after(Effect::Removed, times), [absent, absent, None, present]);
        assert_eq!(after(Effect::Lost(Moment::at(30)), times), [present, None, None, present]);
        assert_eq!(
            after(Effect::Restored(Moment::at(20), Moment::at(30)), times),
            [present, absent, None, present]
        );
    }

    #[test]
    fn a_row_that_another_replica_held_must_survive_a_loss() {
        let (start, end, effect) = (Moment::at(5), Moment::at(5), Effect::Lost(Moment::default()));
        let loss = [Reset { start, end, effect, spared: BTreeSet::from(["held".to_owned()]).into() }];
        let insert = |key: &str| Call { key: key.to_owned(), ..Call::done(1, 2, Action::Insert) };
        assert_eq!(
            [must_exist(&insert("held"), &loss), must_exist(&insert("other"), &loss)],
            [Some(true), None]
        );
    }
}
