//! Decodes bignums and text-encoded floats, within the range of terms.

use mnemon_term::{Float, Term};

use crate::error::Foreign;

/// Builds an integer from a sign and a little-endian magnitude.
pub(crate) fn integer(is_negative: bool, magnitude: &[u8]) -> Result<Term, Foreign> {
    let digits = magnitude.iter().rposition(|&byte| byte != 0).map_or(0, |last| last + 1);
    let mut bytes = [0; 16];
    match (bytes.get_mut(..digits), magnitude.get(..digits)) {
        (Some(low), Some(digits)) => low.copy_from_slice(digits),
        _ => return Err(Foreign::BigInteger),
    }
    let magnitude = u128::from_le_bytes(bytes);
    if !is_negative {
        return Ok(Term::unsigned(magnitude));
    }
    let value = u64::try_from(magnitude).ok().and_then(|magnitude| 0_i64.checked_sub_unsigned(magnitude));
    value.map(Term::Int).ok_or(Foreign::BigInteger)
}

/// Parses the legacy float encoding: 31 bytes of zero-padded text. Returns `None` if the text is not a
/// number.
pub(crate) fn float_text(text: &[u8]) -> Option<Result<Float, Foreign>> {
    let end = text.iter().position(|&byte| byte == 0).unwrap_or(text.len());
    let text = std::str::from_utf8(text.get(..end)?).ok()?;
    // `printf` may have added leading spaces.
    let value: f64 = text.trim_start_matches(' ').parse().ok()?;
    Some(float(value))
}

pub(crate) fn float(value: f64) -> Result<Float, Foreign> {
    Float::new(value).map_err(|_| Foreign::NotFinite)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn integers_reach_exactly_to_the_bounds_of_terms() {
        let lowest = [0, 0, 0, 0, 0, 0, 0, 0x80];
        assert_eq!(integer(true, &lowest), Ok(Term::Int(i64::MIN)));
        assert_eq!(integer(false, &[0xFF; 16]), Ok(Term::unsigned(u128::MAX)));
        assert_eq!(integer(false, &[1; 17]), Err(Foreign::BigInteger));
        assert_eq!(
            integer(false, &[0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 0x7F, 0, 0]),
            Ok(Term::Int(i64::MAX))
        );
        assert_eq!(integer(true, &[1, 0, 0, 0, 0, 0, 0, 0x80]), Err(Foreign::BigInteger));
        assert_eq!(integer(true, &[0, 0, 0, 0, 0, 0, 0, 0, 1]), Err(Foreign::BigInteger));
        assert_eq!(integer(true, &[]), Ok(Term::Int(0)));
    }

    #[test]
    fn float_text_must_be_a_finite_number() {
        assert_eq!(float_text(b"1.5e-300\0\0"), Some(Ok(Float::new(1.5e-300).unwrap())));
        assert_eq!(float_text(b"inf\0"), Some(Err(Foreign::NotFinite)));
        assert_eq!(float_text(b"\0"), None);
        assert_eq!(float_text(b"1.5 "), None);
    }
}
