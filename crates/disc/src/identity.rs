//! The file `node`, which is written once and identifies the owner of a data directory.
//!
//! The node's UUID survives changes to its name and addresses. Every other file contains the UUID, so the
//! files of two nodes cannot be mixed.

use std::fmt;
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;

use crate::disc::{Disc, read_whole, replace};
use crate::error::DiscError;
use crate::fixed_file::FixedFile;
use crate::salvage::Salvage;

pub(crate) const IDENTITY_NAME: &str = "node";
/// The format version of the data directory as a whole. It is incremented when older versions can no longer
/// use the directory.
pub const DIRECTORY_FORMAT: u16 = 1;
const FILE: FixedFile<16> = FixedFile {
    name: IDENTITY_NAME,
    description: "node identity",
    magic: *b"MNEMNODE",
    format: DIRECTORY_FORMAT,
};

/// Returns random bytes for a UUID, derived from the standard library's `RandomState` keys.
#[must_use]
pub fn random_uuid() -> [u8; 16] {
    let half = || RandomState::new().hash_one(0u8).to_le_bytes();
    let mut bytes = [0; 16];
    bytes[..8].copy_from_slice(&half());
    bytes[8..].copy_from_slice(&half());
    bytes
}

/// A node's UUID.
#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct NodeId(pub [u8; 16]);

impl NodeId {
    /// Creates a version 4 UUID from 16 random bytes.
    #[must_use]
    pub fn from_random(mut bytes: [u8; 16]) -> Self {
        bytes[6] = bytes[6] & 0x0f | 0x40;
        bytes[8] = bytes[8] & 0x3f | 0x80;
        Self(bytes)
    }

    /// Reads the ID of a directory's owner, whatever the state of its other files.
    ///
    /// # Errors
    /// `Io`, `Corrupt`, `UnknownFormat`.
    pub fn of(disc: &dyn Disc) -> Result<Self, DiscError> {
        read(disc)
    }

    /// Writes a damaged or missing file `node` again, if a valid manifest names the owner. Returns the file's error if it
    /// did.
    ///
    /// # Errors
    /// `Io`.
    pub fn restore(disc: &Arc<dyn Disc>) -> Result<Option<DiscError>, DiscError> {
        let Some(cause) =
            read(&**disc).err().filter(|cause| !matches!(cause, DiscError::UnknownFormat { .. }))
        else {
            return Ok(None);
        };
        match Salvage::of(disc.clone()) {
            Ok(salvage) if salvage.manifest().is_some() => {
                write(&**disc, salvage.node()).map(|()| Some(cause))
            }
            _ => Ok(None),
        }
    }
}

impl fmt::Display for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (place, byte) in self.0.iter().enumerate() {
            if matches!(place, 4 | 6 | 8 | 10) {
                f.write_str("-")?;
            }
            write!(f, "{byte:02x}")?;
        }
        Ok(())
    }
}

impl fmt::Debug for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// Reads the ID of the node that owns the directory.
pub(crate) fn read(disc: &dyn Disc) -> Result<NodeId, DiscError> {
    FILE.decode(&read_whole(disc, IDENTITY_NAME, FILE.length() as u64)?).map(NodeId)
}

/// Records `node` as the owner of the directory.
pub(crate) fn write(disc: &dyn Disc, node: NodeId) -> Result<(), DiscError> {
    replace(disc, IDENTITY_NAME, &FILE.encode(&node.0))
}
