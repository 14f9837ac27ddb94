//! The sort bytes of collations. The tests of the `mnemon` crate compare their order with that of real types.

use mnemon_term::{Collation, Keying, Member, Record, Term, json, key};
use proptest::prelude::*;

use crate::generate::term;

/// Each collation with a value of its form.
fn examples() -> Vec<(Collation, Term)> {
    let (names, decimal) = (|name: &str| vec![name.to_owned()], || Box::new(Collation::Decimal));
    let default = Record::new([7]).expect("a valid record").into_bytes();
    let examples = [
        (Collation::Nullable, "null"),
        (Collation::Time, r#""2024-02-29T01:02:03.5Z""#),
        (Collation::ZonedTime, "[2024, 60, 2, 2, 3, 500000000, 1, 0, 0]"),
        (Collation::Decimal, r#""-01.50""#),
        (Collation::Address, r#""10.0.0.1:80""#),
        (Collation::Address, r#""[f::1%2]:80""#),
        (Collation::Tuple(vec![Collation::Decimal]), "[0, null]"),
        (Collation::List(decimal()), "[2, 1]"),
        (Collation::Set(decimal()), "[2, 1]"),
        (Collation::Map(decimal(), decimal()), r#"{"10": 0, "9": "x"}"#),
        (
            Collation::Struct(vec![Member { names: names("b"), content: Collation::Plain }]),
            r#"{"a": 1, "b": 2}"#,
        ),
        (
            Collation::Enum(["b", "a"].map(|name| Member { names: names(name), content: Vec::new() }).into()),
            r#""a""#,
        ),
        (Collation::Reverse(decimal()), "1"),
        (Collation::Default(default, decimal()), "null"),
        (Collation::Tuple(vec![Collation::Decimal, Collation::Enclosing(0)]), "[0, [0, null]]"),
    ];
    examples.map(|(collation, text)| (collation, json::parse(text.as_bytes()).expect("valid JSON"))).into()
}

#[test]
fn the_sort_bytes_are_pinned() {
    let line =
        |(collation, value): (Collation, Term)| format!("{:02X?}\n", collation.sort_bytes(value.view()));
    assert_eq!(
        String::from_iter(examples().into_iter().map(line)),
        include_str!("../formats/sort_bytes.txt")
    );
}

#[test]
fn the_readable_form_of_the_time_crate_is_an_instant() {
    let bytes = |text: &str| Collation::ZonedTime.sort_bytes(text.into());
    assert_eq!(bytes("2024-02-29 23:30:00.0 -00:30:00"), bytes("+002024-03-01T00:00:00.000000000Z"));
    assert_ne!(bytes("2023-02-29T00:00:00Z"), bytes("2023-03-01T00:00:00Z"));
}

proptest! {
    #[test]
    fn any_term_has_delimited_sort_bytes(value in term(), text in "[-+]?[0-9]{1,7}([-+:.Te ][0-9]{0,11}){0,8}") {
        for (collation, example) in examples() {
            for value in [value.view(), example.view(), text.as_str().into()] {
                let bytes = collation.sort_bytes(value);
                prop_assert_eq!(key::split_first(&bytes, Keying::Numeric), Some((&bytes[..], &[][..])));
            }
        }
    }
}
