//! The storage and placement options of `create_table`.
//!
//! Mnesia has a storage type per node, and Mnemon has one per table. The options are combined so that no copy is less durable than
//! requested: the table is placed on all named nodes, and it is `disc` if the storage types differ.

use mnemon_table::schema::{Placement, SchemaBuilder, Storage};

use crate::answer::ErrorReply;
use crate::reason::Reason;

/// The storage and placement options parsed so far.
#[derive(Debug, Default)]
pub(crate) struct Copies {
    storage: Option<Storage>,
    placement: Option<Placement>,
    has_empty_list: bool,
}

impl Copies {
    /// Adds a storage type.
    pub(crate) fn add_storage(&mut self, storage: Storage) {
        let is_mixed = self.storage.is_some_and(|earlier| earlier != storage);
        self.storage = Some(if is_mixed { Storage::Disc } else { storage });
    }

    /// Adds nodes, given in the text form of a [`Placement`]. If the list is empty, `storage` is ignored too.
    ///
    /// # Errors
    /// `bad_schema` if the placement is invalid or cannot be combined with an earlier one.
    pub(crate) fn add_nodes(&mut self, nodes: &str, storage: Option<Storage>) -> Result<(), ErrorReply> {
        if nodes.is_empty() {
            self.has_empty_list = true;
            return Ok(());
        }
        let added: Placement = nodes.parse()?;
        self.placement = Some(match (self.placement.take(), added) {
            (Some(Placement::Nodes(mut names)), Placement::Nodes(mut added)) => {
                added.retain(|name| !names.contains(name));
                names.append(&mut added);
                Placement::Nodes(names)
            }
            (Some(earlier), added) if earlier != added => {
                let text =
                    format!("cannot combine the placements {earlier} and {added}; use lists of node names");
                return Err(ErrorReply::new(Reason::BadSchema, text));
            }
            (_, added) => added,
        });
        if let Some(storage) = storage {
            self.add_storage(storage);
        }
        Ok(())
    }

    /// Sets the combined storage and placement.
    ///
    /// # Errors
    /// `bad_schema` if there are lists of nodes and all of them are empty.
    pub(crate) fn apply(self, mut builder: SchemaBuilder) -> Result<SchemaBuilder, ErrorReply> {
        if let Some(storage) = self.storage {
            builder = builder.storage(storage);
        }
        match self.placement {
            Some(placement) => Ok(builder.placement(placement)),
            None if self.has_empty_list => Err(ErrorReply::new(
                Reason::BadSchema,
                "the table would have no copies; list at least one node",
            )),
            None => Ok(builder),
        }
    }
}
