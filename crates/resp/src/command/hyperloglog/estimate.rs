//! Otmar Ertl's cardinality estimator, which Redis also uses.
//!
//! Counts must equal Redis's, so do not reorder the floating-point operations.

use std::f64::consts::LOG2_E;

use super::{RANK_BITS, REGISTERS};

/// The number of registers with each 6-bit value.
pub(super) type Histogram = [u32; 64];

/// The estimated number of distinct elements.
pub(super) fn cardinality(histogram: &Histogram) -> i64 {
    let registers = REGISTERS as f64;
    let share = |rank: usize| f64::from(histogram[rank]) / registers;
    let saturated = registers * tau(1.0 - share(RANK_BITS + 1));
    let used = histogram[1..=RANK_BITS].iter().rfold(saturated, |sum, count| (sum + f64::from(*count)) / 2.0);
    (LOG2_E / 2.0 * registers * registers / (used + registers * sigma(share(0)))).round() as i64
}

/// The correction for empty registers: x + Σ x^(2^k) · 2^(k−1), for k ≥ 1.
fn sigma(x: f64) -> f64 {
    if x == 1.0 {
        return f64::INFINITY;
    }
    let mut power = x;
    sum_series(x, |k| {
        power *= power;
        power * 2_f64.powi(k - 1)
    })
}

/// The correction for saturated registers: (1 − x − Σ (1 − x^(2^−k))² · 2^−k) / 3, for k ≥ 1.
fn tau(x: f64) -> f64 {
    if x == 0.0 {
        return 0.0;
    }
    let mut root = x;
    let sum = sum_series(1.0 - x, |k| {
        root = root.sqrt();
        -(1.0 - root).powi(2) / 2_f64.powi(k)
    });
    sum / 3.0
}

/// Adds the terms for k = 1, 2, … until one is too small to change the sum.
fn sum_series(mut sum: f64, term: impl FnMut(i32) -> f64) -> f64 {
    for term in (1..).map(term) {
        if sum + term == sum {
            break;
        }
        sum += term;
    }
    sum
}
