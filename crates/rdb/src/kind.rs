//! Value types, identified by the byte that precedes each value.

use crate::VALKEY;
use crate::error::{RdbError, Result};

/// The encoding of a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    String,
    List,
    Set,
    /// A sorted set with scores as text.
    SortedSetText,
    /// A sorted set with scores as binary doubles.
    SortedSet,
    Hash,
    HashZipmap,
    ListZiplist,
    SetIntset,
    SortedSetZiplist,
    HashZiplist,
    /// A list of ziplists.
    ListZiplists,
    /// A list of listpacks and large plain elements.
    ListPacks,
    HashListpack,
    SortedSetListpack,
    SetListpack,
    /// A stream. The version determines which metadata, including that of groups and consumers, is stored.
    Stream(u8),
    /// A hash with per-field expiry. If the flag is set, the hash's earliest expiry time is stored before its fields.
    HashExpiring(bool),
    /// Valkey's hash with per-field expiry. An expiry time is stored after each field-value pair.
    HashExpiringValkey,
    /// A hash with per-field expiry, stored as a listpack. If the flag is set, the hash's earliest expiry
    /// time is stored before the listpack.
    HashListpackExpiring(bool),
    /// A sparse array, which Redis added in 8.8.
    Array,
    Module,
}

impl Kind {
    /// Decodes a type byte for this version of the format.
    pub(crate) fn of(byte: u8, version: u16) -> Result<Self> {
        Ok(match byte {
            22 if version >= VALKEY => Self::HashExpiringValkey,
            0 => Self::String,
            1 => Self::List,
            2 => Self::Set,
            3 => Self::SortedSetText,
            4 => Self::Hash,
            5 => Self::SortedSet,
            7 => Self::Module,
            9 => Self::HashZipmap,
            10 => Self::ListZiplist,
            11 => Self::SetIntset,
            12 => Self::SortedSetZiplist,
            13 => Self::HashZiplist,
            14 => Self::ListZiplists,
            15 => Self::Stream(1),
            16 => Self::HashListpack,
            17 => Self::SortedSetListpack,
            18 => Self::ListPacks,
            19 => Self::Stream(2),
            20 => Self::SetListpack,
            21 => Self::Stream(3),
            26 => Self::Stream(4),
            27 => Self::Stream(5),
            28 => Self::Array,
            22 => Self::HashExpiring(false),
            23 => Self::HashListpackExpiring(false),
            24 => Self::HashExpiring(true),
            25 => Self::HashListpackExpiring(true),
            // The last is the opcode of a template itself.
            29..=32 | 242 if version == 15 => {
                return Err(RdbError::Unsupported(
                    "hash templates; turn them off in Redis, and rewrite those hashes",
                ));
            }
            _ => return Err(RdbError::Damaged("a value has an unknown type")),
        })
    }
}
