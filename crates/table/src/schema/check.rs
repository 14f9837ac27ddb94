//! Checks records against a schema.

use std::fmt::{self, Write};

use mnemon_store::{Kind, MAX_KEY_BYTES, Row, SHORT_RECORD_BYTES, entry_keys};
use mnemon_term::{RecordRef, TermRef};

use crate::TableError;
use crate::schema::{Attribute, AttributeType, FieldType, Schema};

/// Maximum number of characters of a value shown in an error message.
const MAX_SHOWN_CHARS: usize = 64;

impl Schema {
    /// Checks the number and types of a record's attributes. O(attributes + bytes of `string` attributes).
    /// Allocates only on failure, or for a large record in a disk-only table.
    ///
    /// # Errors
    /// `BadRecord`, naming the table, the attribute, its type and the value found. For a disk-only table,
    /// also if the encoded key, or an indexed value plus the key, exceeds [`MAX_KEY_BYTES`].
    pub fn check(&self, record: RecordRef<'_>) -> Result<(), TableError> {
        self.checked_key(record).map(drop)
    }

    /// Checks a record and returns its key. Finding the key in a separate pass would make the check a third
    /// slower.
    ///
    /// # Errors
    /// Same as `check`.
    #[inline]
    pub(crate) fn checked_key<'r>(&self, record: RecordRef<'r>) -> Result<TermRef<'r>, TableError> {
        let (expected, found) = (self.arity(), record.arity());
        if expected != found {
            let names = self.attribute_names().join(", ");
            return Err(
                self.refuse(format!("the record has {found} attributes instead of {expected} ({names})"))
            );
        }
        let (mut terms, mut key) = (record.iter(), TermRef::NIL);
        for (place, attribute) in self.attributes().iter().enumerate() {
            let Some(term) = terms.next() else {
                return Err(self.refuse(format!("attribute {:?} cannot be decoded", attribute.name())));
            };
            if place == 0 {
                key = term;
            }
            self.check_attribute(attribute, place == 0, term)?;
        }
        if (record.as_bytes().len() > SHORT_RECORD_BYTES || self.is_collated())
            && self.has_disc_only_replica()
        {
            self.check_lengths(record)?;
        }
        Ok(key)
    }

    /// Rejects a record whose key or index entries are too long for a disk-only table.
    #[cold]
    fn check_lengths(&self, record: RecordRef<'_>) -> Result<(), TableError> {
        let mut key = Vec::new();
        self.key_of(record, &mut key);
        self.check_row_lengths(&Row::bytes(1, None, &key, record.as_bytes()))
    }

    /// Like `check_lengths`, for a stored row.
    pub(crate) fn check_row_lengths(&self, row: &Row) -> Result<(), TableError> {
        let entries = self.index_ids().iter().flat_map(|index| entry_keys(row, index));
        let longest = entries.map(|entry| entry.len()).chain([row.key().len()]).max();
        match longest.filter(|bytes| *bytes > MAX_KEY_BYTES) {
            Some(bytes) => Err(TableError::key_too_long(self.name(), bytes, MAX_KEY_BYTES)),
            None => Ok(()),
        }
    }

    /// Checks that a key has the table's key type, so that a type error is not mistaken for a missing record.
    ///
    /// # Errors
    /// `BadKey`.
    pub fn check_key<'t>(&self, key: impl Into<TermRef<'t>>) -> Result<(), TableError> {
        self.check_key_of(key, self.field_type(0))
    }

    /// Like `check_key`, but uses `field` as the Rust type of the key.
    ///
    /// # Errors
    /// `BadKey`.
    pub fn check_key_of<'t>(&self, key: impl Into<TermRef<'t>>, field: &FieldType) -> Result<(), TableError> {
        let key = key.into();
        let takes = self.attributes().first().map_or(AttributeType::Any, Attribute::attribute_type);
        let is_number = |term| matches!(term, TermRef::Int(_) | TermRef::Float(_));
        // In an ordered set 1 and 1.0 are one key.
        let is_found = |is_numeric: bool| is_numeric && self.kind() == Kind::OrderedSet && is_number(key);
        let is_numeric = matches!(takes, AttributeType::Int | AttributeType::Float);
        let expected = if !takes.admits(key) && !is_found(is_numeric) {
            takes.to_string()
        } else if !field.admits(key) && !is_found(matches!(field, FieldType::Int(_) | FieldType::Float)) {
            field.to_string()
        } else {
            return Ok(());
        };
        let given = format!("the {} {}", key.kind(), shortened(key));
        Err(TableError::BadKey { table: self.name().to_owned(), expected, given })
    }

    #[inline]
    pub(super) fn check_attribute(
        &self,
        attribute: &Attribute,
        key: bool,
        term: TermRef<'_>,
    ) -> Result<(), TableError> {
        if attribute.attribute_type().admits(term) || (term.is_nil() && !key) {
            return Ok(());
        }
        Err(self.attribute_type_error(attribute, key, term))
    }

    #[cold]
    fn attribute_type_error(&self, attribute: &Attribute, key: bool, term: TermRef<'_>) -> TableError {
        let takes = attribute.attribute_type();
        let (role, name) = (if key { "the key" } else { "attribute" }, attribute.name());
        self.refuse(format!(
            "{role} {name:?} must be of type {takes}, found {} {}",
            term.kind(),
            shortened(term)
        ))
    }

    fn refuse(&self, cause: String) -> TableError {
        TableError::BadRecord { table: self.name().to_owned(), cause }
    }
}

/// Formats a term for a message, truncated to `MAX_SHOWN_CHARS` characters. The time taken is proportional to the
/// output.
pub(crate) fn shortened(term: TermRef<'_>) -> String {
    let mut text = TruncatingWriter { text: String::new(), left: MAX_SHOWN_CHARS };
    if write!(text, "{term:?}").is_err() {
        text.text.push('…');
    }
    text.text
}

/// A writer that fails after `left` characters, which stops the formatting.
struct TruncatingWriter {
    text: String,
    left: usize,
}

impl Write for TruncatingWriter {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        for char in text.chars() {
            self.left = self.left.checked_sub(1).ok_or(fmt::Error)?;
            self.text.push(char);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use mnemon_term::{Record, Term};

    use super::*;
    use crate::schema::AttributeType;

    fn schema() -> Schema {
        Schema::builder("users")
            .attribute("id", AttributeType::Int)
            .attribute("name", AttributeType::String)
            .build()
            .unwrap()
    }

    fn refusal(terms: &[Term]) -> String {
        schema().check(Record::new(terms).unwrap().as_ref()).unwrap_err().to_string()
    }

    #[test]
    fn a_fitting_record_passes() {
        for name in [Term::from("Ada"), Term::nil()] {
            let record = Record::new(&[Term::from(1), name]).unwrap();
            assert_eq!(schema().check(record.as_ref()), Ok(()));
        }
    }

    #[test]
    fn a_refusal_names_table_attribute_type_and_value() {
        let text = refusal(&[Term::from(1), Term::from(vec![0xFF])]);
        for part in ["\"users\"", "\"name\"", "string", "<<255>>"] {
            assert!(text.contains(part), "{text}");
        }
        assert!(refusal(&[Term::from(1)]).contains("1 attributes instead of 2 (id, name)"));
    }

    #[test]
    fn only_the_key_must_not_be_nil() {
        assert!(
            refusal(&[Term::nil(), Term::from("a")])
                .contains("the key \"id\" must be of type int, found atom nil")
        );
        let any = Schema::builder("t").build().unwrap();
        assert_eq!(any.check_key(&Term::nil()), Ok(()));
        assert!(schema().check_key(&Term::nil()).is_err());
    }

    #[test]
    fn a_key_is_checked_against_attribute_and_rust_types() {
        let text = schema().check_key(&Term::from("7")).unwrap_err().to_string();
        for part in ["\"users\"", "type int", "the string \"7\""] {
            assert!(text.contains(part), "{text}");
        }
        let (one, half) = (Term::from(1), Term::float(0.5).unwrap());
        for (kind, takes_half) in [(Kind::Set, false), (Kind::OrderedSet, true)] {
            let typed = Schema::builder("t").kind(kind).attribute("id", AttributeType::Int).build().unwrap();
            let any = Schema::builder("t").kind(kind).build().unwrap();
            let int = FieldType::Int(0..=9);
            assert_eq!((typed.check_key(&one), any.check_key_of(&one, &int)), (Ok(()), Ok(())));
            assert_eq!(typed.check_key(&half).is_ok(), takes_half);
            assert_eq!(any.check_key_of(&half, &int).is_ok(), takes_half);
            assert!(any.check_key_of(&Term::from("1"), &int).is_err());
            assert!(any.check_key_of(&one, &FieldType::Text).is_err());
            assert_eq!(any.check_key_of(&Term::nil(), &int), Ok(()), "an option's");
        }
    }

    #[test]
    fn long_values_are_cut_in_messages() {
        let text = refusal(&[Term::from("é".repeat(10_000)), Term::nil()]);
        assert!(text.len() < 300 && text.ends_with('…'), "{text}");
        assert_eq!(shortened(Term::from("short").view()), "\"short\"");
    }

    #[test]
    fn malformed_trusted_bytes_are_refused() {
        assert!(schema().check(RecordRef::trusted(&[2, 1, 0x7F])).is_err());
        assert!(schema().check(RecordRef::trusted(&[])).is_err());
        let mut key = Vec::new();
        schema().key_of(RecordRef::trusted(&[]), &mut key);
        assert!(key.is_empty());
    }
}
