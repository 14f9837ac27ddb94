//! The syntax of lab scripts.

use std::io::{self, BufRead};

use crate::client::Words;
use crate::error::CliError;
use crate::shell::split;

/// Reads one or more lines, or returns `None` at the end. UTF-8 is read only up to the next LF, so that a
/// program can send commands through a pipe one at a time.
pub(super) fn next_lines(input: &mut dyn BufRead) -> io::Result<Option<String>> {
    let mut bytes = Vec::new();
    if input.read_until(b'\n', &mut bytes)? == 0 {
        return Ok(None);
    }
    // In UTF-16, the byte of LF can be half of any character.
    if matches!(bytes.first(), Some(0xfe | 0xff)) {
        input.read_to_end(&mut bytes)?;
    }
    mnemon_platform::text::decode(&bytes).map(Some)
}

/// Splits a command into words. A word that starts with a quote follows the rules of `mnemon shell`. Other
/// words are literal, so `{"id":1}` needs no quotes.
pub(super) fn words(command: &str) -> Result<Words, CliError> {
    let mut words = Words::new();
    let mut rest = command.trim();
    while !rest.is_empty() {
        let mut ends = rest.match_indices(char::is_whitespace).map(|(at, _)| at).chain([rest.len()]);
        let is_quoted = rest.starts_with(['"', '\'']);
        let found = ends.find_map(|end| {
            let word = &rest.as_bytes()[..end];
            Some((end, if is_quoted { split(word).ok()? } else { vec![word.to_vec()] }))
        });
        let (end, word) = found.ok_or_else(|| CliError::Refused(format!("unbalanced quotes in {rest}")))?;
        words.extend(word);
        rest = rest[end..].trim_start();
    }
    Ok(words)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_quote_at_the_start_of_a_word_is_special() {
        let found = words(r#"X "a \" b" '{"id": 1}'  {"id":1} it's """#).unwrap();
        let expected = ["X", "a \" b", r#"{"id": 1}"#, r#"{"id":1}"#, "it's", ""];
        assert_eq!(found, expected.map(|word| word.as_bytes().to_vec()));
        assert!(words("SET k \"a b").is_err());
    }
}
