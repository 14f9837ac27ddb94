//! The values exchanged with scripts: command replies and script results.

use mlua::{LuaString, Table};

use crate::signals::{Signals, StopCheck};

/// Maximum nesting depth of a script's result.
const MAX_DEPTH: usize = 100;
/// Maximum number of elements in a result, including nested ones. A few shared tables can expand to very many
/// elements.
const MAX_ELEMENTS: usize = 1 << 22;
/// Maximum total string bytes in a result or a command. One string may occur many times.
pub(crate) const MAX_TOTAL_BYTES: usize = 512 << 20;

/// A command's reply, or a script's result.
#[derive(Clone, Debug, PartialEq)]
pub enum Value {
    /// No value.
    Nil,
    /// An integer.
    Int(i64),
    /// A string of bytes.
    Bulk(Vec<u8>),
    /// A short status.
    Status(Vec<u8>),
    /// An error message that starts with its error code, such as `ERR`.
    Error(Vec<u8>),
    /// Values in order.
    Array(Vec<Value>),
    /// A map. RESP3 only.
    Map(Vec<(Value, Value)>),
    /// A set. RESP3 only.
    Set(Vec<Value>),
    /// A floating-point number. RESP3 only.
    Double(f64),
    /// A boolean. RESP3 only.
    Bool(bool),
}

/// The size of a result so far.
struct Size<'s> {
    elements: usize,
    bytes: usize,
    stop: StopCheck<'s>,
}

impl Size<'_> {
    /// Copies a string and adds its length to the result's size.
    fn copy(&mut self, text: &LuaString) -> Result<Vec<u8>, String> {
        let text = text.as_bytes();
        self.bytes += text.len();
        if self.bytes > MAX_TOTAL_BYTES {
            return Err("the script's reply has too many bytes (limit: 512 MiB)".to_owned());
        }
        self.stop.count(text.len())?;
        Ok(text.to_vec())
    }
}

impl Value {
    /// Converts a script's return value.
    pub(crate) fn from_lua(value: &mlua::Value, version: u8, signals: &Signals) -> Result<Self, String> {
        Self::at_depth(value, version, 0, &mut Size { elements: 0, bytes: 0, stop: StopCheck::new(signals) })
    }

    fn at_depth(value: &mlua::Value, version: u8, depth: usize, size: &mut Size<'_>) -> Result<Self, String> {
        size.stop.count_value()?;
        size.elements += 1;
        if size.elements > MAX_ELEMENTS {
            return Err("the script's reply has too many elements (limit: 4194304)".to_owned());
        }
        if depth > MAX_DEPTH {
            return Err("reached lua stack limit".to_owned());
        }
        Ok(match value {
            mlua::Value::String(text) => Self::Bulk(size.copy(text)?),
            mlua::Value::Integer(number) => Self::Int(*number),
            mlua::Value::Number(number) => Self::Int(*number as i64),
            mlua::Value::Boolean(is_true) if version == 3 => Self::Bool(*is_true),
            mlua::Value::Boolean(true) => Self::Int(1),
            mlua::Value::Table(table) => return Self::of_table(table, version, depth, size),
            _ => Self::Nil,
        })
    }

    fn of_table(table: &Table, version: u8, depth: usize, size: &mut Size<'_>) -> Result<Self, String> {
        let field = |name: &str| table.raw_get::<mlua::Value>(name).unwrap_or(mlua::Value::Nil);
        if let mlua::Value::String(text) = field("err") {
            return Ok(Self::Error(size.copy(&text)?));
        }
        if let mlua::Value::String(text) = field("ok") {
            return Ok(Self::Status(size.copy(&text)?));
        }
        match field("double") {
            mlua::Value::Number(number) => return Ok(Self::Double(number)),
            mlua::Value::Integer(number) => return Ok(Self::Double(number as f64)),
            _ => {}
        }
        let mut below = |value: &mlua::Value| Self::at_depth(value, version, depth + 1, size);
        if let mlua::Value::Table(map) = field("map") {
            let pairs = map.pairs::<mlua::Value, mlua::Value>().flatten();
            return pairs
                .map(|(key, value)| Ok((below(&key)?, below(&value)?)))
                .collect::<Result<_, _>>()
                .map(Self::Map);
        }
        if let mlua::Value::Table(set) = field("set") {
            let members = set.pairs::<mlua::Value, mlua::Value>().flatten();
            return members.map(|(member, _)| below(&member)).collect::<Result<_, _>>().map(Self::Set);
        }
        let mut values = Vec::new();
        loop {
            match table.raw_get::<mlua::Value>(values.len() + 1) {
                Ok(mlua::Value::Nil) | Err(_) => return Ok(Self::Array(values)),
                Ok(value) => values.push(below(&value)?),
            }
        }
    }
}
