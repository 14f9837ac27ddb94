//! Records: rows as encoded bytes, owned ([`Record`]) or borrowed ([`RecordRef`]). This module has the row
//! operations; [`wire`] defines the format.

use std::fmt;

use crate::error::{Error, Result};
use crate::term::Term;
use crate::view::{SeqIter, SeqRef, TermRef, malformed_view_error};
use crate::wire::encoder::Encoder;
use crate::wire::{self, MAX_ARITY};

/// A row: one to 255 terms, of which the first is the key, as compact bytes.
///
/// The encoding is canonical, so records are equal (and hash equally) exactly when their terms are equal.
///
/// ```
/// use mnemon_term::{Record, Term, TermRef};
///
/// let record = Record::new(&[Term::atom("alice"), Term::from(41)])?;
/// let older = record.as_ref().with(1, 42)?;
/// assert_eq!(older.as_ref().get(1).and_then(TermRef::as_int), Some(42));
/// assert_eq!(older.as_ref().get(0).and_then(TermRef::as_atom), Some("alice"));
/// # Ok::<(), mnemon_term::Error>(())
/// ```
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct Record(Vec<u8>);

impl Record {
    /// Creates a record from `&Term`s, [`TermRef`]s or values that convert to them.
    ///
    /// # Errors
    /// [`Error::EmptyRecord`] for no terms, [`Error::TooManyAttributes`] for more than 255,
    /// [`Error::TooDeep`] or [`Error::TooLarge`]. Manually constructed views can also cause the errors of
    /// [`TermRef::to_term`].
    pub fn new<'t, I>(terms: I) -> Result<Self>
    where
        I: IntoIterator,
        I::Item: Into<TermRef<'t>>,
    {
        let mut builder = RecordBuilder::new();
        for term in terms {
            builder.push(term)?;
        }
        builder.finish()
    }

    /// Creates a record from untrusted bytes, validated as by [`RecordRef::parse`].
    ///
    /// # Errors
    /// As [`RecordRef::parse`].
    pub fn from_bytes(bytes: impl Into<Vec<u8>>) -> Result<Self> {
        let bytes = bytes.into();
        wire::validate::record(&bytes)?;
        Ok(Self(bytes))
    }

    /// The record as a view.
    #[inline]
    #[allow(clippy::should_implement_trait, reason = "AsRef returns a reference, and the view is a value")]
    pub fn as_ref(&self) -> RecordRef<'_> {
        RecordRef(&self.0)
    }

    /// The encoded bytes.
    #[inline]
    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }

    /// The encoded bytes, owned. O(1).
    pub fn into_bytes(self) -> Vec<u8> {
        self.0
    }
}

impl fmt::Debug for Record {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.as_ref(), f)
    }
}

/// Builds a record one attribute at a time.
#[derive(Debug)]
pub struct RecordBuilder {
    pub(crate) encoder: Encoder,
    arity: usize,
}

impl Default for RecordBuilder {
    fn default() -> Self {
        Self::new()
    }
}

impl RecordBuilder {
    /// A builder without attributes.
    pub fn new() -> Self {
        Self::with_capacity(64)
    }

    /// Creates a builder with capacity for a record of about `bytes` bytes.
    #[inline]
    pub fn with_capacity(bytes: usize) -> Self {
        let mut encoder = Encoder::with_capacity(bytes);
        // The arity is set at the end.
        encoder.byte(0);
        Self { encoder, arity: 0 }
    }

    /// Appends an attribute. The builder is unchanged on error.
    ///
    /// # Errors
    /// As [`Record::new`].
    pub fn push<'t>(&mut self, term: impl Into<TermRef<'t>>) -> Result<()> {
        let term = term.into();
        self.attribute(|encoder| encoder.term(term))
    }

    /// Appends the attribute that `write` encodes as exactly one term.
    #[inline]
    pub(crate) fn attribute(&mut self, write: impl FnOnce(&mut Encoder) -> Result<()>) -> Result<()> {
        if self.arity == MAX_ARITY {
            return Err(Error::TooManyAttributes);
        }
        let start = self.encoder.position();
        if let Err(error) = write(&mut self.encoder) {
            self.encoder.truncate(start, 0);
            return Err(error);
        }
        self.arity += 1;
        Ok(())
    }

    /// How many attributes there are so far.
    pub fn arity(&self) -> usize {
        self.arity
    }

    /// Finishes the record.
    ///
    /// # Errors
    /// [`Error::EmptyRecord`] when nothing was pushed.
    #[inline]
    pub fn finish(mut self) -> Result<Record> {
        match u8::try_from(self.arity) {
            Ok(0) => return Err(Error::EmptyRecord),
            Ok(arity) => self.encoder.patch(0, arity),
            Err(_) => return Err(Error::TooManyAttributes),
        }
        Ok(Record(self.encoder.into_bytes()))
    }
}

/// A borrowed record.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct RecordRef<'a>(&'a [u8]);

impl<'a> RecordRef<'a> {
    /// Fully validates untrusted bytes. A record that passes is in canonical form and can be read without
    /// errors. O(bytes).
    ///
    /// # Errors
    /// [`Error::Malformed`] with the offset, [`Error::EmptyRecord`], [`Error::TooDeep`].
    pub fn parse(bytes: &'a [u8]) -> Result<Self> {
        wire::validate::record(bytes)?;
        Ok(Self(bytes))
    }

    /// Wraps bytes produced by a [`Record`], without validation. With malformed bytes, an attribute may be
    /// `None`, an iteration may end early or a conversion may fail, but nothing panics.
    #[inline]
    pub fn trusted(bytes: &'a [u8]) -> Self {
        Self(bytes)
    }

    /// The encoded bytes.
    #[inline]
    pub fn as_bytes(self) -> &'a [u8] {
        self.0
    }

    /// How many attributes the record has. O(1).
    #[inline]
    pub fn arity(self) -> usize {
        self.0.first().copied().map_or(0, usize::from)
    }

    #[inline]
    pub(crate) fn attributes(self) -> SeqRef<'a> {
        match self.0.split_first() {
            Some((&arity, body)) => SeqRef::encoded(body, usize::from(arity), 0),
            None => SeqRef::encoded(&[], 0, 0),
        }
    }

    /// The attribute at a position from 0; `None` past the end. O(position), each attribute skipped in constant
    /// time; allocates nothing.
    #[inline]
    pub fn get(self, index: usize) -> Option<TermRef<'a>> {
        self.attributes().get(index)
    }

    /// The first attribute.
    #[inline]
    pub fn key(self) -> Option<TermRef<'a>> {
        self.get(0)
    }

    /// The attributes in order.
    pub fn iter(self) -> SeqIter<'a> {
        self.attributes().iter()
    }

    /// The attributes as trees.
    ///
    /// # Errors
    /// [`Error::Malformed`] for malformed [`trusted`](Self::trusted) bytes.
    pub fn to_terms(self) -> Result<Vec<Term>> {
        let terms = self.iter().map(TermRef::to_term).collect::<Result<Vec<_>>>()?;
        if terms.len() == self.arity() { Ok(terms) } else { Err(malformed_view_error()) }
    }

    /// An owned copy.
    ///
    /// # Errors
    /// As [`RecordRef::parse`], because [`trusted`](Self::trusted) bytes are validated here.
    pub fn to_record(self) -> Result<Record> {
        Record::from_bytes(self.0)
    }

    /// This record with one attribute replaced; the others are copied as bytes.
    ///
    /// # Errors
    /// [`Error::NoSuchAttribute`] if `index` is out of range, [`Error::Malformed`] for malformed trusted
    /// bytes, or an error of [`Record::new`] for the new term.
    pub fn with<'t>(self, index: usize, term: impl Into<TermRef<'t>>) -> Result<Record> {
        let arity = self.arity();
        if index >= arity {
            return Err(Error::NoSuchAttribute { index, arity });
        }
        let start = self.offset_after(1, index)?;
        let end = self.offset_after(start, 1)?;
        let mut encoder = Encoder::with_capacity(self.0.len() + 16);
        encoder.raw(self.0.get(..start).ok_or_else(malformed_view_error)?);
        encoder.term(term.into())?;
        encoder.raw(self.0.get(end..).ok_or_else(malformed_view_error)?);
        Ok(Record(encoder.into_bytes()))
    }

    /// Returns a copy whose attributes from position `first` on are those of `other`.
    ///
    /// # Errors
    /// If either record has fewer than `first` attributes.
    pub fn with_tail_of(self, first: usize, other: RecordRef<'_>) -> Result<Record> {
        let (head, tail) =
            (self.0.get(1..self.offset_after(1, first)?), other.0.get(other.offset_after(1, first)?..));
        let ((arity, head), tail) = other.0.get(..1).zip(head).zip(tail).ok_or_else(malformed_view_error)?;
        Ok(Record([arity, head, tail].concat()))
    }

    /// The offset after `count` attributes that start at offset `at`.
    fn offset_after(self, mut at: usize, count: usize) -> Result<usize> {
        for _ in 0..count {
            at += self.0.get(at..).and_then(wire::span).ok_or_else(malformed_view_error)?;
        }
        Ok(at)
    }
}

impl<'a> IntoIterator for RecordRef<'a> {
    type Item = TermRef<'a>;
    type IntoIter = SeqIter<'a>;

    fn into_iter(self) -> SeqIter<'a> {
        self.iter()
    }
}

impl<'a> From<&'a Record> for RecordRef<'a> {
    fn from(record: &'a Record) -> Self {
        record.as_ref()
    }
}

impl fmt::Debug for RecordRef<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut tuple = f.debug_tuple("Record");
        for attribute in self.iter() {
            tuple.field(&attribute);
        }
        tuple.finish()
    }
}
