//! Encodes the values that are stored as reserved tuples.

use num_bigint::BigInt;

use super::{length_bytes, write, write_atom, write_big, write_head, write_integer};
use crate::error::Result;
use crate::extended::{Extended, narrow};
use crate::tag;

/// Stands in for the process that created a fun.
const CREATOR: Extended<'static> = Extended::Pid { serial: 0, id: 0, node: "nonode@nohost", creation: 0 };
/// The highest port number of the encoding that OTP 23 can read.
const MAX_SHORT_PORT: u32 = (1 << 28) - 1;

pub(super) fn write_extended(value: Extended<'_>, depth: usize, out: &mut Vec<u8>) -> Result<()> {
    match value {
        Extended::Integer(bytes) => write_big(&BigInt::from_signed_bytes_be(bytes), out)?,
        Extended::Atom(name) => write_atom(name, out)?,
        Extended::Reference { node, creation, words } => {
            let words: Vec<u32> = words.iter().filter_map(narrow).collect();
            out.extend([tag::NEWER_REFERENCE, 0, words.len() as u8]);
            write_atom(node, out)?;
            out.extend(creation.to_be_bytes());
            out.extend(words.into_iter().rev().flat_map(u32::to_be_bytes));
        }
        Extended::Fun { module, index, old_uniq, free, arity, uniq, old_index } => {
            let mut body = vec![arity];
            body.extend_from_slice(uniq);
            body.extend(index.to_be_bytes());
            body.extend(length_bytes(free.len())?);
            write_atom(module, &mut body)?;
            write_integer(old_index.into(), &mut body);
            write_integer(old_uniq.into(), &mut body);
            write_extended(CREATOR, depth, &mut body)?;
            for variable in free {
                write(variable, depth + 1, &mut body)?;
            }
            // The length includes its own four bytes.
            write_head(tag::NEW_FUN, body.len() + 4, out)?;
            out.extend(body);
        }
        Extended::Export { module, function, arity } => {
            out.push(tag::EXPORT);
            write_atom(module, out)?;
            write_atom(function, out)?;
            write_integer(arity.into(), out);
        }
        Extended::Port { node, creation, id } => {
            let short = u32::try_from(id).ok().filter(|id| *id <= MAX_SHORT_PORT);
            out.push(if short.is_some() { tag::NEW_PORT } else { tag::V4_PORT });
            write_atom(node, out)?;
            match short {
                Some(short) => out.extend(short.to_be_bytes()),
                None => out.extend(id.to_be_bytes()),
            }
            out.extend(creation.to_be_bytes());
        }
        Extended::Pid { serial, id, node, creation } => {
            out.push(tag::NEW_PID);
            write_atom(node, out)?;
            out.extend([id, serial, creation].into_iter().flat_map(u32::to_be_bytes));
        }
        Extended::Bits { bytes, bits } => {
            write_head(tag::BIT_BINARY, bytes.len(), out)?;
            out.push(bits);
            out.extend_from_slice(bytes);
        }
    }
    Ok(())
}
