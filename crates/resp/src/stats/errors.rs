//! Error reply counts by error code, for `INFO errorstats`.

use std::collections::BTreeMap;

use parking_lot::Mutex;

use crate::answer::Answer;
use crate::protocol::Version;

/// Maximum number of distinct error codes, as in Redis.
const WORDS_MAX: usize = 128;
/// Maximum length of an error code.
const WORD_LEN: usize = 32;

/// The number of error replies for each error code.
#[derive(Debug, Default)]
pub(crate) struct ErrorCounts(Mutex<BTreeMap<String, u64>>);

impl ErrorCounts {
    /// Counts an answer if it is an error.
    #[inline]
    pub(crate) fn note(&self, answer: &Answer) {
        if answer.is_error() {
            self.count(&answer.to_bytes(Version::Resp2));
        }
    }

    #[cold]
    fn count(&self, reply: &[u8]) {
        let word = reply.split(|byte| byte.is_ascii_whitespace()).next().unwrap_or_default();
        let is_word = |byte: &u8| byte.is_ascii_alphanumeric();
        let word = word.strip_prefix(b"-").filter(|word| word.len() <= WORD_LEN && word.iter().all(is_word));
        let word = word.and_then(|word| std::str::from_utf8(word).ok()).unwrap_or("ERR");
        let mut counts = self.0.lock();
        if let Some(count) = counts.get_mut(word) {
            *count += 1;
        } else if counts.len() < WORDS_MAX {
            counts.insert(word.to_owned(), 1);
        }
    }

    pub(crate) fn all(&self) -> BTreeMap<String, u64> {
        self.0.lock().clone()
    }

    pub(crate) fn reset(&self) {
        self.0.lock().clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_are_counted_by_their_first_word() {
        let counts = ErrorCounts::default();
        for text in ["WRONGTYPE of a key", "ERR one", "ERR two"] {
            counts.note(&Answer::failure(text.to_owned()));
        }
        counts.note(&Answer::OK);
        let expected = [("ERR", 2), ("WRONGTYPE", 1)].map(|(word, count)| (word.to_owned(), count));
        assert_eq!(counts.all(), BTreeMap::from(expected));
        (0..200).for_each(|number| counts.note(&Answer::failure(format!("WORD{number} x"))));
        assert_eq!(counts.all().len(), WORDS_MAX);
        counts.reset();
        assert!(counts.all().is_empty());
    }
}
