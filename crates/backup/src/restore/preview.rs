//! Describes what a restore would do.

use std::io::Read;
use std::time::Duration;

use mnemon_table::schema::{Placement, Schema};
use mnemon_table::{Catalog, TableError};
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use super::checking::{Action, admit, decide, has_live_locks};
use super::homes::{Home, Homes};
use super::memory::{Footprint, MemoryEstimate};
use super::{Mode, RestorePlan};
use crate::error::BackupError;
use crate::format::BackedTable;
use crate::reader::{BackupReader, Part, RowBlock};

const COUNT_WITHIN: Duration = Duration::from_secs(2);

/// What a restore would do with one table of a backup.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct PlannedTable {
    /// Its name in the backup.
    pub name: String,
    /// Its number of rows in the backup.
    pub rows: u64,
    /// The size of those rows in bytes.
    #[serde(default)]
    pub bytes: u64,
    /// The number of rows that the table has now, unless its nodes did not reply.
    #[serde(default)]
    pub current_rows: Option<u64>,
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
    /// Set on the table with which the data would exceed the memory limit.
    #[serde(default)]
    pub warning: Option<String>,
    /// Why a restore that includes this table in this mode would fail before it changes anything.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub obstacle: Option<Obstacle>,
}

/// Why a table cannot be restored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Obstacle {
    /// The existing table is protected.
    Protected,
    /// The backup's records do not fit the existing table.
    Misfit {
        /// The reason.
        cause: String,
    },
}

impl Obstacle {
    /// Returns the error itself if it does not concern a single table.
    fn of(error: BackupError) -> Result<Self, BackupError> {
        match error {
            BackupError::Table(TableError::Protected(_)) => Ok(Self::Protected),
            BackupError::Misfit { cause, .. } => Ok(Self::Misfit { cause }),
            other => Err(other),
        }
    }
}

/// A table whose rows are being read.
#[derive(Default)]
struct Draft {
    planned: PlannedTable,
    footprint: Footprint,
    /// Set while the rows have to be checked against the existing table.
    target: Option<(BackedTable, Action)>,
}

impl Draft {
    fn add(&mut self, block: &RowBlock) -> Result<(), BackupError> {
        self.planned.bytes += block.bytes();
        let Some((table, action)) = &self.target else { return Ok(()) };
        let mut rekeying = action.rekeying(table);
        let admitted =
            block.rows().try_for_each(|row| admit(table, action, &mut rekeying, block, row?).map(drop));
        if let Err(error) = admitted {
            (self.planned.obstacle, self.target) = (Some(Obstacle::of(error)?), None);
        }
        Ok(())
    }
}

impl From<PlannedTable> for Draft {
    fn from(planned: PlannedTable) -> Self {
        Self { planned, ..Self::default() }
    }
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
    let (mut tables, mut current, mut memory) = (Vec::new(), None::<Draft>, MemoryEstimate::new(catalog));
    while let Some(part) = reader.next_part()? {
        match (part, &mut current) {
            (Part::Table(table), _)
                if plan.mode_of(reader.label()) != Mode::Skip && !has_live_locks(catalog, table.name()) =>
            {
                let mut draft = plan_table((catalog, node), reader.label(), *table, (plan, &homes)).await?;
                if let Some(selected) = partitions.get(&draft.planned.name) {
                    draft.planned.note = Some(format!("only the rows of {}", selected.join(", ")));
                }
                current = Some(draft);
            }
            (Part::Rows(block), Some(draft)) => draft.add(&block)?,
            (Part::TableEnd { rows }, _) => {
                tables.extend(current.take().map(|Draft { planned, footprint, .. }| {
                    let warning = memory.add(footprint, rows, planned.bytes);
                    PlannedTable { rows, warning, ..planned }
                }))
            }
            _ => {}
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
) -> Result<Draft, BackupError> {
    let before = table.schema.clone();
    let planned =
        PlannedTable { name: label.to_owned(), mode: plan.mode_of(label), ..PlannedTable::default() };
    match homes.get(label) {
        Some(Home::Nowhere(reason)) => return Ok(skipped(label, reason).into()),
        Some(Home::Other(other)) => {
            let layout = describe(&before, &other.name);
            let current_rows = other.count_rows(before.name()).await;
            return Ok(PlannedTable { layout, current_rows, ..planned }.into());
        }
        Some(Home::Here(_) | Home::Beside(_)) | None => {}
    }
    let (table, mode) = homes.adapt(catalog, label, table, plan)?;
    let current_rows = count_rows(catalog, table.name()).await;
    let action = match decide(catalog, &table, mode) {
        Ok(action) => action,
        Err(error) => {
            return Ok(PlannedTable { current_rows, obstacle: Some(Obstacle::of(error)?), ..planned }.into());
        }
    };
    let creates = matches!(action, Action::New { replaces: false })
        || table.database && catalog.admin().should_place_database(&table.schema).await;
    let present = catalog.get(table.name()).and_then(|present| present.with_layout(&present.schema()));
    let schema = if creates { table.schema.clone() } else { present? };
    let (layout, footprint) = (describe(&schema, node), Footprint::of(catalog, &schema));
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
    let nodes = catalog.router().member_names().len();
    let lacks_nodes = matches!(schema.placement(), Placement::Count(copies) if usize::from(*copies) > nodes);
    let shortfall = lacks_nodes.then(|| format!("copies until more nodes join: {nodes}"));
    let note = note.into_iter().chain(shortfall).reduce(|note, more| format!("{note}; {more}"));
    let planned = PlannedTable { current_rows, creates, layout, note, ..planned };
    let is_changed = matches!(&action, Action::Existing { schema, .. } if schema.attributes() != table.schema.attributes());
    Ok(Draft { planned, footprint, target: is_changed.then_some((table, action)) })
}

/// The number of rows of a table, which is 0 if it does not exist, and `None` if it is unavailable.
pub(crate) async fn count_rows(catalog: &Catalog, name: &str) -> Option<u64> {
    let Ok(table) = catalog.get(name) else { return Some(0) };
    timeout(COUNT_WITHIN, table.count_rows()).await.ok()?.ok()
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
