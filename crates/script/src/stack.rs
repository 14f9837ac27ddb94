//! The hot paths of every script, written against Lua's C API: starting it with its keys and arguments, calling
//! commands and libraries, and reading its result.
//!
//! `mlua` protects every value that it pushes onto the Lua stack, and registers every value that it reads. In
//! a short script that is most of the work, so the functions in this file bypass it. Other modules read Lua
//! values as [`Item`]s, and create them by returning [`Token`]s.
//!
//! Soundness: Lua reports an error, usually out of memory, with a `longjmp` out of the calling function. Rust
//! allows that only for frames with nothing to drop. The functions here are therefore of two kinds.
//! - Functions that create Lua values have nothing to drop, because they borrow from [`Running`], which
//!   outlives the run. Code of other modules has always returned before they call Lua.
//! - Functions that read Lua values, such as the methods of [`TableRef`], use only Lua calls that never jump
//!   and never collect garbage. Their callers may hold anything. These calls include `lua_checkstack`, which
//!   returns 0 in the vendored Lua if it is out of memory.
#![expect(
    unsafe_code,
    reason = "this cuts the time of a one-call script to a third; Lua's C API has no safe form"
)]

use std::any::Any;
use std::ffi::c_int;
use std::marker::PhantomData;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::slice;
use std::sync::Arc;

use mlua::ffi::{
    LUA_MULTRET, LUA_OK, LUA_TBOOLEAN, LUA_TFUNCTION, LUA_TLIGHTUSERDATA, LUA_TNUMBER, LUA_TSTRING,
    LUA_TTABLE, LUA_TTHREAD, LUA_TUSERDATA, lua_CFunction, lua_State, lua_checkstack, lua_createtable,
    lua_error, lua_gettop, lua_insert, lua_next, lua_pcall, lua_pushboolean, lua_pushcclosure,
    lua_pushlightuserdata, lua_pushlstring_, lua_pushnil, lua_pushnumber, lua_pushvalue, lua_rawget_,
    lua_rawgeti_, lua_rawset, lua_rawseti_, lua_replace, lua_setfenv, lua_settop, lua_toboolean,
    lua_tocfunction, lua_tolstring, lua_tonumber, lua_touserdata, lua_type, lua_upvalueindex, luaL_checkany,
    luaL_checkstack,
};
use mlua::{Function, IntoLuaMulti, Lua, Table};
use parking_lot::Mutex;

use crate::Value;
use crate::library::{Call, Library, Parent, Place, Results, Token};
use crate::number::parse_digits;
use crate::running::{Running, Shared};
use crate::signals::{STOPPED, Signals, StopCheck};
use crate::value::MAX_TOTAL_BYTES;

/// The upvalue of [`run`] that holds the read-only environment, which the prelude creates.
const ENVIRONMENT: c_int = lua_upvalueindex(7);
/// The upvalue of [`run`] that holds the prelude's table of globals behind the read-only environment.
const GLOBALS: c_int = lua_upvalueindex(8);
/// The upvalue of [`run`] that holds the prelude's error handler.
const ERROR_HANDLER: c_int = lua_upvalueindex(9);
/// The upvalue that holds the Lua string `KEYS`.
const KEYS_NAME: c_int = lua_upvalueindex(10);
/// The upvalue that holds the Lua string `ARGV`.
const ARGV_NAME: c_int = lua_upvalueindex(11);
/// The upvalue of [`tonumber`] that holds Lua's own version.
const ORIGINAL_TONUMBER: c_int = lua_upvalueindex(7);

/// The number of results that fit in the twenty free stack slots that Lua guarantees, with some to spare.
const UNCHECKED_RESULTS: usize = 16;
/// The error for a Lua stack that cannot grow.
const STACK_FULL: &str = "reached lua stack limit";

/// A field that gives a table the type of a reply. The discriminant is the upvalue that holds its name in
/// every [`closure`], because creating the name could raise an error.
#[derive(Clone, Copy)]
pub(crate) enum Field {
    Err = 2,
    Ok,
    Double,
    Map,
    Set,
}

impl Field {
    const NAMES: (&str, &str, &str, &str, &str) = ("err", "ok", "double", "map", "set");

    fn upvalue(self) -> c_int {
        lua_upvalueindex(self as c_int)
    }
}

/// A value that stays on the Lua stack for the lifetime `'s`.
#[derive(Clone, Copy)]
pub(crate) enum Item<'s> {
    Nil,
    /// `cjson.null`, the only light userdata that scripts can reach.
    Null,
    Bool(bool),
    Number(f64),
    Text(&'s [u8]),
    Table(TableRef<'s>),
    /// The name of any other type.
    Other(&'static str),
}

/// Reads the value at a positive stack index.
///
/// # Safety
/// `state` must be running a function created by `closure`, and the value must stay at its index for `'s`.
#[inline]
unsafe fn item<'s>(state: *mut lua_State, index: c_int) -> Item<'s> {
    // SAFETY: these reads cannot raise a Lua error. `lua_tolstring` could if it had to convert a number, but
    // it is called only on strings, which do not move while they are on the stack.
    unsafe {
        match lua_type(state, index) {
            LUA_TSTRING => {
                let mut len = 0;
                let text = lua_tolstring(state, index, &raw mut len);
                Item::Text(slice::from_raw_parts(text.cast(), len))
            }
            LUA_TNUMBER => Item::Number(lua_tonumber(state, index)),
            LUA_TBOOLEAN => Item::Bool(lua_toboolean(state, index) != 0),
            LUA_TTABLE => Item::Table(TableRef { state, index, lifetime: PhantomData }),
            LUA_TLIGHTUSERDATA => Item::Null,
            LUA_TFUNCTION => Item::Other("function"),
            LUA_TTHREAD => Item::Other("thread"),
            // The only userdata that scripts can reach are the errors of `mlua`.
            LUA_TUSERDATA => Item::Other("error"),
            _ => Item::Nil,
        }
    }
}

/// A table on the Lua stack. Its methods ignore metatables. They push the values that they lend to a closure,
/// and pop them when it returns.
#[derive(Clone, Copy)]
pub(crate) struct TableRef<'s> {
    state: *mut lua_State,
    index: c_int,
    lifetime: PhantomData<&'s ()>,
}

impl TableRef<'_> {
    /// Calls `work` with two free stack slots and the index of the first, then restores the stack.
    fn with_slots<T>(self, work: impl FnOnce(c_int) -> Result<T, String>) -> Result<T, String> {
        // SAFETY: neither call can raise a Lua error.
        let (has_space, top) = unsafe { (lua_checkstack(self.state, 2) != 0, lua_gettop(self.state)) };
        if !has_space {
            return Err(STACK_FULL.to_owned());
        }
        let result = work(top + 1);
        // SAFETY: this removes only the values that `work` pushed, and its result cannot borrow them.
        unsafe { lua_settop(self.state, top) };
        result
    }

    /// Visits the element at a position, counted from 1.
    pub(crate) fn element<T>(
        self,
        position: usize,
        visit: impl FnOnce(Item<'_>) -> Result<T, String>,
    ) -> Result<T, String> {
        self.with_slots(|slot| {
            // SAFETY: the slot is free, and a raw read cannot raise a Lua error.
            visit(unsafe {
                lua_rawgeti_(self.state, self.index, size(position));
                item(self.state, slot)
            })
        })
    }

    /// Visits a field.
    pub(crate) fn field<T>(
        self,
        field: Field,
        visit: impl FnOnce(Item<'_>) -> Result<T, String>,
    ) -> Result<T, String> {
        self.with_slots(|slot| {
            // SAFETY: the slot is free, and a raw read cannot raise a Lua error.
            visit(unsafe {
                lua_pushvalue(self.state, field.upvalue());
                lua_rawget_(self.state, self.index);
                item(self.state, slot)
            })
        })
    }

    /// Visits the keys and values for as long as `visit` returns true. Returns whether it always did.
    pub(crate) fn all(
        self,
        mut visit: impl FnMut(Item<'_>, Item<'_>) -> Result<bool, String>,
    ) -> Result<bool, String> {
        // SAFETY: both slots are free. `lua_next` raises an error only for a key that is not in the table,
        // and `visit` can change neither the key nor the table.
        self.with_slots(|key| unsafe {
            lua_pushnil(self.state);
            while lua_next(self.state, self.index) != 0 {
                if !visit(item(self.state, key), item(self.state, key + 1))? {
                    return Ok(false);
                }
                lua_settop(self.state, key);
            }
            Ok(true)
        })
    }

    /// Visits all keys and values.
    pub(crate) fn for_each(
        self,
        mut visit: impl FnMut(Item<'_>, Item<'_>) -> Result<(), String>,
    ) -> Result<(), String> {
        self.all(|key, value| visit(key, value).map(|()| true)).map(drop)
    }
}

/// The arguments of the running C function.
#[derive(Clone, Copy)]
pub(crate) struct Arguments<'s> {
    state: *mut lua_State,
    count: usize,
    lifetime: PhantomData<&'s ()>,
}

impl<'s> Arguments<'s> {
    /// # Safety
    /// `state` must be running a function created by `closure`, whose stack holds only its arguments. They
    /// must stay there for `'s`.
    unsafe fn new(state: *mut lua_State) -> Self {
        // SAFETY: reading the stack size cannot raise a Lua error.
        Self { state, count: unsafe { lua_gettop(state) } as usize, lifetime: PhantomData }
    }

    /// The argument at an index, counted from 0.
    #[inline]
    pub(crate) fn get(self, index: usize) -> Option<Item<'s>> {
        // SAFETY: guaranteed by the caller of `new`.
        (index < self.count).then(|| unsafe { item(self.state, index as c_int + 1) })
    }

    pub(crate) fn iter(self) -> impl Iterator<Item = Item<'s>> {
        (0..).map_while(move |index| self.get(index))
    }
}

/// The state that the C functions use.
pub(crate) struct Context {
    running: Shared,
    signals: Arc<Signals>,
    /// The payload of a panic below a C function. The panic resumes after the script ends.
    panic: Mutex<Option<Box<dyn Any + Send>>>,
}

impl Context {
    pub(crate) fn new(running: Shared, signals: Arc<Signals>) -> Box<Self> {
        Box::new(Self { running, signals, panic: Mutex::default() })
    }

    pub(crate) fn take_panic(&self) -> Option<Box<dyn Any + Send>> {
        self.panic.lock().take()
    }

    /// Runs code of another module. A panic must not unwind through Lua's frames, so it stops the script.
    #[inline]
    fn guard<T>(&self, work: impl FnOnce() -> Result<T, String>) -> Result<T, String> {
        catch_unwind(AssertUnwindSafe(work)).unwrap_or_else(|panic| {
            *self.panic.lock() = Some(panic);
            self.signals.kill();
            Err(STOPPED.to_owned())
        })
    }
}

/// `redis.call` and `redis.pcall`. The context must live as long as the interpreter, because the functions
/// hold its address.
pub(crate) fn call_functions(lua: &Lua, context: &Context) -> mlua::Result<(Function, Function)> {
    Ok((closure(lua, context, (), call::<true>)?, closure(lua, context, (), call::<false>)?))
}

/// A library function. It returns `true` and its results, or `false` and an error message. For the context,
/// see [`call_functions`].
pub(crate) fn library_function<L: Library>(lua: &Lua, context: &Context) -> mlua::Result<Function> {
    closure(lua, context, (), call_library::<L>)
}

/// The function that runs the script passed to it. It stores the script's result in [`Running`], or returns
/// its error. The tuple comes from the prelude: the read-only environment, the globals behind it, and the error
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

/// Adds a fast path for decimal integers to `tonumber`. Lua's own version calls `strtod` twice.
pub(crate) fn replace_tonumber(lua: &Lua, context: &Context) -> mlua::Result<()> {
    let original: Function = lua.globals().get("tonumber")?;
    lua.globals().set("tonumber", closure(lua, context, original, tonumber)?)
}

unsafe extern "C-unwind" fn tonumber(state: *mut lua_State) -> c_int {
    // SAFETY: no local needs dropping if Lua raises an error, and Lua guarantees twenty free stack slots. The
    // original function has no upvalues, so it can run in this frame, where its errors name the same caller.
    unsafe {
        if lua_gettop(state) == 1
            && let Item::Text(text) = item(state, 1)
            && let Some(number) = parse_digits(text)
        {
            lua_pushnumber(state, number);
            return 1;
        }
        lua_tocfunction(state, ORIGINAL_TONUMBER).map_or(0, |original| original(state))
    }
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

/// Creates a closure whose upvalues are the context's address, the names of the [`Field`]s, and `values`.
fn closure(
    lua: &Lua,
    context: &Context,
    values: impl IntoLuaMulti,
    function: lua_CFunction,
) -> mlua::Result<Function> {
    let address = std::ptr::from_ref(context).cast_mut().cast();
    let mut upvalues = Field::NAMES.into_lua_multi(lua)?;
    upvalues.extend(values.into_lua_multi(lua)?);
    // SAFETY: no local needs dropping if Lua raises an error, and the few values pushed fit in the twenty
    // free stack slots that Lua guarantees.
    unsafe {
        lua.exec_raw(upvalues, |state| {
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
/// The reference must not be used after script code has run. Only the functions of this interpreter access
/// the state during a run. They run on this thread, and none of them runs script code while it holds the lock.
unsafe fn running<'r>(context: &Context) -> &'r mut Running {
    // SAFETY: the caller guarantees exclusive access, and the state lives as long as the context.
    unsafe { &mut *context.running.data_ptr() }
}

/// Runs a script with its keys and arguments.
unsafe extern "C-unwind" fn run(state: *mut lua_State) -> c_int {
    // SAFETY: no local needs dropping if Lua raises an error, and Lua guarantees twenty free stack slots. The
    // run's state is borrowed again after the script, whose result stays on the stack while it is read.
    unsafe {
        let context = context(state);
        let (keys, arguments) = running(context).calls.given();
        let script = 1;
        for (name, words) in [(KEYS_NAME, keys), (ARGV_NAME, arguments)] {
            lua_pushvalue(state, name);
            push_words(state, words);
            lua_rawset(state, GLOBALS);
        }
        lua_pushvalue(state, ENVIRONMENT);
        lua_setfenv(state, script);
        lua_pushvalue(state, ERROR_HANDLER);
        lua_insert(state, script);
        if lua_pcall(state, 0, 1, script) != LUA_OK {
            return 1;
        }
        let (result, running) = (item(state, 2), running(context));
        running.result = Some(context.guard(|| Value::from_lua(result, running.version, &context.signals)));
    }
    0
}

/// Calls a library function.
unsafe extern "C-unwind" fn call_library<L: Library>(state: *mut lua_State) -> c_int {
    // SAFETY: no local needs dropping if Lua raises an error, because the message moves to the run's state
    // first. No script code runs, and the arguments stay on the stack until `push_results` has returned.
    unsafe {
        let context = context(state);
        let running = running(context);
        let cause = match push_results::<L>(state, context, running) {
            Ok(count) => return count,
            Err(cause) => cause,
        };
        running.buffer = cause.into_bytes();
        lua_settop(state, 0);
        lua_pushboolean(state, 0);
        push_text(state, &running.buffer);
    }
    2
}

/// Pushes `true` and the results of a library function. Returns the number of values.
///
/// # Safety
/// The caller must hold no values that need dropping, because Lua may raise an error with `longjmp`. `state`
/// must have just entered `call_library`.
unsafe fn push_results<L: Library>(
    state: *mut lua_State,
    context: &Context,
    Running { buffer, digits, json, .. }: &mut Running,
) -> Result<c_int, String> {
    if context.signals.check_stop().is_some() {
        return Err(STOPPED.to_owned());
    }
    let stop = &StopCheck::new(&context.signals);
    buffer.clear();
    // SAFETY: guaranteed by the caller, and `Results` are `Copy`, so nothing here needs dropping. Lua
    // guarantees twenty free stack slots, and `push_tokens` leaves at least one.
    unsafe {
        let arguments = Arguments::new(state);
        let mut results = context.guard(|| L::call(Call { arguments, json, stop, digits }, buffer))?;
        lua_pushboolean(state, 1);
        let status = lua_gettop(state);
        push_tokens(state, context, &mut results, buffer, Parent::Results, 0)?;
        if let Some(number) = context.guard(|| Ok(results.leading_number()))? {
            lua_pushnumber(state, number);
            lua_insert(state, status + 1);
        }
        Ok(lua_gettop(state) - status + 1)
    }
}

/// Pushes the children of `parent`. Unless they are results, they move into the table on top of the stack.
///
/// # Safety
/// The caller must hold no values that need dropping, because Lua may raise an error with `longjmp`.
unsafe fn push_tokens(
    state: *mut lua_State,
    context: &Context,
    results: &mut impl Results,
    buffer: &mut Vec<u8>,
    parent: Parent,
    depth: usize,
) -> Result<(), String> {
    let mut invalid_key = None;
    // SAFETY: guaranteed by the caller, and tokens need no dropping. There is stack space for a key and a
    // value on each level, and for each result.
    unsafe {
        for index in 0.. {
            let needs_space = if depth == 0 { index >= UNCHECKED_RESULTS } else { index == 0 };
            if needs_space && lua_checkstack(state, 2) == 0 {
                return Err(STACK_FULL.to_owned());
            }
            let token = context.guard(|| results.next(Place { parent, index, depth }, buffer))?;
            match token {
                Token::End => break,
                Token::Nil => lua_pushnil(state),
                Token::Null => lua_pushlightuserdata(state, std::ptr::null_mut()),
                Token::Bool(is_true) => lua_pushboolean(state, c_int::from(is_true)),
                Token::Number(number) => lua_pushnumber(state, number),
                Token::Text(text) => push_text(state, text),
                // The table starts empty, as in Redis. Its capacity would affect `pairs` and `#`.
                Token::List(_) | Token::Map(_) => lua_createtable(state, 0, 0),
            }
            let as_key = token.error_as_key();
            if let Some(table) = token.as_parent() {
                push_tokens(state, context, results, buffer, table, depth + 1)?;
            }
            match (parent, invalid_key) {
                (Parent::Results, _) => {}
                (Parent::List(_), _) => lua_rawseti_(state, -2, size(index + 1)),
                (Parent::Map(_), _) if index % 2 == 0 => invalid_key = as_key,
                (Parent::Map(_), Some(cause)) => return Err(cause.to_owned()),
                (Parent::Map(_), None) => lua_rawset(state, -3),
            }
        }
    }
    Ok(())
}

/// Runs the command given by the arguments and returns its reply. With `RAISES`, an error reply is raised
/// instead.
unsafe extern "C-unwind" fn call<const RAISES: bool>(state: *mut lua_State) -> c_int {
    // SAFETY: the reply belongs to the run's state, so no local needs dropping if Lua raises an error. The
    // arguments stay on the stack until `perform` has returned, and no script code runs before `lua_error`.
    unsafe {
        let context = context(state);
        let running = running(context);
        running.reply = None;
        let reply = context.guard(|| perform(Arguments::new(state), running, &context.signals));
        let reply = running.reply.insert(reply.unwrap_or_else(refused));
        // The arguments may fill the stack, and the reply needs space.
        lua_settop(state, 0);
        push(state, reply, running.version);
        if RAISES && matches!(reply, Value::Error(_)) {
            lua_error(state);
        }
    }
    1
}

/// Runs a command and returns its reply, or the reason it was refused.
fn perform(arguments: Arguments<'_>, running: &mut Running, signals: &Signals) -> Result<Value, String> {
    let Running { calls, words, version, has_called, .. } = running;
    words.clear();
    for argument in arguments.iter() {
        match argument {
            Item::Text(text) => words.push(text),
            Item::Number(number) => words.push_number(number),
            _ => return Err("Lua redis lib command arguments must be strings or integers".to_owned()),
        }
        if words.size() > MAX_TOTAL_BYTES {
            return Err("a command in the script has too many bytes (limit: 512 MiB)".to_owned());
        }
    }
    // The first command skips the deadline check, because the instruction hook has been checking the clock
    // until now.
    let stop = if std::mem::replace(has_called, true) { signals.check_stop() } else { signals.stopped() };
    if stop.is_some() {
        return Err(STOPPED.to_owned());
    }
    if words.is_empty() {
        return Err("Please specify at least one argument for this redis lib call".to_owned());
    }
    Ok(calls.get().ok_or("no script is running")?.call(words, *version))
}

fn refused(cause: String) -> Value {
    Value::Error(format!("ERR {cause}").into_bytes())
}

/// Pushes a list of words onto the stack.
///
/// # Safety
/// The caller must hold no values that need dropping, because Lua may raise an error with `longjmp`.
unsafe fn push_words(state: *mut lua_State, words: &[&[u8]]) {
    // SAFETY: guaranteed by the caller, and a function's stack has room for twenty values.
    unsafe {
        lua_createtable(state, size(words.len()), 0);
        for (place, word) in words.iter().enumerate() {
            push_text(state, word);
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
/// The caller must hold no values that need dropping, because Lua may raise an error with `longjmp`. `state`
/// must be running a function created by `closure`, and have one free stack slot.
unsafe fn push(state: *mut lua_State, reply: &Value, version: u8) {
    // SAFETY: guaranteed by the caller, nothing here needs dropping, and `push_table` reserves stack space
    // for the contents of each table.
    unsafe {
        match reply {
            Value::Nil if version == 2 => lua_pushboolean(state, 0),
            Value::Nil => lua_pushnil(state),
            // Lua numbers have 53 bits of precision, as in Redis.
            Value::Int(number) => lua_pushnumber(state, *number as f64),
            Value::Bulk(text) => push_text(state, text),
            Value::Bool(is_true) => lua_pushboolean(state, c_int::from(*is_true)),
            Value::Array(values) => {
                push_table(state, values.len(), 0);
                for (place, value) in values.iter().enumerate() {
                    push(state, value, version);
                    lua_rawseti_(state, -2, size(place + 1));
                }
            }
            Value::Status(text) => {
                push_table(state, 0, 1);
                push_text(state, text);
                name(state, Field::Ok);
            }
            Value::Error(text) => {
                push_table(state, 0, 1);
                push_text(state, text);
                name(state, Field::Err);
            }
            Value::Double(number) => {
                push_table(state, 0, 1);
                lua_pushnumber(state, *number);
                name(state, Field::Double);
            }
            Value::Map(pairs) => {
                push_table(state, 0, 1);
                lua_createtable(state, 0, size(pairs.len()));
                for (key, value) in pairs {
                    push(state, key, version);
                    push(state, value, version);
                    lua_rawset(state, -3);
                }
                name(state, Field::Map);
            }
            Value::Set(members) => {
                push_table(state, 0, 1);
                lua_createtable(state, 0, size(members.len()));
                for member in members {
                    push(state, member, version);
                    lua_pushboolean(state, 1);
                    lua_rawset(state, -3);
                }
                name(state, Field::Set);
            }
        }
    }
}

/// Pushes a table for a reply, and reserves three stack slots above it.
///
/// # Safety
/// The caller must hold no values that need dropping, because Lua may raise an error with `longjmp`.
unsafe fn push_table(state: *mut lua_State, elements: usize, fields: c_int) {
    // SAFETY: guaranteed by the caller.
    unsafe {
        luaL_checkstack(state, 4, c"the command's reply is nested too deeply".as_ptr());
        lua_createtable(state, size(elements), fields);
    }
}

/// Pops the top value into a field of the table below it.
///
/// # Safety
/// As for [`push`].
unsafe fn name(state: *mut lua_State, field: Field) {
    // SAFETY: guaranteed by the caller.
    unsafe {
        lua_pushvalue(state, field.upvalue());
        lua_insert(state, -2);
        lua_rawset(state, -3);
    }
}
