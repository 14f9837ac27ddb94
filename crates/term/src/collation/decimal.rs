//! The sort bytes of decimal numbers: the sign, the position of the first significant digit, and the digits.

use super::sort_bytes::{append_reversed, plain};
use crate::TermRef;

pub(super) fn encode(term: TermRef<'_>, out: &mut Vec<u8>) -> Option<()> {
    match term {
        TermRef::Int(value) => encode_text(itoa::Buffer::new().format(value), out),
        TermRef::Float(value) => encode_text(ryu::Buffer::new().format(value), out),
        TermRef::Atom(_) => encode_text(itoa::Buffer::new().format(term.as_large_int()?), out),
        _ => encode_text(term.as_str()?, out),
    }
}

fn encode_text(text: &str, out: &mut Vec<u8>) -> Option<()> {
    let unsigned = text.strip_prefix(['-', '+']).unwrap_or(text);
    let (mantissa, exponent) = unsigned.split_once(['e', 'E']).unwrap_or((unsigned, "0"));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let (digits, exponent) = ([whole, fraction].concat(), exponent.parse::<i32>().ok()?);
    if digits.is_empty() || !digits.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    let significant = digits.trim_start_matches('0');
    let encode_magnitude = |out: &mut Vec<u8>| {
        plain(significant.len() as i64 - fraction.len() as i64 + i64::from(exponent), out);
        plain(significant.trim_end_matches('0'), out);
    };
    if significant.is_empty() {
        plain(0, out);
    } else if text.starts_with('-') {
        let mut magnitude = Vec::new();
        encode_magnitude(&mut magnitude);
        plain(-1, out);
        append_reversed(magnitude, out);
    } else {
        plain(1, out);
        encode_magnitude(out);
    }
    Some(())
}
