//! An entry of a checkpoint that is being read. It may span several blocks, which are then read one at a time.

use std::borrow::Cow;

use super::Checkpoint;
use crate::error::DiscError;

/// An entry, which is the concatenation of its pieces.
#[derive(Clone, Copy, Debug)]
pub struct Entry<'c> {
    pub(super) first: &'c [u8],
    /// The file and the number of the block with the second piece.
    pub(super) rest: Option<(&'c Checkpoint, usize)>,
}

impl<'c> Entry<'c> {
    /// Returns the entry's bytes if it has only one piece.
    #[must_use]
    pub fn whole(&self) -> Option<&'c [u8]> {
        self.rest.is_none().then_some(self.first)
    }

    /// Returns the first byte, and the entry without it.
    #[must_use]
    pub fn split_first(self) -> Option<(u8, Self)> {
        self.first.split_first().map(|(byte, first)| (*byte, Self { first, ..self }))
    }

    /// Reads the pieces in order. An error, which is one of [`Checkpoint::read_block`], is the last item.
    pub fn pieces(self) -> impl Iterator<Item = Result<Cow<'c, [u8]>, DiscError>> {
        let mut next = self.rest;
        let rest = std::iter::from_fn(move || {
            let (file, number) = next.take()?;
            Some(file.read_piece(number).map(|(piece, continues)| {
                next = continues.then_some((file, number + 1));
                Cow::Owned(piece)
            }))
        });
        std::iter::once(Ok(Cow::Borrowed(self.first))).chain(rest)
    }

    /// Reads the whole entry into memory.
    ///
    /// # Errors
    /// Same as [`Checkpoint::read_block`].
    pub fn joined(self) -> Result<Cow<'c, [u8]>, DiscError> {
        let mut joined = Cow::Borrowed(self.first);
        for piece in self.pieces().skip(1) {
            joined.to_mut().extend_from_slice(&piece?);
        }
        Ok(joined)
    }
}

impl<'c> From<&'c [u8]> for Entry<'c> {
    fn from(first: &'c [u8]) -> Self {
        Self { first, rest: None }
    }
}
