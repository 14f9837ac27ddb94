//! A simple reference model of lists, sets and sorted sets.

use std::collections::BTreeSet;

use mnemon_store::collection::{End, Span, positions};
use mnemon_store::op::{ListStep, ScoreWhen, SetStep, SortedSetStep};
use mnemon_store::{Op, OpError, When};

use crate::model::{Answer, Value};
use crate::streams;

type Bytes = Vec<u8>;
/// The new value, if one is to be written, and the result.
pub(crate) type Changed = Result<(Option<Value>, Answer), OpError>;

fn int(count: usize) -> Answer {
    Answer::Int(count as i64)
}

/// Applies an operation to a value.
pub(crate) fn changed(op: &Op<'_>, present: Option<Value>, now_ms: u64) -> Changed {
    match (op, present) {
        (Op::ChangeList { step, .. }, None) => list(step, None),
        (Op::ChangeList { step, .. }, Some(Value::List(elements))) => list(step, Some(elements)),
        (Op::ChangeSet { step, .. }, None) => Ok(set(step, BTreeSet::new())),
        (Op::ChangeSet { step, .. }, Some(Value::Set(members))) => Ok(set(step, members)),
        (Op::ChangeSortedSet { step, .. }, None) => sorted_set(step, Vec::new()),
        (Op::ChangeSortedSet { step, .. }, Some(Value::SortedSet(members))) => sorted_set(step, members),
        (Op::ChangeStream { step, .. }, None) => streams::changed(step, None, now_ms),
        (Op::ChangeStream { step, .. }, Some(Value::Stream(stream))) => {
            streams::changed(step, Some(stream), now_ms)
        }
        _ => Err(OpError::WrongType),
    }
}

fn list(step: &ListStep<'_>, present: Option<Vec<Bytes>>) -> Changed {
    let is_there = present.is_some();
    let before = present.unwrap_or_default();
    let mut after = before.clone();
    let answer = match step {
        ListStep::Push { when: When::Present, .. } if !is_there => Answer::Int(0),
        ListStep::Push { end, elements, .. } => {
            for element in elements {
                after.insert(if *end == End::First { 0 } else { after.len() }, element.to_vec());
            }
            int(after.len())
        }
        ListStep::Pop { .. } if !is_there => Answer::Elements(None),
        ListStep::Pop { end, count } => {
            let taken = (0..*count).map_while(|_| match end {
                End::First if !after.is_empty() => Some(after.remove(0)),
                End::First => None,
                End::Last => after.pop(),
            });
            Answer::Elements(Some(taken.collect()))
        }
        ListStep::Set { .. } if !is_there => return Err(OpError::Missing),
        ListStep::Set { position, element } => {
            let place = if *position < 0 { position + before.len() as i64 } else { *position };
            let place = usize::try_from(place).ok().filter(|place| *place < before.len());
            after[place.ok_or(OpError::NoPosition)?] = element.to_vec();
            Answer::Changed(true)
        }
        ListStep::Insert { .. } if !is_there => Answer::Int(0),
        ListStep::Insert { pivot, before: goes_before, element } => {
            match before.iter().position(|present| *present == **pivot) {
                None => Answer::Int(-1),
                Some(place) => {
                    after.insert(place + usize::from(!goes_before), element.to_vec());
                    int(after.len())
                }
            }
        }
        ListStep::Remove { count, element } => {
            let mut left = if *count == 0 { usize::MAX } else { count.unsigned_abs() as usize };
            let mut stays = |present: &Bytes| {
                let goes = left > 0 && *present == **element;
                left -= usize::from(goes);
                !goes
            };
            if *count < 0 {
                after.reverse();
            }
            after.retain(&mut stays);
            if *count < 0 {
                after.reverse();
            }
            int(before.len() - after.len())
        }
        ListStep::Trim { start, stop } => {
            after = before[positions(before.len(), *start, *stop)].to_vec();
            Answer::Changed(is_there)
        }
        other => panic!("no model of {other:?}"),
    };
    Ok(((after != before).then_some(Value::List(after)), answer))
}

fn set(step: &SetStep<'_>, before: BTreeSet<Bytes>) -> (Option<Value>, Answer) {
    let mut after = before.clone();
    match step {
        SetStep::Add(members) => after.extend(members.iter().map(|member| member.to_vec())),
        SetStep::Remove(members) => {
            after.retain(|present| !members.iter().any(|member| **member == **present))
        }
        other => panic!("no model of {other:?}"),
    }
    let answer = int(after.len().abs_diff(before.len()));
    ((after != before).then_some(Value::Set(after)), answer)
}

fn sorted_set(step: &SortedSetStep<'_>, before: Vec<(Bytes, f64)>) -> Changed {
    let mut after = before.clone();
    let score_of = |members: &[(Bytes, f64)], member: &[u8]| {
        members.iter().find(|(present, _)| **present == *member).map(|(_, score)| *score)
    };
    let is_wanted = |new: f64, old: Option<f64>, when: When, score: ScoreWhen| {
        let holds = when == When::Always || (when == When::Present) == old.is_some();
        holds
            && match (old, score) {
                (Some(old), ScoreWhen::Higher) => new > old,
                (Some(old), ScoreWhen::Lower) => new < old,
                _ => true,
            }
    };
    let put = |members: &mut Vec<(Bytes, f64)>, member: &[u8], score: f64| {
        members.retain(|(present, _)| **present != *member);
        members.push((member.to_vec(), score));
        members.sort_by(|one, other| one.1.total_cmp(&other.1).then_with(|| one.0.cmp(&other.0)));
    };
    let answer = match step {
        SortedSetStep::Add { members, when, score: score_when } => {
            let (mut added, mut changed) = (0, 0);
            for (score, member) in members {
                let old = score_of(&after, member);
                if is_wanted(*score, old, *when, *score_when) && old != Some(*score) {
                    *(if old.is_some() { &mut changed } else { &mut added }) += 1;
                    put(&mut after, member, *score);
                }
            }
            Answer::Integers(vec![Some(added), Some(changed)])
        }
        SortedSetStep::Increment { member, by, when, score } => {
            let old = score_of(&before, member);
            let new = old.unwrap_or(0.0) + by;
            // As in Redis, `NX` and `XX` are checked before the sum.
            if new.is_nan() && is_wanted(new, old, *when, ScoreWhen::Always) {
                return Err(OpError::NotFinite);
            }
            let wanted = is_wanted(new, old, *when, *score);
            if wanted {
                put(&mut after, member, new);
            }
            Answer::Score(wanted.then_some(new))
        }
        SortedSetStep::Remove(members) => {
            after.retain(|(present, _)| !members.iter().any(|member| **member == **present));
            int(before.len() - after.len())
        }
        SortedSetStep::RemoveSpan(span) => {
            let gone = match span {
                Span::Ranks(start, stop) => positions(before.len(), *start, *stop),
                other => panic!("no model of {other:?}"),
            };
            after.drain(gone.clone());
            int(gone.len())
        }
        SortedSetStep::Pop { end, count } => {
            let taken = (0..*count).map_while(|_| match end {
                End::First if !after.is_empty() => Some(after.remove(0)),
                End::First => None,
                End::Last => after.pop(),
            });
            Answer::Members(taken.collect())
        }
        other => panic!("no model of {other:?}"),
    };
    Ok(((after != before).then_some(Value::SortedSet(after)), answer))
}
