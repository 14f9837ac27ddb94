//! Decodes terms from untrusted bytes.

mod extended;

use std::collections::BTreeMap;

use mnemon_term::{Atom, MAX_DEPTH, Term};
use num_bigint::{BigInt, Sign};

use crate::error::{Error, Foreign, Result};
use crate::extended::{atom, cons, integer};
use crate::number::{float, float_text};
use crate::{Limits, tag};

/// A cursor that reads terms in sequence and can read tuples element by element.
///
/// The input has no version byte; [`unpack`](crate::unpack) strips it. After an error, the reader's position
/// is somewhere inside the term. [`Reader::skip`] skips a term of any type, including types that
/// [`Reader::term`] rejects.
///
/// ```
/// use mnemon_etf::{Limits, Reader, unpack};
///
/// // term_to_binary({call, <0.9.0>, 7}): the pid is kept as raw bytes.
/// let bytes = b"\x83h\x03w\x04callXw\x0dnonode@nohost\0\0\0\x09\0\0\0\0\0\0\0\0a\x07";
/// let unpacked = unpack(bytes, Limits::default())?;
/// let mut reader = Reader::new(&unpacked.body, Limits::default());
/// assert_eq!(reader.tuple()?, 3);
/// assert_eq!(reader.atom()?.as_str(), "call");
/// let pid: &[u8] = reader.skip()?;
/// assert_eq!(pid.len(), 28);
/// assert_eq!(reader.term()?.as_int(), Some(7));
/// assert!(reader.rest().is_empty());
/// # Ok::<(), mnemon_etf::Error>(())
/// ```
#[derive(Debug, Clone)]
pub struct Reader<'a> {
    bytes: &'a [u8],
    at: usize,
    limits: Limits,
    /// How many more terms may be decoded before the limit is reached.
    terms: usize,
}

impl<'a> Reader<'a> {
    /// Creates a reader at the start of `bytes`. The term limit in `limits` applies to all reads together.
    /// The byte limit does not apply, because `bytes` is already in memory.
    pub fn new(bytes: &'a [u8], limits: Limits) -> Self {
        Self { bytes, at: 0, limits, terms: limits.terms }
    }

    /// How many bytes have been read.
    pub fn offset(&self) -> usize {
        self.at
    }

    /// The bytes that have not been read.
    pub fn rest(&self) -> &'a [u8] {
        self.bytes.get(self.at..).unwrap_or_default()
    }

    /// Reads a term.
    ///
    /// # Errors
    /// [`Error::Foreign`] if [`Term`] cannot represent the term or a part of it; other errors if the input is
    /// malformed or exceeds the limits.
    pub fn term(&mut self) -> Result<Term> {
        self.nested(0)
    }

    /// Reads a tuple header and returns the arity. The elements follow.
    ///
    /// # Errors
    /// [`Error::Malformed`] if the next term is not a tuple; [`Error::Truncated`]; [`Error::TooLarge`].
    pub fn tuple(&mut self) -> Result<usize> {
        let start = self.at;
        let count = match self.byte()? {
            tag::SMALL_TUPLE => usize::from(self.byte()?),
            tag::LARGE_TUPLE => self.length()?,
            _ => return Err(Error::Malformed { offset: start, reason: "a tuple was expected" }),
        };
        self.claim(count, 1)
    }

    /// Reads an atom.
    ///
    /// # Errors
    /// [`Error::Malformed`] if the next term is not an atom; [`Error::Truncated`].
    pub fn atom(&mut self) -> Result<Atom> {
        let start = self.at;
        let malformed = |reason| Error::Malformed { offset: start, reason };
        let (length, is_utf8) = match self.byte()? {
            tag::ATOM => (usize::from(self.short()?), false),
            tag::SMALL_ATOM => (usize::from(self.byte()?), false),
            tag::ATOM_UTF8 => (usize::from(self.short()?), true),
            tag::SMALL_ATOM_UTF8 => (usize::from(self.byte()?), true),
            _ => return Err(malformed("an atom was expected")),
        };
        let name = self.take(length)?;
        let name = match std::str::from_utf8(name) {
            Ok(name) if is_utf8 || name.is_ascii() => Atom::new(name),
            _ if is_utf8 => return Err(malformed("the name of an atom is not UTF-8")),
            // In Latin-1, each byte is its own code point.
            _ => Atom::new(name.iter().map(|&byte| char::from(byte)).collect::<String>()),
        };
        name.map_err(|_| malformed("an atom has more than 255 characters"))
    }

    fn nested(&mut self, depth: usize) -> Result<Term> {
        let start = self.at;
        let foreign = |what| Error::Foreign { what, offset: start };
        Ok(match self.byte()? {
            tag::SMALL_INTEGER => Term::Int(i64::from(self.byte()?)),
            tag::INTEGER => Term::Int(i64::from(i32::from_be_bytes(*self.chunk()?))),
            tag::SMALL_BIG => {
                let length = usize::from(self.byte()?);
                self.big(length, depth)?
            }
            tag::LARGE_BIG => {
                let length = self.length()?;
                self.big(length, depth)?
            }
            tag::NEW_FLOAT => Term::Float(float(f64::from_be_bytes(*self.chunk()?)).map_err(foreign)?),
            tag::FLOAT => match float_text(self.take(31)?) {
                Some(value) => Term::Float(value.map_err(foreign)?),
                None => {
                    return Err(Error::Malformed {
                        offset: start,
                        reason: "the text of a float is not a number",
                    });
                }
            },
            tag::ATOM | tag::SMALL_ATOM | tag::ATOM_UTF8 | tag::SMALL_ATOM_UTF8 => {
                self.at = start;
                let name = self.atom()?;
                self.admit(atom(name), depth)?
            }
            tag::BINARY => {
                let length = self.length()?;
                Term::Binary(self.take(length)?.to_vec())
            }
            tag::NIL => Term::List(Vec::new()),
            tag::STRING | tag::LIST => {
                self.at = start;
                self.list(child_depth(depth)?)?
            }
            tag::SMALL_TUPLE | tag::LARGE_TUPLE => {
                self.at = start;
                let (depth, count) = (child_depth(depth)?, self.tuple()?);
                let mut elements = Vec::with_capacity(count);
                for _ in 0..count {
                    elements.push(self.nested(depth)?);
                }
                Term::Tuple(elements)
            }
            tag::MAP => self.map(child_depth(depth)?, start)?,
            tag::FUN => return Err(foreign(Foreign::Fun)),
            found => self.extended(found, depth, start)?,
        })
    }

    fn big(&mut self, length: usize, depth: usize) -> Result<Term> {
        let sign = if self.byte()? == 0 { Sign::Plus } else { Sign::Minus };
        let value = BigInt::from_bytes_le(sign, self.take(length)?);
        self.admit(integer(&value), depth)
    }

    /// Reads a list that may consist of several segments. Encoders other than Erlang's may write another
    /// segment as a segment's tail.
    fn list(&mut self, depth: usize) -> Result<Term> {
        let mut elements = Vec::new();
        loop {
            let start = self.at;
            match self.byte()? {
                tag::NIL => return Ok(Term::List(elements)),
                tag::STRING => {
                    let length = usize::from(self.short()?);
                    let length = self.claim(length, 1)?;
                    elements.extend(self.take(length)?.iter().map(|&byte| Term::Int(i64::from(byte))));
                    return Ok(Term::List(elements));
                }
                tag::LIST => {
                    let count = self.length()?;
                    let count = self.claim(count, 1)?;
                    elements.reserve(count);
                    for _ in 0..count {
                        elements.push(self.nested(depth)?);
                    }
                }
                _ => {
                    self.at = start;
                    self.spend(2)?;
                    return Ok(cons(elements, self.nested(depth)?));
                }
            }
        }
    }

    fn map(&mut self, depth: usize, start: usize) -> Result<Term> {
        let pairs = self.length()?;
        let pairs = self.claim(pairs, 2)?;
        let mut map = BTreeMap::new();
        for _ in 0..pairs {
            let key = self.nested(depth)?;
            if map.insert(key, self.nested(depth)?).is_some() {
                return Err(Error::Malformed { offset: start, reason: "a map has the same key twice" });
            }
        }
        Ok(Term::Map(map))
    }

    /// Deducts `count * each` terms from the budget, so that `count` is safe to use as a buffer size. Each
    /// term takes at least one byte of input.
    pub(crate) fn claim(&mut self, count: usize, each: usize) -> Result<usize> {
        let terms = count.saturating_mul(each);
        if terms > self.rest().len() {
            return Err(Error::Truncated { offset: self.bytes.len() });
        }
        self.spend(terms)?;
        Ok(count)
    }

    fn spend(&mut self, terms: usize) -> Result<()> {
        let too_large = Error::TooLarge { what: "terms", limit: self.limits.terms };
        self.terms = self.terms.checked_sub(terms).ok_or(too_large)?;
        Ok(())
    }

    pub(crate) fn byte(&mut self) -> Result<u8> {
        Ok(u8::from_be_bytes(*self.chunk()?))
    }

    pub(crate) fn short(&mut self) -> Result<u16> {
        Ok(u16::from_be_bytes(*self.chunk()?))
    }

    pub(crate) fn length(&mut self) -> Result<usize> {
        // A length that overflows `usize` exceeds any input.
        Ok(usize::try_from(u32::from_be_bytes(*self.chunk()?)).unwrap_or(usize::MAX))
    }

    fn chunk<const N: usize>(&mut self) -> Result<&'a [u8; N]> {
        let chunk = self.rest().first_chunk().ok_or(Error::Truncated { offset: self.bytes.len() })?;
        self.at += N;
        Ok(chunk)
    }

    pub(crate) fn take(&mut self, length: usize) -> Result<&'a [u8]> {
        let taken = self.rest().get(..length).ok_or(Error::Truncated { offset: self.bytes.len() })?;
        self.at += length;
        Ok(taken)
    }
}

/// Returns the depth of the contents of a container at `depth`.
fn child_depth(depth: usize) -> Result<usize> {
    if depth < MAX_DEPTH { Ok(depth + 1) } else { Err(Error::TooDeep) }
}

/// Returns the depth of the fields of a reserved tuple at `depth`.
fn reserved_depth(depth: usize) -> Result<usize> {
    child_depth(child_depth(depth)?)
}
