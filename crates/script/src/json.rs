//! The `cjson` library. Strings are treated as bytes, regardless of their encoding.

use mlua::{Lua, Table, UserData, UserDataRef, UserDataRefMut, Value, Variadic};

use crate::library::{Buffered, Call, Library, Parent, Place, Results, Token, type_name};
use crate::native::{MAX_ENCODED_BYTES, expected, failure, number, string, success, text};
use crate::number::{put_general, put_integer, whole};
use crate::running::Shared;
use crate::signals::StopCheck;
use crate::stack::{Context, Item, TableRef, library_function};

/// The options that `encode` and `decode` can use.
#[derive(Default)]
pub(crate) struct Settings {
    /// The options of `cjson` itself.
    library: Options,
    /// A copy of the options of the last instance that was selected.
    selected: Options,
}

impl Settings {
    /// The options for a call, whose second argument is true if it belongs to the selected instance.
    fn of<'c>(call: &Call<'c>) -> &'c Options {
        match call.arguments.get(1) {
            Some(Item::Bool(true)) => &call.json.selected,
            _ => &call.json.library,
        }
    }
}

/// Options that scripts can set. They last for one run.
#[derive(Clone, Copy)]
struct Options {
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

pub(crate) fn add(lua: &Lua, native: &Table, running: &Shared, context: &Context) -> mlua::Result<()> {
    native.set("json_encode", library_function::<Encode>(lua, context)?)?;
    native.set("json_decode", library_function::<Decode>(lua, context)?)?;
    native.set("json_options", lua.create_function(|_, ()| Ok(Options::default()))?)?;
    let own = running.clone();
    let select = lua.create_function(move |_, options: UserDataRef<Options>| {
        own.lock().json.selected = *options;
        Ok(true)
    })?;
    native.set("json_select", select)?;
    let own = running.clone();
    let option = lua.create_function(move |lua, arguments: (Instance, String, Variadic<Value>)| {
        let (mut instance, name, values) = arguments;
        let mut running = own.lock();
        let options = instance.as_deref_mut().unwrap_or(&mut running.json.library);
        let result = match name.as_str() {
            "encode_invalid_numbers" => options.invalid_numbers.configure(lua, values.first()).map(Some),
            _ => set(options, &name, &values).map(|()| values.first().cloned()),
        };
        result.map_or_else(|cause| failure(lua, &cause), |result| success(lua, result))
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

/// `cjson.encode`.
struct Encode;

impl Library for Encode {
    type Results<'c> = Buffered;

    fn call(call: Call<'_>, out: &mut Vec<u8>) -> Result<Buffered, String> {
        let mut writer = Writer { options: Settings::of(&call), out, stop: call.stop };
        writer.value(call.arguments.get(0).unwrap_or(Item::Nil), 1).map(|()| Buffered)
    }
}

struct Writer<'w> {
    options: &'w Options,
    out: &'w mut Vec<u8>,
    stop: &'w StopCheck<'w>,
}

impl Writer<'_> {
    fn value(&mut self, value: Item<'_>, depth: usize) -> Result<(), String> {
        self.stop.count_value()?;
        if self.out.len() > MAX_ENCODED_BYTES {
            return Err("Cannot serialise, the output is too long".to_owned());
        }
        match value {
            Item::Text(text) => encode_text(text, self.out),
            Item::Number(number) => self.number(number)?,
            Item::Bool(is_true) => self.out.extend_from_slice(if is_true { b"true" } else { b"false" }),
            Item::Nil | Item::Null => self.out.extend_from_slice(b"null"),
            Item::Table(_) if depth > self.options.max_depth => {
                return Err(format!("Cannot serialise, excessive depth ({depth})"));
            }
            Item::Table(table) => match self.list_length(table)? {
                0 => self.object(table, depth + 1)?,
                len => self.list(table, len, depth + 1)?,
            },
            other => return Err(format!("Cannot serialise {}: type not supported", type_name(other))),
        }
        Ok(())
    }

    fn number(&mut self, number: f64) -> Result<(), String> {
        match self.options.invalid_numbers {
            InvalidNumbers::Rejected if !number.is_finite() => {
                return Err("Cannot serialise number: must not be NaN or Inf".to_owned());
            }
            InvalidNumbers::AsNull if !number.is_finite() => self.out.extend_from_slice(b"null"),
            _ => put_general(number, self.options.digits, self.out),
        }
        Ok(())
    }

    /// The highest index of a table that is encoded as an array; 0 for other tables.
    fn list_length(&self, table: TableRef<'_>) -> Result<usize, String> {
        let (mut longest, mut count) = (0, 0_usize);
        let is_list = table.all(|key, _| match key {
            Item::Number(position) if position >= 1.0 && position.fract() == 0.0 => {
                (longest, count) = (longest.max(position as usize), count + 1);
                Ok(true)
            }
            _ => Ok(false),
        })?;
        let (ratio, short) = self.options.sparse;
        let is_sparse = ratio > 0 && longest > count.saturating_mul(ratio) && longest > short;
        if is_list && is_sparse && !self.options.converts_sparse {
            return Err("Cannot serialise table: excessively sparse array".to_owned());
        }
        Ok(if is_list && !is_sparse { longest } else { 0 })
    }

    fn list(&mut self, table: TableRef<'_>, len: usize, depth: usize) -> Result<(), String> {
        for place in 1..=len {
            self.out.push(if place == 1 { b'[' } else { b',' });
            table.element(place, |value| self.value(value, depth))?;
        }
        self.out.push(b']');
        Ok(())
    }

    fn object(&mut self, table: TableRef<'_>, depth: usize) -> Result<(), String> {
        self.out.push(b'{');
        let start = self.out.len();
        table.for_each(|key, value| {
            if self.out.len() > start {
                self.out.push(b',');
            }
            self.key(key)?;
            self.out.push(b':');
            self.value(value, depth)
        })?;
        self.out.push(b'}');
        Ok(())
    }

    fn key(&mut self, key: Item<'_>) -> Result<(), String> {
        match key {
            Item::Text(text) => encode_text(text, self.out),
            Item::Number(number) => {
                self.out.push(b'"');
                match whole(number) {
                    Some(whole) => put_integer(whole, self.out),
                    None => put_general(number, self.options.digits, self.out),
                }
                self.out.push(b'"');
            }
            _ => return Err("Cannot serialise table: table key must be a number or string".to_owned()),
        }
        Ok(())
    }
}

fn encode_text(mut text: &[u8], out: &mut Vec<u8>) {
    out.push(b'"');
    while let Some(at) = text.iter().position(|byte| matches!(byte, b'"' | b'\\' | b'/' | 0..32 | 127)) {
        out.extend_from_slice(&text[..at]);
        match text[at] {
            8 => out.extend_from_slice(b"\\b"),
            b'\t' => out.extend_from_slice(b"\\t"),
            b'\n' => out.extend_from_slice(b"\\n"),
            12 => out.extend_from_slice(b"\\f"),
            b'\r' => out.extend_from_slice(b"\\r"),
            byte @ (0..32 | 127) => out.extend_from_slice(format!("\\u{byte:04x}").as_bytes()),
            byte => out.extend_from_slice(&[b'\\', byte]),
        }
        text = &text[at + 1..];
    }
    out.extend_from_slice(text);
    out.push(b'"');
}

/// `cjson.decode`.
struct Decode;

impl Library for Decode {
    type Results<'c> = Reader<'c>;

    fn call<'c>(call: Call<'c>, _: &mut Vec<u8>) -> Result<Reader<'c>, String> {
        if let Some(Item::Nil) = call.arguments.get(0) {
            return Err(expected("string", None));
        }
        let max_depth = Settings::of(&call).max_decode_depth;
        Ok(Reader { stop: call.stop, text: call.into_text()?, at: 0, max_depth })
    }
}

#[derive(Clone, Copy)]
struct Reader<'t> {
    text: &'t [u8],
    at: usize,
    stop: &'t StopCheck<'t>,
    max_depth: usize,
}

impl Results for Reader<'_> {
    #[inline]
    fn next<'t>(&'t mut self, place: Place, buffer: &'t mut Vec<u8>) -> Result<Token<'t>, String> {
        let is_first = place.index == 0;
        match place.parent {
            Parent::Results if is_first => {}
            Parent::Results if self.peek().is_none() => return Ok(Token::End),
            Parent::Results => return Err(self.unexpected("the end")),
            Parent::List(_) if self.skip(b']') => return Ok(Token::End),
            Parent::List(_) if is_first => {}
            Parent::List(_) => self.require(b',', "comma or array end")?,
            Parent::Map(_) if place.index % 2 == 1 => self.require(b':', "colon")?,
            Parent::Map(_) if self.skip(b'}') => return Ok(Token::End),
            Parent::Map(_) => {
                if !is_first {
                    self.require(b',', "comma or object end")?;
                }
                if self.peek() != Some(b'"') {
                    return Err(self.unexpected("object key string"));
                }
            }
        }
        self.value(place.depth + 1, buffer)
    }
}

impl Reader<'_> {
    /// Consumes the next byte that is not whitespace if it is `wanted`.
    fn skip(&mut self, wanted: u8) -> bool {
        let is_next = self.peek() == Some(wanted);
        self.at += usize::from(is_next);
        is_next
    }

    fn require(&mut self, wanted: u8, expected: &str) -> Result<(), String> {
        if self.skip(wanted) { Ok(()) } else { Err(self.unexpected(expected)) }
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

    fn value<'t>(&'t mut self, depth: usize, buffer: &'t mut Vec<u8>) -> Result<Token<'t>, String> {
        self.stop.count_value()?;
        match self.peek() {
            Some(b'{' | b'[') if depth > self.max_depth => {
                Err(format!("Found too many nested data structures ({depth}) at character {}", self.at + 1))
            }
            Some(bracket @ (b'{' | b'[')) => {
                self.at += 1;
                Ok(if bracket == b'{' { Token::Map(0) } else { Token::List(0) })
            }
            Some(b'"') => self.string(buffer).map(Token::Text),
            Some(b'0'..=b'9' | b'-') => self.number().map(Token::Number),
            _ => {
                for (word, value) in [
                    (&b"true"[..], Token::Bool(true)),
                    (b"false", Token::Bool(false)),
                    (b"null", Token::Null),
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

    fn number(&mut self) -> Result<f64, String> {
        let rest = &self.text[self.at..];
        let is_part = |byte: &u8| matches!(byte, b'0'..=b'9' | b'-' | b'+' | b'.' | b'e' | b'E');
        let len = rest.iter().position(|byte| !is_part(byte)).unwrap_or(rest.len());
        let number = std::str::from_utf8(&rest[..len]).ok().and_then(|text| text.parse().ok());
        let Some(number) = number else {
            return Err(format!("Expected value but found invalid number at character {}", self.at + 1));
        };
        self.at += len;
        Ok(number)
    }

    /// Reads a string. It is copied to `buffer` only if it has escapes.
    fn string<'t>(&'t mut self, buffer: &'t mut Vec<u8>) -> Result<&'t [u8], String> {
        self.at += 1;
        let begun = self.at;
        buffer.clear();
        loop {
            let rest = &self.text[self.at..];
            let Some(len) = memchr::memchr2(b'"', b'\\', rest) else {
                return Err(format!(
                    "Expected value but found unexpected end of string at character {begun}"
                ));
            };
            self.at += len + 1;
            if rest[len] == b'"' && buffer.is_empty() {
                return Ok(&rest[..len]);
            }
            buffer.extend_from_slice(&rest[..len]);
            if rest[len] == b'"' {
                return Ok(buffer);
            }
            self.escaped(buffer)?;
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
