//! The stored form of the Erlang values that [`Term`] has no variant for.
//!
//! Programs match [`Term`] exhaustively, so these values use shapes that contain the reserved atom `MARKER`:
//! `{[MARKER, Kind, Field, …]}`, and `[Element, …, MARKER, Tail]` for an improper list. Kinds and fields are
//! arranged to sort as in Erlang. `docs/reference/erlang-terms.md` lists them; they are part of the storage format.
//!
//! Invariants: each Erlang value has one stored form. The decoder escapes reserved atoms, so no other Erlang
//! value has that form. A shape with invalid fields is an ordinary tuple or list.

use mnemon_term::{Atom, SeqRef, Term, TermRef};
use num_bigint::{BigInt, Sign};

const MARKER: &str = "$mnemon:erlang";

const INTEGER: &str = "1:integer";
const ATOM: &str = "2:atom";
pub(crate) const REFERENCE: &str = "3:reference";
pub(crate) const FUN: &str = "4:fun";
pub(crate) const EXPORT: &str = "5:export";
pub(crate) const PORT: &str = "6:port";
pub(crate) const PID: &str = "7:pid";
pub(crate) const BITS: &str = "8:bits";

/// The length of the longest shape, which is that of a local fun.
const MAX_PARTS: usize = 9;
const MAX_REFERENCE_WORDS: usize = 5;

/// A view of an Erlang value that is stored as a reserved tuple.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
#[allow(missing_docs, reason = "the fields are named as in Erlang's documentation of the format")]
pub enum Extended<'a> {
    /// An integer below `i64::MIN` or above `u128::MAX`, in big-endian two's complement.
    Integer(&'a [u8]),
    /// An atom whose name is reserved.
    Atom(&'a str),
    /// A reference. Its most significant word comes first.
    Reference { node: &'a str, creation: u32, words: SeqRef<'a> },
    /// A local fun, with the values of its free variables.
    Fun {
        module: &'a str,
        index: u32,
        old_uniq: i32,
        free: SeqRef<'a>,
        arity: u8,
        uniq: &'a [u8; 16],
        old_index: i32,
    },
    /// `fun Module:Function/Arity`.
    Export { module: &'a str, function: &'a str, arity: u8 },
    /// A port.
    Port { node: &'a str, creation: u32, id: u64 },
    /// A process identifier.
    Pid { serial: u32, id: u32, node: &'a str, creation: u32 },
    /// A bit string that uses only the highest 1 to 7 `bits` of its last byte.
    Bits { bytes: &'a [u8], bits: u8 },
}

impl<'a> Extended<'a> {
    /// Recognises a reserved tuple. Returns `None` for any other term.
    pub fn of(term: TermRef<'a>) -> Option<Self> {
        let parts = match term {
            TermRef::Tuple(outer) if outer.len() == 1 => outer.get(0)?,
            _ => return None,
        };
        let TermRef::List(parts) = parts else { return None };
        if parts.len() > MAX_PARTS || parts.get(0)?.as_atom()? != MARKER {
            return None;
        }
        let fields: Vec<_> = parts.iter().skip(2).collect();
        Self::from_fields(parts.get(1)?.as_atom()?, &fields)
    }

    fn from_fields(kind: &str, fields: &[TermRef<'a>]) -> Option<Self> {
        Some(match (kind, fields) {
            (INTEGER, &[TermRef::Int(_), TermRef::Binary(bytes)]) => Self::Integer(bytes),
            (ATOM, &[name]) => Self::Atom(name.as_str().filter(|name| is_reserved(name))?),
            (REFERENCE, &[node, creation, TermRef::Tuple(words)])
                if words.len() <= MAX_REFERENCE_WORDS
                    && words.iter().all(|word| narrow::<u32>(word).is_some()) =>
            {
                Self::Reference { node: node.as_atom()?, creation: narrow(creation)?, words }
            }
            (FUN, &[module, index, old_uniq, TermRef::Tuple(free), arity, uniq, old_index]) => Self::Fun {
                module: module.as_atom()?,
                index: narrow(index)?,
                old_uniq: narrow(old_uniq)?,
                free,
                arity: narrow(arity)?,
                uniq: uniq.as_bytes()?.try_into().ok()?,
                old_index: narrow(old_index)?,
            },
            (EXPORT, &[module, function, arity]) => Self::Export {
                module: module.as_atom()?,
                function: function.as_atom()?,
                arity: narrow(arity)?,
            },
            (PORT, &[node, creation, high, low]) => {
                let id = (u64::from(narrow::<u32>(high)?) << 32) | u64::from(narrow::<u32>(low)?);
                Self::Port { node: node.as_atom()?, creation: narrow(creation)?, id }
            }
            (PID, &[serial, id, node, creation]) => Self::Pid {
                serial: narrow(serial)?,
                id: narrow(id)?,
                node: node.as_atom()?,
                creation: narrow(creation)?,
            },
            (BITS, &[TermRef::Binary(bytes), bits @ TermRef::Int(1..=7)]) if !bytes.is_empty() => {
                Self::Bits { bytes, bits: narrow(bits)? }
            }
            _ => return None,
        })
    }

    /// Two terms between which all reserved tuples sort in the order of [`Term`].
    pub fn bounds() -> (Term, Term) {
        (wrap("0", []), wrap("9", []))
    }
}

pub(crate) fn narrow<T: TryFrom<i64>>(term: TermRef<'_>) -> Option<T> {
    T::try_from(term.as_int()?).ok()
}

pub(crate) fn wrap(kind: &'static str, fields: impl IntoIterator<Item = Term>) -> Term {
    Term::tuple([Term::list([Term::atom(MARKER), Term::atom(kind)].into_iter().chain(fields))])
}

fn is_reserved(name: &str) -> bool {
    name == MARKER || TermRef::Atom(name).is_integer()
}

/// The stored form of an Erlang atom.
pub fn atom(name: Atom) -> Term {
    if is_reserved(name.as_str()) { wrap(ATOM, [Term::from(name.as_str())]) } else { Term::Atom(name) }
}

/// The stored form of an integer of any size.
pub fn integer(value: &BigInt) -> Term {
    if let Ok(small) = i64::try_from(value) {
        return Term::Int(small);
    }
    if let Ok(large) = u128::try_from(value) {
        return Term::unsigned(large);
    }
    let bytes = value.to_signed_bytes_be();
    // The signed length makes these integers sort by value.
    let length = i64::try_from(bytes.len()).unwrap_or(i64::MAX);
    let length = if value.sign() == Sign::Minus { -length } else { length };
    wrap(INTEGER, [Term::Int(length), Term::Binary(bytes)])
}

/// The value of an integer of any size.
pub fn as_integer(term: TermRef<'_>) -> Option<BigInt> {
    match Extended::of(term) {
        Some(Extended::Integer(bytes)) => Some(BigInt::from_signed_bytes_be(bytes)),
        _ => term.as_int().map(BigInt::from).or_else(|| term.as_large_int().map(BigInt::from)),
    }
}

/// The bytes of a binary or bit string, and its length in bits.
pub fn as_bits(term: TermRef<'_>) -> Option<(&[u8], u64)> {
    let (bytes, unused) = match Extended::of(term) {
        Some(Extended::Bits { bytes, bits }) => (bytes, 8 - bits),
        _ => (term.as_bytes()?, 0),
    };
    Some((bytes, bytes.len() as u64 * 8 - u64::from(unused)))
}

/// The stored form of `[Element, … | Tail]`. Without elements, it is the tail.
pub fn cons(mut elements: Vec<Term>, tail: Term) -> Term {
    match tail {
        tail if elements.is_empty() => return tail,
        Term::List(rest) => elements.extend(rest),
        tail => elements.extend([Term::atom(MARKER), tail]),
    }
    Term::List(elements)
}

/// The number of elements of a stored list, and its tail if the list is improper. O(length).
pub fn split_list(list: SeqRef<'_>) -> (usize, Option<TermRef<'_>>) {
    let length = list.len();
    if length > 2
        && list.get(length - 2).and_then(TermRef::as_atom) == Some(MARKER)
        && let Some(tail) = list.get(length - 1)
        && !matches!(tail, TermRef::List(_))
    {
        return (length - 2, Some(tail));
    }
    (length, None)
}

/// Copies the rest of a stored list after `count` elements. Returns `None` if it has fewer elements.
pub fn list_tail(list: SeqRef<'_>, count: usize) -> Option<Term> {
    match split_list(list) {
        (length, _) if length < count => None,
        (length, Some(tail)) if length == count => tail.to_term().ok(),
        _ => list
            .iter()
            .skip(count)
            .map(|element| element.to_term().ok())
            .collect::<Option<_>>()
            .map(Term::List),
    }
}
