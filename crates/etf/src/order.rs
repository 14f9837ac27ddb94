//! Erlang's order of terms, in which reserved shapes compare as the values that they stand for.

use std::cmp::Ordering;

use mnemon_term::{MapRef, SeqRef, TermRef};
use num_bigint::BigInt;
use num_traits::FromPrimitive;

use crate::extended::{Extended, as_bits, as_integer, split_list};

/// The Erlang type of a term. The types are listed in the order of map keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Type {
    /// An integer of any size.
    Integer,
    /// A float.
    Float,
    /// An atom.
    Atom,
    /// A reference.
    Reference,
    /// A local or external fun.
    Fun,
    /// A port.
    Port,
    /// A process identifier.
    Pid,
    /// A tuple.
    Tuple,
    /// A map.
    Map,
    /// A proper or improper list.
    List,
    /// A binary or any other bit string.
    Bits,
}

impl Type {
    /// The type that Erlang sees.
    pub fn of(term: TermRef<'_>) -> Self {
        match term {
            TermRef::Atom(_) if !term.is_integer() => Self::Atom,
            TermRef::Int(_) | TermRef::Atom(_) => Self::Integer,
            TermRef::Float(_) => Self::Float,
            TermRef::Map(_) => Self::Map,
            TermRef::List(_) => Self::List,
            TermRef::Binary(_) => Self::Bits,
            TermRef::Tuple(_) => match Extended::of(term) {
                None => Self::Tuple,
                Some(Extended::Integer(_)) => Self::Integer,
                Some(Extended::Atom(_)) => Self::Atom,
                Some(Extended::Reference { .. }) => Self::Reference,
                Some(Extended::Fun { .. } | Extended::Export { .. }) => Self::Fun,
                Some(Extended::Port { .. }) => Self::Port,
                Some(Extended::Pid { .. }) => Self::Pid,
                Some(Extended::Bits { .. }) => Self::Bits,
            },
        }
    }
}

/// Compares two terms as Erlang's `<` and `==` do. The recursion is as deep as the terms.
pub fn compare(a: TermRef<'_>, b: TermRef<'_>) -> Ordering {
    order(a, b, false)
}

/// In a map key, every integer is less than every float.
fn order(a: TermRef<'_>, b: TermRef<'_>, in_key: bool) -> Ordering {
    let (a_type, b_type) = (Type::of(a), Type::of(b));
    match (a, b) {
        (_, TermRef::Float(b)) if a_type == Type::Integer && !in_key => integer_to_float(a, b),
        (TermRef::Float(a), _) if b_type == Type::Integer && !in_key => integer_to_float(b, a).reverse(),
        _ if a_type != b_type => a_type.cmp(&b_type),
        (TermRef::Int(a), TermRef::Int(b)) => a.cmp(&b),
        _ if a_type == Type::Integer => as_integer(a).cmp(&as_integer(b)),
        _ if a_type == Type::Atom => name(a).cmp(&name(b)),
        _ if a_type == Type::Bits => as_bits(a).cmp(&as_bits(b)),
        // Identifiers and funs are tuples whose fields are in order of significance.
        (TermRef::Tuple(a), TermRef::Tuple(b)) => {
            a.len().cmp(&b.len()).then_with(|| pairwise(a.iter().zip(b), in_key))
        }
        (TermRef::List(a), TermRef::List(b)) => lists(a, b, in_key),
        (TermRef::Map(a), TermRef::Map(b)) => a.len().cmp(&b.len()).then_with(|| maps(a, b, in_key)),
        _ => a.compare(b),
    }
}

fn integer_to_float(integer: TermRef<'_>, float: f64) -> Ordering {
    match integer {
        TermRef::Int(_) => integer.compare(TermRef::Float(float)),
        _ => as_integer(integer).cmp(&BigInt::from_f64(float)).then(float.trunc().total_cmp(&float)),
    }
}

fn name(atom: TermRef<'_>) -> Option<&str> {
    match Extended::of(atom) {
        Some(Extended::Atom(name)) => Some(name),
        _ => atom.as_atom(),
    }
}

fn pairwise<'a, 'b>(pairs: impl Iterator<Item = (TermRef<'a>, TermRef<'b>)>, in_key: bool) -> Ordering {
    pairs.map(|(a, b)| order(a, b, in_key)).find(|found| found.is_ne()).unwrap_or(Ordering::Equal)
}

fn lists(a: SeqRef<'_>, b: SeqRef<'_>, in_key: bool) -> Ordering {
    let ((a_length, a_tail), (b_length, b_tail)) = (split_list(a), split_list(b));
    let shared = a_length.min(b_length);
    pairwise(a.iter().zip(b).take(shared), in_key).then_with(|| {
        // The rest of each list is either its improper tail or a list.
        match (a_tail.filter(|_| a_length == shared), b_tail.filter(|_| b_length == shared)) {
            (Some(a), Some(b)) => order(a, b, in_key),
            (Some(a), None) => Type::of(a).cmp(&Type::List),
            (None, Some(b)) => Type::List.cmp(&Type::of(b)),
            (None, None) => a_length.cmp(&b_length),
        }
    })
}

fn maps(a: MapRef<'_>, b: MapRef<'_>, in_key: bool) -> Ordering {
    let (a, b) = (sorted(a), sorted(b));
    pairwise(a.iter().zip(&b).map(|(a, b)| (a.0, b.0)), true)
        .then_with(|| pairwise(a.iter().zip(&b).map(|(a, b)| (a.1, b.1)), in_key))
}

fn sorted(map: MapRef<'_>) -> Vec<(TermRef<'_>, TermRef<'_>)> {
    let mut pairs: Vec<_> = map.iter().collect();
    pairs.sort_by(|a, b| order(a.0, b.0, true));
    pairs
}
