//! Finds the rows that running nodes hold in memory. These rows must survive when another node exits.

use std::collections::BTreeSet;
use std::sync::Arc;

use mnemon_control::FormatLevel;
use mnemon_table::Catalog;
use mnemon_term::Term;

use crate::cluster::Cluster;
use crate::history::Action;
use crate::machine;
use crate::tables::Table;

/// The keys of the inserted rows that a replica on a running member has.
pub(crate) fn rows_in_memory(cluster: &Cluster, table: &Table) -> BTreeSet<String> {
    let catalog_of =
        |node: usize| Some((node, cluster.nodes[node].machine.program.lock().upgrade()?.catalog.clone()));
    let catalogs = Vec::from_iter(cluster.members().into_iter().filter_map(catalog_of));
    let (calls, mut held) = (cluster.history.calls(), BTreeSet::new());
    let inserts =
        Vec::from_iter(calls.iter().filter(|call| call.table == table.name && call.action == Action::Insert));
    for (node, catalog) in &catalogs {
        // At older levels, an excluded replica is deleted before it has been replaced.
        if catalog.router().format_level() < Some(FormatLevel::FAILOVER.0)
            || cluster.nodes[*node].may_be_removed.get()
        {
            continue;
        }
        for replica in catalog.directory().tables_here().iter().filter(|replica| replica.is_shared()) {
            let name = replica.name();
            let is_of_table = catalog.directory().whole_of(&name).unwrap_or(&name) == table.name;
            if !is_of_table || !table.is_eventual() && !is_assigned(&catalogs, (*node, catalog), &name) {
                continue;
            }

            for insert in &inserts {
                let key = match table.database() {
                    Some(_) => insert.key.as_bytes().to_vec(),
                    None => replica.key_bytes(&Term::from(insert.key.as_str())),
                };
                // This read needs no clock, which only the node's own process may use.
                if replica.here().is_some_and(|rows| rows.copy().get_including_expired(&key).is_some()) {
                    held.insert(insert.key.clone());
                }
            }
        }
    }
    held
}

/// Whether all nodes agree that a table or partition belongs on `node`. Otherwise its replica may be a leftover.
fn is_assigned(catalogs: &[(usize, Arc<Catalog>)], (node, own): (usize, &Catalog), name: &str) -> bool {
    catalogs.iter().all(|(_, other)| {
        let replicas = other.directory().replicas_of_table(name).unwrap_or_default();
        other.directory().awaits_groups()
            || other.directory().group_of(name) == own.directory().group_of(name)
                && replicas.iter().any(|(of, _)| *of == machine::name(node))
    })
}
