//! Parsing of arguments as numbers, keys and options.

use std::borrow::Cow;

use mnemon_store::decimal;
use mnemon_table::DATABASES;

use crate::answer::Answer;

use crate::error_reply;
use crate::protocol::Args;

/// The argument at an index that the command's arity guarantees; empty if out of range.
#[inline]
pub(crate) fn arg(args: Args<'_>, place: usize) -> &[u8] {
    args.get(place).unwrap_or_default()
}

/// The argument at index `place` as the `Cow` that store operations take; empty if out of range.
#[inline]
pub(crate) fn bytes(args: Args<'_>, place: usize) -> Cow<'_, [u8]> {
    Cow::Borrowed(arg(args, place))
}

/// Parses an integer in the canonical form that Redis requires.
#[inline]
pub(crate) fn integer(text: &[u8]) -> Option<i64> {
    decimal::parse_integer(text)
}

/// Parses a count, size or time for the `T.` commands: a non-negative decimal integer.
pub(crate) fn natural(text: &[u8]) -> Option<u64> {
    integer(text).and_then(|number| u64::try_from(number).ok())
}

/// Parses a database number, with the error messages of `SELECT`.
///
/// # Errors
/// Returns the error reply for the client.
pub(crate) fn database(text: &[u8]) -> Result<usize, Answer> {
    let number = integer(text).ok_or(error_reply::NOT_AN_INTEGER)?;
    if i32::try_from(number).is_err() {
        let text = "ERR value is out of range, value must between -2147483648 and 2147483647";
        return Err(Answer::error(text));
    }
    let number = usize::try_from(number).ok().filter(|number| *number < DATABASES);
    number.ok_or(Answer::error("ERR DB index is out of range"))
}

/// The options seen so far, for commands that allow each option only once.
#[derive(Default)]
pub(crate) struct SeenOptions<'a>(Vec<&'a [u8]>);

impl<'a> SeenOptions<'a> {
    /// Records an option.
    ///
    /// # Errors
    /// Returns an error reply if the option was already given.
    pub(crate) fn insert_unique(&mut self, option: &'a [u8]) -> Result<(), Answer> {
        if self.0.iter().any(|met| met.eq_ignore_ascii_case(option)) {
            return Err(error_reply::duplicate_option(option));
        }
        self.0.push(option);
        Ok(())
    }

    /// Whether an option was given.
    pub(crate) fn was_given(&self, name: &str) -> bool {
        self.0.iter().any(|met| is(name, met))
    }
}

/// Whether an argument equals `word`, ignoring ASCII case.
#[inline]
pub(crate) fn is(word: &str, text: &[u8]) -> bool {
    text.eq_ignore_ascii_case(word.as_bytes())
}
