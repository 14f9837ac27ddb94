//! The `bit` library: 32-bit operations on numbers.

use mlua::{Lua, Value, Variadic};

use crate::native::{Answer, failure, number, success};

/// Rounds a number to the nearest integer and keeps its low 32 bits.
fn bits(value: Option<&Value>) -> Result<i32, String> {
    let value = number(value)?;
    // Reduce modulo 2^32 first, so that the cast to `i64` does not saturate.
    Ok((value.round_ties_even() % 4_294_967_296.0) as i64 as i32)
}

fn all(arguments: &[Value], join: impl Fn(i32, i32) -> i32) -> Result<i32, String> {
    let first = bits(arguments.first())?;
    arguments.iter().skip(1).try_fold(first, |joined, value| Ok(join(joined, bits(Some(value))?)))
}

fn shifted(arguments: &[Value], shift: impl Fn(i32, u32) -> i32) -> Result<i32, String> {
    Ok(shift(bits(arguments.first())?, bits(arguments.get(1))? as u32 & 31))
}

fn hexadecimal(arguments: &[Value]) -> Result<String, String> {
    let value = bits(arguments.first())?;
    let wanted = if arguments.len() > 1 { bits(arguments.get(1))? } else { 8 };
    let digits = wanted.unsigned_abs().min(8) as usize;
    let text = if wanted < 0 { format!("{value:08X}") } else { format!("{value:08x}") };
    Ok(text.get(8 - digits..).unwrap_or_default().to_owned())
}

/// Runs a function of the library.
pub(crate) fn call(lua: &Lua, name: &str, arguments: &Variadic<Value>) -> mlua::Result<Answer> {
    if name == "tohex" {
        return match hexadecimal(arguments) {
            Ok(text) => success(lua, text),
            Err(cause) => failure(lua, &cause),
        };
    }
    let result = match name {
        "tobit" => bits(arguments.first()),
        "bnot" => bits(arguments.first()).map(|value| !value),
        "bswap" => bits(arguments.first()).map(i32::swap_bytes),
        "band" => all(arguments, |one, other| one & other),
        "bor" => all(arguments, |one, other| one | other),
        "bxor" => all(arguments, |one, other| one ^ other),
        "lshift" => shifted(arguments, |value, by| value << by),
        "rshift" => shifted(arguments, |value, by| ((value as u32) >> by) as i32),
        "arshift" => shifted(arguments, |value, by| value >> by),
        "rol" => shifted(arguments, i32::rotate_left),
        "ror" => shifted(arguments, i32::rotate_right),
        _ => Err("unknown function in the bit library".to_owned()),
    };
    match result {
        Ok(value) => success(lua, value),
        Err(cause) => failure(lua, &cause),
    }
}

/// The functions of the library.
pub(crate) const NAMES: [&str; 12] =
    ["arshift", "band", "bnot", "bor", "bswap", "bxor", "lshift", "rol", "ror", "rshift", "tobit", "tohex"];
