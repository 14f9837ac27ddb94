//! Byte strings stored contiguously in one reusable buffer.

use crate::number::{put_general, put_integer};

/// Maximum capacity in bytes that an empty buffer retains.
pub(crate) const MAX_IDLE_CAPACITY: usize = 64 << 10;

/// The words of a command, or the keys and arguments of a script.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Words {
    bytes: Vec<u8>,
    /// Where each word ends.
    ends: Vec<usize>,
}

impl Words {
    /// The number of words.
    #[must_use]
    pub fn len(&self) -> usize {
        self.ends.len()
    }

    /// Whether there are no words.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.ends.is_empty()
    }

    /// The word at an index; empty if the index is out of range.
    #[must_use]
    pub fn get(&self, place: usize) -> &[u8] {
        let start =
            place.checked_sub(1).and_then(|before| self.ends.get(before)).copied().unwrap_or_default();
        let end = self.ends.get(place).copied().unwrap_or(start);
        self.bytes.get(start..end).unwrap_or_default()
    }

    /// All words.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = &[u8]> + Clone {
        (0..self.len()).map(|place| self.get(place))
    }

    /// The concatenated words, and the end offset of each.
    #[must_use]
    pub fn parts(&self) -> (&[u8], &[usize]) {
        (&self.bytes, &self.ends)
    }

    /// The bytes of all words together.
    pub(crate) fn size(&self) -> usize {
        self.bytes.len()
    }

    pub(crate) fn push(&mut self, word: &[u8]) {
        self.bytes.extend_from_slice(word);
        self.ends.push(self.bytes.len());
    }

    /// Adds a number as a command argument, without losing precision.
    pub(crate) fn push_number(&mut self, number: f64) {
        let whole = number as i64;
        if whole as f64 == number {
            put_integer(whole, &mut self.bytes);
        } else {
            put_general(number, 17, &mut self.bytes);
        }
        self.ends.push(self.bytes.len());
    }

    /// Removes all words and releases any excess capacity.
    pub(crate) fn clear(&mut self) {
        self.bytes.clear();
        self.ends.clear();
        self.bytes.shrink_to(MAX_IDLE_CAPACITY);
        self.ends.shrink_to(MAX_IDLE_CAPACITY / size_of::<usize>());
    }
}

impl<'a> FromIterator<&'a [u8]> for Words {
    fn from_iter<I: IntoIterator<Item = &'a [u8]>>(words: I) -> Self {
        let mut all = Self::default();
        words.into_iter().for_each(|word| all.push(word));
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_come_back_as_they_were_given() {
        let given = [&b"SET"[..], b"", b"value"];
        let mut words: Words = given.into_iter().collect();
        assert!(words.iter().eq(given));
        assert_eq!((words.get(2), words.get(3), words.get(99)), (&b"value"[..], &b""[..], &b""[..]));
        words.clear();
        assert!(words.is_empty());
        words.push(b"GET");
        assert!(words.iter().eq([b"GET"]));
    }
}
