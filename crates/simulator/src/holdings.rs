//! Reads the replicas of running nodes directly, without a request.

use std::collections::BTreeSet;
use std::sync::Arc;

use mnemon_store::Row;
use mnemon_table::Catalog;
use mnemon_term::Term;

use crate::cluster::Cluster;
use crate::history::Action;
use crate::machine;
use crate::tables::Table;

/// The catalogs of the running members.
pub(crate) type Catalogs = [(usize, Arc<Catalog>)];

pub(crate) fn catalogs(cluster: &Cluster) -> Box<Catalogs> {
    let catalog_of =
        |node: usize| Some((node, cluster.nodes[node].machine.program.lock().upgrade()?.catalog.clone()));
    cluster.members().into_iter().filter_map(catalog_of).collect()
}

/// A node's shared replicas of a table or of its partitions.
pub(crate) fn replicas(catalog: &Catalog, table: &Table) -> Vec<Arc<mnemon_table::Table>> {
    let mut replicas = catalog.directory().tables_here();
    replicas.retain(|replica| {
        let name = replica.name();
        replica.is_shared() && catalog.directory().whole_of(&name).unwrap_or(&name) == table.name
    });
    replicas
}

/// The row that a replica stores under a key of the history.
pub(crate) fn row(table: &Table, replica: &mnemon_table::Table, key: &str) -> Option<Row> {
    let key = match table.database() {
        Some(_) => key.as_bytes().to_vec(),
        None => replica.key_bytes(&Term::from(key)),
    };
    // This read needs no clock, which only the node's own process may use.
    replica.here()?.copy().read_including_expired(&key).ok()?
}

/// The keys of the inserted rows that a replica on a running member has. They must survive when another node exits.
pub(crate) fn rows_in_memory(cluster: &Cluster, table: &Table) -> BTreeSet<String> {
    let (catalogs, calls, mut held) = (catalogs(cluster), cluster.history.calls(), BTreeSet::new());
    if table.may_become_single_copy(cluster.members().len()) {
        return held;
    }
    let inserts =
        Vec::from_iter(calls.iter().filter(|call| call.table == table.name && call.action == Action::Insert));
    for (node, catalog) in &catalogs {
        if cluster.nodes[*node].may_be_removed.get() {
            continue;
        }
        for replica in replicas(catalog, table) {
            if table.is_eventual() || is_assigned(&catalogs, (*node, catalog), &replica.name()) {
                let stored = inserts.iter().filter(|insert| row(table, &replica, &insert.key).is_some());
                held.extend(stored.map(|insert| insert.key.clone()));
            }
        }
    }
    held
}

/// Whether all nodes agree that a table or partition belongs on `node`. Otherwise its replica may be a leftover.
pub(crate) fn is_assigned(catalogs: &Catalogs, (node, own): (usize, &Catalog), name: &str) -> bool {
    catalogs.iter().all(|(_, other)| {
        let replicas = other.directory().replicas_of_table(name).unwrap_or_default();
        other.directory().awaits_groups()
            || other.directory().group_of(name) == own.directory().group_of(name)
                && replicas.iter().any(|(of, _)| *of == machine::name(node))
    })
}
