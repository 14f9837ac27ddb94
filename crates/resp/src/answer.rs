//! Command results: an owned reply, or rows that are written without copying.
//!
//! A [`Reply`] owns its bytes. An [`Answer`] may hold a reference-counted row instead, so the value of a
//! `GET` is copied directly from the row to the output buffer. Only the connection serializes answers.

use std::ops::Range;
use std::sync::Arc;

use mnemon_store::collection::{CollectionType as _, Hash};
use mnemon_store::{Collection, Row};
use mnemon_table::TableError;
use mnemon_table::router::{Outcome, Rejected};

use crate::error_reply;
use crate::failure::Failure;
use crate::protocol::{Reply, Version, writer};

/// Maximum length of an error message in bytes.
const ERROR_MAX: usize = 512;

const WRONG_TYPE: &[u8] = b"WRONGTYPE Operation against a key holding the wrong kind of value";

/// The part of a hash to return.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum HashPart {
    /// Fields with their values.
    All,
    /// Fields.
    Fields,
    /// Values.
    Values,
}

/// The elements of a row's list, set or sorted set to return.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Elements {
    /// A range of list positions.
    Positions(Range<usize>),
    /// All members of a set.
    Members,
    /// A range of ranks in a sorted set.
    Ranks {
        /// The ranks, counted from the lowest score.
        ranks: Range<usize>,
        /// Whether the highest score comes first.
        reversed: bool,
        /// Whether each member is returned with its score.
        with_scores: bool,
    },
}

/// The answer to one command.
///
/// ```
/// use mnemon_resp::Answer;
/// use mnemon_resp::protocol::{Reply, Version};
///
/// let mut out = Vec::new();
/// Answer::OK.write(Version::Resp2, &mut out);
/// Answer::from(Reply::Int(7)).write(Version::Resp2, &mut out);
/// assert_eq!(out, b"+OK\r\n:7\r\n");
/// ```
#[derive(Debug, Clone)]
#[non_exhaustive]
pub enum Answer {
    /// A reply that is already encoded and is the same in every protocol version.
    Static(&'static [u8]),
    /// An integer.
    Int(i64),
    /// The string that a row holds.
    Body(Row),
    /// The key of a row.
    Key(Row),
    /// The hash that a row holds.
    Hash(Row, HashPart),
    /// Elements of the list, set or sorted set that a row holds.
    Elements(Row, Elements),
    /// Named values: a map in RESP3, an array of two-element arrays in RESP2.
    Named(Vec<(Reply, Reply)>),
    /// Any reply.
    Reply(Reply),
    /// An error that quotes bytes of the request. Line breaks are replaced by spaces.
    RawError(Vec<u8>),
    /// The server could not complete the command. The text begins with the error code.
    Failed(Failure, Box<str>),
    /// The `WRONGTYPE` error.
    WrongType,
    /// An array of answers.
    All(Vec<Answer>),
    /// Several consecutive replies. For example, `SUBSCRIBE` sends one per channel.
    Several(Vec<Answer>),
    /// A push message encoded as a RESP2 array. All recipients share its bytes.
    Message(Arc<[u8]>),
    /// A reply from another node, already encoded in the client's protocol version.
    Encoded(Vec<u8>),
}

impl Answer {
    /// `+OK`.
    pub const OK: Self = Self::Static(b"+OK\r\n");
    /// The integer 0.
    pub const ZERO: Self = Self::Static(b":0\r\n");
    /// The integer 1.
    pub const ONE: Self = Self::Static(b":1\r\n");
    /// Null.
    pub const NULL: Self = Self::Reply(Reply::Null);

    /// An error with static text.
    #[must_use]
    pub const fn error(text: &'static str) -> Self {
        Self::Reply(Reply::Error(std::borrow::Cow::Borrowed(text)))
    }

    /// An error; `text` begins with its error code. The text is truncated because it may contain client
    /// input.
    #[must_use]
    pub fn failure(text: String) -> Self {
        Self::Reply(Reply::Error(truncated(text).into()))
    }

    /// An error that records whether the command may have been applied. `text` begins with its error code.
    pub(crate) fn failed(failure: Failure, text: impl Into<String>) -> Self {
        Self::Failed(failure, truncated(text.into()).into())
    }

    /// Whether the command has failed for lack of a quorum or of a reply.
    pub(crate) fn is_outage(&self) -> bool {
        matches!(self, Self::Failed(Failure::Rejected(Rejected::NoQuorum) | Failure::Unknown, _))
    }

    /// Whether the command was completed, rejected, or has an unknown outcome.
    pub(crate) fn outcome(&self) -> Outcome {
        match self {
            Self::Failed(Failure::Rejected(rejected), _) => Outcome::Rejected(*rejected),
            Self::Failed(Failure::Unknown, _) => Outcome::Unknown,
            _ => Outcome::Done,
        }
    }

    /// Whether this is a null value or a null array.
    pub(crate) fn is_null(&self) -> bool {
        match self {
            Self::Reply(Reply::Null | Reply::NullArray) => true,
            Self::Encoded(bytes) => matches!(&**bytes, b"_\r\n" | b"$-1\r\n" | b"*-1\r\n"),
            _ => false,
        }
    }

    /// The error reply for a failed table operation.
    #[must_use]
    pub fn refused(error: &TableError) -> Self {
        error_reply::from_table_error(error)
    }

    /// Whether this is an error.
    #[must_use]
    pub fn is_error(&self) -> bool {
        match self {
            Self::RawError(_) | Self::Failed(..) | Self::WrongType => true,
            Self::Encoded(bytes) => bytes.first() == Some(&b'-'),
            Self::Reply(reply) => reply.is_error(),
            _ => false,
        }
    }

    /// Whether the answer consists of push messages, which are sent even to a client that has turned replies
    /// off.
    #[must_use]
    pub fn is_push(&self) -> bool {
        match self {
            Self::Message(_) | Self::Reply(Reply::Push(_)) => true,
            Self::Several(answers) => answers.iter().all(Self::is_push),
            _ => false,
        }
    }

    /// Estimates the encoded size in bytes without encoding. Takes time linear in the number of nested
    /// answers.
    #[must_use]
    pub fn weight(&self) -> usize {
        match self {
            Self::Static(bytes) => bytes.len(),
            Self::Message(bytes) => bytes.len(),
            Self::Encoded(bytes) => bytes.len(),
            Self::Int(_) => 24,
            Self::Body(row) => row.body().len(),
            Self::Key(row) => row.key().len(),
            Self::Hash(row, _) => row.memory(),
            Self::Elements(row, part) => estimate_elements_size(row, part),
            Self::RawError(text) => text.len(),
            Self::Failed(_, text) => text.len(),
            Self::WrongType => WRONG_TYPE.len(),
            Self::All(answers) | Self::Several(answers) => {
                answers.iter().fold(0, |sum, answer| sum.saturating_add(answer.weight()))
            }
            // These replies own their bytes, so writing them at most doubles the memory already in use.
            Self::Reply(_) | Self::Named(_) => 0,
        }
    }

    /// Appends the encoded answer to `out`. O(bytes).
    #[inline]
    pub fn write(&self, version: Version, out: &mut Vec<u8>) {
        match self {
            Self::Static(bytes) => out.extend_from_slice(bytes),
            Self::Encoded(bytes) => out.extend_from_slice(bytes),
            Self::Int(value) => writer::write_int(out, *value),
            Self::Body(row) => writer::write_bulk(out, row.body()),
            Self::Key(row) => writer::write_bulk(out, row.key()),
            Self::Hash(row, part) => write_hash(row, *part, version, out),
            Self::Elements(row, part) => write_elements(row, part, version, out),
            Self::Named(pairs) => write_named(pairs, version, out),
            Self::Reply(reply) => writer::write(reply, version, out),
            Self::RawError(text) => write_raw_error(text, out),
            Self::Failed(_, text) => write_raw_error(text.as_bytes(), out),
            Self::WrongType => write_raw_error(WRONG_TYPE, out),
            Self::All(answers) => write_array(answers, version, out),
            Self::Several(answers) => write_each(answers, version, out),
            Self::Message(bytes) => write_message(bytes, version, out),
        }
    }

    /// Encodes the answer into a new vector, for tests and callers without a buffer.
    #[must_use]
    pub fn to_bytes(&self, version: Version) -> Vec<u8> {
        let mut out = Vec::with_capacity(self.weight());
        self.write(version, &mut out);
        out
    }
}

impl From<Reply> for Answer {
    fn from(reply: Reply) -> Self {
        Self::Reply(reply)
    }
}

impl From<bool> for Answer {
    fn from(yes: bool) -> Self {
        if yes { Self::ONE } else { Self::ZERO }
    }
}

fn truncated(mut text: String) -> String {
    if text.len() > ERROR_MAX {
        text.truncate(text.floor_char_boundary(ERROR_MAX));
        text.push('…');
    }
    text
}

/// The RESP2 and RESP3 encodings of a push differ only in the first byte.
pub(crate) fn write_message(bytes: &[u8], version: Version, out: &mut Vec<u8>) {
    out.reserve(bytes.len());
    match (version, bytes) {
        (Version::Resp3, [b'*', rest @ ..]) => {
            out.push(b'>');
            out.extend_from_slice(rest);
        }
        _ => out.extend_from_slice(bytes),
    }
}

fn write_array(answers: &[Answer], version: Version, out: &mut Vec<u8>) {
    writer::write_array_header(out, answers.len());
    write_each(answers, version, out);
}

fn write_each(answers: &[Answer], version: Version, out: &mut Vec<u8>) {
    for answer in answers {
        answer.write(version, out);
    }
}

fn write_hash(row: &Row, part: HashPart, version: Version, out: &mut Vec<u8>) {
    let hash = Hash::of_row(row).unwrap_or_default();
    match part {
        HashPart::All => writer::write_map_header(out, hash.len(), version),
        HashPart::Fields | HashPart::Values => writer::write_array_header(out, hash.len()),
    }
    for element in hash.iter() {
        if part != HashPart::Values {
            writer::write_bulk(out, element.field());
        }
        if part != HashPart::Fields {
            writer::write_bulk(out, element.value());
        }
    }
}

fn write_named(pairs: &[(Reply, Reply)], version: Version, out: &mut Vec<u8>) {
    if version == Version::Resp3 {
        writer::write_map_header(out, pairs.len(), version);
    } else {
        writer::write_array_header(out, pairs.len());
    }
    for (name, value) in pairs {
        if version == Version::Resp2 {
            writer::write_array_header(out, 2);
        }
        writer::write(name, version, out);
        writer::write(value, version, out);
    }
}

/// Estimates the size of the selected elements as their share of the row's memory.
fn estimate_elements_size(row: &Row, part: &Elements) -> usize {
    let count = match part {
        Elements::Members => return row.memory(),
        Elements::Positions(range) | Elements::Ranks { ranks: range, .. } => range.len(),
    };
    let all = row.as_collection().map_or(1, |collection| collection.len()).max(1);
    row.memory() / all * count
}

fn write_elements(row: &Row, part: &Elements, version: Version, out: &mut Vec<u8>) {
    match (row.as_collection().as_deref(), part) {
        (Some(Collection::List(list)), Elements::Positions(range)) => {
            writer::write_array_header(out, range.len());
            list.range(range.clone()).for_each(|element| writer::write_bulk(out, element));
        }
        (Some(Collection::Set(set)), Elements::Members) => {
            writer::write_set_header(out, set.len(), version);
            set.iter().for_each(|member| writer::write_bulk(out, &member));
        }
        (Some(Collection::SortedSet(set)), Elements::Ranks { ranks, reversed, with_scores }) => {
            let is_flat = version == Version::Resp2;
            let parts = if *with_scores && is_flat { 2 } else { 1 };
            writer::write_array_header(out, ranks.len() * parts);
            let mut write = |(member, score): (&[u8], f64)| {
                if *with_scores && !is_flat {
                    writer::write_array_header(out, 2);
                }
                writer::write_bulk(out, member);
                if *with_scores {
                    writer::write_double(out, score, version);
                }
            };
            if *reversed {
                set.range(ranks.clone()).rev().for_each(write);
            } else {
                set.range(ranks.clone()).for_each(&mut write);
            }
        }
        _ => writer::write_array_header(out, 0),
    }
}

fn write_raw_error(text: &[u8], out: &mut Vec<u8>) {
    out.push(b'-');
    out.extend(text.iter().map(|&byte| if matches!(byte, b'\r' | b'\n') { b' ' } else { byte }));
    out.extend_from_slice(b"\r\n");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_reply_stays_on_one_line() {
        assert_eq!(Answer::RawError(b"ERR a\r\n\xff".to_vec()).to_bytes(Version::Resp2), b"-ERR a  \xff\r\n");
    }

    #[test]
    fn rows_are_written_as_they_are() {
        let row = Row::bytes(1, None, b"k", b"v\r\n");
        assert_eq!(Answer::Key(row.clone()).to_bytes(Version::Resp2), b"$1\r\nk\r\n");
        assert_eq!(Answer::Body(row).to_bytes(Version::Resp2), b"$3\r\nv\r\n\r\n");
        let several = Answer::Several(vec![Answer::ONE, Answer::All(vec![Answer::NULL])]);
        assert_eq!(several.to_bytes(Version::Resp3), b":1\r\n*1\r\n_\r\n");
    }
}
