//! The metadata that describes the state of a row tree. It is written with every batch, under a reserved key.
//!
//! Layout: a byte for the format, then the postcard form of [`Meta`]; `docs/internals/formats.md` gives its history.

use mnemon_disc::DiscError;
use mnemon_disc::rows::RowTree;
use serde::{Deserialize, Serialize};

use crate::encoding;
use crate::index_id::IndexId;

/// The tree key of the metadata. It sorts before all other keys.
pub(crate) const META_KEY: &[u8] = &[0];
const FORMAT: u8 = 1;

/// The state of a tree.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Meta {
    /// Commits on the table up to this clock are in the tree, later ones are not.
    pub(crate) clock: u64,
    pub(crate) rows: u64,
    /// The size that the rows would have in memory.
    pub(crate) bytes: u64,
    pub(crate) expiring: u64,
    pub(crate) indexes: Vec<IndexMeta>,
    /// Numbers of dropped indexes whose entries may still be in the tree.
    pub(crate) dead: Vec<u32>,
    /// The number of the next index.
    pub(crate) next_index: u32,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct IndexMeta {
    pub(crate) id: IndexId,
    pub(crate) number: u32,
    /// Whether the index covers all rows.
    pub(crate) is_complete: bool,
}

impl Meta {
    pub(crate) fn encode(&self) -> Vec<u8> {
        encoding::append(self, vec![FORMAT]).expect("encoding the metadata cannot fail")
    }

    /// Reads the metadata of a tree.
    pub(crate) fn read(tree: &dyn RowTree) -> Result<Self, DiscError> {
        let broken =
            |what: String| DiscError::Corrupt { file: format!("the rows of {tree:?}"), offset: 0, what };
        let bytes = tree.get(META_KEY)?.ok_or_else(|| broken("the metadata is missing".to_owned()))?;
        Self::decode(&bytes).map_err(broken)
    }

    /// Decodes the metadata, or returns a description of the problem.
    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, String> {
        match bytes.split_first() {
            Some((&FORMAT, meta)) => encoding::decode(meta),
            Some((format, _)) => {
                Err(format!("the metadata has format {format}, but this version supports {FORMAT}"))
            }
            None => Err("the metadata is empty".to_owned()),
        }
    }
}
