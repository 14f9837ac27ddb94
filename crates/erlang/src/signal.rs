//! Decoding and encoding of the signals between connected nodes.
//!
//! Pids and references are carried as opaque bytes, because nothing here needs to interpret them. [`Reader`]
//! checks every length and count before it is used.

use std::borrow::Cow;

use mnemon_etf::{Error, Limits, Reader, Result, unpack};
use mnemon_term::Term;

use crate::encoding::{self, PASS_THROUGH};

/// The signal numbers, named as in Erlang's documentation.
mod number {
    pub(super) const LINK: i64 = 1;
    pub(super) const SEND: i64 = 2;
    pub(super) const EXIT: i64 = 3;
    pub(super) const REG_SEND: i64 = 6;
    pub(super) const REG_SEND_TT: i64 = 16;
    pub(super) const MONITOR_P: i64 = 19;
    pub(super) const DEMONITOR_P: i64 = 20;
    pub(super) const MONITOR_P_EXIT: i64 = 21;
    pub(super) const SEND_TT: i64 = 12;
    pub(super) const SPAWN_REQUEST: i64 = 29;
    pub(super) const SPAWN_REQUEST_TT: i64 = 30;
    pub(super) const SPAWN_REPLY: i64 = 31;
    pub(super) const ALIAS_SEND: i64 = 33;
    pub(super) const UNLINK_ID: i64 = 35;
    pub(super) const UNLINK_ID_ACK: i64 = 36;
}

/// An encoded term without its version byte.
pub(crate) type Raw<'a> = &'a [u8];

/// A signal from a connected node.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Signal<'a> {
    /// A message to a registered name.
    Send { from: Raw<'a>, to: Name, message: Cow<'a, [u8]> },
    /// Monitors a process, given by name or by pid.
    Monitor { from: Raw<'a>, target: Raw<'a>, reference: Raw<'a> },
    /// Removes a monitor.
    Demonitor { reference: Raw<'a> },
    /// Links to a process.
    Link { from: Raw<'a>, to: Raw<'a> },
    /// Removes a link.
    Unlink { id: Raw<'a>, from: Raw<'a>, to: Raw<'a> },
    /// A message to a pid.
    Deliver { message: Cow<'a, [u8]> },
    /// A remote process that was linked to a local one has exited.
    Exited { reason: Raw<'a> },
    /// Runs a function in a new process.
    Spawn { id: Raw<'a>, from: Raw<'a>, module: Name, function: Name, arguments: Cow<'a, [u8]> },
    /// A signal that is irrelevant to a node without real processes.
    Other,
}

/// The name of a process, module or function.
pub(crate) type Name = mnemon_term::Atom;

/// Decodes a frame.
///
/// # Errors
/// Fails if the frame is malformed or exceeds the limits.
pub(crate) fn read(frame: &[u8], limits: Limits) -> Result<Signal<'_>> {
    let malformed = |reason| Error::Malformed { offset: 0, reason };
    let Some(control) = frame.strip_prefix(&[PASS_THROUGH, mnemon_etf::VERSION]) else {
        return Err(malformed("a message must begin with the bytes 112 and 131"));
    };
    let mut reader = Reader::new(control, limits);
    let arity = reader.tuple()?;
    let number = reader.term()?.as_int();
    // Extracts the payload: a message, or the arguments of a function.
    let body = |mut reader: Reader<'_>, left: usize| -> Result<_> {
        for _ in 0..left {
            reader.skip()?;
        }
        let message = control.get(reader.offset()..).unwrap_or_default();
        unpack(message, limits).map(|unpacked| unpacked.body)
    };
    Ok(match (number.unwrap_or_default(), arity) {
        (number::REG_SEND | number::REG_SEND_TT, 4..) => {
            let (from, _, to) = (reader.skip()?, reader.skip()?, reader.atom()?);
            Signal::Send { from, to, message: body(reader, arity - 4)? }
        }
        (number::MONITOR_P, 4) => {
            Signal::Monitor { from: reader.skip()?, target: reader.skip()?, reference: reader.skip()? }
        }
        (number::DEMONITOR_P, 4) => {
            let (_, _, reference) = (reader.skip()?, reader.skip()?, reader.skip()?);
            Signal::Demonitor { reference }
        }
        (number::SEND | number::SEND_TT, 3..) => Signal::Deliver { message: body(reader, arity - 1)? },
        (number::EXIT, 4) => {
            let (_, _, reason) = (reader.skip()?, reader.skip()?, reader.skip()?);
            Signal::Exited { reason }
        }
        (number::LINK, 3) => Signal::Link { from: reader.skip()?, to: reader.skip()? },
        (number::UNLINK_ID, 4) => {
            Signal::Unlink { id: reader.skip()?, from: reader.skip()?, to: reader.skip()? }
        }
        (number::SPAWN_REQUEST | number::SPAWN_REQUEST_TT, 6..) => {
            let (id, from, _leader) = (reader.skip()?, reader.skip()?, reader.skip()?);
            if reader.tuple()? != 3 {
                return Err(malformed("a spawn request must name its function as {Module, Function, Arity}"));
            }
            let (module, function) = (reader.atom()?, reader.atom()?);
            // Skip the function's arity and the remaining elements of the control message.
            Signal::Spawn { id, from, module, function, arguments: body(reader, 1 + arity - 5)? }
        }
        _ => Signal::Other,
    })
}

fn small(number: i64) -> Vec<u8> {
    let mut encoded = Vec::with_capacity(2);
    encoding::term(&Term::Int(number), &mut encoded);
    encoded
}

fn atom(name: &str) -> Vec<u8> {
    let mut encoded = Vec::with_capacity(2 + name.len());
    encoding::atom(name, &mut encoded);
    encoded
}

/// A message to a registered name.
pub(crate) fn send_to_name(from: Raw<'_>, to: &str, message: &[&[u8]]) -> Vec<u8> {
    encoding::frame(&[&small(number::REG_SEND), from, &atom(""), &atom(to)], Some(message))
}

/// A message to a process.
pub(crate) fn send(to: Raw<'_>, message: &[&[u8]]) -> Vec<u8> {
    encoding::frame(&[&small(number::SEND), &atom(""), to], Some(message))
}

/// A message to an alias. It is delivered only while the alias is active.
pub(crate) fn send_to_alias(from: Raw<'_>, alias: Raw<'_>, message: &[&[u8]]) -> Vec<u8> {
    encoding::frame(&[&small(number::ALIAS_SEND), from, alias], Some(message))
}

/// Builds the signal that reports a process's exit reason to a process that monitors it.
pub(crate) fn down(process: Raw<'_>, to: Raw<'_>, reference: Raw<'_>, reason: Raw<'_>) -> Vec<u8> {
    encoding::frame(&[&small(number::MONITOR_P_EXIT), process, to, reference, reason], None)
}

/// Builds the signal that reports a process's exit reason to a linked process.
pub(crate) fn exit(process: Raw<'_>, to: Raw<'_>, reason: &str) -> Vec<u8> {
    encoding::frame(&[&small(number::EXIT), process, to, &atom(reason)], None)
}

/// Acknowledges an unlink.
pub(crate) fn unlinked(id: Raw<'_>, process: Raw<'_>, to: Raw<'_>) -> Vec<u8> {
    encoding::frame(&[&small(number::UNLINK_ID_ACK), id, process, to], None)
}

/// The reply to a spawn request: the new pid and whether the caller monitors it, or the reason for the
/// failure.
pub(crate) fn spawned(id: Raw<'_>, to: Raw<'_>, process: Result<(Raw<'_>, bool), &str>) -> Vec<u8> {
    const MONITORED: i64 = 2;
    let refusal;
    let (process, flags) = match process {
        Ok((process, is_monitored)) => (process, if is_monitored { MONITORED } else { 0 }),
        Err(reason) => {
            refusal = atom(reason);
            (&*refusal, 0)
        }
    };
    encoding::frame(&[&small(number::SPAWN_REPLY), id, to, &small(flags), process], None)
}
