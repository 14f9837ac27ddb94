//! The interface of the library functions that work directly on Lua's stack.
//!
//! A function reads its arguments in place, and returns a source of tokens. [`stack`](crate::stack) turns the
//! tokens into Lua values, so a Lua error never interrupts the function's own code.

use crate::json;
use crate::native::{expected, number_argument, parse_number};
use crate::signals::StopCheck;
use crate::stack::{Arguments, Item};

/// A library function.
pub(crate) trait Library {
    type Results<'c>: Results;

    /// Starts the call. `buffer` is empty, and is later passed to [`Results::next`].
    fn call<'c>(call: Call<'c>, buffer: &mut Vec<u8>) -> Result<Self::Results<'c>, String>;
}

/// One call of a library function.
pub(crate) struct Call<'c> {
    pub(crate) arguments: Arguments<'c>,
    pub(crate) json: &'c json::Settings,
    pub(crate) stop: &'c StopCheck<'c>,
    /// Holds a number that was passed in place of a string.
    pub(crate) digits: &'c mut String,
}

impl<'c> Call<'c> {
    /// Converts an argument that is a number or a numeric string.
    pub(crate) fn number(&self, index: usize) -> Result<f64, String> {
        match self.arguments.get(index) {
            Some(Item::Number(number)) => Ok(number),
            Some(Item::Text(text)) => parse_number(text),
            other => Err(expected("number", other.map(type_name))),
        }
    }

    /// The bytes of the first argument, which is a string or a number.
    pub(crate) fn into_text(self) -> Result<&'c [u8], String> {
        match self.arguments.get(0) {
            Some(Item::Text(text)) => Ok(text),
            Some(Item::Number(number)) => {
                *self.digits = number_argument(number);
                Ok(self.digits.as_bytes())
            }
            other => Err(expected("string", other.map(type_name))),
        }
    }
}

/// The name of a value's type in error messages.
pub(crate) fn type_name(value: Item<'_>) -> &'static str {
    match value {
        Item::Nil => "nil",
        Item::Null => "lightuserdata",
        Item::Bool(_) => "boolean",
        Item::Number(_) => "number",
        Item::Text(_) => "string",
        Item::Table(_) => "table",
        Item::Other(name) => name,
    }
}

/// The results of a call, as tokens in depth-first order. The type is `Copy` because a Lua error discards it
/// without running a destructor. It must limit the depth, because each level uses the thread's stack.
pub(crate) trait Results: Copy {
    /// The token at the next place.
    fn next<'t>(&'t mut self, place: Place, buffer: &'t mut Vec<u8>) -> Result<Token<'t>, String>;

    /// A first result that is known only after the last token.
    fn leading_number(&self) -> Option<f64> {
        None
    }
}

/// A single result: the string that the call wrote to its buffer.
#[derive(Clone, Copy)]
pub(crate) struct Buffered;

impl Results for Buffered {
    fn next<'t>(&'t mut self, place: Place, buffer: &'t mut Vec<u8>) -> Result<Token<'t>, String> {
        Ok(if place.index == 0 { Token::Text(buffer) } else { Token::End })
    }
}

/// A value to create, or the start or end of a table.
#[derive(Clone, Copy)]
pub(crate) enum Token<'t> {
    Nil,
    /// `cjson.null`.
    Null,
    Bool(bool),
    Number(f64),
    Text(&'t [u8]),
    /// Starts a table whose elements follow. The length is only passed back in [`Parent::List`].
    List(usize),
    /// Starts a table whose keys and values follow in turn. The length is only passed back in [`Parent::Map`].
    Map(usize),
    /// Ends a table, or the results.
    End,
}

impl Token<'_> {
    /// The table that this token starts.
    pub(crate) fn as_parent(self) -> Option<Parent> {
        match self {
            Self::List(len) => Some(Parent::List(len)),
            Self::Map(len) => Some(Parent::Map(len)),
            _ => None,
        }
    }

    /// The reason the value cannot be a key, if any.
    pub(crate) fn error_as_key(self) -> Option<&'static str> {
        match self {
            Self::Nil => Some("table index is nil"),
            Self::Number(number) if number.is_nan() => Some("table index is NaN"),
            _ => None,
        }
    }
}

/// The position of a token.
#[derive(Clone, Copy)]
pub(crate) struct Place {
    pub(crate) parent: Parent,
    /// The number of earlier values in the parent. Keys count as values.
    pub(crate) index: usize,
    /// The number of enclosing tables.
    pub(crate) depth: usize,
}

/// The container of a token.
#[derive(Clone, Copy)]
pub(crate) enum Parent {
    Results,
    List(usize),
    Map(usize),
}
