//! Fuzz target for Erlang's external term format.

use mnemon_etf::{Error, Limits, Reader, decode, decode_prefix, encode, unpack};
use mnemon_term::{Record, RecordRef};

/// Small enough that a short compressed input cannot cause much work.
const LIMITS: Limits = Limits { bytes: 1 << 20, terms: 1 << 16 };

/// Treats the input as Erlang's external format, with or without the version byte.
///
/// Checks that a decoded term can be stored, round-trips, and has the length that [`Reader::skip`] finds.
/// Also checks that a truncated term is reported as truncated.
///
/// # Panics
/// Panics if a check fails.
pub fn external_term(bytes: &[u8]) {
    check_input(bytes);
    check_input(&[&[mnemon_etf::VERSION], bytes].concat());
}

fn check_input(bytes: &[u8]) {
    let Ok((term, rest)) = decode_prefix(bytes, LIMITS) else { return };
    let record = Record::new([&term]).expect("a decoded term must be storable");
    assert_eq!(RecordRef::parse(record.as_bytes()), Ok(record.as_ref()), "an encoded record must parse");

    let body = unpack(bytes, LIMITS).expect("decoded input must unpack").body;
    let mut reader = Reader::new(&body, LIMITS);
    let passed = reader.skip().expect("a decoded term must be skippable");
    let (again, behind) = decode_prefix(&[&[mnemon_etf::VERSION], passed].concat(), LIMITS)
        .map(|(term, rest)| (term, rest.len()))
        .expect("the skipped bytes must decode");
    assert_eq!((&again, behind), (&term, 0), "the skipped bytes must be exactly the term");

    let length = bytes.len() - rest.len();
    let cut = bytes.get(..length - 1).expect("an encoded term is not empty");
    assert!(matches!(decode(cut, LIMITS), Err(Error::Truncated { .. })), "truncation must be detected");

    let mut written = Vec::new();
    encode(&term, &mut written).expect("a decoded term must be encodable");
    // The output may be longer than the input: it is not compressed, and a list segment may have used the
    // string encoding.
    let limits = Limits { bytes: usize::MAX, ..LIMITS };
    assert_eq!(decode(&written, limits), Ok(term), "a term must round-trip");
}
