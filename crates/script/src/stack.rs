//! The hot paths of every script, written against Lua's C API: starting it with its keys and arguments, and
//! calling commands.
//!
//! `mlua` protects every value that it pushes onto the Lua stack. In a script with one or two calls that is
//! most of the work, so the functions in this file bypass it.
//!
//! Soundness: Lua reports an error, usually out of memory, with a `longjmp` out of the calling function. Rust
//! allows that only for frames with nothing to drop. The functions here are therefore of two kinds. Those
//! that push values have nothing to drop, because they borrow from [`Running`], which outlives the run. The
//! one that has values to drop, [`perform`], uses only Lua calls that never jump: reading a value's type, a
//! number, or the bytes of a string.
#![expect(
    unsafe_code,
    reason = "this cuts the time of a one-call script to a third; Lua's C API has no safe form"
)]

use std::ffi::{CStr, c_int};
use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::slice;
use std::sync::Arc;

use mlua::ffi::{
    LUA_MULTRET, LUA_OK, LUA_TNUMBER, LUA_TSTRING, lua_CFunction, lua_State, lua_createtable, lua_error,
    lua_gettop, lua_insert, lua_pcall, lua_pushboolean, lua_pushcclosure, lua_pushlightuserdata,
    lua_pushlstring_, lua_pushnil, lua_pushnumber, lua_pushvalue, lua_rawset, lua_rawseti_, lua_replace,
    lua_setfenv, lua_setfield, lua_settop, lua_tolstring, lua_tonumber, lua_touserdata, lua_type,
    lua_upvalueindex, luaL_checkany, luaL_checkstack,
};
use mlua::{Function, IntoLuaMulti, Lua, Table};

use crate::running::{Running, Shared};
use crate::signals::{STOPPED, Signals};
use crate::value::MAX_TOTAL_BYTES;
use crate::words::Words;
use crate::{Value, number_text};

/// The upvalue of [`run`] that holds the read-only environment, which the prelude creates.
const ENVIRONMENT: c_int = lua_upvalueindex(2);
/// The upvalue of [`run`] that holds the prelude's table of globals behind the read-only environment.
const GLOBALS: c_int = lua_upvalueindex(3);
/// The upvalue of [`run`] that holds the prelude's error handler.
const ERROR_HANDLER: c_int = lua_upvalueindex(4);
/// The upvalue that holds the Lua string `KEYS`.
const KEYS_NAME: c_int = lua_upvalueindex(5);
/// The upvalue that holds the Lua string `ARGV`.
const ARGV_NAME: c_int = lua_upvalueindex(6);

/// The state that the C functions use.
pub(crate) struct Context {
    running: Shared,
    signals: Arc<Signals>,
}

impl Context {
    pub(crate) fn new(running: Shared, signals: Arc<Signals>) -> Box<Self> {
        Box::new(Self { running, signals })
    }
}

/// `redis.call` and `redis.pcall`. The context must live as long as the interpreter, because the functions
/// hold its address.
pub(crate) fn call_functions(lua: &Lua, context: &Context) -> mlua::Result<(Function, Function)> {
    Ok((closure(lua, context, (), call::<true>)?, closure(lua, context, (), call::<false>)?))
}

/// The function that runs the script passed to it. It returns a success flag and the script's result or
/// error. The tuple comes from the prelude: the read-only environment, the globals behind it, and the error
/// handler. For the context, see [`call_functions`].
pub(crate) fn run_function(
    lua: &Lua,
    context: &Context,
    (environment, globals, describe): (Table, Table, Function),
) -> mlua::Result<Function> {
    closure(lua, context, (environment, globals, describe, "KEYS", "ARGV"), run)
}

/// Replaces `pcall` and `xpcall`. Lua's own versions push the status after the function's results, and there
/// is no stack space for it if the function returned twenty values. A build with Lua's assertions, such as a
/// debug build, then aborts the process.
pub(crate) fn replace_protected_calls(lua: &Lua, context: &Context) -> mlua::Result<()> {
    lua.globals().set("pcall", closure(lua, context, (), pcall)?)?;
    lua.globals().set("xpcall", closure(lua, context, (), xpcall)?)
}

unsafe extern "C-unwind" fn pcall(state: *mut lua_State) -> c_int {
    // SAFETY: no local needs dropping if Lua raises an error, and Lua guarantees twenty free stack slots.
    unsafe {
        luaL_checkany(state, 1);
        call_protected(state, 0)
    }
}

unsafe extern "C-unwind" fn xpcall(state: *mut lua_State) -> c_int {
    // SAFETY: no local needs dropping if Lua raises an error, and Lua guarantees twenty free stack slots.
    unsafe {
        luaL_checkany(state, 2);
        lua_settop(state, 2);
        lua_insert(state, 1);
        call_protected(state, 1)
    }
}

/// Calls the function above the error handler, whose stack index is `handler` (1, or 0 for none). Returns the
/// number of results.
///
/// # Safety
/// The caller must hold no values that need dropping, because Lua may raise an error with `longjmp`. The
/// function and its arguments must be on the stack.
unsafe fn call_protected(state: *mut lua_State, handler: c_int) -> c_int {
    // SAFETY: guaranteed by the caller. After an error the call leaves only one value, so there is stack
    // space.
    unsafe {
        let status = handler + 1;
        lua_pushboolean(state, 1);
        lua_insert(state, status);
        if lua_pcall(state, lua_gettop(state) - status - 1, LUA_MULTRET, handler) != LUA_OK {
            lua_pushboolean(state, 0);
            lua_replace(state, status);
        }
        lua_gettop(state) - handler
    }
}

/// Creates a closure whose upvalues are the context's address followed by `values`.
fn closure(
    lua: &Lua,
    context: &Context,
    values: impl IntoLuaMulti,
    function: lua_CFunction,
) -> mlua::Result<Function> {
    let address = std::ptr::from_ref(context).cast_mut().cast();
    // SAFETY: no local needs dropping if Lua raises an error, and the few values pushed fit in the twenty
    // free stack slots that Lua guarantees.
    unsafe {
        lua.exec_raw(values, |state| {
            lua_pushlightuserdata(state, address);
            lua_insert(state, 1);
            lua_pushcclosure(state, function, lua_gettop(state));
        })
    }
}

/// # Safety
/// `state` must be running a function created by `closure`.
unsafe fn context<'c>(state: *mut lua_State) -> &'c Context {
    // SAFETY: `closure` stored this address, and the context outlives the interpreter.
    unsafe { &*lua_touserdata(state, lua_upvalueindex(1)).cast() }
}

/// # Safety
/// The run's state must not be modified while the reference lives. This holds between command calls, because
/// everything that could modify it runs on this thread, as a function of this interpreter.
unsafe fn running<'r>(context: &Context) -> &'r Running {
    // SAFETY: the caller guarantees that the state is not modified, and the state lives as long as the
    // context.
    unsafe { &*context.running.data_ptr() }
}

/// Runs a script with its keys and arguments.
unsafe extern "C-unwind" fn run(state: *mut lua_State) -> c_int {
    // SAFETY: no local needs dropping if Lua raises an error. No command can modify `running` before the
    // script starts, and Lua guarantees twenty free stack slots.
    unsafe {
        let running = running(context(state));
        let script = 1;
        for (name, places) in [(KEYS_NAME, 0..running.keys), (ARGV_NAME, running.keys..running.given.len())] {
            lua_pushvalue(state, name);
            push_words(state, &running.given, places);
            lua_rawset(state, GLOBALS);
        }
        lua_pushvalue(state, ENVIRONMENT);
        lua_setfenv(state, script);
        lua_pushvalue(state, ERROR_HANDLER);
        lua_insert(state, script);
        let status = lua_pcall(state, 0, 1, script);
        lua_pushboolean(state, c_int::from(status == LUA_OK));
        lua_insert(state, -2);
    }
    2
}

/// Runs the command given by the arguments and returns its reply. With `RAISES`, an error reply is raised
/// instead.
unsafe extern "C-unwind" fn call<const RAISES: bool>(state: *mut lua_State) -> c_int {
    // SAFETY: all values that need dropping are gone when `perform` returns, and no command runs after that.
    unsafe {
        let context = context(state);
        perform(state, context);
        // The arguments may fill the stack, and the reply needs space.
        lua_settop(state, 0);
        let running = running(context);
        let reply = running.reply.as_ref().unwrap_or(&Value::Nil);
        push(state, reply, running.version);
        if RAISES && matches!(reply, Value::Error(_)) {
            lua_error(state);
        }
    }
    1
}

/// Runs the command on the stack and stores its reply in [`Running`].
///
/// # Safety
/// `state` must be running `call`. This function must make no Lua call that can raise an error (`longjmp`).
unsafe fn perform(state: *mut lua_State, context: &Context) {
    let mut running = context.running.lock();
    running.reply = None;
    running.words.clear();
    // SAFETY: reading the stack size, a value's type or a number cannot raise a Lua error.
    let count = unsafe { lua_gettop(state) };
    for place in 1..=count {
        // SAFETY: these reads cannot raise a Lua error. `lua_tolstring` could if it had to convert a number,
        // but it is called only on strings, which do not move while they are on the stack.
        match unsafe { lua_type(state, place) } {
            LUA_TSTRING => unsafe {
                let mut len = 0;
                let text = lua_tolstring(state, place, &raw mut len);
                running.words.push(slice::from_raw_parts(text.cast(), len));
            },
            LUA_TNUMBER => {
                let number = unsafe { lua_tonumber(state, place) };
                running.words.push(number_argument(number).as_bytes());
            }
            _ => {
                running.reply = Some(refused("Lua redis lib command arguments must be strings or integers"));
                return;
            }
        }
        if running.words.size() > MAX_TOTAL_BYTES {
            running.reply = Some(refused("a command in the script has too many bytes (limit: 512 MiB)"));
            return;
        }
    }
    let reply = answer(&mut running, &context.signals);
    running.reply = Some(reply);
}

fn refused(cause: &str) -> Value {
    Value::Error(format!("ERR {cause}").into_bytes())
}

/// Formats a number as a command argument, without losing precision.
fn number_argument(number: f64) -> String {
    let whole = number as i64;
    if whole as f64 == number { whole.to_string() } else { number_text(number, 17) }
}

fn answer(running: &mut Running, signals: &Signals) -> Value {
    // The first command skips the deadline check, because the instruction hook has been checking the clock
    // until now.
    let stop = if std::mem::replace(&mut running.has_called, true) {
        signals.check_stop()
    } else {
        signals.stopped()
    };
    if stop.is_some() {
        return refused(STOPPED);
    }
    if running.words.is_empty() {
        return refused("Please specify at least one argument for this redis lib call");
    }
    let Running { calls, words, version, .. } = running;
    let Some(calls) = calls.get() else { return refused("no script is running") };
    catch_unwind(AssertUnwindSafe(|| calls.call(words, *version))).unwrap_or_else(|panic| {
        // A panic must not unwind through Lua's frames, so it resumes after they have returned.
        running.panic = Some(panic);
        signals.kill();
        refused("internal error in a command called by the script")
    })
}

/// Pushes a list of words onto the stack.
///
/// # Safety
/// The caller must hold no values that need dropping, because Lua may raise an error with `longjmp`.
unsafe fn push_words(state: *mut lua_State, words: &Words, places: Range<usize>) {
    // SAFETY: guaranteed by the caller, and a function's stack has room for twenty values.
    unsafe {
        lua_createtable(state, size(places.len()), 0);
        for (place, word) in places.enumerate() {
            push_text(state, words.get(word));
            lua_rawseti_(state, -2, size(place + 1));
        }
    }
}

/// # Safety
/// The caller must hold no values that need dropping, because Lua may raise an error with `longjmp`.
unsafe fn push_text(state: *mut lua_State, text: &[u8]) {
    // SAFETY: Lua copies the bytes.
    unsafe { lua_pushlstring_(state, text.as_ptr().cast(), text.len()) }
}

/// Converts a length to Lua's integer type. No reply or request has more elements than fit.
fn size(len: usize) -> c_int {
    c_int::try_from(len).unwrap_or(c_int::MAX)
}

/// Pushes a reply in the form that scripts see. In RESP2 (`version` 2), nil becomes false, because a Lua
/// table cannot hold nil.
///
/// # Safety
/// The caller must hold no values that need dropping, because Lua may raise an error with `longjmp`.
unsafe fn push(state: *mut lua_State, reply: &Value, version: u8) {
    // SAFETY: guaranteed by the caller, nothing here needs dropping, and stack space is checked for each
    // level.
    unsafe {
        luaL_checkstack(state, 4, c"the command's reply is nested too deeply".as_ptr());
        match reply {
            Value::Nil if version == 2 => lua_pushboolean(state, 0),
            Value::Nil => lua_pushnil(state),
            // Lua numbers have 53 bits of precision, as in Redis.
            Value::Int(number) => lua_pushnumber(state, *number as f64),
            Value::Bulk(text) => push_text(state, text),
            Value::Bool(is_true) => lua_pushboolean(state, c_int::from(*is_true)),
            Value::Array(values) => {
                lua_createtable(state, size(values.len()), 0);
                for (place, value) in values.iter().enumerate() {
                    push(state, value, version);
                    lua_rawseti_(state, -2, size(place + 1));
                }
            }
            Value::Status(text) => {
                lua_createtable(state, 0, 1);
                push_text(state, text);
                name(state, c"ok");
            }
            Value::Error(text) => {
                lua_createtable(state, 0, 1);
                push_text(state, text);
                name(state, c"err");
            }
            Value::Double(number) => {
                lua_createtable(state, 0, 1);
                lua_pushnumber(state, *number);
                name(state, c"double");
            }
            Value::Map(pairs) => {
                lua_createtable(state, 0, 1);
                lua_createtable(state, 0, size(pairs.len()));
                for (key, value) in pairs {
                    push(state, key, version);
                    push(state, value, version);
                    lua_rawset(state, -3);
                }
                name(state, c"map");
            }
            Value::Set(members) => {
                lua_createtable(state, 0, 1);
                lua_createtable(state, 0, size(members.len()));
                for member in members {
                    push(state, member, version);
                    lua_pushboolean(state, 1);
                    lua_rawset(state, -3);
                }
                name(state, c"set");
            }
        }
    }
}

/// Pops the top value into a named field of the table below it.
///
/// # Safety
/// The caller must hold no values that need dropping, because Lua may raise an error with `longjmp`. The
/// table must have no metatable.
unsafe fn name(state: *mut lua_State, field: &CStr) {
    // SAFETY: guaranteed by the caller.
    unsafe { lua_setfield(state, -2, field.as_ptr()) }
}
