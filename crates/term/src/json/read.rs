//! Reads terms from JSON: a visitor over `serde_json`'s tokens.
//!
//! There are two depth limits. JSON nesting is checked on the way down, which bounds the stack; one term
//! level takes at most three JSON levels (`{"$map":[[…`). The term's depth is computed on the way up and
//! checked at the end.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::fmt;

use serde::de::{DeserializeSeed, Error as _, MapAccess, SeqAccess, Visitor};

use crate::error::{Error, Result};
use crate::json::integer::Numbers;
use crate::json::tag::untag;
use crate::term::Term;
use crate::wire::MAX_DEPTH;

/// The maximum nesting of arrays and objects.
const MAX_NESTING: usize = 3 * MAX_DEPTH;

/// Parses one JSON value, optionally surrounded by white space, as a term.
///
/// # Errors
/// [`Error::Json`] with line and column, [`Error::JsonInteger`], [`Error::JsonTag`], [`Error::AtomTooLong`] and
/// [`Error::TooDeep`].
///
/// ```
/// use mnemon_term::{Term, json};
///
/// let term = json::parse(br#"{"tags": ["a", {"$atom": "b"}], "n": 1.0}"#)?;
/// assert_eq!(term, Term::map([
///     (Term::from("tags"), Term::list([Term::from("a"), Term::atom("b")])),
///     (Term::from("n"), Term::float(1.0)?),
/// ]));
/// assert!(json::parse(b"-9223372036854775809").is_err());
/// # Ok::<(), mnemon_term::Error>(())
/// ```
pub fn parse(input: &[u8]) -> Result<Term> {
    read(input, |source, tokens| Value { source, nesting: 0 }.deserialize(tokens))?.checked()
}

/// Parses a key typed by a user. Input that is not JSON becomes a binary of the same bytes, so a bare word
/// needs no quotes.
///
/// # Errors
/// The errors of [`parse`], for valid JSON that is not a valid term. Treating such input as a string would
/// select a different key than intended.
///
/// ```
/// use mnemon_term::{Term, json};
///
/// assert_eq!(json::parse_key(b"42")?, Term::from(42));
/// assert_eq!(json::parse_key(b"\"42\"")?, Term::from("42"));
/// assert_eq!(json::parse_key(b"alice")?, Term::from("alice"));
/// assert!(json::parse_key(b"-9223372036854775809").is_err());
/// # Ok::<(), mnemon_term::Error>(())
/// ```
pub fn parse_key(input: &[u8]) -> Result<Term> {
    parse(input).or_else(|cause| if is_json(input) { Err(cause) } else { Ok(Term::from(input)) })
}

/// Whether the input is syntactically valid JSON.
fn is_json(input: &[u8]) -> bool {
    serde_json::from_slice::<serde::de::IgnoredAny>(input).is_ok()
}

/// The tokens of a JSON text.
pub(crate) type Tokens<'i> = serde_json::Deserializer<serde_json::de::SliceRead<'i>>;

/// Reads exactly one JSON value with `visit`, and rejects trailing input.
pub(crate) fn read<'i, T>(
    input: &'i [u8],
    visit: impl FnOnce(&Source<'i>, &mut Tokens<'i>) -> serde_json::Result<T>,
) -> Result<T> {
    let source =
        Source { numbers: RefCell::new(Numbers::new(input)), passed: Cell::new(0), failure: Cell::new(None) };
    let mut tokens = serde_json::Deserializer::from_slice(input);
    // `Value` counts the nesting itself, because one level of a term may be three of JSON.
    tokens.disable_recursion_limit();
    let read = visit(&source, &mut tokens).and_then(|value| tokens.end().map(|()| value));
    read.map_err(|error| source.failure.take().unwrap_or_else(|| Error::Json(error.to_string())))
}

/// State shared by the visitors of one input.
pub(crate) struct Source<'i> {
    numbers: RefCell<Numbers<'i>>,
    /// Numbers visited so far.
    passed: Cell<usize>,
    /// The underlying cause of the tokenizer's error.
    failure: Cell<Option<Error>>,
}

impl Source<'_> {
    /// Stores `error` and returns a tokenizer error, which aborts parsing.
    pub(crate) fn fail<E: serde::de::Error>(&self, error: Error) -> E {
        let text = E::custom(&error);
        self.failure.set(Some(error));
        text
    }

    fn int(&self, value: Term) -> TermWithDepth {
        self.passed.set(self.passed.get() + 1);
        TermWithDepth::flat(value)
    }

    /// Converts a number that the tokenizer reports as a float, unless its source text is an integer.
    fn float<E: serde::de::Error>(&self, value: f64) -> Result<TermWithDepth, E> {
        let index = self.passed.replace(self.passed.get() + 1);
        // `serde_json` reports -0 and integers beyond 64 bits as floats, so check the source text.
        if value == 0.0 || value.abs() >= 9.2e18 {
            let mut numbers = self.numbers.borrow_mut();
            let text = numbers.text(index).unwrap_or_default();
            if !text.iter().any(|byte| matches!(byte, b'.' | b'e' | b'E')) {
                let text = String::from_utf8_lossy(text).into_owned();
                return match text.as_str() {
                    "-0" => Ok(TermWithDepth::flat(Term::Int(0))),
                    _ if let Ok(large) = text.parse() => Ok(TermWithDepth::flat(Term::unsigned(large))),
                    _ => Err(self.fail(Error::JsonInteger(text))),
                };
            }
        }
        Term::float(value).map(TermWithDepth::flat).map_err(|error| self.fail(error))
    }
}

/// A term and its nesting depth.
pub(crate) struct TermWithDepth {
    pub(crate) term: Term,
    pub(crate) height: usize,
}

impl TermWithDepth {
    pub(crate) fn flat(term: Term) -> Self {
        Self { term, height: 0 }
    }

    /// The term, unless it is too deep to be stored.
    pub(crate) fn checked(self) -> Result<Term> {
        if self.height <= MAX_DEPTH { Ok(self.term) } else { Err(Error::TooDeep) }
    }
}

/// A `DeserializeSeed` for one JSON value that is nested inside `nesting` arrays and objects.
pub(crate) struct Value<'s, 'i> {
    pub(crate) source: &'s Source<'i>,
    pub(crate) nesting: usize,
}

impl Value<'_, '_> {
    /// Returns the seed for the elements of this array or object.
    fn inner<E: serde::de::Error>(&self) -> Result<Self, E> {
        if self.nesting >= MAX_NESTING {
            return Err(self.source.fail(Error::TooDeep));
        }
        Ok(Self { source: self.source, nesting: self.nesting + 1 })
    }
}

impl<'de> DeserializeSeed<'de> for Value<'_, '_> {
    type Value = TermWithDepth;

    fn deserialize<D: serde::Deserializer<'de>>(self, deserializer: D) -> Result<TermWithDepth, D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Value<'_, '_> {
    type Value = TermWithDepth;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a JSON value")
    }

    fn visit_unit<E>(self) -> Result<TermWithDepth, E> {
        Ok(TermWithDepth::flat(Term::nil()))
    }

    fn visit_bool<E>(self, value: bool) -> Result<TermWithDepth, E> {
        Ok(TermWithDepth::flat(Term::from(value)))
    }

    fn visit_i64<E: serde::de::Error>(self, value: i64) -> Result<TermWithDepth, E> {
        Ok(self.source.int(Term::Int(value)))
    }

    fn visit_u64<E: serde::de::Error>(self, value: u64) -> Result<TermWithDepth, E> {
        Ok(self.source.int(Term::unsigned(value.into())))
    }

    fn visit_f64<E: serde::de::Error>(self, value: f64) -> Result<TermWithDepth, E> {
        self.source.float(value)
    }

    fn visit_str<E>(self, value: &str) -> Result<TermWithDepth, E> {
        Ok(TermWithDepth::flat(Term::from(value)))
    }

    fn visit_string<E>(self, value: String) -> Result<TermWithDepth, E> {
        Ok(TermWithDepth::flat(Term::from(value)))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut elements: A) -> Result<TermWithDepth, A::Error> {
        let (mut terms, mut height) = (Vec::new(), 0);
        while let Some(element) = elements.next_element_seed(self.inner()?)? {
            height = height.max(element.height);
            terms.push(element.term);
        }
        Ok(TermWithDepth { term: Term::List(terms), height: height + 1 })
    }

    fn visit_map<A: MapAccess<'de>>(self, mut members: A) -> Result<TermWithDepth, A::Error> {
        let (mut pairs, mut height) = (BTreeMap::new(), 0);
        while let Some(name) = members.next_key::<String>()? {
            let value = members.next_value_seed(self.inner()?)?;
            height = height.max(value.height);
            pairs.insert(Term::from(name), value.term);
        }
        if pairs.len() == 1
            && let Some((Term::Binary(name), term)) = pairs.pop_first()
        {
            let tag = String::from_utf8(name).map_err(A::Error::custom)?;
            if tag.starts_with('$') {
                return untag(&tag, TermWithDepth { term, height }).map_err(|error| self.source.fail(error));
            }
            pairs.insert(Term::from(tag), term);
        }
        Ok(TermWithDepth { term: Term::Map(pairs), height: height + 1 })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn nested(open: &str, close: &str, levels: usize) -> String {
        open.repeat(levels) + &close.repeat(levels)
    }

    #[test]
    fn integers_out_of_range_are_refused_however_long() {
        for text in ["340282366920938463463374607431768211456", "-9223372036854775809", &"9".repeat(50)] {
            let wrapped = format!("[0, 1.0, \"2\", {text}]");
            assert_eq!(parse(wrapped.as_bytes()), Err(Error::JsonInteger(text.to_owned())));
        }
        assert_eq!(parse(b"9223372036854775807"), Ok(Term::from(i64::MAX)));
    }

    #[test]
    fn fraction_or_exponent_makes_a_float() {
        for (text, value) in [("1.0", 1.0), ("1e2", 100.0), ("1E+30", 1e30), ("-0.0", 0.0), ("0e5", 0.0)] {
            assert_eq!(parse(text.as_bytes()), Term::float(value), "{text}");
        }
        assert_eq!(
            parse(b"[-0, 1e20, -0]"),
            Ok(Term::list([0.into(), Term::float(1e20).unwrap(), 0.into()]))
        );
        assert!(matches!(parse(b"1e400"), Err(Error::Json(_))));
    }

    #[test]
    fn deep_nesting_is_refused_without_overflow() {
        assert_eq!(parse(nested("[", "]", 200_000).as_bytes()), Err(Error::TooDeep));
        assert_eq!(parse("[".repeat(200_000).as_bytes()), Err(Error::TooDeep));
        assert_eq!(parse("{\"a\":".repeat(200_000).as_bytes()), Err(Error::TooDeep));
        assert_eq!(parse("{\"$map\":[[".repeat(200_000).as_bytes()), Err(Error::TooDeep));
        assert_eq!(parse(nested("[", "]", MAX_DEPTH + 1).as_bytes()), Err(Error::TooDeep));
    }

    #[test]
    fn the_deepest_terms_are_read() {
        assert!(parse(nested("[", "]", MAX_DEPTH).as_bytes()).is_ok());
        let mut map = Term::nil();
        for _ in 0..MAX_DEPTH {
            map = Term::map([(Term::from(1), map)]);
        }
        assert_eq!(parse(map.to_string().as_bytes()), Ok(map.clone()));
        let deeper = Term::map([(Term::from(1), map)]);
        assert_eq!(parse(deeper.to_string().as_bytes()), Err(Error::TooDeep));
    }

    #[test]
    fn of_equal_names_the_last_one_wins() {
        assert_eq!(parse(br#"{"a":1,"a":2}"#), Ok(Term::map([(Term::from("a"), Term::from(2))])));
    }

    #[test]
    fn text_after_the_value_is_refused() {
        assert!(matches!(parse(b"1 2"), Err(Error::Json(_))));
        assert_eq!(parse(b" 1\n"), Ok(Term::from(1)));
    }

    #[test]
    fn a_json_key_that_is_not_a_valid_term_is_rejected() {
        for key in [
            "340282366920938463463374607431768211456",
            "-9223372036854775809",
            "1e309",
            r#"{"$foo":1}"#,
            r#"{"$atom":5}"#,
            r#""\ud800""#,
        ] {
            assert!(parse_key(key.as_bytes()).is_err(), "{key}");
        }
        // This is not valid JSON, although it starts like an out-of-range integer, so it is read as a string.
        let word = "-9223372036854775809-b";
        assert_eq!(parse_key(word.as_bytes()).unwrap(), Term::from(word));
    }

    #[test]
    fn a_non_json_key_is_taken_literally() {
        assert_eq!(parse_key(b"user:1").unwrap(), Term::from("user:1"));
        assert_eq!(parse_key(b"\xFF\x00").unwrap(), Term::from(vec![0xFF, 0x00]));
        assert_eq!(parse_key(b"").unwrap(), Term::from(""));
        assert_eq!(parse_key(br#"{"$tuple":[1,"a"]}"#).unwrap(), Term::tuple([1.into(), "a".into()]));
    }
}
