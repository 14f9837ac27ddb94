//! Applies operations to the sets of `db0`…`db15`.

use crate::apply::elements::{change as change_elements, present};
use crate::collection::Set;
use crate::op::{OpError, Outcome, SetStep};
use crate::row_slot::RowSlot;

pub(crate) fn change(slot: &mut impl RowSlot, step: &SetStep<'_>) -> Result<Outcome, OpError> {
    let set = present::<Set>(slot)?;
    let set = set.as_deref();
    let has = |member: &[u8]| set.is_some_and(|set| set.contains(member));
    match step {
        SetStep::Add(members) => {
            if members.iter().all(|member| has(member)) {
                return Ok(Outcome::Int(0));
            }
            Ok(Outcome::Int(change_elements(slot, |set: &mut Set| {
                members.iter().map(|member| i64::from(set.insert(member))).sum()
            })))
        }
        SetStep::Remove(members) => {
            if !members.iter().any(|member| has(member)) {
                return Ok(Outcome::Int(0));
            }
            Ok(Outcome::Int(change_elements(slot, |set: &mut Set| {
                members.iter().map(|member| i64::from(set.remove(member))).sum()
            })))
        }
        SetStep::Pop { count, seed } => {
            let count = usize::try_from(*count).unwrap_or(usize::MAX).min(set.map_or(0, Set::len));
            if count == 0 {
                return Ok(Outcome::Elements(set.map(|_| Vec::new())));
            }
            let pop = |set: &mut Set| set.take_any(count, *seed);
            Ok(Outcome::Elements(Some(change_elements(slot, pop))))
        }
    }
}
