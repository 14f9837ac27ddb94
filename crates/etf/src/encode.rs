//! Encodes terms as `term_to_binary` does. Atoms use UTF-8, which OTP 20 and later can read.

mod extended;

use mnemon_term::{MAX_DEPTH, TermRef};
use num_bigint::{BigInt, Sign};

use crate::error::{Error, Result};
use crate::extended::{Extended, split_list};
use crate::{VERSION, tag};
use extended::write_extended;

/// Appends the version byte and a term to `out`.
///
/// A list of up to 65,535 bytes is written in Erlang's string encoding, which Erlang decodes as the same
/// list.
///
/// # Errors
/// [`Error::TooDeep`], or [`Error::TooLarge`] if one binary, list, tuple or map has 2^32 or more bytes or
/// elements. `out` is unchanged on error.
pub fn encode<'t>(term: impl Into<TermRef<'t>>, out: &mut Vec<u8>) -> Result<()> {
    let start = out.len();
    out.push(VERSION);
    let written = encode_bare(term, out);
    if written.is_err() {
        out.truncate(start);
    }
    written
}

/// Appends a term to `out` without the version byte, as an element of a tuple or list whose header is already
/// written.
///
/// # Errors
/// As [`encode`].
pub fn encode_bare<'t>(term: impl Into<TermRef<'t>>, out: &mut Vec<u8>) -> Result<()> {
    let start = out.len();
    let written = write(term.into(), 0, out);
    if written.is_err() {
        out.truncate(start);
    }
    written
}

fn write(term: TermRef<'_>, depth: usize, out: &mut Vec<u8>) -> Result<()> {
    if depth >= MAX_DEPTH && matches!(term, TermRef::Tuple(_) | TermRef::List(_) | TermRef::Map(_)) {
        return Err(Error::TooDeep);
    }
    match term {
        TermRef::Int(value) => write_integer(value, out),
        TermRef::Float(value) => {
            out.push(tag::NEW_FLOAT);
            out.extend_from_slice(&value.to_be_bytes());
        }
        TermRef::Atom(_) if let Some(value) = term.as_large_int() => put_big(false, value, out),
        TermRef::Atom(name) => write_atom(name, out)?,
        TermRef::Binary(bytes) => {
            write_head(tag::BINARY, bytes.len(), out)?;
            out.extend_from_slice(bytes);
        }
        TermRef::Tuple(_) if let Some(value) = Extended::of(term) => write_extended(value, depth, out)?,
        TermRef::Tuple(elements) => {
            match u8::try_from(elements.len()) {
                Ok(arity) => out.extend_from_slice(&[tag::SMALL_TUPLE, arity]),
                Err(_) => write_head(tag::LARGE_TUPLE, elements.len(), out)?,
            }
            for element in elements.iter() {
                write(element, depth + 1, out)?;
            }
        }
        TermRef::List(elements) if elements.is_empty() => out.push(tag::NIL),
        TermRef::List(elements) => {
            let byte = |element: TermRef<'_>| element.as_int().and_then(|value| u8::try_from(value).ok());
            match u16::try_from(elements.len()) {
                Ok(length) if elements.iter().all(|element| byte(element).is_some()) => {
                    out.push(tag::STRING);
                    out.extend_from_slice(&length.to_be_bytes());
                    out.extend(elements.iter().filter_map(byte));
                }
                _ => {
                    let (length, tail) = split_list(elements);
                    write_head(tag::LIST, length, out)?;
                    for element in elements.iter().take(length) {
                        write(element, depth + 1, out)?;
                    }
                    match tail {
                        Some(tail) => write(tail, depth + 1, out)?,
                        None => out.push(tag::NIL),
                    }
                }
            }
        }
        TermRef::Map(pairs) => {
            write_head(tag::MAP, pairs.len(), out)?;
            for (key, value) in pairs.iter() {
                write(key, depth + 1, out)?;
                write(value, depth + 1, out)?;
            }
        }
    }
    Ok(())
}

fn write_atom(name: &str, out: &mut Vec<u8>) -> Result<()> {
    match u8::try_from(name.len()) {
        Ok(length) => {
            out.extend_from_slice(&[tag::SMALL_ATOM_UTF8, length]);
            out.extend_from_slice(name.as_bytes());
        }
        Err(_) => {
            let length = u16::try_from(name.len())
                .map_err(|_| Error::TooLarge { what: "bytes in an atom", limit: usize::from(u16::MAX) })?;
            out.push(tag::ATOM_UTF8);
            out.extend_from_slice(&length.to_be_bytes());
            out.extend_from_slice(name.as_bytes());
        }
    }
    Ok(())
}

fn write_big(value: &BigInt, out: &mut Vec<u8>) -> Result<()> {
    let (sign, magnitude) = value.to_bytes_le();
    match u8::try_from(magnitude.len()) {
        Ok(length) => out.extend([tag::SMALL_BIG, length]),
        Err(_) => write_head(tag::LARGE_BIG, magnitude.len(), out)?,
    }
    out.push(u8::from(sign == Sign::Minus));
    out.extend(magnitude);
    Ok(())
}

fn write_integer(value: i64, out: &mut Vec<u8>) {
    if let Ok(value) = u8::try_from(value) {
        out.extend_from_slice(&[tag::SMALL_INTEGER, value]);
    } else if let Ok(value) = i32::try_from(value) {
        out.push(tag::INTEGER);
        out.extend_from_slice(&value.to_be_bytes());
    } else {
        put_big(value < 0, value.unsigned_abs().into(), out);
    }
}

fn put_big(is_negative: bool, magnitude: u128, out: &mut Vec<u8>) {
    // Erlang requires the minimal number of bytes.
    let length = 16 - magnitude.leading_zeros() as usize / 8;
    out.extend_from_slice(&[tag::SMALL_BIG, length as u8, u8::from(is_negative)]);
    out.extend(magnitude.to_le_bytes().into_iter().take(length));
}

/// Writes a tag followed by a 4-byte length or count.
fn write_head(tag: u8, length: usize, out: &mut Vec<u8>) -> Result<()> {
    out.push(tag);
    out.extend(length_bytes(length)?);
    Ok(())
}

fn length_bytes(length: usize) -> Result<[u8; 4]> {
    let limit = u32::MAX as usize;
    u32::try_from(length)
        .map(u32::to_be_bytes)
        .map_err(|_| Error::TooLarge { what: "bytes or elements", limit })
}
