//! The Redis protocol without I/O: parses requests into arguments, and encodes and decodes replies.
//!
//! A connection owns a read buffer, a [`Parser`] and an output buffer. It feeds the read buffer to the
//! parser, passes the [`Args`] of each command to the code that runs it, and encodes the [`Reply`] with
//! [`writer::write()`]. Invariant: no input can cause a panic, recursion, or an allocation based on an
//! announced length.
//!
//! Sockets, authentication and command semantics are handled elsewhere.
//!
//! ```
//! use mnemon_resp::protocol::{Parser, Progress, Reply, Version, writer};
//!
//! let mut parser = Parser::default();
//! let received = b"*2\r\n$4\r\nECHO\r\n$2\r\nhi\r\n";
//! let Progress::Command { consumed } = parser.advance(received)? else { unreachable!("it is whole") };
//! assert_eq!(consumed, received.len());
//! let args = parser.args(received);
//! assert_eq!(args.name(), b"ECHO");
//!
//! let mut out = Vec::new();
//! writer::write(&Reply::bulk(&args[1]), Version::Resp2, &mut out);
//! assert_eq!(out, b"$2\r\nhi\r\n");
//! # Ok::<(), mnemon_resp::protocol::ProtocolError>(())
//! ```

mod args;
mod decode;
mod double;
mod error;
mod inline;
pub(crate) mod integer;
mod limits;
mod reply;
mod request;
pub mod writer;

pub use args::{Args, ArgsBuf, ArgsIter};
pub use decode::{DecodeLimits, Decoder, decode};
pub use error::ProtocolError;
pub use limits::Limits;
pub use reply::{Reply, Version};
pub use request::{Parser, Progress};

/// A double as Redis writes it.
pub(crate) fn double_text(value: f64) -> Vec<u8> {
    double::text_of(value).to_vec()
}
