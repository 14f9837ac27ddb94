//! Applies operations to the sorted sets of `db0`…`db15`.

use crate::apply::condition_holds;
use crate::apply::elements::{change as change_elements, number, present};
use crate::collection::{End, SortedSet};
use crate::op::{OpError, Outcome, ScoreWhen, Scores, SortedSetStep, When};
use crate::row_slot::RowSlot;

/// Whether the conditions allow replacing the member's `old` score with `new`.
fn is_wanted(new: f64, old: Option<f64>, when: When, score: ScoreWhen) -> bool {
    let is_better = |old: f64| match score {
        ScoreWhen::Always => true,
        ScoreWhen::Higher => new > old,
        ScoreWhen::Lower => new < old,
    };
    condition_holds(when, old.is_some()) && old.is_none_or(is_better)
}

pub(crate) fn change(slot: &mut impl RowSlot, step: &SortedSetStep<'_>) -> Result<Outcome, OpError> {
    let set = present::<SortedSet>(slot)?;
    let set = set.as_deref();
    match step {
        SortedSetStep::Add { members, when, score } => Ok(add(slot, members, *when, *score)),
        SortedSetStep::Increment { member, by, when, score } => {
            let old = set.and_then(|set| set.score(member));
            if !condition_holds(*when, old.is_some()) {
                return Ok(Outcome::Score(None));
            }
            let new = old.unwrap_or(0.0) + by;
            if new.is_nan() {
                return Err(OpError::NotFinite);
            }
            if !is_wanted(new, old, *when, *score) {
                return Ok(Outcome::Score(None));
            }
            if old != Some(new) {
                put(slot, |set| {
                    set.insert(member, new);
                    usize::from(old.is_none())
                });
            }
            Ok(Outcome::Score(Some(new)))
        }
        SortedSetStep::Remove(members) => {
            if !members.iter().any(|member| set.is_some_and(|set| set.score(member).is_some())) {
                return Ok(Outcome::Int(0));
            }
            Ok(number(change_elements(slot, |set: &mut SortedSet| {
                members.iter().filter(|member| set.remove(member).is_some()).count()
            })))
        }
        SortedSetStep::RemoveSpan(span) => {
            let ranks = set.map_or(0..0, |set| set.ranks(span));
            let count = ranks.len();
            if count > 0 {
                change_elements(slot, |set: &mut SortedSet| set.remove_range(ranks));
            }
            Ok(number(count))
        }
        SortedSetStep::Pop { end, count } => {
            let Some(set) = set else { return Ok(Outcome::Members(Vec::new())) };
            let len = set.len();
            let count = usize::try_from(*count).unwrap_or(usize::MAX).min(len);
            let ranks = if *end == End::First { 0..count } else { len - count..len };
            let mut taken: Vec<(Box<[u8]>, f64)> =
                set.range(ranks.clone()).map(|(member, score)| (member.into(), score)).collect();
            if *end == End::Last {
                taken.reverse();
            }
            if count > 0 {
                change_elements(slot, |set: &mut SortedSet| set.remove_range(ranks));
            }
            Ok(Outcome::Members(taken))
        }
    }
}

/// Sets the scores one by one in the order given, because a member may be listed more than once.
fn add(slot: &mut impl RowSlot, members: &Scores<'_>, when: When, score: ScoreWhen) -> Outcome {
    let set = present::<SortedSet>(slot).ok().flatten();
    let changes = |set: Option<&SortedSet>, new: f64, member: &[u8]| {
        let old = set.and_then(|set| set.score(member));
        (is_wanted(new, old, when, score) && old != Some(new)).then_some(old)
    };
    if !members.iter().any(|(new, member)| changes(set.as_deref(), *new, member).is_some()) {
        return Outcome::Integers(vec![Some(0), Some(0)]);
    }
    let (mut added, mut changed) = (0, 0);
    put(slot, |set| {
        for (new, member) in members {
            match changes(Some(set), *new, member) {
                Some(None) => added += 1,
                Some(Some(_)) => changed += 1,
                None => continue,
            }
            set.insert(member, *new);
        }
        usize::try_from(added).unwrap_or_default()
    });
    Outcome::Integers(vec![Some(added), Some(changed)])
}

/// Modifies the set and wakes a blocked client if `change` reports new members.
fn put(slot: &mut impl RowSlot, change: impl FnOnce(&mut SortedSet) -> usize) {
    let added = change_elements(slot, change);
    if added > 0 {
        slot.wake();
    }
}
