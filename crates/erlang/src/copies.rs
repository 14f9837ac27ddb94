//! The storage and placement options of `create_table`.
//!
//! A node in a list such as `ram_copies` gets that list's storage. Where options contradict each other, the storage is
//! `disc`, so that no replica is less durable than requested.

use std::collections::BTreeMap;

use mnemon_table::schema::{Placement, SchemaBuilder, Storage};

use crate::answer::ErrorReply;
use crate::reason::Reason;

/// The storage and placement options parsed so far.
#[derive(Debug, Default)]
pub(crate) struct Copies {
    storage: Option<Storage>,
    placement: Option<Placement>,
    by_node: BTreeMap<String, Storage>,
    has_empty_list: bool,
}

fn combine(earlier: Option<Storage>, storage: Storage) -> Storage {
    if earlier.is_some_and(|earlier| earlier != storage) { Storage::Disc } else { storage }
}

impl Copies {
    /// Adds a storage type.
    pub(crate) fn add_storage(&mut self, storage: Storage) {
        self.storage = Some(combine(self.storage, storage));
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
        if let (Placement::Nodes(names), Some(storage)) = (&added, storage) {
            for name in names {
                self.by_node.insert(name.clone(), combine(self.by_node.get(name).copied(), storage));
            }
        }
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
        let is_mixed = self.by_node.values().any(|storage| self.by_node.values().next() != Some(storage));
        match self.placement {
            Some(Placement::Nodes(names)) if is_mixed => {
                let replica =
                    |name: &String| (name.clone(), self.by_node.get(name).copied().unwrap_or(Storage::Disc));
                Ok(builder.placement(Placement::Mixed(names.iter().map(replica).collect())))
            }
            Some(placement) => Ok(builder.placement(placement)),
            None if self.has_empty_list => Err(ErrorReply::new(
                Reason::BadSchema,
                "the table would have no copies; list at least one node",
            )),
            None => Ok(builder),
        }
    }
}
