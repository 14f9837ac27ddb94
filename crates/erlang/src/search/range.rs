//! Ranges in the order of stored terms, which differs from Erlang's order for reserved atoms and shapes.

use mnemon_etf::Extended;
use mnemon_term::Term;

use super::head::Head;
use super::{as_proper_list, as_tuple};

/// Floats of a smaller magnitude are within the range of `i64`.
pub(super) const LARGE_FLOAT: f64 = 9.2e18;
/// Each misplaced range copies a part of the bound, so their number and the size of the bound are limited.
const MAX_RANGES: usize = 128;
const MAX_BOUND_BYTES: usize = 4_096;

/// An inclusive start and an exclusive end.
pub(super) type Range = (Term, Term);

/// The side of a bound that a comparison accepts.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Side {
    Below,
    Above,
}

/// The range of the values that match a tuple or list pattern whose first elements are known.
pub(super) fn of_prefix(head: &Head) -> Option<Range> {
    let (parts, arity) = match head {
        Head::Tuple(parts) => (parts, Some(parts.len())),
        Head::List(parts, _) => (parts, None),
        _ => return None,
    };
    let mut prefix: Vec<Term> = parts.iter().map_while(Head::value).collect();
    let range = parts.get(prefix.len()).and_then(of_prefix).or_else(|| {
        let last = prefix.pop()?;
        successor(&last).map(|end| (last, end))
    })?;
    Some(after(&prefix, range, arity))
}

/// A term that sorts shortly after this one.
fn successor(term: &Term) -> Option<Term> {
    match term {
        Term::Int(value) => value.checked_add(1).map(Term::Int),
        Term::Float(value) => Term::float(value.get().next_up()).ok(),
        Term::Atom(name) => Term::try_atom(format!("{name}\0")).ok(),
        Term::Binary(bytes) => Some(Term::Binary(bytes.iter().copied().chain([0]).collect())),
        Term::List(parts) => Some(Term::list(parts.iter().cloned().chain([lowest()]))),
        Term::Tuple(parts) => {
            let (last, others) = parts.split_last()?;
            Some(Term::tuple(others.iter().cloned().chain([successor(last)?])))
        }
        Term::Map(_) => None,
    }
}

/// Ranges that contain every value that is on this side of the bound in Erlang, but not in the stored order.
/// They are empty in most tables. Returns `None` if they cannot be listed.
pub(super) fn misplaced(bound: &Term, side: Side) -> Option<Vec<Range>> {
    let mut encoded = Vec::new();
    mnemon_etf::encode_bare(bound, &mut encoded).ok()?;
    if encoded.len() > MAX_BOUND_BYTES { None } else { misplaced_at(bound, side) }
}

fn misplaced_at(bound: &Term, side: Side) -> Option<Vec<Range>> {
    let is_large = bound.view().as_large_int().is_some();
    Some(match (bound, side) {
        (Term::Map(_), _) => return None,
        (Term::Float(value), _) if value.get().abs() >= LARGE_FLOAT => return None,
        // All floats, and atoms such as `''`, are stored before the integers above `i64::MAX`.
        (Term::Atom(_), Side::Above) if is_large => vec![(Term::Int(i64::MAX), bound.clone())],
        (Term::Atom(name), Side::Below) if !is_large && name.as_str() < "%" => {
            vec![reserved_atoms(), Extended::bounds()]
        }
        // Big integers are stored after numbers and atoms, and bit strings before binaries.
        (Term::Int(_) | Term::Float(_) | Term::Atom(_), Side::Below) | (Term::Binary(_), Side::Above) => {
            vec![Extended::bounds()]
        }
        (Term::Int(_) | Term::Float(_) | Term::Atom(_), Side::Above) | (Term::Binary(_), Side::Below) => {
            Vec::new()
        }
        (Term::Tuple(parts), _) => misplaced_in(as_tuple(bound)?, Some(parts.len()), side)?,
        (Term::List(_), _) => misplaced_in(as_proper_list(bound)?, None, side)?,
    })
}

/// The first element that differs decides a comparison, so each element contributes its ranges.
fn misplaced_in(parts: &[Term], arity: Option<usize>, side: Side) -> Option<Vec<Range>> {
    let mut ranges = vec![Extended::bounds()];
    for (at, part) in parts.iter().enumerate() {
        let prefix = parts.get(..at)?;
        ranges.extend(misplaced_at(part, side)?.into_iter().map(|range| after(prefix, range, arity)));
        // An improper list can continue with a reserved atom, which is stored after any integer.
        let is_covered = side == Side::Above && matches!(parts.get(at + 1), None | Some(Term::Int(_)));
        if arity.is_none() && !is_covered {
            ranges.push(after(parts.get(..=at)?, reserved_atoms(), None));
        }
        if ranges.len() > MAX_RANGES {
            return None;
        }
    }
    Some(ranges)
}

/// The range of the tuples of this arity, or else of the lists, in which an element of `(from, to)` follows the
/// prefix.
fn after(prefix: &[Term], (from, to): Range, arity: Option<usize>) -> Range {
    let build = |next: Term| {
        let mut parts = prefix.to_vec();
        parts.push(next);
        let Some(arity) = arity else { return Term::List(parts) };
        parts.resize(arity, lowest());
        Term::Tuple(parts)
    };
    (build(from), build(to))
}

fn reserved_atoms() -> Range {
    (Term::atom("$"), Term::atom("%"))
}

fn lowest() -> Term {
    Term::float(f64::MIN).expect("the lowest float is finite")
}
