//! The storage and placement of tables that are created without one.

use super::Catalog;
use crate::schema::{Placement, Schema, SchemaBuilder, Storage};

impl Catalog {
    /// Returns a schema builder preset with this node's default storage, durability and placement. The caller
    /// can override them.
    pub fn schema(&self, name: impl Into<String>) -> SchemaBuilder {
        let storage = if self.default_storage.is_some() { Storage::Disc } else { Storage::Ram };
        let placement = self.default_placement.get().cloned().unwrap_or_default();
        Schema::builder(name)
            .default_storage(storage)
            .default_placement(placement)
            .durability(self.default_storage.unwrap_or_default())
    }

    /// Sets the default placement of new RAM-and-disk tables. Only the first call has an effect.
    pub fn set_default_placement(&self, placement: Placement) {
        let _ = self.default_placement.set(placement);
    }

    /// The default placement, unless it is local.
    pub fn default_copies(&self) -> Option<&Placement> {
        self.default_placement.get().filter(|placement| **placement != Placement::Local)
    }
}
