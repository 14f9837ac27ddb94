//! Replies as encoded terms: `ok`, `{ok, Value}`, `{error, {Reason, Text}}`.

use mnemon_etf::encode_bare;
use mnemon_table::TableError;
use mnemon_term::{RecordRef, Term, TermRef};

use crate::encoding;
use crate::reason::Reason;

/// The reply to a request, as an encoded term.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Answer(Vec<u8>);

/// An error reply: an atom for programs to match on, and a human-readable message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ErrorReply {
    pub(crate) reason: Reason,
    pub(crate) text: String,
    /// Replaces the text in errors that only the client library handles.
    pub(crate) detail: Option<Box<Term>>,
}

impl ErrorReply {
    pub(crate) fn new(reason: Reason, text: impl Into<String>) -> Self {
        Self { reason, text: text.into(), detail: None }
    }

    pub(crate) fn with_detail(reason: Reason, detail: Term) -> Self {
        Self { reason, text: String::new(), detail: Some(Box::new(detail)) }
    }

    /// A malformed request.
    pub(crate) fn request(text: impl Into<String>) -> Self {
        Self::new(Reason::BadRequest, text)
    }
}

impl Answer {
    /// `ok`
    pub(crate) fn ok() -> Self {
        Self::atom("ok")
    }

    pub(crate) fn atom(name: &str) -> Self {
        let mut encoded = Vec::with_capacity(2 + name.len());
        encoding::atom(name, &mut encoded);
        Self(encoded)
    }

    /// `{ok, Value}`
    pub(crate) fn value(value: &Term) -> Self {
        let mut encoded = ok_tuple_header(2);
        encoding::term(value, &mut encoded);
        Self(encoded)
    }

    /// `{ok, Value}` for an already encoded value.
    pub(crate) fn encoded(value: &[u8]) -> Self {
        let mut encoded = ok_tuple_header(2);
        encoded.extend(value);
        Self(encoded)
    }

    /// `{ok, Value, Token}` for an already encoded value.
    pub(crate) fn with_token(value: &[u8], token: &[u8]) -> Self {
        let mut encoded = ok_tuple_header(3);
        encoded.extend(value);
        encoding::term(TermRef::Binary(token), &mut encoded);
        Self(encoded)
    }

    /// A reply that is not wrapped in `{ok, _}`.
    pub(crate) fn bare(value: &Term) -> Self {
        let mut encoded = Vec::new();
        encoding::term(value, &mut encoded);
        Self(encoded)
    }

    /// Encodes the result of an application function. Unlike a decoded term, it may exceed the nesting limit.
    ///
    /// # Errors
    /// `TooDeep`, `TooLarge`.
    pub(crate) fn from_function_result(value: &Term) -> mnemon_etf::Result<Self> {
        let mut encoded = Vec::new();
        encode_bare(value, &mut encoded)?;
        Ok(Self(encoded))
    }

    /// Wraps an already encoded reply.
    pub(crate) fn from_encoded(answer: Vec<u8>) -> Self {
        Self(answer)
    }

    pub(crate) fn as_bytes(&self) -> &[u8] {
        &self.0
    }
}

impl From<ErrorReply> for Answer {
    fn from(refusal: ErrorReply) -> Self {
        let mut encoded = Vec::with_capacity(32 + refusal.text.len());
        encoding::tuple(2, &mut encoded);
        encoding::atom("error", &mut encoded);
        encoding::tuple(2, &mut encoded);
        encoding::atom(refusal.reason.atom(), &mut encoded);
        let text = TermRef::Binary(refusal.text.as_bytes());
        encoding::term(refusal.detail.as_deref().map_or(text, Term::view), &mut encoded);
        Self(encoded)
    }
}

impl From<Result<Answer, ErrorReply>> for Answer {
    fn from(result: Result<Answer, ErrorReply>) -> Self {
        result.unwrap_or_else(Into::into)
    }
}

fn ok_tuple_header(arity: usize) -> Vec<u8> {
    let mut encoded = Vec::with_capacity(64);
    encoding::tuple(arity, &mut encoded);
    encoding::atom("ok", &mut encoded);
    encoded
}

/// Encodes a list element by element. Fails if it exceeds `max_bytes`.
pub(crate) fn list<T>(
    elements: &[T],
    max_bytes: usize,
    mut write: impl FnMut(&T, &mut Vec<u8>) -> Result<(), ErrorReply>,
) -> Result<Vec<u8>, ErrorReply> {
    let mut encoded = Vec::new();
    encoding::list(elements.len(), &mut encoded);
    for element in elements {
        write(element, &mut encoded)?;
        if encoded.len() > max_bytes {
            return Err(too_large(max_bytes));
        }
    }
    encoding::end_of_list(&mut encoded);
    Ok(encoded)
}

pub(crate) fn too_large(max_bytes: usize) -> ErrorReply {
    let text = format!("the reply exceeds {max_bytes} bytes; use a limit to request fewer records at once");
    ErrorReply::new(Reason::TooLarge, text)
}

/// Encodes a record in Mnesia's form: a tuple of the table name and the attributes.
pub(crate) fn record(table: &str, record: RecordRef<'_>, out: &mut Vec<u8>) -> Result<(), ErrorReply> {
    encoding::tuple(1 + record.arity(), out);
    encoding::atom(table, out);
    for value in record.iter() {
        encode_bare(value, out).map_err(|cause| ErrorReply::new(Reason::BadRecord, cause.to_string()))?;
    }
    Ok(())
}

impl From<TableError> for ErrorReply {
    fn from(error: TableError) -> Self {
        Self::new(Reason::of(&error), error.to_string())
    }
}

#[cfg(test)]
mod tests {
    use mnemon_etf::{Limits, Reader};

    use super::*;

    fn read(answer: &Answer) -> Term {
        Reader::new(answer.as_bytes(), Limits::default()).term().unwrap()
    }

    #[test]
    fn answers_have_the_shapes_that_erlang_knows() {
        assert_eq!(read(&Answer::ok()), Term::atom("ok"));
        assert_eq!(read(&Answer::value(&Term::from(7))), Term::tuple([Term::atom("ok"), Term::from(7)]));
        let refused = Answer::from(ErrorReply::from(TableError::NoTable("users".to_owned())));
        let Term::Tuple(parts) = read(&refused) else { panic!("{refused:?}") };
        assert_eq!(parts[0], Term::atom("error"));
        assert!(matches!(&parts[1], Term::Tuple(parts) if parts[0] == Term::atom("no_table")));
    }

    #[test]
    fn list_encoding_stops_at_the_size_limit() {
        let mut written = 0;
        let refused = list(&[0; 100], 10, |_, out| {
            written += 1;
            out.extend([97, 1]);
            Ok(())
        });
        assert_eq!(refused.unwrap_err().reason, Reason::TooLarge);
        assert_eq!(written, 3);
        assert_eq!(list(&[0; 0], 10, |_, _| Ok(())), Ok(vec![106]));
    }
}
