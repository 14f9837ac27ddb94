//! Converts between numbers and text as Lua and its libraries do, which format like C's `%.*g`.

use core::fmt::NumBuffer;

/// The number as an integer, unless the conversion would change it. Negative zero is not an integer.
pub(crate) fn whole(value: f64) -> Option<i64> {
    let whole = value as i64;
    // The cast saturates, and `i64::MAX` rounds up to 2^63.
    ((whole as f64).to_bits() == value.to_bits() && whole != i64::MAX).then_some(whole)
}

/// Parses 1 to 15 decimal digits, whose value a Lua number holds exactly.
pub(crate) fn parse_digits(text: &[u8]) -> Option<f64> {
    let is_exact = (1..=15).contains(&text.len()) && text.iter().all(u8::is_ascii_digit);
    is_exact.then(|| text.iter().fold(0, |number, digit| number * 10 + i64::from(digit - b'0')) as f64)
}

/// Appends an integer in decimal.
pub(crate) fn put_integer(value: i64, out: &mut Vec<u8>) {
    out.extend_from_slice(value.format_into(&mut NumBuffer::new()).as_bytes());
}

/// Appends the text that [`general`] returns.
pub(crate) fn put_general(value: f64, digits: usize, out: &mut Vec<u8>) {
    match whole(value) {
        Some(whole) if (whole.unsigned_abs().checked_ilog10().unwrap_or(0) as usize) < digits => {
            put_integer(whole, out);
        }
        _ => out.extend_from_slice(general(value, digits).as_bytes()),
    }
}

/// Formats a number with `digits` significant digits (at least 1) and no trailing zeros. Uses an exponent if
/// the number is very small or has more digits than that.
///
/// ```
/// use mnemon_script::number_text;
///
/// assert_eq!(number_text(1.0 / 3.0, 14), "0.33333333333333");
/// assert_eq!((number_text(1e20, 17), number_text(-2.0, 17)), ("1e+20".to_owned(), "-2".to_owned()));
/// ```
#[must_use]
pub fn general(value: f64, digits: usize) -> String {
    if !value.is_finite() {
        return if value.is_nan() {
            "nan"
        } else if value > 0.0 {
            "inf"
        } else {
            "-inf"
        }
        .to_owned();
    }
    let scientific = format!("{value:.*e}", digits - 1);
    let Some((mantissa, exponent)) = scientific.split_once('e') else { return scientific };
    let exponent: i32 = exponent.parse().unwrap_or(0);
    let trimmed = |text: &str| match text.contains('.') {
        true => text.trim_end_matches('0').trim_end_matches('.').to_owned(),
        false => text.to_owned(),
    };
    let last = i32::try_from(digits).unwrap_or(i32::MAX);
    if (-4..last).contains(&exponent) {
        let places = usize::try_from(last - 1 - exponent).unwrap_or(0);
        return trimmed(&format!("{value:.places$}"));
    }
    let sign = if exponent < 0 { '-' } else { '+' };
    format!("{}e{sign}{:02}", trimmed(mantissa), exponent.unsigned_abs())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_written_as_c_writes_them() {
        for (value, digits, text) in [
            (0.0, 14, "0"),
            (-0.0, 17, "-0"),
            (100.0, 14, "100"),
            (0.1, 17, "0.10000000000000001"),
            (0.0001, 14, "0.0001"),
            (0.00001, 14, "1e-05"),
            (123_456_789_012_345.0, 14, "1.2345678901234e+14"),
            (99_999.5, 5, "1e+05"),
            (1.5e300, 17, "1.5000000000000001e+300"),
        ] {
            assert_eq!(general(value, digits), text);
        }
    }

    #[test]
    fn integers_follow_the_general_format() {
        let powers = (0..20).map(|power| 10_f64.powi(power)).chain([2_f64.powi(53), 2_f64.powi(63)]);
        for value in powers.flat_map(|power| [power - 1.0, power, -power, -(power - 1.0)]) {
            for digits in 1..=17 {
                let mut out = Vec::new();
                put_general(value, digits, &mut out);
                assert_eq!(String::from_utf8(out).unwrap(), general(value, digits));
            }
        }
    }
}
