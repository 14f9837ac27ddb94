//! Describes what a restore would do.

use std::io::Read;

use mnemon_table::Catalog;
use mnemon_table::schema::{Placement, Schema};
use serde::{Deserialize, Serialize};

use super::checking::{Action, decide};
use super::homes::{Home, Homes};
use super::{Mode, RestorePlan};
use crate::error::BackupError;
use crate::format::BackedTable;
use crate::reader::{BackupReader, Part};

/// What a restore would do with one table of a backup.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct PlannedTable {
    /// Its name in the backup.
    pub name: String,
    /// Its number of rows in the backup.
    pub rows: u64,
    /// The mode.
    pub mode: Mode,
    /// Whether the table is known to be new.
    pub creates: bool,
    /// Whether a partial backup lacks the table.
    pub is_missing: bool,
    /// Where and how it would be stored, in words.
    pub layout: String,
    /// How the result would differ from the backup, or why the table is skipped.
    pub note: Option<String>,
}

/// Lists the selected tables, followed by those that a partial backup lacks. `node` is this node's name.
pub(crate) async fn preview<R: Read>(
    (catalog, node): (&Catalog, &str),
    open: impl Fn() -> Result<BackupReader<R>, BackupError>,
    plan: &RestorePlan,
) -> Result<Vec<PlannedTable>, BackupError> {
    let mut reader = open()?;
    let (plan, partitions) = &plan.resolve_partitions(catalog, &reader.header().meta.tables)?;
    plan.check_names(&reader)?;
    let homes = Homes::find((catalog, node), reader.coverage().scope, open, plan).await?;
    let (mut tables, mut current) = (Vec::new(), None);
    while let Some(part) = reader.next_part()? {
        match part {
            Part::Table(table) if plan.mode_of(reader.label()) != Mode::Skip => {
                let mut planned = plan_table((catalog, node), reader.label(), *table, (plan, &homes)).await?;
                if let Some(selected) = partitions.get(&planned.name) {
                    planned.note = Some(format!("only the rows of {}", selected.join(", ")));
                }
                current = Some(planned);
            }
            Part::TableEnd { rows } => {
                tables.extend(current.take().map(|table| PlannedTable { rows, ..table }))
            }
            Part::Table(_) | Part::Rows(_) => {}
        }
    }
    tables.extend(reader.coverage().missing.iter().map(|label| PlannedTable {
        is_missing: true,
        ..skipped(label, "missing from this partial backup")
    }));
    Ok(tables)
}

async fn plan_table(
    (catalog, node): (&Catalog, &str),
    label: &str,
    table: BackedTable,
    (plan, homes): (&RestorePlan, &Homes),
) -> Result<PlannedTable, BackupError> {
    let before = table.schema.clone();
    let planned =
        PlannedTable { name: label.to_owned(), mode: plan.mode_of(label), ..PlannedTable::default() };
    match homes.get(label) {
        Some(Home::Nowhere(reason)) => return Ok(skipped(label, reason)),
        Some(Home::Other(other)) => {
            return Ok(PlannedTable { layout: describe(&before, &other.name), ..planned });
        }
        Some(Home::Here(_)) | None => {}
    }
    let (table, mode) = homes.adapt(catalog, label, table, plan)?;
    let creates = matches!(decide(catalog, &table, mode)?, Action::Aside { replaces: false })
        || table.database && catalog.admin().should_place_database(&table.schema).await;
    let present = catalog.get(table.name()).and_then(|present| present.with_layout(&present.schema()));
    let layout = describe(&if creates { table.schema.clone() } else { present? }, node);
    let was = describe(&before, node);
    let note = if table.name() != before.name() {
        Some(format!("renamed to {}", table.name()))
    } else if layout != was {
        Some(format!(
            "was {was}{}",
            if creates || !catalog.has_groups() { "" } else { "; the existing table keeps its layout" }
        ))
    } else {
        None
    };
    Ok(PlannedTable { creates, layout, note, ..planned })
}

fn skipped(label: &str, reason: &str) -> PlannedTable {
    PlannedTable {
        name: label.to_owned(),
        mode: Mode::Skip,
        note: Some(reason.to_owned()),
        ..PlannedTable::default()
    }
}

fn describe(schema: &Schema, node: &str) -> String {
    if *schema.placement() == Placement::Local {
        return format!("local on {node}");
    }
    let partitions = schema.partitions().map(|count| format!("partitions {count}, ")).unwrap_or_default();
    let storage = if schema.is_eventual() { "eventual".to_owned() } else { schema.storage().to_string() };
    format!("{partitions}copies {}, {storage}", schema.placement())
}
