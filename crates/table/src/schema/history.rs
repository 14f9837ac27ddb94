//! The record of the definitions with which programs have opened a table.
//!
//! It holds the value that definitions have left in each setting. Any other value is therefore an operator's change,
//! whichever interface or version of Mnemon has made it. The record is part of the schema, so it is replicated, moved
//! and backed up with the settings that it describes. The library decides what a definition may change.

use std::mem::discriminant;

use mnemon_store::Durability;
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

use super::definition::Definition;
use super::{AccessMode, Placement, Schema, Storage};
use crate::TableError;

/// How many definitions a table remembers.
const DEFINITIONS_MAX: usize = 32;
/// How many values of unfinished or failed layout changes a table remembers.
const PENDING_MAX: usize = 16;

/// The value of a setting that both definitions and operators can change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SettingValue {
    /// See [`Schema::storage`].
    Storage(Storage),
    /// See [`Schema::durability`].
    Durability(Durability),
    /// The placement, with sorted node names, and [`Schema::is_declared_local`].
    Copies(Placement, bool),
    /// See [`Schema::partitions`].
    Partitions(Option<u32>),
    /// See [`Schema::access`].
    Access(AccessMode),
    /// See [`Schema::ttl_ms`].
    Ttl(Option<u64>),
    /// See [`Schema::max_entries`].
    MaxEntries(Option<u64>),
    /// See [`Schema::max_bytes`].
    MaxBytes(Option<u64>),
}

/// The definitions that a table has had, and the settings that come from them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DefinitionHistory {
    /// The hashes of the definitions, in the order of their first use.
    definitions: Vec<u64>,
    /// One value per setting.
    values: Vec<SettingValue>,
    /// The values that a definition has asked for, and that the table may receive at any time.
    pending: Vec<SettingValue>,
    /// The table's unique indexes that a definition has declared.
    unique_indexes: Vec<String>,
}

/// The part of a schema that a definition compares before it changes it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Configuration {
    history: Option<DefinitionHistory>,
    values: Vec<SettingValue>,
}

impl DefinitionHistory {
    /// The history of a table. Without a stored one, all its settings are attributed to an unknown definition.
    #[must_use]
    pub fn of(table: &Schema) -> Self {
        let (values, unique_indexes) = (table.setting_values(), unique_indexes(table));
        let Some(mut history) = table.0.definition_history.as_deref().cloned() else {
            return Self { values, unique_indexes, ..Self::default() };
        };
        for value in values {
            if history.pending.contains(&value) {
                history.set(value);
            }
        }
        history.unique_indexes.retain(|index| unique_indexes.contains(index));
        history
    }

    /// Records that a program opens `table` with `definition`, of whose values it has stated `stated`. Returns whether
    /// this is an earlier definition: one that the table has had before its latest one.
    pub fn admit(&mut self, definition: &Schema, stated: &[SettingValue], table: &Schema) -> bool {
        for index in unique_indexes(table) {
            if unique_indexes(definition).contains(&index) && !self.unique_indexes.contains(&index) {
                self.unique_indexes.push(index);
            }
        }
        let own = hash_of_definition(definition, stated);
        if self.definitions.contains(&own) {
            return self.definitions.last() != Some(&own);
        }
        // Only the limits of the unknown definition are known. The first one that has them takes its place.
        if let Some(unknown) = self.definitions.first_mut().filter(|of| **of == hash_of_limits(definition)) {
            *unknown = own;
            return true;
        }
        if self.definitions.is_empty() && hash_of_limits(table) != hash_of_limits(definition) {
            self.definitions.push(hash_of_limits(table));
        }
        push_bounded(&mut self.definitions, own, DEFINITIONS_MAX);
        // A new definition that agrees with an operator takes the setting back. An earlier one agrees only by chance.
        for value in table.setting_values().into_iter().filter(|value| stated.contains(value)) {
            self.set(value);
        }
        false
    }

    /// Whether this current value of the table is an operator's change.
    #[must_use]
    pub fn is_set_by_operator(&self, value: &SettingValue) -> bool {
        // Only a restore outside a cluster makes a table local without declaring it.
        *value != SettingValue::Copies(Placement::Local, false) && !self.values.contains(value)
    }

    /// Whether a definition has declared this unique index of the table.
    #[must_use]
    pub fn has_unique_index(&self, name: &str) -> bool {
        self.unique_indexes.iter().any(|index| index == name)
    }

    /// Records that a definition changes the table from `old` to `now` together with this history, and afterwards to
    /// `target`. The second step may be interrupted, or be completed by another node.
    pub fn record_change(&mut self, old: &Schema, now: &Schema, target: &Schema) {
        let changes = |from: &Schema, to: &Schema| {
            let (from, mut to) = (from.setting_values(), to.setting_values());
            to.retain(|value| !from.contains(value));
            to
        };
        for value in changes(old, now) {
            self.set(value);
        }
        for value in changes(now, target) {
            if !self.pending.contains(&value) {
                push_bounded(&mut self.pending, value, PENDING_MAX);
            }
        }
    }

    fn set(&mut self, value: SettingValue) {
        self.pending.retain(|pending| *pending != value);
        self.values.retain(|old| discriminant(old) != discriminant(&value));
        self.values.push(value);
    }
}

fn push_bounded<T>(list: &mut Vec<T>, value: T, max: usize) {
    list.push(value);
    list.drain(..list.len().saturating_sub(max));
}

fn unique_indexes(schema: &Schema) -> Vec<String> {
    schema.index_specs().into_iter().filter(|index| index.is_unique).map(|index| index.name).collect()
}

fn hash(value: &impl Serialize) -> u64 {
    xxh3_64(&serde_json::to_vec(value).unwrap_or_default())
}

fn hash_of_limits(schema: &Schema) -> u64 {
    hash(&(schema.ttl_ms(), schema.max_entries(), schema.max_bytes()))
}

/// Omits the defaults of the node, so that a program has the same hash everywhere.
fn hash_of_definition(schema: &Schema, stated: &[SettingValue]) -> u64 {
    let indexes = Vec::from_iter(schema.index_specs().into_iter().map(|index| (index.name, index.is_unique)));
    hash(&(schema.attribute_names(), schema.migrations().last(), schema.collation(0), indexes, stated))
}

impl Schema {
    /// The values of all settings that a [`DefinitionHistory`] tracks.
    #[doc(hidden)]
    #[must_use]
    pub fn setting_values(&self) -> Vec<SettingValue> {
        let mut placement = self.placement().clone();
        if let Placement::Nodes(names) = &mut placement {
            names.sort_unstable();
        }
        vec![
            SettingValue::Storage(self.storage()),
            SettingValue::Durability(self.durability()),
            SettingValue::Copies(placement, self.is_declared_local()),
            SettingValue::Partitions(self.partitions()),
            SettingValue::Access(self.access()),
            SettingValue::Ttl(self.ttl_ms()),
            SettingValue::MaxEntries(self.max_entries()),
            SettingValue::MaxBytes(self.max_bytes()),
        ]
    }

    /// Returns this schema, under the same version, with another history.
    #[doc(hidden)]
    #[must_use]
    pub fn with_history(&self, history: DefinitionHistory) -> Self {
        Self(Definition { definition_history: Some(Box::new(history)), ..self.0.clone() })
    }

    /// Returns this schema for a restored table that keeps the layout of `present`, and so the record of its origin.
    pub(crate) fn with_layout_history_of(&self, present: &Self) -> Self {
        if self.0.definition_history.is_none() && present.0.definition_history.is_none() {
            return self.clone();
        }
        let is_layout = |value: &SettingValue| {
            matches!(value, SettingValue::Storage(_) | SettingValue::Copies(..) | SettingValue::Partitions(_))
        };
        let mut history = DefinitionHistory::of(self);
        history.pending.retain(|value| !is_layout(value));
        for value in DefinitionHistory::of(present).values.into_iter().filter(is_layout) {
            history.set(value);
        }
        self.with_history(history)
    }

    /// Whether the schema stores exactly this history.
    #[doc(hidden)]
    #[must_use]
    pub fn has_history(&self, history: &DefinitionHistory) -> bool {
        self.0.definition_history.as_deref() == Some(history)
    }

    pub(crate) fn configuration(&self) -> Configuration {
        let history = self.0.definition_history.as_deref().cloned();
        Configuration { history, values: self.setting_values() }
    }

    /// The next schema, with the history, access mode and limits of `configuration`. Its layout is ignored.
    pub(crate) fn configured(&self, configuration: &Configuration) -> Result<Self, TableError> {
        let definition_history = configuration.history.clone().map(Box::new);
        let next = Self(Definition { definition_history, ..self.0.clone() }).alter();
        let next = configuration.values.iter().fold(next, |next, value| match *value {
            SettingValue::Access(access) => next.access(access),
            SettingValue::Ttl(ttl_ms) => next.ttl_ms(ttl_ms),
            SettingValue::MaxEntries(limit) => next.max_entries(limit),
            SettingValue::MaxBytes(limit) => next.max_bytes(limit),
            SettingValue::Storage(_)
            | SettingValue::Durability(_)
            | SettingValue::Copies(..)
            | SettingValue::Partitions(_) => next,
        });
        next.build()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with_ttl(ttl_ms: Option<u64>) -> Schema {
        Schema::builder("t").ttl_ms(ttl_ms).build().unwrap()
    }

    fn admit(history: &mut DefinitionHistory, definition: &Schema, table: &Schema) -> bool {
        history.admit(definition, &[SettingValue::Ttl(definition.ttl_ms())], table)
    }

    #[test]
    fn a_pending_value_belongs_to_the_definitions_until_it_has_been_replaced() {
        let ram = with_ttl(None);
        let disc = ram.alter().storage(Storage::Disc).build().unwrap();
        let is_foreign = |history: &DefinitionHistory, table: &Schema| {
            let history = DefinitionHistory::of(&table.with_history(history.clone()));
            history.is_set_by_operator(&SettingValue::Storage(table.storage()))
        };
        let mut history = DefinitionHistory::of(&ram);
        assert!(is_foreign(&history, &disc));
        history.record_change(&ram, &ram, &disc);
        assert!(!is_foreign(&history, &ram), "after a crash before the change");
        assert!(!is_foreign(&history, &disc), "after a crash behind the change");
        assert!(is_foreign(&DefinitionHistory::of(&disc.with_history(history)), &ram));
    }

    #[test]
    fn the_limits_of_a_table_without_a_history_stand_for_one_earlier_definition() {
        let (old, new) = (with_ttl(None), with_ttl(Some(5)));
        let mut history = DefinitionHistory::of(&old);
        assert!(!admit(&mut history, &new, &old));
        assert!(admit(&mut history, &old, &new) && admit(&mut history, &old, &new));
        assert!(!admit(&mut history, &old.alter().index("val").build().unwrap(), &new));
    }

    #[test]
    fn a_restored_table_remembers_who_has_chosen_its_layout() {
        let (backed, ram) = (with_ttl(Some(5)), with_ttl(None));
        let disc = ram.alter().storage(Storage::Disc).build().unwrap();
        for (defined, is_operators) in [(&ram, true), (&disc, false)] {
            let present = disc.with_history(DefinitionHistory::of(defined));
            let restored = backed.with_layout_history_of(&present).alter().storage(Storage::Disc).build();
            let history = DefinitionHistory::of(&restored.unwrap());
            assert_eq!(history.is_set_by_operator(&SettingValue::Storage(Storage::Disc)), is_operators);
            assert!(!history.is_set_by_operator(&SettingValue::Ttl(Some(5))));
        }
        assert_eq!(backed.with_layout_history_of(&disc), backed, "no history appears at level 18");
    }

    #[test]
    fn the_oldest_definitions_are_forgotten() {
        let (table, last) = (with_ttl(Some(1)), DEFINITIONS_MAX as u64 + 1);
        let mut history = DefinitionHistory::of(&table);
        assert!((1..=last).all(|ttl_ms| !admit(&mut history, &with_ttl(Some(ttl_ms)), &table)));
        assert!(admit(&mut history, &with_ttl(Some(2)), &table));
        assert!(!admit(&mut history, &table, &table));
    }

    #[test]
    fn the_hash_of_a_definition_is_pinned() {
        let schema = Schema::builder("t").index("val").migration("cents").ttl_ms(5).build().unwrap();
        let text = r#"[["key","val"],"cents","plain",[["val",false]],[{"ttl":5}]]"#;
        assert_eq!(hash_of_definition(&schema, &[SettingValue::Ttl(Some(5))]), xxh3_64(text.as_bytes()));
        assert_eq!(hash_of_limits(&schema), xxh3_64(b"[5,null,null]"));
    }
}
