//! `T.CONFLICTS`: writes lost to conflicts in an eventually consistent table.

use std::cmp::Reverse;

use mnemon_store::{Conflict, Conflicts, Row};
use mnemon_table::schema::Consistency;
use mnemon_table::{Table, TableError};

use crate::answer::Answer;
use crate::command::argument::arg;
use crate::command::record;
use crate::error_reply;
use crate::executor::Executor;
use crate::protocol::{Args, Reply};

/// Number of recent conflicts that are listed.
const LISTED: usize = 100;

/// `T.CONFLICTS table`: counts the writes that last-writer-wins conflict resolution has discarded on this
/// node, and lists the most recent ones.
pub(super) fn conflicts(executor: &mut Executor, args: Args<'_>) -> Answer {
    let catalog = &executor.host.catalog;
    let table = match catalog.get(&String::from_utf8_lossy(arg(args, 1))) {
        Ok(table) => table,
        Err(refused) => return error_reply::from_table_error(&refused),
    };
    // For a partitioned table, this node knows only the conflicts in its own partitions.
    let copies = match table.partitions() {
        Some(of) if of.partition_layout.consistency == Consistency::Eventual => {
            of.names().iter().filter_map(|name| catalog.directory().partition_here(name)).collect()
        }
        _ => vec![table.clone()],
    };
    let lost: Option<Vec<Conflicts>> = copies.iter().map(|copy| catalog.groups().lost_writes(copy)).collect();
    let Some(lost) = lost else {
        let cause =
            "only eventually consistent tables have conflicts, and this one is local or strongly consistent";
        return error_reply::from_table_error(&TableError::Unsupported { table: table.name(), cause });
    };
    let each = copies.iter().zip(&lost);
    let mut latest: Vec<_> =
        each.flat_map(|(copy, lost)| lost.latest.iter().map(move |one| (copy, one))).collect();
    latest.sort_by_key(|(_, conflict)| Reverse(conflict.time_ms));
    let latest = latest
        .into_iter()
        .take(LISTED)
        .map(|(copy, conflict)| Reply::Map(describe(copy, conflict)))
        .collect();
    let facts =
        [("count", number(lost.iter().map(|lost| lost.count).sum())), ("latest", Reply::Array(latest))];
    Reply::Map(facts.map(|(name, fact)| (Reply::StaticBulk(name), fact)).to_vec()).into()
}

fn number(number: u64) -> Reply {
    Reply::Int(i64::try_from(number).unwrap_or(i64::MAX))
}

/// Describes one conflict. For a database, the key, field and value are raw bytes. For other tables they are
/// JSON.
fn describe(table: &Table, conflict: &Conflict) -> Vec<(Reply, Reply)> {
    let bytes =
        |bytes: &Option<Box<[u8]>>| bytes.as_ref().map_or(Reply::Null, |bytes| Reply::Bulk(bytes.to_vec()));
    let (key, value) = if table.is_database() {
        (Reply::Bulk(conflict.key.to_vec()), bytes(&conflict.value))
    } else {
        // Each element of a bag is a whole record.
        let lost = conflict.element.as_ref().or(conflict.value.as_ref());
        let lost = lost.map(|body| Row::bytes(1, None, &conflict.key, body));
        // A discarded delete has no record, so take the key from the record that is now stored.
        let known = lost.clone().or_else(|| table.here()?.get(&conflict.key).ok()?);
        // The error replaces only this value, so that the other conflicts are still listed.
        let record = |row: Row| match record::row_json(table, &row) {
            Ok(json) => Reply::Bulk(json),
            Err(error) => Reply::Error(format!("BADRECORD {error}").into()),
        };
        (
            known.map_or(Reply::Null, |row| Reply::Bulk(record::key_json(table, &row))),
            lost.filter(|_| conflict.value.is_some()).map_or(Reply::Null, record),
        )
    };
    let field = if table.is_database() { bytes(&conflict.element) } else { Reply::Null };
    let facts = [
        ("key", key),
        ("field", field),
        ("value", value),
        ("node", Reply::bulk(conflict.node.clone())),
        ("at_ms", number(conflict.time_ms)),
    ];
    facts.into_iter().map(|(name, fact)| (Reply::StaticBulk(name), fact)).collect()
}
