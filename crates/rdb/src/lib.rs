//! Redis's serialization format: the RDB files that `SAVE` writes, and the payloads of `DUMP` and `RESTORE`.
//!
//! A file consists of a header, then each key's expiry, type, name and value, and finally a checksum. A
//! `DUMP` payload is one such value between its type and a checksum. An import can therefore forward a file's
//! values without decoding them: [`Snapshot`] finds the end of each value, and the node that stores it calls
//! [`restore`].
//!
//! All format versions up to Redis 8 and Valkey 9 can be read. [`dump`] writes the oldest encoding that
//! supports the type, so that any Redis with that type can read it. Input is untrusted: a declared length
//! causes no allocation until the bytes are present.
//!
//! ```
//! use mnemon_rdb::{Value, dump, restore};
//!
//! let payload = dump(&Value::String(b"hello".to_vec()));
//! assert_eq!(restore(&payload)?, Value::String(b"hello".to_vec()));
//! # Ok::<(), mnemon_rdb::RdbError>(())
//! ```

mod checksum;
mod compact;
mod error;
mod extent;
mod input;
mod kind;
mod packing;
mod snapshot;
mod snapshot_writer;
mod stream;
mod value;
mod writing;

use mnemon_store::Collection;

pub use error::RdbError;
pub use snapshot::{Item, Snapshot};
pub use snapshot_writer::{Dialect, SnapshotWriter};
pub use value::{change_field_expiry, decompressed_bytes, restore};
pub use writing::{dump, dump_collection, dump_string};

/// The newest supported version of Redis's format.
pub const VERSION_MAX: u16 = 15;

/// The version of Valkey's format, which diverged from Redis's at 80.
const VALKEY: u16 = 80;

fn is_known(version: u16) -> bool {
    (1..=VERSION_MAX).contains(&version) || version == VALKEY
}

/// A Redis value.
#[derive(Clone, Debug, PartialEq)]
pub enum Value {
    /// A string.
    String(Vec<u8>),
    /// A value made of elements.
    Collection(Collection),
}
