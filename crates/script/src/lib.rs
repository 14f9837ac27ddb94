//! Lua scripts as Redis runs them: version 5.1 of the language, `redis.call` and the libraries `cjson`, `cmsgpack`, `struct` and
//! `bit`.
//!
//! What must stay true:
//! - Nothing that a script does is seen by another one: each run has `KEYS` and `ARGV` of its own, and no global or library can be changed.
//! - A script can be stopped at any time, whatever errors it catches.
//! - It takes no more memory than it may.
//!
//! It knows no tables and no protocol: the program that runs a script answers its calls.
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

/// Who answers the calls of a script.
pub trait Calls {
    /// Runs a command. `version`: that of the protocol whose replies the script wants, 2 or 3.
    fn call(&mut self, words: &Words, version: u8) -> Value;

    /// The script wants a line in the log; levels go from 0, for debugging, to 3, a warning.
    fn log(&mut self, _level: u8, _text: &str) {}
}

/// Why a script gave no answer.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ScriptError {
    /// It is not valid; the text names the line.
    #[error("{0}")]
    Invalid(String),
    /// It raised an error: the reply for the client, with its code word.
    #[error("{}", String::from_utf8_lossy(.0))]
    Raised(Vec<u8>),
    /// It was stopped.
    #[error("the script was stopped: {0:?}")]
    Stopped(Stop),
    /// It needed more memory than it may have.
    #[error("the script needs more memory than scripts may have")]
    Memory,
    /// The interpreter could not be made.
    #[error("the interpreter of scripts failed: {0}")]
    Interpreter(String),
}
