//! One change of a history, and the order of changes.

use std::cmp::Ordering;

use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

use crate::encoding;
use crate::error::StoreError;
use crate::event::Cause;
use crate::row::Row;
use crate::row_image::RowImage;
use crate::stamp::Stamp;

/// The net effect of a commit on one key. At least one of the rows is present.
#[derive(Clone, Debug)]
pub struct Change {
    /// The commit's stamp.
    pub stamp: Stamp,
    /// Why the row changed.
    pub cause: Cause,
    /// The row before the commit, even if it had expired.
    pub old: Option<Row>,
    /// The row after the commit.
    pub new: Option<Row>,
}

/// A change in a file, a message or a history's memory.
#[derive(Serialize, Deserialize)]
pub(super) struct ChangeImage<'a> {
    stamp: Stamp,
    cause: Cause,
    #[serde(borrow)]
    old: Option<RowImage<'a>>,
    #[serde(borrow)]
    new: Option<RowImage<'a>>,
}

/// A place between two changes, which are ordered by stamp and then by key.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Position {
    /// The stamp of the change before it.
    pub stamp: Stamp,
    /// That change's key, or `None` after all changes of the stamp.
    pub key: Option<ByteBuf>,
}

impl<'a> ChangeImage<'a> {
    pub(super) fn of(Change { stamp, cause, old, new }: &'a Change) -> Self {
        Self {
            stamp: *stamp,
            cause: *cause,
            old: old.as_ref().map(RowImage::of),
            new: new.as_ref().map(RowImage::of),
        }
    }

    pub(super) fn key(self) -> &'a [u8] {
        self.new.or(self.old).map_or(&[], |row| row.key)
    }

    pub(super) fn into_change(self) -> Change {
        let Self { stamp, cause, old, new } = self;
        Change { stamp, cause, old: old.map(RowImage::into_row), new: new.map(RowImage::into_row) }
    }
}

impl Change {
    /// The key of the row.
    #[must_use]
    pub fn key(&self) -> &[u8] {
        self.new.as_ref().or(self.old.as_ref()).map_or(&[], Row::key)
    }

    /// Its memory. A row counts in both changes that share it.
    #[must_use]
    pub fn memory(&self) -> usize {
        size_of::<Self>() + self.rows().map(Row::memory).sum::<usize>()
    }

    pub(super) fn rows(&self) -> impl Iterator<Item = &Row> {
        self.old.iter().chain(&self.new)
    }

    /// Encodes changes for a file or a message.
    ///
    /// # Errors
    /// `Encoding`.
    pub fn encode_all<'c>(changes: impl IntoIterator<Item = &'c Self>) -> Result<Vec<u8>, StoreError> {
        changes
            .into_iter()
            .try_fold(Vec::new(), |bytes, change| encoding::append(&ChangeImage::of(change), bytes))
    }

    /// Decodes the result of [`encode_all`](Self::encode_all).
    ///
    /// # Errors
    /// `Encoding`.
    pub fn decode_all(mut bytes: &[u8]) -> Result<Vec<Self>, StoreError> {
        let mut changes = Vec::new();
        while !bytes.is_empty() {
            let (image, rest) = encoding::take(bytes).map_err(StoreError::Encoding)?;
            changes.push(ChangeImage::into_change(image));
            bytes = rest;
        }
        Ok(changes)
    }
}

impl Position {
    /// The position after all changes of a stamp.
    #[must_use]
    pub fn after(stamp: Stamp) -> Self {
        Self { stamp, key: None }
    }

    /// Whether a change comes after this position.
    #[must_use]
    pub fn precedes(&self, change: &Change) -> bool {
        self.stamp < change.stamp
            || self.stamp == change.stamp
                && self.key.as_ref().is_some_and(|key| key.as_slice() < change.key())
    }
}

impl Ord for Position {
    fn cmp(&self, other: &Self) -> Ordering {
        (self.stamp, self.key.is_none(), &self.key).cmp(&(other.stamp, other.key.is_none(), &other.key))
    }
}

impl PartialOrd for Position {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}
