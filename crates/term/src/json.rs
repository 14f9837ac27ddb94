//! The JSON representation of terms.
//!
//! | JSON | term |
//! |---|---|
//! | `null`, `true`, `false` | the atoms `nil`, `true`, `false` |
//! | a number without fraction and exponent | integer; outside the range of `i64` it is an error, never a float |
//! | a number with fraction or exponent (`1.0`, `1e3`) | float |
//! | a string | binary |
//! | an array | list |
//! | an object | map with binary keys; for duplicate names, the last one wins |
//!
//! Terms that JSON cannot express are written as objects with a single tag key:
//!
//! | JSON | term |
//! |---|---|
//! | `{"$atom":"ok"}` | an atom other than `nil`, `true`, `false` (these are also accepted on input) |
//! | `{"$tuple":[…]}` | tuple |
//! | `{"$binary":"/wA="}` | binary that is not UTF-8, in padded base64 (any binary is accepted on input) |
//! | `{"$map":[[key,value],…]}` | map with non-string keys, or whose only key begins with `$` |
//!
//! An object whose only key begins with `$` is always a tag, and an unknown tag is an error. In an object
//! with several keys, `$` has no special meaning. Every storable term therefore round-trips exactly.
//!
//! Terms can be nested up to [`MAX_DEPTH`](crate::MAX_DEPTH) levels. A tag does not count as a level.

mod integer;
mod read;
mod row;
mod tag;
mod write;

pub use read::{parse, parse_key};
pub use row::{record_from_json, write_record};
pub use write::write;

pub(crate) const TAG_ATOM: &str = "$atom";
pub(crate) const TAG_TUPLE: &str = "$tuple";
pub(crate) const TAG_BINARY: &str = "$binary";
pub(crate) const TAG_MAP: &str = "$map";
