//! The part of a schema that can change without rewriting or moving records.

use mnemon_store::IndexId;
use mnemon_term::Collation;

use super::definition::Definition;
use super::{AccessMode, DefinitionHistory, Schema};
use crate::TableError;
use crate::history::HistorySetting;

/// A table's indexes, collations, access mode, time to live, bounds, load order, annotation, lock epoch, protection,
/// history and earlier definitions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Settings {
    indexes: Vec<IndexId>,
    collations: Vec<Collation>,
    access: AccessMode,
    ttl_ms: Option<u64>,
    max_entries: Option<u64>,
    max_bytes: Option<u64>,
    load_order: i32,
    annotation: Option<String>,
    lock_epoch: Option<u64>,
    is_protected: bool,
    definition_history: Option<Box<DefinitionHistory>>,
    history_setting: Option<HistorySetting>,
}

impl Schema {
    pub(crate) fn settings(&self) -> Settings {
        let Definition {
            access, ttl_ms, max_entries, max_bytes, load_order, lock_epoch, is_protected, ..
        } = self.0;
        let (indexes, annotation) = (self.index_ids().to_vec(), self.0.annotation.clone());
        Settings {
            indexes,
            collations: self.0.collations.clone(),
            access,
            ttl_ms,
            max_entries,
            max_bytes,
            load_order,
            annotation,
            lock_epoch,
            is_protected,
            definition_history: self.0.definition_history.clone(),
            history_setting: self.0.history_setting,
        }
    }

    /// The settings of each of this table's partitions, which share the bounds.
    pub(crate) fn partition_settings(&self) -> Settings {
        let share = |bound: u64| bound.div_ceil(u64::from(self.partitions().unwrap_or(1)));
        let (max_entries, max_bytes) = (self.max_entries().map(share), self.max_bytes().map(share));
        Settings { max_entries, max_bytes, ..self.settings() }
    }

    /// Returns this schema with other settings, under the given version.
    pub(crate) fn with_settings(&self, settings: Settings, version: u64) -> Result<Self, TableError> {
        let Settings {
            indexes,
            collations,
            access,
            ttl_ms,
            max_entries,
            max_bytes,
            load_order,
            annotation,
            lock_epoch,
            is_protected,
            definition_history,
            history_setting,
        } = settings;
        Self::try_from(Definition {
            indexes,
            collations,
            access,
            ttl_ms,
            max_entries,
            max_bytes,
            load_order,
            annotation,
            lock_epoch,
            is_protected,
            definition_history,
            history_setting,
            version,
            ..self.0.clone()
        })
        .map(|schema| schema.with_keys_of(self))
    }

    /// Returns the position of an attribute that a request names.
    ///
    /// # Errors
    /// `BadQuery` if there is no such attribute.
    pub(crate) fn checked_place_of(&self, attribute: &str) -> Result<u16, TableError> {
        self.place_of(attribute).ok_or_else(|| {
            let names = self.attribute_names().join(", ");
            TableError::BadQuery(format!("there is no attribute {attribute:?}; the attributes are {names}"))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::schema::Placement;

    #[test]
    fn a_changed_partition_equals_a_new_partition_of_the_changed_table() {
        let table = Schema::builder("t").placement(Placement::Count(1)).partitioned(3).build().unwrap();
        let changed = table.alter().index("val").ttl_ms(5).max_entries(10).access(AccessMode::ReadOnly);
        let changed = changed.load_order(5).annotation("a").build().unwrap();
        let partition = |of: &Schema| of.partition(1, Placement::Nodes(vec!["n1".to_owned()])).unwrap();
        let updated = partition(&table).with_settings(changed.partition_settings(), changed.version());
        assert_eq!(updated.unwrap(), partition(&changed));
    }
}
