//! One change of a history, and the order of changes.

use std::cmp::Ordering;
use std::iter::{Peekable, from_fn};

use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

use crate::encoding;
use crate::error::StoreError;
use crate::event::Cause;
use crate::row::Row;
use crate::row_image;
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

/// A change in a file or a message, with its rows as [images](row_image).
#[derive(Serialize, Deserialize)]
pub(super) struct ChangeImage {
    stamp: Stamp,
    cause: Cause,
    old: Option<ByteBuf>,
    new: Option<ByteBuf>,
}

/// A place between two changes, which are ordered by stamp and then by key.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Position {
    /// The stamp of the change before it.
    pub stamp: Stamp,
    /// That change's key, or `None` after all changes of the stamp.
    pub key: Option<ByteBuf>,
}

impl Change {
    /// The key of the row.
    #[must_use]
    pub fn key(&self) -> &[u8] {
        self.new.as_ref().or(self.old.as_ref()).map_or(&[], Row::key)
    }

    /// The bytes that count towards a history's limit. A row counts in both changes that share it.
    #[must_use]
    pub fn memory(&self) -> usize {
        size_of::<Self>() + self.old.iter().chain(&self.new).map(Row::memory).sum::<usize>()
    }

    /// Encodes changes for a file or a message.
    ///
    /// # Errors
    /// `Encoding`.
    pub fn encode_all<'c>(changes: impl IntoIterator<Item = &'c Self>) -> Result<Vec<u8>, StoreError> {
        let image = |row: &Option<Row>| {
            let encode =
                |row: &Row| row_image::encode(row, Vec::with_capacity(row.memory())).map(ByteBuf::from);
            row.as_ref().map(encode).transpose()
        };
        changes.into_iter().try_fold(Vec::new(), |bytes, Self { stamp, cause, old, new }| {
            encoding::append(
                &ChangeImage { stamp: *stamp, cause: *cause, old: image(old)?, new: image(new)? },
                bytes,
            )
        })
    }

    /// Encodes the next changes, until they reach a size.
    pub(super) fn encode_some<'c>(
        changes: &mut Peekable<impl Iterator<Item = &'c Self>>,
        max_bytes: usize,
    ) -> Result<Vec<u8>, StoreError> {
        let mut bytes = 0;
        Self::encode_all(from_fn(|| {
            changes.next_if(|_| bytes < max_bytes).inspect(|of| bytes += of.memory())
        }))
    }

    /// Decodes the result of [`encode_all`](Self::encode_all).
    ///
    /// # Errors
    /// `Encoding`.
    pub fn decode_all(mut bytes: &[u8]) -> Result<Vec<Self>, StoreError> {
        let row = |image: Option<ByteBuf>| image.map(|image| row_image::decode(&image)).transpose();
        let mut changes = Vec::new();
        while !bytes.is_empty() {
            let (ChangeImage { stamp, cause, old, new }, rest) =
                encoding::take(bytes).map_err(StoreError::Encoding)?;
            changes.push(Self { stamp, cause, old: row(old)?, new: row(new)? });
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

    /// The position directly after a change.
    #[must_use]
    pub fn behind(change: &Change) -> Self {
        Self { stamp: change.stamp, key: Some(change.key().to_vec().into()) }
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
