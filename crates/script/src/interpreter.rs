//! An interpreter with its sandbox, which runs one script at a time.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};
use std::panic::resume_unwind;
use std::sync::Arc;
use std::time::Duration;

use mlua::{Function, HookTriggers, Lua, LuaOptions, StdLib, VmState};

use crate::borrowed_calls::lend;
use crate::compiler::{CHUNK, Compiler};
use crate::running::Shared;
use crate::signals::{STOPPED, Signals, Stop};
use crate::stack::{self, Context};
use crate::{Calls, Script, ScriptError, Value, json, msgpack, native};

/// The number of Lua instructions between checks of the stop signal.
const STOP_CHECK_INSTRUCTIONS: u32 = 1_000;
/// Maximum number of compiled scripts that are cached.
const MAX_CACHED_SCRIPTS: usize = 1_000;
/// Multiplier of the seed generator (Knuth's MMIX LCG).
const RANDOM_STEP: u64 = 6_364_136_223_846_793_005;
/// Heap ballast in bytes. Lua collects whenever its heap has doubled, and each collection traverses all
/// libraries. Without ballast that would happen after every hundred short scripts.
const BALLAST: usize = 192 << 10;
/// How long a script may take to compile.
const COMPILE_TIME: Duration = Duration::from_secs(2);

/// Resource limits for scripts.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Maximum memory of an interpreter in bytes.
    pub memory: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self { memory: 256 << 20 }
    }
}

/// Runs scripts, one after another.
pub struct Interpreter {
    lua: Lua,
    run: Function,
    functions: BTreeMap<String, Function>,
    running: Shared,
    signals: Arc<Signals>,
    /// The seed of the last run's random numbers.
    random: u64,
    compiler: Compiler,
    /// The interpreter's C functions hold a pointer to this context. It must be the last field, so that it is
    /// dropped after `lua`.
    context: Box<Context>,
}

impl std::fmt::Debug for Interpreter {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Interpreter").field("functions", &self.functions.len()).finish_non_exhaustive()
    }
}

fn failed(cause: &mlua::Error) -> ScriptError {
    match cause {
        mlua::Error::MemoryError(_) => ScriptError::Memory,
        other => ScriptError::Interpreter(other.to_string()),
    }
}

impl Interpreter {
    /// Creates an interpreter with no cached scripts.
    ///
    /// # Errors
    /// `Interpreter`, `Memory`.
    pub fn new(limits: Limits) -> Result<Self, ScriptError> {
        Self::try_new(limits).map_err(|cause| failed(&cause))
    }

    fn try_new(limits: Limits) -> mlua::Result<Self> {
        let libraries = StdLib::TABLE | StdLib::STRING | StdLib::MATH;
        let lua = Lua::new_with(libraries, LuaOptions::default())?;
        let signals = Arc::new(Signals::default());
        let running = Shared::default();
        let compiler = Compiler::new(&lua, signals.clone())?;
        let context = Context::new(running.clone(), signals.clone());
        let native = native::table(&lua, &running, &signals, compiler.clone(), limits.memory)?;
        json::add(&lua, &native, &running, &context)?;
        msgpack::add(&lua, &native, &context)?;
        lua.load(include_str!("standard.lua")).set_name("=prelude").call::<()>(&native)?;
        stack::replace_protected_calls(&lua, &context)?;
        stack::replace_tonumber(&lua, &context)?;
        let prelude = lua.load(include_str!("prelude.lua")).set_name("=prelude");
        let (call, pcall) = stack::call_functions(&lua, &context)?;
        let prelude = prelude.call((native, call, pcall))?;
        lua.set_named_registry_value("ballast", lua.create_string(vec![0; BALLAST])?)?;
        let run = stack::run_function(&lua, &context, prelude)?;
        let own = signals.clone();
        lua.set_global_hook(
            HookTriggers::new().every_nth_instruction(STOP_CHECK_INSTRUCTIONS),
            move |_, _| match own.check_stop() {
                Some(_) => Err(mlua::Error::runtime(STOPPED)),
                None => Ok(VmState::Continue),
            },
        )?;
        lua.set_memory_limit(limits.memory)?;
        let (functions, random) = (BTreeMap::new(), RandomState::new().hash_one(0));
        Ok(Self { lua, run, functions, running, signals, random, compiler, context })
    }

    /// The signals for stopping the running script.
    #[must_use]
    pub fn signals(&self) -> &Arc<Signals> {
        &self.signals
    }

    /// Memory in use in bytes, including garbage.
    #[must_use]
    pub fn used_memory(&self) -> usize {
        self.lua.used_memory()
    }

    /// Compiles a script to check that it is valid.
    ///
    /// # Errors
    /// Returns `Invalid` if it does not compile or takes too long, and `Stopped` if it is killed during
    /// compilation.
    pub fn check(&mut self, script: &Script) -> Result<(), ScriptError> {
        if self.functions.contains_key(script.digest()) {
            return Ok(());
        }
        self.signals.begin(COMPILE_TIME);
        let invalid =
            |cause: &str| ScriptError::Invalid(format!("Error compiling script (new function): {cause}"));
        let compiled = self.compiler.compile(&self.lua, script.text());
        let function = compiled.map_err(|cause| match self.signals.stopped() {
            Some(Stop::Killed) => ScriptError::Stopped(Stop::Killed),
            Some(Stop::TimedOut) => invalid("compiling it takes too long; split it into smaller scripts"),
            None => invalid(&cause),
        })?;
        if self.functions.len() >= MAX_CACHED_SCRIPTS {
            self.functions.clear();
        }
        self.functions.insert(script.digest().to_owned(), function);
        Ok(())
    }

    /// Runs a script and sends its commands to `calls`. The interpreter can be reused unless the error is
    /// `Memory` or `Interpreter`.
    ///
    /// # Errors
    /// Returns the reason the script failed.
    pub fn run(
        &mut self,
        script: &Script,
        keys: &[&[u8]],
        arguments: &[&[u8]],
        calls: &mut dyn Calls,
    ) -> Result<Value, ScriptError> {
        self.run_within(script, (keys, arguments), Duration::MAX / 4, calls)
    }

    /// Like `run`, with a time limit.
    ///
    /// # Errors
    /// Returns the reason the script failed.
    pub fn run_within(
        &mut self,
        script: &Script,
        words: (&[&[u8]], &[&[u8]]),
        within: Duration,
        calls: &mut dyn Calls,
    ) -> Result<Value, ScriptError> {
        let function = match self.functions.get(script.digest()) {
            None => self.check(script).map(|()| self.functions.get(script.digest()))?,
            known => known,
        };
        self.random = self.random.wrapping_mul(RANDOM_STEP).wrapping_add(1);
        self.signals.begin(within);
        let raised =
            lend(&self.running, calls, words, self.random, || self.run.call::<mlua::Value>(function));
        let result = self.running.lock().result.take();
        let is_out_of_memory = native::take_out_of_memory(&self.lua);
        if let Some(stop) = self.signals.stopped() {
            let panic = self.context.take_panic();
            return panic.map_or(Err(ScriptError::Stopped(stop)), |panic| resume_unwind(panic));
        }
        match (result, raised.map_err(|error| failed(&error))?) {
            (Some(result), _) => result.map_err(ScriptError::ReplyTooLarge),
            (None, _) if is_out_of_memory => Err(ScriptError::Memory),
            (None, raised) => Err(raised_error(&raised, script)),
        }
    }
}

/// Formats an error that a script raised, as Redis does.
fn raised_error(raised: &mlua::Value, script: &Script) -> ScriptError {
    let mlua::Value::Table(raised) = raised else {
        // This happens when there was no memory to describe the error.
        return ScriptError::Memory;
    };
    let text =
        raised.raw_get::<mlua::LuaString>("err").map(|text| text.as_bytes().to_vec()).unwrap_or_default();
    let only_line = (!script.text().contains(&b'\n')).then_some(1);
    let line = raised.raw_get::<Option<usize>>("line").ok().flatten().or(only_line);
    let line = line.map_or(String::new(), |line| format!(":{line}"));
    // An error from a C function names the calling line, which may be in one of our Lua wrappers. Report the
    // line of the user's script instead.
    let text = match text.strip_prefix(b"ERR prelude:") {
        Some(rest) => {
            let digits = rest.iter().take_while(|byte| byte.is_ascii_digit()).count();
            [b"ERR user_script", line.as_bytes(), &rest[digits..]].concat()
        }
        None => text,
    };
    let place = format!(" script: {}, on {}{line}.", script.digest(), CHUNK);
    ScriptError::Raised([text, place.into_bytes()].concat())
}
