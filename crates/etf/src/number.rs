//! Decodes floats.

use mnemon_term::Float;

use crate::error::Foreign;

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
    fn float_text_must_be_a_finite_number() {
        assert_eq!(float_text(b"1.5e-300\0\0"), Some(Ok(Float::new(1.5e-300).unwrap())));
        assert_eq!(float_text(b"inf\0"), Some(Err(Foreign::NotFinite)));
        assert_eq!(float_text(b"\0"), None);
        assert_eq!(float_text(b"1.5 "), None);
    }
}
