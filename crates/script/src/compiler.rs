//! Compiles scripts, and guards against the known bugs of the Lua 5.1.5 parser.

use std::sync::Arc;

use mlua::{Function, Lua, LuaString};

use crate::script::LONGEST;
use crate::signals::{STOPPED, Signals};

/// The name of all chunks.
pub(crate) const CHUNK: &str = "@user_script";
/// Bytes that the parser reads between two checks for a stop. It takes quadratic time for a long chain of `and` or `elseif`.
const PIECE: usize = 1 << 10;

/// The only way to compile source text into a function.
#[derive(Clone)]
pub(crate) struct Compiler {
    /// Lua's own `load`.
    load: Function,
    /// The parser does not protect the name of a chunk from the collector (CVE-2025-49844). This reference does.
    name: LuaString,
    signals: Arc<Signals>,
}

impl Compiler {
    pub(crate) fn new(lua: &Lua, signals: Arc<Signals>) -> mlua::Result<Self> {
        Ok(Self { load: lua.globals().get("load")?, name: lua.create_string(CHUNK)?, signals })
    }

    /// Compiles a text. Bytecode is refused.
    pub(crate) fn compile(&self, lua: &Lua, text: &[u8]) -> Result<Function, String> {
        if text.len() > LONGEST {
            return Err(format!("a script must not exceed {LONGEST} bytes"));
        }
        if text.starts_with(b"\x1b") {
            return Err("attempt to load a binary chunk".to_owned());
        }
        let mut pieces = text.chunks(PIECE);
        let loaded = lua.scope(|scope| {
            let read = scope.create_function_mut(|lua, ()| {
                let piece = pieces.next().filter(|_| self.signals.look().is_none());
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
