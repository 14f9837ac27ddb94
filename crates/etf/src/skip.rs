//! Skips a term of any type, without recursion and without decoding it.

use crate::error::{Error, Foreign, Result};
use crate::reader::Reader;
use crate::tag;

impl<'a> Reader<'a> {
    /// Skips a term of any type and returns its bytes, which can be embedded wherever an encoded term is
    /// expected. O(length).
    ///
    /// # Errors
    /// [`Error::Truncated`], or [`Error::Malformed`] for an unknown tag. The contents of numbers, atoms and
    /// binaries are not validated.
    pub fn skip(&mut self) -> Result<&'a [u8]> {
        let (start, bytes) = (self.offset(), self.rest());
        // Terms left to skip. Each takes at least one byte, so the input's length bounds the loop.
        let mut pending: u64 = 1;
        while pending > 0 {
            pending = pending - 1 + self.skip_head()?;
        }
        Ok(bytes.get(..self.offset() - start).unwrap_or_default())
    }

    /// Reads a list and returns the raw bytes of each element, regardless of its type.
    ///
    /// # Errors
    /// [`Error::Malformed`] if the next term is not a list or uses the string encoding; [`Error::Foreign`] if
    /// the list is improper; [`Error::TooLarge`]; any error of [`Reader::skip`].
    pub fn elements(&mut self) -> Result<Vec<&'a [u8]>> {
        let start = self.offset();
        let count = match self.byte()? {
            tag::NIL => return Ok(Vec::new()),
            tag::LIST => self.length()?,
            _ => return Err(Error::Malformed { offset: start, reason: "a list of terms was expected" }),
        };
        let count = self.claim(count, 1)?;
        let mut elements = Vec::with_capacity(count);
        for _ in 0..count {
            elements.push(self.skip()?);
        }
        let end = self.offset();
        match self.byte()? {
            tag::NIL => Ok(elements),
            _ => Err(Error::Foreign { what: Foreign::ImproperList, offset: end }),
        }
    }

    /// Skips a term except for its nested terms, and returns the number of nested terms.
    fn skip_head(&mut self) -> Result<u64> {
        let start = self.offset();
        let length = match self.byte()? {
            tag::NIL => 0,
            tag::SMALL_INTEGER => 1,
            tag::INTEGER => 4,
            tag::NEW_FLOAT => 8,
            tag::FLOAT => 31,
            tag::ATOM | tag::ATOM_UTF8 | tag::STRING => usize::from(self.short()?),
            tag::SMALL_ATOM | tag::SMALL_ATOM_UTF8 => usize::from(self.byte()?),
            tag::SMALL_BIG => 1 + usize::from(self.byte()?),
            tag::LARGE_BIG | tag::BIT_BINARY => self.length()?.saturating_add(1),
            tag::BINARY => self.length()?,
            // A fun's length includes the 4-byte length field.
            tag::NEW_FUN => match self.length()?.checked_sub(4) {
                Some(length) => length,
                None => {
                    return Err(Error::Malformed {
                        offset: start,
                        reason: "the declared length of a fun is less than 4 bytes",
                    });
                }
            },
            tag::SMALL_TUPLE => return Ok(u64::from(self.byte()?)),
            tag::LARGE_TUPLE => return Ok(self.length()? as u64),
            // The tail counts as one more term.
            tag::LIST => return Ok(self.length()? as u64 + 1),
            tag::MAP => return Ok(self.length()? as u64 * 2),
            tag::EXPORT => return Ok(3),
            // A pid, a module, two integers and the captured variables.
            tag::FUN => return Ok(self.length()? as u64 + 4),
            tag::PID => self.skip_node_name(9)?,
            tag::NEW_PID | tag::V4_PORT => self.skip_node_name(12)?,
            tag::PORT | tag::REFERENCE => self.skip_node_name(5)?,
            tag::NEW_PORT => self.skip_node_name(8)?,
            tag::NEW_REFERENCE => {
                let words = usize::from(self.short()?);
                self.skip_node_name(1 + 4 * words)?
            }
            tag::NEWER_REFERENCE => {
                let words = usize::from(self.short()?);
                self.skip_node_name(4 + 4 * words)?
            }
            _ => return Err(Error::Malformed { offset: start, reason: "unknown term tag" }),
        };
        self.take(length)?;
        Ok(0)
    }

    /// Skips the node name of an identifier and returns `length`, the number of bytes that follow the name.
    fn skip_node_name(&mut self, length: usize) -> Result<usize> {
        self.atom().map(|_| length)
    }
}
