//! The `cmsgpack` library: MessagePack, with strings as bytes.

use mlua::{Lua, Table, Value};

use crate::native::{MAX_ENCODED_BYTES, MOST_RESULTS, number, text};
use crate::signals::StopCheck;

/// Maximum nesting depth when packing. Deeper tables become nil, as in Redis.
const MAX_DEPTH: usize = 16;
/// Maximum nesting depth when unpacking. Deeper input is an error.
const MAX_DECODE_DEPTH: usize = 200;

/// Packs all arguments in sequence.
pub(crate) fn pack(arguments: &[Value], stop: &StopCheck<'_>) -> Result<Vec<u8>, String> {
    let mut out = Vec::new();
    arguments.iter().try_for_each(|argument| put(argument, 0, &mut out, stop))?;
    Ok(out)
}

/// Appends a length: inside the tag byte if it fits, otherwise after a tag that gives its width.
fn put_length(len: usize, (short, base): (usize, u8), wide: &[(u8, u32)], out: &mut Vec<u8>) {
    if len < short {
        out.push(base | len as u8);
        return;
    }
    for (tag, bytes) in wide {
        if len < 1_usize << (8 * bytes) {
            out.push(*tag);
            out.extend_from_slice(&(len as u32).to_be_bytes()[4 - *bytes as usize..]);
            return;
        }
    }
}

fn put(value: &Value, depth: usize, out: &mut Vec<u8>, stop: &StopCheck<'_>) -> Result<(), &'static str> {
    match value {
        Value::String(text) => {
            let bytes = text.as_bytes();
            put_length(bytes.len(), (32, 0xA0), &[(0xD9, 1), (0xDA, 2), (0xDB, 4)], out);
            out.extend_from_slice(&bytes);
        }
        Value::Boolean(is_true) => out.push(if *is_true { 0xC3 } else { 0xC2 }),
        Value::Integer(number) => put_integer(*number, out),
        Value::Number(number) if number.fract() == 0.0 && number.abs() < 9e18 => {
            put_integer(*number as i64, out)
        }
        Value::Number(number) => {
            let short = *number as f32;
            if f64::from(short) == *number {
                out.push(0xCA);
                out.extend_from_slice(&short.to_be_bytes());
            } else {
                out.push(0xCB);
                out.extend_from_slice(&number.to_be_bytes());
            }
        }
        Value::Table(table) if depth < MAX_DEPTH => put_table(table, depth + 1, out, stop)?,
        _ => out.push(0xC0),
    }
    if out.len() > MAX_ENCODED_BYTES {
        return Err("the packed string is too long");
    }
    stop.count_value()
}

fn put_integer(number: i64, out: &mut Vec<u8>) {
    let bytes = number.to_be_bytes();
    let (tag, len) = match number {
        -32..128 => return out.push(number as u8),
        128..256 => (0xCC, 1),
        256..0x1_0000 => (0xCD, 2),
        0x1_0000..0x1_0000_0000 => (0xCE, 4),
        0x1_0000_0000.. => (0xCF, 8),
        -128..-32 => (0xD0, 1),
        -0x8000..-128 => (0xD1, 2),
        -0x8000_0000..-0x8000 => (0xD2, 4),
        _ => (0xD3, 8),
    };
    out.push(tag);
    out.extend_from_slice(&bytes[8 - len..]);
}

fn put_table(
    table: &Table,
    depth: usize,
    out: &mut Vec<u8>,
    stop: &StopCheck<'_>,
) -> Result<(), &'static str> {
    // Iterate instead of collecting, because the interpreter allows only a few value references at a time.
    let (mut len, mut highest, mut is_list) = (0_usize, 0.0_f64, true);
    for (key, _) in table.pairs::<Value, Value>().flatten() {
        stop.count_value()?;
        len += 1;
        match key {
            Value::Integer(place) if place >= 1 => highest = highest.max(place as f64),
            Value::Number(place) if place >= 1.0 && place.fract() == 0.0 => highest = highest.max(place),
            _ => is_list = false,
        }
    }
    // If `len` distinct indexes are all at most `len`, there are no gaps.
    if is_list && highest <= len as f64 {
        put_length(len, (16, 0x90), &[(0xDC, 2), (0xDD, 4)], out);
        for place in 1..=len {
            put(&table.raw_get(place).unwrap_or(Value::Nil), depth, out, stop)?;
        }
        return Ok(());
    }
    put_length(len, (16, 0x80), &[(0xDE, 2), (0xDF, 4)], out);
    for (key, value) in table.pairs::<Value, Value>().flatten() {
        put(&key, depth, out, stop)?;
        put(&value, depth, out, stop)?;
    }
    Ok(())
}

/// Unpacks all values in a string.
pub(crate) fn unpack(lua: &Lua, arguments: &[Value], stop: &StopCheck<'_>) -> Result<Vec<Value>, String> {
    let text = text(arguments.first())?;
    let mut reader = Reader { lua, text: &text, at: 0, stop };
    let mut values = Vec::new();
    while reader.at < text.len() {
        if values.len() >= MOST_RESULTS {
            return Err("too many results to unpack".to_owned());
        }
        values.push(reader.value(0)?);
    }
    Ok(values)
}

/// `cmsgpack.unpack_one`: unpacks the value at an offset. Returns the next offset (-1 at the end) and the value.
pub(crate) fn unpack_one(lua: &Lua, arguments: &[Value], stop: &StopCheck<'_>) -> Result<Vec<Value>, String> {
    unpack_up_to(lua, arguments.first(), 1, arguments.get(1), stop)
}

/// `cmsgpack.unpack_limit`: unpacks up to a given number of values, starting at an offset. Returns the next
/// offset (-1 at the end) and the values.
pub(crate) fn unpack_limit(
    lua: &Lua,
    arguments: &[Value],
    stop: &StopCheck<'_>,
) -> Result<Vec<Value>, String> {
    let limit = number(arguments.get(1))?.clamp(0.0, MOST_RESULTS as f64) as usize;
    unpack_up_to(lua, arguments.first(), limit, arguments.get(2), stop)
}

fn unpack_up_to(
    lua: &Lua,
    of: Option<&Value>,
    limit: usize,
    offset: Option<&Value>,
    stop: &StopCheck<'_>,
) -> Result<Vec<Value>, String> {
    let text = text(of)?;
    let offset = if offset.is_some() { number(offset)? } else { 0.0 };
    if !(0.0..=text.len() as f64).contains(&offset) {
        return Err(format!(
            "Start offset {offset} is outside of the input, which has {} bytes.",
            text.len()
        ));
    }
    let mut reader = Reader { lua, text: &text, at: offset as usize, stop };
    let mut values = vec![Value::Nil];
    while reader.at < text.len() && values.len() <= limit {
        values.push(reader.value(0)?);
    }
    values[0] = Value::Number(if reader.at < text.len() { reader.at as f64 } else { -1.0 });
    Ok(values)
}

struct Reader<'t> {
    lua: &'t Lua,
    text: &'t [u8],
    at: usize,
    stop: &'t StopCheck<'t>,
}

impl Reader<'_> {
    fn take(&mut self, len: usize) -> Result<&[u8], String> {
        let taken = self.at.checked_add(len).and_then(|end| self.text.get(self.at..end));
        self.at += len.min(self.text.len());
        taken.ok_or_else(|| "Missing bytes in input.".to_owned())
    }

    /// Reads an unsigned integer of `len` bytes.
    fn integer(&mut self, len: usize) -> Result<u64, String> {
        Ok(self.take(len)?.iter().fold(0, |number, byte| number << 8 | u64::from(*byte)))
    }

    fn length(&mut self, len: usize) -> Result<usize, String> {
        usize::try_from(self.integer(len)?).map_err(|cause| cause.to_string())
    }

    fn value(&mut self, depth: usize) -> Result<Value, String> {
        self.stop.count_value()?;
        if depth > MAX_DECODE_DEPTH {
            return Err("The input is nested too deeply.".to_owned());
        }
        let tag = self.take(1)?.first().copied().unwrap_or_default();
        Ok(match tag {
            0..0x80 => Value::Number(f64::from(tag)),
            0xE0.. => Value::Number(f64::from(tag as i8)),
            0x80..0x90 => self.map(usize::from(tag & 15), depth)?,
            0x90..0xA0 => self.list(usize::from(tag & 15), depth)?,
            0xA0..0xC0 => self.string(usize::from(tag & 31))?,
            0xC0 => Value::Nil,
            0xC2 | 0xC3 => Value::Boolean(tag == 0xC3),
            0xC4..=0xC6 => {
                let len = self.length(1 << (tag - 0xC4))?;
                self.string(len)?
            }
            0xCA => Value::Number(f32::from_bits(self.integer(4)? as u32).into()),
            0xCB => Value::Number(f64::from_bits(self.integer(8)?)),
            0xCC..=0xCF => Value::Number(self.integer(1 << (tag - 0xCC))? as f64),
            0xD0 => Value::Number(f64::from(self.integer(1)? as i8)),
            0xD1 => Value::Number(f64::from(self.integer(2)? as i16)),
            0xD2 => Value::Number(f64::from(self.integer(4)? as i32)),
            0xD3 => Value::Number(self.integer(8)? as i64 as f64),
            0xD9..=0xDB => {
                let len = self.length(1 << (tag - 0xD9))?;
                self.string(len)?
            }
            0xDC | 0xDD => {
                let len = self.length(2 << (tag - 0xDC))?;
                self.list(len, depth)?
            }
            0xDE | 0xDF => {
                let len = self.length(2 << (tag - 0xDE))?;
                self.map(len, depth)?
            }
            _ => return Err("Bad data format in input.".to_owned()),
        })
    }

    fn string(&mut self, len: usize) -> Result<Value, String> {
        let lua = self.lua;
        lua.create_string(self.take(len)?).map(Value::String).map_err(|cause| cause.to_string())
    }

    fn list(&mut self, len: usize, depth: usize) -> Result<Value, String> {
        let table = self.lua.create_table().map_err(|cause| cause.to_string())?;
        for place in 1..=len {
            let value = self.value(depth + 1)?;
            table.raw_set(place, value).map_err(|cause| cause.to_string())?;
        }
        Ok(Value::Table(table))
    }

    fn map(&mut self, len: usize, depth: usize) -> Result<Value, String> {
        let table = self.lua.create_table().map_err(|cause| cause.to_string())?;
        for _ in 0..len {
            let (key, value) = (self.value(depth + 1)?, self.value(depth + 1)?);
            table.raw_set(key, value).map_err(|cause| cause.to_string())?;
        }
        Ok(Value::Table(table))
    }
}
