//! The crate's error type. Offsets are relative to the byte after the version byte or, in a compressed term,
//! to the start of the decompressed data.

use std::fmt;

use mnemon_term::MAX_DEPTH;

/// The result of every fallible function of this crate.
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// An error from decoding or encoding a term.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The first byte is not the version byte.
    #[error("an encoded term must begin with the byte 131, found {found}")]
    Version {
        /// The first byte.
        found: u8,
    },
    /// The input ends in the middle of a term.
    #[error("the term is truncated at byte {offset}")]
    Truncated {
        /// The end of the input.
        offset: usize,
    },
    /// More bytes follow the term.
    #[error("unexpected data after the end of the term at byte {offset}")]
    Trailing {
        /// The first byte after the term.
        offset: usize,
    },
    /// The bytes are not a valid term.
    #[error("malformed term at byte {offset}: {reason}")]
    Malformed {
        /// The start of the invalid part.
        offset: usize,
        /// A description of the problem.
        reason: &'static str,
    },
    /// A term of a type that Mnemon does not have.
    #[error("the term contains {what} at byte {offset}, and Mnemon has no type for it")]
    Foreign {
        /// The unsupported type.
        what: Foreign,
        /// The start of the term.
        offset: usize,
    },
    /// Tuples, lists and maps are nested deeper than [`MAX_DEPTH`].
    #[error("the term is nested deeper than {MAX_DEPTH} levels")]
    TooDeep,
    /// The term is larger than the limits allow.
    #[error("the term exceeds the limit of {limit} {what}")]
    TooLarge {
        /// The quantity that exceeds its limit.
        what: &'static str,
        /// The limit.
        limit: usize,
    },
}

/// The type of a rejected value. Decoding rejects only floats that are not finite, and funs in the encoding
/// that OTP 23 removed. [`Reader::elements`](crate::Reader::elements) also rejects improper lists.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum Foreign {
    /// The identifier of a process.
    Pid,
    /// The identifier of a port.
    Port,
    /// A reference, as returned by `make_ref()`.
    Reference,
    /// A function, anonymous or `fun m:f/1`.
    Fun,
    /// A bit string that is not a whole number of bytes.
    BitString,
    /// An integer outside of `i64`.
    BigInteger,
    /// A list whose tail is not the empty list.
    ImproperList,
    /// A float that is not a finite number.
    NotFinite,
}

impl fmt::Display for Foreign {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Pid => "a pid",
            Self::Port => "a port",
            Self::Reference => "a reference",
            Self::Fun => "a fun",
            Self::BitString => "a bit string",
            Self::BigInteger => "an integer out of range",
            Self::ImproperList => "an improper list",
            Self::NotFinite => "a float that is not finite",
        })
    }
}
