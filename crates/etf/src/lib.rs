//! Erlang's external term format: converts between the output of `term_to_binary` and [`Term`]s.
//!
//! | task | call |
//! |---|---|
//! | decode input that holds exactly one term | [`decode`] |
//! | decode the first term and get the remaining bytes | [`decode_prefix`] |
//! | encode a term | [`encode`] |
//! | decode part of a term, or keep a part as raw bytes | [`Reader`] |
//! | classify or compare terms as Erlang does | [`Type`], [`compare`] |
//!
//! Invariants: no input makes this crate panic, recurse past [`mnemon_term::MAX_DEPTH`], or allocate more
//! than [`Limits`] allow. Every length and count is checked before memory is allocated for it. A value that
//! [`Term`] has no variant for, such as a pid, is decoded to a reserved shape ([`Extended`], [`cons`]) that
//! encodes as the same value. All encodings of a value decode to the same term. A float zero has no sign.
//!
//! ```
//! use mnemon_etf::{Limits, decode, encode};
//! use mnemon_term::Term;
//!
//! // term_to_binary({ok, 7})
//! let bytes = [131, 104, 2, 119, 2, b'o', b'k', 97, 7];
//! let term = decode(&bytes, Limits::default())?;
//! assert_eq!(term, Term::tuple([Term::atom("ok"), Term::from(7)]));
//!
//! let mut written = Vec::new();
//! encode(&term, &mut written)?;
//! assert_eq!(written, bytes);
//! # Ok::<(), mnemon_etf::Error>(())
//! ```

mod encode;
mod error;
mod extended;
mod number;
mod order;
mod packed;
mod reader;
mod skip;
mod tag;

pub use encode::{encode, encode_bare};
pub use error::{Error, Foreign, Result};
pub use extended::{Extended, as_bits, as_integer, atom, cons, integer, list_tail, split_list};
pub use order::{Type, compare};
pub use packed::{Unpacked, unpack};
pub use reader::Reader;

use mnemon_term::Term;

/// The byte with which every encoded term begins.
pub const VERSION: u8 = 131;

/// Size limits for one term. Larger input is rejected before memory is allocated for it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Limits {
    /// The maximum decompressed size of a compressed term. An uncompressed term is bounded by the input's
    /// length.
    pub bytes: usize,
    /// The maximum number of nested terms: list and tuple elements, and map keys and values. Each takes up to
    /// 32 bytes of memory.
    pub terms: usize,
}

impl Default for Limits {
    /// 64 MiB and 4 million terms.
    fn default() -> Self {
        Self { bytes: 64 << 20, terms: 4 << 20 }
    }
}

/// Decodes `bytes` as exactly one term, starting with the version byte.
///
/// # Errors
/// [`Error::Foreign`] if the term contains a value that [`Term`] cannot represent; [`Error::Trailing`] if
/// more bytes follow; other errors if the input is malformed or exceeds `limits`.
pub fn decode(bytes: &[u8], limits: Limits) -> Result<Term> {
    match decode_prefix(bytes, limits)? {
        (term, []) => Ok(term),
        (_, rest) => Err(Error::Trailing { offset: bytes.len() - rest.len() }),
    }
}

/// Decodes the term at the start of `bytes`, and returns it with the remaining bytes.
///
/// # Errors
/// As [`decode`], except that trailing bytes are allowed. [`Error::Truncated`] if `bytes` ends within the
/// term.
pub fn decode_prefix(bytes: &[u8], limits: Limits) -> Result<(Term, &[u8])> {
    let Unpacked { body, rest } = unpack(bytes, limits)?;
    let mut reader = Reader::new(&body, limits);
    let term = reader.term()?;
    match rest {
        // The term must use all of the decompressed data.
        Some(rest) if reader.rest().is_empty() => Ok((term, rest)),
        Some(_) => Err(Error::Trailing { offset: reader.offset() }),
        None => Ok((term, bytes.get(1 + reader.offset()..).unwrap_or_default())),
    }
}
