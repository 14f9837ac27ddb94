//! Fuzz target for JSON input.

use mnemon_table::TableError;
use mnemon_table::schema::{AttributeType, Schema};
use mnemon_term::{Error, MAX_DEPTH, Record, RecordRef, Term, TermRef, json};
use serde::de::IgnoredAny;

use crate::test_table;

/// Parses the input as a JSON term, and as a record for a typed and an untyped table.
///
/// Checks that a parsed term is at most [`MAX_DEPTH`] deep, can be stored and round-trips. Valid JSON may be
/// rejected only because it is not a valid term. A table must accept a record exactly when its types match,
/// and must then return it unchanged under its key.
///
/// # Panics
/// Panics if a check fails.
pub fn json_record(bytes: &[u8]) {
    check_term(bytes);
    check_record(bytes, plain());
    check_record(bytes, typed());
}

fn plain() -> Schema {
    let schema = Schema::builder("plain").attribute("k", AttributeType::Any);
    schema.attribute("v", AttributeType::Any).attribute("w", AttributeType::Any).build().expect("fixed")
}

/// A schema with one attribute of each type.
fn typed() -> Schema {
    let schema = Schema::builder("typed").attribute("k", AttributeType::Number);
    let schema = schema.attribute("i", AttributeType::Int).attribute("d", AttributeType::Float);
    let schema = schema.attribute("s", AttributeType::String).attribute("b", AttributeType::Binary);
    let schema = schema.attribute("a", AttributeType::Atom).attribute("f", AttributeType::Bool);
    let schema = schema.attribute("l", AttributeType::List).attribute("m", AttributeType::Map);
    schema.attribute("t", AttributeType::Tuple).build().expect("fixed")
}

fn check_term(bytes: &[u8]) {
    let parsed = json::parse(bytes);
    agree(bytes, parsed.as_ref());
    let Ok(term) = parsed else {
        let form = serde_json::from_slice::<IgnoredAny>(bytes);
        let key = form.is_err().then(|| Term::from(bytes));
        assert_eq!(json::parse_key(bytes).ok(), key, "only non-JSON input is used verbatim as a key");
        return;
    };
    assert_eq!(json::parse_key(bytes).as_ref(), Ok(&term), "JSON must parse to the same term as a key");
    assert!(levels(&term) <= MAX_DEPTH, "{} levels", levels(&term));
    let text = term.to_string();
    assert_eq!(json::parse(text.as_bytes()).as_ref(), Ok(&term), "{text}");
    let record = Record::new([&term]).expect("a parsed term must be storable");
    let stored = RecordRef::parse(record.as_bytes()).expect("an encoded record must parse");
    assert_eq!(stored.to_terms(), Ok(vec![term]), "{text}");
    assert_eq!(stored.key().map(|term| term.to_string()), Some(text), "a stored term must print the same");
}

/// Uses `serde_json` as the oracle for JSON syntax; Mnemon decides only the meaning. `serde_json` stops at
/// 128 levels, which is less than the depth that a term can have.
fn agree(bytes: &[u8], parsed: Result<&Term, &Error>) {
    match (serde_json::from_slice::<serde_json::Value>(bytes), parsed) {
        (Ok(_), Err(Error::Json(error))) => panic!("valid JSON was rejected as a syntax error: {error}"),
        (Err(error), Ok(term)) => {
            let deep = error.to_string().starts_with("recursion limit exceeded");
            assert!(deep, "invalid JSON ({error}) was parsed as {term:?}");
        }
        _ => {}
    }
}

fn levels(term: &Term) -> usize {
    match term {
        Term::Tuple(terms) | Term::List(terms) => 1 + terms.iter().map(levels).max().unwrap_or(0),
        Term::Map(pairs) => {
            1 + pairs.iter().map(|(key, value)| levels(key).max(levels(value))).max().unwrap_or(0)
        }
        _ => 0,
    }
}

fn check_record(bytes: &[u8], schema: Schema) {
    let names = schema.attribute_names();
    let Ok(record) = json::record_from_json(bytes, &names) else { return };
    assert_eq!(record.as_ref().arity(), names.len());
    assert_eq!(RecordRef::parse(record.as_bytes()), Ok(record.as_ref()), "an encoded record must parse");
    let mut text = Vec::new();
    json::write_record(record.as_ref(), &names, &mut text).expect("a value for each attribute");
    assert_eq!(json::record_from_json(&text, &names).as_ref(), Ok(&record), "{}", text.escape_ascii());
    let terms = record.as_ref().to_terms().expect("an encoded record must parse");
    let by_place = Term::List(terms.clone()).to_string();
    if terms.iter().all(|term| levels(term) < MAX_DEPTH) {
        assert_eq!(json::record_from_json(by_place.as_bytes(), &names).as_ref(), Ok(&record), "{by_place}");
    }
    for (place, term) in terms.iter().enumerate() {
        assert_eq!(record.as_ref().with(place, term).as_ref(), Ok(&record), "attribute {place} replaced");
    }
    write(&record, &terms, schema);
}

/// Writes the record to a table, which must accept it exactly when its types match.
fn write(record: &Record, terms: &[Term], schema: Schema) {
    let typed = schema.attributes().iter().zip(terms).enumerate();
    let fits = typed.clone().all(|(place, (attribute, term))| {
        matches_type(term, attribute.attribute_type()) || (place > 0 && term.is_nil())
    });
    let Some(key) = terms.first() else { return };
    let mut key_bytes = Vec::new();
    schema.encode_key(key, &mut key_bytes);
    let table = test_table::table(schema);
    match table.local().expect("the table is local").dirty_write(record.as_ref()) {
        Ok(()) => assert!(fits, "{record:?} was accepted despite a type mismatch"),
        Err(error) => assert!(!fits && matches!(error, TableError::BadRecord { .. }), "{record:?}: {error}"),
    }
    let found = table.local().expect("the table is local").dirty_read(key).expect("the table is there");
    let found = found.map(|object| object.to_record().expect("tables hold records"));
    assert_eq!(found.as_ref(), fits.then_some(record), "a read must find the record only if it was accepted");
    if fits {
        let mut bytes = Vec::new();
        table.schema().key_of(record.as_ref(), &mut bytes);
        assert_eq!(bytes, key_bytes, "a record and its key term must encode to the same key");
        assert_eq!(
            table.local().expect("the table is local").dirty_delete_object(record.as_ref()),
            Ok(true),
            "the record must be deletable"
        );
        assert_eq!(table.local().expect("the table is local").size(), 0);
    }
}

/// An independent implementation of the documented rules of [`AttributeType`].
fn matches_type(term: &Term, takes: AttributeType) -> bool {
    match (takes, term.view()) {
        (AttributeType::Any, _)
        | (AttributeType::Int | AttributeType::Number, TermRef::Int(_))
        | (AttributeType::Float | AttributeType::Number, TermRef::Float(_))
        | (AttributeType::Binary, TermRef::Binary(_))
        | (AttributeType::Atom, TermRef::Atom(_))
        | (AttributeType::Bool, TermRef::Atom("true" | "false"))
        | (AttributeType::List, TermRef::List(_))
        | (AttributeType::Map, TermRef::Map(_))
        | (AttributeType::Tuple, TermRef::Tuple(_)) => true,
        (AttributeType::String, TermRef::Binary(bytes)) => std::str::from_utf8(bytes).is_ok(),
        _ => false,
    }
}
