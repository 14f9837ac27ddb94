//! Applies operations to the lists of `db0`…`db15`.

use crate::apply::condition_holds;
use crate::apply::elements::{change as change_elements, number, present};
use crate::collection::List;
use crate::op::{ListStep, OpError, Outcome};
use crate::row_slot::RowSlot;

pub(crate) fn change(slot: &mut impl RowSlot, step: &ListStep<'_>) -> Result<Outcome, OpError> {
    let list = present::<List>(slot)?;
    let list = list.as_deref();
    Ok(match step {
        ListStep::Push { end, elements, when } => {
            if !condition_holds(*when, list.is_some()) {
                return Ok(Outcome::Int(0));
            }
            let len = change_elements(slot, |list: &mut List| {
                elements.iter().for_each(|element| list.push(*end, element));
                list.len()
            });
            slot.wake();
            number(len)
        }
        ListStep::Pop { end, count } => {
            let Some(list) = list else { return Ok(Outcome::Elements(None)) };
            let count = usize::try_from(*count).unwrap_or(usize::MAX).min(list.len());
            if count == 0 {
                return Ok(Outcome::Elements(Some(Vec::new())));
            }
            let pop = |list: &mut List| (0..count).filter_map(|_| list.pop(*end)).collect();
            Outcome::Elements(Some(change_elements(slot, pop)))
        }
        ListStep::Set { position, element } => {
            let list = list.ok_or(OpError::Missing)?;
            let present = list.get(*position).ok_or(OpError::NoPosition)?;
            if present != &**element {
                change_elements(slot, |list: &mut List| list.set(*position, element));
            }
            Outcome::Changed(true)
        }
        ListStep::Insert { pivot, before, element } => {
            let Some(list) = list else { return Ok(Outcome::Int(0)) };
            let Some(place) = list.iter().position(|present| present == &**pivot) else {
                return Ok(Outcome::Int(-1));
            };
            let len = change_elements(slot, |list: &mut List| {
                list.insert(place + usize::from(!before), element);
                list.len()
            });
            slot.wake();
            number(len)
        }
        ListStep::Remove { count, element } => {
            let places = list.map(|list| list.occurrences(*count, element)).unwrap_or_default();
            if !places.is_empty() {
                change_elements(slot, |list: &mut List| list.remove(&places));
            }
            number(places.len())
        }
        ListStep::Trim { start, stop } => {
            let Some(list) = list else { return Ok(Outcome::Changed(false)) };
            let stay = crate::collection::positions(list.len(), *start, *stop);
            if stay.len() < list.len() {
                change_elements(slot, |list: &mut List| list.trim(*start, *stop));
            }
            Outcome::Changed(true)
        }
    })
}
