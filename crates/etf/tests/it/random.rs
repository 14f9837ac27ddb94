//! Property tests: random terms round-trip, and random bytes are either decoded or rejected.

use mnemon_etf::{Error, Limits, Reader, decode, decode_prefix, encode};
use mnemon_term::{Float, Term};
use proptest::prelude::*;

fn terms() -> impl Strategy<Value = Term> {
    let leaf = prop_oneof![
        any::<i64>().prop_map(Term::from),
        (-300_i64..300).prop_map(Term::from),
        any::<f64>().prop_filter_map("finite", |value| Float::new(value).ok()).prop_map(Term::Float),
        "\\PC{0,255}".prop_map(|name| Term::try_atom(name).expect("at most 255 characters")),
        prop::collection::vec(any::<u8>(), 0..300).prop_map(Term::from),
        prop::collection::vec(any::<u8>(), 0..300)
            .prop_map(|bytes| Term::list(bytes.into_iter().map(|byte| Term::from(i64::from(byte))))),
    ];
    leaf.prop_recursive(5, 400, 300, |inner| {
        prop_oneof![
            prop::collection::vec(inner.clone(), 0..300).prop_map(Term::Tuple),
            prop::collection::vec(inner.clone(), 0..8).prop_map(Term::List),
            prop::collection::btree_map(inner.clone(), inner, 0..8).prop_map(Term::Map),
        ]
    })
}

proptest! {
    #[test]
    fn encoded_terms_can_be_decoded_and_skipped(term in terms(), behind in prop::collection::vec(any::<u8>(), 0..4)) {
        let mut bytes = Vec::new();
        encode(&term, &mut bytes).unwrap();
        let length = bytes.len();
        prop_assert_eq!(decode(&bytes, Limits::default()), Ok(term.clone()));
        // Truncated input is reported as truncated.
        let cut = &bytes[..length / 2];
        let is_cut = matches!(decode(cut, Limits::default()), Err(Error::Truncated { .. }));
        prop_assert!(is_cut);
        bytes.extend_from_slice(&behind);
        prop_assert_eq!(decode_prefix(&bytes, Limits::default()), Ok((term, &behind[..])));
        prop_assert_eq!(Reader::new(&bytes[1..], Limits::default()).skip(), Ok(&bytes[1..length]));
    }

    #[test]
    fn any_bytes_are_read_or_refused(mut bytes in prop::collection::vec(any::<u8>(), 1..200)) {
        bytes[0] = 131;
        if let Ok((term, _)) = decode_prefix(&bytes, Limits::default()) {
            let mut written = Vec::new();
            encode(&term, &mut written).unwrap();
            prop_assert_eq!(decode(&written, Limits::default()), Ok(term));
        }
    }
}
