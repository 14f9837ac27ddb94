//! The `struct` library: packs numbers and strings in C's binary layouts.

use mlua::{Lua, Value};

use crate::native::{MAX_ENCODED_BYTES, MOST_RESULTS, number, text};
use crate::signals::StopCheck;

/// Maximum size of an integer in bytes.
const MAX_INTEGER_BYTES: usize = 8;
/// Maximum length of a format in bytes.
const MAX_FORMAT_BYTES: usize = 64 << 10;

/// One part of a format.
#[derive(Clone, Copy)]
enum Part {
    Integer {
        bytes: usize,
        is_signed: bool,
    },
    Float,
    Double,
    /// A NUL-terminated string.
    Terminated,
    /// A string of this many bytes. A length of 0 packs the whole string, and takes the length from the
    /// previous value when unpacking.
    Bytes(usize),
    Padding,
}

impl Part {
    fn len(self) -> usize {
        match self {
            Self::Integer { bytes, .. } | Self::Bytes(bytes) => bytes,
            Self::Float => 4,
            Self::Double => 8,
            Self::Terminated => 0,
            Self::Padding => 1,
        }
    }
}

/// A part with its byte order and alignment.
struct Item {
    part: Part,
    is_big_endian: bool,
    /// The alignment in bytes.
    align: usize,
}

/// The parts of a format.
fn items(format: &[u8]) -> Result<Vec<Item>, String> {
    if format.len() > MAX_FORMAT_BYTES {
        return Err("the struct format string is too long".to_owned());
    }
    let (mut is_big_endian, mut widest_align, mut at, mut items) = (false, 1, 0, Vec::new());
    while let Some(letter) = format.get(at) {
        at += 1;
        let digits = format[at..].iter().take_while(|byte| byte.is_ascii_digit()).count();
        let given: Option<usize> = std::str::from_utf8(&format[at..at + digits])
            .ok()
            .filter(|text| !text.is_empty())
            .and_then(|text| text.parse().ok());
        let takes_number = matches!(letter, b'i' | b'I' | b'c' | b'!');
        at += if takes_number { digits } else { 0 };
        let integer = |bytes, is_signed| Part::Integer { bytes, is_signed };
        let part = match letter {
            b'>' => {
                is_big_endian = true;
                continue;
            }
            b'<' => {
                is_big_endian = false;
                continue;
            }
            b'!' => {
                widest_align = given.unwrap_or(8);
                if !widest_align.is_power_of_two() || widest_align > 16 {
                    return Err("alignment is not a power of 2".to_owned());
                }
                continue;
            }
            b' ' => continue,
            b'b' | b'B' => integer(1, *letter == b'b'),
            b'h' | b'H' => integer(2, *letter == b'h'),
            b'l' | b'L' => integer(8, *letter == b'l'),
            b'T' => integer(8, false),
            b'i' | b'I' => integer(given.unwrap_or(4), *letter == b'i'),
            b'f' => Part::Float,
            b'd' | b'n' => Part::Double,
            b's' => Part::Terminated,
            b'x' => Part::Padding,
            b'c' => Part::Bytes(given.unwrap_or(1)),
            other => return Err(format!("invalid format option '{}'", other.escape_ascii())),
        };
        if let Part::Integer { bytes, .. } = part
            && !(1..=MAX_INTEGER_BYTES).contains(&bytes)
        {
            return Err(format!("integral size {bytes} is larger than limit of {MAX_INTEGER_BYTES}"));
        }
        let is_aligned = matches!(part, Part::Integer { .. } | Part::Float | Part::Double);
        let align = if is_aligned { part.len().next_power_of_two().min(widest_align) } else { 1 };
        items.push(Item { part, is_big_endian, align });
    }
    Ok(items)
}

/// Converts little-endian bytes to the requested byte order.
fn ordered(mut bytes: Vec<u8>, is_big_endian: bool) -> Vec<u8> {
    if is_big_endian {
        bytes.reverse();
    }
    bytes
}

/// Packs values according to a format.
pub(crate) fn pack(arguments: &[Value], stop: &StopCheck<'_>) -> Result<Vec<u8>, String> {
    let (mut out, mut values) = (Vec::new(), arguments.iter().skip(1));
    for item in items(&text(arguments.first())?)? {
        out.resize(out.len().next_multiple_of(item.align), 0);
        match item.part {
            Part::Padding => out.push(0),
            Part::Integer { bytes, .. } => {
                let number = number(values.next())?;
                // Convert non-negative numbers as unsigned, which allows one more bit.
                let number = if number < 0.0 { number as i64 as u64 } else { number as u64 };
                out.extend(ordered(number.to_le_bytes()[..bytes].to_vec(), item.is_big_endian));
            }
            Part::Float => {
                let number = number(values.next())? as f32;
                out.extend(ordered(number.to_le_bytes().to_vec(), item.is_big_endian));
            }
            Part::Double => {
                out.extend(ordered(number(values.next())?.to_le_bytes().to_vec(), item.is_big_endian))
            }
            Part::Terminated => {
                out.extend(text(values.next())?);
                out.push(0);
            }
            Part::Bytes(len) => {
                let text = text(values.next())?;
                if text.len() < len {
                    return Err("string too short".to_owned());
                }
                out.extend_from_slice(if len == 0 { &text } else { &text[..len] });
            }
        }
        if out.len() > MAX_ENCODED_BYTES {
            return Err("the packed string is too long".to_owned());
        }
        stop.count_value()?;
    }
    Ok(out)
}

/// Unpacks the values in a string, followed by the 1-based position after them.
pub(crate) fn unpack(lua: &Lua, arguments: &[Value], stop: &StopCheck<'_>) -> Result<Vec<Value>, String> {
    const SHORT: &str = "data string too short";
    let (format, data) = (text(arguments.first())?, text(arguments.get(1))?);
    let first = if arguments.len() > 2 { number(arguments.get(2))? } else { 1.0 };
    if !(1.0..=data.len() as f64 + 1.0).contains(&first) {
        return Err("offset must be 1 or greater, and within the data".to_owned());
    }
    let (mut at, mut values) = (first as usize - 1, Vec::new());
    for item in items(&format)? {
        if values.len() >= MOST_RESULTS {
            return Err("too many results to unpack".to_owned());
        }
        stop.count_value()?;
        at = at.next_multiple_of(item.align);
        let rest = data.get(at..).ok_or(SHORT)?;
        let len = match item.part {
            Part::Terminated => rest.iter().position(|byte| *byte == 0).ok_or("unfinished string in data")?,
            Part::Bytes(0) => {
                let Some(Value::Number(len)) = values.pop() else {
                    return Err("format 'c0' needs a previous size".to_owned());
                };
                len.clamp(0.0, 1e10) as usize
            }
            part => part.len(),
        };
        let bytes = rest.get(..len).ok_or(SHORT)?;
        at += len;
        let lowest_first = || ordered(bytes.to_vec(), item.is_big_endian);
        match item.part {
            Part::Padding => continue,
            Part::Integer { is_signed, .. } => {
                let number =
                    lowest_first().iter().rev().fold(0_u64, |number, byte| number << 8 | u64::from(*byte));
                let unused = 64 - 8 * len as u32;
                let signed = ((number << unused) as i64) >> unused;
                values.push(Value::Number(if is_signed { signed as f64 } else { number as f64 }));
            }
            Part::Float => {
                let number = f32::from_le_bytes(lowest_first().try_into().map_err(|_| SHORT)?);
                values.push(Value::Number(number.into()));
            }
            Part::Double => {
                values.push(Value::Number(f64::from_le_bytes(lowest_first().try_into().map_err(|_| SHORT)?)));
            }
            Part::Terminated | Part::Bytes(_) => {
                values.push(Value::String(lua.create_string(bytes).map_err(|cause| cause.to_string())?));
                at += usize::from(matches!(item.part, Part::Terminated));
            }
        }
    }
    values.push(Value::Number(at as f64 + 1.0));
    Ok(values)
}

/// The packed size of a format.
pub(crate) fn size(arguments: &[Value]) -> Result<usize, String> {
    let mut size: usize = 0;
    for item in items(&text(arguments.first())?)? {
        if matches!(item.part, Part::Terminated | Part::Bytes(0)) {
            return Err("variable-size format in struct.size".to_owned());
        }
        let start = size.checked_next_multiple_of(item.align);
        size = start.and_then(|start| start.checked_add(item.part.len())).ok_or("integral size overflow")?;
    }
    Ok(size)
}
