//! Encodings produced by OTP 25, each with the expression that was encoded.

use mnemon_etf::{Error, Limits, Reader, Type, decode, encode};
use mnemon_term::{Record, Term, json};

/// Bytes written as pairs of hexadecimal digits.
fn bytes(hex: &str) -> Vec<u8> {
    let digits: Vec<u32> = hex.chars().map(|digit| digit.to_digit(16).expect("a digit")).collect();
    digits.chunks(2).map(|pair| (pair[0] * 16 + pair[1]) as u8).collect()
}

fn atom(name: &'static str) -> Term {
    Term::atom(name)
}

fn text(text: &str) -> Term {
    Term::from(text)
}

fn float(value: f64) -> Term {
    Term::float(value).expect("a finite number")
}

#[test]
fn terms_that_mnemon_has_are_read() {
    let long = "т".repeat(200);
    let long_atom = format!("83760190{}", "d182".repeat(200));
    let cases = [
        ("836100", Term::from(0)),
        ("8361ff", Term::from(255)),
        ("836200000100", Term::from(256)),
        ("8362ffffffff", Term::from(-1)),
        ("836280000000", Term::from(-2_147_483_648_i64)),
        ("836e040000000080", Term::from(2_147_483_648_i64)),
        ("836e0800ffffffffffffff7f", Term::from(i64::MAX)),
        ("836e08010000000000000080", Term::from(i64::MIN)),
        ("83464006000000000000", float(2.75)),
        // -0.0
        ("83468000000000000000", float(0.0)),
        // 2.75 and -1.5e-300 with {minor_version, 0}
        ("8363322e3735303030303030303030303030303030303030652b30300000000000", float(2.75)),
        ("83632d312e3530303030303030303030303030303132303438652d333030000000", float(-1.5e-300)),
        ("836400026f6b", atom("ok")),
        // 'café' in Latin-1, 'тест', and ok with {minor_version, 2}
        ("83640004636166e9", atom("café")),
        ("837708d182d0b5d181d182", atom("тест")),
        ("8377026f6b", atom("ok")),
        (long_atom.as_str(), Term::try_atom(long.as_str()).unwrap()),
        // {a, 1, <<"x">>} and {}
        ("8368036400016161016d0000000178", Term::tuple([atom("a"), Term::from(1), text("x")])),
        ("836800", Term::tuple([])),
        // [a, b], "abc", [], [1, 256]
        ("836c0000000264000161640001626a", Term::list([atom("a"), atom("b")])),
        ("836b0003616263", Term::list([97, 98, 99].map(Term::from))),
        ("836a", Term::list([])),
        ("836c00000002610162000001006a", Term::list([1, 256].map(Term::from))),
        ("836d00000003010203", Term::from(vec![1_u8, 2, 3])),
        ("837400000000", Term::map([])),
        // #{a => 1, 1 => 2, 1.0 => 3, <<"k">> => []}: 1 and 1.0 are two keys.
        (
            "83740000000461016102463ff000000000000061036400016161016d000000016b6a",
            Term::map([
                (atom("a"), Term::from(1)),
                (Term::from(1), Term::from(2)),
                (float(1.0), Term::from(3)),
                (text("k"), Term::list([])),
            ]),
        ),
        // {user, #{name => <<"Ada">>, tags => [x, {y, 2.5}]}, "text", [[], [[]]]}
        (
            "8368046400047573657274000000026400046e616d656d00000003416461640004746167736c00000002640001786802640001\
             794640040000000000006a6b0004746578746c000000026a6c000000016a6a6a",
            Term::tuple([
                atom("user"),
                Term::map([
                    (atom("name"), text("Ada")),
                    (atom("tags"), Term::list([atom("x"), Term::tuple([atom("y"), float(2.5)])])),
                ]),
                Term::list("text".bytes().map(|byte| Term::from(i64::from(byte)))),
                Term::list([Term::list([]), Term::list([Term::list([])])]),
            ]),
        ),
    ];
    for (hex, term) in cases {
        assert_eq!(decode(&bytes(hex), Limits::default()).as_ref(), Ok(&term), "{hex}");
    }
}

#[test]
fn canonical_terms_encode_as_in_erlang() {
    for hex in [
        "836100",
        "8361ff",
        "836200000100",
        "8362ffffffff",
        "836280000000",
        "836e040000000080",
        "836e0800ffffffffffffff7f",
        "836e08010000000000000080",
        "83464006000000000000",
        "8377026f6b",
        "837708d182d0b5d181d182",
        "836800",
        "836b0003616263",
        "836a",
        "836c00000002610162000001006a",
        "836d00000003010203",
        "837400000000",
    ] {
        let mut written = vec![7];
        encode(&decode(&bytes(hex), Limits::default()).unwrap(), &mut written).unwrap();
        assert_eq!(written.split_off(1), bytes(hex), "{hex}");
    }
}

#[test]
fn reserved_shapes_survive_encoding_records_and_json() {
    let big = format!("836f0000010700{}10", "00".repeat(262));
    let cases = [
        ("836e11000000000000000000000000000000000001", Type::Integer),
        ("836e08010100000000000080", Type::Integer),
        // 1 bsl 2100
        (big.as_str(), Type::Integer),
        // <<1, 2, 3:4>>
        ("834d0000000304010230", Type::Bits),
        ("835864000d6e6f6e6f6465406e6f686f7374000000090000000000000000", Type::Pid),
        ("835964000d6e6f6e6f6465406e6f686f73740000000000000000", Type::Port),
        ("835a000364000d6e6f6e6f6465406e6f686f7374000000000002a569c1080002a05bf6c4", Type::Reference),
        // fun lists:map/2
        ("83716400056c697374736400036d61706102", Type::Fun),
        // [a | b]
        ("836c000000016400016164000162", Type::List),
    ];
    for (hex, what) in cases {
        let bytes = bytes(hex);
        assert_eq!(Reader::new(&bytes[1..], Limits::default()).skip(), Ok(&bytes[1..]), "{hex}");
        let term = decode(&bytes, Limits::default()).unwrap();
        let record = Record::new([&term]).unwrap();
        let stored = record.as_ref().key().unwrap();
        assert_eq!(Type::of(stored), what, "{hex}");
        let (mut written, mut exported) = (Vec::new(), Vec::new());
        encode(stored, &mut written).unwrap();
        assert_eq!(decode(&written, Limits::default()).unwrap(), term);
        json::write(stored, &mut exported);
        assert_eq!(json::parse(&exported).unwrap(), term);
    }
}

#[test]
fn all_encodings_of_a_value_decode_to_the_same_term() {
    for (other, canonical) in [
        // A pid, a port and a reference of the node `n`.
        ("83676400016e000000090000000102", "835877016e000000090000000100000002"),
        ("836673016e0000000902", "835977016e0000000900000002"),
        ("837877016e000000000000000900000002", "835977016e0000000900000002"),
        ("836577016e0000000902", "835a000177016e0000000200000009"),
        ("8372000277016e020000000900000001", "835a000277016e000000020000000900000001"),
        // Bit strings with padding and with a whole last byte.
        ("834d0000000101ff", "834d000000010180"),
        ("834d0000000108ff", "836d00000001ff"),
        // An integer with a leading zero, and [1, 2 | 3] in two segments.
        ("836f0000000901010000000000008000", "836e08010100000000000080"),
        ("836c0000000161016c0000000161026103", "836c00000002610161026103"),
    ] {
        let term = decode(&bytes(other), Limits::default()).unwrap();
        assert_eq!(decode(&bytes(canonical), Limits::default()).unwrap(), term);
        let mut written = Vec::new();
        encode(&term, &mut written).unwrap();
        assert_eq!(written, bytes(canonical), "{other}");
    }
}

#[test]
fn compressed_term_is_inflated_up_to_the_limit() {
    // term_to_binary({big, lists:duplicate(300, a), <<0:8000>>}, [compressed])
    let packed = bytes(
        "8350000008ab789ccb604e61604eca4ccf616060d44961604c1cc5a378148fe2a180b3721918985f308c8251300a863d0000f749ec68",
    );
    let term = Term::tuple([atom("big"), Term::list(vec![atom("a"); 300]), Term::from(vec![0_u8; 1000])]);
    assert_eq!(decode(&packed, Limits::default()), Ok(term));
    let limits = Limits { bytes: 0x8ab, ..Limits::default() };
    assert!(decode(&packed, limits).is_ok());
    let limits = Limits { bytes: 0x8aa, ..Limits::default() };
    assert_eq!(decode(&packed, limits), Err(Error::TooLarge { what: "bytes", limit: 0x8aa }));
    // Declared lengths that are one byte too small and one byte too large.
    for length in [0xaa, 0xac] {
        let mut wrong = packed.clone();
        wrong[5] = length;
        assert!(matches!(decode(&wrong, Limits::default()), Err(Error::Malformed { .. })), "{length}");
    }
}
