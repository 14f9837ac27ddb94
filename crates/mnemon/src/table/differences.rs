//! The differences between a program's definition of a table and the existing table.

use std::fmt;

use mnemon_store::Durability;
use mnemon_table::schema::{Consistency, Placement, Schema, SettingValue, durability_text};

/// The settings that delete records. A definition that omits one asks for no limit.
pub(super) const LIMITS: [Setting; 3] = [Setting::MaxEntries, Setting::MaxBytes, Setting::Ttl];

/// A setting in which a table can differ from its definition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Setting {
    /// The types of the attributes.
    Attributes,
    /// Strong or eventual consistency.
    Consistency,
    /// The load priority at startup.
    LoadOrder,
    /// RAM, disk or disk-only storage, and the durability of a local table.
    Storage,
    /// The nodes that store the table.
    Copies,
    /// The number of partitions.
    Partitions,
    /// The maximum number of records.
    MaxEntries,
    /// The maximum size of the records.
    MaxBytes,
    /// Whether the table is read-only.
    Access,
    /// The time to live.
    Ttl,
    /// The table has a unique index that the definition lacks. [`OnDifference`] does not apply; see
    /// [`remove_undeclared`](crate::TableBuilder::remove_undeclared).
    Unique,
    /// The key or an index is not sorted as its Rust type is. See
    /// [`Table::rebuild`](crate::Table::rebuild).
    Order,
}

/// A setting in which an existing table differs from its definition.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Difference {
    /// The setting.
    pub setting: Setting,
    /// The value in the definition, for display.
    pub defined: String,
    /// The table's value, for display.
    pub actual: String,
    /// Whether the table's value was set by anything but a definition. No definition changes such a value.
    pub is_set_by_operator: bool,
}

/// The handling of a [`Difference`] when a table is opened. A setting that the table keeps is logged, and listed in
/// [`Table::differences`](crate::Table::differences).
///
/// No choice changes a setting that an operator has changed. Unless the choice is `Warn`, a new definition fails with
/// [`Error::BadSchema`](crate::Error::BadSchema) if it omits a bound or time to live that the table has from an earlier
/// one; see [`remove_undeclared`](crate::TableBuilder::remove_undeclared).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum OnDifference {
    /// Keeps the table's settings other than a declared time to live, and does not rebuild its key.
    Warn,
    /// Changes the table. Opening fails if it cannot be changed.
    Apply,
    /// Fails with [`Error::BadSchema`](crate::Error::BadSchema) before anything is changed.
    Refuse,
    /// Applies the settings that make records safer: a disk, a stricter durability, more copies and higher bounds.
    /// Opening fails if that is not possible. The table keeps its other settings.
    #[default]
    Strengthen,
}

impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let setting = match self.setting {
            Setting::Attributes => "attributes",
            Setting::Consistency => "consistency",
            Setting::LoadOrder => "load_order",
            Setting::Storage => "storage",
            Setting::Copies => "copies",
            Setting::Partitions => "partitions",
            Setting::MaxEntries => "max_entries",
            Setting::MaxBytes => "max_bytes",
            Setting::Access => "access",
            Setting::Ttl => "ttl",
            Setting::Unique => "unique indexes",
            Setting::Order => "the sort order",
        };
        let advice = match self.setting {
            _ if self.is_set_by_operator => ", which an operator has set",
            Setting::Unique => "; to remove that, open it with `TableBuilder::remove_undeclared`",
            Setting::Order => "; searches may scan the table until you call `Table::rebuild`",
            _ => "",
        };
        write!(f, "the definition has {setting} {}, but the table has {}{advice}", self.defined, self.actual)
    }
}

impl Setting {
    pub(super) fn of(value: &SettingValue) -> Self {
        match value {
            SettingValue::Storage(_) | SettingValue::Durability(_) => Self::Storage,
            SettingValue::Copies(..) => Self::Copies,
            SettingValue::Partitions(_) => Self::Partitions,
            SettingValue::Access(_) => Self::Access,
            SettingValue::Ttl(_) => Self::Ttl,
            SettingValue::MaxEntries(_) => Self::MaxEntries,
            SettingValue::MaxBytes(_) => Self::MaxBytes,
        }
    }

    pub(super) fn compare(self, definition: &Schema, table: &Schema) -> Option<Difference> {
        // Only a local table has a choice of durability.
        let is_local = *table.placement() == Placement::Local;
        let (defined, actual) =
            (self.value(definition, table, is_local), self.value(table, definition, is_local));
        (defined != actual).then_some(Difference {
            setting: self,
            defined,
            actual,
            is_set_by_operator: false,
        })
    }

    /// The part of the setting's value in `schema` that can be compared with `other`, in a canonical form.
    fn value(self, schema: &Schema, other: &Schema, is_local: bool) -> String {
        let number =
            |number: Option<u64>| number.map_or_else(|| "none".to_owned(), |number| number.to_string());
        let sorted = |mut words: Vec<String>| {
            words.sort_unstable();
            words.join(", ")
        };
        match (self, schema.placement()) {
            (Self::Attributes, _) => {
                let common = schema.attributes().iter().filter(|of| other.place_of(of.name()).is_some());
                sorted(common.map(ToString::to_string).collect())
            }
            (Self::Consistency, _) => schema.consistency().to_string(),
            (Self::LoadOrder, _) => schema.load_order().to_string(),
            (Self::Storage, _) if is_local && schema.storage().is_on_disc() => {
                format!("{} with durability {}", schema.storage(), durability_text(schema.durability()))
            }
            (Self::Storage, _) => schema.storage().to_string(),
            (Self::Copies, Placement::Nodes(nodes)) => sorted(nodes.clone()),
            (Self::Copies, placement) => placement.to_string(),
            (Self::Partitions, _) => number(schema.partitions().map(u64::from)),
            (Self::MaxEntries, _) => number(schema.max_entries()),
            (Self::MaxBytes, _) => number(schema.max_bytes()),
            (Self::Access, _) => schema.access().to_string(),
            (Self::Ttl, _) => {
                schema.ttl_ms().map_or_else(|| "none".to_owned(), |ttl_ms| format!("{ttl_ms} ms"))
            }
            (Self::Unique, _) => {
                let unique = schema.index_specs().into_iter().filter(|index| index.is_unique);
                format!("[{}]", sorted(unique.map(|index| index.name).collect()))
            }
            // `Table::stale_order` compares it, because that needs the Rust type.
            (Self::Order, _) => String::new(),
        }
    }

    pub(super) fn is_changeable(self, table: &Schema) -> bool {
        match self {
            Self::Attributes | Self::Consistency | Self::LoadOrder | Self::Unique | Self::Order => false,
            Self::Storage | Self::Copies | Self::Partitions => table.consistency() == Consistency::Strong,
            Self::MaxEntries | Self::MaxBytes | Self::Ttl | Self::Access => true,
        }
    }

    /// The value of one of the [`LIMITS`].
    pub(super) fn limit(self, schema: &Schema) -> Option<u64> {
        match self {
            Self::MaxEntries => schema.max_entries(),
            Self::MaxBytes => schema.max_bytes(),
            Self::Ttl => schema.ttl_ms(),
            _ => None,
        }
    }

    /// Whether the definition's value protects records better than the table's.
    pub(super) fn is_safer(self, definition: &Schema, table: &Schema) -> bool {
        let is_local = *table.placement() == Placement::Local;
        self.safety(definition, is_local) > self.safety(table, is_local)
    }

    /// Ranks the values of this setting.
    fn safety(self, schema: &Schema, is_local: bool) -> u64 {
        match self {
            Self::Consistency => u64::from(schema.consistency() == Consistency::Strong),
            Self::Storage if !schema.storage().is_on_disc() => 0,
            Self::Storage => match schema.durability() {
                Durability::None if is_local => 1,
                Durability::Interval(ms) if is_local => u64::MAX - 1 - u64::from(ms),
                _ => u64::MAX,
            },
            Self::Copies => match schema.placement() {
                Placement::Local => 0,
                Placement::Count(copies) => u64::from(*copies),
                Placement::Nodes(names) => names.len() as u64,
                // The replicas in RAM do not vote.
                Placement::Mixed(replicas) => {
                    replicas.iter().filter(|(_, of)| of.is_on_disc()).count() as u64
                }
                _ => u64::MAX,
            },
            Self::MaxEntries | Self::MaxBytes | Self::Ttl => self.limit(schema).unwrap_or(u64::MAX),
            Self::Attributes
            | Self::LoadOrder
            | Self::Partitions
            | Self::Access
            | Self::Unique
            | Self::Order => 0,
        }
    }
}
