//! The functions that `standard.lua` and `prelude.lua` call.

use std::sync::Arc;

use mlua::{FromLuaMulti, Function, IntoLua, Lua, Table, Value, Variadic};

use crate::compiler::{CHUNK, Compiler};
use crate::number::whole;
use crate::running::{Running, Shared};
use crate::script::sha1hex;
use crate::signals::{STOPPED, Signals, StopCheck};
use crate::{bit, number_text, pack, search};

/// The Redis version reported to scripts.
const VERSION: (&str, u32) = ("7.4.0", 0x0007_0400);
/// Lua's out-of-memory error message.
pub(crate) const NO_MEMORY: &str = "not enough memory";
/// The maximum output size, in bytes, of one `cjson`, `cmsgpack` or `struct` call. The interpreter's memory
/// limit does not cover their buffers.
pub(crate) const MAX_ENCODED_BYTES: usize = 64 << 20;
/// Maximum number of values that one `cmsgpack` or `struct` call returns.
pub(crate) const MOST_RESULTS: usize = 7_000;
/// Maximum number of stack frames searched for the script's current line.
const MAX_STACK_FRAMES: usize = 32;

/// A success flag, and the result or an error message.
pub(crate) type Answer = (bool, Value);
/// A success flag, a list of results or an error message, and the number of results.
pub(crate) type Answers = (bool, Value, usize);

/// Present in the interpreter's application data while an error from [`out_of_memory`] is uncaught.
struct OutOfMemory;

/// Records that the script has exceeded its memory limit, and returns the error to raise.
pub(crate) fn out_of_memory(lua: &Lua) -> &'static str {
    lua.set_app_data(OutOfMemory);
    NO_MEMORY
}

/// Clears the record of [`out_of_memory`], and returns whether it was set.
pub(crate) fn take_out_of_memory(lua: &Lua) -> bool {
    lua.remove_app_data::<OutOfMemory>().is_some()
}

pub(crate) fn success(lua: &Lua, result: impl IntoLua) -> mlua::Result<Answer> {
    Ok((true, result.into_lua(lua)?))
}

pub(crate) fn failure(lua: &Lua, cause: &str) -> mlua::Result<Answer> {
    Ok((false, cause.into_lua(lua)?))
}

/// Packs several results, which may include nil.
pub(crate) fn multiple_results(lua: &Lua, results: Result<Vec<Value>, String>) -> mlua::Result<Answers> {
    match results {
        Ok(results) => {
            let (list, count) = (lua.create_table()?, results.len());
            for (place, result) in results.into_iter().enumerate() {
                list.raw_set(place + 1, result)?;
            }
            Ok((true, Value::Table(list), count))
        }
        Err(cause) => Ok((false, cause.into_lua(lua)?, 0)),
    }
}

/// The error for an argument of the wrong type, or a missing one.
pub(crate) fn expected(wanted: &str, found: Option<&str>) -> String {
    format!("bad argument ({wanted} expected, got {})", found.unwrap_or("no value"))
}

/// Converts a string that was passed in place of a number.
pub(crate) fn parse_number(text: &[u8]) -> Result<f64, String> {
    let number = str::from_utf8(text).ok().and_then(|text| text.trim().parse().ok());
    number.ok_or_else(|| expected("number", Some("string")))
}

/// Converts a number that was passed in place of a string.
pub(crate) fn number_argument(number: f64) -> String {
    whole(number).map_or_else(|| number_text(number, 14), |whole| whole.to_string())
}

/// Converts a number or a numeric string.
pub(crate) fn number(value: Option<&Value>) -> Result<f64, String> {
    match value {
        Some(Value::Integer(number)) => Ok(*number as f64),
        Some(Value::Number(number)) => Ok(*number),
        Some(Value::String(text)) => parse_number(&text.as_bytes()),
        other => Err(expected("number", other.map(Value::type_name))),
    }
}

/// The bytes of an argument.
pub(crate) fn text(value: Option<&Value>) -> Result<Vec<u8>, String> {
    match value {
        Some(Value::String(text)) => Ok(text.as_bytes().to_vec()),
        Some(Value::Integer(_) | Value::Number(_)) => Ok(number_argument(number(value)?).into_bytes()),
        other => Err(expected("string", other.map(Value::type_name))),
    }
}

/// The script's current line; `None` after a tail call, which discards the caller's frame.
fn line(lua: &Lua) -> Option<usize> {
    let of_script = |debug: &mlua::debug::Debug<'_>| {
        debug.source().source.filter(|source| source == CHUNK).and(debug.current_line())
    };
    (1..MAX_STACK_FRAMES).find_map(|level| lua.inspect_stack(level, of_script).flatten())
}

/// A random number from 0 (inclusive) to 1 (exclusive).
fn random(running: &mut Running) -> f64 {
    running.random = running.random.wrapping_add(0x9E37_79B9_7F4A_7C15);
    let mut mixed = running.random;
    mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
    mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
    (mixed >> 11) as f64 / (1_u64 << 53) as f64
}

/// Runs potentially slow `work` with a stop check, or fails immediately if the script must already stop.
fn unless_stopped<T>(
    signals: &Signals,
    work: impl FnOnce(&StopCheck<'_>) -> Result<T, String>,
) -> Result<T, String> {
    signals.check_stop().map_or_else(|| work(&StopCheck::new(signals)), |_| Err(STOPPED.to_owned()))
}

/// Creates a function that returns an [`Answer`] and can be stopped.
pub(crate) fn stoppable<A: FromLuaMulti, R: IntoLua>(
    lua: &Lua,
    signals: &Arc<Signals>,
    work: impl Fn(&Lua, A, &StopCheck<'_>) -> Result<R, String> + Send + 'static,
) -> mlua::Result<Function> {
    let signals = signals.clone();
    lua.create_function(move |lua, arguments| {
        match unless_stopped(&signals, |stop| work(lua, arguments, stop)) {
            Ok(result) => success(lua, result),
            Err(cause) => failure(lua, &cause),
        }
    })
}

/// Converts bytes to a Lua string.
pub(crate) fn string(lua: &Lua, bytes: &[u8]) -> Result<mlua::LuaString, String> {
    lua.create_string(bytes).map_err(|_| out_of_memory(lua).to_owned())
}

/// The table of the native functions that use `mlua`. `memory` is the interpreter's memory limit in bytes.
pub(crate) fn table(
    lua: &Lua,
    running: &Shared,
    signals: &Arc<Signals>,
    compiler: Compiler,
    memory: usize,
) -> mlua::Result<Table> {
    let native = lua.create_table()?;
    native.set("memory", memory as f64)?;
    native.set("null", Value::NULL)?;
    native.set("version", VERSION.0)?;
    native.set("version_number", VERSION.1)?;
    let own = signals.clone();
    native.set("is_stopped", lua.create_function(move |_, ()| Ok(own.check_stop().is_some()))?)?;
    native.set("out_of_memory", lua.create_function(|lua, ()| Ok(out_of_memory(lua)))?)?;
    native.set("take_out_of_memory", lua.create_function(|lua, ()| Ok(take_out_of_memory(lua)))?)?;
    native.set("line", lua.create_function(|lua, ()| Ok(line(lua)))?)?;
    native.set(
        "sha1hex",
        stoppable(lua, signals, |_, text: mlua::LuaString, _| Ok(sha1hex(&text.as_bytes())))?,
    )?;
    let load = stoppable(lua, signals, move |lua, text: mlua::LuaString, _| {
        compiler.compile(lua, &text.as_bytes())
    })?;
    native.set("load", load)?;
    let with_running = |change: fn(&mut Running, f64) -> f64| {
        let own = running.clone();
        lua.create_function(move |_, value: Option<f64>| {
            Ok(change(&mut own.lock(), value.unwrap_or_default()))
        })
    };
    native.set("random", with_running(|running, _| random(running))?)?;
    native.set(
        "seed",
        with_running(|running, seed| {
            running.random = seed.to_bits();
            0.0
        })?,
    )?;
    native.set(
        "set_version",
        with_running(|running, version| {
            running.version = version as u8;
            0.0
        })?,
    )?;
    let own = running.clone();
    let log = move |_: &Lua, (level, text): (u8, mlua::LuaString)| {
        if let Some(calls) = own.lock().calls.get() {
            calls.log(level, &text.to_string_lossy());
        }
        Ok(())
    };
    native.set("log", lua.create_function(log)?)?;
    search::add(lua, &native, signals, memory)?;
    add_libraries(lua, &native, signals)?;
    Ok(native)
}

/// Adds the native functions of the `bit` and `struct` libraries.
fn add_libraries(lua: &Lua, native: &Table, signals: &Arc<Signals>) -> mlua::Result<()> {
    for name in bit::NAMES {
        let run = move |lua: &Lua, arguments| bit::call(lua, name, &arguments);
        native.set(format!("bit_{name}"), lua.create_function(run)?)?;
    }
    let packed = stoppable(lua, signals, |lua, arguments: Variadic<Value>, stop| {
        string(lua, &pack::pack(&arguments, stop)?)
    })?;
    native.set("struct_pack", packed)?;
    let own = signals.clone();
    let unpacked = move |lua: &Lua, arguments: Variadic<Value>| {
        multiple_results(lua, unless_stopped(&own, |stop| pack::unpack(lua, &arguments, stop)))
    };
    native.set("struct_unpack", lua.create_function(unpacked)?)?;
    native.set(
        "struct_size",
        stoppable(lua, signals, |_, arguments: Variadic<Value>, _| pack::size(&arguments))?,
    )
}
