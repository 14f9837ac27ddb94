//! The differences between a program's definition of a table and the existing table.

use std::fmt;
use std::sync::Arc;

use mnemon_table::schema::{Consistency, Placement, Schema, durability_text};
use mnemon_table::{Bound, Catalog, LayoutChange, TableError as Error};

use crate::audit::audited;

/// A table setting that [`Node::open_or_create`](crate::Node::open_or_create) does not change by default.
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
    /// The table has a time to live, but the definition has none. [`OnDifference`] does not apply; see
    /// [`remove_undeclared`](crate::TableBuilder::remove_undeclared).
    Ttl,
    /// The table has a unique index that the definition lacks. It is handled like `Ttl`.
    Unique,
    /// The key or an index is not sorted as its Rust type is. [`OnDifference`] does not apply; see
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
}

/// The handling of a [`Difference`] when a table is opened.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum OnDifference {
    /// Keeps the table's setting, logs a warning, and lists it in [`Table::differences`](crate::Table::differences).
    #[default]
    Warn,
    /// Changes the table. Opening fails if it cannot be changed.
    Apply,
    /// Fails with [`Error::BadSchema`] before anything is changed.
    Refuse,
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
            Setting::Ttl | Setting::Unique => {
                "; to remove that, open it with `TableBuilder::remove_undeclared`"
            }
            Setting::Order => "; searches may scan the table until you call `Table::rebuild`",
            _ => "",
        };
        write!(f, "the definition has {setting} {}, but the table has {}{advice}", self.defined, self.actual)
    }
}

impl Setting {
    pub(super) fn compare(self, definition: &Schema, table: &Schema) -> Option<Difference> {
        // Only a local table has a choice of durability.
        let is_local = *table.placement() == Placement::Local;
        let (defined, actual) =
            (self.value(definition, table, is_local), self.value(table, definition, is_local));
        (defined != actual).then_some(Difference { setting: self, defined, actual })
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

    fn is_changeable(self, table: &Schema) -> bool {
        match self {
            Self::Attributes
            | Self::Consistency
            | Self::LoadOrder
            | Self::Ttl
            | Self::Unique
            | Self::Order => false,
            Self::Storage | Self::Copies | Self::Partitions => table.consistency() == Consistency::Strong,
            Self::MaxEntries | Self::MaxBytes | Self::Access => true,
        }
    }
}

impl OnDifference {
    /// Fails if the table must not be opened with these differences.
    pub(super) fn check(self, table: &Schema, differences: &[Difference]) -> Result<(), Error> {
        let advice = match self {
            Self::Warn => return Ok(()),
            Self::Apply => "this cannot be changed in place, so create a new table",
            Self::Refuse => "change the definition, or open the table with `OnDifference::Apply`",
        };
        let refused =
            differences.iter().filter(|of| self == Self::Refuse || !of.setting.is_changeable(table));
        let refused = Vec::from_iter(refused.map(ToString::to_string)).join("; ");
        if refused.is_empty() {
            return Ok(());
        }
        Err(Error::BadSchema(format!("cannot open table {:?}: {refused}; {advice}", table.name())))
    }
}

/// Gives a table the values of its definition for the changeable settings among `differences`.
pub(super) async fn apply(
    catalog: &Arc<Catalog>,
    (definition, table): (&Schema, &Schema),
    differences: &[Difference],
) -> Result<(), Error> {
    let (name, differs) = (table.name(), |setting| differences.iter().any(|of| of.setting == setting));
    let source = |setting| if differs(setting) { definition } else { table };
    if differs(Setting::Copies) || differs(Setting::Partitions) {
        let placement = source(Setting::Copies).placement().clone();
        let change = LayoutChange {
            partitions: source(Setting::Partitions)
                .partitions()
                .filter(|_| matches!(placement, Placement::Count(_))),
            placement: Some(placement),
            storage: Some(source(Setting::Storage).storage()),
            ..LayoutChange::default()
        };
        audited(catalog, "place_table", name, catalog.admin().change_layout(name, change)).await?;
    } else if differs(Setting::Storage) {
        audited(
            catalog,
            "change_table_storage",
            name,
            catalog.admin().change_table_storage(name, definition.storage(), definition.durability()),
        )
        .await?;
    }
    if differs(Setting::MaxEntries) || differs(Setting::MaxBytes) {
        let entries = differs(Setting::MaxEntries).then(|| Bound::Entries(definition.max_entries()));
        let bytes = differs(Setting::MaxBytes).then(|| Bound::Bytes(definition.max_bytes()));
        let bounds = Vec::from_iter(entries.into_iter().chain(bytes));
        audited(catalog, "set_bounds", name, catalog.admin().change_table_bounds(name, &bounds)).await?;
    }
    if differs(Setting::Access) {
        audited(
            catalog,
            "set_access",
            name,
            catalog.admin().change_table_access_mode(name, definition.access()),
        )
        .await?;
    }
    Ok(())
}
