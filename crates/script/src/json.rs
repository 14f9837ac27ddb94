//! The `cjson` library. Strings are treated as bytes, regardless of their encoding.

use std::sync::Arc;

use mlua::{Lua, Table, UserData, UserDataRefMut, Value, Variadic};

use crate::native::{MAX_ENCODED_BYTES, number, stoppable, string, text};
use crate::number_text;
use crate::running::Shared;
use crate::signals::{Signals, StopCheck};

/// Options that scripts can set. They last for one run.
#[derive(Clone, Copy)]
pub(crate) struct Options {
    max_depth: usize,
    max_decode_depth: usize,
    digits: usize,
    invalid_numbers: InvalidNumbers,
    /// Whether sparse arrays are encoded as objects instead of causing an error.
    converts_sparse: bool,
    /// The `(ratio, safe_length)` that defines a sparse array. An array is sparse if its highest index
    /// exceeds both `ratio` times its element count and `safe_length`. A ratio of 0 disables the check.
    sparse: (usize, usize),
}

/// How NaN and the infinities, which JSON lacks, are encoded.
#[derive(Clone, Copy)]
enum InvalidNumbers {
    Rejected,
    AsText,
    AsNull,
}

impl InvalidNumbers {
    /// Applies the argument of `encode_invalid_numbers`, if any, and returns the setting.
    fn configure(&mut self, lua: &Lua, value: Option<&Value>) -> Result<Value, String> {
        *self = match value {
            None | Some(Value::Nil) => *self,
            Some(Value::Boolean(false)) => Self::Rejected,
            Some(Value::Boolean(true)) => Self::AsText,
            word => match text(word)?.as_slice() {
                b"off" => Self::Rejected,
                b"on" => Self::AsText,
                b"null" => Self::AsNull,
                other => {
                    let cause = format!("invalid option '{}'", String::from_utf8_lossy(other));
                    return Err(format!("bad argument #1 to 'encode_invalid_numbers' ({cause})"));
                }
            },
        };
        match self {
            Self::Rejected => Ok(Value::Boolean(false)),
            Self::AsText => Ok(Value::Boolean(true)),
            Self::AsNull => string(lua, b"null").map(Value::String),
        }
    }
}

impl Default for Options {
    fn default() -> Self {
        Self {
            max_depth: 1_000,
            max_decode_depth: 1_000,
            digits: 14,
            invalid_numbers: InvalidNumbers::Rejected,
            converts_sparse: false,
            sparse: (2, 10),
        }
    }
}

/// The hard limit on nesting, because each level uses stack space.
const MAX_DEPTH: usize = 1_000;

impl UserData for Options {}

/// The options of an instance created by `cjson.new`; `None` for `cjson` itself.
type Instance = Option<UserDataRefMut<Options>>;

pub(crate) fn add(lua: &Lua, native: &Table, running: &Shared, signals: &Arc<Signals>) -> mlua::Result<()> {
    native.set("json_options", lua.create_function(|_, ()| Ok(Options::default()))?)?;
    let own = running.clone();
    let encode = stoppable(lua, signals, move |lua, (instance, value): (Instance, Value), stop| {
        let options = instance.map_or_else(|| own.lock().json, |options| *options);
        let mut out = Vec::new();
        encode(&value, &options, 1, &mut out, stop)?;
        string(lua, &out)
    })?;
    native.set("json_encode", encode)?;
    let own = running.clone();
    let decode = stoppable(lua, signals, move |lua, (instance, value): (Instance, Option<Value>), stop| {
        let max_depth = instance.map_or_else(|| own.lock().json, |options| *options).max_decode_depth;
        Reader { lua, text: &text(value.as_ref())?, at: 0, max_depth, stop }.read()
    })?;
    native.set("json_decode", decode)?;
    let own = running.clone();
    let option = stoppable(lua, signals, move |lua, arguments: (Instance, String, Variadic<Value>), _| {
        let (mut instance, name, values) = arguments;
        let mut running = own.lock();
        let options = instance.as_deref_mut().unwrap_or(&mut running.json);
        if name == "encode_invalid_numbers" {
            return options.invalid_numbers.configure(lua, values.first()).map(Some);
        }
        set(options, &name, &values)?;
        Ok(values.first().cloned())
    })?;
    native.set("json_option", option)
}

fn set(options: &mut Options, name: &str, values: &[Value]) -> Result<(), String> {
    let natural = |place: usize, present: usize| match values.get(place) {
        None | Some(Value::Nil) => Ok(present),
        value => number(value).map(|number| number.clamp(0.0, 1e9) as usize),
    };
    let depth = |present| natural(0, present).map(|depth| depth.clamp(1, MAX_DEPTH));
    match name {
        "encode_max_depth" => depth(options.max_depth).map(|depth| options.max_depth = depth),
        "decode_max_depth" => depth(options.max_decode_depth).map(|depth| options.max_decode_depth = depth),
        "encode_number_precision" => {
            natural(0, options.digits).map(|digits| options.digits = digits.clamp(1, 17))
        }
        "encode_sparse_array" => {
            if let Some(Value::Boolean(converts)) = values.first() {
                options.converts_sparse = *converts;
            }
            let ratio = natural(1, options.sparse.0);
            ratio
                .and_then(|ratio| Ok((ratio, natural(2, options.sparse.1)?)))
                .map(|sparse| options.sparse = sparse)
        }
        // Other options are ignored: NaN and infinity are never decoded, and there is no reusable buffer.
        _ => Ok(()),
    }
}

fn encode(
    value: &Value,
    options: &Options,
    depth: usize,
    out: &mut Vec<u8>,
    stop: &StopCheck<'_>,
) -> Result<(), String> {
    stop.count_value()?;
    if out.len() > MAX_ENCODED_BYTES {
        return Err("Cannot serialise, the output is too long".to_owned());
    }
    match value {
        Value::String(text) => encode_text(&text.as_bytes(), out),
        Value::Integer(number) => encode_number(*number as f64, options, out)?,
        Value::Number(number) => encode_number(*number, options, out)?,
        Value::Boolean(is_true) => out.extend_from_slice(if *is_true { b"true" } else { b"false" }),
        Value::Nil => out.extend_from_slice(b"null"),
        Value::LightUserData(pointer) if pointer.0.is_null() => out.extend_from_slice(b"null"),
        Value::Table(_) if depth > options.max_depth => {
            return Err(format!("Cannot serialise, excessive depth ({depth})"));
        }
        Value::Table(table) => return encode_table(table, options, depth, out, stop),
        other => return Err(format!("Cannot serialise {}: type not supported", other.type_name())),
    }
    Ok(())
}

fn encode_number(number: f64, options: &Options, out: &mut Vec<u8>) -> Result<(), String> {
    match options.invalid_numbers {
        InvalidNumbers::Rejected if !number.is_finite() => {
            return Err("Cannot serialise number: must not be NaN or Inf".to_owned());
        }
        InvalidNumbers::AsNull if !number.is_finite() => out.extend_from_slice(b"null"),
        _ => out.extend_from_slice(number_text(number, options.digits).as_bytes()),
    }
    Ok(())
}

fn encode_text(text: &[u8], out: &mut Vec<u8>) {
    out.push(b'"');
    for byte in text {
        match byte {
            b'"' | b'\\' | b'/' => out.extend_from_slice(&[b'\\', *byte]),
            8 => out.extend_from_slice(b"\\b"),
            b'\t' => out.extend_from_slice(b"\\t"),
            b'\n' => out.extend_from_slice(b"\\n"),
            12 => out.extend_from_slice(b"\\f"),
            b'\r' => out.extend_from_slice(b"\\r"),
            0..32 | 127 => out.extend_from_slice(format!("\\u{byte:04x}").as_bytes()),
            _ => out.push(*byte),
        }
    }
    out.push(b'"');
}

/// The highest index and the element count of an array-like table; `None` for other tables.
fn list_length(table: &Table) -> Option<(usize, usize)> {
    let (mut longest, mut count) = (0, 0);
    for pair in table.pairs::<Value, Value>() {
        let position = match pair.ok()?.0 {
            Value::Integer(position) => position as f64,
            Value::Number(position) => position,
            _ => return None,
        };
        if position < 1.0 || position.fract() != 0.0 {
            return None;
        }
        (longest, count) = (longest.max(position as usize), count + 1);
    }
    Some((longest, count))
}

fn encode_table(
    table: &Table,
    options: &Options,
    depth: usize,
    out: &mut Vec<u8>,
    stop: &StopCheck<'_>,
) -> Result<(), String> {
    let failed = |cause: mlua::Error| cause.to_string();
    if let Some((longest, count)) = list_length(table).filter(|(longest, _)| *longest > 0) {
        let (ratio, short) = options.sparse;
        let is_sparse = ratio > 0 && longest > count.saturating_mul(ratio) && longest > short;
        if is_sparse && !options.converts_sparse {
            return Err("Cannot serialise table: excessively sparse array".to_owned());
        }
        if !is_sparse {
            out.push(b'[');
            for place in 1..=longest {
                if place > 1 {
                    out.push(b',');
                }
                encode(&table.raw_get(place).map_err(failed)?, options, depth + 1, out, stop)?;
            }
            out.push(b']');
            return Ok(());
        }
    }
    out.push(b'{');
    for (place, pair) in table.pairs::<Value, Value>().enumerate() {
        let (key, value) = pair.map_err(failed)?;
        if place > 0 {
            out.push(b',');
        }
        match key {
            Value::String(text) => encode_text(&text.as_bytes(), out),
            Value::Integer(number) => out.extend_from_slice(format!("\"{number}\"").as_bytes()),
            Value::Number(number) => {
                out.extend_from_slice(format!("\"{}\"", number_text(number, options.digits)).as_bytes());
            }
            _ => return Err("Cannot serialise table: table key must be a number or string".to_owned()),
        }
        out.push(b':');
        encode(&value, options, depth + 1, out, stop)?;
    }
    out.push(b'}');
    Ok(())
}

struct Reader<'t> {
    lua: &'t Lua,
    text: &'t [u8],
    at: usize,
    stop: &'t StopCheck<'t>,
    max_depth: usize,
}

impl Reader<'_> {
    fn read(mut self) -> Result<Value, String> {
        let value = self.value(1)?;
        match self.peek() {
            None => Ok(value),
            Some(_) => Err(self.unexpected("the end")),
        }
    }

    /// The next byte that is not whitespace.
    fn peek(&mut self) -> Option<u8> {
        while self.text.get(self.at).is_some_and(|byte| matches!(byte, b' ' | b'\t' | b'\n' | b'\r')) {
            self.at += 1;
        }
        self.text.get(self.at).copied()
    }

    fn unexpected(&mut self, expected: &str) -> String {
        let rest =
            |reader: &Self, word: &[u8]| reader.text[reader.at.min(reader.text.len())..].starts_with(word);
        let found = match self.peek() {
            None => "T_END",
            Some(b'{') => "T_OBJ_BEGIN",
            Some(b'}') => "T_OBJ_END",
            Some(b'[') => "T_ARR_BEGIN",
            Some(b']') => "T_ARR_END",
            Some(b'"') => "T_STRING",
            Some(b':') => "T_COLON",
            Some(b',') => "T_COMMA",
            Some(b'0'..=b'9' | b'-') => "T_NUMBER",
            Some(_) if rest(self, b"true") || rest(self, b"false") => "T_BOOLEAN",
            Some(_) if rest(self, b"null") => "T_NULL",
            Some(_) => "invalid token",
        };
        format!("Expected {expected} but found {found} at character {}", self.at + 1)
    }

    fn value(&mut self, depth: usize) -> Result<Value, String> {
        self.stop.count_value()?;
        match self.peek() {
            Some(b'{' | b'[') if depth > self.max_depth => {
                Err(format!("Found too many nested data structures ({depth}) at character {}", self.at + 1))
            }
            Some(b'{') => self.object(depth),
            Some(b'[') => self.list(depth),
            Some(b'"') => self
                .string()
                .and_then(|text| self.lua_result(self.lua.create_string(text).map(Value::String))),
            Some(b'0'..=b'9' | b'-') => self.number(),
            _ => {
                for (word, value) in [
                    (&b"true"[..], Value::Boolean(true)),
                    (b"false", Value::Boolean(false)),
                    (b"null", Value::NULL),
                ] {
                    if self.text[self.at..].starts_with(word) {
                        self.at += word.len();
                        return Ok(value);
                    }
                }
                Err(self.unexpected("value"))
            }
        }
    }

    fn lua_result<T>(&self, lua_result: mlua::Result<T>) -> Result<T, String> {
        lua_result.map_err(|cause| cause.to_string())
    }

    fn number(&mut self) -> Result<Value, String> {
        let rest = &self.text[self.at..];
        let is_part = |byte: &u8| matches!(byte, b'0'..=b'9' | b'-' | b'+' | b'.' | b'e' | b'E');
        let len = rest.iter().position(|byte| !is_part(byte)).unwrap_or(rest.len());
        let number = std::str::from_utf8(&rest[..len]).ok().and_then(|text| text.parse().ok());
        let Some(number) = number else {
            return Err(format!("Expected value but found invalid number at character {}", self.at + 1));
        };
        self.at += len;
        Ok(Value::Number(number))
    }

    fn list(&mut self, depth: usize) -> Result<Value, String> {
        let table = self.lua_result(self.lua.create_table())?;
        self.at += 1;
        if self.peek() == Some(b']') {
            self.at += 1;
            return Ok(Value::Table(table));
        }
        for place in 1.. {
            let value = self.value(depth + 1)?;
            self.lua_result(table.raw_set(place, value))?;
            match self.peek() {
                Some(b',') => self.at += 1,
                Some(b']') => break,
                _ => return Err(self.unexpected("comma or array end")),
            }
        }
        self.at += 1;
        Ok(Value::Table(table))
    }

    fn object(&mut self, depth: usize) -> Result<Value, String> {
        let table = self.lua_result(self.lua.create_table())?;
        self.at += 1;
        if self.peek() == Some(b'}') {
            self.at += 1;
            return Ok(Value::Table(table));
        }
        loop {
            if self.peek() != Some(b'"') {
                return Err(self.unexpected("object key string"));
            }
            let key = self.string()?;
            if self.peek() != Some(b':') {
                return Err(self.unexpected("colon"));
            }
            self.at += 1;
            let value = self.value(depth + 1)?;
            let key = self.lua_result(self.lua.create_string(key))?;
            self.lua_result(table.raw_set(key, value))?;
            match self.peek() {
                Some(b',') => self.at += 1,
                Some(b'}') => break,
                _ => return Err(self.unexpected("comma or object end")),
            }
        }
        self.at += 1;
        Ok(Value::Table(table))
    }

    fn string(&mut self) -> Result<Vec<u8>, String> {
        let begun = self.at;
        self.at += 1;
        let mut text = Vec::new();
        loop {
            let Some(byte) = self.text.get(self.at).copied() else {
                return Err(format!(
                    "Expected value but found unexpected end of string at character {}",
                    begun + 1
                ));
            };
            self.at += 1;
            match byte {
                b'"' => return Ok(text),
                b'\\' => self.escaped(&mut text)?,
                _ => text.push(byte),
            }
        }
    }

    fn escaped(&mut self, text: &mut Vec<u8>) -> Result<(), String> {
        let invalid = |at: usize| format!("Expected value but found invalid escape code at character {at}");
        let byte = self.text.get(self.at).copied().ok_or_else(|| invalid(self.at))?;
        self.at += 1;
        text.push(match byte {
            b'"' | b'\\' | b'/' => byte,
            b'b' => 8,
            b'f' => 12,
            b'n' => b'\n',
            b'r' => b'\r',
            b't' => b'\t',
            b'u' => {
                let first = self.unit().ok_or_else(|| invalid(self.at))?;
                let character = match first {
                    0xD800..0xDC00 if self.text.get(self.at..self.at + 2) == Some(b"\\u") => {
                        self.at += 2;
                        let second = self.unit().filter(|unit| (0xDC00..0xE000).contains(unit));
                        let second = second.ok_or_else(|| invalid(self.at))?;
                        char::from_u32(0x10000 + ((first - 0xD800) << 10) + (second - 0xDC00))
                    }
                    _ => char::from_u32(first),
                };
                let character = character.ok_or_else(|| invalid(self.at))?;
                text.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes());
                return Ok(());
            }
            _ => return Err(invalid(self.at)),
        });
        Ok(())
    }

    /// Reads the four hexadecimal digits of a `\u` escape as a UTF-16 code unit.
    fn unit(&mut self) -> Option<u32> {
        let digits = self.text.get(self.at..self.at + 4)?;
        let unit = u32::from_str_radix(std::str::from_utf8(digits).ok()?, 16).ok()?;
        self.at += 4;
        Some(unit)
    }
}
