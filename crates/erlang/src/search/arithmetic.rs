//! Erlang's arithmetic on floats and on integers of any size.

use mnemon_etf::as_integer;
use mnemon_term::Term;
use num_bigint::{BigInt, Sign};
use num_traits::{FromPrimitive, Signed, Zero};

use super::function::{Binary, Unary};

/// Arithmetic fails on longer integers, as it does at Erlang's system limit. This bounds its time and memory.
const MAX_BITS: u64 = 1 << 22;

pub(super) fn unary(name: &str) -> Option<Unary> {
    let function: Unary = match name {
        "+" => |a| map_number(a, |a| a, |a| a),
        "-" => |a| map_number(a, |a| -a, |a| -a),
        "abs" => |a| map_number(a, |a| a.abs(), f64::abs),
        "bnot" => |a| result(&!integer(a)?),
        "float" => |a| Term::float(float(a)?).ok(),
        "round" => |a| round(a, f64::round),
        "trunc" => |a| round(a, f64::trunc),
        "floor" => |a| round(a, f64::floor),
        "ceil" => |a| round(a, f64::ceil),
        _ => return None,
    };
    Some(function)
}

pub(super) fn binary(name: &str) -> Option<Binary> {
    let function: Binary = match name {
        "+" => |a, b| combine(a, b, |a, b| a + b, |a, b| a + b),
        "-" => |a, b| combine(a, b, |a, b| a - b, |a, b| a - b),
        "*" => |a, b| combine(a, b, |a, b| a * b, |a, b| a * b),
        "/" => |a, b| Term::float(float(a)? / float(b)?).ok(),
        "div" => |a, b| result(&(integer(a)? / divisor(b)?)),
        "rem" => |a, b| result(&(integer(a)? % divisor(b)?)),
        "band" => |a, b| result(&(integer(a)? & integer(b)?)),
        "bor" => |a, b| result(&(integer(a)? | integer(b)?)),
        "bxor" => |a, b| result(&(integer(a)? ^ integer(b)?)),
        "bsl" => |a, b| shift_left(integer(a)?, &integer(b)?),
        "bsr" => |a, b| shift_left(integer(a)?, &-integer(b)?),
        _ => return None,
    };
    Some(function)
}

fn integer(term: &Term) -> Option<BigInt> {
    as_integer(term.view()).filter(|value| value.bits() <= MAX_BITS)
}

fn divisor(term: &Term) -> Option<BigInt> {
    integer(term).filter(|value| !value.is_zero())
}

fn result(value: &BigInt) -> Option<Term> {
    (value.bits() <= MAX_BITS).then(|| mnemon_etf::integer(value))
}

fn float(term: &Term) -> Option<f64> {
    const DIGIT_BASE: f64 = (1_u128 << 64) as f64;
    if let Term::Float(value) = term {
        return Some(value.get());
    }
    let value = integer(term)?;
    // Erlang rounds after each digit, which does not always produce the nearest float.
    let magnitude = value.iter_u64_digits().rev().fold(0.0_f64, |sum, digit| sum * DIGIT_BASE + digit as f64);
    magnitude.is_finite().then_some(if value.sign() == Sign::Minus { -magnitude } else { magnitude })
}

fn map_number(a: &Term, on_integer: fn(BigInt) -> BigInt, on_float: fn(f64) -> f64) -> Option<Term> {
    match a {
        Term::Float(value) => Term::float(on_float(value.get())).ok(),
        _ => result(&on_integer(integer(a)?)),
    }
}

fn combine(
    a: &Term,
    b: &Term,
    on_integers: fn(BigInt, BigInt) -> BigInt,
    on_floats: fn(f64, f64) -> f64,
) -> Option<Term> {
    match (integer(a), integer(b)) {
        (Some(a), Some(b)) => result(&on_integers(a, b)),
        _ => Term::float(on_floats(float(a)?, float(b)?)).ok(),
    }
}

fn round(a: &Term, to_whole: fn(f64) -> f64) -> Option<Term> {
    match a {
        Term::Float(value) => result(&BigInt::from_f64(to_whole(value.get()))?),
        _ => result(&integer(a)?),
    }
}

fn shift_left(value: BigInt, count: &BigInt) -> Option<Term> {
    // A longer shift has the same outcome: 0, -1 or a result that is too long.
    let distance = u64::try_from(count.magnitude()).unwrap_or(u64::MAX).min(MAX_BITS);
    let shifted = if count.sign() == Sign::Minus { value >> distance } else { value << distance };
    result(&shifted)
}
