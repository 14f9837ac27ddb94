//! Low-level encoding of replies and signals from parts that may already be encoded.

use mnemon_etf::encode_bare;
use mnemon_term::TermRef;

const VERSION: u8 = mnemon_etf::VERSION;
const NEW_PID: u8 = 88;
const SMALL_TUPLE: u8 = 104;
const LARGE_TUPLE: u8 = 105;
const NIL: u8 = 106;
const LIST: u8 = 108;
/// The prefix of every message between nodes that do not use an atom cache.
pub(crate) const PASS_THROUGH: u8 = 112;

/// Writes a tuple header. The elements must follow.
pub(crate) fn tuple(arity: usize, out: &mut Vec<u8>) {
    match u8::try_from(arity) {
        Ok(arity) => out.extend([SMALL_TUPLE, arity]),
        Err(_) => head(LARGE_TUPLE, arity, out),
    }
}

/// Writes a list header. The caller then writes the elements and calls [`end_of_list`]. An empty list has no
/// header.
pub(crate) fn list(length: usize, out: &mut Vec<u8>) {
    if length > 0 {
        head(LIST, length, out);
    }
}

/// Terminates a list.
pub(crate) fn end_of_list(out: &mut Vec<u8>) {
    out.push(NIL);
}

fn head(tag: u8, length: usize, out: &mut Vec<u8>) {
    out.push(tag);
    // A larger container would not fit in memory.
    out.extend(u32::try_from(length).unwrap_or(u32::MAX).to_be_bytes());
}

/// Writes an atom of at most 255 characters.
pub(crate) fn atom(name: &str, out: &mut Vec<u8>) {
    term(TermRef::Atom(name), out);
}

/// Writes a term that is within Mnemon's nesting limit for decoded terms.
pub(crate) fn term<'t>(term: impl Into<TermRef<'t>>, out: &mut Vec<u8>) {
    if encode_bare(term, out).is_err() {
        // Only a term built in code can exceed the nesting limit. Encode it as `nil`.
        atom("nil", out);
    }
}

/// Encodes the pid of a process on this node.
pub(crate) fn pid(node: &str, number: u32, creation: u32) -> Vec<u8> {
    let mut pid = vec![NEW_PID];
    atom(node, &mut pid);
    for part in [number, 0, creation] {
        pid.extend(part.to_be_bytes());
    }
    pid
}

/// Builds a frame from the encoded elements of a control message and an optional payload.
pub(crate) fn frame(control: &[&[u8]], message: Option<&[&[u8]]>) -> Vec<u8> {
    let parts = control.iter().chain(message.into_iter().flatten());
    let mut frame = Vec::with_capacity(16 + parts.map(|part| part.len()).sum::<usize>());
    frame.extend([0, 0, 0, 0, PASS_THROUGH, VERSION]);
    tuple(control.len(), &mut frame);
    control.iter().for_each(|part| frame.extend(*part));
    if let Some(message) = message {
        frame.push(VERSION);
        message.iter().for_each(|part| frame.extend(*part));
    }
    let length = u32::try_from(frame.len() - 4).unwrap_or(u32::MAX);
    if let Some(place) = frame.first_chunk_mut() {
        *place = length.to_be_bytes();
    }
    frame
}
