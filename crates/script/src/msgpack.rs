//! The `cmsgpack` library: MessagePack, with strings as bytes.

use mlua::{Lua, Table};

use crate::library::{Buffered, Call, Library, Parent, Place, Results, Token};
use crate::native::{MAX_ENCODED_BYTES, MOST_RESULTS};
use crate::number::whole;
use crate::signals::StopCheck;
use crate::stack::{Context, Item, TableRef, library_function};

/// Maximum nesting depth when packing. Deeper tables become nil, as in Redis.
const MAX_DEPTH: usize = 16;
/// Maximum nesting depth when unpacking. Deeper input is an error.
const MAX_DECODE_DEPTH: usize = 200;

pub(crate) fn add(lua: &Lua, native: &Table, context: &Context) -> mlua::Result<()> {
    native.set("msgpack_pack", library_function::<Pack>(lua, context)?)?;
    native.set("msgpack_unpack", library_function::<Unpack>(lua, context)?)?;
    native.set("msgpack_unpack_one", library_function::<UnpackOne>(lua, context)?)?;
    native.set("msgpack_unpack_limit", library_function::<UnpackLimit>(lua, context)?)
}

/// `cmsgpack.pack`: packs all arguments in sequence.
struct Pack;

impl Library for Pack {
    type Results<'c> = Buffered;

    fn call(call: Call<'_>, out: &mut Vec<u8>) -> Result<Buffered, String> {
        call.arguments.iter().try_for_each(|argument| put(argument, 0, out, call.stop)).map(|()| Buffered)
    }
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

fn put(value: Item<'_>, depth: usize, out: &mut Vec<u8>, stop: &StopCheck<'_>) -> Result<(), String> {
    match value {
        Item::Text(text) => {
            put_length(text.len(), (32, 0xA0), &[(0xD9, 1), (0xDA, 2), (0xDB, 4)], out);
            out.extend_from_slice(text);
        }
        Item::Bool(is_true) => out.push(if is_true { 0xC3 } else { 0xC2 }),
        Item::Number(number) if number == 0.0 || whole(number).is_some() => put_integer(number as i64, out),
        Item::Number(number) => {
            let short = number as f32;
            if f64::from(short) == number {
                out.push(0xCA);
                out.extend_from_slice(&short.to_be_bytes());
            } else {
                out.push(0xCB);
                out.extend_from_slice(&number.to_be_bytes());
            }
        }
        Item::Table(table) if depth < MAX_DEPTH => put_table(table, depth + 1, out, stop)?,
        _ => out.push(0xC0),
    }
    if out.len() > MAX_ENCODED_BYTES {
        return Err("the packed string is too long".to_owned());
    }
    Ok(stop.count_value()?)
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
    table: TableRef<'_>,
    depth: usize,
    out: &mut Vec<u8>,
    stop: &StopCheck<'_>,
) -> Result<(), String> {
    let (mut len, mut highest, mut is_list) = (0_usize, 0, true);
    table.for_each(|key, _| {
        len += 1;
        match key {
            Item::Number(key) if let Some(place @ 1..) = whole(key) => highest = highest.max(place),
            _ => is_list = false,
        }
        Ok(stop.count_value()?)
    })?;
    // If `len` distinct indexes are all at most `len`, there are no gaps.
    if is_list && highest <= len as i64 {
        put_length(len, (16, 0x90), &[(0xDC, 2), (0xDD, 4)], out);
        return (1..=len).try_for_each(|place| table.element(place, |value| put(value, depth, out, stop)));
    }
    put_length(len, (16, 0x80), &[(0xDE, 2), (0xDF, 4)], out);
    table.for_each(|key, value| {
        put(key, depth, out, stop)?;
        put(value, depth, out, stop)
    })
}

/// `cmsgpack.unpack`: unpacks all values in a string.
struct Unpack;

impl Library for Unpack {
    type Results<'c> = Reader<'c>;

    fn call<'c>(call: Call<'c>, _: &mut Vec<u8>) -> Result<Reader<'c>, String> {
        Ok(Reader { stop: call.stop, text: call.into_text()?, at: 0, limit: None })
    }
}

/// `cmsgpack.unpack_one`: unpacks the value at an offset. Returns the next offset (-1 at the end) and the value.
struct UnpackOne;

impl Library for UnpackOne {
    type Results<'c> = Reader<'c>;

    fn call<'c>(call: Call<'c>, _: &mut Vec<u8>) -> Result<Reader<'c>, String> {
        unpack_up_to(call, 1, 1)
    }
}

/// `cmsgpack.unpack_limit`: unpacks up to a given number of values, starting at an offset. Returns the next
/// offset (-1 at the end) and the values.
struct UnpackLimit;

impl Library for UnpackLimit {
    type Results<'c> = Reader<'c>;

    fn call<'c>(call: Call<'c>, _: &mut Vec<u8>) -> Result<Reader<'c>, String> {
        let limit = call.number(1)?.clamp(0.0, MOST_RESULTS as f64) as usize;
        unpack_up_to(call, limit, 2)
    }
}

/// `offset_index` is the index of the optional argument that holds the offset.
fn unpack_up_to(call: Call<'_>, limit: usize, offset_index: usize) -> Result<Reader<'_>, String> {
    let offset = call.arguments.get(offset_index).map_or(Ok(0.0), |_| call.number(offset_index));
    let (stop, text, offset) = (call.stop, call.into_text()?, offset?);
    if !(0.0..=text.len() as f64).contains(&offset) {
        return Err(format!(
            "Start offset {offset} is outside of the input, which has {} bytes.",
            text.len()
        ));
    }
    Ok(Reader { text, at: offset as usize, limit: Some(limit), stop })
}

#[derive(Clone, Copy)]
struct Reader<'t> {
    text: &'t [u8],
    at: usize,
    /// The number of values to unpack; `None` for all. With a limit, the first result is the next offset.
    limit: Option<usize>,
    stop: &'t StopCheck<'t>,
}

impl Results for Reader<'_> {
    #[inline]
    fn next<'t>(&'t mut self, place: Place, _: &'t mut Vec<u8>) -> Result<Token<'t>, String> {
        match place.parent {
            Parent::Results if self.at == self.text.len() || self.limit == Some(place.index) => {
                Ok(Token::End)
            }
            Parent::Results if place.index >= MOST_RESULTS => Err("too many results to unpack".to_owned()),
            Parent::List(len) if place.index == len => Ok(Token::End),
            Parent::Map(len) if place.index / 2 == len => Ok(Token::End),
            _ => self.value(place.depth),
        }
    }

    fn leading_number(&self) -> Option<f64> {
        self.limit.map(|_| if self.at < self.text.len() { self.at as f64 } else { -1.0 })
    }
}

impl<'t> Reader<'t> {
    fn take(&mut self, len: usize) -> Result<&'t [u8], String> {
        let taken = self.text[self.at..].get(..len).ok_or("Missing bytes in input.")?;
        self.at += len;
        Ok(taken)
    }

    /// Reads an unsigned integer of `len` bytes.
    fn integer(&mut self, len: usize) -> Result<u64, String> {
        Ok(self.take(len)?.iter().fold(0, |number, byte| number << 8 | u64::from(*byte)))
    }

    fn length(&mut self, len: usize) -> Result<usize, String> {
        usize::try_from(self.integer(len)?).map_err(|cause| cause.to_string())
    }

    fn value(&mut self, depth: usize) -> Result<Token<'t>, String> {
        self.stop.count_value()?;
        if depth > MAX_DECODE_DEPTH {
            return Err("The input is nested too deeply.".to_owned());
        }
        let tag = self.take(1)?.first().copied().unwrap_or_default();
        Ok(match tag {
            0..0x80 => Token::Number(f64::from(tag)),
            0xE0.. => Token::Number(f64::from(tag as i8)),
            0x80..0x90 => Token::Map(usize::from(tag & 15)),
            0x90..0xA0 => Token::List(usize::from(tag & 15)),
            0xA0..0xC0 => Token::Text(self.take(usize::from(tag & 31))?),
            0xC0 => Token::Nil,
            0xC2 | 0xC3 => Token::Bool(tag == 0xC3),
            0xC4..=0xC6 => {
                let len = self.length(1 << (tag - 0xC4))?;
                Token::Text(self.take(len)?)
            }
            0xCA => Token::Number(f32::from_bits(self.integer(4)? as u32).into()),
            0xCB => Token::Number(f64::from_bits(self.integer(8)?)),
            0xCC..=0xCF => Token::Number(self.integer(1 << (tag - 0xCC))? as f64),
            0xD0 => Token::Number(f64::from(self.integer(1)? as i8)),
            0xD1 => Token::Number(f64::from(self.integer(2)? as i16)),
            0xD2 => Token::Number(f64::from(self.integer(4)? as i32)),
            0xD3 => Token::Number(self.integer(8)? as i64 as f64),
            0xD9..=0xDB => {
                let len = self.length(1 << (tag - 0xD9))?;
                Token::Text(self.take(len)?)
            }
            0xDC | 0xDD => Token::List(self.length(2 << (tag - 0xDC))?),
            0xDE | 0xDF => Token::Map(self.length(2 << (tag - 0xDE))?),
            _ => return Err("Bad data format in input.".to_owned()),
        })
    }
}
