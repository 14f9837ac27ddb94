//! All nodes and partitions of a partitioned or eventual table end with the same settings.

use std::rc::Rc;
use std::sync::Arc;

use mnemon_table::schema::Schema;
use mnemon_table::{Catalog, TableError};
use mnemon_term::Term;
use tokio::time::sleep;

use super::availability::WITHIN_MS;
use super::{Checked, Invariant};
use crate::client::embedded;
use crate::cluster::{Cluster, POLL};
use crate::machine;
use crate::operations::{Operation, TableOperation};
use crate::scenario::PlannedOperation;
use crate::tables::Table;
use crate::timeline;

/// The indexes, the TTL and the maximum number of rows.
type Settings = (Vec<u16>, Option<u64>, Option<u64>);

/// The settings of a table, and those of its partitions on one node.
type Seen = (Settings, Vec<(String, Settings)>);

/// Checks a table if the scenario changes its settings.
pub(crate) async fn check(cluster: &Rc<Cluster>, table: &Table) {
    let changes_it = |planned: &PlannedOperation| match &planned.operation {
        Operation::Table(name, TableOperation::ChangeSetting(_)) => *name == table.name,
        _ => false,
    };
    if table.home().is_some() || !cluster.scenario.operations.iter().any(changes_it) {
        return;
    }
    let until_ms = timeline::now().ms + WITHIN_MS;
    while let Err(message) = compare(cluster, table).await {
        if timeline::now().ms > until_ms {
            Invariant::Settings.violated(Some(table), message);
        }
        sleep(10 * POLL).await;
    }
}

async fn compare(cluster: &Cluster, table: &Table) -> Checked {
    let mut first: Option<Settings> = None;
    for node in cluster.members() {
        let name = machine::name(node);
        let seen = embedded::call(&cluster.nodes[node].machine, &table.name, read_settings).await;
        let Some((whole, partitions)) = seen.map_err(|cause| format!("cannot read via {name}: {cause}"))?
        else {
            continue;
        };
        let expected = first.get_or_insert_with(|| whole.clone());
        if whole != *expected {
            return Err(format!("{name} has the settings {whole:?}, but another node has {expected:?}"));
        }
        if let Some((partition, found)) = partitions.iter().find(|(_, found)| *found != whole) {
            return Err(format!("{name} has {found:?} for {partition}, but {whole:?} for its table"));
        }
    }
    Ok(())
}

/// Returns `None` for a table with a single log. Fails if an index cannot be read. A partition that has its share
/// of the table's bound is reported with the whole bound.
async fn read_settings(
    catalog: Arc<Catalog>,
    table: Arc<mnemon_table::Table>,
) -> Result<Option<Seen>, TableError> {
    // This fails for the handle of a dropped table, which is then replaced.
    table.count_rows().await?;
    let schema = Schema::clone(&table.schema());
    if schema.partitions().is_none() && !schema.is_eventual() {
        return Ok(None);
    }
    for place in schema.indexes() {
        table.index_read(schema.attributes()[usize::from(*place)].name(), &Term::Int(0)).await?;
    }
    let share = schema.max_entries().map(|bound| bound.div_ceil(u64::from(schema.partitions().unwrap_or(1))));
    let mut partitions = Vec::new();
    for name in table.partitions().map(|of| of.names().to_vec()).unwrap_or_default() {
        let Some(partition) = catalog.directory().partition_here(&name) else { continue };
        let own = Schema::clone(&partition.schema());
        let bound = if own.max_entries() == share {
            schema.max_entries()
        } else {
            Some(own.max_entries().unwrap_or(0))
        };
        partitions.push((name, (own.indexes().to_vec(), own.ttl_ms(), bound)));
    }
    Ok(Some(((schema.indexes().to_vec(), schema.ttl_ms(), schema.max_entries()), partitions)))
}
