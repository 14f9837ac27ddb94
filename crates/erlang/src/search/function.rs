//! The functions that match specifications can call. A function returns `None` where Erlang raises an error.

use std::borrow::Cow;
use std::cmp::Ordering;
use std::collections::BTreeMap;

use mnemon_etf::{Extended, Type, as_bits, as_integer, compare, list_tail};
use mnemon_term::{Atom, Term, TermRef};
use num_bigint::Sign;

use super::{arithmetic, as_list, as_proper_list, as_tuple};

pub(super) type Unary = fn(&Term) -> Option<Term>;
pub(super) type Binary = fn(&Term, &Term) -> Option<Term>;

#[derive(Clone, Copy, Debug)]
pub(super) enum Function {
    Is(Type),
    Comparison(fn(Ordering) -> bool),
    /// Combines one or more booleans.
    Logical(fn(bool, bool) -> bool),
    Unary(Unary),
    Binary(Binary),
    Ternary(fn(&Term, &Term, &Term) -> Option<Term>),
}

impl Function {
    pub(super) fn find(name: &str, arity: usize) -> Option<Self> {
        Some(match (name, arity) {
            ("is_atom", 1) => Self::Is(Type::Atom),
            ("is_bitstring", 1) => Self::Is(Type::Bits),
            ("is_float", 1) => Self::Is(Type::Float),
            ("is_function", 1) => Self::Is(Type::Fun),
            ("is_integer", 1) => Self::Is(Type::Integer),
            ("is_list", 1) => Self::Is(Type::List),
            ("is_map", 1) => Self::Is(Type::Map),
            ("is_pid", 1) => Self::Is(Type::Pid),
            ("is_port", 1) => Self::Is(Type::Port),
            ("is_reference", 1) => Self::Is(Type::Reference),
            ("is_tuple", 1) => Self::Is(Type::Tuple),
            ("==", 2) => Self::Comparison(Ordering::is_eq),
            ("/=", 2) => Self::Comparison(Ordering::is_ne),
            ("<", 2) => Self::Comparison(Ordering::is_lt),
            ("=<", 2) => Self::Comparison(Ordering::is_le),
            (">", 2) => Self::Comparison(Ordering::is_gt),
            (">=", 2) => Self::Comparison(Ordering::is_ge),
            ("and", 1..) => Self::Logical(|a, b| a && b),
            ("or", 1..) => Self::Logical(|a, b| a || b),
            ("xor", 2) => Self::Logical(|a, b| a != b),
            ("binary_part", 3) => Self::Ternary(binary_part),
            ("is_record", 3) => Self::Ternary(is_record),
            (_, 1) => Self::Unary(unary(name)?),
            (_, 2) => Self::Binary(binary(name)?),
            _ => return None,
        })
    }

    pub(super) fn apply(self, arguments: &[Cow<'_, Term>]) -> Option<Term> {
        match (self, arguments) {
            (Self::Is(wanted), [a]) => Some(Term::from(Type::of(a.view()) == wanted)),
            (Self::Comparison(holds), [a, b]) => Some(Term::from(holds(compare(a.view(), b.view())))),
            (Self::Logical(combine), [first, rest @ ..]) => rest
                .iter()
                .try_fold(first.view().as_bool()?, |a, b| Some(combine(a, b.view().as_bool()?)))
                .map(Term::from),
            (Self::Unary(function), [a]) => function(a),
            (Self::Binary(function), [a, b]) => function(a, b),
            (Self::Ternary(function), [a, b, c]) => function(a, b, c),
            _ => None,
        }
    }
}

fn unary(name: &str) -> Option<Unary> {
    let function: Unary = match name {
        "is_binary" => |a| Some(Term::from(matches!(a, Term::Binary(_)))),
        "is_boolean" => |a| Some(Term::from(a.view().as_bool().is_some())),
        "is_number" => |a| Some(Term::from(matches!(Type::of(a.view()), Type::Integer | Type::Float))),
        "not" => |a| Some(Term::from(!a.view().as_bool()?)),
        "hd" => |a| as_list(a)?.0.first().cloned(),
        "tl" => |a| if let TermRef::List(list) = a.view() { list_tail(list, 1) } else { None },
        "length" => |a| count(as_proper_list(a)?.len()),
        "map_size" => |a| count(as_map(a)?.len()),
        "tuple_size" => |a| count(as_tuple(a)?.len()),
        "bit_size" => |a| count(as_bits(a.view())?.1),
        "byte_size" => |a| count(as_bits(a.view())?.0.len()),
        "size" => |a| match as_tuple(a) {
            Some(elements) => count(elements.len()),
            None => count(as_bits(a.view())?.1 / 8),
        },
        "node" => node,
        _ => return arithmetic::unary(name),
    };
    Some(function)
}

fn binary(name: &str) -> Option<Binary> {
    let function: Binary = match name {
        "=:=" => |a, b| Some(Term::from(a == b)),
        "=/=" => |a, b| Some(Term::from(a != b)),
        "min" => |a, b| Some(if compare(a.view(), b.view()).is_le() { a.clone() } else { b.clone() }),
        "max" => |a, b| Some(if compare(a.view(), b.view()).is_ge() { a.clone() } else { b.clone() }),
        "element" => |position, tuple| as_tuple(tuple)?.get(as_index(position)?.checked_sub(1)?).cloned(),
        "map_get" => |key, map| as_map(map)?.get(key).cloned(),
        "is_map_key" => |key, map| Some(Term::from(as_map(map)?.contains_key(key))),
        "is_function" => has_arity,
        "binary_part" => |bits, part| match as_tuple(part)? {
            [start, length] => binary_part(bits, start, length),
            _ => None,
        },
        _ => return arithmetic::binary(name),
    };
    Some(function)
}

fn count(value: impl TryInto<i64>) -> Option<Term> {
    value.try_into().ok().map(Term::Int)
}

fn as_index(term: &Term) -> Option<usize> {
    usize::try_from(term.as_int()?).ok()
}

fn as_map(term: &Term) -> Option<&BTreeMap<Term, Term>> {
    if let Term::Map(pairs) = term { Some(pairs) } else { None }
}

fn node(identifier: &Term) -> Option<Term> {
    match Extended::of(identifier.view())? {
        Extended::Pid { node, .. } | Extended::Port { node, .. } | Extended::Reference { node, .. } => {
            Atom::new(node).ok().map(mnemon_etf::atom)
        }
        _ => None,
    }
}

fn has_arity(fun: &Term, wanted: &Term) -> Option<Term> {
    let wanted = as_integer(wanted.view()).filter(|wanted| wanted.sign() != Sign::Minus)?;
    Some(Term::from(match Extended::of(fun.view()) {
        Some(Extended::Fun { arity, .. } | Extended::Export { arity, .. }) => {
            u8::try_from(&wanted).ok() == Some(arity)
        }
        _ => false,
    }))
}

fn is_record(term: &Term, name: &Term, size: &Term) -> Option<Term> {
    // Erlang requires a small integer, which has 60 bits.
    let is_valid = Type::of(name.view()) == Type::Atom && matches!(size.as_int()? >> 59, -1 | 0);
    let fits = as_tuple(term)
        .is_some_and(|parts| parts.first() == Some(name) && as_index(size) == Some(parts.len()));
    is_valid.then(|| Term::from(fits))
}

/// A negative length selects the bytes before `start`.
fn binary_part(bits: &Term, start: &Term, length: &Term) -> Option<Term> {
    let (bytes, size_bits) = as_bits(bits.view())?;
    let whole = bytes.get(..usize::try_from(size_bits / 8).ok()?)?;
    let start = as_index(start)?;
    let end = start.checked_add_signed(isize::try_from(length.as_int()?).ok()?)?;
    whole.get(start.min(end)..start.max(end)).map(Term::from)
}
