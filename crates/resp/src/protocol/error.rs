//! Protocol errors, with the messages that Redis clients expect.
//!
//! Request errors match the texts of Redis 7.0 exactly, because client libraries match on them. Reply errors
//! (on the client side) use Mnemon's own texts. Every error closes the connection, because the stream can no
//! longer be trusted.

use super::writer;

/// A protocol violation.
///
/// A server reports a request error with [`ProtocolError::write_reply`] and closes the connection. A client
/// just closes it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ProtocolError {
    /// A line that begins with `*` did not end within [`Limits::max_inline_len`](super::Limits::max_inline_len).
    #[error("Protocol error: too big mbulk count string")]
    CountLineTooLong,
    /// The count after `*` is not a number, or exceeds [`Limits::max_args`](super::Limits::max_args).
    #[error("Protocol error: invalid multibulk length")]
    InvalidCount,
    /// More than ten arguments before the client has authenticated.
    #[error("Protocol error: unauthenticated multibulk length")]
    UnauthenticatedCount,
    /// A line that should begin with `$` did not end within [`Limits::max_inline_len`](super::Limits::max_inline_len).
    #[error("Protocol error: too big bulk count string")]
    BulkLineTooLong,
    /// An argument did not begin with `$`.
    #[error("Protocol error: expected '$', got '{}'", char::from(visible(*got)))]
    ExpectedBulk {
        /// The byte that was found instead.
        got: u8,
    },
    /// The length after `$` is not a number, is negative, or exceeds
    /// [`Limits::max_bulk_len`](super::Limits::max_bulk_len).
    #[error("Protocol error: invalid bulk length")]
    InvalidBulkLength,
    /// An argument of more than 16 KiB before the client has authenticated.
    #[error("Protocol error: unauthenticated bulk length")]
    UnauthenticatedBulkLength,
    /// An inline request has an unclosed quote, or text directly after a closing quote.
    #[error("Protocol error: unbalanced quotes in request")]
    UnbalancedQuotes,
    /// An inline request did not end within [`Limits::max_inline_len`](super::Limits::max_inline_len).
    #[error("Protocol error: too big inline request")]
    InlineTooLong,
    /// A request would not fit into [`Limits::max_request_len`](super::Limits::max_request_len).
    #[error("Protocol error: too big request, send at most {limit} bytes in one command")]
    RequestTooLong {
        /// The limit in bytes.
        limit: usize,
    },
    /// A reply began with an unknown type byte.
    #[error("the server's reply has the unknown RESP type '{}'; check that the address is \
        that of a Redis-compatible server", got.escape_ascii())]
    UnknownReplyType {
        /// The unknown type byte.
        got: u8,
    },
    /// Part of a reply does not have the format that its type requires.
    #[error(
        "the server's reply is not valid RESP: {what} in it is malformed; check that the address is \
         that of a Redis-compatible server"
    )]
    MalformedReply {
        /// The malformed part, such as "an integer".
        what: &'static str,
    },
    /// A reply nests deeper than [`DecodeLimits::max_depth`](super::DecodeLimits::max_depth).
    #[error(
        "the server's reply is nested more than {limit} levels deep; if you trust the server, raise \
         DecodeLimits::max_depth"
    )]
    ReplyTooDeep {
        /// The limit in levels.
        limit: usize,
    },
    /// A string, line or aggregate of a reply is larger than [`DecodeLimits`](super::DecodeLimits) allow.
    #[error(
        "the server's reply contains {what} longer than the limit of {limit}; request less data or \
         raise the limit in DecodeLimits"
    )]
    ReplyTooLarge {
        /// The oversized part, such as "a string".
        what: &'static str,
        /// The limit: bytes for a string or a line, elements for an aggregate.
        limit: usize,
    },
}

impl ProtocolError {
    /// Appends the error reply a server sends before it closes the connection.
    ///
    /// Bytes outside ASCII in `expected '$', got '…'` go out raw, as Redis sends them.
    ///
    /// ```
    /// use mnemon_resp::protocol::ProtocolError;
    ///
    /// let mut out = Vec::new();
    /// ProtocolError::ExpectedBulk { got: b'*' }.write_reply(&mut out);
    /// assert_eq!(out, b"-ERR Protocol error: expected '$', got '*'\r\n");
    /// ```
    pub fn write_reply(&self, out: &mut Vec<u8>) {
        if let Self::ExpectedBulk { got } = *self {
            out.extend_from_slice(b"-ERR Protocol error: expected '$', got '");
            out.push(visible(got));
            out.extend_from_slice(b"'\r\n");
        } else {
            writer::write_error(out, &format!("ERR {self}"));
        }
    }
}

/// Replaces a line break with a space, because an error reply must be a single line.
const fn visible(byte: u8) -> u8 {
    if matches!(byte, b'\r' | b'\n') { b' ' } else { byte }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reply(error: ProtocolError) -> Vec<u8> {
        let mut out = Vec::new();
        error.write_reply(&mut out);
        out
    }

    #[test]
    fn a_byte_outside_ascii_goes_out_raw() {
        let expected: &[u8] = b"-ERR Protocol error: expected '$', got '\xff'\r\n";
        assert_eq!(reply(ProtocolError::ExpectedBulk { got: 0xff }), expected);
    }

    #[test]
    fn a_line_break_becomes_a_space() {
        let expected: &[u8] = b"-ERR Protocol error: expected '$', got ' '\r\n";
        assert_eq!(reply(ProtocolError::ExpectedBulk { got: b'\r' }), expected);
        assert_eq!(reply(ProtocolError::ExpectedBulk { got: b'\n' }), expected);
    }

    #[test]
    fn an_error_is_one_line_that_begins_with_err() {
        let expected: &[u8] =
            b"-ERR Protocol error: too big request, send at most 7 bytes in one command\r\n";
        assert_eq!(reply(ProtocolError::RequestTooLong { limit: 7 }), expected);
    }
}
