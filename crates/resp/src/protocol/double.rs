//! Formats doubles as Redis does since 7.2, with the fewest digits that parse back to the same double.

use std::io::Write as _;

use smallvec::SmallVec;

/// Integers up to this magnitude are written in full.
const INTEGER_MAX: f64 = (1_u64 << 62) as f64;

/// Holds the longest texts, such as `-2.2250738585072014e-308`, without allocating.
pub(super) type DoubleText = SmallVec<u8, 32>;

/// Formats `value`: `3`, `0.1`, `1e+19`, `1.234e-4`, `-0`, `inf`, `-inf`, `nan`.
pub(super) fn text_of(value: f64) -> DoubleText {
    let mut text = DoubleText::new();
    if value.is_nan() {
        return DoubleText::from(&b"nan"[..]);
    }
    if value.is_sign_negative() {
        text.push(b'-');
    }
    let value = value.abs();
    if value == value.trunc() && value <= INTEGER_MAX {
        text.extend(itoa::Buffer::new().format(value as u64).as_bytes());
        return text;
    }
    let mut buffer = ryu::Buffer::new();
    let shortest = buffer.format(value);
    // This is the common case, in which both notations agree.
    if value.is_infinite()
        || shortest.split_once('.').is_some_and(|(_, rest)| rest.len() < 7 && !rest.contains('e'))
    {
        text.extend(shortest.as_bytes());
    } else {
        write_rare(value, &mut text).expect("writing to memory cannot fail");
    }
    text
}

/// Redis uses an exponent instead of more than seven trailing zeros, or of more than six decimals in most numbers.
fn write_rare(value: f64, text: &mut DoubleText) -> std::io::Result<()> {
    let mut scientific = DoubleText::new();
    write!(scientific, "{value:e}")?;
    let (mantissa, exponent) =
        str::from_utf8(&scientific).ok().and_then(|of| of.split_once('e')).unwrap_or_default();
    let exponent: i32 = exponent.parse().unwrap_or_default();
    let zeros = exponent - mantissa.len().saturating_sub(2) as i32;
    if (-6..8).contains(&zeros) || zeros < 0 && exponent.abs() < 4 {
        write!(text, "{value}")
    } else {
        write!(text, "{mantissa}e{exponent:+}")
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn text(value: f64) -> String {
        String::from_utf8(text_of(value).to_vec()).unwrap()
    }

    #[test]
    fn the_text_is_that_of_valkey() {
        for (value, expected) in [
            (0.0, "0"),
            (-0.0, "-0"),
            (-12345.0, "-12345"),
            (0.1, "0.1"),
            (-1.5, "-1.5"),
            (0.000_001, "0.000001"),
            (0.000_012, "0.000012"),
            (1e-7, "1e-7"),
            (0.001_234_5, "0.0012345"),
            (0.000_123_4, "1.234e-4"),
            (1_234.123_456_7, "1234.1234567"),
            (12_345.123_456_7, "1.23451234567e+4"),
            (1_234_567.123_456, "1234567.123456"),
            (4e18, "4000000000000000000"),
            (5e18, "5e+18"),
            (1.234_567_890_123_456_8e22, "12345678901234568000000"),
            (1.234_567_890_123_456_8e24, "1.2345678901234568e+24"),
            (5e-324, "5e-324"),
            (-2.225_073_858_507_201_4e-308, "-2.2250738585072014e-308"),
            (2_251_799_813_685_249.5, "2251799813685249.5"),
            (f64::INFINITY, "inf"),
            (f64::NEG_INFINITY, "-inf"),
            (f64::NAN, "nan"),
            (-f64::NAN, "nan"),
        ] {
            assert_eq!(text(value), expected);
        }
    }

    proptest! {
        #[test]
        fn the_text_reads_back_as_the_same_double(bits: u64) {
            let value = f64::from_bits(bits);
            prop_assume!(!value.is_nan());
            prop_assert_eq!(text(value).parse::<f64>().unwrap().to_bits(), bits);
        }

        #[test]
        fn short_decimals_read_back_too(mantissa in -1_000_000_i32..1_000_000, scale in -9_i32..20) {
            let value = f64::from(mantissa) * 10_f64.powi(scale);
            prop_assert_eq!(text(value).parse::<f64>().unwrap().to_bits(), value.to_bits());
        }
    }
}
