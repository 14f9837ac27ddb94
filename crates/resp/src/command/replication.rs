//! A node's role in a table, and the table's durability, for `INFO` and `T.INFO`.

use mnemon_store::Durability;
use mnemon_table::schema::{Consistency, durability_text};
use mnemon_table::{Catalog, Table};

/// When writes are synced, or `None` for a table in RAM. A Raft group syncs each commit, whatever its tables specify.
pub(super) fn effective_durability(table: &Table) -> Option<String> {
    let schema = table.schema();
    let is_on_disc =
        table.partitions().map_or(schema.storage().is_on_disc(), |of| !of.partition_layout.in_ram);
    let is_replicated = table.is_remote() || table.id().is_shared();
    is_on_disc.then(|| durability_text(if is_replicated { Durability::Commit } else { schema.durability() }))
}

/// This node's role in a table.
pub(super) fn role(catalog: &Catalog, table: &Table) -> &'static str {
    let own = catalog.router().member_name();
    match catalog.groups().holders(table) {
        _ if table.partitions().is_some() => "partitioned",
        _ if table.is_remote() => "none",
        None => "local",
        Some(_) if table.schema().consistency() == Consistency::Eventual => "peer",
        Some(holders) if holders.leader == own => "leader",
        Some(holders) if own.is_some_and(|own| holders.voters.contains(&own)) => "voter",
        Some(_) => "follower",
    }
}
