//! The startup message that lists the numbered databases that are not replicated.

use mnemon_table::Catalog;

/// Logs the local databases, if there are any. Call this after the node has caught up with its cluster.
pub(crate) fn log(catalog: &Catalog) {
    let local: Vec<usize> = catalog
        .databases()
        .filter(|(_, table)| !table.is_shared() && catalog.directory().group_of(&table.name()).is_none())
        .map(|(number, _)| number)
        .collect();
    if let Some(first) = local.first() {
        tracing::info!(
            databases = names(&local),
            "these databases are local, so other nodes do not see their keys; to replicate one, run \
             `T.PLACE db{first} COPIES all` (in Rust, `Node::place_table`)"
        );
    }
}

/// Lists ascending database numbers, with consecutive ones as a range: `db0, db3…db15`.
fn names(numbers: &[usize]) -> String {
    let runs = numbers.chunk_by(|one, next| one + 1 == *next).map(|run| match run {
        [first, .., last] => format!("db{first}…db{last}"),
        _ => format!("db{}", run[0]),
    });
    runs.collect::<Vec<_>>().join(", ")
}
