//! Changes to parts of a row's string, at a cost that does not depend on its length.
//!
//! A large string has its own allocation, which the versions of a row share. A commit changes it in place unless a reader
//! holds it. An overlay always shares it with the table, so it records its changes as patches.

use std::borrow::Cow;
use std::ops::Range;
use std::sync::{Arc, OnceLock};

use super::{Row, Shared};

/// The length from which a string has its own allocation.
pub(super) const LARGE_BYTES: usize = 8 << 10;
/// Each read visits all patches, so further changes copy the string instead.
const PATCHES_MAX: usize = 64;

#[derive(Clone)]
pub(super) struct LargeString {
    base: Arc<Vec<u8>>,
    /// Any bytes after the base are zero, unless they are patched.
    len: usize,
    /// Offsets and bytes, oldest first.
    patches: Vec<(usize, Vec<u8>)>,
    /// The base with the patches, once it has been read as a whole.
    whole: OnceLock<Arc<Vec<u8>>>,
    /// See [`Row::memoized`].
    memo: OnceLock<i64>,
}

impl LargeString {
    pub(super) fn share(bytes: Vec<u8>) -> Shared {
        let (patches, whole, memo) = Default::default();
        Shared::String(Arc::new(Self { len: bytes.len(), base: Arc::new(bytes), patches, whole, memo }))
    }

    pub(super) fn len(&self) -> usize {
        self.len
    }

    fn is_patched(&self) -> bool {
        !self.patches.is_empty() || self.len > self.base.len()
    }

    pub(super) fn bytes(&self) -> &[u8] {
        if self.is_patched() {
            self.whole.get_or_init(|| Arc::new(self.copy(0..self.len)))
        } else {
            &self.base
        }
    }

    fn copy(&self, range: Range<usize>) -> Vec<u8> {
        let mut bytes = vec![0; range.len()];
        let patches = self.patches.iter().map(|(offset, patch)| (*offset, patch));
        for (offset, part) in std::iter::once((0, &*self.base)).chain(patches) {
            let (start, end) = (offset.max(range.start), (offset + part.len()).min(range.end));
            if start < end {
                bytes[start - range.start..end - range.start]
                    .copy_from_slice(&part[start - offset..end - offset]);
            }
        }
        bytes
    }

    /// Applies the patches to the base, which is first copied if it is shared.
    fn flatten(&mut self) -> &mut [u8] {
        let bytes = Arc::make_mut(&mut self.base);
        if self.len > bytes.capacity() {
            // The spare capacity is not counted as the row's memory, so it is small.
            bytes.reserve_exact(self.len - bytes.len() + bytes.len() / 8);
        }
        bytes.resize(self.len, 0);
        for (offset, patch) in self.patches.drain(..) {
            bytes[offset..][..patch.len()].copy_from_slice(&patch);
        }
        bytes
    }
}

/// A string that is being changed.
pub(crate) struct StringEdit<'a>(Target<'a>);

enum Target<'a> {
    Bytes(&'a mut [u8]),
    Patches(&'a mut LargeString),
}

impl<'a> StringEdit<'a> {
    pub(crate) fn of(bytes: &'a mut [u8]) -> Self {
        Self(Target::Bytes(bytes))
    }

    /// Changes the bytes in a range, as far as the string has them.
    pub(crate) fn change<R>(&mut self, range: Range<usize>, change: impl FnOnce(&mut [u8]) -> R) -> R {
        match &mut self.0 {
            Target::Bytes(bytes) => {
                let range = within(range, bytes.len());
                change(&mut bytes[range])
            }
            Target::Patches(string) => {
                let range = within(range, string.len);
                if string.patches.len() >= PATCHES_MAX || Arc::get_mut(&mut string.base).is_some() {
                    return change(&mut string.flatten()[range]);
                }
                let mut patch = string.copy(range.clone());
                let result = change(&mut patch);
                string.patches.push((range.start, patch));
                result
            }
        }
    }
}

fn within(range: Range<usize>, len: usize) -> Range<usize> {
    range.start.min(len)..range.end.min(len)
}

/// What to do with a large string that others also hold.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum IfShared {
    Copy,
    Patch,
}

impl Row {
    #[inline]
    fn large_string(&self) -> Option<&LargeString> {
        if let Shared::String(string) = self.0.shared()? { Some(string) } else { None }
    }

    /// The length of the [`body`](Self::body). O(1), even in an overlay.
    #[must_use]
    #[inline]
    pub fn body_len(&self) -> usize {
        self.large_string().map_or_else(|| self.body().len(), LargeString::len)
    }

    /// The bytes of the [`body`](Self::body) in a range, as far as it has them. O(range), even in an overlay.
    #[must_use]
    pub fn part_of_body(&self, range: Range<usize>) -> Cow<'_, [u8]> {
        let range = within(range, self.body_len());
        match self.large_string().filter(|string| string.is_patched()) {
            Some(string) => string.copy(range).into(),
            None => self.body()[range].into(),
        }
    }

    /// The length up to which the string can be changed without copying it.
    pub(crate) fn editable_len(&self, if_shared: IfShared) -> usize {
        match self.large_string() {
            Some(string) if if_shared == IfShared::Patch && string.patches.len() < PATCHES_MAX => usize::MAX,
            Some(string) if Arc::strong_count(&string.base) == 1 => string.base.capacity(),
            _ => 0,
        }
    }

    /// A number that is derived from the string. A large string keeps it until it changes, so all callers must derive the
    /// same one. HyperLogLog uses it for its count.
    ///
    /// # Errors
    /// Those of `derive`.
    pub fn memoized<E>(&self, derive: impl FnOnce() -> Result<i64, E>) -> Result<i64, E> {
        let Some(LargeString { memo, .. }) = self.large_string() else { return derive() };
        memo.get().map_or_else(|| derive().map(|number| *memo.get_or_init(|| number)), |number| Ok(*number))
    }

    /// Returns the next version of a string, which is first padded with zeros to at least `len` bytes.
    pub(crate) fn with_changed_string(
        mut old: Option<Self>,
        (version, key): (u64, &[u8]),
        len: usize,
        if_shared: IfShared,
        change: impl FnOnce(&mut StringEdit<'_>),
    ) -> Self {
        let expires_at = old.as_ref().and_then(Self::expires_at);
        let len = len.max(old.as_ref().map_or(0, Self::body_len));
        let Some(Shared::String(mut shared)) =
            old.take_if(|row| row.0.shared().is_some()).and_then(Self::into_shared)
        else {
            let mut bytes = Vec::with_capacity(len);
            bytes.extend_from_slice(old.as_ref().map(Self::body).unwrap_or_default());
            bytes.resize(len, 0);
            change(&mut StringEdit::of(&mut bytes));
            if len < LARGE_BYTES {
                return Self::bytes(version, expires_at, key, &bytes);
            }
            return Self::sharing(version, expires_at, key, LargeString::share(bytes));
        };
        let string = Arc::make_mut(&mut shared);
        if let Some(whole) = string.whole.take() {
            (string.base, string.patches) = (whole, Vec::new());
        }
        (string.len, string.memo) = (len, OnceLock::new());
        change(&mut StringEdit(match if_shared {
            IfShared::Copy => Target::Bytes(string.flatten()),
            IfShared::Patch => Target::Patches(string),
        }));
        Self::sharing(version, expires_at, key, Shared::String(shared))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changes_to_a_large_string_leave_its_earlier_versions_intact() {
        for if_shared in [IfShared::Copy, IfShared::Patch] {
            let mut model = vec![1; LARGE_BYTES - 20];
            let (mut row, mut held) = (Row::bytes(1, Some(9), b"k", &model), Vec::new());
            for step in 0..300_usize {
                let start = if step % 3 == 0 { model.len() + step % 2 } else { step * 7_919 % model.len() };
                let (range, byte) = (start..start + 5, step as u8);
                let write =
                    |string: &mut StringEdit<'_>| string.change(range.clone(), |part| part.fill(byte));
                row = Row::with_changed_string(Some(row), (2, b"k"), range.end, if_shared, write);
                model.resize(model.len().max(range.end), 0);
                model[range].fill(byte);
                let end = model.len().min(start + 20);
                assert_eq!(
                    (row.body_len(), &*row.part_of_body(start..start + 20)),
                    (model.len(), &model[start..end])
                );
                if step % 90 == 20 {
                    held.push((row.clone(), model.clone()));
                }
                if step % 100 == 99 {
                    assert_eq!(row.memoized(|| Ok::<_, ()>(step as i64)), Ok(step as i64));
                    assert_eq!(row.memoized(|| Err(())), Ok(step as i64));
                    assert!(row.body() == model && row.expires_at() == Some(9));
                }
            }
            assert!(held.iter().all(|(row, model)| row.body() == model));
        }
    }
}
