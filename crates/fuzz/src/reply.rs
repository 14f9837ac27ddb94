//! Fuzz target for RESP replies.

use mnemon_resp::protocol::{DecodeLimits, Decoder, ProtocolError, Reply, Version, decode, writer};

use crate::chunking::{ChunkSizes, Chunking};

/// Limits low enough for short inputs to reach.
const NARROW: DecodeLimits =
    DecodeLimits { max_depth: 2, max_bulk_len: 16, max_line_len: 12, max_elements: 4 };

/// The minimum length of a value: its type byte and a line break.
const MIN_VALUE_LEN: usize = 3;

/// Fuzzes the reply decoder, with both default and very low limits.
///
/// Checks that the replies, the error and the leftover bytes do not depend on how the input is chunked. A
/// reply must not have more values or levels than the input and the limits allow, and must round-trip to the
/// same encoding.
///
/// # Panics
/// Panics if a check fails.
pub fn resp_reply(bytes: &[u8]) {
    for limits in [DecodeLimits::default(), NARROW] {
        let at_once = parse_stream(bytes, limits, Chunking::AtOnce.cuts(bytes));
        for chunking in Chunking::ALL {
            assert_eq!(
                at_once,
                parse_stream(bytes, limits, chunking.cuts(bytes)),
                "at once, and {chunking:?}"
            );
        }
        let first = decode(bytes, &limits);
        let expected = at_once.replies.first().map(|(text, len)| (text.clone(), *len));
        match first {
            Ok(first) => assert_eq!(first.map(|(reply, len)| (written(&reply), len)), expected),
            Err(error) => assert_eq!((expected, Some(error)), (None, at_once.error)),
        }
    }
}

/// The complete result of decoding a stream.
#[derive(Debug, PartialEq)]
struct ParsedStream {
    /// Each reply in encoded form (so that NaN equals NaN), and its length in the stream.
    replies: Vec<(Vec<u8>, usize)>,
    error: Option<ProtocolError>,
    /// The number of unconsumed bytes. Unknown after an error.
    left: Option<usize>,
}

fn parse_stream(stream: &[u8], limits: DecodeLimits, mut cuts: ChunkSizes) -> ParsedStream {
    let mut decoder = Decoder::new(limits);
    let mut heard = ParsedStream { replies: Vec::new(), error: None, left: None };
    let (mut begin, mut end) = (0, 0);
    loop {
        let unread = &stream[begin..end];
        match decoder.advance(unread) {
            Ok(Some((reply, len))) => {
                assert!((MIN_VALUE_LEN..=unread.len()).contains(&len), "{len} of {} taken", unread.len());
                check(&reply, len, &limits);
                heard.replies.push((written(&reply), len));
                begin += len;
            }
            Ok(None) if end == stream.len() => {
                heard.left = Some(end - begin);
                return heard;
            }
            Ok(None) => end = end.saturating_add(cuts.next(MIN_VALUE_LEN)).min(stream.len()),
            Err(error) => {
                assert!(!error.to_string().contains(['\r', '\n']), "{error:?} is more than a line");
                heard.error = Some(error);
                return heard;
            }
        }
    }
}

/// Checks that a reply is within the input's size and the limits, and that it round-trips.
fn check(reply: &Reply, len: usize, limits: &DecodeLimits) {
    let (values, levels) = size(reply);
    assert!(values * MIN_VALUE_LEN <= len, "{values} values in {len} bytes");
    assert!(levels <= limits.max_depth, "{levels} levels");
    for version in [Version::Resp2, Version::Resp3] {
        let mut text = Vec::new();
        writer::write(reply, version, &mut text);
        let again = decode(&text, &DecodeLimits::default());
        let Ok(Some((again, all))) = again else { panic!("{} is read as {again:?}", text.escape_ascii()) };
        assert_eq!(all, text.len(), "{} must decode as exactly one reply", text.escape_ascii());
        let mut twice = Vec::new();
        writer::write(&again, version, &mut twice);
        assert_eq!(text.escape_ascii().to_string(), twice.escape_ascii().to_string());
    }
}

/// Returns the number of values and the nesting depth of aggregates.
fn size(reply: &Reply) -> (usize, usize) {
    let around = |inner: &mut dyn Iterator<Item = &Reply>| {
        let (values, levels) =
            inner.map(size).fold((0, 0), |(values, levels), (more, deep)| (values + more, levels.max(deep)));
        (values + 1, levels + 1)
    };
    match reply {
        Reply::Array(items) | Reply::Set(items) | Reply::Push(items) => around(&mut items.iter()),
        Reply::Map(pairs) | Reply::Pairs(pairs) => {
            around(&mut pairs.iter().flat_map(|(key, value)| [key, value]))
        }
        _ => (1, 0),
    }
}

fn written(reply: &Reply) -> Vec<u8> {
    let mut text = Vec::new();
    writer::write(reply, Version::Resp3, &mut text);
    text
}
