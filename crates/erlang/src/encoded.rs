//! Terms in their wire encoding.

use std::fmt;

use mnemon_etf::{Limits, Reader};
use mnemon_term::Term;

use crate::encoding;

/// An encoded term without the version byte. A term received from another node is sent back unchanged.
#[derive(Clone, PartialEq, Eq)]
pub struct Encoded(Vec<u8>);

impl Encoded {
    pub(crate) fn new(bytes: Vec<u8>) -> Self {
        Self(bytes)
    }

    /// An atom. Erlang accepts at most 255 characters.
    #[must_use]
    pub fn atom(name: &str) -> Self {
        let mut bytes = Vec::with_capacity(2 + name.len());
        encoding::atom(name, &mut bytes);
        Self(bytes)
    }

    /// A tuple of these elements.
    #[must_use]
    pub fn tuple(elements: impl IntoIterator<Item = Self>) -> Self {
        let elements: Vec<Self> = elements.into_iter().collect();
        let mut bytes = Vec::new();
        encoding::tuple(elements.len(), &mut bytes);
        bytes.extend(elements.into_iter().flat_map(|element| element.0));
        Self(bytes)
    }

    /// A list of these elements.
    #[must_use]
    pub fn list(elements: impl IntoIterator<Item = Self>) -> Self {
        let elements: Vec<Self> = elements.into_iter().collect();
        let mut bytes = Vec::new();
        encoding::list(elements.len(), &mut bytes);
        bytes.extend(elements.into_iter().flat_map(|element| element.0));
        encoding::end_of_list(&mut bytes);
        Self(bytes)
    }

    /// The encoded bytes.
    #[must_use]
    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }

    /// Decodes the term. Returns `None` if it is malformed or exceeds the default limits.
    #[must_use]
    pub fn term(&self) -> Option<Term> {
        Reader::new(&self.0, Limits::default()).term().ok()
    }

    /// Whether the term is the atom `name`.
    #[must_use]
    pub fn is_atom(&self, name: &str) -> bool {
        self.term().is_some_and(|term| term.view().as_atom() == Some(name))
    }

    /// The elements of a tuple, or `None` for any other term.
    #[must_use]
    pub fn elements(&self) -> Option<Vec<Self>> {
        let mut reader = Reader::new(&self.0, Limits::default());
        let arity = reader.tuple().ok()?;
        (0..arity).map(|_| reader.skip().ok().map(|element| Self(element.to_vec()))).collect()
    }
}

impl From<Term> for Encoded {
    fn from(term: Term) -> Self {
        let mut bytes = Vec::new();
        encoding::term(&term, &mut bytes);
        Self(bytes)
    }
}

impl fmt::Debug for Encoded {
    /// Prints the term, or its length if it cannot be decoded.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.term() {
            Some(term) => write!(f, "{term:?}"),
            None => write!(f, "a term of {} bytes", self.0.len()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn terms_are_put_together_and_taken_apart() {
        let process = Encoded::new(encoding::pid("a@b", 7, 9));
        let inner = Encoded::list([Encoded::atom("ok"), Encoded::from(Term::from(7))]);
        let whole = Encoded::tuple([process.clone(), inner.clone()]);
        assert_eq!(whole.elements(), Some(vec![process, inner.clone()]));
        assert_eq!(inner.term(), Some(Term::list([Term::atom("ok"), Term::from(7)])));
        assert_eq!(inner.elements(), None);
        assert_eq!(whole.term().map(Encoded::from), Some(whole));
        assert_eq!(Encoded::list([]).term(), Some(Term::list([])));
    }
}
