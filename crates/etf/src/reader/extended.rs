//! Decodes identifiers, funs and bit strings. All encodings of a value produce the same stored form.

use mnemon_term::Term;

use super::{Reader, child_depth, reserved_depth};
use crate::error::{Error, Result};
use crate::extended::{BITS, EXPORT, Extended, FUN, PID, PORT, REFERENCE, wrap};
use crate::tag;

impl Reader<'_> {
    /// Reads the term that begins at `start`, whose tag `found` has already been read.
    pub(super) fn extended(&mut self, found: u8, depth: usize, start: usize) -> Result<Term> {
        let malformed = |reason| Error::Malformed { offset: start, reason };
        let (kind, fields) = match found {
            tag::PID | tag::NEW_PID => {
                let (node, id, serial) = (self.name()?, self.word()?, self.word()?);
                (PID, vec![serial, id, node, self.creation(found)?])
            }
            tag::PORT | tag::NEW_PORT | tag::V4_PORT => {
                let node = self.name()?;
                let high = if found == tag::V4_PORT { self.word()? } else { Term::Int(0) };
                let low = self.word()?;
                (PORT, vec![node, self.creation(found)?, high, low])
            }
            tag::REFERENCE | tag::NEW_REFERENCE | tag::NEWER_REFERENCE => {
                child_depth(reserved_depth(depth)?)?;
                (REFERENCE, self.reference(found)?)
            }
            tag::EXPORT => (EXPORT, vec![self.name()?, self.name()?, self.nested(reserved_depth(depth)?)?]),
            tag::NEW_FUN => (FUN, self.fun(child_depth(reserved_depth(depth)?)?, start)?),
            tag::BIT_BINARY => {
                let (length, bits) = (self.length()?, self.byte()?);
                let mut bytes = self.take(length)?.to_vec();
                match (bytes.last_mut(), bits) {
                    (None, 0) | (Some(_), 8) => return Ok(Term::Binary(bytes)),
                    (Some(last), 1..=7) => *last &= u8::MAX << (8 - bits),
                    _ => return Err(malformed("the last byte of a bit string must have 1 to 8 bits")),
                }
                (BITS, vec![Term::Binary(bytes), Term::Int(bits.into())])
            }
            _ => return Err(malformed("unknown term tag")),
        };
        let term = self.admit(wrap(kind, fields), depth)?;
        if Extended::of(term.view()).is_none() {
            return Err(malformed("a field of a reference or fun is out of range"));
        }
        Ok(term)
    }

    /// Applies the limits to a value that may be stored as a reserved tuple.
    pub(super) fn admit(&mut self, term: Term, depth: usize) -> Result<Term> {
        if let Term::Tuple(outer) = &term
            && let [Term::List(parts)] = outer.as_slice()
        {
            reserved_depth(depth)?;
            self.spend(1 + parts.len())?;
        }
        Ok(term)
    }

    fn reference(&mut self, found: u8) -> Result<Vec<Term>> {
        let count = if found == tag::REFERENCE { 1 } else { usize::from(self.short()?) };
        let (count, node) = (self.claim(count, 1)?, self.name()?);
        if found == tag::REFERENCE {
            let word = self.word()?;
            return Ok(vec![node, self.creation(found)?, Term::tuple([word])]);
        }
        let creation = self.creation(found)?;
        let mut words = (0..count).map(|_| self.word()).collect::<Result<Vec<_>>>()?;
        words.reverse();
        Ok(vec![node, creation, Term::Tuple(words)])
    }

    /// `depth` is the depth of the free variables.
    fn fun(&mut self, depth: usize, start: usize) -> Result<Vec<Term>> {
        let (size, arity) = (self.length()?, Term::Int(self.byte()?.into()));
        let (uniq, index, count) = (Term::from(self.take(16)?), self.word()?, self.length()?);
        let (module, old_index, old_uniq) = (self.name()?, self.nested(depth)?, self.nested(depth)?);
        // Funs that differ only in the process that created them are equal, so that pid is not stored.
        self.skip()?;
        let count = self.claim(count, 1)?;
        let free = (0..count).map(|_| self.nested(depth)).collect::<Result<Vec<_>>>()?;
        if self.offset() - start - 1 != size {
            return Err(Error::Malformed { offset: start, reason: "the declared length of a fun is wrong" });
        }
        Ok(vec![module, index, old_uniq, Term::Tuple(free), arity, uniq, old_index])
    }

    fn creation(&mut self, found: u8) -> Result<Term> {
        match found {
            tag::PID | tag::PORT | tag::REFERENCE | tag::NEW_REFERENCE => Ok(Term::Int(self.byte()?.into())),
            _ => self.word(),
        }
    }

    fn name(&mut self) -> Result<Term> {
        self.atom().map(Term::Atom)
    }

    fn word(&mut self) -> Result<Term> {
        Ok(Term::from(u32::from_be_bytes(*self.chunk()?)))
    }
}
