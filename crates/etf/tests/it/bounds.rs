//! Limits and malformed input.

use mnemon_etf::{Error, Foreign, Limits, Reader, decode, decode_prefix, encode};
use mnemon_term::{MAX_DEPTH, Term};

const SMALL: Limits = Limits { bytes: 1 << 10, terms: 8 };

fn refused(body: &[u8], limits: Limits) -> Error {
    let bytes = [&[131], body].concat();
    decode(&bytes, limits).expect_err("it is no term, or too large")
}

#[test]
fn a_count_larger_than_the_input_is_rejected_before_allocation() {
    let all = u32::MAX.to_be_bytes();
    for tag in [105, 108, 109, 116, 111] {
        let bytes = [&[tag], &all[..], &[106, 106]].concat();
        assert!(matches!(refused(&bytes, Limits::default()), Error::Truncated { .. }), "{tag}");
    }
}

#[test]
fn terms_are_counted_over_all_containers() {
    // A tuple of two lists, with eight nested terms in total and then nine.
    let list = |count: u8| [&[108, 0, 0, 0, count][..], &vec![106; usize::from(count)], &[106]].concat();
    let tuple = |count| [&[104, 2][..], &list(3), &list(count)].concat();
    assert!(decode(&[&[131][..], &tuple(3)].concat(), SMALL).is_ok());
    assert_eq!(refused(&tuple(4), SMALL), Error::TooLarge { what: "terms", limit: 8 });
    assert_eq!(refused(b"k\0\x09123456789", SMALL), Error::TooLarge { what: "terms", limit: 8 });
}

#[test]
fn nesting_is_limited_to_the_maximum_term_depth() {
    let nested = |levels: usize| [&[131][..], &[104, 1].repeat(levels - 1), &[104, 0]].concat();
    let deepest = decode(&nested(MAX_DEPTH), Limits::default()).unwrap();
    assert_eq!(decode(&nested(MAX_DEPTH + 1), Limits::default()), Err(Error::TooDeep));
    assert_eq!(decode(&nested(100_000), Limits::default()), Err(Error::TooDeep));
    assert_eq!(Reader::new(&nested(100_000)[1..], Limits::default()).skip().map(<[u8]>::len), Ok(200_000));

    let mut written = Vec::from(*b"before");
    assert_eq!(encode(&Term::list([deepest.clone()]), &mut written), Err(Error::TooDeep));
    assert_eq!(written, b"before");
    encode(&deepest, &mut written).unwrap();
    assert_eq!(&written[6..], nested(MAX_DEPTH));
}

#[test]
fn list_may_come_in_pieces_and_end_properly() {
    // [1 | [2 | "ab"]]
    let pieces = [131, 108, 0, 0, 0, 1, 97, 1, 108, 0, 0, 0, 1, 97, 2, 107, 0, 2, b'a', b'b'];
    assert_eq!(decode(&pieces, Limits::default()), Ok(Term::list([1, 2, 97, 98].map(Term::from))));
    assert_eq!(decode(&[131, 108, 0, 0, 0, 0, 97, 1], Limits::default()), Ok(Term::from(1)));
}

#[test]
fn elements_of_a_list_are_given_as_their_bytes() {
    // [ok, <0.9.0>]
    let list = b"l\0\0\0\x02w\x02okXw\x01n\0\0\0\x09\0\0\0\0\0\0\0\0jrest";
    let mut reader = Reader::new(list, SMALL);
    assert_eq!(reader.elements(), Ok(vec![&list[5..9], &list[9..25]]));
    assert_eq!(reader.rest(), b"rest");
    assert_eq!(Reader::new(b"j", SMALL).elements(), Ok(vec![]));
    let refused = |list: &[u8]| Reader::new(list, SMALL).elements().expect_err("it is no list of terms");
    assert_eq!(refused(b"l\0\0\0\x01jj"[..6].as_ref()), Error::Truncated { offset: 6 });
    assert_eq!(refused(b"l\0\0\0\x01ja\x01"), Error::Foreign { what: Foreign::ImproperList, offset: 6 });
    assert_eq!(refused(b"l\xff\xff\xff\xffj"), Error::Truncated { offset: 6 });
    assert!(matches!(refused(b"a\x01"), Error::Malformed { offset: 0, .. }));
}

#[test]
fn malformed_input_is_reported_with_its_offset() {
    let malformed = |body: &[u8]| match refused(body, Limits::default()) {
        Error::Malformed { offset, reason } => (offset, reason),
        other => panic!("{other}"),
    };
    assert_eq!(malformed(&[104, 1, 0]).0, 2);
    assert_eq!(malformed(&[119, 1, 0xFF]), (0, "the name of an atom is not UTF-8"));
    assert_eq!(
        malformed(&[&[100, 1, 0][..], &[b'a'; 256]].concat()),
        (0, "an atom has more than 255 characters")
    );
    assert_eq!(malformed(&[116, 0, 0, 0, 2, 97, 1, 106, 97, 1, 106]), (0, "a map has the same key twice"));
    assert_eq!(malformed(&[&[99][..], &[b'x'; 31]].concat()), (0, "the text of a float is not a number"));
    assert_eq!(malformed(&[80, 0, 0, 0, 9, 1, 2, 3]), (0, "a compressed term is not a valid zlib stream"));
    let not_finite = Error::Foreign { what: Foreign::NotFinite, offset: 0 };
    assert_eq!(refused(&[70, 0x7F, 0xF8, 0, 0, 0, 0, 0, 0], Limits::default()), not_finite);
    assert_eq!(decode(&[7], Limits::default()), Err(Error::Version { found: 7 }));
    assert_eq!(decode(&[], Limits::default()), Err(Error::Truncated { offset: 0 }));
}

#[test]
fn bytes_after_a_term_are_returned() {
    let bytes = [131, 97, 7, 131, 106];
    assert_eq!(decode_prefix(&bytes, SMALL), Ok((Term::from(7), &bytes[3..])));
    assert_eq!(decode(&bytes, SMALL), Err(Error::Trailing { offset: 3 }));
    // A compressed list of four zeros in a stored (uncompressed) zlib block, followed by one extra byte.
    let packed =
        [131, 80, 0, 0, 0, 7, 0x78, 0x01, 1, 7, 0, 0xF8, 0xFF, 107, 0, 4, 0, 0, 0, 0, 0x03, 0x08, 0, 0x70, 9];
    assert_eq!(decode_prefix(&packed, SMALL), Ok((Term::list([0; 4].map(Term::from)), &packed[24..])));
}
