//! Terms and records: Mnemon's values, their order and their encodings.
//!
//! A [`Term`] is a value in Erlang's data model: an integer, a float, an atom, a tuple, a map, a list or a
//! binary. A [`Record`] is a row: a compactly encoded sequence of terms, of which the first is the key. This
//! crate defines four representations and the conversions between them:
//!
//! | representation | used in | purpose |
//! |---|---|---|
//! | a tree, [`Term`] | Rust code | building and matching values |
//! | record bytes, [`Record`], [`RecordRef`], [`TermRef`] | the store, the log, the wire | small size, lazy reading |
//! | key bytes, [`key`] | ordered maps and indexes | `memcmp` order is the order of terms |
//! | JSON, [`json`], and serde, [`to_record`], [`from_record`] | front ends, embedders | people and other programs |
//!
//! Invariants: equal terms have equal record bytes and equal exact key bytes. Key bytes sort in the order of
//! their terms. No external input makes this crate panic, recurse past [`MAX_DEPTH`] or allocate based on an
//! unchecked length. The crate does no I/O and keeps no global state: atoms are plain owned strings, never
//! interned.
//!
//! ```
//! use mnemon_term::{Record, Term, TermRef, json};
//!
//! let record = Record::new(&[Term::from(7), Term::from("Ada"), Term::atom("active")])?;
//! assert_eq!(record.as_ref().get(1).and_then(TermRef::as_str), Some("Ada"));
//!
//! let mut text = Vec::new();
//! json::write_record(record.as_ref(), &["id", "name", "state"], &mut text)?;
//! assert_eq!(text, br#"{"id":7,"name":"Ada","state":{"$atom":"active"}}"#);
//! # Ok::<(), mnemon_term::Error>(())
//! ```

mod atom;
mod collation;
mod de;
mod error;
pub mod fields;
mod float;
pub mod json;
pub mod key;
mod large_int;
mod order;
mod record;
mod ser;
mod term;
mod view;
pub mod wire;

pub use atom::Atom;
pub use collation::{Collation, Member};
pub use de::{from_named_record, from_record, from_term};
pub use error::{Error, Result};
pub use float::Float;
pub use key::Keying;
pub use record::{Record, RecordBuilder, RecordRef};
pub use ser::{Notes, to_int, to_key, to_record, to_record_with_notes, to_term};
pub use term::Term;
pub use view::{MapIter, MapRef, SeqIter, SeqRef, TermRef};
pub use wire::{MAX_ARITY, MAX_DEPTH};
