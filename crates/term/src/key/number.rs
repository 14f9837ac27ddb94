//! The key encoding of numbers: a tag with the sign and a small exponent, an optional larger exponent, and
//! the mantissa. See [`super`] for the format.

use std::fmt;
use std::ops::Deref;

use crate::key::{Keying, MAP_KEY_FLOAT, MAP_KEY_INT};
use crate::order::Mode;
use crate::view::TermRef;

/// The tag of zero; negative numbers lie below, positive ones above.
pub(crate) const ZERO: u8 = 0x48;
/// The tag's distance from [`ZERO`] if the exponent is negative.
pub(crate) const TINY: u8 = 1;
/// The tag's distance from [`ZERO`] if the exponent is 0.
const UNIT: u8 = 2;
/// The tag's distance from [`ZERO`] if the exponent is above 63.
pub(crate) const HUGE: u8 = 66;
/// The last byte of an integer's key under `Keying::Exact`.
const INT_SUFFIX: u8 = 1;
/// The last byte of a float's key under `Keying::Exact`.
const FLOAT_SUFFIX: u8 = 2;
/// Added to negative exponents.
const BIAS: i32 = 32_768;

/// A number decomposed as ±1.fraction × 2^exponent. The fraction is left-aligned.
struct Parts {
    negative: bool,
    exponent: i32,
    fraction: u64,
}

/// The size of a `u128`, which holds any encoded number. The longest takes 12 bytes.
const LEN_MAX: usize = 16;
/// Integers below this have at most six fraction groups, so they fit in a `u64` with their tag and suffix.
const SMALL_END: u64 = 1 << 43;
/// The lowest bit of each byte.
const LOWEST_BITS: u64 = 0x0101_0101_0101_0101;

/// The key bytes of a number, stored inline.
///
/// ```
/// use mnemon_term::{Keying, TermRef, key, key::NumberKey};
///
/// let mut bytes = Vec::new();
/// key::encode(36, Keying::Exact, &mut bytes);
/// assert_eq!(NumberKey::new(TermRef::Int(36), Keying::Exact).as_deref(), Some(&*bytes));
/// assert!(NumberKey::new(TermRef::from("36"), Keying::Exact).is_none());
/// ```
#[derive(Clone, Copy)]
pub struct NumberKey {
    bytes: [u8; LEN_MAX],
    // A `usize` rather than a `u8`, because writing one byte and then reading it as part of a word stalls the
    // CPU's store forwarding.
    len: usize,
}

impl Deref for NumberKey {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        &self.bytes[..self.len]
    }
}

impl fmt::Debug for NumberKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("NumberKey").field(&&**self).finish()
    }
}

impl NumberKey {
    /// The key bytes of a number; `None` for any other term. O(1); allocates nothing.
    #[inline]
    #[must_use]
    pub fn new(term: TermRef<'_>, keying: Keying) -> Option<Self> {
        match term {
            TermRef::Int(value) => Some(Self::of_int(value, keying)),
            TermRef::Float(value) => Some(Self::float_in(value, keying.mode())),
            _ => None,
        }
    }

    /// The key bytes of an integer. O(1); allocates nothing. Integers from 1 to 2^43 are written as a single
    /// word. If they are hashed in the same function, they are read as the same word, which avoids a CPU
    /// pipeline stall.
    #[inline]
    #[must_use]
    pub fn of_int(value: i64, keying: Keying) -> Self {
        match u64::try_from(value) {
            Ok(value @ 1..SMALL_END) => Self::of_small(value, keying),
            _ => Self::int_in(value, keying.mode()),
        }
    }

    /// The fast path for typical integer keys. Every lookup by such a key runs it, so it omits the format's
    /// special cases.
    #[inline]
    fn of_small(value: u64, keying: Keying) -> Self {
        let zeros = value.leading_zeros();
        let (groups, free) = add_continuation_bits(spread((value << zeros) << 1));
        let mut word = u64::from(ZERO + UNIT + (63 - zeros) as u8) << 56 | groups >> 8;
        let mut len = 9 - free as usize / 8;
        if keying == Keying::Exact {
            word |= u64::from(INT_SUFFIX) << (free - 16);
            len += 1;
        }
        let mut bytes = [0; LEN_MAX];
        bytes[..8].copy_from_slice(&word.to_be_bytes());
        Self { bytes, len }
    }

    pub(crate) fn int_in(value: i64, mode: Mode) -> Self {
        let magnitude = value.unsigned_abs();
        let parts = (magnitude != 0).then(|| {
            let zeros = magnitude.leading_zeros();
            Parts { negative: value < 0, exponent: 63 - zeros as i32, fraction: (magnitude << zeros) << 1 }
        });
        Self::of_parts(parts, mode, MAP_KEY_INT, INT_SUFFIX)
    }

    pub(crate) fn float_in(value: f64, mode: Mode) -> Self {
        let bits = value.to_bits();
        let (negative, mantissa) = (value.is_sign_negative(), bits & ((1 << 52) - 1));
        let parts = match (bits >> 52 & 0x7FF) as i32 {
            0 if mantissa == 0 => None,
            0 => {
                // Subnormal: the leading one is not implicit and must be found. 11 of the zeros belong to the
                // sign and exponent fields.
                let zeros = mantissa.leading_zeros();
                let exponent = -1022 - (zeros as i32 - 11);
                Some(Parts { negative, exponent, fraction: (mantissa << zeros) << 1 })
            }
            biased => Some(Parts { negative, exponent: biased - 1023, fraction: mantissa << 12 }),
        };
        Self::of_parts(parts, mode, MAP_KEY_FLOAT, FLOAT_SUFFIX)
    }

    /// Assembles the bytes in a `u128`, most significant byte first.
    fn of_parts(parts: Option<Parts>, mode: Mode, prefix: u8, suffix: u8) -> Self {
        let (mut word, mut len) = match parts {
            None => (at_byte(0, ZERO), 1),
            Some(parts) => {
                let (head, head_len) = parts.head();
                let (groups, count) = parts.groups();
                (head | groups >> (8 * head_len), head_len + count)
            }
        };
        if mode == Mode::Exact {
            word |= at_byte(len, suffix);
            len += 1;
        }
        if mode == Mode::MapKey {
            word = word >> 8 | at_byte(0, prefix);
            len += 1;
        }
        Self { bytes: word.to_be_bytes(), len: len as usize }
    }
}

/// Shifts `byte` to position `place` from the left, which must be below [`LEN_MAX`].
fn at_byte(place: u32, byte: u8) -> u128 {
    u128::from(byte) << (120 - 8 * place)
}

impl Parts {
    /// Returns the tag and, unless the tag encodes it, the exponent, left-aligned, with their length in
    /// bytes.
    fn head(&self) -> (u128, u32) {
        let (distance, exponent) = match self.exponent {
            exponent @ 0..=63 => (UNIT + exponent as u8, None),
            exponent if exponent < 0 => (TINY, Some(exponent + BIAS)),
            exponent => (HUGE, Some(exponent)),
        };
        let tag = at_byte(0, if self.negative { ZERO - distance } else { ZERO + distance });
        let Some(exponent) = exponent else { return (tag, 1) };
        // Exponents of floats lie between -1,074 and 1,024.
        let exponent = if self.negative { !(exponent as u16) } else { exponent as u16 };
        (tag | u128::from(exponent) << 104, 3)
    }

    /// Returns the fraction's 7-bit groups with their continuation bits, left-aligned, and their count (1 to
    /// 9).
    fn groups(&self) -> (u128, u32) {
        // The lowest of the 64 bits is always zero, because the number's leading one is not stored.
        let ninth = self.fraction as u8;
        let (groups, count) = if ninth == 0 {
            let (groups, free) = add_continuation_bits(spread(self.fraction));
            (u128::from(groups) << 64, 8 - free / 8)
        } else {
            // All of the first eight groups have the continuation bit, even if the eighth is zero.
            let eight = spread(self.fraction) | LOWEST_BITS;
            (u128::from(eight) << 64 | u128::from(ninth) << 56, 9)
        };
        let flip = if self.negative { !(u128::MAX >> (8 * count)) } else { 0 };
        (groups ^ flip, count)
    }
}

/// Sets the continuation bits of `groups`. Also returns the number of unused bits after the last group.
#[inline]
fn add_continuation_bits(groups: u64) -> (u64, u32) {
    // The first group is present even if it is zero.
    let free = (groups | 1 << 56).trailing_zeros() & !7;
    (groups | (LOWEST_BITS << 8) << free, free)
}

/// Spreads the top 56 bits into 7-bit groups, each in the upper bits of a byte, by splitting into groups of
/// 28, 14 and then 7 bits.
#[inline]
fn spread(fraction: u64) -> u64 {
    let all = fraction >> 8;
    let halves = (all & 0x00FF_FFFF_F000_0000) << 4 | all & 0x0FFF_FFFF;
    let quarters = (halves & 0x0FFF_C000_0FFF_C000) << 2 | halves & 0x0000_3FFF_0000_3FFF;
    let eighths = (quarters & 0x3F80_3F80_3F80_3F80) << 1 | quarters & 0x007F_007F_007F_007F;
    eighths << 1
}

#[cfg(test)]
mod tests {
    use proptest::num::f64::{NEGATIVE, NORMAL, POSITIVE};
    use proptest::prelude::*;

    use super::*;
    use crate::key;

    fn bytes(term: TermRef<'_>, keying: Keying) -> Vec<u8> {
        let mut bytes = Vec::new();
        key::encode(term, keying, &mut bytes);
        bytes
    }

    #[test]
    fn small_integers_are_short() {
        for (value, longest) in [(0, 2), (1, 3), (-255, 3), (65_535, 5), (1_000_000, 5), (i64::MAX, 11)] {
            let len = bytes(TermRef::Int(value), Keying::Exact).len();
            assert!(len <= longest, "{value} takes {len} bytes");
        }
    }

    /// A reference encoder that follows the format description, one group at a time.
    fn group_by_group(negative: bool, exponent: i32, mut fraction: u64) -> Vec<u8> {
        let flip = if negative { 0xFF } else { 0 };
        let (distance, rest) = match exponent {
            0..=63 => (UNIT + exponent as u8, None),
            ..0 => (TINY, Some((exponent + BIAS) as u16)),
            _ => (HUGE, Some(exponent as u16)),
        };
        let mut bytes = vec![if negative { ZERO - distance } else { ZERO + distance }];
        bytes.extend(rest.into_iter().flat_map(u16::to_be_bytes).map(|byte| byte ^ flip));
        loop {
            let group = (fraction >> 57) as u8;
            fraction <<= 7;
            bytes.push((group << 1 | u8::from(fraction != 0)) ^ flip);
            if fraction == 0 {
                return bytes;
            }
        }
    }

    proptest! {
        #[test]
        fn integers_match_the_reference_encoder(shift in 0..64u32, value in any::<i64>(), trailing in 0..64u32) {
            let value = value >> shift >> trailing << trailing;
            prop_assume!(value != 0);
            check_int(value)?;
        }

        #[test]
        fn floats_match_the_reference_encoder(
            value in POSITIVE | NEGATIVE | NORMAL,
            trailing in 0..53u32,
        ) {
            let bits = value.to_bits() >> trailing << trailing;
            let (value, negative) = (f64::from_bits(bits), bits >> 63 == 1);
            let exponent = (bits >> 52 & 0x7FF) as i32 - 1023;
            let mut expected = group_by_group(negative, exponent, bits << 12);
            prop_assert_eq!(bytes(TermRef::Float(value), Keying::Numeric), &*expected);
            expected.push(FLOAT_SUFFIX);
            prop_assert_eq!(bytes(TermRef::Float(value), Keying::Exact), &*expected);
        }
    }

    /// Checks both encoding paths for a non-zero integer against the reference encoder.
    fn check_int(value: i64) -> Result<(), TestCaseError> {
        let zeros = value.unsigned_abs().leading_zeros();
        let fraction = (value.unsigned_abs() << zeros) << 1;
        let mut expected = group_by_group(value < 0, 63 - zeros as i32, fraction);
        prop_assert_eq!(bytes(TermRef::Int(value), Keying::Numeric), &*expected);
        prop_assert_eq!(&*NumberKey::of_int(value, Keying::Numeric), &*expected);
        expected.push(INT_SUFFIX);
        prop_assert_eq!(bytes(TermRef::Int(value), Keying::Exact), &*expected);
        prop_assert_eq!(&*NumberKey::of_int(value, Keying::Exact), &*expected);
        expected.insert(0, MAP_KEY_INT);
        let in_map = NumberKey::int_in(value, Mode::MapKey);
        prop_assert_eq!(&*in_map, &expected[..expected.len() - 1]);
        Ok(())
    }

    #[test]
    fn boundary_integers_match_the_reference_encoder() {
        let edges = (0..63).map(|bit| 1_i64 << bit).flat_map(|power| [power - 1, power, power + 1]);
        for value in edges.chain([i64::MAX, 1_000_003]).filter(|value| *value > 0) {
            check_int(value).unwrap();
            check_int(-value).unwrap();
        }
        check_int(i64::MIN).unwrap();
    }

    #[test]
    fn the_format_does_not_change() {
        assert_eq!(bytes(TermRef::Int(0), Keying::Exact), [0x48, 0x01]);
        assert_eq!(bytes(TermRef::Int(5), Keying::Exact), [0x4C, 0x40, 0x01]);
        assert_eq!(bytes(TermRef::Int(-5), Keying::Numeric), [0x44, 0xBF]);
        assert_eq!(bytes(TermRef::Float(0.5), Keying::Numeric), [0x49, 0x7F, 0xFF, 0x00]);
        assert_eq!(bytes(TermRef::Float(1e30), Keying::Numeric)[..3], [0x8A, 0x00, 0x63]);
        assert_eq!(bytes(TermRef::Int(i64::MIN), Keying::Numeric), [0x07, 0xFF]);
        assert_eq!(bytes(TermRef::Float(-(2f64.powi(63))), Keying::Numeric), [0x07, 0xFF]);
    }

    #[test]
    fn floats_of_every_magnitude_are_ordered() {
        let mut ladder = vec![f64::MIN, -1e300, -2f64.powi(64), -2f64.powi(63), -1.5, -1.0, -0.5];
        let largest_subnormal = f64::from_bits((1 << 52) - 1);
        ladder.extend([
            -f64::MIN_POSITIVE,
            -largest_subnormal,
            -1e-320,
            -5e-324,
            0.0,
            5e-324,
            1e-323,
            1e-320,
        ]);
        ladder.push(largest_subnormal);
        ladder.extend([f64::MIN_POSITIVE, 0.1, 0.5, 0.75, 1.0, 1.0 + f64::EPSILON, 2.0, 2f64.powi(63)]);
        ladder.extend([2f64.powi(64), 2f64.powi(65), 1e300, f64::MAX]);
        for keying in [Keying::Exact, Keying::Numeric] {
            let keys: Vec<_> = ladder.iter().map(|&value| bytes(TermRef::Float(value), keying)).collect();
            assert!(keys.is_sorted_by(|a, b| a < b));
        }
        assert_eq!(bytes(TermRef::Float(-0.0), Keying::Exact), bytes(TermRef::Float(0.0), Keying::Exact));
    }
}
