//! Redis-compatible Lua scripting: Lua 5.1, `redis.call`, and the `cjson`, `cmsgpack`, `struct` and `bit`
//! libraries.
//!
//! Invariants:
//! - Scripts are isolated: each run has its own `KEYS` and `ARGV`, and globals and libraries are read-only.
//! - A script can be stopped at any time, even if it catches errors.
//! - A script cannot exceed its memory limit.
//!
//! This crate does not depend on tables or on the protocol. The embedding program handles a script's calls.
//!
//! ```
//! use mnemon_script::{Calls, Interpreter, Limits, Script, Value, Words};
//!
//! struct Echo;
//!
//! impl Calls for Echo {
//!     fn call(&mut self, words: &Words, _: u8) -> Value {
//!         Value::Bulk(words.get(1).to_vec())
//!     }
//! }
//!
//! let mut interpreter = Interpreter::new(Limits::default())?;
//! let script = Script::new(b"return redis.call('ECHO', KEYS[1] .. ARGV[1])")?;
//! let answer = interpreter.run(&script, &[b"a"], &[b"b"], &mut Echo);
//! assert_eq!(answer?, Value::Bulk(b"ab".to_vec()));
//! # Ok::<(), mnemon_script::ScriptError>(())
//! ```

mod bit;
mod borrowed_calls;
mod compiler;
mod interpreter;
mod json;
mod library;
mod msgpack;
mod native;
mod number;
mod pack;
mod pattern;
mod running;
mod script;
mod search;
mod signals;
mod stack;
mod value;
mod words;

pub use interpreter::{Interpreter, Limits};
pub use number::general as number_text;
pub use script::Script;
pub use signals::{Signals, Stop};
pub use value::Value;
pub use words::Words;

/// Handles the calls that a script makes.
pub trait Calls {
    /// Runs a command. `version` is the protocol version, 2 or 3, in which the script wants the reply.
    fn call(&mut self, words: &Words, version: u8) -> Value;

    /// Logs a line for the script. Levels range from 0 (debug) to 3 (warning).
    fn log(&mut self, _level: u8, _text: &str) {}
}

/// The reason a script failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ScriptError {
    /// The script is invalid. The text includes the line number.
    #[error("{0}")]
    Invalid(String),
    /// The script raised an error. Holds the reply for the client, including its error code.
    #[error("{}", String::from_utf8_lossy(.0))]
    Raised(Vec<u8>),
    /// The script's result exceeds a limit, so the caller must discard its writes.
    #[error("{0}")]
    ReplyTooLarge(String),
    /// The script was stopped.
    #[error("the script was stopped: {0:?}")]
    Stopped(Stop),
    /// The script exceeded its memory limit.
    #[error("the script exceeded the script memory limit")]
    Memory,
    /// The interpreter could not be created.
    #[error("the script interpreter failed: {0}")]
    Interpreter(String),
}
