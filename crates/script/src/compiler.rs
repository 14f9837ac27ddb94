//! Compiles scripts, and guards against the known bugs of the Lua 5.1.5 parser.

use std::sync::Arc;

use mlua::{Function, Lua, LuaString};

use crate::script::MAX_SCRIPT_BYTES;
use crate::signals::{STOPPED, Signals};

/// The chunk name given to every script. Lua shows it in error messages.
pub(crate) const CHUNK: &str = "@user_script";
/// The number of bytes that the parser reads between checks of the stop signal. The checks are needed because
/// parsing a long chain of `and` or `elseif` takes quadratic time.
const READ_CHUNK_BYTES: usize = 1 << 10;

/// The only way to compile source text into a function.
#[derive(Clone)]
pub(crate) struct Compiler {
    /// Lua's own `load`.
    load: Function,
    /// Keeps the chunk name alive. Lua's parser does not protect it from the garbage collector
    /// (CVE-2025-49844).
    name: LuaString,
    signals: Arc<Signals>,
}

impl Compiler {
    pub(crate) fn new(lua: &Lua, signals: Arc<Signals>) -> mlua::Result<Self> {
        Ok(Self { load: lua.globals().get("load")?, name: lua.create_string(CHUNK)?, signals })
    }

    /// Compiles Lua source text. Bytecode is rejected.
    pub(crate) fn compile(&self, lua: &Lua, text: &[u8]) -> Result<Function, String> {
        if text.len() > MAX_SCRIPT_BYTES {
            return Err(format!("a script must not exceed {MAX_SCRIPT_BYTES} bytes"));
        }
        if text.starts_with(b"\x1b") {
            return Err("attempt to load a binary chunk".to_owned());
        }
        let mut pieces = text.chunks(READ_CHUNK_BYTES);
        let loaded = lua.scope(|scope| {
            let read = scope.create_function_mut(|lua, ()| {
                let piece = pieces.next().filter(|_| self.signals.check_stop().is_none());
                piece.map(|piece| lua.create_string(piece)).transpose()
            })?;
            self.load.call::<(Option<Function>, mlua::Value)>((read, &self.name))
        });
        match loaded {
            // The parser saw only a prefix of the text, which may happen to be valid.
            _ if self.signals.stopped().is_some() => Err(STOPPED.to_owned()),
            Ok((Some(function), _)) => Ok(function),
            Ok((None, mlua::Value::String(message))) => {
                let message = message.to_string_lossy();
                Err(message.split("\nstack traceback:").next().unwrap_or_default().to_owned())
            }
            Ok(_) => Err(crate::native::NO_MEMORY.to_owned()),
            Err(cause) => Err(cause.to_string()),
        }
    }
}
