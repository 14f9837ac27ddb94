//! Chooses the node and the name under which each local table of a cluster backup is restored.
//!
//! A table returns to the node of the same name. If there is no such node, the restoring node takes it. A name that
//! several nodes used then becomes `name.node`. Databases cannot be renamed, so those must be selected one by one.
//!
//! Invariant: the name of a table on this node does not depend on the other members, because a restore at
//! startup runs before they are known.

use std::collections::BTreeMap;
use std::io::Read;

use mnemon_table::{Catalog, database_number};

use super::{Mode, RestorePlan};
use crate::coverage::{Scope, node_of_label, table_of_label};
use crate::error::BackupError;
use crate::format::BackedTable;
use crate::names;
use crate::peers::OtherNode;
use crate::reader::{BackupReader, Part};

pub(super) enum Home {
    /// The table with this name, on this node.
    Here(String),
    /// A new table with this name, and with the layout that the backup's table had.
    Beside(String),
    Other(OtherNode),
    /// The table is skipped for this reason.
    Nowhere(String),
}

/// The homes of the selected local tables, by label.
#[derive(Default)]
pub(super) struct Homes(BTreeMap<String, Home>);

impl Homes {
    /// Reads the local tables of a backup, and assigns their homes. `own` is this node's name.
    pub(super) async fn find<R: Read>(
        (catalog, own): (&Catalog, &str),
        scope: Scope,
        open: impl FnOnce() -> Result<BackupReader<R>, BackupError>,
        plan: &RestorePlan,
    ) -> Result<Self, BackupError> {
        let mut homes = Self::default();
        if scope == Scope::Node {
            return Ok(homes);
        }
        let reader = open()?;
        let mut replicated = reader.header().meta.tables.clone();
        replicated.retain(|label| node_of_label(label).is_none());
        let (tables, others) = (local_tables(reader)?, OtherNode::all(catalog));
        for (label, is_used) in tables.iter().filter(|(label, _)| plan.mode_of(label) != Mode::Skip) {
            let (node, name) = (node_of_label(label).unwrap_or_default(), table_of_label(label));
            // A local table can hide a replicated one, so a backup can contain both.
            let was_shared = replicated.iter().any(|other| other == name);
            let has_namesake = was_shared
                || tables
                    .iter()
                    .any(|(other, is_used)| *is_used && other != label && table_of_label(other) == name);
            // The tables of several nodes must not overwrite each other in one replicated table.
            let is_shared =
                was_shared || catalog.get(name).is_ok_and(|table| table.is_remote() || table.is_shared());
            let is_database = database_number(name).is_some();
            let home = match others.iter().find(|other| other.name == node && !is_shared) {
                Some(other) if other.is_reachable() => Home::Other(other.clone()),
                Some(_) => Home::Nowhere(format!("{node} is unreachable")),
                None if node == own && !is_shared => Home::Here(name.to_owned()),
                None if plan.tables.contains_key(label) && (is_database || node == own) => {
                    Home::Here(name.to_owned())
                }
                None if !is_used => Home::Nowhere("it is empty".to_owned()),
                None if !has_namesake => Home::Here(name.to_owned()),
                None if !is_database && node != own => Home::Here(format!("{name}.{}", names::plain(node))),
                None => Home::Nowhere(format!(
                    "several nodes had a {name}; to merge it, use --tables {label} --mode keep"
                )),
            };
            let is_expected = node == own && !is_shared || plan.tables.contains_key(label);
            let home = match home {
                Home::Here(name) if !is_expected && has_rows(catalog, &name).await => {
                    Home::Nowhere(format!("{name} already has rows; to replace them, use --tables {label}"))
                }
                home => home,
            };
            homes.0.insert(label.clone(), home);
        }
        // This node's empty database must not clear the keys that it takes from another node.
        for (label, _) in
            tables.iter().filter(|(label, is_used)| !is_used && node_of_label(label) == Some(own))
        {
            let is_rival = |(other, home): (&String, &Home)| {
                other != label && matches!(home, Home::Here(name) if name == table_of_label(label))
            };
            if homes.0.iter().any(is_rival) {
                homes.0.insert(label.clone(), Home::Nowhere("it is empty".to_owned()));
            }
        }
        homes.check_distinct(&tables, &replicated, plan).map(|()| homes)
    }

    /// Restores the table with this label under another name.
    pub(super) fn renaming(label: String, name: String) -> Self {
        Self(BTreeMap::from([(label, Home::Beside(name))]))
    }

    /// Fails if one table would clear the rows that an earlier one has restored.
    fn check_distinct(
        &self,
        tables: &[(String, bool)],
        replicated: &[String],
        plan: &RestorePlan,
    ) -> Result<(), BackupError> {
        let local = tables.iter().filter_map(|(label, _)| match self.get(label) {
            Some(Home::Here(name)) => Some((label, name)),
            _ => None,
        });
        let shared = replicated.iter().filter(|name| plan.mode_of(name) != Mode::Skip);
        let mut sources = BTreeMap::new();
        for (label, name) in local.chain(shared.map(|name| (name, name))) {
            if let Some(earlier) = sources.insert(name, label)
                && plan.mode_of(label) != Mode::Keep
            {
                return Err(BackupError::Unsupported(format!(
                    "{earlier} and {label} would both replace {name}; to merge them, use the mode keep"
                )));
            }
        }
        Ok(())
    }

    pub(super) fn get(&self, label: &str) -> Option<&Home> {
        self.0.get(label)
    }

    /// The node that restores this table, unless that is this node or none.
    pub(super) fn other_node(&self, label: &str) -> Option<&OtherNode> {
        if let Home::Other(node) = self.get(label)? { Some(node) } else { None }
    }

    pub(super) fn has_other_nodes(&self) -> bool {
        self.0.values().any(|home| matches!(home, Home::Other(_)))
    }

    /// Gives a table of the backup its new name and layout. The mode is `Skip` unless this node restores it.
    pub(super) fn adapt(
        &self,
        catalog: &Catalog,
        label: &str,
        table: BackedTable,
        plan: &RestorePlan,
    ) -> Result<(BackedTable, Mode), BackupError> {
        let schema = match self.get(label) {
            None => catalog.admin().fit_layout(&table.schema)?,
            Some(Home::Here(name)) => {
                table.schema.alter().version(table.schema.version()).name(name).build()?
            }
            Some(Home::Beside(name)) => {
                let copy = table.schema.alter().version(table.schema.version()).name(name).protected(false);
                catalog.admin().fit_layout(&copy.build()?)?
            }
            Some(Home::Other(_) | Home::Nowhere(_)) => return Ok((table, Mode::Skip)),
        };
        Ok((BackedTable { schema, ..table }, plan.mode_of(label)))
    }
}

async fn has_rows(catalog: &Catalog, name: &str) -> bool {
    let Ok(table) = catalog.get(name) else { return false };
    table.count_rows().await != Ok(0)
}

/// The labels of the local tables, and whether each was in use. An empty database was not.
fn local_tables(mut reader: BackupReader<impl Read>) -> Result<Vec<(String, bool)>, BackupError> {
    let mut tables = Vec::new();
    while node_of_label(reader.label()).is_some() {
        let label = reader.label().to_owned();
        if let Some(Part::TableEnd { rows }) = reader.next_part()? {
            let is_used = rows > 0 || database_number(table_of_label(&label)).is_none();
            tables.push((label, is_used));
        }
    }
    Ok(tables)
}

#[cfg(test)]
mod tests {
    use mnemon_store::ManualClock;
    use mnemon_table::schema::Schema;

    use super::*;
    use crate::coverage::Coverage;
    use crate::create::Progress;
    use crate::format::{BackupHeader, BackupMeta};
    use crate::restore::{Clients, restore_on};
    use crate::writer::BackupWriter;

    /// Restores a cluster backup with the tables `n2/x` and `x` on the standalone node `node`.
    async fn restore_namesakes(node: &str, plan: &RestorePlan) -> Result<Catalog, BackupError> {
        let meta = BackupMeta { tables: vec!["n2/x".to_owned(), "x".to_owned()], ..BackupMeta::default() };
        let header = BackupHeader { clock: 0, created_ms: 0, id: [1; 16], meta };
        let coverage = Coverage { scope: Scope::Cluster, ..Coverage::default() };
        let mut writer = BackupWriter::covering("b", Vec::new(), &header, coverage)?;
        let table = BackedTable { schema: Schema::builder("x").build()?, database: false };
        writer.begin_table(&table)?;
        writer.begin_table(&table)?;
        let (file, _) = writer.finish()?;
        let catalog = Catalog::local(Box::new(ManualClock::at(1)));
        let open = || BackupReader::open("b", &file[..]);
        restore_on((&catalog, node), open, plan, &Progress::default(), Clients::Served).await?;
        Ok(catalog)
    }

    #[tokio::test]
    async fn a_local_table_that_hid_a_replicated_one_is_renamed() {
        let catalog = restore_namesakes("n1", &RestorePlan::default()).await.unwrap();
        assert!(catalog.directory().replica("x").is_ok() && catalog.directory().replica("x.n2").is_ok());
    }

    #[tokio::test]
    async fn a_replicated_table_does_not_replace_a_selected_local_one() {
        let refused = restore_namesakes("n2", &RestorePlan::only(["n2/x", "x"], Mode::Clear)).await;
        assert!(matches!(refused, Err(BackupError::Unsupported(_))));
    }
}
