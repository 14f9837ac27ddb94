//! Key bytes: an order-preserving encoding whose `memcmp` order is the order of the terms.
//!
//! # Format, version 1
//!
//! A term's key bytes start with a tag. Tags follow the order of the types, with gaps for future types.
//!
//! | tag | term | after the tag |
//! |---|---|---|
//! | `02` `03` | used by a [`Collation`](crate::Collation) | |
//! | `04` `05` | in a map's keys only: an integer, a float | the number as below |
//! | `06`–`8A` | number (see below) | exponent, mantissa, and for [`Keying::Exact`] `01` integer or `02` float |
//! | `90` | atom | the name, escaped, ended by `00` |
//! | `98` `A0` `A8` `B0` | reserved: reference, fun, port, pid | |
//! | `B8` | tuple | size, elements |
//! | `C0` | map | size, keys in map-key order, values in the order of their keys |
//! | `C8` | empty list | nothing |
//! | `D0` | list | elements, ended by `00` |
//! | `D8` | binary | the bytes, escaped, ended by `00` |
//!
//! A number is ±1.mantissa × 2^exponent. Zero is tag `48`. For positive numbers, the tag is `49` for
//! exponents below 0, `4A` + exponent for 0 to 63, and `8A` above that. Negative numbers mirror these tags
//! below `48`. `49` and `8A` are followed by the exponent in 2 bytes, big-endian. After `49`, it has a bias
//! of 32,768. After `8A`, its first byte is below `FF`, which is reserved for longer exponents.
//!
//! The mantissa follows in groups of 7 bits, most significant first. The lowest bit of each byte is a
//! continuation bit. Trailing zero groups are omitted, but there is always at least one group. For negative
//! numbers, the exponent and mantissa are complemented. The scheme fits integers of any size, so larger
//! integers can be added without changing existing keys.
//!
//! Escaping replaces `00` with `01 01` and `01` with `01 02`. A size below 255 is one byte; a larger size is
//! `FF` followed by 8 bytes, big-endian.
//!
//! Every encoding is self-delimiting and none is a prefix of another, so encodings can be concatenated: if a
//! < b then a‖x < b‖y for any x and y. Keys are compared and split ([`split_first`]), but never decoded into
//! terms.

mod bytes;
mod number;
mod range;
mod walk;

pub use bytes::KeyBytes;
pub use number::NumberKey;
pub use range::{increment, successor_of_prefix};
pub use walk::split_first;

use crate::order::Mode;
use crate::view::{MapRef, SeqRef, TermRef};

pub(crate) const END: u8 = 0x00;
pub(crate) const ESCAPE: u8 = 0x01;
pub(crate) const NONE: u8 = 0x02;
pub(crate) const SOME: u8 = 0x03;
pub(crate) const MAP_KEY_INT: u8 = 0x04;
pub(crate) const MAP_KEY_FLOAT: u8 = 0x05;
pub(crate) const ATOM: u8 = 0x90;
pub(crate) const TUPLE: u8 = 0xB8;
pub(crate) const MAP: u8 = 0xC0;
pub(crate) const NIL: u8 = 0xC8;
pub(crate) const LIST: u8 = 0xD0;
pub(crate) const BINARY: u8 = 0xD8;
/// A size of 255 or more follows in 8 bytes.
pub(crate) const LONG_SIZE: u8 = 0xFF;

/// Determines which terms share a key and how keys are ordered.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Keying {
    /// 1 and 1.0 are two keys; the order is that of `Term`'s `Ord`. For `set` and `bag`.
    Exact,
    /// 1 and 1.0 are one key; the order is [`Term::compare`](crate::Term::compare). For `ordered_set` and
    /// anything else that evaluates range conditions.
    Numeric,
}

impl Keying {
    pub(crate) fn mode(self) -> Mode {
        match self {
            Self::Exact => Mode::Exact,
            Self::Numeric => Mode::Numeric,
        }
    }
}

/// Appends the key bytes of a term (a [`TermRef`], a `&Term`, an `i64`, a `&str`, …) to `out`. Small integers
/// take 2 to 4 bytes, and a binary takes its length plus 2. O(size). Allocates only in `out`, except for maps
/// in a [`Term`](crate::Term) tree that mix integer and float keys.
///
/// ```
/// use mnemon_term::{Keying, Term, key};
///
/// let bytes_of = |term: &Term, keying| {
///     let mut bytes = Vec::new();
///     key::encode(term, keying, &mut bytes);
///     bytes
/// };
/// let (one, float) = (Term::from(1), Term::float(1.0)?);
/// assert_eq!(bytes_of(&one, Keying::Numeric), bytes_of(&float, Keying::Numeric));
/// assert!(bytes_of(&one, Keying::Exact) < bytes_of(&float, Keying::Exact));
/// assert!(bytes_of(&Term::from(-5), Keying::Exact) < bytes_of(&one, Keying::Exact));
/// # Ok::<(), mnemon_term::Error>(())
/// ```
#[inline]
pub fn encode<'t>(term: impl Into<TermRef<'t>>, keying: Keying, out: &mut Vec<u8>) {
    put(term.into(), keying.mode(), out);
}

fn put(term: TermRef<'_>, mode: Mode, out: &mut Vec<u8>) {
    match term {
        TermRef::Int(value) => out.extend_from_slice(&NumberKey::int_in(value, mode)),
        TermRef::Float(value) => out.extend_from_slice(&NumberKey::float_in(value, mode)),
        TermRef::Atom(name) => put_bytes(ATOM, name.as_bytes(), out),
        TermRef::Binary(bytes) => put_bytes(BINARY, bytes, out),
        TermRef::Tuple(elements) => put_tuple(elements, mode, out),
        TermRef::List(elements) => put_list(elements, mode, out),
        TermRef::Map(pairs) => put_map(pairs, mode, out),
    }
}

fn put_bytes(tag: u8, bytes: &[u8], out: &mut Vec<u8>) {
    out.reserve(bytes.len() + 2);
    out.push(tag);
    let mut rest = bytes;
    while !is_plain(rest)
        && let Some(at) = rest.iter().position(|&byte| byte <= ESCAPE)
    {
        let (plain, special) = rest.split_at(at);
        out.extend_from_slice(plain);
        let Some((&byte, after)) = special.split_first() else {
            break;
        };
        out.extend_from_slice(&[ESCAPE, byte + 1]);
        rest = after;
    }
    out.extend_from_slice(rest);
    out.push(END);
}

/// Whether no byte needs escaping, which is typical for text. Checks eight bytes at a time (SWAR).
#[inline]
fn is_plain(bytes: &[u8]) -> bool {
    const LOWS: u64 = 0x0101_0101_0101_0101;
    const HIGHS: u64 = LOWS << 7;
    let (words, rest) = bytes.as_chunks::<8>();
    // Subtracting 2 sets the high bit of a byte below 2; `!word` excludes bytes whose high bit was already
    // set.
    let any_low = |word: u64| word.wrapping_sub(2 * LOWS) & !word & HIGHS != 0;
    !words.iter().any(|word| any_low(u64::from_le_bytes(*word))) && rest.iter().all(|&byte| byte > ESCAPE)
}

fn put_tuple(elements: SeqRef<'_>, mode: Mode, out: &mut Vec<u8>) {
    out.push(TUPLE);
    put_size(elements.len(), out);
    for element in elements {
        put(element, mode, out);
    }
}

fn put_list(elements: SeqRef<'_>, mode: Mode, out: &mut Vec<u8>) {
    if elements.is_empty() {
        return out.push(NIL);
    }
    out.push(LIST);
    for element in elements {
        put(element, mode, out);
    }
    out.push(END);
}

fn put_map(pairs: MapRef<'_>, mode: Mode, out: &mut Vec<u8>) {
    out.push(MAP);
    put_size(pairs.len(), out);
    if pairs.is_sorted() {
        for (key, _) in pairs.stored() {
            put(key, Mode::MapKey, out);
        }
        for (_, value) in pairs.stored() {
            put(value, mode, out);
        }
        return;
    }
    // Every key is encoded once, then the encodings are sorted.
    let mut sorted: Vec<_> = pairs.stored().map(|(key, value)| (map_key(key), value)).collect();
    sorted.sort_by(|(a, _), (b, _)| a.cmp(b));
    for (key, _) in &sorted {
        out.extend_from_slice(key);
    }
    for (_, value) in sorted {
        put(value, mode, out);
    }
}

/// The bytes of a map's key, which sort in map-key order.
pub(crate) fn map_key(key: TermRef<'_>) -> Vec<u8> {
    let mut bytes = Vec::new();
    put(key, Mode::MapKey, &mut bytes);
    bytes
}

/// Returns the key bytes of a map in the given mode.
pub(crate) fn map(pairs: MapRef<'_>, mode: Mode) -> Vec<u8> {
    let mut bytes = Vec::new();
    put_map(pairs, mode, &mut bytes);
    bytes
}

fn put_size(size: usize, out: &mut Vec<u8>) {
    match u8::try_from(size) {
        Ok(size) if size != LONG_SIZE => out.push(size),
        _ => {
            out.push(LONG_SIZE);
            out.extend_from_slice(&(size as u64).to_be_bytes());
        }
    }
}
